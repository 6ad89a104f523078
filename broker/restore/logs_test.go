package restore

import (
	"testing"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func TestRestoredTombstoneHasNoDeleteHorizon(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := logstore.Open(logstore.Options{Dir: "/data", FS: vfs.NewMemFS()})
	must(err)
	must(store.Load(t.Context(), nil))
	log, err := store.CreateLog("t", 0, kafkaid.ID{1}, logstore.Config{SegmentBytes: 1 << 20, Compact: true})
	must(err)
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, 0))
	b.Append(1000, []byte("k"), nil)
	compacted, err := b.Build().FilterRecords(func(int32) bool { return true }, 2000)
	must(err)
	must(appendBatches(log, compacted))
	if log.EndOffset() != 1 {
		t.Fatalf("the log ends at %d", log.EndOffset())
	}
	for got, err := range log.Batches(0, 1) {
		if must(err); got.HasDeleteHorizon() {
			t.Error("the first compaction would remove the tombstone")
		}
	}
}
