package records

import (
	"bytes"
	"cmp"
	"context"
	"strings"

	"github.com/moldau-broker/moldau/internal/client/serde"
)

// Filter selects records. A record matches if it meets all conditions that are not empty.
type Filter struct {
	// Key and Value are texts that the record's key and value must contain. With the format Integer or
	// Float, the match must be exact. In a decoded key or value, the JSON must contain the text.
	Key, Value             string
	KeyFormat, ValueFormat DisplayFormat
	// Header is NAME or NAME=TEXT. A header must have that name, and its value must contain the text.
	Header string
	Fields serde.FieldFilter
}

// HasConditions reports whether the filter has a condition.
func (f *Filter) HasConditions() bool {
	return f.Key != "" || f.Value != "" || f.Header != "" || !f.Fields.IsEmpty()
}

// Format returns the format of the key or the value.
func (f *Filter) Format(part serde.Part) DisplayFormat {
	if part == serde.Key {
		return f.KeyFormat
	}
	return f.ValueFormat
}

// Unsearched counts the keys and values that a filter did not see whole. A record with one may match although the
// scan did not return it.
type Unsearched struct {
	Truncated int64 // Larger than MaxSearchBytes.
	Undecoded int64
	FirstErr  error // Why the first of Undecoded was not decoded.
}

// Plus returns the sum of two counts.
func (d Unsearched) Plus(later Unsearched) Unsearched {
	return Unsearched{d.Truncated + later.Truncated, d.Undecoded + later.Undecoded, cmp.Or(d.FirstErr, later.FirstErr)}
}

// compiledFilter has the texts of a Filter in the form that needs no allocation for each record.
type compiledFilter struct {
	texts                  [2][]byte // By serde.Part.
	headerName, headerText []byte
}

func (f *Filter) compile() compiledFilter {
	name, text, _ := strings.Cut(f.Header, "=")
	return compiledFilter{[2][]byte{[]byte(f.Key), []byte(f.Value)}, []byte(name), []byte(text)}
}

// matches applies the query's filter. It checks the cheap conditions first, and decodes only what a
// condition reads.
func (s *Scanner) matches(ctx context.Context, r *Record) bool {
	f := &s.query.Filter
	if f.Header != "" && !s.filter.matchesHeader(r.Headers) {
		return false
	}
	for part := serde.Key; part <= serde.Value; part++ {
		field, text := r.Field(part), s.filter.texts[part]
		if len(text) == 0 && !f.Fields.Reads(part) {
			continue
		}
		switch s.decode(ctx, r, part); {
		case field.IsTruncated():
			s.unsearched.Truncated++
		case field.Decoded != nil && field.Decoded.Err != nil:
			if s.unsearched.Undecoded++; s.unsearched.FirstErr == nil {
				s.unsearched.FirstErr = field.Decoded.Err
			}
		}
		if len(text) > 0 && !field.Shown().contains(text, f.Format(part)) {
			return false
		}
	}
	return f.Fields.IsEmpty() || f.Fields.Matches(r.Key.Shown().Bytes, r.Value.Shown().Bytes)
}

func (f *compiledFilter) matchesHeader(headers []Header) bool {
	for i := range headers {
		if bytes.Equal(headers[i].Key.Bytes, f.headerName) && bytes.Contains(headers[i].Value.Bytes, f.headerText) {
			return true
		}
	}
	return false
}

func (f KeyOrValue) contains(wanted []byte, format DisplayFormat) bool {
	switch format {
	case Integer, Float:
		text, used := f.Truncate(9).Decode(format) // No number has more than 8 bytes.
		return used == format && text == string(wanted)
	case Hex, Base64:
		text, _ := f.Decode(format)
		return strings.Contains(text, string(wanted))
	}
	return bytes.Contains(f.Bytes, wanted)
}
