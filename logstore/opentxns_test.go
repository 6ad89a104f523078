package logstore

import (
	"errors"
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// No snapshot and no later batch shows that the first transaction has ended. The second one is open, and must stay so.
func TestCorruptCommitMarkerIsWrittenAgainAfterAKill(t *testing.T) {
	disk := fixedBootIDFS{vfs.NewMemFS()}
	s, l := openLog(t, disk, Config{})
	mustAppend(t, l, producerBatch(1, 0, 0, 1, true, t0))
	mustAppend(t, l, producerBatch(2, 0, 0, 1, true, t0))
	mustAppend(t, l, markerBatch(1, 0, true, t0))
	mustAppend(t, l, plainBatch(1, t0, "v"))
	commitAll(l)
	marker := readValidBatches(t, l)[2]
	mustSucceed(t, errors.Join(s.RunMaintenance(t0), s.CloseWithoutFlush()))
	overwrite(t, disk, dataFileOf(l, 0), marker.position, make([]byte, markerBytes))
	for range 2 { // The first start must not replace the journal's entry with what it has replayed.
		s, _ = openLog(t, disk, Config{})
		mustSucceed(t, errors.Join(s.RunMaintenance(t0), s.CloseWithoutFlush()))
	}
	_, l = openLog(t, disk, Config{})
	mustSucceed(t, giveUp(l))
	if open := l.OpenTransactions(); len(open) != 1 || open[0].ProducerID != 2 {
		t.Fatalf("the open transactions are %+v", open)
	}
	mustAppend(t, l, markerBatch(2, 0, false, t0))
	commitAll(l)
	if got := committedBatches(t, l); !slices.Contains(got, 0) || slices.Contains(got, 1) {
		t.Errorf("a consumer gets the batches %v", got)
	}
}

func TestOpenTxnsOfTruncatedRecordsAreNoEvidence(t *testing.T) {
	_, l := openLog(t, vfs.NewMemFS(), Config{})
	mustAppend(t, l, producerBatch(1, 0, 0, 1, true, t0))
	mustAppend(t, l, markerBatch(1, 0, true, t0))
	if recordSeals(l); (sealer{l}).openTxns().Offset != 2 {
		t.Fatalf("the journal has %+v", sealer{l}.openTxns())
	}
	mustSucceed(t, l.Truncate(1))
	mustSucceed(t, appendOp(plainBatch(1, t0, "v"), 2)(nil, l))
	if open := (sealer{l}).openTxns(); open.Offset == 2 && len(open.FirstOffsets) == 0 {
		t.Error("the journal says that the transaction has ended")
	}
}

func TestFrozenEntriesAboutProducers(t *testing.T) {
	_, l := openLog(t, vfs.NewMemFS(), Config{})
	mustAppend(t, l, producerBatch(1, 0, 0, 1, true, t0))
	mustAppend(t, l, producerBatch(7, 0, 0, 1, true, t0))
	mustAppend(t, l, markerBatch(1, 0, true, t0))
	recordSeals(l)
	open, _ := sealer{l}.get(journal.OpenTxns)
	written := slices.Concat([]byte{byte(journal.OpenTxns)}, open, []byte{byte(journal.LostProducers)}, encodeOffset(5))
	formattest.CheckFrozen(t, "journal-producers", 1, written, nil)
}
