package protobuf

import (
	"encoding/base64"
	"fmt"
	"strconv"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Serialized returns the schema as a FileDescriptorProto in Base64. As at Confluent, the file has the name
// "default", its own types keep the names that the text gives them, and what the text leaves out is left out.
func (s *Schema) Serialized() string {
	w := descriptorWriter{symbols: s.symbols, file: s.file, budget: walk.ForSchema()}
	f, in := s.file, s.packageScope(s.file)
	d := &descriptorpb.FileDescriptorProto{Name: new("default"), Options: encodeOptions[descriptorpb.FileOptions](&w, f.options, in)}
	if f.pkg != "" {
		d.Package = &f.pkg
	}
	if f.syntax != "" {
		d.Syntax = &f.syntax
	}
	if f.edition != "" {
		d.Syntax, d.Edition = new("editions"), editions[f.edition].Enum()
	}
	for _, imported := range f.imports {
		if imported.modifier == "option" {
			d.OptionDependency = append(d.OptionDependency, imported.path)
			continue
		}
		i := len(d.Dependency)
		d.Dependency = append(d.Dependency, imported.path)
		switch imported.modifier {
		case "public":
			d.PublicDependency = append(d.PublicDependency, int32(i))
		case "weak":
			d.WeakDependency = append(d.WeakDependency, int32(i))
		}
	}
	d.MessageType, d.EnumType, d.Extension = w.declarations(&f.declarations, nil, in)
	for _, s := range f.services {
		sd := &descriptorpb.ServiceDescriptorProto{Name: &s.name, Options: encodeOptions[descriptorpb.ServiceOptions](&w, s.options, in)}
		for _, m := range s.methods {
			sd.Method = append(sd.Method, &descriptorpb.MethodDescriptorProto{
				Name: &m.name, InputType: &m.input.name, OutputType: &m.output.name,
				ClientStreaming: trueOrNil(m.input.isStream), ServerStreaming: trueOrNil(m.output.isStream),
				Options: encodeOptions[descriptorpb.MethodOptions](&w, m.options, in),
			})
		}
		d.Service = append(d.Service, sd)
	}
	b, err := proto.MarshalOptions{AllowPartial: true, Deterministic: true}.Marshal(d)
	if err != nil { // A message of proto2 has no value that cannot be written.
		panic(fmt.Sprintf("BUG: a descriptor cannot be written: %v", err))
	}
	return base64.StdEncoding.EncodeToString(b)
}

func trueOrNil(b bool) *bool {
	if !b {
		return nil
	}
	return &b
}

func visibilityOf(keyword string) *descriptorpb.SymbolVisibility {
	switch keyword {
	case "export":
		return descriptorpb.SymbolVisibility_VISIBILITY_EXPORT.Enum()
	case "local":
		return descriptorpb.SymbolVisibility_VISIBILITY_LOCAL.Enum()
	}
	return nil
}

type descriptorWriter struct {
	*symbols
	file   *file
	budget walk.Budget
}

// declarations writes the types of d, and then the types of the maps and of the groups without a placeholder.
// So the position of a message, by which a record names it, is the same as in the text.
func (w *descriptorWriter) declarations(d *declarations, fields []*field, in *scope) (
	messages []*descriptorpb.DescriptorProto, enums []*descriptorpb.EnumDescriptorProto, extensions []*descriptorpb.FieldDescriptorProto,
) {
	placed, fields := d.placeGroups(d.messages, fields)
	for _, m := range placed {
		messages = append(messages, w.message(m))
	}
	for _, e := range d.enums {
		enums = append(enums, w.enum(e, in))
	}
	for _, e := range d.extends {
		for _, f := range e.fields {
			fd := w.field(f, in)
			fd.Extendee, extensions = &e.target.name, append(extensions, fd)
		}
	}
	for _, f := range fields {
		if f.group != nil || f.keyType != "" {
			messages = append(messages, w.message(f.message))
		}
	}
	return messages, enums, extensions
}

func (w *descriptorWriter) message(m *message) *descriptorpb.DescriptorProto {
	d := &descriptorpb.DescriptorProto{Name: &m.name, Visibility: visibilityOf(m.visibility), Options: encodeOptions[descriptorpb.MessageOptions](w, m.options, m.scope)}
	d.NestedType, d.EnumType, d.Extension = w.declarations(&m.declarations, m.fields, m.scope)
	addOneof := func(name string, options []option) *int32 {
		od := &descriptorpb.OneofDescriptorProto{Name: &name, Options: encodeOptions[descriptorpb.OneofOptions](w, options, m.scope)}
		if od.Options == nil {
			od.Options = &descriptorpb.OneofOptions{}
		}
		d.OneofDecl = append(d.OneofDecl, od)
		return new(int32(len(d.OneofDecl) - 1))
	}
	for _, o := range m.oneofs {
		index := addOneof(o.name, o.options)
		for _, f := range o.fields {
			fd := w.field(f, m.scope)
			fd.Label, fd.OneofIndex = descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum(), index
			d.Field = append(d.Field, fd)
		}
	}
	for _, f := range m.fields {
		if f.oneof == nil {
			fd := w.field(f, m.scope)
			if fd.GetProto3Optional() {
				fd.OneofIndex = addOneof("_"+f.name, nil)
			}
			d.Field = append(d.Field, fd)
		}
	}
	d.ReservedName = eachRange(m.reserved, func(r numberRange) {
		d.ReservedRange = append(d.ReservedRange, &descriptorpb.DescriptorProto_ReservedRange{Start: &r.first, End: new(r.last + 1)})
	})
	eachRange(m.extensions, func(r numberRange) {
		d.ExtensionRange = append(d.ExtensionRange, &descriptorpb.DescriptorProto_ExtensionRange{Start: &r.first, End: new(r.last + 1)})
	})
	return d
}

// eachRange visits the ranges of numbers, and returns the names.
func eachRange(lists []rangeList, visit func(numberRange)) (names []string) {
	for _, list := range lists {
		for _, r := range list.ranges {
			if r.isName {
				names = append(names, r.name)
			} else {
				visit(r)
			}
		}
	}
	return names
}

func (w *descriptorWriter) field(f *field, in *scope) *descriptorpb.FieldDescriptorProto {
	d := &descriptorpb.FieldDescriptorProto{Name: &f.name, Number: &f.number}
	switch {
	case f.isRepeated():
		d.Label = descriptorpb.FieldDescriptorProto_LABEL_REPEATED.Enum()
	case f.label == "required":
		d.Label = descriptorpb.FieldDescriptorProto_LABEL_REQUIRED.Enum()
	case f.label == "optional" || w.file.edition != "":
		d.Label, d.Proto3Optional = descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum(), trueOrNil(w.file.syntax == "proto3")
	}
	// Confluent leaves out the type of a map. Its JavaScript client then reads the map as a list of doubles.
	if f.message != nil && f.group == nil { // In an edition, only a feature says that a message is delimited.
		d.Type = descriptorpb.FieldDescriptorProto_TYPE_MESSAGE.Enum()
	} else if f.kind != 0 {
		d.Type = descriptorpb.FieldDescriptorProto_Type(f.kind).Enum()
	}
	if f.keyType != "" {
		d.TypeName = &f.message.name
	} else if f.group != nil || scalarKind(f.typeName) == 0 {
		d.TypeName = new(w.typeName(f))
	}
	var options []option
	for _, o := range f.options {
		switch o.name {
		case "json_name":
			d.JsonName = &o.value.Text
		case "default":
			d.DefaultValue = new(defaultText(f.kind, o.value.Text))
		default:
			options = append(options, o)
		}
	}
	d.Options = encodeOptions[descriptorpb.FieldOptions](w, options, in)
	return d
}

// typeName returns the name as it is written. Only a short name of an imported type becomes a full name, because
// Confluent's JavaScript client cannot resolve it.
func (w *descriptorWriter) typeName(f *field) string {
	switch {
	case f.message != nil && f.message.file != w.file && f.message.fullName != f.typeName:
		return "." + f.message.fullName
	case f.enum != nil && f.enum.file != w.file && f.enum.fullName != f.typeName:
		return "." + f.enum.fullName
	}
	return f.typeName
}

// defaultText writes a default as a descriptor holds it: bytes with escapes, and whole numbers in decimal.
func defaultText(kind protoreflect.Kind, text string) string {
	if kind == protoreflect.BytesKind {
		return escape(text)
	}
	if i, err := strconv.ParseInt(text, 0, 64); err == nil && isNumeric(kind) {
		return strconv.FormatInt(i, 10)
	}
	if u, err := strconv.ParseUint(text, 0, 64); err == nil && isNumeric(kind) {
		return strconv.FormatUint(u, 10)
	}
	return text
}

func (w *descriptorWriter) enum(e *enum, in *scope) *descriptorpb.EnumDescriptorProto {
	d := &descriptorpb.EnumDescriptorProto{Name: &e.name, Visibility: visibilityOf(e.visibility), Options: encodeOptions[descriptorpb.EnumOptions](w, e.options, in)}
	for _, v := range e.values {
		d.Value = append(d.Value, &descriptorpb.EnumValueDescriptorProto{
			Name: &v.name, Number: &v.number, Options: encodeOptions[descriptorpb.EnumValueOptions](w, v.options, in),
		})
	}
	d.ReservedName = eachRange(e.reserved, func(r numberRange) {
		d.ReservedRange = append(d.ReservedRange, &descriptorpb.EnumDescriptorProto_EnumReservedRange{Start: &r.first, End: &r.last})
	})
	return d
}
