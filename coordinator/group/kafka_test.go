package group

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// kafkasLog is a partition of __consumer_offsets as Apache Kafka 4.2 wrote it.
const kafkasLog = "../../logstore/testdata/kafka-4.2/clean/__consumer_offsets-0/00000000000000000000.log"

// TestLoadsKafkasLog checks that a shard loads a log of Apache Kafka into the state in
// testdata/kafka-4.2.state. That file was compared by hand with the output of kafka-dump-log
// (logstore/testdata/kafka-4.2/clean.__consumer_offsets.txt).
func TestLoadsKafkasLog(t *testing.T) {
	s := New(DefaultConfig())
	coordtest.ForEachBatchInSegmentFile(t, kafkasLog, func(b batch.Batch) {
		if _, err := coordinator.ReplayBatch(s, b); err != nil {
			t.Fatal(err)
		}
	})
	coordtest.CheckGoldenFile(t, "testdata/kafka-4.2.state", s.showPersistentState())
	if err := s.checkInvariants(); err != nil {
		t.Error(err)
	}
}

// TestWritesAsKafka checks that decoding a record of Apache Kafka and encoding it again gives the
// same bytes. Only the order of the topics in an assignment may differ.
func TestWritesAsKafka(t *testing.T) {
	groups, offsets, modern := 0, 0, 0
	coordtest.ForEachBatchInSegmentFile(t, kafkasLog, func(b batch.Batch) {
		if b.IsControl() {
			return
		}
		it := b.Records(1 << 20)
		defer it.Close()
		for it.Next() {
			r := coordinator.Record{Key: bytes.Clone(it.Record().Key), Value: bytes.Clone(it.Record().Value)}
			if r.Value == nil {
				continue
			}
			s := New(DefaultConfig())
			at := coordinator.RecordMetadata{Offset: it.Offset(), TimestampMs: it.Timestamp(), ProducerID: -1}
			if err := s.Replay(at, r); err != nil {
				t.Fatal(err)
			}
			var again coordinator.Record
			same := func() bool { return bytes.Equal(again.Value, r.Value) }
			switch typ := binary.BigEndian.Uint16(r.Key); typ {
			case keyOffset:
				var key kmsg.OffsetCommitKey
				must(key.ReadFrom(r.Key))
				offsets++
				c, _ := s.groups[key.Group].offsets.get(key.Topic, key.Partition)
				again = offsetRecord(offsetKey{key.Group, key.Topic, key.Partition}, c)
			case keyGroupMetadata:
				groups++
				for _, g := range s.groups {
					again = g.metadataRecord()
				}
			case keyEpoch, keyMember, keyTargetEpoch, keyTarget, keyCurrent, keyRegex:
				modern++
				for _, g := range s.groups {
					again = g.encodeConsumerRecord(int16(typ), memberOrRegexInKey(r.Key))
				}
				if typ == keyTarget || typ == keyCurrent {
					same = func() bool { return len(again.Value) == len(r.Value) && replaysToSameState(t, again, s) }
				}
			default:
				t.Errorf("record of type %d", typ)
			}
			if !bytes.Equal(again.Key, r.Key) || !same() {
				t.Errorf("offset %d: wrote\n%x %x\nKafka wrote\n%x %x", it.Offset(), again.Key, again.Value, r.Key, r.Value)
			}
		}
	})
	if groups < 2 || offsets < 2 || modern < 2 {
		t.Errorf("only %d group, %d offset and %d consumer group records were compared", groups, offsets, modern)
	}
}

// replaysToSameState reports whether replaying r into a new shard gives the same persistent state as s. Tests
// use it where they cannot compare bytes, because Kafka writes topics in the order of its hash maps.
func replaysToSameState(t *testing.T, r coordinator.Record, s *Shard) bool {
	t.Helper()
	other := New(DefaultConfig())
	if err := other.Replay(coordinator.RecordMetadata{ProducerID: -1}, r); err != nil {
		t.Fatal(err)
	}
	return other.showPersistentState() == s.showPersistentState()
}
