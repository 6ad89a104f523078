package registry

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/service/registry/record"
	"github.com/moldau-broker/moldau/internal/service/registry/state"
	"github.com/moldau-broker/moldau/protocol/batch"
)

const (
	// checkLifetime is how long the checks before a write count. Confluent's registry needs longer from
	// joining its group to its first write.
	checkLifetime = time.Second
	// maxPause bounds the waits between tries, and the gap that a busy node leaves for the others.
	maxPause = 100 * time.Millisecond
)

// A decision turns a request into the records that it needs. It may be called for several images.
type decision func(*state.Image) ([]record.Record, error)

// writer appends to the topic. Any goroutine may call write.
//
// Only the condition of the append makes a write safe. The turn merely keeps the writers of one node from
// spoiling each other's conditions, and serves them in order.
type writer struct {
	topic    *topic
	follower *follower
	metrics  *metrics
	queued   atomic.Int32
	turn     chan struct{} // Holds a value while a write is under way. It guards the fields below.

	checkedAt time.Time
	warned    bool      // About the topic's settings.
	probed    partition // Its leader has the conditional append.
	rand      *rand.Rand
}

// write commits the records of a decision. It decides again whenever another write has come first, so the last
// call of decide is the one that counts. The follower must have caught up since the request arrived.
func (w *writer) write(ctx context.Context, decide decision) error {
	w.queued.Add(1)
	select {
	case w.turn <- struct{}{}:
		w.queued.Add(-1)
		defer func() { <-w.turn }()
	case <-ctx.Done():
		w.queued.Add(-1)
		return state.Errorf(state.TimedOut, "The write has waited too long for earlier writes. Nothing was changed.")
	}
	for {
		began := time.Now()
		v, err := w.prepare(ctx)
		if err != nil {
			return w.topic.explain(state.TimedOut, "Nothing was changed", err)
		}
		records, err := decide(v.Image)
		if err != nil || len(records) == 0 {
			return err
		}
		switch err := w.commit(ctx, v, records); {
		case errors.Is(err, errConflict):
			w.metrics.conflicts.Inc()
		case err != nil:
			return w.topic.explain(state.TimedOut, "The change may still take effect, so send the request again", err)
		default:
			if len(v.isr) > 1 && w.queued.Load() > 0 {
				w.leaveGap(ctx, time.Since(began))
			}
			return nil
		}
	}
}

// leaveGap lets other nodes write. The node that has written last knows the end of the log first, so it would
// win each race for as long as it has requests.
func (w *writer) leaveGap(ctx context.Context, took time.Duration) {
	if w.rand == nil {
		w.rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	_ = retry.Sleep(ctx, time.Duration(w.rand.Int64N(int64(min(took, maxPause))+1)))
}

// prepare returns the newest view, after it has made sure that there is a topic that may be written.
func (w *writer) prepare(ctx context.Context) (*view, error) {
	v, first := w.follower.newest.Load(), true
	err := untilAnswer(ctx, func() error {
		if !v.exists {
			if err := w.topic.create(ctx, false); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
				return err
			}
		}
		if !v.exists || !first {
			newer, err := w.follower.catchUp(ctx)
			if err != nil {
				return err
			}
			v = newer
		}
		if first = false; !v.exists {
			return errors.New("it does not exist yet")
		}
		return w.checkWritable(ctx, v)
	})
	return v, err
}

func (w *writer) checkWritable(ctx context.Context, v *view) error {
	if time.Since(w.checkedAt) > checkLifetime {
		missing, err := w.topic.checkSettings(ctx, v.partition)
		if err != nil {
			return err
		}
		if len(missing) > 0 && !w.warned {
			w.warned = true
			w.topic.node.Logger.Warn("the settings of the schema registry's topic let a fault lose schemas, whose ids would then be given again",
				slog.String("run", "moldau configs alter --topic "+w.topic.name+" --set "+strings.Join(missing, " --set ")))
		}
		if err := w.topic.checkNoOtherRegistry(ctx); err != nil {
			return err
		}
		w.checkedAt = time.Now()
	}
	if !w.topic.node.IsExternal || w.probed.exists && w.probed.topicID == v.topicID && w.probed.epoch == v.epoch {
		return nil
	}
	// Apache Kafka refuses a batch with a condition, but another broker might ignore the condition. So send
	// a record without meaning, with a condition that cannot be true.
	noop := newBatch([]record.Record{record.New(record.Key{Type: record.TypeNoop}, nil)})
	switch err := w.topic.appendAt(ctx, v.partition, batch.MaxConditionOffset, noop); {
	case err == nil:
		return w.topic.newNoConditionError(v.partition)
	case !errors.Is(err, errConflict):
		return err
	}
	w.probed = v.partition
	return nil
}

// commit appends records at the end of a view. It returns errConflict if another batch was committed there.
//
// Only one batch can ever be committed at that offset. So it is safe to send ours again until some batch is, and
// after a lost response the log tells which one it was.
func (w *writer) commit(ctx context.Context, v *view, records []record.Record) error {
	b, p := newBatch(records), v.partition
	var maybeAppended, conflict bool
	err := untilAnswer(ctx, func() error {
		appendErr := w.topic.appendAt(ctx, p, v.end, b)
		if isFinal(appendErr) {
			return appendErr
		}
		newer, err := w.follower.catchUp(ctx)
		if appendErr == nil {
			return nil // It is committed, whether or not this node has read it yet.
		}
		maybeAppended = maybeAppended || !errors.Is(appendErr, errConflict)
		switch {
		case err != nil:
			return err
		case newer.topicID != v.topicID || newer.end < v.end:
			conflict = true
		case newer.end == v.end:
			p = newer.partition
			return appendErr
		case maybeAppended:
			ours, err := w.isAt(ctx, newer.partition, v.end, records)
			conflict = !ours
			return err
		default:
			conflict = true
		}
		return nil
	})
	switch {
	case errors.Is(err, errConflict):
		return errors.New("another write is not committed yet")
	case err == nil && conflict:
		return errConflict
	}
	return err
}

// isAt reports whether the batch at a committed offset has these records. If another node has written the very
// same ones, it has decided the same request in the same way.
func (w *writer) isAt(ctx context.Context, p partition, offset int64, records []record.Record) (bool, error) {
	batches, err := w.topic.fetch(ctx, p, offset, -1)
	if err != nil {
		return false, err
	}
	if len(batches) == 0 {
		return false, errors.New("the leader has no committed records there yet")
	}
	b := batches[0]
	if b.BaseOffset() != offset || int(b.RecordCount()) != len(records) {
		return false, nil
	}
	it := b.Records(maxBatchBytes)
	defer it.Close()
	for _, r := range records {
		if !it.Next() || !bytes.Equal(it.Record().Key, r.Key) || !bytes.Equal(it.Record().Value, r.Value) {
			return false, nil
		}
	}
	return true, nil
}

func newBatch(records []record.Record) batch.Batch {
	b, now := batch.NewBuilder(batch.DefaultHeaderFields(0, batch.NoLeaderEpoch)), time.Now().UnixMilli()
	for _, r := range records {
		var headers []batch.RecordHeader
		if r.User != "" {
			headers = append(headers, batch.RecordHeader{Key: []byte(record.UserHeader), Value: []byte(r.User)})
		}
		if r.HasForeignText {
			headers = append(headers, batch.RecordHeader{Key: []byte(record.ForeignHeader)})
		}
		b.Append(now, r.Key, r.Value, headers...)
	}
	return b.Build()
}
