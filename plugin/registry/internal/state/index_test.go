package state

import (
	"errors"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
)

// remembering returns a Memo that forgets nothing, and counts its calls.
func remembering[K comparable, T any](calls *int) Memo[K, T] {
	known := map[K]T{}
	return func(key K, compute func() (T, error)) (value T, err error) {
		*calls++
		value, found := known[key]
		if !found {
			if value, err = compute(); err == nil {
				known[key] = value
			}
		}
		return value, err
	}
}

// fixedSchema returns one of two spellings of the nth schema.
func fixedSchema(n int, isRespelled bool) string {
	if isRespelled {
		return fmt.Sprintf(`{"type":"fixed","name":"F","size":%d,"b":1,"a":1}`, n)
	}
	return fmt.Sprintf(`{"type":"fixed","name":"F","size":%d,"a":1,"b":1}`, n)
}

// TestIndexesChangeNoDecision changes a subject in all the ways that a topic can. Each decision, also on an old image,
// must be the one that a comparison with every version gives.
func TestIndexesChangeNoDecision(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		indexed := newTestCache(new(int))
		plain := indexed
		plain.Indexes = func(IndexKey, func() (*Index, error)) (*Index, error) { return nil, errors.New("no index") }
		im := NewImage("NONE")
		images := []*Image{im}
		put := func(number, n int, isDeleted bool) {
			im.Apply(record.New(record.SchemaKey("s", number), record.Schema{Subject: "s", Version: number, ID: int32(n), Text: fixedSchema(n, false), Deleted: isDeleted}), 0)
		}
		for number := 2; number <= 32; number += 2 {
			put(number, number, false)
		}
		for range 10 {
			number, n := rapid.IntRange(1, 34).Draw(t, "version"), rapid.IntRange(1, 34).Draw(t, "schema")
			switch images = append(images, im.Clone()); rapid.IntRange(0, 3).Draw(t, "change") {
			case 0:
				put(number, n, false)
			case 1:
				put(number, n, true)
			case 2:
				im.Apply(record.New(record.SchemaKey("s", n), nil), 0)
			}
			asked, isRespelled := rapid.SampledFrom(images).Draw(t, "image"), rapid.Bool().Draw(t, "respelled")
			decide := func(cache Cache) string {
				m, records, err := asked.Register(&Candidate{Subject: "s", Text: fixedSchema(n, isRespelled), Cache: cache})
				return fmt.Sprint(m.Number, m.ID, m.Loose, len(records), err)
			}
			if got, want := decide(indexed), decide(plain); got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
		}
	})
}

func TestRegistrationExaminesFewVersions(t *testing.T) {
	const versions = 600
	calls := 0
	r := testRegistry{t, NewImage("BACKWARD"), schema.Avro, newTestCache(&calls)}
	text := func(n int) string { return fmt.Sprintf(`{"type":"fixed","name":"F","size":1,"n":%d}`, n) }
	for n := range versions {
		r.register("s", text(n), false)
	}
	if calls > 100*versions { // A comparison with each version takes 300 on average.
		t.Errorf("a registration has asked the cache %d times on average", calls/versions)
	}
	for _, n := range []int{0, 15, 16, 255, 256, versions - 1} {
		if id := r.lookUp(text(n), false); int(id) != n+1 {
			t.Errorf("schema %d has the id %d", n, id)
		}
	}
}
