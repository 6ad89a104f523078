package protobuf

import (
	"fmt"
	"slices"
	"strings"
)

// Meaning returns a text that is the same for all spellings of a file. It leaves out the syntax ([Schema.Dialect])
// and the order of the messages ([Schema.Paths]). Without custom options, it has only the options that Confluent's
// registry reads from a descriptor.
func (s *Schema) Meaning(withCustomOptions bool) string {
	return s.print(form{normalize: true, isMeaning: true, dropsCustomOptions: !withCustomOptions})
}

// confluentForm has what Confluent's registry loses when it stores the file.
func (s *Schema) confluentForm(normalize bool) form {
	return form{
		normalize: normalize, isConfluents: true, roundsNumbers: normalize, sortsAllValues: normalize,
		dropsCustomOptions: s.fromDescriptor, flattensGroups: s.fromDescriptor,
	}
}

// ConfluentText returns the text that Confluent's registry stores, which may say less than [Schema.Text].
func (s *Schema) ConfluentText(normalize bool) string { return s.print(s.confluentForm(normalize)) }

// ConfluentMeaning returns the [Schema.Meaning] of [Schema.ConfluentText].
func (s *Schema) ConfluentMeaning(normalize bool) string {
	f := s.confluentForm(normalize)
	f.normalize, f.isMeaning = true, true
	return s.print(f)
}

// IsDescriptor reports whether the file came as a descriptor.
func (s *Schema) IsDescriptor() bool { return s.fromDescriptor }

// Dialect returns proto2, proto3 or the edition. isStated is false for a text that names none, as Confluent's
// registry and its Java client print it for proto2 and for all editions.
func (s *Schema) Dialect() (dialect string, isStated bool) {
	switch f := s.file; {
	case f.edition != "":
		return f.edition, f.editionForm != asImplied
	case f.syntax != "":
		return f.syntax, true
	}
	return "proto2", false
}

// Paths lists the messages with their positions, by which a record names its message. The entry of a map has a
// position in a descriptor, and none in the normalized text.
func (s *Schema) Paths(normalize bool) string {
	var b strings.Builder
	var list func([]*message)
	list = func(messages []*message) {
		if normalize {
			messages = slices.DeleteFunc(slices.Clone(messages), (*message).isOnlyEntry)
		}
		for i, m := range messages {
			if !m.isOnlyEntry() && !m.isPlaceholder() {
				fmt.Fprintf(&b, "%d%s{", i, m.name)
				list(m.messages)
				b.WriteByte('}')
			}
		}
	}
	list(s.file.messages)
	return b.String()
}

// HasGroups reports whether the file has a group of proto2.
func (s *Schema) HasGroups() bool { return s.file.hasGroups }
