// Package textfile reads the text that people save, type or send: settings, passwords, schemas, records and the bodies
// of requests.
//
// A byte order mark decides between UTF-8 and UTF-16, and text without one is UTF-8. The result is always valid UTF-8
// without the mark. The package guesses no encoding and replaces no byte: anything else is an [*EncodingError].
//
// [Read] is for a whole file, and also makes its line ends the same. [NewReader] is for a stream, and keeps them.
package textfile

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// An EncodingError says where input stops being text.
type EncodingError struct {
	Name  string // The path of the file, or words such as "standard input".
	Line  int    // The first line is 1.
	Cause string
}

func (e *EncodingError) Error() string {
	return fmt.Sprintf("%s, line %d: %s; save it as UTF-8", e.Name, e.Line, e.Cause)
}

// NewReader returns the text of a stream of any length, as it arrives. The name is for messages.
//
// The reader returns all text before an invalid byte, and then an [*EncodingError]. The last line before an error is
// therefore cut short, and the caller must drop it. A [bufio.Scanner] does not: check its Err after each Scan.
func NewReader(r io.Reader, name string) io.Reader {
	// The transformer asks for 4 KiB at a time, which would be a system call each.
	return transform.NewReader(bufio.NewReaderSize(r, 64<<10), newDecoder(name))
}

// Decode returns the text of bytes that are in memory, or an [*EncodingError]. The name is for messages.
func Decode(data []byte, name string) ([]byte, error) {
	text, _, err := transform.Bytes(newDecoder(name), data)
	if err != nil {
		return nil, err
	}
	return text, nil
}

// decoder checks what the library's decoder returns. The library copies invalid UTF-8, and replaces invalid UTF-16.
type decoder struct {
	transform.NopResetter // A decoder is used once.

	library transform.Transformer
	name    string
	lines   int  // The line ends so far.
	started bool // The library has read the place of the byte order mark.
	isUTF16 bool
}

func newDecoder(name string) *decoder {
	return &decoder{library: unicode.BOMOverride(transform.Nop), name: name}
}

// Transform implements [transform.Transformer].
func (d *decoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	complete, units := atEOF, src
	if !d.started && len(src) > 0 {
		// The library waits for three bytes, but a first line on a terminal can be shorter. No mark begins below 0xEF.
		complete = atEOF || src[0] < 0xef
		if d.isUTF16 = bytes.HasPrefix(src, []byte("\xff\xfe")) || bytes.HasPrefix(src, []byte("\xfe\xff")); d.isUTF16 {
			units = src[2:]
		}
	}
	nDst, nSrc, err = d.library.Transform(dst, src, complete)
	d.started = d.started || nSrc > 0

	text, cause := dst[:nDst], ""
	if d.isUTF16 {
		if n := validUTF16(text, units); n < len(text) {
			text, cause = text[:n], "the byte order mark announces UTF-16, but a character is cut in half"
		}
	} else if n := validUTF8(text); n < len(text) {
		if utf8.FullRune(text[n:]) || atEOF && err == nil {
			cause = fmt.Sprintf("the byte 0x%02X is not valid UTF-8, as in text that was saved as Latin-1 or ANSI", text[n])
		} else if err == nil {
			err = transform.ErrShortSrc
		}
		text, nSrc = text[:n], nSrc-len(text[n:])
	}
	if n := bytes.IndexByte(text, 0); n >= 0 {
		text, cause = text[:n], "it has a NUL character, as in binary data, in UTF-32, or in UTF-16 without a byte order mark"
	}
	d.lines += bytes.Count(text, []byte("\n"))
	if cause != "" {
		err = &EncodingError{Name: d.name, Line: d.lines + 1, Cause: cause}
	}
	return len(text), nSrc, err
}

// validUTF8 returns the length of the longest prefix that consists of whole, valid characters.
func validUTF8(text []byte) int {
	// All but the last character is checked at full speed, because a buffer often ends inside a character.
	n := max(len(text)-1, 0)
	for n > 0 && len(text)-n < utf8.UTFMax && !utf8.RuneStart(text[n]) {
		n--
	}
	if !utf8.Valid(text[:n]) {
		n = 0
	}
	for n < len(text) {
		r, size := utf8.DecodeRune(text[n:])
		if r == utf8.RuneError && size == 1 {
			break
		}
		n += size
	}
	return n
}

// validUTF16 returns the length of the text before the first U+FFFD that the UTF-16 units do not have themselves.
func validUTF16(text, units []byte) int {
	if !bytes.ContainsRune(text, utf8.RuneError) {
		return len(text)
	}
	for i, r := range string(text) {
		if r == utf8.RuneError && !bytes.HasPrefix(units, []byte("\xfd\xff")) && !bytes.HasPrefix(units, []byte("\xff\xfd")) {
			return i
		}
		units = units[2*utf16.RuneLen(r):]
	}
	return len(text)
}
