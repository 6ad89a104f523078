package protobuf

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

// maxDescriptorBytes bounds the memory of a descriptor, in which two bytes can be a message.
const maxDescriptorBytes = 1 << 20

// readDescriptor turns a FileDescriptorProto into a file that is not checked, and whose options are not decoded.
func readDescriptor(b []byte) (*file, []rawOptions, error) {
	if len(b) > maxDescriptorBytes {
		return nil, nil, fmt.Errorf("the descriptor has more than %d bytes", maxDescriptorBytes)
	}
	var d descriptorpb.FileDescriptorProto
	if (proto.UnmarshalOptions{RecursionLimit: maxDepth, AllowPartial: true}).Unmarshal(b, &d) != nil {
		return nil, nil, errors.New("the text is Base64, but not a FileDescriptorProto, or one that is nested too deeply")
	}
	var r descriptorReader
	f := r.file(&d)
	if f.syntax == "editions" {
		if f.syntax, f.edition, f.editionForm = "", strings.TrimPrefix(d.GetEdition().String(), "EDITION_"), asComment; editions[f.edition] == 0 {
			return nil, nil, fmt.Errorf("the edition must be 2023 or 2024, not %s", f.edition)
		}
	}
	if len(f.pkg) > maxNameBytes {
		return nil, nil, fmt.Errorf("the package is longer than %d bytes", maxNameBytes)
	}
	return f, r.options, nil
}

type descriptorReader struct {
	isProto3, isEdition bool
	options             []rawOptions
}

func (r *descriptorReader) later(into *[]option, options proto.Message) {
	if options.ProtoReflect().IsValid() {
		r.options = append(r.options, rawOptions{into, options})
	}
}

func (r *descriptorReader) file(d *descriptorpb.FileDescriptorProto) *file {
	f := &file{syntax: d.GetSyntax(), pkg: d.GetPackage()}
	r.isProto3, r.isEdition = f.syntax == "proto3", f.syntax == "editions"
	for _, path := range d.Dependency {
		f.imports = append(f.imports, importedFile{path: path})
	}
	mark := func(modifier string, indexes []int32) {
		for _, i := range indexes {
			if i >= 0 && int(i) < len(f.imports) {
				f.imports[i].modifier = modifier
			}
		}
	}
	mark("public", d.PublicDependency)
	mark("weak", d.WeakDependency)
	r.later(&f.options, d.Options)
	r.declarations(&f.declarations, d.MessageType, d.EnumType, nil, d.Extension)
	for _, sd := range d.Service {
		s := &service{name: sd.GetName()}
		r.later(&s.options, sd.Options)
		for _, md := range sd.Method {
			m := &method{
				name:   md.GetName(),
				input:  typeUse{name: md.GetInputType(), isStream: md.GetClientStreaming()},
				output: typeUse{name: md.GetOutputType(), isStream: md.GetServerStreaming()},
			}
			r.later(&m.options, md.Options)
			s.methods = append(s.methods, m)
		}
		f.services = append(f.services, s)
	}
	return f
}

// declarations fills d and returns the fields. A message that is the type of a group moves into that field.
func (r *descriptorReader) declarations(d *declarations, messages []*descriptorpb.DescriptorProto,
	enums []*descriptorpb.EnumDescriptorProto, fields, extensions []*descriptorpb.FieldDescriptorProto,
) []*field {
	byName, isGroup := map[string]*message{}, map[*message]bool{}
	for _, md := range messages {
		m := r.message(md)
		byName[m.name], d.messages = m, append(d.messages, m)
	}
	for _, ed := range enums {
		d.enums = append(d.enums, r.enum(ed))
	}
	var all []*field
	for _, fd := range slices.Concat(fields, extensions) {
		f := r.field(fd)
		m := byName[f.typeName[strings.LastIndexByte(f.typeName, '.')+1:]]
		if fd.GetType() == descriptorpb.FieldDescriptorProto_TYPE_GROUP && !r.isEdition && m != nil && !isGroup[m] {
			f.group, isGroup[m] = m, true
		}
		all = append(all, f)
	}
	if slices.ContainsFunc(messages, func(md *descriptorpb.DescriptorProto) bool {
		return !isGroup[byName[md.GetName()]] && !md.GetOptions().GetMapEntry()
	}) {
		for i, m := range d.messages {
			if isGroup[m] {
				d.messages[i] = &message{name: m.name + placeholderSuffix}
			}
		}
	}
	d.messages = slices.DeleteFunc(d.messages, func(m *message) bool { return isGroup[m] })
	for i, fd := range extensions {
		d.extends = append(d.extends, &extend{target: typeUse{name: fd.GetExtendee()}, fields: []*field{all[len(fields)+i]}})
	}
	d.extends = joinExtends(d.extends, func(u typeUse) string { return u.name })
	return all[:len(fields)]
}

func (r *descriptorReader) message(d *descriptorpb.DescriptorProto) *message {
	m := &message{name: d.GetName()}
	r.later(&m.options, d.Options)
	m.fields = r.declarations(&m.declarations, d.NestedType, d.EnumType, d.Field, d.Extension)
	for _, od := range d.OneofDecl {
		o := &oneof{name: od.GetName()}
		r.later(&o.options, od.Options)
		m.oneofs = append(m.oneofs, o)
	}
	for i, fd := range d.Field {
		if at := int(fd.GetOneofIndex()); fd.OneofIndex != nil && !fd.GetProto3Optional() && at >= 0 && at < len(m.oneofs) {
			f, o := m.fields[i], m.oneofs[at]
			f.label, f.oneof, o.fields = "", o, append(o.fields, f)
		}
	}
	// The oneof that protoc makes for an optional field has stayed empty.
	m.oneofs = slices.DeleteFunc(m.oneofs, func(o *oneof) bool { return len(o.fields) == 0 })
	for _, rd := range d.ReservedRange {
		m.reserved = append(m.reserved, oneRange(rd.GetStart(), rd.GetEnd()-1))
	}
	m.reserved = appendNames(m.reserved, d.ReservedName)
	for _, rd := range d.ExtensionRange {
		m.extensions = append(m.extensions, oneRange(rd.GetStart(), rd.GetEnd()-1))
	}
	return m
}

// joinExtends returns one new extend for each target, in the order in which the targets are first named.
func joinExtends(extends []*extend, nameOf func(typeUse) string) (joined []*extend) {
	byName := map[string]*extend{}
	for _, e := range extends {
		name := nameOf(e.target)
		if byName[name] == nil {
			byName[name] = &extend{target: e.target}
			joined = append(joined, byName[name])
		}
		byName[name].fields = append(byName[name].fields, e.fields...)
	}
	return joined
}

func oneRange(first, last int32) rangeList {
	return rangeList{ranges: []numberRange{{first: first, last: last}}}
}

func appendNames(lists []rangeList, names []string) []rangeList {
	for _, name := range names {
		lists = append(lists, rangeList{ranges: []numberRange{{name: name, isName: true}}})
	}
	return lists
}

func (r *descriptorReader) field(d *descriptorpb.FieldDescriptorProto) *field {
	kind := protoreflect.Kind(d.GetType())
	f := &field{name: d.GetName(), number: d.GetNumber(), typeName: cmp.Or(d.GetTypeName(), kind.String())}
	if label := protoreflect.Cardinality(d.GetLabel()); label != protoreflect.Optional || !r.isProto3 || d.GetProto3Optional() {
		f.label = label.String()
	}
	if d.DefaultValue != nil {
		v := jsontree.New(jsontree.Number, d.GetDefaultValue())
		switch kind {
		case protoreflect.StringKind:
			v = jsontree.New(jsontree.String, v.Text)
		case protoreflect.BytesKind:
			v = jsontree.New(jsontree.String, string(appendUnescaped(nil, v.Text)))
		}
		f.options = append(f.options, option{"default", v})
	}
	if d.JsonName != nil {
		f.options = append(f.options, option{"json_name", jsontree.New(jsontree.String, d.GetJsonName())})
	}
	r.later(&f.options, d.Options)
	return f
}

func (r *descriptorReader) enum(d *descriptorpb.EnumDescriptorProto) *enum {
	e := &enum{name: d.GetName()}
	r.later(&e.options, d.Options)
	for _, vd := range d.Value {
		v := &enumValue{name: vd.GetName(), number: vd.GetNumber()}
		r.later(&v.options, vd.Options)
		e.values = append(e.values, v)
	}
	for _, rd := range d.ReservedRange {
		e.reserved = append(e.reserved, oneRange(rd.GetStart(), rd.GetEnd()))
	}
	e.reserved = appendNames(e.reserved, d.ReservedName)
	return e
}
