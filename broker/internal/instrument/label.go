package instrument

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"unicode/utf8"
)

// maxLabelBytes is enough for any topic name. Group ids and client ids may have 32 KiB.
const maxLabelBytes = 255

// LabelValue turns a name that a client has chosen into the value of a label. A name that is too long
// or not UTF-8 is shortened and ends with its hash, so that different names stay different.
func LabelValue(name string) string {
	if len(name) <= maxLabelBytes && utf8.ValidString(name) {
		return name
	}
	hash := sha256.Sum256([]byte(name))
	suffix := fmt.Sprintf("~%x", hash[:8])
	return strings.ToValidUTF8(name[:min(len(name), maxLabelBytes-len(suffix))], "?") + suffix
}
