package client

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func TestOffsetsOfRecordsAscendWithinTheirBatch(t *testing.T) {
	builder := batch.NewBuilder(batch.DefaultHeaderFields(10, 0))
	for range 5 {
		builder.Append(1, nil, nil)
	}
	compacted, err := builder.Build().FilterRecords(func(index int32) bool { return index%2 == 0 }, batch.NoTimestamp)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range [][2][]int64{{{10, 12, 14}, {10, 12, 14}}, {{10, 10, 10}, {10, 11, 12}}, {{80, 81, 3}, {12, 13, 14}}} {
		correct := FetchedBatch{Batch: compacted}.NewOffsetCorrector()
		if got := []int64{correct(c[0][0]), correct(c[0][1]), correct(c[0][2])}; !slices.Equal(got, c[1]) {
			t.Errorf("%v become %v, want %v", c[0], got, c[1])
		}
	}
}

func TestSalvagedMarkerDoesNotHideALostRecord(t *testing.T) {
	offsets := func(from, to uint64) []byte {
		return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, from), to)
	}
	marker := FetchedBatch{Batch: batch.NewEndTxnMarker(batch.DefaultHeaderFields(3, 0), false, 0, 0)}
	var got kmsg.FetchResponseTopicPartition
	got.UnknownTags.Set(tagged.Losses, offsets(3, 4))
	if end := LostBefore(&got, 3, marker); end != 3 {
		t.Errorf("a marker that is known has a gap up to %d", end)
	}
	got.UnknownTags.Set(tagged.Losses, offsets(1, 4))
	if end := LostBefore(&got, 3, marker); end != 4 {
		t.Errorf("a marker that may stand in the place of a record has a gap up to %d", end)
	}
}
