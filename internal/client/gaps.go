package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/units"
)

// Gap is a range of offsets that a consumer has skipped, because its position was before the start of the log.
type Gap struct {
	TopicPartition

	From, End int64
}

// String returns a warning. Its count is an upper bound, because some offsets have no record.
func (g Gap) String() string {
	return fmt.Sprintf("warning: skipped up to %s in partition %d of %s, at offsets %d to %d, because offset %[4]d was deleted before it was read",
		units.Count(g.End-g.From, "record"), g.Partition, g.Topic, g.From, g.End-1)
}

// gapLookupTimeout limits the request for the end of a gap. It also delays the exit after an interrupt.
const gapLookupTimeout = 2 * time.Second

// GapWatch finds the gaps of one consumer. franz-go goes on after OFFSET_OUT_OF_RANGE, and tells only its logger. So pass
// the watch to kgo.WithLogger. The records do not show a gap, because compaction and transactions also leave offsets out.
//
// The zero value is ready. Any goroutine may use it.
type GapWatch struct {
	mu struct {
		sync.Mutex

		refused map[TopicPartition]refusedOffset // The gaps whose end is not known yet.
		ends    map[TopicPartition]int64         // The end of the last gap that was added.
		found   []Gap
	}
}

// refusedOffset is an offset for which a broker has answered OFFSET_OUT_OF_RANGE.
type refusedOffset struct {
	offset int64
	// isFirst is true before the first record. The client then obeys kgo.ConsumeResetOffset, and otherwise goes to the start of the log.
	isFirst bool
}

// Level implements kgo.Logger.
func (*GapWatch) Level() kgo.LogLevel { return kgo.LogLevelInfo }

// Log implements kgo.Logger.
func (w *GapWatch) Log(_ kgo.LogLevel, message string, fields ...any) {
	if !strings.HasPrefix(message, "received OFFSET_OUT_OF_RANGE") {
		return
	}
	p, offset := TopicPartition{logField[string](fields, "topic"), logField[int32](fields, "partition")}, logField[int64](fields, "prior_offset")
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.refused == nil {
		w.mu.refused = map[TopicPartition]refusedOffset{}
	}
	if earlier, ok := w.mu.refused[p]; !ok || offset < earlier.offset {
		w.mu.refused[p] = refusedOffset{offset, strings.Contains(message, "before consuming")}
	}
}

// logField returns a field of a log line of franz-go, or the zero value.
func logField[T any](fields []any, name string) (value T) {
	for pair := range slices.Chunk(fields, 2) {
		if pair[0] == name {
			value, _ = pair[len(pair)-1].(T)
		}
	}
	return value
}

// Add adds a gap that the caller has found itself. It ignores an empty gap, and the offsets of earlier gaps.
func (w *GapWatch) Add(g Gap) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.ends == nil {
		w.mu.ends = map[TopicPartition]int64{}
	}
	if g.From = max(g.From, w.mu.ends[g.TopicPartition]); g.From < g.End {
		w.mu.found, w.mu.ends[g.TopicPartition] = append(w.mu.found, g), g.End
	}
}

// Take returns each gap once. Call it with the result of each poll, also of one that was interrupted.
func (w *GapWatch) Take(ctx context.Context, cl *kgo.Client, polled kgo.Fetches) []Gap {
	w.mu.Lock()
	refused := maps.Clone(w.mu.refused)
	w.mu.Unlock()
	for p, from := range refused {
		if end, ok := findGapEnd(ctx, cl, polled, p, from); ok {
			w.mu.Lock()
			delete(w.mu.refused, p)
			w.mu.Unlock()
			w.Add(Gap{p, from.offset, end})
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	found := w.mu.found
	w.mu.found = nil
	return found
}

// findGapEnd returns the offset at which a consumer goes on after the broker has refused an offset.
func findGapEnd(ctx context.Context, cl *kgo.Client, polled kgo.Fetches, p TopicPartition, from refusedOffset) (end int64, ok bool) {
	for r := range polled.RecordsAll() {
		if r.Topic == p.Topic && r.Partition == p.Partition {
			return r.Offset, r.Offset >= from.offset // Otherwise the refusal belongs to the next poll, because the client fetches ahead.
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), gapLookupTimeout)
	defer cancel()
	timestamp := int64(Earliest)
	if reset, _ := cl.OptValue(kgo.ConsumeResetOffset).(kgo.Offset); from.isFirst && reset.EpochOffset().Offset == Latest {
		timestamp = Latest
	}
	end, ok = Wrap(cl, gapLookupTimeout).lookUpOffsets(ctx, []TopicPartition{p}, timestamp)[p]
	return end, ok
}
