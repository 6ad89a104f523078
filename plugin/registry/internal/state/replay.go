package state

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
)

// ErrUnknownType means that a record is of a kind that this registry does not have, such as an exporter.
var ErrUnknownType = errors.New("the type of the key is unknown")

// Apply replays one record. It returns an error if it has skipped the record, and the caller may go on. It never
// parses a schema, so no schema can stop a replay. It keeps no part of r.
func (im *Image) Apply(r record.Record, timestampMs int64) error {
	key, err := record.ParseKey(r.Key)
	if err != nil {
		im.reserveIDOfSkippedRecord(r)
		return err
	}
	im.account(r)
	switch key.Type {
	case record.TypeSchema:
		key = record.SchemaKey(key.Subject, key.Version)
		im.noteSpelling(key, r)
		if err := im.applySchema(key, r, timestampMs); err != nil {
			im.reserveIDOfSkippedRecord(r)
			return err
		}
		return nil
	case record.TypeDeleteSubject:
		return decodeAnd(r.Value, nil, func(s record.Subject) { im.softDeleteUpTo(key.Subject, s.Version) })
	case record.TypeClearSubject:
		return decodeAnd(r.Value, nil, func(record.Subject) {
			for _, v := range slices.Collect(im.inScope(key.Subject, OnlyDeleted)) {
				im.remove(v)
			}
		})
	case record.TypeConfig:
		im.noteSpelling(record.Key{Type: key.Type, Subject: key.Subject}, r)
		return decodeAnd(r.Value, func() { im.configs.Delete(key.Subject) }, func(c record.Config) {
			c.Subject = ""
			im.configs.Set(key.Subject, &c)
		})
	case record.TypeMode:
		im.noteSpelling(record.Key{Type: key.Type, Subject: key.Subject}, r)
		return decodeAnd(r.Value, func() { im.modes.Delete(key.Subject) }, func(m record.Mode) { im.modes.Set(key.Subject, m.Mode) })
	case record.TypeContext:
		return decodeAnd(r.Value, func() { im.contexts.Delete(key.Context) }, func(record.Context) { im.addContext(key.Context) })
	case record.TypeNoop:
		if key.MaxIDOf == "" {
			return nil
		}
		return decodeAnd(r.Value, nil, func(m record.MaxID) { im.reserveID(key.MaxIDOf, m.ID) })
	}
	return fmt.Errorf("%w: %.40q", ErrUnknownType, key.Type)
}

// decodeAnd calls set with the decoded value. For a tombstone it calls unset, which may be nil.
func decodeAnd[T any](value []byte, unset func(), set func(T)) error {
	if value == nil {
		if unset != nil {
			unset()
		}
		return nil
	}
	var v T
	if err := json.Unmarshal(value, &v); err != nil {
		return fmt.Errorf("the value does not fit its key: %w", err)
	}
	set(v)
	return nil
}

func (im *Image) applySchema(key record.Key, r record.Record, timestampMs int64) error {
	if key.Subject == "" || key.Version < 1 || key.Version > math.MaxInt32 {
		return errors.New("the key of a schema lacks its subject or version")
	}
	old := im.get(key.Subject, key.Version)
	if r.Value == nil {
		if old != nil {
			im.remove(old)
		}
		return nil
	}
	s := record.Schema{ID: -1}
	if err := json.Unmarshal(r.Value, &s); err != nil {
		return fmt.Errorf("the value does not fit its key: %w", err)
	}
	if s.ID < 0 || s.Text == "" {
		return errors.New("the value lacks its id or its schema")
	}
	s.Type = cmp.Or(s.Type, schema.Avro)
	im.sequence++
	v := &Version{Subject: key.Subject, Number: key.Version, ID: s.ID, Deleted: s.Deleted, TimestampMs: timestampMs, sequence: im.sequence}
	v.user, v.hasForeignText = r.User, r.HasForeignText
	v.Context, _ = Split(v.Subject)
	if first := First(im.allWithID(v.Context, v.ID)); first != nil && first.Equal(&s.Content) {
		v.Schema = first.Schema
	} else {
		v.Schema = &Schema{s.Content, s.GUID(), im.sequence}
	}
	switch {
	case old != nil && old.Schema == v.Schema && old.ID == v.ID: // A soft delete.
		v.sequence = old.sequence
	case old != nil:
		im.remove(old)
	default:
		im.noteIfReferenced(v)
		if v.Number < im.lastNumber(v.Subject) {
			im.rewrites++
		}
	}
	im.put(v)
	im.reserveID(v.Context, v.ID)
	im.addContext(v.Context)
	return nil
}

// put adds a version, or replaces one that differs only in Deleted and TimestampMs.
func (im *Image) put(v *Version) {
	im.versions.Set(v)
	im.byID.Set(v)
	im.byGUID.Set(newGUIDEntry(v))
	for _, r := range v.References {
		im.references.Set(reference{Qualify(v.Context, r.Subject), r.Version, v})
	}
}

func (im *Image) remove(v *Version) {
	im.noteIfReferenced(v)
	im.rewrites++
	im.versions.Delete(v)
	im.byID.Delete(v)
	im.byGUID.Delete(newGUIDEntry(v))
	for _, r := range v.References {
		im.references.Delete(reference{Qualify(v.Context, r.Subject), r.Version, v})
	}
}

// noteIfReferenced is called when a version comes or goes, which changes the meaning of its referrers.
func (im *Image) noteIfReferenced(v *Version) {
	if im.references.Len() > 0 && First(im.Referrers(v, LiveAndDeleted)) != nil {
		im.brokenReferences++
	}
}

func (im *Image) softDeleteUpTo(subject string, last int) {
	for _, v := range slices.Collect(im.Versions(subject, Live)) {
		if v.Number <= last {
			deleted := *v
			deleted.Deleted = true
			im.put(&deleted)
		}
	}
}

func (im *Image) addContext(context string) {
	if context != DefaultContext && context != "" {
		im.contexts.Set(context, struct{}{})
	}
}

func (im *Image) reserveID(context string, id int32) {
	if id > im.MaxID(context) {
		im.maxIDs.Set(context, id)
	}
}

// subjectAndID finds the fields at the start of a schema's value. Inside the schema's text, quotes are escaped.
const subjectAndID = `"subject" *: *"([^"]*)" *, *"version" *: *\d+ *, *"id" *: *(\d+)`

// reserveIDOfSkippedRecord keeps the id of a corrupt record from being given again, if it is still readable.
// Records in other topics may name that id, and another schema would make them mean something else.
func (im *Image) reserveIDOfSkippedRecord(r record.Record) {
	if !bytes.Contains(r.Value, []byte(`"id"`)) {
		return
	}
	// It is compiled here, because this is rare and each start of the program would pay for a global.
	if m := regexp.MustCompile(subjectAndID).FindSubmatch(r.Value); m != nil {
		if id, err := strconv.ParseInt(string(m[2]), 10, 32); err == nil {
			context, _ := Split(string(m[1]))
			im.reserveID(context, int32(id))
		}
	}
}

// noteSpelling remembers that the topic has a key in other bytes than ours. Compaction takes the two for different
// keys, so the record would come back once it has removed a tombstone with our bytes.
func (im *Image) noteSpelling(key record.Key, r record.Record) {
	ours := record.Marshal(key)
	if bytes.Equal(ours, r.Key) {
		return
	}
	others, _ := im.spellings.Get(string(ours))
	others = slices.DeleteFunc(slices.Clone(others), func(s string) bool { return s == string(r.Key) })
	if r.Value != nil {
		others = append(others, string(r.Key))
	}
	if im.spellings.Set(string(ours), others); len(others) == 0 {
		im.spellings.Delete(string(ours))
	}
}

// tombstones returns the records that delete a key in all its spellings.
func (im *Image) tombstones(key record.Key) []record.Record {
	out := []record.Record{record.New(key, nil)}
	others, _ := im.spellings.Get(string(out[0].Key))
	for _, spelling := range others {
		out = append(out, record.Record{Key: []byte(spelling)})
	}
	return out
}
