package coordtest

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// ForEachBatchInSegmentFile calls f for each batch of a segment file that Apache Kafka wrote.
func ForEachBatchInSegmentFile(t *testing.T, path string, f func(batch.Batch)) {
	t.Helper()
	for rest := formattest.ReadFile(t, path); len(rest) > 0; {
		b, next, err := batch.ParseFirstBatch(rest)
		if err != nil {
			t.Fatal(err)
		}
		rest = next
		f(b)
	}
}
