package config

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/magiconair/properties"
)

// ParseProperties parses a properties file in the same way as java.util.Properties. The text is ISO
// 8859-1, and may have \uXXXX escapes and continuation lines. If a key is repeated, the last value
// wins. References of the form ${...} are not expanded. name is the file name, which is used only in
// error messages.
func ParseProperties(name string, text []byte) (map[string]string, error) {
	loader := properties.Loader{Encoding: properties.ISO_8859_1, DisableExpansion: true}
	p, err := loader.LoadBytes(text)
	if err != nil {
		return nil, fmt.Errorf("%s is not a properties file: %w", name, err)
	}
	for _, key := range p.Keys() {
		// Reject a PEM value without its END line, which happens if a line lacks the trailing
		// backslash. The remaining lines of the PEM text would become setting names, and the warnings
		// about unknown settings would then print the private key.
		if value, _ := p.Get(key); strings.Count(value, "-----BEGIN") > strings.Count(value, "-----END") {
			return nil, fmt.Errorf("%s: the PEM text of %s has no end; end each of its lines but the last with a backslash", name, key)
		}
	}
	return p.Map(), nil
}

// FormatProperties writes settings as a Java properties file, sorted by name. It writes
// characters outside ASCII as \uXXXX, like Java.
func FormatProperties(settings map[string]string) []byte {
	var b bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		writeEscapedText(&b, name, " :=#!")
		b.WriteByte('=')
		value := settings[name]
		if strings.HasPrefix(value, " ") {
			b.WriteByte('\\') // Otherwise Java would skip the space.
		}
		writeEscapedText(&b, value, "")
		b.WriteByte('\n')
	}
	return b.Bytes()
}

// writeEscapedText writes text and puts a backslash before special characters.
func writeEscapedText(b *bytes.Buffer, text, special string) {
	short := map[uint16]string{'\\': `\\`, '\n': `\n`, '\r': `\r`, '\t': `\t`, '\f': `\f`}
	for _, unit := range utf16.Encode([]rune(text)) {
		switch s, ok := short[unit]; {
		case ok:
			b.WriteString(s)
		case unit < ' ' || unit > '~':
			fmt.Fprintf(b, `\u%04x`, unit)
		case strings.ContainsRune(special, rune(unit)):
			b.WriteByte('\\')
			fallthrough
		default:
			b.WriteByte(byte(unit))
		}
	}
}
