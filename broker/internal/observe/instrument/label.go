package instrument

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"unicode/utf8"
)

// maxLabelBytes limits the length of a label value. Any topic name fits, but group ids and client ids
// can be up to 32 KiB long and may have to be shortened.
const maxLabelBytes = 255

// hashSuffixBytes is the length of the suffix that marks a shortened label value: a tilde followed by
// a hash of 16 hexadecimal digits.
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
