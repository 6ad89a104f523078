package registry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/service/registry/record"
	"github.com/moldau-broker/moldau/internal/service/registry/state"
	"github.com/moldau-broker/moldau/protocol/batch"
)

const (
	// pollInterval is how long a node may still serve an id that another node has deleted. Every other
	// answer begins with a round of its own.
	pollInterval = time.Second
	// maxAbsence is how long a node may be out of touch and still go on where it was. Later, compaction may have
	// removed tombstones that it has not seen. delete.retention.ms is a day by default.
	maxAbsence = time.Hour
	// warnAfter is longer than the election of a new leader.
	warnAfter = 15 * time.Second
	// maxSkipLines limits the log lines about skipped records. The metric counts them all.
	maxSkipLines = 20
)

// view is the state of the registry after the committed records below the offset end. It is immutable.
type view struct {
	*state.Image
	partition

	end int64
}

// A round reads the topic up to a high watermark that it has asked for after its callers began to wait.
type round struct {
	done chan struct{}
	view *view
	err  error
}

// follower reads the topic. Any goroutine may call its methods.
type follower struct {
	life    context.Context
	topic   *topic
	metrics *metrics
	newest  atomic.Pointer[view] // Nil until the first round has succeeded.
	wake    chan struct{}
	first   *state.Image
	loop    sync.WaitGroup

	mu struct {
		sync.Mutex

		started bool
		next    *round // Nil if nobody waits.
	}
}

func newFollower(life context.Context, t *topic, empty *state.Image, m *metrics) *follower {
	return &follower{life: life, topic: t, metrics: m, first: empty, wake: make(chan struct{}, 1)}
}

// start starts the goroutine, unless it runs or the registry is closed.
func (f *follower) start() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.mu.started && f.life.Err() == nil {
		f.mu.started = true
		f.metrics.register(f.topic.node.Metrics)
		f.loop.Go(f.run)
	}
}

// wait waits for the goroutine. The context life must have ended.
func (f *follower) wait() {
	f.mu.Lock() // After this, start sees that life has ended.
	f.mu.started = true
	f.mu.Unlock()
	f.loop.Wait()
}

var errStopping = state.Errorf(state.StoreFailed, "This node is stopping. Ask another one.")

// catchUp returns a view that has every record that was committed before the call. It tries once.
func (f *follower) catchUp(ctx context.Context) (*view, error) {
	f.start()
	f.mu.Lock()
	if f.mu.next == nil {
		f.mu.next = &round{done: make(chan struct{})}
	}
	r := f.mu.next
	f.mu.Unlock()
	select {
	case f.wake <- struct{}{}:
	default:
	}
	select {
	case <-r.done:
		return r.view, r.err
	case <-f.life.Done():
		return nil, errStopping
	case <-ctx.Done():
		return nil, errors.New("it was not read to its end in time")
	}
}

func (f *follower) run() {
	log := f.topic.node.Logger.With(slog.String("topic", f.topic.name))
	r := reader{topic: f.topic, metrics: f.metrics, log: log, view: view{Image: f.first}, lastEpoch: -1, succeededAt: time.Now()}
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	for warned := false; ; {
		f.mu.Lock()
		waiting := f.mu.next
		f.mu.next = nil
		f.mu.Unlock()

		err := r.readToEnd(f.life, waiting != nil)
		if err == nil {
			v := r.view
			v.Image = v.Clone()
			f.newest.Store(&v)
			f.metrics.versions.Set(float64(v.VersionCount()))
			f.metrics.current.Set(1)
			warned = false
		} else {
			f.metrics.current.Set(0)
			if !warned && time.Since(r.succeededAt) > warnAfter {
				warned = true
				log.Warn("the schema registry cannot read its topic, and serves only the schemas that it knows", slog.Any("err", err))
			}
		}
		if waiting != nil {
			waiting.view, waiting.err = f.newest.Load(), err
			close(waiting.done)
		}
		select {
		case <-f.wake:
		case <-poll.C:
		case <-f.life.Done():
			return
		}
	}
}

// reader is the state of the follower's goroutine.
type reader struct {
	topic   *topic
	metrics *metrics
	log     *slog.Logger

	view              // Its image changes.
	lastEpoch   int32 // Of the batch before end.
	succeededAt time.Time
	skipLines   int
}

// readToEnd reads up to the leader's high watermark. If exact is false, it believes the local metadata that
// there is no topic.
func (r *reader) readToEnd(ctx context.Context, exact bool) error {
	p, err := r.topic.locate(ctx)
	if err != nil {
		return err
	}
	if !p.exists && (exact || r.exists) {
		// Another node may have created the topic and given an id before this broker has heard of it.
		if err := r.topic.create(ctx, true); err != nil {
			return err
		}
	}
	switch {
	case r.exists && (!p.exists || p.topicID != r.topicID):
		r.log.Warn("the topic of the schema registry was deleted, and all schemas with it")
		r.restart(false)
		r.partition = partition{}
	case p.epoch < r.epoch:
		return errors.New("the metadata names an earlier leader")
	case time.Since(r.succeededAt) > maxAbsence:
		r.restart(true)
		r.succeededAt = time.Now()
	}
	if p.exists {
		err = r.readFromLeader(ctx, p)
	}
	if errors.Is(err, errDiverged) {
		r.log.Error("the topic of the schema registry has lost records; register the lost schemas again with their ids, in the mode IMPORT",
			slog.Int64("was_read_to", r.end), runbook.SchemasLost.Attr())
		r.restart(true)
		err = r.readFromLeader(ctx, p)
	}
	if err == nil {
		r.succeededAt = time.Now()
	}
	return err
}

func (r *reader) restart(keepIDs bool) { r.Image, r.end, r.lastEpoch = r.Emptied(keepIDs), 0, -1 }

func (r *reader) readFromLeader(ctx context.Context, p partition) error {
	hw, err := r.topic.listOffset(ctx, p, p.leader, asConsumer, latestOffset)
	if err != nil {
		return err
	}
	// A new leader gets a fetch even without new records, which shows whether it has the old ones.
	for mustFetch := !r.exists || p.epoch != r.epoch || hw < r.end; mustFetch || r.end < hw; mustFetch = false {
		before := r.end
		batches, err := r.topic.fetch(ctx, p, r.end, r.lastEpoch)
		if errors.Is(err, kerr.OffsetOutOfRange) {
			err = r.skipToLogStart(ctx, p)
		}
		if err != nil {
			return err
		}
		r.partition = p
		for _, b := range batches {
			r.apply(b)
		}
		if r.end == before && r.end != hw {
			return fmt.Errorf("the leader has the high watermark %d, and no records at offset %d", hw, r.end)
		}
	}
	r.partition = p
	return nil
}

func (r *reader) skipToLogStart(ctx context.Context, p partition) error {
	start, err := r.topic.listOffset(ctx, p, p.leader, asConsumer, earliestOffset)
	if err != nil {
		return err
	}
	if start <= r.end {
		return errDiverged
	}
	r.log.Warn("the first records of the topic of the schema registry were deleted; schemas are missing unless compaction did that",
		slog.Int64("log_start", start))
	r.end, r.lastEpoch = start, -1
	return nil
}

func (r *reader) apply(b batch.Batch) {
	if b.NextOffset() <= r.end {
		return
	}
	if !b.IsControl() {
		it := b.Records(maxBatchBytes)
		defer it.Close()
		for it.Next() {
			if it.Offset() >= r.end {
				r.noteSkipped(it.Offset(), r.Apply(recordOf(it.Record()), it.Timestamp()))
			}
		}
		r.noteSkipped(b.LastOffset(), it.Err())
	}
	r.end, r.lastEpoch = b.NextOffset(), b.LeaderEpoch()
}

func recordOf(in *batch.Record) record.Record {
	r := record.Record{Key: in.Key, Value: in.Value}
	for _, h := range in.Headers {
		switch string(h.Key) {
		case record.UserHeader:
			r.User = string(h.Value)
		case record.ForeignHeader:
			r.HasForeignText = true
		}
	}
	return r
}

func (r *reader) noteSkipped(offset int64, why error) {
	if why == nil {
		return
	}
	reason, level := "damaged", slog.LevelError
	if errors.Is(why, state.ErrUnknownType) {
		reason, level = "unknown_type", slog.LevelWarn
	}
	r.metrics.skipped.WithLabelValues(reason).Inc()
	if r.skipLines++; r.skipLines <= maxSkipLines {
		r.log.LogAttrs(context.Background(), level, "the schema registry skipped a record; `moldau consume` shows it",
			slog.Int64("offset", offset), slog.Any("err", why), runbook.SchemasLost.Attr())
	}
}
