package producer

import (
	"fmt"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

// TestFormatPage checks that the example of docs/internals/format/producer-snapshot.md decodes to the
// documented fields, encodes to the same bytes, and equals the file that Kafka wrote.
func TestFormatPage(t *testing.T) {
	golden := formattest.ReadGoldenFile(t, "producer-snapshot.hex")
	in, want := golden.Bytes(), golden.FieldNamesAndValues()
	entries, err := DecodeSnapshot(in)
	if err != nil {
		t.Fatal(err)
	}
	var got formattest.FieldNameValueList
	got.Add("version", snapshotVersion)
	got.Add("crc", fmt.Sprintf("%x", in[snapshotAtCRC:snapshotAtCount])) // DecodeSnapshot has verified it.
	got.Add("count", len(entries))
	for _, e := range entries {
		got.Add("producerId", e.ProducerID)
		got.Add("producerEpoch", e.Epoch)
		got.Add("lastSequence", e.LastSequence)
		got.Add("lastOffset", e.LastOffset)
		got.Add("offsetDelta", e.OffsetDelta)
		got.Add("timestamp", e.TimestampMs)
		got.Add("coordinatorEpoch", e.CoordinatorEpoch)
		got.Add("currentTxnFirstOffset", e.TxnFirst)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-said +decoded)\n%s", diff)
	}
	if diff := cmp.Diff(in, EncodeSnapshot(entries)); diff != "" {
		t.Errorf("(-read +written again)\n%s", diff)
	}
	kafkas, err := os.ReadFile("../testdata/kafka-4.2/clean/transactions-0/00000000000000000048.snapshot")
	if diff := cmp.Diff(kafkas, in); diff != "" || err != nil {
		t.Errorf("%v (-Kafka's +golden)\n%s", err, diff)
	}
}
