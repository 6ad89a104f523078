package coordtest

import (
	"os"
	"testing"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// ForEachBatchInSegmentFile calls f for each batch of a segment file that Apache Kafka wrote.
func ForEachBatchInSegmentFile(t *testing.T, path string, f func(batch.Batch)) {
	t.Helper()
	rest, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for len(rest) > 0 {
		var b batch.Batch
		if b, rest, err = batch.ParseFirstBatch(rest); err != nil {
			t.Fatal(err)
		}
		f(b)
	}
}
