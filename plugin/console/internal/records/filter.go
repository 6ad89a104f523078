package records

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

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
	mayBeEscaped           [2]bool   // Of texts.
	headerName, headerText []byte
	unseen                 map[string]serde.FieldFilter // The fields that no record so far has had.
}

func (f *Filter) compile() compiledFilter {
	name, text, _ := strings.Cut(f.Header, "=")
	return compiledFilter{
		texts: [2][]byte{[]byte(f.Key), []byte(f.Value)}, mayBeEscaped: [2]bool{mayBeEscaped(f.Key), mayBeEscaped(f.Value)},
		headerName: []byte(name), headerText: []byte(text), unseen: f.Fields.Fields(),
	}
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
		if len(text) > 0 && !field.Shown().contains(text, s.filter.mayBeEscaped[part], f.Format(part)) {
			return false
		}
	}
	if f.Fields.IsEmpty() {
		return true
	}
	key, value := r.Key.Shown().Bytes, r.Value.Shown().Bytes
	if s.compared++; len(s.filter.unseen) > 0 {
		maps.DeleteFunc(s.filter.unseen, func(_ string, field serde.FieldFilter) bool { return field.Matches(key, value) })
	}
	return f.Fields.Matches(key, value)
}

// UnseenFields returns the sorted names of the filter's fields that no record so far has had, and the number of those records.
// A mistyped name would otherwise look like a search without a hit.
func (s *Scanner) UnseenFields() (names []string, records int64) {
	return slices.Sorted(maps.Keys(s.filter.unseen)), s.compared
}

func (f *compiledFilter) matchesHeader(headers []Header) bool {
	for i := range headers {
		if bytes.Equal(headers[i].Key.Bytes, f.headerName) && bytes.Contains(headers[i].Value.Bytes, f.headerText) {
			return true
		}
	}
	return false
}

func (f KeyOrValue) contains(wanted []byte, mayBeEscaped bool, format DisplayFormat) bool {
	switch format {
	case Integer, Float:
		text, used := f.Truncate(9).Decode(format) // No number has more than 8 bytes.
		return used == format && text == string(wanted)
	case Hex, Base64:
		text, _ := f.Decode(format)
		return strings.Contains(text, string(wanted))
	}
	return bytes.Contains(f.Bytes, wanted) || mayBeEscaped && bytes.Contains(unescapeJSON(f.Bytes), wanted)
}

// mayBeEscaped reports whether a text has a character that some writers of JSON escape, as in "Plze\u0148" or "a\/b".
func mayBeEscaped(text string) bool {
	return strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' || strings.ContainsRune(`"\/<>&'+=`, r) })
}

// unescapeJSON replaces the escapes of JSON strings by their characters. It returns nil if there are none.
func unescapeJSON(text []byte) (plain []byte) {
	for {
		at := bytes.IndexByte(text, '\\')
		switch {
		case at < 0 && plain == nil:
			return nil
		case at < 0 || at == len(text)-1:
			return append(plain, text...)
		}
		plain, text = append(plain, text[:at]...), text[at:]
		r, n := hexEscape(text), len(`\u0000`)
		if i := strings.IndexByte(`"\/bfnrt`, text[1]); i >= 0 {
			r, n = rune("\"\\/\b\f\n\r\t"[i]), 2
		} else if r < 0 {
			r, n = '\\', 1
		} else if pair := utf16.DecodeRune(r, hexEscape(text[n:])); pair != utf8.RuneError {
			r, n = pair, 2*n
		}
		plain, text = utf8.AppendRune(plain, r), text[n:]
	}
}

// hexEscape returns the code of an escape such as \u0148 at the beginning of a text, or -1.
func hexEscape(text []byte) rune {
	var code [2]byte
	if len(text) < len(`\u0000`) || !bytes.HasPrefix(text, []byte(`\u`)) {
		return -1
	} else if _, err := hex.Decode(code[:], text[2:6]); err != nil {
		return -1
	}
	return rune(code[0])<<8 | rune(code[1])
}
