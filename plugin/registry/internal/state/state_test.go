package state

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
)

func noMemo[K comparable, T any](_ K, compute func() (T, error)) (T, error) { return compute() }

var noCache = Cache{noMemo[ParseKey, *schema.Schema], noMemo[ParseKey, *Summary], noMemo[IndexKey, *Index]}

// describe lists all that an image has, and checks its invariants.
func describe(t interface{ Fatalf(string, ...any) }, im *Image) (lines []string) {
	if im.byID.Len() != im.versions.Len() || im.byGUID.Len() != im.versions.Len() {
		t.Fatalf("there are %d versions, %d by id and %d by guid", im.versions.Len(), im.byID.Len(), im.byGUID.Len())
	}
	for _, v := range im.versions.Items() {
		if v.ID > im.MaxID(v.Context) || !slices.Contains(slices.Collect(im.allWithID(v.Context, v.ID)), v) {
			t.Fatalf("%+v is not found by its id, or is above the highest one", v)
		}
		lines = append(lines, fmt.Sprint(string(v.record().Value), im.Mode(v.Subject), im.Config(v.Subject).Level))
	}
	return append(lines, fmt.Sprint(im.maxIDs.Keys(), im.maxIDs.Values(), im.usage.Keys(), im.usage.Values()))
}

// TestCompactionChangesNothing draws requests, and compacts the topic between them. A replay must always give the
// image of the node that has seen all records, and no id may ever stand for two schemas.
func TestCompactionChangesNothing(t *testing.T) {
	slow.Test(t)
	rapid.Check(t, func(t *rapid.T) {
		im, meanings := NewImage("NONE"), map[string]string{}
		var topic []record.Record
		for range 60 {
			subject := rapid.SampledFrom([]string{"a", "b", ":.c:a"}).Draw(t, "subject")
			permanent := rapid.Bool().Draw(t, "permanent")
			var records []record.Record
			var err error
			switch rapid.IntRange(0, 6).Draw(t, "request") {
			case 0, 1, 2:
				c := &Candidate{Subject: subject, Cache: noCache}
				c.Text = rapid.SampledFrom([]string{`"int"`, `"long"`, `"float"`, `"string"`}).Draw(t, "text")
				var m Match
				if m, records, err = im.Register(c); err == nil {
					id := fmt.Sprint(m.Context, " ", m.ID)
					if old, ok := meanings[id]; ok && old != m.Text {
						t.Fatalf("the id %s was %s and is now %s", id, old, m.Text)
					}
					if err = im.Charge(records, rapid.SampledFrom([]string{"alice", "bob"}).Draw(t, "user"), 4000); err == nil {
						meanings[id] = m.Text
					}
				}
			case 3:
				_, records, err = im.DeleteVersion(subject, rapid.IntRange(1, 4).Draw(t, "version"), permanent)
			case 4:
				_, records, err = im.DeleteSubject(subject, permanent)
			case 5:
				records, err = im.SetMode(subject, map[bool]string{true: Import, false: ReadWrite}[permanent], false)
			case 6:
				newest := map[string]int{}
				for i, r := range topic {
					newest[string(r.Key)] = i
				}
				var kept []record.Record
				for i, r := range topic {
					if newest[string(r.Key)] == i && (r.Value != nil || !permanent) {
						kept = append(kept, r)
					}
				}
				topic = kept
				replayed := NewImage("NONE")
				for _, r := range topic {
					replayed.Apply(r, 0)
				}
				if diff := cmp.Diff(describe(t, im), describe(t, replayed)); diff != "" {
					t.Fatalf("the replay differs:\n%s", diff)
				}
				im = replayed
			}
			if err != nil {
				continue
			}
			published := im.Clone()
			before := describe(t, published)
			for _, r := range records {
				if err := im.Apply(r, 0); err != nil {
					t.Fatal(err)
				}
			}
			if diff := cmp.Diff(before, describe(t, published)); diff != "" {
				t.Fatalf("a clone has changed:\n%s", diff)
			}
			topic = append(topic, records...)
		}
	})
}

// FuzzApply checks that no record breaks an image or stops it from taking a new schema.
func FuzzApply(f *testing.F) {
	const key, value = `{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}`, `{"subject":"s","version":1,"id":1,"schema":"\"int\""}`
	f.Add([]byte(key), []byte(`{"id":2,"references":[{"name":"n","subject":"s","version":1}],"metadata":{"properties":{"a":1}},"schema":"x"}`))
	f.Add([]byte(key), []byte(value[:40]))
	f.Add([]byte(`{"keytype":"DELETE_SUBJECT","subject":"s"}`), []byte(`{"version":3}`))
	f.Add([]byte(`{"keytype":"CLEAR_SUBJECT","subject":":*:"}`), []byte(`{}`))
	f.Add([]byte(`{"keytype":"CONFIG"}`), []byte(`{"compatibilityLevel":"X","defaultMetadata":{"tags":{"a":null}}}`))
	f.Add([]byte(`{"keytype":"NOOP","moldauMaxIdOf":"."}`), []byte(`{"maxId":7}`))
	f.Fuzz(func(t *testing.T, otherKey, otherValue []byte) {
		im := NewImage("FULL")
		im.Apply(record.Record{Key: []byte(key), Value: []byte(value)}, 0)
		for _, value := range [][]byte{otherValue, nil} {
			im.Apply(record.Record{Key: otherKey, Value: value}, 0)
			describe(t, im)
			m, records, err := im.Register(&Candidate{Subject: "s", Text: `{"type":"int","new":1}`, Cache: noCache})
			if err == nil && len(records) > 0 && m.ID <= 1 {
				t.Errorf("the id %d is given again", m.ID)
			}
		}
	})
}
