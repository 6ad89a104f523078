package protobuf

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Compare returns the reasons why reader cannot read all data of writer, by Confluent's rules. Messages match by
// name, and fields by number.
func Compare(reader, writer *Schema) walk.Findings {
	c := comparison{walk.NewComparison[*message](), reader.file, writer.file}
	var found walk.Findings
	if r, w := reader.file.pkg, writer.file.pkg; r != w {
		found.Add("PACKAGE_CHANGED", "{reader} has the package %q, and {writer} has %q", r, w)
	}
	found.Nest("", c.compareLists(reader.file.messages, writer.file.messages))
	return c.Result(found)
}

type comparison struct {
	walk.Comparison[*message]
	reader, writer *file
}

func (c *comparison) compareLists(reader, writer []*message) (found walk.Findings) {
	byName := map[string]*message{}
	for _, m := range reader {
		byName[m.name] = cmp.Or(byName[m.name], m)
	}
	seen := map[string]bool{}
	for _, w := range writer {
		switch r := byName[w.name]; {
		case w.isEntry || w.isPlaceholder() || seen[w.name]: // An entry is compared with its map, which may be written in two ways.
		case r == nil:
			found.AddAt(w.name, "MESSAGE_REMOVED", "{writer} has this message, and {reader} does not")
		default:
			found.Nest(w.name, c.Once(r, w, c.compareMessages))
		}
		seen[w.name] = true
	}
	return found
}

func (c *comparison) compareMessages(r, w *message) (found walk.Findings) {
	if !c.Spend(len(r.fields) + len(w.fields) + len(r.messages) + len(w.messages)) {
		return nil
	}
	for _, rf := range r.usable {
		wf := w.byNumber[rf.number]
		switch {
		// Confluent does not compare the types of a field that moves into a oneof or out of one.
		case wf != nil && (rf.oneof == nil) == (wf.oneof == nil):
			found.Nest(rf.name, c.compareFields(rf, wf))
		case rf.required:
			found.AddAt(rf.name, "REQUIRED_FIELD_ADDED", "{reader} requires the field %d, which data of {writer} may lack", rf.number)
		}
	}
	for _, wf := range w.usable {
		if wf.required && r.byNumber[wf.number] == nil {
			found.AddAt(wf.name, "REQUIRED_FIELD_REMOVED", "{writer} requires the field %d, and {reader} does not have it", wf.number)
		}
	}
	written := map[string]*oneof{}
	for _, o := range w.oneofs {
		written[o.name] = o
	}
	for _, o := range r.oneofs {
		found.Nest(o.name, c.compareOneofs(o, written[o.name], r, w))
	}
	found.Nest("", c.compareLists(r.messages, w.messages))
	return found
}

// compareOneofs compares the oneof ro of r with wo, which has the same name in w, or is nil.
func (c *comparison) compareOneofs(ro, wo *oneof, r, w *message) (found walk.Findings) {
	if wo != nil && c.Spend(len(wo.fields)) {
		for _, wf := range wo.fields {
			if rf := r.byNumber[wf.number]; w.byNumber[wf.number] == wf && (rf == nil || rf.oneof == nil || rf.oneof.name != wo.name) {
				found.AddAt(wf.name, "ONEOF_FIELD_REMOVED", "the field %d is in this oneof in {writer}, but not in {reader}", wf.number)
			}
		}
	}
	var moved, stayed []string
	for _, rf := range ro.fields {
		switch wf := w.byNumber[rf.number]; {
		case wf == nil || r.byNumber[rf.number] != rf:
		case wf.oneof == nil:
			moved = append(moved, rf.name)
		default:
			stayed = append(stayed, rf.name)
		}
	}
	const message = "{reader} keeps only one of the fields %s and %s, and data of {writer} may have both"
	switch {
	case len(moved) > 1:
		found.Add("MULTIPLE_FIELDS_MOVED_TO_ONEOF", message, moved[0], moved[1])
	case len(moved) == 1 && len(stayed) > 0:
		found.Add("FIELD_MOVED_TO_EXISTING_ONEOF", message, moved[0], stayed[0])
	}
	return found
}

func (c *comparison) compareFields(r, w *field) (found walk.Findings) {
	const changed = "the field %d has the type %s in {reader}, which cannot read the type %s of {writer}"
	switch {
	case r.isMap() != w.isMap() || (r.message == nil) != (w.message == nil) || (r.kind == protoreflect.GroupKind) != (w.kind == protoreflect.GroupKind):
		found.Add("FIELD_KIND_CHANGED", changed, r.number, r, w)
	case r.isMap():
		found.Nest("", c.Once(r.message, w.message, c.compareMessages))
	case r.message != nil && r.message.fullName != w.message.fullName && localName(r.message, c.reader) != localName(w.message, c.writer):
		found.Add("FIELD_NAMED_TYPE_CHANGED", changed, r.number, r, w)
	case r.message != nil:
		// The messages of the schema itself are compared by compareLists, where their path is shortest.
		if r.group != nil || r.message.file != c.reader || w.message.file != c.writer {
			found.Nest("", c.Once(r.message, w.message, c.compareMessages))
		}
	case family(r.kind) != family(w.kind):
		found.Add("FIELD_SCALAR_KIND_CHANGED", changed, r.number, r, w)
	case isNumeric(r.kind) && r.label != w.label && r.label != "" && w.label != "":
		found.Add("FIELD_NUMERIC_LABEL_CHANGED", "the numeric field %d is %s in {reader} and %s in {writer}", r.number, r.label, w.label)
	}
	return found
}

// localName leaves out the package of the schema's own messages, so that a changed package is reported once.
func localName(m *message, own *file) string {
	if m.file == own {
		return strings.TrimPrefix(m.fullName, own.pkg+".")
	}
	return "." + m.fullName
}

// family returns the same kind for all kinds that read each other's data.
func family(k protoreflect.Kind) protoreflect.Kind {
	switch k {
	case protoreflect.Int64Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.BoolKind, protoreflect.EnumKind:
		return protoreflect.Int32Kind
	case protoreflect.Sint64Kind:
		return protoreflect.Sint32Kind
	case protoreflect.Sfixed32Kind:
		return protoreflect.Fixed32Kind
	case protoreflect.Sfixed64Kind:
		return protoreflect.Fixed64Kind
	case protoreflect.BytesKind:
		return protoreflect.StringKind
	}
	return k
}

// String returns the type of the field, for a message.
func (f *field) String() string {
	if f.isMap() {
		return "map<" + f.message.byNumber[1].typeName + ", " + f.message.byNumber[2].typeName + ">"
	}
	return f.typeName
}
