// Package state is the pure core of the schema registry. It replays the records of _schemas into an [Image],
// and turns a request into an answer and the records that must be committed before that answer is sent.
//
// A request never changes an image. The caller appends the records on the condition that the topic has no
// record that the image lacks, and otherwise asks again with a newer image.
//
// Begin with image.go and replay.go, then register.go.
package state

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"strings"

	"github.com/tidwall/btree"

	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
)

// Schema is the content of a version, with its guid. Versions with the same id share it. It is immutable.
type Schema struct {
	record.Content

	GUID   schemaid.GUID
	serial int64 // No other schema of this process has it. A cache can keep it without keeping the text.
}

// Version is a version of a subject. It is immutable.
type Version struct {
	*Schema

	Subject        string // Qualified, unless Context is DefaultContext.
	Context        string
	Number         int
	ID             int32
	Deleted        bool // A soft delete.
	TimestampMs    int64
	user           string // See record.Record.User.
	hasForeignText bool   // See record.Record.
	sequence       int64  // Orders the versions by their first record. It is positive.
}

// reference says that the version from refers to a version of a subject.
type reference struct {
	subject string
	number  int
	from    *Version
}

// guidEntry holds the start of a version's guid. Guids have no order in memory, so a search that followed the
// pointer in each step would take a fifth of the time of a replay.
type guidEntry struct {
	start uint64
	*Version
}

func newGUIDEntry(v *Version) guidEntry { return guidEntry{binary.BigEndian.Uint64(v.GUID[:]), v} }

// Image is the state of the registry after some records. Any goroutine may read an image that [Image.Clone] has
// returned, as long as nobody calls Apply on it.
//
// Invariants: versions, byID and byGUID hold the same versions. maxIDs never decreases, and is at least the id of
// each version of the context.
type Image struct {
	versions   *btree.BTreeG[*Version]
	byID       *btree.BTreeG[*Version]
	byGUID     *btree.BTreeG[guidEntry]
	references *btree.BTreeG[reference]
	configs    *btree.Map[string, *record.Config] // By subject; "" is the global one.
	modes      *btree.Map[string, string]
	contexts   *btree.Map[string, struct{}]
	maxIDs     *btree.Map[string, int32] // By context.
	// spellings lists, for a key as we write it, the other bytes with which it is in the topic.
	spellings *btree.Map[string, []string]
	charges   *btree.Map[string, charge] // By the key of a record.
	usage     *btree.Map[string, int64]  // The sum of each user's charges.

	sequence int64
	// brokenReferences counts the versions that came or went while a stored schema referred to them, which is rare.
	brokenReferences int64
	// rewrites counts the versions that went, or that came below a newer one of their subject. Each outdates all indexes.
	rewrites     int64
	defaultLevel string
}

// NewImage returns the state of an empty topic. defaultLevel applies unless the topic has a global level.
func NewImage(defaultLevel string) *Image {
	return &Image{
		versions: newTree(func(a, b *Version) bool {
			return cmp.Or(strings.Compare(a.Subject, b.Subject), cmp.Compare(a.Number, b.Number)) < 0
		}),
		byID: newTree(func(a, b *Version) bool {
			return cmp.Or(cmp.Compare(a.ID, b.ID), strings.Compare(a.Context, b.Context), cmp.Compare(a.sequence, b.sequence)) < 0
		}),
		byGUID: newTree(func(a, b guidEntry) bool {
			if a.start != b.start {
				return a.start < b.start
			}
			return cmp.Or(bytes.Compare(a.GUID[:], b.GUID[:]), cmp.Compare(a.sequence, b.sequence)) < 0
		}),
		references: newTree(func(a, b reference) bool {
			return cmp.Or(strings.Compare(a.subject, b.subject), cmp.Compare(a.number, b.number), cmp.Compare(a.from.sequence, b.from.sequence)) < 0
		}),
		configs: new(btree.Map[string, *record.Config]), modes: new(btree.Map[string, string]), contexts: new(btree.Map[string, struct{}]),
		maxIDs: new(btree.Map[string, int32]), spellings: new(btree.Map[string, []string]), defaultLevel: defaultLevel,
		charges: new(btree.Map[string, charge]), usage: new(btree.Map[string, int64]),
	}
}

func newTree[T any](less func(a, b T) bool) *btree.BTreeG[T] {
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

// Clone returns a copy in constant time. Only the goroutine that calls Apply on im may call it.
func (im *Image) Clone() *Image {
	c := *im
	c.versions, c.byID, c.byGUID, c.references = im.versions.Copy(), im.byID.Copy(), im.byGUID.Copy(), im.references.Copy()
	c.configs, c.modes, c.contexts = im.configs.Copy(), im.modes.Copy(), im.contexts.Copy()
	c.maxIDs, c.spellings, c.charges, c.usage = im.maxIDs.Copy(), im.spellings.Copy(), im.charges.Copy(), im.usage.Copy()
	return &c
}

// Emptied returns an image into which the topic can be read again. keepIDs lets new ids continue above those of im.
func (im *Image) Emptied(keepIDs bool) *Image {
	fresh := NewImage(im.defaultLevel)
	fresh.sequence = im.sequence
	if keepIDs {
		fresh.maxIDs = im.maxIDs.Copy()
	}
	return fresh
}

// VersionCount returns the number of versions, including those that are soft-deleted.
func (im *Image) VersionCount() int { return im.versions.Len() }

// MaxID returns the highest id that a context has ever had, or 0.
func (im *Image) MaxID(context string) int32 {
	id, _ := im.maxIDs.Get(context)
	return id
}

// Filter selects versions by whether they are soft-deleted.
type Filter int

// The filters.
const (
	Live Filter = iota
	LiveAndDeleted
	OnlyDeleted
)

func (f Filter) accepts(v *Version) bool {
	return f == LiveAndDeleted || v.Deleted == (f == OnlyDeleted)
}

// ascend yields the versions of a tree that the filter accepts, from the pivot on and while within is true.
func ascend(tree *btree.BTreeG[*Version], pivot *Version, f Filter, within func(*Version) bool) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		tree.Ascend(pivot, func(v *Version) bool { return within(v) && (!f.accepts(v) || yield(v)) })
	}
}

// Versions yields the versions of a subject, oldest first.
func (im *Image) Versions(subject string, f Filter) iter.Seq[*Version] {
	return ascend(im.versions, &Version{Subject: subject}, f, func(v *Version) bool { return v.Subject == subject })
}

// NewestFirst yields the versions of a subject, newest first.
func (im *Image) NewestFirst(subject string, f Filter) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		im.versions.Descend(&Version{Subject: subject, Number: math.MaxInt}, func(v *Version) bool {
			return v.Subject == subject && (!f.accepts(v) || yield(v))
		})
	}
}

// WithPrefix yields the versions whose subjects begin with a prefix, by subject and number. The prefix looks
// only in its own context, unless it begins with AllContexts.
func (im *Image) WithPrefix(prefix string, f Filter) iter.Seq[*Version] {
	prefix, everywhere := strings.CutPrefix(prefix, AllContexts)
	prefix = Qualify(DefaultContext, prefix)
	context, name := Split(prefix)
	if everywhere {
		prefix = ""
	}
	return func(yield func(*Version) bool) {
		for v := range ascend(im.versions, &Version{Subject: prefix}, f, func(v *Version) bool { return strings.HasPrefix(v.Subject, prefix) }) {
			if _, own := Split(v.Subject); (everywhere || v.Context == context) && strings.HasPrefix(own, name) && !yield(v) {
				return
			}
		}
	}
}

// WithID yields the versions that use an id, oldest first. If the topic has the id with different contents, the
// first content wins.
func (im *Image) WithID(context string, id int32, f Filter) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		var winner *Schema
		for v := range im.allWithID(context, id) {
			if winner = cmp.Or(winner, v.Schema); v.Schema == winner && f.accepts(v) && !yield(v) {
				return
			}
		}
	}
}

func (im *Image) allWithID(context string, id int32) iter.Seq[*Version] {
	return ascend(im.byID, &Version{Context: context, ID: id}, LiveAndDeleted, func(v *Version) bool { return v.ID == id && v.Context == context })
}

// WithGUID yields the versions of all contexts that have a guid, oldest first.
func (im *Image) WithGUID(guid schemaid.GUID, f Filter) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		im.byGUID.Ascend(newGUIDEntry(&Version{Schema: &Schema{GUID: guid}}), func(e guidEntry) bool {
			return e.GUID == guid && (!f.accepts(e.Version) || yield(e.Version))
		})
	}
}

// Referrers yields the versions that refer to a version.
func (im *Image) Referrers(to *Version, f Filter) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		im.references.Ascend(reference{to.Subject, to.Number, &Version{}}, func(r reference) bool {
			return r.subject == to.Subject && r.number == to.Number && (!f.accepts(r.from) || yield(r.from))
		})
	}
}

// Contexts lists the contexts, sorted by name.
func (im *Image) Contexts() []string { return append([]string{DefaultContext}, im.contexts.Keys()...) }

// Latest stands for the newest version of a subject.
const Latest = -1

// Find returns a version of a subject. The errors are SubjectNotFound and VersionNotFound.
func (im *Image) Find(subject string, number int, f Filter) (*Version, error) {
	v := im.get(subject, number)
	if number == Latest {
		v = First(im.NewestFirst(subject, f))
	}
	switch {
	case v != nil && f.accepts(v):
		return v, nil
	case First(im.Versions(subject, f)) == nil:
		return nil, NewSubjectNotFound(subject)
	}
	return nil, newVersionNotFound(subject, number)
}

func (im *Image) get(subject string, number int) *Version {
	v, _ := im.versions.Get(&Version{Subject: subject, Number: number})
	return v
}

// First returns the first version, or nil if there is none.
func First(versions iter.Seq[*Version]) *Version {
	for v := range versions {
		return v
	}
	return nil
}

// Namesakes yields the subjects of other contexts that have the name of a subject of the default context. A client
// that knows no contexts finds their schemas.
func (im *Image) Namesakes(subject string) iter.Seq[string] {
	return func(yield func(string) bool) {
		if context, name := Split(subject); context != DefaultContext || name == "" || len(name) > MaxSubjectBytes {
			return
		}
		im.contexts.Scan(func(context string, _ struct{}) bool {
			other := Qualify(context, subject)
			return First(im.Versions(other, LiveAndDeleted)) == nil || yield(other)
		})
	}
}
