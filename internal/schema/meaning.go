package schema

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// Meaning is a small value that tells whether two schemas are spellings of one. It ignores spaces, comments, the
// order of keys, options and Protobuf fields, the spelling of names and numbers, and whether a Protobuf schema is
// a descriptor. It does not ignore docs, defaults or the values of options. The zero value is like no schema.
type Meaning struct {
	typ        Type
	whole      digest
	references digest // Zero without references.

	// The rest is only for Protobuf.
	withoutCustomOptions, paths digest
	dialect                     string
	statesDialect               bool
}

type digest [sha256.Size]byte

func digestOf(text string) digest { return sha256.Sum256([]byte(text)) }

// Meaning returns the meaning of the schema. Each call computes it.
func (s *Schema) Meaning() Meaning {
	m := Meaning{typ: s.typ, references: s.references}
	switch s.typ {
	case Avro:
		m.whole = digestOf(s.avro.Meaning(false))
	case Protobuf:
		m.whole, m.withoutCustomOptions = digestOf(s.protobuf.Meaning(true)), digestOf(s.protobuf.Meaning(false))
		m.paths = digestOf(s.protobuf.Paths(false))
		m.dialect, m.statesDialect = s.protobuf.Dialect()
	default:
		m.whole = digestOf(s.json.Meaning())
	}
	return m
}

// Hashes returns the keys under which an index lists a stored schema. See [Query.WantedHashes].
func (m *Meaning) Hashes() []uint64 {
	if m.typ == Protobuf {
		return []uint64{m.whole.hash(), m.withoutCustomOptions.hash()}
	}
	return []uint64{m.whole.hash()}
}

func (d *digest) hash() uint64 { return binary.BigEndian.Uint64(d[:]) }

// SortReferences returns the references as a registry stores them under normalize=true. That can change the
// [Meaning], because the first reference with a name counts, also among those of the referenced schemas.
func SortReferences(references []Reference) []Reference {
	return slices.Compact(slices.SortedFunc(slices.Values(references), func(a, b Reference) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
	}))
}

// ConfluentText returns the text that Confluent's registry stores. That registry loses the custom options, the
// groups and the edition of a descriptor. If it normalizes, it also rounds the numbers in options, sorts
// all values of an enum, and drops an Avro default that does not fit the first branch of its union.
// [Schema.Text] keeps all of these.
func (s *Schema) ConfluentText(normalize bool) string {
	switch s.typ {
	case Avro:
		return s.avro.ConfluentText(normalize)
	case Protobuf:
		return s.protobuf.ConfluentText(normalize)
	}
	return s.print(normalize)
}

// Likeness says how much a stored schema is like that of a request. A higher value is more alike.
type Likeness int

// The degrees of likeness.
const (
	Different Likeness = iota
	// SameOnTheWire means that the request has a descriptor, and that only custom options differ.
	SameOnTheWire
	// SameForConfluent means that Confluent's registry, which has stored the schema, stores the request's in that way.
	SameForConfluent
	Same
)

// Query compares the schema of a request with stored schemas.
type Query struct {
	Meaning

	asConfluent             digest   // The field whole of what Confluent's registry stores.
	allPaths                []digest // Those by which the client may number its messages.
	isDescriptor, hasGroups bool
}

// Query returns the query of a request that has this schema.
func (s *Schema) Query(normalize bool) *Query {
	q := &Query{Meaning: s.Meaning()}
	q.asConfluent, q.allPaths = q.whole, []digest{q.paths}
	switch {
	case s.typ == Avro && normalize:
		q.asConfluent = digestOf(s.avro.Meaning(true))
	case s.typ == Protobuf:
		q.asConfluent = digestOf(s.protobuf.ConfluentMeaning(normalize))
		q.isDescriptor, q.hasGroups = s.protobuf.IsDescriptor(), s.protobuf.HasGroups()
		// A client that sends text numbers its messages by the text that it asks for.
		if normalize && !q.isDescriptor {
			q.allPaths = nil
		}
		if normalize {
			q.allPaths = append(q.allPaths, digestOf(s.protobuf.Paths(true)))
		}
	}
	return q
}

// WantedHashes returns hashes of which [Meaning.Hashes] has one, unless [Query.Compare] returns Different.
func (q *Query) WantedHashes() []uint64 { return append(q.Hashes(), q.asConfluent.hash()) }

// Compare compares the request's schema with a stored one. isForeign says that another registry may have printed
// the stored text. The caller compares metadata and rules.
func (q *Query) Compare(stored *Meaning, isForeign bool) Likeness {
	// An Avro schema without references may have their types in its text.
	isInline := q.typ == Avro && (q.references == digest{} || stored.references == digest{})
	if q.typ != stored.typ || q.references != stored.references && !isInline {
		return Different
	}
	samePaths, sameDialect := slices.Contains(q.allPaths, stored.paths), q.dialect == stored.dialect
	if q.dialect != "proto3" && stored.dialect != "proto3" { // Confluent prints proto2 and the editions alike.
		sameDialect = sameDialect || isForeign && !stored.statesDialect || !q.isDescriptor && !q.statesDialect
	}
	switch {
	case !sameDialect:
	case samePaths && q.whole == stored.whole:
		return Same
	// At Confluent a group is a message, which has a position.
	case isForeign && q.asConfluent == stored.whole && (samePaths || q.isDescriptor && q.hasGroups):
		return SameForConfluent
	case samePaths && q.isDescriptor && q.withoutCustomOptions == stored.withoutCustomOptions:
		return SameOnTheWire
	}
	return Different
}
