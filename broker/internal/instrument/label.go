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

// SanitizeLabelValue converts a name chosen by a client to a Prometheus label value. If the name is too
// long or not UTF-8, it is shortened and its hash is appended, so that different names stay
// different. A name that already looks shortened also gets a hash, so that it cannot collide with a
// shortened name.
func SanitizeLabelValue(name string) string {
	looksHashed := len(name) >= hashSuffixBytes && name[len(name)-hashSuffixBytes] == '~' &&
		strings.Trim(name[len(name)-hashSuffixBytes+1:], "0123456789abcdef") == ""
	if len(name) <= maxLabelBytes && utf8.ValidString(name) && !looksHashed {
		return name
	}
	hash := sha256.Sum256([]byte(name))
	suffix := fmt.Sprintf("~%x", hash[:8])
	return strings.ToValidUTF8(name[:min(len(name), maxLabelBytes-len(suffix))], "?") + suffix
}
