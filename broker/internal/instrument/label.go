package instrument

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"unicode/utf8"
)

// maxLabelBytes is enough for any topic name. Group ids and client ids may have 32 KiB.
const maxLabelBytes = 255

// hashSuffixBytes is the length of a tilde followed by 16 hexadecimal digits.
const hashSuffixBytes = 17

// LabelValue turns a name that a client has chosen into the value of a label. A name that is too long
// or not UTF-8 is shortened and ends with its hash, so that different names stay different. A name that
// looks like such a result also gets a hash; otherwise a client could duplicate another name's series.
func LabelValue(name string) string {
	looksHashed := len(name) >= hashSuffixBytes && name[len(name)-hashSuffixBytes] == '~' &&
		strings.Trim(name[len(name)-hashSuffixBytes+1:], "0123456789abcdef") == ""
	if len(name) <= maxLabelBytes && utf8.ValidString(name) && !looksHashed {
		return name
	}
	hash := sha256.Sum256([]byte(name))
	suffix := fmt.Sprintf("~%x", hash[:8])
	return strings.ToValidUTF8(name[:min(len(name), maxLabelBytes-len(suffix))], "?") + suffix
}
