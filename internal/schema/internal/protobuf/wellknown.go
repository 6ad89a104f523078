package protobuf

import (
	"cmp"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Some messages of google.protobuf have a special form in JSON. If a value does not fit its form, such as a
// Timestamp in the year 20000 or an Any of an unknown type, it is written as an ordinary message.

const (
	valueName     = "google.protobuf.Value"
	nullValueName = "google.protobuf.NullValue"
	typeKey       = "@type"

	maxDurationSeconds = 10_000 * 365.25 * 24 * 3600
)

type specialForm int

const (
	noSpecialForm specialForm = iota
	formOnlyField             // The message is its only field.
	formValue
	formTimestamp
	formDuration
	formFieldMask
	formAny
)

func specialFormOf(fullName string) specialForm {
	switch strings.TrimPrefix(fullName, "google.protobuf.") {
	case "DoubleValue", "FloatValue", "Int64Value", "UInt64Value", "Int32Value", "UInt32Value", "BoolValue", "StringValue", "BytesValue",
		"Struct", "ListValue":
		return formOnlyField
	case "Value":
		return formValue
	case "Timestamp":
		return formTimestamp
	case "Duration":
		return formDuration
	case "FieldMask":
		return formFieldMask
	case "Any":
		return formAny
	}
	return noSpecialForm
}

func (d *decoder) wellKnown(m *message, b []byte) error {
	return d.inside(m, b, func(items []item, unknown []byte) error {
		if len(unknown) > 0 {
			return walk.Errorf("the %s has fields that do not belong to it", m.fullName)
		}
		var text string
		var ok bool
		switch form := specialFormOf(m.fullName); form {
		case formOnlyField:
			return d.field(m.usable[0], items)
		case formValue:
			if len(items) == 0 {
				return d.field(m.usable[0], nil)
			}
			return d.field(items[0].field, items)
		case formTimestamp, formDuration:
			seconds, nanos := d.pair(m, items)
			text, ok = formatTime(form, int64(seconds.number), int32(nanos.number))
		case formFieldMask:
			text, ok = formatFieldMask(items)
		case formAny:
			url, value := d.pair(m, items)
			if inner := d.findAny(string(url.bytes), &d.budget); inner != nil {
				return d.any(url.bytes, inner, value.bytes)
			}
		}
		if ok {
			d.out = jsontree.AppendString(d.out, text)
			return nil
		}
		d.out = append(d.out, '{')
		return d.members(m, items, nil)
	})
}

// findAny returns the message that the URL of an Any names, if the schema or its imports define it, or if it is built in.
func (y *symbols) findAny(url string, budget *walk.Budget) *message {
	name := url[strings.LastIndexByte(url, '/')+1:]
	return cmp.Or(y.find(y.root, name, (*scope).isMessage, budget).message, builtins().messages[name])
}

func (d *decoder) any(url []byte, m *message, b []byte) error {
	d.out = jsontree.AppendString(jsontree.AppendKey(append(d.out, '{'), typeKey), url)
	if m.wellKnown == nil {
		return d.inside(m, b, func(items []item, unknown []byte) error { return d.members(m, items, unknown) })
	}
	d.out = jsontree.AppendKey(d.out, "value")
	err := d.message(m, b)
	d.out = append(d.out, '}')
	return err
}

func formatTime(form specialForm, seconds int64, nanos int32) (text string, ok bool) {
	if nanos <= -1e9 || nanos >= 1e9 {
		return "", false
	}
	fraction := fmt.Sprintf(".%09d", max(nanos, -nanos))
	for range 3 {
		fraction = strings.TrimSuffix(fraction, "000")
	}
	fraction = strings.TrimSuffix(fraction, ".")
	if form == formTimestamp {
		t := time.Unix(seconds, 0).UTC()
		return t.Format("2006-01-02T15:04:05") + fraction + "Z", nanos >= 0 && t.Year() >= 1 && t.Year() <= 9999
	}
	sign := ""
	if seconds < 0 || nanos < 0 {
		sign, seconds, nanos = "-", -seconds, -nanos
	}
	return sign + strconv.FormatInt(seconds, 10) + fraction + "s", seconds >= 0 && nanos >= 0 && seconds <= maxDurationSeconds
}

func parseTime(form specialForm, text string) (seconds, nanos int64, err error) {
	if form == formTimestamp {
		t, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			return 0, 0, walk.Errorf("want a time such as 2023-11-14T22:13:20Z, not %q", text)
		}
		return t.Unix(), int64(t.Nanosecond()), nil
	}
	number, hasUnit := strings.CutSuffix(text, "s")
	if r := jsontree.ParseNumber(number); r != nil && hasUnit && r.Mul(r, big.NewRat(1e9, 1)).IsInt() {
		whole, rest := new(big.Int).QuoRem(r.Num(), big.NewInt(1e9), new(big.Int))
		if whole.CmpAbs(big.NewInt(maxDurationSeconds)) <= 0 {
			return whole.Int64(), rest.Int64(), nil
		}
	}
	return 0, 0, walk.Errorf("want a duration such as 1.5s, not %q", text)
}

func formatFieldMask(items []item) (text string, ok bool) {
	var paths []string
	for _, it := range items {
		path := camelCase(string(it.bytes))
		if path == "" || strings.Contains(path, ",") || snakeCase(path) != string(it.bytes) {
			return "", false
		}
		paths = append(paths, path)
	}
	return strings.Join(paths, ","), true
}

func snakeCase(name string) string {
	var b strings.Builder
	for _, r := range name {
		if r >= 'A' && r <= 'Z' {
			b.WriteByte('_')
			r = unicode.ToLower(r)
		}
		b.WriteRune(r)
	}
	return b.String()
}

func (e *encoder) wellKnown(m *message, v *jsontree.Value) error {
	form := specialFormOf(m.fullName)
	switch {
	case form == formOnlyField:
		return e.field(m.usable[0], v)
	case form == formValue:
		// The field of Value for each kind of JSON.
		number := [...]int32{jsontree.Null: 1, jsontree.Number: 2, jsontree.String: 3, jsontree.Bool: 4, jsontree.Object: 5, jsontree.Array: 6}
		return e.field(m.byNumber[number[v.Kind()]], v)
	case form == formAny && v.Get(typeKey) != nil:
		return e.any(m, v)
	case form == formAny || !v.Is(jsontree.String):
		return e.members(m, v, "")
	case form == formFieldMask:
		for path := range strings.FieldsFuncSeq(v.Text, func(r rune) bool { return r == ',' }) {
			if err := e.value(m.usable[0], jsontree.New(jsontree.String, snakeCase(path))); err != nil {
				return err
			}
		}
		return nil
	}
	seconds, nanos, err := parseTime(form, v.Text)
	for i, n := range [...]int64{seconds, nanos} {
		if err == nil {
			err = e.field(m.usable[i], jsontree.New(jsontree.Number, strconv.FormatInt(n, 10)))
		}
	}
	return err
}

func (e *encoder) any(m *message, v *jsontree.Value) error {
	url := v.Get(typeKey)
	inner := e.findAny(url.Text, e.budget)
	if inner == nil {
		return walk.Errorf("the schema and its imports do not define the type %s", url)
	}
	if err := e.value(m.usable[0], url); err != nil {
		return err
	}
	return e.nested(m.usable[1], func() error {
		if inner.wellKnown == nil {
			e.budget.Spend(len(inner.usable))
			return e.members(inner, v, typeKey)
		}
		if v.Get("value") == nil || len(v.Keys) != 2 {
			return walk.Errorf(`an Any of the type %s has only the keys "@type" and "value"`, inner.fullName)
		}
		return e.message(inner, v.Get("value"))
	})
}
