package recordtext

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/serde"
)

// Input is a stream of records in some format. Each method reads one format. The records have the partition -1 unless
// the input names one.
type Input struct {
	From io.Reader
	Name string // For messages.
	// Binary turns the decoding off, so that lines may have any bytes.
	Binary bool
	// Encoders turn JSON into the keys and values of a schema, by serde.Part. Each may be nil.
	Encoders [2]*serde.Encoder
	// PlainJSON sends a decoded key or value as JSON text, if it has no encoder.
	PlainJSON bool
	// OnUncommitted is called for each record that an export marks as aborted or pending, and reports whether to send it.
	OnUncommitted func() bool
	// OnWarning is called if JSON or CSV may not be read as it was meant, such as for a column that is left out.
	OnWarning func(text string)
}

// Records yields records with their line numbers. It ends after an error.
type Records = iter.Seq2[client.Outgoing, error]

// errNoRecord is the result of a parser for a line that it skips.
var errNoRecord = errors.New("the line has no record")

func parseEach(lines iter.Seq2[Line, error], parse func(Line) (*kgo.Record, error)) Records {
	return func(yield func(client.Outgoing, error) bool) {
		for line, err := range lines {
			var r *kgo.Record
			if err == nil {
				if r, err = parse(line); errors.Is(err, errNoRecord) {
					continue
				}
			}
			if !yield(client.Outgoing{Record: r, Place: line.Number}, err) || err != nil {
				return
			}
		}
	}
}

// ParseLines reads each line with a parser, whose errors name the line themselves. It skips a blank line that the parser refuses.
func (in Input) ParseLines(parse func(Line) (*kgo.Record, error)) Records {
	return parseEach(in.lines(), func(line Line) (*kgo.Record, error) {
		r, err := parse(line)
		if err != nil && line.isBlank() {
			err = errNoRecord
		}
		return r, err
	})
}

// blameLine adds the number of the line to the errors of a parser.
func blameLine(parse func(Line) (*kgo.Record, error)) func(Line) (*kgo.Record, error) {
	return func(line Line) (*kgo.Record, error) {
		r, err := parse(line)
		if err != nil {
			err = line.blame(err)
		}
		return r, err
	}
}

// Text reads each line as a value, or as a key, the separator and a value. It skips blank lines, unless they are values.
func (in Input) Text(separator string) Records {
	cutAt := []byte(separator)
	var memory slab[kgo.Record]
	return in.ParseLines(blameLine(func(line Line) (*kgo.Record, error) {
		r, ok := &memory.take(1, 128)[0], true
		r.Value, r.Partition = line.Text, -1
		if separator != "" {
			r.Key, r.Value, ok = bytes.Cut(line.Text, cutAt)
		}
		if !ok {
			return nil, fmt.Errorf("it has no separator %q", separator)
		}
		return r, in.encodeRecord(r)
	}))
}

// encodeRecord replaces the JSON in a record. An empty key becomes null. So does an empty value after a key, which
// is a tombstone.
func (in Input) encodeRecord(r *kgo.Record) (err error) {
	for part, field := range [...]*[]byte{serde.Key: &r.Key, serde.Value: &r.Value} {
		switch {
		case in.Encoders[part] == nil:
		case len(*field) == 0 && (field == &r.Key || len(r.Key) > 0):
			*field = nil
		default:
			if *field, err = encodeBySchema(*field, in.Encoders[part], serde.Part(part)); err != nil {
				return err
			}
		}
	}
	return nil
}

func encodeBySchema(text []byte, encoder *serde.Encoder, part serde.Part) ([]byte, error) {
	data, err := encoder.Encode(text)
	if err != nil {
		return nil, fmt.Errorf("the %v does not match its schema: %w", part, err)
	}
	return data, nil
}

// spansLines matches a layout whose records can have line breaks or any bytes: by a size, a binary number, JSON, or itself.
var spansLines = regexp.MustCompile(`%[TKVH]|\{(big|little|byte|json|re)|\\[rx]|\\n.`)

// Layout reads records in a layout of kgo.NewRecordReader. A layout of one line is text, and any other is binary.
func (in Input) Layout(layout string) (Records, error) {
	layout = strings.ReplaceAll(layout, "\n", `\n`)
	reader, err := kgo.NewRecordReader(in.From, layout)
	if err != nil {
		return nil, err
	}
	read := func() (*kgo.Record, error) {
		r := &kgo.Record{Partition: -1}
		if err := reader.ReadRecordInto(r); errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, fmt.Errorf("it does not match the layout %s", layout)
		} else if err != nil {
			return nil, err
		}
		if r.Value == nil && strings.Contains(layout, "%v") { // A tombstone deletes its key, so it must not come from a slip.
			r.Value = []byte{}
		}
		return r, in.encodeRecord(r)
	}
	if strings.HasSuffix(layout, `\n`) && !spansLines.MatchString(layout) {
		return in.ParseLines(blameLine(func(line Line) (*kgo.Record, error) {
			reader.SetReader(bytes.NewReader(append(line.Text, '\n')))
			return read()
		})), nil
	}
	return func(yield func(client.Outgoing, error) bool) {
		for number := int64(1); ; number++ {
			r, err := read()
			if errors.Is(err, io.EOF) {
				return
			} else if err != nil {
				err = fmt.Errorf("record %d: %w", number, err)
			}
			if !yield(client.Outgoing{Record: r, Place: number}, err) || err != nil {
				return
			}
		}
	}, nil
}
