package scenario

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// RequireEqualFields fails the scenario unless the two responses are equal in every field. Fields
// that do not exist in the API version of the received response are ignored. An error message is a detail.
func RequireEqualFields[R kmsg.Response](t *T, what string, got, want R) {
	want.SetVersion(got.GetVersion())
	said := want.RequestKind().ResponseKind()
	said.SetVersion(got.GetVersion())
	if err := said.ReadFrom(want.AppendTo(nil)); err != nil {
		t.Fatalf("BUG: %s: the wanted response cannot be encoded as version %d: %v", what, got.GetVersion(), err)
	}
	var fields, messages []string
	for _, d := range fieldDifferences("", reflect.ValueOf(got).Elem(), reflect.ValueOf(said).Elem()) {
		if path, _, _ := strings.Cut(d, ":"); strings.HasSuffix(path, "ErrorMessage") {
			messages = append(messages, d)
		} else {
			fields = append(fields, d)
		}
	}
	if len(fields) > 0 {
		t.Fatalf("%s: %s", what, strings.Join(fields, "; "))
	}
	if len(messages) > 0 {
		t.CheckDetails(func() { t.Fatalf("%s: %s", what, strings.Join(messages, "; ")) })
	}
}

// fieldDifferences compares two values of the same type and returns a line for each field or
// element that differs.
func fieldDifferences(at string, got, want reflect.Value) []string {
	differ := func() []string {
		return []string{fmt.Sprintf("%s: got %s, want %s", strings.TrimPrefix(at, "."), FormatValue(got.Interface()), FormatValue(want.Interface()))}
	}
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
		var all []string
		for i := range got.NumField() {
			all = append(all, fieldDifferences(at+"."+got.Type().Field(i).Name, got.Field(i), want.Field(i))...)
		}
		return all
	case reflect.Slice:
		if got.Type().Elem().Kind() != reflect.Struct || got.Len() != want.Len() || got.IsNil() != want.IsNil() {
			break
		}
		var all []string
		for i := range got.Len() {
			all = append(all, fieldDifferences(fmt.Sprintf("%s[%d]", at, i), got.Index(i), want.Index(i))...)
		}
		return all
	}
	if !reflect.DeepEqual(got.Interface(), want.Interface()) {
		return differ()
	}
	return nil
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
