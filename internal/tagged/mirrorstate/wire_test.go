package mirrorstate

import (
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fullReport has another value in each field, so that a field which the codec lacks is noticed.
func fullReport() (p Partition) {
	for i, field := range reflect.VisibleFields(reflect.TypeOf(p)) {
		switch v := reflect.ValueOf(&p).Elem().FieldByIndex(field.Index); v.Kind() {
		case reflect.Struct:
		case reflect.String:
			v.SetString(field.Name)
		case reflect.Bool:
			v.SetBool(true)
		default:
			v.SetInt(int64(1000*i - 9001))
		}
	}
	p.IsComplete = false // No leader reports it. Only a Reply has it, as JSON.
	return p
}

func TestReportsKeepEachField(t *testing.T) {
	var tags kmsg.Tags
	want := []Partition{fullReport(), {Topic: "t", HasCorruptRange: true}}
	ReportField.Put(&tags, want)
	if got, ok := ReportField.Get(&tags); !ok || !cmp.Equal(want, got) {
		t.Error(ok, cmp.Diff(want, got))
	}
}

// FuzzReports checks that no bytes cause a panic, and that valid reports survive a second encoding.
func FuzzReports(f *testing.F) {
	f.Add([]byte{4, 2, 't'})
	f.Add([]byte{6, 2, 't', 0x80})
	f.Add([]byte{0xff})
	f.Fuzz(func(t *testing.T, data []byte) {
		var tags kmsg.Tags
		tags.Set(uint32(ReportField), data)
		want, _ := ReportField.Get(&tags)
		ReportField.Put(&tags, want)
		if got, _ := ReportField.Get(&tags); !cmp.Equal(want, got) {
			t.Error(cmp.Diff(want, got))
		}
	})
}
