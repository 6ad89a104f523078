package producer

import (
	"maps"
	"testing"

	"pgregory.net/rapid"
)

func TestProducerTableIsLikeAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var table producerTable
		model := map[int64]*producerEntry{}
		t.Repeat(map[string]func(*rapid.T){
			"get or add": func(t *rapid.T) {
				id := rapid.Int64Range(0, 5).Draw(t, "id")
				if e, ok := table.get(id); e != model[id] || ok != (e != nil) {
					t.Fatalf("got %p and %v, want %p", e, ok, model[id])
				} else if !ok {
					model[id] = &producerEntry{timestampMs: id}
					table.add(id, model[id])
				}
			},
			"remove": func(t *rapid.T) {
				mask, before := rapid.Byte().Draw(t, "mask"), len(model)
				isGone := func(e *producerEntry) bool { return mask>>e.timestampMs&1 == 1 }
				maps.DeleteFunc(model, func(_ int64, e *producerEntry) bool { return isGone(e) })
				if removed := table.removeIf(isGone); removed != before-len(model) {
					t.Fatalf("%d are removed, want %d", removed, before-len(model))
				}
			},
			"": func(t *rapid.T) {
				if got := maps.Collect(table.all()); table.len() != len(model) || !maps.Equal(got, model) {
					t.Fatalf("the table counts %d and has %v, want %v", table.len(), got, model)
				}
			},
		})
	})
}
