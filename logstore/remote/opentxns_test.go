package remote

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/producer"
)

func TestOpenTxnsAtEachOffset(t *testing.T) {
	once := func(_ context.Context, call func() error) error { return call() }
	byFirst := cmpopts.SortSlices(func(a, b producer.SnapshotEntry) bool { return a.TxnFirst < b.TxnFirst })
	// Only the producers with an open transaction pass from one segment to the next.
	ofEarlierMarkers := cmpopts.IgnoreFields(producer.SnapshotEntry{}, "CoordinatorEpoch")
	for seed := range uint64(5) {
		s, f := drawSource(rand.New(rand.NewPCG(seed, 0))), Folder{Store: objectstore.NewMem()}
		if err := f.Import(t.Context(), s.options()); err != nil {
			t.Fatal(err)
		}
		l, err := f.NewestManifest(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for end, snapshot := range s.states {
			if end > l.End {
				continue
			}
			want, _ := producer.DecodeSnapshot(snapshot)
			want = slices.DeleteFunc(want, func(p producer.SnapshotEntry) bool { return p.TxnFirst < 0 })
			got, err := f.OpenTxnsAt(t.Context(), l, end, once)
			if diff := cmp.Diff(want, got, cmpopts.EquateEmpty(), byFirst, ofEarlierMarkers); err != nil || diff != "" {
				t.Fatalf("seed %d, offset %d: %v\n%s", seed, end, err, diff)
			}
		}
	}
}
