// Package saved writes a test's text again in the forms in which editors and shells save it.
package saved

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// Forms returns files that must all be read like the text, by the names of their forms.
func Forms(text string) map[string]string {
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	return map[string]string{
		"UTF-8":                text,
		"a byte order mark":    "\ufeff" + text,
		"CRLF":                 crlf,
		"UTF-16LE":             UTF16(binary.LittleEndian, "\ufeff"+crlf),
		"UTF-16BE":             UTF16(binary.BigEndian, "\ufeff"+text),
		"empty lines":          "\n" + text + "\n\n",
		"spaces at a line end": strings.NewReplacer("\\\n", "\\\n", "\n", " \n").Replace(text),
	}
}

// Refused returns files that no reader may accept, by a part of the error. The first line of the text must be ASCII.
func Refused(text string) map[string]string {
	return map[string]string{
		"line 1: it has a NUL character":           UTF16(binary.LittleEndian, text),
		"line 1: the byte 0xE9 is not valid UTF-8": strings.Replace(text, "\n", "\xe9\n", 1),
	}
}

// UTF16 encodes text, and adds no byte order mark.
func UTF16(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}
