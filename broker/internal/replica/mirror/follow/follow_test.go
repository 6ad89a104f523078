package follow

import (
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/tagged/mirrorstate"
)

// broker/internal/tests/mirrortest has the cases, on whole brokers.

func newBatch(base int64) batch.Batch {
	b := batch.NewBuilder(batch.DefaultHeaderFields(base, 0))
	b.Append(1000, []byte("k"), []byte("v"))
	return b.Build()
}

// FuzzAnswer checks that whatever a source sends after the anchor, the log gets only valid batches that continue it.
func FuzzAnswer(f *testing.F) {
	f.Add(int64(2), []byte(newBatch(1)))
	f.Add(int64(9), []byte(slices.Concat(newBatch(3), newBatch(8))))
	f.Add(int64(9), []byte(slices.Concat(newBatch(1), newBatch(1))))
	f.Fuzz(func(t *testing.T, highWatermark int64, records []byte) {
		now, p, log := time.Unix(1, 0), New(false), Log{End: 1, HighWatermark: 1, Last: newBatch(0)}
		p.Connect(true)
		p.SetHistory(now, log, mirrorstate.History{Cleanup: mirrorstate.Compacted, DeleteRetention: time.Hour, GapsBelow: maxOffset})
		rest := p.OnResponse(now, log, Response{Sent: now, HighWatermark: highWatermark, Records: slices.Concat(newBatch(0), records)}).Append
		for next := log.End; len(rest) > 0; {
			b, after, err := parseBatch(rest)
			if err != nil || b.BaseOffset() != next || b.ProducerID() >= 0 && !batch.IsMirroredProducer(b.ProducerID()) {
				t.Fatalf("at offset %d the log gets %x: %v", next, rest, err)
			}
			rest, next = after, b.NextOffset()
		}
	})
}
