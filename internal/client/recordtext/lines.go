// Package recordtext converts between records and the text that tools read and write: lines, layouts, JSON Lines and CSV.
//
// The writer is beside the readers, because every format that a tool writes must be readable by `moldau produce`.
// Begin at Input in input.go, and at Encoder in encoder.go. Package textfile decodes the bytes.
package recordtext

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/internal/units"
)

// maxLineBytes limits the text of one record. It is above the largest record that a broker takes by default.
const maxLineBytes = 128 << 20

var errTooLong = errors.New("a record has more than " + units.FormatBytes(maxLineBytes) + " of text, which is the limit")

// Line is a line without its end. The receiver may keep Text, which is never nil.
type Line struct {
	Number int64 // The first line is 1.
	Text   []byte
}

func (l Line) isBlank() bool { return len(bytes.TrimSpace(l.Text)) == 0 }

func (l Line) blame(err error) error { return fmt.Errorf("line %d: %w", l.Number, err) }

// lines returns the lines of the input as they arrive. The last line needs no end. A line of text ends with LF or CRLF,
// or with CR if the input has no LF at all. A binary line ends with LF, and keeps all other bytes.
func (in Input) lines() iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		from := in.From
		if !in.Binary {
			from = textfile.NewReader(from, in.Name)
		}
		buffered := bufio.NewReaderSize(from, 64<<10)
		var memory slab[byte]
		for number := int64(1); ; number++ {
			text, err := readLine(buffered, &memory)
			switch {
			case errors.Is(err, errTooLong):
				yield(Line{}, Line{Number: number}.blame(err))
				return
			case err != nil && !errors.Is(err, io.EOF):
				yield(Line{}, err)
				return
			case len(text) == 0:
				return
			}
			if text = bytes.TrimSuffix(text, []byte("\n")); !in.Binary {
				text = bytes.TrimSuffix(text, []byte("\r"))
			}
			if err != nil && number == 1 && !in.Binary {
				for part := range bytes.SplitSeq(text, []byte("\r")) {
					if !yield(Line{number, part}, nil) {
						break
					}
					number++
				}
				return
			}
			if !yield(Line{number, text}, nil) || err != nil {
				return
			}
		}
	}
}

// slab hands out memory from larger blocks, because an allocation for each record costs more than reading it.
// The zero value is ready for use.
type slab[T any] []T

// take returns n zero values. If the current block has fewer, it starts one of blockLen.
func (s *slab[T]) take(n, blockLen int) []T {
	if len(*s) < n {
		*s = make([]T, max(n, blockLen))
	}
	part := (*s)[:n:n]
	*s = (*s)[n:]
	return part
}

// readLine is bufio.Reader.ReadBytes with a limit.
func readLine(r *bufio.Reader, memory *slab[byte]) ([]byte, error) {
	part, err := r.ReadSlice('\n')
	line := memory.take(len(part), 32<<10)
	copy(line, part)
	for err != nil && errors.Is(err, bufio.ErrBufferFull) {
		part, err = r.ReadSlice('\n')
		if line = append(line, part...); len(line) > maxLineBytes {
			return nil, errTooLong
		}
	}
	return line, err
}

// joinLines returns the lines of the input, with those of one record joined. isOpen gets each line, and whether the
// record was open before it. It reports whether the record goes on in the next line.
func (in Input) joinLines(isOpen func(text []byte, wasOpen bool) bool) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		var joined Line
		open := false
		for line, err := range in.lines() {
			if open {
				joined.Text = append(append(joined.Text, '\n'), line.Text...)
			} else {
				joined = line
			}
			if len(joined.Text) > maxLineBytes {
				err = joined.blame(errTooLong)
			}
			if err != nil {
				yield(Line{}, err)
				return
			}
			if open = isOpen(line.Text, open); !open && !yield(joined, nil) {
				return
			}
		}
		if open {
			yield(joined, nil) // Its parser says what is missing.
		}
	}
}
