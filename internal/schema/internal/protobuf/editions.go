package protobuf

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/descriptorpb"
)

// editions are those whose features this package knows. They have the same defaults for the wire.
var editions = map[string]descriptorpb.Edition{"2023": descriptorpb.Edition_EDITION_2023, "2024": descriptorpb.Edition_EDITION_2024}

// editionForm says how a text names its edition.
//
// Confluent's parser, which Java's deserializer also uses, refuses the statement "edition". Its registry stores the
// descriptor of such a file without a syntax, and with the labels of proto2. We store that text too, so that the same
// consumers can read it, and keep the edition in a comment.
type editionForm int

const (
	asStatement editionForm = iota
	asComment
	asImplied // The text has no syntax, but it has features.
)

// editionComment begins the first line of a text in the form asComment.
const editionComment = "// From a descriptor with edition = "

// findEditionComment returns the edition in the first line of a text, or "".
func findEditionComment(text string) string {
	rest, found := strings.CutPrefix(text, editionComment+`"`)
	if edition, _, _ := strings.Cut(rest, `"`); found && editions[edition] != 0 {
		return edition
	}
	return ""
}

// features are those that change the bytes of a record, by the names of their values.
type features struct{ presence, repeatedEncoding, messageEncoding string }

// defaultFeatures returns the features of a file without options.
func defaultFeatures(f *file) features {
	switch {
	case f.syntax == "proto3":
		return features{presence: "IMPLICIT", repeatedEncoding: "PACKED"}
	case f.edition != "":
		return features{repeatedEncoding: "PACKED"}
	}
	return features{}
}

// with returns the features inside a declaration of the file that has these options.
func (outer features) with(f *file, options []option) features {
	if f.edition == "" {
		return outer
	}
	find := func(name string) string {
		for _, o := range slices.Backward(options) {
			if o.name == "features."+name {
				return o.value.Text
			}
			if v := o.value.Get(name); v != nil && o.name == "features" {
				return v.Text
			}
		}
		return ""
	}
	return features{
		presence:         cmp.Or(find("field_presence"), outer.presence),
		repeatedEncoding: cmp.Or(find("repeated_field_encoding"), outer.repeatedEncoding),
		messageEncoding:  cmp.Or(find("message_encoding"), outer.messageEncoding),
	}
}
