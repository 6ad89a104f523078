package export

import (
	"bytes"
	"testing"

	"github.com/moldau-broker/moldau/internal/table/columns"
)

func TestFlippedBitChangesNoState(t *testing.T) {
	text, err := encodeState(&State{Version: stateVersion, ID: "a", Schema: columns.NewSchema(columns.ModeRaw), Partitions: []Partition{{Next: 100, End: 100}}})
	if _, ok := decodeState(text); !ok || err != nil {
		t.Fatalf("the intact state is refused: %v", err)
	}
	for bit := range 8 * len(text) {
		damaged := bytes.Clone(text)
		damaged[bit/8] ^= 1 << (bit % 8)
		if s, ok := decodeState(damaged); ok {
			if again, _ := encodeState(s); !bytes.Equal(again, text) {
				t.Fatalf("this is accepted: %s", damaged)
			}
		}
	}
}
