package ui

import (
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"
	"unicode"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/units"
)

// maxTextBytes is the length at which displayed names and messages are truncated. The limit is needed
// because clients can choose very long names, such as a group id of 32 KiB.
const maxTextBytes = 600

// TruncatedText renders untrusted text, such as a name chosen by a client. It truncates long text and
// replaces unsafe characters.
func TruncatedText(text string) g.Node {
	if len(text) > maxTextBytes {
		text = text[:maxTextBytes] + "…"
	}
	return SanitizedText(text)
}

// SanitizedText renders untrusted text without truncating it. It replaces invalid UTF-8, and control
// characters other than white space. It also replaces Unicode's bidirectional control characters,
// which could reverse the direction of the surrounding text.
func SanitizedText(text string) g.Node {
	return g.Text(strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && !unicode.IsSpace(r) || r > unicode.MaxLatin1 && unicode.Is(unicode.Bidi_Control, r) {
			return unicode.ReplacementChar
		}
		return r
	}, text))
}

// MonospaceText is text in a monospaced font.
func MonospaceText(text string) g.Node { return h.Code(TruncatedText(text)) }

// FormattedNumber is a formatted quantity.
type FormattedNumber string

// FormatCount formats an integer with commas as thousands separators.
func FormatCount[T int | int64](n T) FormattedNumber {
	text := strconv.FormatInt(int64(n), 10)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return FormattedNumber(text)
}

// FormatCountWithNoun formats a count followed by a noun, such as "1 topic" or "2 topics". It forms
// the plural by adding "s".
func FormatCountWithNoun[T int | int64](n T, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return string(FormatCount(n)) + " " + noun
}

// FormatBytes formats a size in bytes with a unit such as KiB or MiB.
func FormatBytes[T int | int64 | float64](n T) FormattedNumber {
	return FormattedNumber(units.FormatBytes(n))
}

// FormatRate formats a number of events per second.
func FormatRate(perSecond float64) FormattedNumber {
	if perSecond > 0 && perSecond < 10 {
		return FormattedNumber(fmt.Sprintf("%.2g/s", perSecond))
	}
	return FormatCount(int64(perSecond+0.5)) + "/s"
}

// Timestamp shows a Kafka timestamp in UTC. It returns nil if the timestamp is not set. The script changes it to
// local time. The label of its column or card must end with "(UTC)", which the script changes too.
func Timestamp(unixMs int64) g.Node {
	if unixMs < 0 {
		return nil
	}
	at := time.UnixMilli(unixMs).UTC()
	return h.Time(h.DateTime(at.Format("2006-01-02T15:04:05.000Z")), g.Text(at.Format("2006-01-02 15:04:05.000")))
}

func renderLabel(text string) g.Node {
	if name, ok := strings.CutSuffix(text, "(UTC)"); ok {
		return g.Group{g.Text(name), h.Span(h.Class("zone"), g.Text("(UTC)"))}
	}
	return g.Text(text)
}

// HighlightedJSON renders JSON text with indentation and syntax colors. The text may be truncated.
// Unlike json.Indent, it limits the indentation depth, so that deeply nested input cannot produce a
// huge output.
func HighlightedJSON(text string) g.Node {
	var out g.Group
	for class, piece := range layOutJSON(text) {
		if class == "" {
			out = append(out, g.Text(piece))
		} else {
			out = append(out, h.Span(h.Class(class), SanitizedText(piece)))
		}
	}
	return out
}

// IndentJSON returns the text that HighlightedJSON shows.
func IndentJSON(text string) string {
	var out strings.Builder
	for _, piece := range layOutJSON(text) {
		out.WriteString(piece)
	}
	return out.String()
}

// layOutJSON returns the pieces of indented JSON, each with its class in the style sheet. Punctuation has none.
func layOutJSON(text string) iter.Seq2[string, string] {
	const maxIndentLevels, whitespace = 16, " \t\r\n"
	return func(yield func(class, piece string) bool) {
		depth := 0
		newLine := func() string { return "\n" + strings.Repeat("  ", min(max(depth, 0), maxIndentLevels)) }
		for rest := strings.TrimLeft(text, whitespace); rest != ""; {
			class, piece := "", rest[:jsonTokenLen(rest)]
			rest = strings.TrimLeft(rest[len(piece):], whitespace)
			switch {
			case piece == "{" || piece == "[":
				depth++
				piece += newLine()
			case piece == "}" || piece == "]":
				depth--
				piece = newLine() + piece
			case piece == ",":
				piece += newLine()
			case piece == ":":
				piece += " "
			case strings.HasPrefix(rest, ":"):
				class = "name"
			case piece[0] == '"':
				class = "string"
			default:
				class = "literal"
			}
			if !yield(class, piece) {
				return
			}
		}
	}
}

// jsonTokenLen returns the length of the first token. An empty object or array is one token.
func jsonTokenLen(text string) int {
	if strings.HasPrefix(text, "{}") || strings.HasPrefix(text, "[]") {
		return 2
	}
	if text[0] == '"' {
		for i := 1; i < len(text); i++ {
			if text[i] == '\\' {
				i++
			} else if text[i] == '"' {
				return i + 1
			}
		}
	} else if i := strings.IndexAny(text, "{}[],:\r\n"); i >= 0 {
		return max(i, 1)
	}
	return len(text)
}
