package export

import (
	"bytes"
	"testing"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/rows/columns"
)

func TestFlippedBitChangesNoState(t *testing.T) {
	text, err := encodeState(&State{Version: stateVersion, ID: "a", Schema: columns.NewSchema(columns.ModeRaw), Partitions: []Partition{{Next: 100, End: 100}}})
	if _, ok := decodeState(text); !ok || err != nil {
		t.Fatalf("the intact state is refused: %v", err)
	}
	for bit := range 8 * len(text) {
		corrupt := bytes.Clone(text)
		corrupt[bit/8] ^= 1 << (bit % 8)
		if _, ok := decodeState(corrupt); ok {
			t.Fatalf("this is accepted: %s", corrupt)
		}
	}
}

// A file keeps its size if a disk or a copy has zeroed a part of it.
func TestCorruptFileEndsTheNextRun(t *testing.T) {
	for _, isFinished := range []bool{true, false} {
		withRig(t, 1, func(r *rig) {
			r.add(0, 1, 1)
			f := r.gives("0/0").Files[0]
			r.must(objectstore.PutBytes(r.t.Context(), r.store, f.Name, make([]byte, f.Bytes)))
			if !isFinished {
				r.must(r.store.Delete(r.t.Context(), successKey))
			}
			r.fails(f.Name + " is missing or has changed")
		})
	}
}
