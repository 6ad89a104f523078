package remote

import (
	"errors"
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

func TestCheckCompleteReadsEachAux(t *testing.T) {
	e := manifest.Entry{End: 1, SizeBytes: 1}
	aux := (&manifest.Aux{Entry: e, Blocks: []manifest.Block{{End: 1, SizeBytes: 1}}}).Encode()
	flipped := slices.Clone(aux)
	flipped[20] ^= 1
	for name, harmed := range map[string][]byte{
		"it is empty": {}, "it lacks a byte": aux[:len(aux)-1], "it has a byte more": append(slices.Clone(aux), 0), "a bit is flipped": flipped,
	} {
		ctx, f := t.Context(), Folder{Store: objectstore.NewMem()}
		l := &manifest.Manifest{Version: manifest.Version{Number: 1}, End: 1, Entries: []manifest.Entry{e}}
		if err := errors.Join(f.PutManifest(ctx, l), f.put(ctx, e.LogKey(), []byte{0})); err != nil {
			t.Fatal(err)
		}
		r := NewReader(f, nil, nil)
		check := func(data []byte) error { return errors.Join(f.put(ctx, e.AuxKey(), data), r.CheckComplete(ctx, 0, 1)) }
		if err := check(harmed); !errors.Is(err, manifest.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
		if err := check(aux); err != nil {
			t.Errorf("%s, and is mended: %v", name, err)
		}
		if err, isReadAgain := check(harmed), len(harmed) != len(aux); (err != nil) != isReadAgain {
			t.Errorf("%s after it was intact: %v", name, err)
		}
	}
}
