package logstore

import (
	"cmp"
	"log/slog"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// recallBytes limits how much of the log one search reads, because appends wait for it.
const recallBytes = 64 << 20

// recallEarlierBatches reads the log backwards if b may repeat a batch that a producer snapshot has left out; see
// producer.Recall. Few producers ever need that, so a start reads nothing for it. The caller holds l.writer.
func (l *Log) recallEarlierBatches(b batch.Batch, maxBytes int) error {
	l.mu.Lock()
	r := l.mu.producers.StartRecall(b)
	l.mu.Unlock()
	if r == nil {
		return nil
	}
	st, left := l.state.Load(), maxBytes
	for to, step := r.Below, int64(1); to > st.firstOffset() && left > 0; to, step = to-step, 2*step {
		var failed error
		err := st.forEachBatch(max(to-step, st.firstOffset()), to, true, func(stored batch.Batch, err error) bool {
			if failed = err; err == nil {
				r.See(stored)
				if stored.NextOffset() <= to { // A batch that ends later was counted in an earlier range.
					left -= stored.Size()
				}
			}
			return err == nil && left > 0
		})
		if err = cmp.Or(err, failed); err != nil {
			return l.wrapIOError("read", err)
		}
		l.mu.Lock()
		goOn := l.mu.producers.AddRecalled(r)
		l.mu.Unlock()
		if !goOn {
			return nil
		}
	}
	l.store.logger.Warn("a producer repeats a batch that was not found near the end of the log; it may store the records twice",
		slog.String("dir", l.Dir()), slog.Int64("producer_id", b.ProducerID()), slog.Int("sequence", int(b.BaseSequence())))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.producers.GiveUpRecall(r)
	return nil
}
