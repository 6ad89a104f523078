package txn

import (
	"bytes"
	"testing"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// kafkasLog is a partition of __transaction_state as Apache Kafka 4.2 wrote it.
const kafkasLog = "../../logstore/testdata/kafka-4.2/clean/__transaction_state-0/00000000000000000000.log"

// TestLoadsKafkasLog checks that a shard loads a log of Apache Kafka into the state in
// testdata/kafka-4.2.state. That file was compared by hand with the output of kafka-dump-log
// (logstore/testdata/kafka-4.2/clean.__transaction_state.txt).
func TestLoadsKafkasLog(t *testing.T) {
	s := New(DefaultConfig())
	coordtest.ForEachBatchInSegmentFile(t, kafkasLog, func(b batch.Batch) {
		if _, err := coordinator.ReplayBatch(s, b); err != nil {
			t.Fatal(err)
		}
	})
	coordtest.CheckGoldenFile(t, "testdata/kafka-4.2.state", s.showPersistentState())
}

// TestWritesAsKafka checks that decoding a record of Apache Kafka and encoding it again gives the
// same bytes.
func TestWritesAsKafka(t *testing.T) {
	seen := make(map[string]int)
	coordtest.ForEachBatchInSegmentFile(t, kafkasLog, func(b batch.Batch) {
		it := b.Records(1 << 20)
		defer it.Close()
		for it.Next() {
			r := coordinator.Record{Key: bytes.Clone(it.Record().Key), Value: bytes.Clone(it.Record().Value)}
			s := New(DefaultConfig())
			if err := s.Replay(coordinator.RecordMetadata{Offset: it.Offset(), ProducerID: -1}, r); err != nil {
				t.Fatal(err)
			}
			for _, e := range s.ids {
				seen[e.status.String()]++
				again := e.toRecord(epochBump)
				if !bytes.Equal(again.Key, r.Key) || !bytes.Equal(again.Value, r.Value) {
					t.Errorf("offset %d: wrote\n%x %x\nKafka wrote\n%x %x", it.Offset(), again.Key, again.Value, r.Key, r.Value)
				}
			}
		}
	})
	for _, status := range []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"} {
		if seen[status] == 0 {
			t.Errorf("no record with status %s was compared; got %v", status, seen)
		}
	}
}
