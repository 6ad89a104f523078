// Package grouprecord shows the records of __consumer_offsets as JSON, for people. It knows all types of
// Kafka 4.4; layouts.go lists them. The coordinators do not use it.
//
// A key has the field "type", such as "offset_commit", and then the fields that identify the state. Times are
// RFC 3339 in UTC, topic ids are written as Kafka writes them, and other bytes are Base64.
package grouprecord

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Topic is the topic that holds the records.
const Topic = "__consumer_offsets"

// maxJSONBytes bounds the output, because the names of fields are much longer than their smallest values.
const maxJSONBytes = 16 << 20

var errCorrupt = errors.New("the record does not have the fields of its type")

// AppendKey appends a key to dst as JSON. It returns an error for an unknown type or a corrupt key.
func AppendKey(dst, key []byte) ([]byte, error) {
	p := printer{in: kbin.Reader{Src: key}, out: dst}
	l, err := findLayout(p.in.Int16())
	if err != nil {
		return dst, err
	}
	name := func(p *printer) { p.writeString(l.name) }
	object(append([]field{{name: "type", print: name}}, l.key...)...)(&p)
	return p.finish()
}

// AppendValue appends a value to dst as JSON. The key gives its type. It returns an error for an unknown type
// or version, and for a corrupt value.
func AppendValue(dst, key, value []byte) ([]byte, error) {
	l, err := findLayout((&kbin.Reader{Src: key}).Int16())
	if err != nil {
		return dst, err
	}
	p := printer{in: kbin.Reader{Src: value}, out: dst}
	if p.version = p.in.Int16(); p.version < 0 || p.version > l.lastVersion {
		return dst, fmt.Errorf("version %d of the type %s is not known", p.version, l.name)
	}
	p.isFlexible = p.version == l.lastVersion // The flexible encoding came with the last version of each type.
	l.value(&p)
	return p.finish()
}

func findLayout(number int16) (layout, error) {
	l, ok := layouts()[number]
	if !ok {
		return l, fmt.Errorf("the record type %d is not known", number)
	}
	return l, nil
}

// printer reads a key or a value, and writes JSON.
type printer struct {
	in         kbin.Reader
	out        []byte
	version    int16
	isFlexible bool
	isCorrupt  bool
	// ofConsumers is set in a classic group whose members use the protocol of consumers.
	ofConsumers bool
}

func (p *printer) ok() bool { return p.in.Ok() && !p.isCorrupt && len(p.out) <= maxJSONBytes }

func (p *printer) finish() ([]byte, error) {
	if !p.ok() || len(p.in.Src) > 0 {
		return nil, errCorrupt
	}
	return p.out, nil
}

func (p *printer) writeString(s string) {
	quoted, _ := json.Marshal(s) // Every string can be encoded.
	p.out = append(p.out, quoted...)
}

// writeSeparator writes a comma, unless an object or an array has just begun.
func (p *printer) writeSeparator() {
	if last := p.out[len(p.out)-1]; last != '{' && last != '[' {
		p.out = append(p.out, ',')
	}
}

// readLength reads the length of a string, bytes or an array. If the length means null, it writes null and
// returns false. fixed reads the length in the encoding that is not flexible.
func (p *printer) readLength(fixed func(*kbin.Reader) int) (n int, ok bool) {
	if p.isFlexible {
		n = int(p.in.Uvarint()) - 1
	} else {
		n = fixed(&p.in)
	}
	if n < 0 {
		p.out = append(p.out, "null"...)
	}
	return n, n >= 0
}

func shortLength(r *kbin.Reader) int { return int(r.Int16()) }
func longLength(r *kbin.Reader) int  { return int(r.Int32()) }

// printFunc reads one value and writes it.
type printFunc func(*printer)

// field is a field of a structure.
type field struct {
	name     string
	print    printFunc
	versions []int16 // Nil means all.
	isTagged bool    // The tagged fields of a structure have the tags 0, 1 and so on.
}

func object(fields ...field) printFunc {
	tagged := slices.DeleteFunc(slices.Clone(fields), func(f field) bool { return !f.isTagged })
	return func(p *printer) {
		write := func(f field) {
			p.writeSeparator()
			p.out = append(strconv.AppendQuote(p.out, f.name), ':')
			f.print(p)
		}
		p.out = append(p.out, '{')
		for _, f := range fields {
			if !f.isTagged && (f.versions == nil || slices.Contains(f.versions, p.version)) {
				write(f)
			}
		}
		if p.isFlexible {
			for n := p.in.Uvarint(); n > 0 && p.ok(); n-- {
				if tag, body := p.in.Uvarint(), p.in.Span(int(p.in.Uvarint())); int(tag) < len(tagged) {
					rest := p.in
					p.in = kbin.Reader{Src: body}
					write(tagged[tag])
					p.isCorrupt, p.in = !p.ok(), rest
				}
			}
		}
		p.out = append(p.out, '}')
	}
}

// nullable is a structure that begins with a byte. Null is -1, or 0 in a tagged field.
func nullable(structure printFunc) printFunc {
	return func(p *printer) {
		if p.in.Int8() <= 0 {
			p.out = append(p.out, "null"...)
			return
		}
		structure(p)
	}
}

func array(element printFunc) printFunc {
	return func(p *printer) {
		if n, ok := p.readLength(longLength); ok {
			for p.out = append(p.out, '['); n > 0 && p.ok(); n-- {
				p.writeSeparator()
				element(p)
			}
			p.out = append(p.out, ']')
		}
	}
}

func text(p *printer) {
	if n, ok := p.readLength(shortLength); ok {
		p.writeString(string(p.in.Span(n)))
	}
}

func protocolType(p *printer) {
	start := len(p.out)
	text(p)
	p.ofConsumers = string(p.out[start:]) == `"consumer"`
}

// memberBytes are bytes that only the members of a group understand. Those of consumers have a version and
// then begin with the given value. All others are written as Base64.
func memberBytes(ofConsumers printFunc) printFunc {
	return func(p *printer) {
		n, ok := p.readLength(longLength)
		if !ok {
			return
		}
		body := p.in.Span(n)
		if p.ofConsumers {
			inner := printer{in: kbin.Reader{Src: body}, out: p.out}
			inner.in.Int16()
			if ofConsumers(&inner); inner.ok() {
				p.out = inner.out
				return
			}
		}
		p.writeString(base64.StdEncoding.EncodeToString(body))
	}
}

func (p *printer) writeInt(n int64) { p.out = strconv.AppendInt(p.out, n, 10) }

func int8Value(p *printer)   { p.writeInt(int64(p.in.Int8())) }
func int16Value(p *printer)  { p.writeInt(int64(p.in.Int16())) }
func uint16Value(p *printer) { p.writeInt(int64(p.in.Uint16())) }
func int32Value(p *printer)  { p.writeInt(int64(p.in.Int32())) }
func int64Value(p *printer)  { p.writeInt(p.in.Int64()) }

func uuid(p *printer) {
	id := p.in.Uuid()
	p.writeString(kafkaid.ID(id).String())
}

func timestamp(p *printer) {
	if ms := p.in.Int64(); ms > 0 {
		p.writeString(time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z"))
	} else {
		p.out = append(p.out, "null"...)
	}
}
