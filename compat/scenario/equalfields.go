package scenario

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// RequireEqualFields fails the scenario unless the two responses are equal in every field. Fields
// that do not exist in the API version of the received response are ignored. An error message is a detail, and so
// is a placeholder next to the right error code (see isPlaceholder).
func RequireEqualFields[R kmsg.Response](t *T, what string, got, want R) {
	t.transcript.focus(got)
	want.SetVersion(got.GetVersion())
	said := want.RequestKind().ResponseKind()
	said.SetVersion(got.GetVersion())
	if err := said.ReadFrom(want.AppendTo(nil)); err != nil {
		t.Fatalf("BUG: %s: the wanted response cannot be encoded as version %d: %v", what, got.GetVersion(), err)
	}
	var fields, details []string
	for _, d := range fieldDifferences("", reflect.ValueOf(got).Elem(), reflect.ValueOf(said).Elem()) {
		if d.detail {
			details = append(details, d.text)
		} else {
			fields = append(fields, d.text)
		}
	}
	if len(fields) > 0 {
		t.Fatalf("%s: %s", what, strings.Join(fields, "; "))
	}
	if len(details) > 0 {
		t.CheckDetails(func() { t.Fatalf("%s: %s", what, strings.Join(details, "; ")) })
	}
}

type fieldDifference struct {
	text   string
	detail bool // No client depends on the field.
}

// fieldDifferences compares two values of the same type and returns an entry for each field or
// element that differs.
func fieldDifferences(at string, got, want reflect.Value) []fieldDifference {
	switch got.Kind() {
	case reflect.Pointer:
		if got.IsNil() || want.IsNil() {
			break
		}
		return fieldDifferences(at, got.Elem(), want.Elem())
	case reflect.Struct:
		if got.Type() == reflect.TypeFor[kmsg.Tags]() {
			break
		}
		code := want.FieldByName("ErrorCode")
		failed := code.IsValid() && !code.IsZero() && code.Equal(got.FieldByName("ErrorCode"))
		var all []fieldDifference
		for i := range got.NumField() {
			name := got.Type().Field(i).Name
			for _, d := range fieldDifferences(at+"."+name, got.Field(i), want.Field(i)) {
				d.detail = d.detail || name == "ErrorMessage" || failed && isPlaceholder(name, got.Field(i), want.Field(i))
				all = append(all, d)
			}
		}
		return all
	case reflect.Slice:
		if got.Type().Elem().Kind() != reflect.Struct || got.Len() != want.Len() || got.IsNil() != want.IsNil() {
			break
		}
		var all []fieldDifference
		for i := range got.Len() {
			all = append(all, fieldDifferences(fmt.Sprintf("%s[%d]", at, i), got.Index(i), want.Index(i))...)
		}
		return all
	}
	if reflect.DeepEqual(got.Interface(), want.Interface()) {
		return nil
	}
	text := fmt.Sprintf("%s: got %s, want %s", strings.TrimPrefix(at, "."), formatField(got), formatField(want))
	return []fieldDifference{{text: text}}
}

// isPlaceholder reports whether a field next to an error code only says that there is no value: Kafka sends -1, or
// both lists of structs are without elements. Clients read the error code and ignore such fields. They do read the
// fields that say what has failed, and those that Kafka fills in, such as the current leader.
func isPlaceholder(name string, got, want reflect.Value) bool {
	if want.Kind() == reflect.Slice {
		return want.Type().Elem().Kind() == reflect.Struct && got.Len() == 0 && want.Len() == 0
	}
	return want.CanInt() && want.Int() == -1 && name != "Partition"
}

// formatField is like FormatValue, but distinguishes a null list from an empty one.
func formatField(v reflect.Value) string {
	if v.Kind() == reflect.Slice && v.IsNil() {
		return "null"
	}
	return FormatValue(v.Interface())
}

// BuildWithDefaults returns a Kafka protocol struct that is initialized with its default values and then
// modified by the set callback.
func BuildWithDefaults[V any, P interface {
	*V
	Default()
}](set func(v P)) V {
	var v V
	P(&v).Default()
	set(&v)
	return v
}

// BuildPtrWithDefaults returns a pointer to a new Kafka protocol struct. The struct starts with its
// default values, and the callback then modifies it.
func BuildPtrWithDefaults[V any, P interface {
	*V
	Default()
}](set func(v P)) P {
	v := BuildWithDefaults[V, P](set)
	return &v
}
