package recordtext

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client/serde"
)

// Format is a way to write rows. The formats also differ in the bytes that they write as text, and not in Base64.
type Format int

// The formats.
const (
	// ConsumeJSON is JSON Lines with timestamps in milliseconds. All UTF-8 is text.
	ConsumeJSON Format = iota
	// ExportJSON is JSON Lines with timestamps in the form of RFC 3339. IsText says what text is.
	ExportJSON
	// ExportCSV has the columns of CSVHeader. Text has no control character but LF, because readers of CSV change
	// a carriage return, and spreadsheets drop the others.
	ExportCSV
)

func (f Format) takesAsText(data []byte) bool {
	return classify(data) <= [...]textClass{ConsumeJSON: withControls, ExportJSON: withWhiteSpace, ExportCSV: printable}[f]
}

// Row is a record as one line of JSON, or as one row of CSV. docs/reference/commands.md describes it.
type Row struct {
	Pair

	Topic               string // May be empty. CSV leaves it out.
	Partition           int32
	Offset, TimestampMs int64
	Headers             []Pair
	Transaction         string // Empty, committed, aborted or pending.
	Problem             string // Why the record is not whole.
}

// Pair is the key and the value of a record, or of a header.
type Pair struct{ Key, Value Field }

// Field is a key or a value.
type Field struct {
	// Data is nil for null. With an Encoding, it is the text in that encoding. Without one, it is the bytes
	// themselves, and the Encoder chooses between text and Base64.
	Data     []byte
	Encoding Encoding
	Message  string // The full name of the Protobuf message that was decoded. CSV leaves it out.
}

// Encoder appends rows to a buffer, and reuses its own memory. One goroutine at a time may use it.
type Encoder struct {
	Format Format

	text, headers []byte // Scratch space for the text of a field, and for the cell with the headers.
	pairs         []Pair // Scratch space for the headers of a kgo.Record.
	names         []byte // And for their keys.
}

// AppendRecord appends a record as a row. decoded has, by serde.Part, the parts that a schema has turned into JSON.
func (e *Encoder) AppendRecord(dst []byte, r *kgo.Record, decoded [2]serde.Decoded) []byte {
	field := func(data []byte, part serde.Part) Field {
		f := Field{Data: data, Message: decoded[part].Message}
		if decoded[part].JSON != nil {
			f.Encoding = Schema
		}
		return f
	}
	e.pairs, e.names = e.pairs[:0], append(e.names[:0], 0) // An empty key must not be nil.
	for _, h := range r.Headers {
		e.names = append(e.names, h.Key...)
		e.pairs = append(e.pairs, Pair{Field{Data: e.names[len(e.names)-len(h.Key):]}, Field{Data: h.Value}})
	}
	return e.Append(dst, &Row{
		Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, TimestampMs: r.Timestamp.UnixMilli(),
		Pair: Pair{field(r.Key, serde.Key), field(r.Value, serde.Value)}, Headers: e.pairs,
	})
}

// Append appends a row and the end of its line. It keeps no part of the row.
func (e *Encoder) Append(dst []byte, r *Row) []byte {
	if e.Format == ExportCSV {
		return e.appendCSV(dst, r)
	}
	dst = append(dst, '{')
	if r.Topic != "" {
		dst = append(appendJSONString(append(dst, `"topic":`...), toValidUTF8([]byte(r.Topic))), ',')
	}
	dst = strconv.AppendInt(append(dst, `"partition":`...), int64(r.Partition), 10)
	dst = strconv.AppendInt(append(dst, `,"offset":`...), r.Offset, 10)
	if dst = append(dst, `,"timestamp":`...); e.Format == ConsumeJSON {
		dst = strconv.AppendInt(dst, r.TimestampMs, 10)
	} else {
		dst = append(appendTime(append(dst, '"'), r.TimestampMs), '"')
	}
	dst = e.appendJSONPair(append(dst, ','), &r.Pair, e.Format)
	dst = e.appendJSONHeaders(append(dst, `,"headers":`...), r.Headers, e.Format)
	dst = appendOptionalMember(dst, "transaction", "", r.Transaction)
	dst = appendOptionalMember(dst, "problem", "", r.Problem)
	return append(dst, "}\n"...)
}

// appendTime appends a time in UTC, always with three decimals.
func appendTime(dst []byte, timestampMs int64) []byte {
	at := time.UnixMilli(timestampMs).UTC()
	dst = at.AppendFormat(dst, time.RFC3339) // Package time is several times faster with this layout than with others.
	ms := at.Nanosecond() / 1e6
	return append(dst[:len(dst)-len("Z")], '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10), 'Z')
}

func (e *Encoder) appendJSONHeaders(dst []byte, headers []Pair, format Format) []byte {
	dst = append(dst, '[')
	for i := range headers {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(e.appendJSONPair(append(dst, '{'), &headers[i], format), '}')
	}
	return append(dst, ']')
}

func (e *Encoder) appendJSONPair(dst []byte, p *Pair, format Format) []byte {
	dst = e.appendJSONField(append(dst, `"key":`...), "key", p.Key, format)
	return e.appendJSONField(append(dst, `,"value":`...), "value", p.Value, format)
}

// appendJSONField appends the JSON value of a field, and then the members that describe it.
func (e *Encoder) appendJSONField(dst []byte, name string, f Field, format Format) []byte {
	if f.Encoding == Schema {
		if out := bytes.NewBuffer(dst); json.Compact(out, f.Data) == nil {
			dst = out.Bytes()
		} else {
			f.Encoding = ""
		}
	}
	switch {
	case f.Encoding == Schema:
	case f.Data == nil:
		dst = append(dst, "null"...)
	default:
		f.Data, f.Encoding = e.toText(f, format)
		dst = appendJSONString(dst, f.Data)
	}
	dst = appendOptionalMember(dst, name, "_encoding", string(f.Encoding))
	return appendOptionalMember(dst, name, "_message", f.Message)
}

// toText returns a field as valid UTF-8, which stays unchanged until the next call.
func (e *Encoder) toText(f Field, format Format) ([]byte, Encoding) {
	switch {
	case f.Encoding != "":
		return toValidUTF8(f.Data), f.Encoding
	case format.takesAsText(f.Data):
		return f.Data, ""
	}
	e.text = base64.StdEncoding.AppendEncode(e.text[:0], f.Data)
	return e.text, Base64
}

// appendOptionalMember appends a comma and a member of an object, unless the text is empty.
func appendOptionalMember(dst []byte, name, suffix, text string) []byte {
	if text == "" {
		return dst
	}
	dst = append(append(append(append(dst, `,"`...), name...), suffix...), `":`...)
	return appendJSONString(dst, toValidUTF8([]byte(text)))
}
