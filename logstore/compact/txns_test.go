package compact

import (
	"testing"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Corruption has taken both abort markers. The producer's batches between and behind those transactions were committed.
func TestAbortEndsWithoutItsMarker(t *testing.T) {
	var txns TxnTracker
	txns.AddAbortedTxns([]producer.AbortedTxn{{ProducerID: 7, First: 0, Last: 1}, {ProducerID: 7, First: 4, Last: 5}})
	for i, want := range []bool{true, false, true, false} {
		fields := batch.DefaultHeaderFields(int64(2*i), 0)
		fields.ProducerID, fields.Transactional = 7, true
		if got := txns.TrackDataBatch(batch.NewEmptyBatch(fields, 0, 0)); got != want {
			t.Errorf("the batch at offset %d is aborted: %t", 2*i, got)
		}
	}
}
