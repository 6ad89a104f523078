package config

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/magiconair/properties"

	"github.com/moldau-broker/moldau/internal/textfile"
)

// ReadProperties reads a properties file. See ParseProperties.
func ReadProperties(path string) (map[string]string, error) {
	text, err := textfile.ReadFile(path)
	if err != nil {
		return nil, err
	}
	settings, _, err := ParseProperties(path, text)
	return settings, err
}

// ParseProperties parses text from textfile.ReadFile in the syntax of java.util.Properties, with \uXXXX escapes and
// continuation lines. If a key is repeated, the last value wins. References of the form ${...} are not expanded.
// Unlike Java, it ignores white space at the end of a line. name is the file name, which is used only in messages.
//
// It fails if a path in the text also exists in the form that Java reads. The warnings are for the settings of a broker.
func ParseProperties(name string, text []byte) (settings map[string]string, warnings []string, err error) {
	prepared, err := prepareProperties(string(text))
	if err != nil {
		return nil, nil, fmt.Errorf("%s, %w", name, err)
	}
	if settings, err = loadProperties(prepared); err != nil {
		return nil, nil, fmt.Errorf("%s is not a properties file: %w", name, err)
	}
	for _, key := range sortedKeys(settings) {
		// Reject a PEM value without its END line, which happens if a line lacks the trailing
		// backslash. The remaining lines of the PEM text would become setting names, and the warnings
		// about unknown settings would then print the private key.
		if value := settings[key]; strings.Count(value, "-----BEGIN") > strings.Count(value, "-----END") {
			return nil, nil, fmt.Errorf("%s: the PEM text of %s has no end; end each of its lines but the last with a backslash", name, key)
		}
	}
	// A quote would make the path a relative one, so the data would land in the working directory.
	for _, key := range []string{"log.dirs", "log.dir", "metadata.log.dir"} {
		if value := settings[key]; strings.HasPrefix(value, `"`) || strings.HasPrefix(value, "'") {
			return nil, nil, fmt.Errorf("%s: the quotes in %s=%s would be part of the path; remove them. If a node has already run "+
				"with them, its data is in ./%[3]s; move it, or write that as the path", name, key, value)
		}
	}
	garbled := garbledValues(prepared, settings)
	if err := checkNoGarbledPath(settings, garbled); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	return settings, garbledLoginWarnings(name, garbled), nil
}

// surrogatePair matches the two escapes of a character above U+FFFF, or a backslash that begins no escape.
var surrogatePair = regexp.MustCompile(`\\\\|\\u[dD][89abAB][[:xdigit:]]{2}\\u[dD][c-fC-F][[:xdigit:]]{2}`)

func loadProperties(prepared string) (map[string]string, error) {
	// The library would replace each half of a pair by U+FFFD.
	prepared = surrogatePair.ReplaceAllStringFunc(prepared, func(match string) string {
		var first, second rune
		if _, err := fmt.Sscanf(match, `\u%4x\u%4x`, &first, &second); err != nil {
			return match
		}
		return string(utf16.DecodeRune(first, second))
	})
	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	p, err := loader.LoadBytes([]byte(prepared))
	if err != nil {
		return nil, err
	}
	return p.Map(), nil
}

// propertyName matches the name at the start of a line.
var propertyName = regexp.MustCompile(`^(?:\\.|[^ \t\f:=\\])*`)

// prepareProperties removes the white space around lines.
// It refuses lines that look right on the screen but mean something else.
func prepareProperties(text string) (string, error) {
	var b strings.Builder
	name, isContinued, number := "", false, 0
	for line := range strings.SplitSeq(text, "\n") {
		number++
		if !isContinued {
			line = strings.TrimLeft(line, "\ufeff \t\f") // Files that were joined have a byte order mark each.
			if line == "" || line[0] == '#' || line[0] == '!' {
				b.WriteByte('\n')
				continue
			}
			name = propertyName.FindString(line)
			if i := strings.IndexFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }); i >= 0 {
				return "", fmt.Errorf("line %d: the name has the invisible character %U; type the line again", number, []rune(name[i:])[0])
			} else if name == "" {
				return "", fmt.Errorf("line %d: the name of the setting is missing", number)
			}
		}
		trimmed := line
		if !strings.HasSuffix(name, ".separator") && !strings.HasSuffix(name, ".delimiter") { // Those of the console tools may end in a space.
			trimmed = strings.TrimRight(line, " \t\f")
		}
		isContinued = (len(trimmed)-len(strings.TrimRight(trimmed, `\`)))%2 == 1
		if isContinued && trimmed != line {
			return "", fmt.Errorf(`line %d: white space follows the last backslash; remove it to continue the line, or write \u0020 for a space`, number)
		}
		b.WriteString(trimmed + "\n")
	}
	return b.String(), nil
}

// FormatProperties writes settings as a Java properties file, sorted by name. It writes
// characters outside ASCII as \uXXXX, like Java.
func FormatProperties(settings map[string]string) []byte {
	var b bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		writeEscapedText(&b, name, " :=#!")
		b.WriteByte('=')
		value := settings[name]
		inner := strings.TrimRight(value, " ")
		if strings.HasPrefix(inner, " ") {
			b.WriteByte('\\') // Otherwise Java would skip the space.
		}
		writeEscapedText(&b, inner, "")
		b.WriteString(strings.Repeat(`\u0020`, len(value)-len(inner)))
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
