package scenario

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxReadable is the length at which FormatMessage truncates a formatted request or response.
const maxReadable = 2000

// FormatMessage formats a request or response as human-readable text: its name, its version and its
// non-zero fields.
func FormatMessage(m any) string {
	return truncateText(new(formatter).message(m), maxReadable)
}

// formatter writes values as text.
type formatter struct {
	strings.Builder

	omit func(field reflect.StructField) bool // Selects fields to leave out. May be nil.
}

func (b *formatter) message(m any) string {
	if m == nil || reflect.ValueOf(m).Kind() == reflect.Pointer && reflect.ValueOf(m).IsNil() {
		return "nothing"
	}
	switch m := m.(type) {
	case kmsg.Request:
		fmt.Fprintf(b, "%sRequest v%d ", kmsg.NameForKey(m.Key()), m.GetVersion())
	case kmsg.Response:
		fmt.Fprintf(b, "%sResponse v%d ", kmsg.NameForKey(m.Key()), m.GetVersion())
	}
	writeValue(b, reflect.ValueOf(m))
	return b.String()
}

func truncateText(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n] + "…"
}

// FormatValue formats a value as text. It omits fields that have the zero value and omits type names.
// For a pointer, it prints the value that the pointer refers to.
func FormatValue(v any) string {
	var b formatter
	writeValue(&b, reflect.ValueOf(v))
	return b.String()
}

func writeValue(b *formatter, v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			b.WriteString("null")
			return
		}
		writeValue(b, v.Elem())
	case reflect.Struct:
		writeStruct(b, v)
	case reflect.Slice, reflect.Array:
		writeList(b, v)
	case reflect.String:
		b.WriteString(strconv.Quote(truncateText(v.String(), 200)))
	case reflect.Invalid:
		b.WriteString("null")
	default:
		fmt.Fprint(b, v.Interface())
	}
}

func writeStruct(b *formatter, v reflect.Value) {
	b.WriteByte('{')
	first := true
	for i := range v.NumField() {
		field := v.Type().Field(i)
		if !field.IsExported() || field.Name == "Version" || field.Name == "UnknownTags" || v.Field(i).IsZero() {
			continue
		}
		if b.omit != nil && b.omit(field) {
			continue
		}
		if !first {
			b.WriteByte(' ')
		}
		first = false
		b.WriteString(field.Name)
		b.WriteByte(':')
		switch field.Name {
		case "ErrorCode":
			b.WriteString(ErrorCodeName(int16(v.Field(i).Int())))
		case "SASLAuthBytes", "SaltedPassword", "HMAC":
			fmt.Fprintf(b, "<%d secret bytes>", v.Field(i).Len())
		default:
			writeValue(b, v.Field(i))
		}
	}
	b.WriteByte('}')
}

func writeList(b *formatter, v reflect.Value) {
	if v.Type().Elem().Kind() == reflect.Uint8 {
		writeBytes(b, v)
		return
	}
	b.WriteByte('[')
	for i := range v.Len() {
		if i > 0 {
			b.WriteByte(' ')
		}
		if i == 50 {
			fmt.Fprintf(b, "… %d more", v.Len()-i)
			break
		}
		writeValue(b, v.Index(i))
	}
	b.WriteByte(']')
}

func writeBytes(b *formatter, v reflect.Value) {
	raw := make([]byte, min(v.Len(), 80))
	reflect.Copy(reflect.ValueOf(raw), v)
	switch {
	case len(raw) == 16 && v.Kind() == reflect.Array:
		fmt.Fprintf(b, "%x", raw)
	case v.Len() > len(raw):
		fmt.Fprintf(b, "<%d bytes: %x…>", v.Len(), raw[:70])
	default:
		fmt.Fprintf(b, "<%x>", raw)
	}
}
