package protobuf

import (
	"cmp"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Example returns a value of the named message in the form that Encode reads, or "" if it would be too long.
func (s *Schema) Example(name string) string {
	m, _, err := s.findMessage(name)
	if err != nil {
		return ""
	}
	var e example
	e.message(m)
	return e.Text()
}

type example struct{ walk.Example[*message] }

// wellKnownExamples has the messages that are no objects in JSON, and that are common. The others get null, which leaves a field out.
var wellKnownExamples = map[string]string{"google.protobuf.Timestamp": `"2026-01-31T14:00:00Z"`, "google.protobuf.Duration": `"1s"`}

func (e *example) message(m *message) {
	if m.wellKnown != nil {
		e.Write(cmp.Or(wellKnownExamples[m.fullName], "null"))
		return
	}
	e.Enter(m, func() {
		e.Write("{")
		for _, f := range m.usable {
			if f.oneof == nil || f.oneof.fields[0] == f {
				e.Key(f.name)
				e.field(f)
			}
		}
		e.Write("}")
	})
}

func (e *example) field(f *field) {
	switch {
	case f.isMap():
		e.Write("{}")
	case !f.isRepeated():
		e.value(f)
	case f.message != nil && (e.IsInside(f.message) || f.message.wellKnown != nil):
		e.Write("[]")
	default:
		e.Write("[")
		e.value(f)
		e.Write("]")
	}
}

func (e *example) value(f *field) {
	switch {
	case f.message != nil:
		e.message(f.message)
	case f.enum != nil && len(f.enum.values) > 0:
		e.Quote(f.enum.values[0].name)
	case f.kind == protoreflect.BoolKind:
		e.Write("false")
	case f.kind == protoreflect.StringKind, f.kind == protoreflect.BytesKind:
		e.Quote("")
	default:
		e.Write("0")
	}
}
