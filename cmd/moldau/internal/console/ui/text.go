package ui

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// maxTextBytes bounds names and messages. A client may choose a group id of 32 KiB.
const maxTextBytes = 600

// Text renders untrusted text, such as a name chosen by a client. It truncates long text and
// replaces unsafe characters.
func Text(text string) g.Node {
	if len(text) > maxTextBytes {
		text = text[:maxTextBytes] + "…"
	}
	return LongText(text)
}

// LongText is text of any length. It replaces invalid bytes and control characters, including the
// characters that could reverse the text around them.
func LongText(text string) g.Node {
	return g.Text(strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && !unicode.IsSpace(r) || r > unicode.MaxLatin1 && unicode.Is(unicode.Bidi_Control, r) {
			return unicode.ReplacementChar
		}
		return r
	}, text))
}

// Code is text in a monospaced font.
func Code(text string) g.Node { return h.Code(Text(text)) }

// Number is a formatted quantity.
type Number string

// Count formats an integer with separators.
func Count[T int | int64](n T) Number {
	text := strconv.FormatInt(int64(n), 10)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return Number(text)
}

// Plural formats a count with a regular English noun.
func Plural[T int | int64](n T, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return string(Count(n)) + " " + noun
}

// Bytes formats a size with a binary unit.
func Bytes[T int | int64 | float64](n T) Number {
	size, unit := float64(n), -1
	for ; size >= 1024; unit++ {
		size /= 1024
	}
	if unit < 0 {
		return Number(fmt.Sprintf("%.0f B", size))
	}
	return Number(fmt.Sprintf("%.1f %ciB", size, "KMGTPEZY"[unit]))
}

// Rate formats a number of events per second.
func Rate(perSecond float64) Number {
	if perSecond > 0 && perSecond < 10 {
		return Number(fmt.Sprintf("%.2g/s", perSecond))
	}
	return Count(int64(perSecond+0.5)) + "/s"
}

// Time shows a Kafka timestamp in UTC. It returns nil if the timestamp is not set.
func Time(unixMs int64) g.Node {
	if unixMs < 0 {
		return nil
	}
	return h.Time(g.Text(time.UnixMilli(unixMs).UTC().Format("2006-01-02 15:04:05.000")))
}

// JSON indents and colors JSON text, which may end in the middle. Unlike json.Indent it limits the
// indentation, so the output is proportional to the input.
func JSON(text string) g.Node {
	const maxIndentLevels, whitespace = 16, " \t\r\n"
	var out g.Group
	depth := 0
	newLine := func() string { return "\n" + strings.Repeat("  ", min(max(depth, 0), maxIndentLevels)) }
	for text = strings.TrimLeft(text, whitespace); text != ""; {
		token := text[:jsonTokenLen(text)]
		text = strings.TrimLeft(text[len(token):], whitespace)
		class := "literal"
		switch token {
		case "{", "[":
			depth++
			out = append(out, g.Text(token+newLine()))
		case "}", "]":
			depth--
			out = append(out, g.Text(newLine()+token))
		case ",":
			out = append(out, g.Text(token+newLine()))
		case ":":
			out = append(out, g.Text(": "))
		default:
			if strings.HasPrefix(text, ":") {
				class = "name"
			} else if token[0] == '"' {
				class = "string"
			}
			out = append(out, h.Span(h.Class(class), LongText(token)))
		}
	}
	return out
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
