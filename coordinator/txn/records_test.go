package txn

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

// newTestRecord returns a record for the transactional id "a". The function change modifies the record's
// value before it is encoded.
func newTestRecord(change func(*kmsg.TxnMetadataValue)) coordinator.Record {
	v := kmsg.NewTxnMetadataValue()
	v.Version, v.ProducerID, v.TimeoutMillis = 1, 100, 60_000
	change(&v)
	return coordinator.Record{Key: txnStateRecordKey("a"), Value: v.AppendTo(nil)}
}

func TestReplay(t *testing.T) {
	for name, tc := range map[string]struct {
		record coordinator.Record
		err    string // A substring of the expected error.
		ids    int    // The expected number of transactional ids.
	}{
		"plain": {newTestRecord(func(*kmsg.TxnMetadataValue) {}), "", 1},
		// If Replay accepted this record, the transaction would complete without markers.
		"preparing without partitions": {newTestRecord(func(v *kmsg.TxnMetadataValue) { v.State = prepareCommit }), "without the transaction's partitions", 0},
		"preparing with none": {newTestRecord(func(v *kmsg.TxnMetadataValue) {
			v.State, v.Topics = prepareAbort, []kmsg.TxnMetadataValueTopic{}
		}), "", 1},
		"a state that is never written": {newTestRecord(func(v *kmsg.TxnMetadataValue) { v.State = kmsg.TransactionStateDead }), "state 6 (Dead)", 0},
		"a newer value":                 {coordinator.Record{Key: txnStateRecordKey("a"), Value: []byte{0, 2, 1, 2, 3}}, "", 0},
		"another type":                  {coordinator.Record{Key: []byte{0, 1, 1, 2, 3}, Value: []byte{0}}, "", 0},
		"no key":                        {coordinator.Record{Value: []byte{0, 0}}, "key of 0 bytes", 0},
		"a key cut off":                 {coordinator.Record{Key: []byte{0, 0, 0}, Value: []byte{0, 0}}, "transaction key at offset 5", 0},
		"a value cut off":               {coordinator.Record{Key: txnStateRecordKey("a"), Value: []byte{0, 1, 0}}, `id "a" at offset 5`, 0},
		"a value of one byte":           {coordinator.Record{Key: txnStateRecordKey("a"), Value: []byte{0}}, "value of 1 bytes", 0},
		"a tombstone of nobody":         {coordinator.Record{Key: txnStateRecordKey("a")}, "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := New(Config{})
			err := s.Replay(coordinator.RecordMetadata{Offset: 5, ProducerID: -1}, tc.record)
			if (err == nil) != (tc.err == "") || err != nil && !strings.Contains(err.Error(), tc.err) {
				t.Errorf("error %v, want %q", err, tc.err)
			}
			if len(s.ids) != tc.ids {
				t.Errorf("%d ids, want %d", len(s.ids), tc.ids)
			}
		})
	}
}

// TestSweeps checks the periodic scans for timed-out transactions and expired ids, with 3000 long
// ids. The shard must split the aborts over several steps without waiting for the next scan, and must
// later expire every id. No step may write much more than maxStepBytes.
func TestSweeps(t *testing.T) {
	const ids = 3000
	m := coordtest.NewShardSimulator(newScriptRunner(epochBump).NewShard, 1)
	var recs []coordinator.Record
	for i := range ids {
		tr := transaction{
			id: fmt.Sprintf("%0400d", i), producerID: int64(i), prevProducerID: noID, nextProducerID: noID,
			timeoutMs: 60_000, status: ongoing, topics: []TopicPartitions{{"t", []int32{0}}},
			startMs: m.Now().UnixMilli(), updateMs: m.Now().UnixMilli(),
		}
		recs = append(recs, tr.toRecord(epochBump))
	}
	if _, err := m.Log.Append(m.Now(), recs); err != nil {
		t.Fatal(err)
	}
	m.Failover()
	var owed []WriteMarkersRequest
	gone, steps, stepBytes, largest := 0, 0, 0, 0
	m.OnEvent = func(e coordtest.SimulationEvent) {
		switch {
		case e.Due != nil:
			steps++
			stepBytes = 0
		case e.Send != nil:
			owed = append(owed, e.Send.(WriteMarkersRequest))
		case e.Reply != nil:
			stepBytes = 0
		case e.Record != nil:
			stepBytes += len(e.Record.Key) + len(e.Record.Value)
			largest = max(largest, stepBytes)
			if e.Record.Value == nil {
				gone++
			}
		}
	}
	m.AdvanceClock(70 * time.Second)
	if steps < 10 || len(owed) != ids {
		t.Errorf("%d transactions of %d were aborted in %d steps", len(owed), ids, steps)
	}
	for _, o := range owed {
		m.SubmitInput(MarkersWrittenEvent{TransactionalID: o.TransactionalID, ProducerID: o.ProducerID, Epoch: o.Epoch})
	}
	m.AdvanceClock(170 * time.Hour)
	if gone != ids {
		t.Errorf("%d ids of %d expired", gone, ids)
	}
	if limit := maxStepBytes + 1000; largest > limit { // The last record of a step may cross maxStepBytes.
		t.Errorf("a step wrote %d bytes, want at most %d", largest, limit)
	}
}

// FuzzReplay checks that Replay does not panic on arbitrary bytes. If Replay accepts a record,
// encoding the state and replaying it again must give the same state.
func FuzzReplay(f *testing.F) {
	plain := newTestRecord(func(*kmsg.TxnMetadataValue) {})
	f.Add(plain.Key, plain.Value)
	full := newTestRecord(func(v *kmsg.TxnMetadataValue) {
		v.State, v.NextProducerID = prepareCommit, 7
		v.Topics = []kmsg.TxnMetadataValueTopic{{Topic: "t", Partitions: []int32{1, 0}}}
	})
	f.Add(full.Key, full.Value)
	emptyWithPartitions := newTestRecord(func(v *kmsg.TxnMetadataValue) {
		v.State, v.Topics = empty, []kmsg.TxnMetadataValueTopic{{Topic: "t", Partitions: []int32{0}}}
	})
	f.Add(emptyWithPartitions.Key, emptyWithPartitions.Value)
	f.Fuzz(func(t *testing.T, key, value []byte) {
		s, again := New(Config{}), New(Config{})
		at := coordinator.RecordMetadata{ProducerID: -1}
		if err := s.Replay(at, coordinator.Record{Key: key, Value: value}); err != nil {
			return
		}
		level := flexibleRecords
		if len(value) > 1 {
			level = int16(binary.BigEndian.Uint16(value))
		}
		for _, e := range s.ids {
			if err := again.Replay(at, e.toRecord(level)); err != nil {
				t.Fatal(err)
			}
		}
		if s.showPersistentState() != again.showPersistentState() {
			t.Fatalf("read %swrote %s", s.showPersistentState(), again.showPersistentState())
		}
	})
}
