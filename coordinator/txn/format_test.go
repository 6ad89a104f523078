package txn

import (
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

// TestFormatPage checks the golden transaction record of docs/internals/format/coordinator-records.md. A shard
// must decode the documented field values from it, and must encode the same bytes again.
func TestFormatPage(t *testing.T) {
	in, want := coordtest.ReadGoldenRecord(t, "transaction.hex")
	s := New(Config{})
	if err := s.Replay(coordinator.RecordMetadata{Offset: 5, ProducerID: -1}, in); err != nil {
		t.Fatal(err)
	}
	e := s.ids["tx"]
	var got formattest.FieldNameValueList
	got.Add("key.type", binary.BigEndian.Uint16(in.Key))
	got.Add("key.transactionalId", e.id)
	got.Add("value.version", binary.BigEndian.Uint16(in.Value))
	got.Add("value.producerId", e.producerID)
	got.Add("value.producerEpoch", e.epoch)
	got.Add("value.timeoutMs", e.timeoutMs)
	got.Add("value.status", int8(e.status))
	var topics []string
	for _, topic := range e.topics {
		topics = append(topics, fmt.Sprint(topic.Name, " ", topic.Partitions))
	}
	got.Add("value.partitions", topics)
	got.Add("value.lastUpdateTimestamp", e.updateMs)
	got.Add("value.startTimestamp", e.startMs)
	got.Add("value.tags", 1)
	got.Add("value.tag", "2 of 2 bytes")
	got.Add("value.clientTransactionVersion", e.clientVersion)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-said +decoded)\n%s", diff)
	}
	if diff := cmp.Diff(in, e.toRecord(flexibleRecords)); diff != "" {
		t.Errorf("(-read +written again)\n%s", diff)
	}
}
