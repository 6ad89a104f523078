// Package protobuf parses, prints and compares Protobuf schemas as Confluent's registry does, and turns their
// messages into JSON and back.
//
// Confluent stores schemas that protoc refuses, such as one with a field number used twice, and stores a
// schema as it was written, not as it compiles. So this package has its own tolerant model of a file, which
// comes from text (parse.go) or from a descriptor (descriptor.go). link.go resolves the names in it, and meaning.go
// tells which files are spellings of one.
package protobuf

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

const (
	// maxDepth bounds the nesting of messages and of the values of options. protoc stops at 32.
	maxDepth = 64
	// maxNameBytes bounds a full name, which the normalized text repeats for each use.
	maxNameBytes = 512
	// maxTokens bounds the memory of a schema with its imports.
	maxTokens = 500_000

	maxFieldNumber = int32(protowire.MaxValidNumber)
)

// declarations are the things that a file and a message can both hold.
type declarations struct {
	options  []option
	messages []*message // Without groups, and without the entries of fields that are written as map<K, V>.
	enums    []*enum
	extends  []*extend
}

type file struct {
	syntax      string // "proto2", "proto3", or empty.
	edition     string // Such as "2023". If it is set, syntax is empty.
	editionForm editionForm
	pkg         string
	imports     []importedFile
	services    []*service
	declarations
	hasGroups bool
	isBuiltin bool // It is linked already, and shared by all schemas.
}

type importedFile struct{ modifier, path string } // The modifier is "public", "weak", "option" or empty.

// option has a value in which a word, such as true or the name of an enum value, has the kind jsontree.Bool. A
// string may hold any bytes, and a number any literal.
type option struct {
	name  string // As written, such as deprecated or (my.option).field.
	value *jsontree.Value
}

type message struct {
	visibility string // "export", "local" or empty.
	name       string
	fields     []*field // Also those of oneofs.
	oneofs     []*oneof
	reserved   []rangeList
	extensions []rangeList
	declarations

	// The rest is set by linking.
	file        *file
	fullName    string
	scope       *scope
	isEntry     bool     // Of a map.
	hasOtherUse bool     // Something that is not a map has this type.
	wellKnown   *message // The built-in definition, if the message has a special form in JSON.
	usable      []*field // The fields with a known type whose number and name no earlier field has.
	byNumber    map[int32]*field
	byName      map[string]*field // Also by the name in JSON.
}

type field struct {
	label    string // "optional", "required", "repeated", or empty.
	keyType  string // Of a field that is written as map<K, V>.
	typeName string // As written. For a map, the type of the values.
	name     string
	number   int32
	options  []option
	oneof    *oneof
	group    *message

	// The rest is set by linking.
	kind        protoreflect.Kind // 0 if the type is unknown.
	message     *message          // For a map, its entry.
	enum        *enum
	index       int // In usable.
	packed      bool
	required    bool
	hasPresence bool   // The zero value differs from no value.
	fullName    string // Of an extension.
}

func (f *field) isRepeated() bool { return f.label == "repeated" || f.keyType != "" }
func (f *field) isMap() bool      { return f.isRepeated() && f.message != nil && f.message.isEntry }

// isOnlyEntry reports whether the message can be left out if its fields are written as map<K, V>.
func (m *message) isOnlyEntry() bool { return m.isEntry && !m.hasOtherUse }

// placeholderSuffix and the name of a group name an empty message that has the group's position.
//
// A record names its message by position. In a descriptor a group has a position, but for Confluent's parser of
// texts it has none. So the text of a descriptor gets placeholders, and has its messages before its groups. Then all
// parsers count as the producer does.
const placeholderSuffix = "_GroupPosition"

func (m *message) isPlaceholder() bool {
	return strings.HasSuffix(m.name, placeholderSuffix) && len(m.fields)+len(m.messages)+len(m.enums)+len(m.extends) == 0
}

// placeGroups returns a copy of the messages in which each group of the fields and of d's extensions has replaced its
// placeholder. It also returns the other fields and extensions.
func (d *declarations) placeGroups(messages []*message, fields []*field) (placed []*message, rest []*field) {
	placed, rest = slices.Clone(messages), slices.Clone(fields)
	positions := map[string]int{}
	for i, m := range messages {
		if m.isPlaceholder() {
			positions[strings.TrimSuffix(m.name, placeholderSuffix)] = i
		}
	}
	for _, e := range d.extends {
		rest = append(rest, e.fields...)
	}
	rest = slices.DeleteFunc(rest, func(f *field) bool {
		if f.group == nil {
			return false
		}
		i, ok := positions[f.group.name]
		if ok {
			placed[i] = f.group
		}
		return ok
	})
	return placed, rest
}

type oneof struct {
	name    string
	options []option
	fields  []*field
}

// rangeList is one statement "reserved" or "extensions".
type rangeList struct {
	ranges  []numberRange
	options []option
}

// numberRange is a reserved name, or the numbers from first to last.
type numberRange struct {
	name        string
	isName      bool
	first, last int32
}

type enum struct {
	visibility string
	name       string
	options    []option
	reserved   []rangeList
	values     []*enumValue

	// The rest is set by linking.
	file        *file
	fullName    string
	byNumber    map[int32]*enumValue
	byName      map[string]*enumValue
	lowestNames map[int32]string
}

type enumValue struct {
	name    string
	number  int32
	options []option
}

type extend struct {
	target typeUse
	fields []*field
}

type service struct {
	name    string
	options []option
	methods []*method
}

type method struct {
	name          string
	input, output typeUse
	options       []option
}

// typeUse names a message in a method or an extend.
type typeUse struct {
	name     string
	isStream bool
	message  *message // Set by linking.
}

// scalarKind returns the kind of a scalar type, or 0 for another name.
func scalarKind(name string) protoreflect.Kind {
	for k := protoreflect.DoubleKind; k <= protoreflect.Sint64Kind; k++ {
		if k.String() == name && k != protoreflect.GroupKind && k != protoreflect.MessageKind && k != protoreflect.EnumKind {
			return k
		}
	}
	return 0
}

func wireType(k protoreflect.Kind) protowire.Type {
	switch k {
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	}
	return protowire.VarintType
}

// isNumeric reports whether a list of the kind can be packed.
func isNumeric(k protoreflect.Kind) bool {
	return wireType(k) != protowire.BytesType && k != protoreflect.GroupKind
}

// findOption returns the text of the option's value, or "".
func findOption(options []option, name string) string {
	for _, o := range options {
		if o.name == name {
			return o.value.Text
		}
	}
	return ""
}

// camelCase removes each _ and writes the next letter in upper case.
func camelCase(name string) string {
	if !strings.Contains(name, "_") {
		return name
	}
	var b strings.Builder
	for i, part := range strings.Split(name, "_") {
		if i > 0 && part != "" {
			part = strings.ToUpper(part[:1]) + part[1:]
		}
		b.WriteString(part)
	}
	return b.String()
}
