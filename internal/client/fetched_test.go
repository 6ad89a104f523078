package client

import (
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/protocol/batch"
)

func TestOffsetsOfRecordsAscendWithinTheirBatch(t *testing.T) {
	builder := batch.NewBuilder(batch.DefaultHeaderFields(10, 0))
	for range 5 {
		builder.Append(1, nil, nil)
	}
	thinned, err := builder.Build().FilterRecords(func(index int32) bool { return index%2 == 0 }, batch.NoTimestamp)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range [][2][]int64{{{10, 12, 14}, {10, 12, 14}}, {{10, 10, 10}, {10, 11, 12}}, {{80, 81, 3}, {12, 13, 14}}} {
		correct := FetchedBatch{Batch: thinned}.NewOffsetCorrector()
		if got := []int64{correct(c[0][0]), correct(c[0][1]), correct(c[0][2])}; !slices.Equal(got, c[1]) {
			t.Errorf("%v become %v, want %v", c[0], got, c[1])
		}
	}
}
