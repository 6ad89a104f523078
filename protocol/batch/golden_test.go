package batch

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/protocol/codec"
)

// TestGolden checks that batches that Apache Kafka 4.2.2 compressed and stored, one per codec, decode
// to the records that were sent.
func TestGolden(t *testing.T) {
	for c := codec.None; c <= codec.Zstd; c++ {
		in := readGolden(t, "apache-"+c.String()+".batch")
		b, rest, err := ParseFirstBatch(in)
		if err != nil || len(rest) != 0 || b.CheckCRC() != nil || b.Codec() != c {
			t.Fatalf("%v: %v, %d bytes left, CRC %v, codec %v", c, err, len(rest), b.CheckCRC(), b.Codec())
		}
		want, err := readTestRecords(sampleBatch(codec.None, 40, 60), 0)
		if err != nil {
			t.Fatal(err)
		}
		for i := range want {
			want[i].Offset += b.BaseOffset()
		}
		got, err := readTestRecords(b, 0)
		if diff := diffRecords(want, got); err != nil || diff != "" {
			t.Errorf("%v: %v, sent (-), stored (+):\n%s", c, err, diff)
		}
		if c == codec.None {
			ours := sampleBatch(c, 40, 60)
			ours.SetBaseOffset(b.BaseOffset())
			ours.SetLeaderEpoch(b.LeaderEpoch())
			if !bytes.Equal(ours, b) {
				t.Errorf("Kafka wrote\n%x, we\n%x", []byte(b), []byte(ours))
			}
		}
	}
}

// TestGoldenControl decodes control batches that Apache Kafka 4.2.2 wrote, builds them again, and
// checks that the bytes are equal. The markers come from two transactions, the leader change from the
// metadata log of a new node, and the snapshot records from kafka-storage format --standalone.
func TestGoldenControl(t *testing.T) {
	for name, want := range map[string]int16{
		"commit": ControlCommit, "abort": ControlAbort, "leader-change": 2,
		"snapshot-header": 3, "snapshot-footer": 4,
	} {
		t.Run(name, func(t *testing.T) {
			b, _, err := ParseFirstBatch(readGolden(t, "apache-"+name+".batch"))
			if err != nil || b.CheckCRC() != nil {
				t.Fatal(err, b.CheckCRC())
			}
			m := HeaderFields{
				BaseOffset: b.BaseOffset(), LeaderEpoch: b.LeaderEpoch(), ProducerID: b.ProducerID(),
				ProducerEpoch: b.ProducerEpoch(), BaseSequence: b.BaseSequence(), Transactional: b.IsTransactional(),
			}
			it := b.Records(0)
			var recs []ControlRecord
			for it.Next() {
				typ, ok := ParseControlType(it.Record().Key)
				if !ok {
					t.Fatalf("key %x", it.Record().Key)
				}
				recs = append(recs, ControlRecord{typ, it.Record().Value})
			}
			if it.Err() != nil || len(recs) == 0 || recs[0].Type != want {
				t.Fatalf("%+v, %v", recs, it.Err())
			}
			ours := NewControlBatch(m, b.BaseTimestamp(), recs...)
			if epoch, ok := ParseEndTxnMarker(recs[0].Value); b.IsTransactional() {
				if !ok {
					t.Fatalf("marker %x", recs[0].Value)
				}
				ours = NewEndTxnMarker(m, want == ControlCommit, epoch, b.BaseTimestamp())
			}
			if !bytes.Equal(ours, b) {
				t.Errorf("Kafka wrote\n%x, we\n%x", []byte(b), []byte(ours))
			}
		})
	}
}

func readGolden(t *testing.T, name string) []byte {
	t.Helper()
	return formattest.ReadFile(t, filepath.Join("testdata", name))
}
