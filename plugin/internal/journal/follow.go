package journal

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// pollInterval is how far Follower.Newest may lag while the topic can be read.
	pollInterval = time.Second
	// maxAbsence is how long a node may be out of touch and still go on where it was. Later, compaction may have
	// removed tombstones that it has not seen. delete.retention.ms is a day by default.
	maxAbsence = time.Hour
	// warnAfter is longer than the election of a new leader.
	warnAfter = 15 * time.Second
)

// Machine builds the state S of a journal from its records. The Follower calls it, one call at a time.
type Machine[S any] interface {
	// Apply takes a committed record. Its bytes stay valid only during the call.
	Apply(offset, timestampMillis int64, r *batch.Record)
	// Notice tells of something else than a record.
	Notice(Event)
	// Publish returns the state after a round that has reached the end. Nobody may change the result.
	Publish() S
}

// Event is what a Follower tells its Machine besides records.
type Event struct {
	Kind   EventKind
	Offset int64
	Err    error
}

// EventKind says what has happened.
type EventKind int

// After Deleted, Diverged and Absent, the Machine must forget its records, because the topic is read from its start.
const (
	Started     EventKind = iota // The goroutine is about to begin.
	Deleted                      // The topic is gone, or is another one of the same name.
	Diverged                     // The topic has lost records. It had been read up to Offset.
	Absent                       // This node was out of touch for so long that it may have missed tombstones.
	Trimmed                      // The records before Offset were deleted before this node read them.
	Corrupt                      // The batch that ends with Offset has records that cannot be read, because of Err.
	Failed                       // A round has failed with Err.
	Unavailable                  // Rounds have failed for longer than an election takes. It comes once for each outage.
)

// View is the state after the committed records below the offset End. It is immutable.
type View[S any] struct {
	Partition

	State S
	End   int64
}

// A round reads the topic up to a high watermark that it has asked for after its callers began to wait.
type round[S any] struct {
	done chan struct{}
	view *View[S]
	err  error
}

// Follower reads the topic. Any goroutine may call its methods.
type Follower[S any] struct {
	life    context.Context
	topic   *Topic
	machine Machine[S]
	newest  atomic.Pointer[View[S]]
	wake    chan struct{}
	loop    sync.WaitGroup

	mu struct {
		sync.Mutex

		started bool
		next    *round[S] // Nil if nobody waits.
	}
}

// NewFollower returns a Follower that works until life ends. It has no goroutine before Start or CatchUp.
func NewFollower[S any](life context.Context, t *Topic, m Machine[S]) *Follower[S] {
	return &Follower[S]{life: life, topic: t, machine: m, wake: make(chan struct{}, 1)}
}

// Newest returns the result of the last round that has succeeded, or nil before the first. It may be old.
func (f *Follower[S]) Newest() *View[S] { return f.newest.Load() }

// Start starts the goroutine, unless it runs or life has ended.
func (f *Follower[S]) Start() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.mu.started && f.life.Err() == nil {
		f.mu.started = true
		f.machine.Notice(Event{Kind: Started})
		f.loop.Go(f.run)
	}
}

// Wait waits for the goroutine. The context life must have ended.
func (f *Follower[S]) Wait() {
	f.mu.Lock() // After this, Start sees that life has ended.
	f.mu.started = true
	f.mu.Unlock()
	f.loop.Wait()
}

// CatchUp returns a view that has every record that was committed before the call. It tries once. A leader
// that is cut off can make the view old; Topic.ConfirmLeader excludes that.
func (f *Follower[S]) CatchUp(ctx context.Context) (*View[S], error) {
	f.Start()
	f.mu.Lock()
	if f.mu.next == nil {
		f.mu.next = &round[S]{done: make(chan struct{})}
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
		return nil, f.topic.refuse(Refusal{Reason: Stopping})
	case <-ctx.Done():
		return nil, errors.New("it was not read to its end in time")
	}
}

func (f *Follower[S]) run() {
	r := reader[S]{topic: f.topic, machine: f.machine, lastEpoch: -1, succeededAt: time.Now()}
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	for warned := false; ; {
		f.mu.Lock()
		waiting := f.mu.next
		f.mu.next = nil
		f.mu.Unlock()

		err := r.readToEnd(f.life, waiting != nil)
		if err == nil {
			f.newest.Store(&View[S]{Partition: r.Partition, State: f.machine.Publish(), End: r.end})
			warned = false
		} else {
			f.machine.Notice(Event{Kind: Failed, Err: err})
			if !warned && time.Since(r.succeededAt) > warnAfter {
				warned = true
				f.machine.Notice(Event{Kind: Unavailable, Err: err})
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
type reader[S any] struct {
	Partition

	topic       *Topic
	machine     Machine[S]
	end         int64
	lastEpoch   int32 // Of the batch before end.
	succeededAt time.Time
}

// readToEnd reads up to the leader's high watermark. If exact is false, it believes the local metadata that
// there is no topic.
func (r *reader[S]) readToEnd(ctx context.Context, exact bool) error {
	p, err := r.topic.locate(ctx)
	if err != nil {
		return err
	}
	if !p.Exists && (exact || r.Exists) {
		// Another node may have created the topic and written to it before this broker has heard of it.
		if err := r.topic.create(ctx, true); err != nil {
			return err
		}
	}
	switch {
	case r.Exists && (!p.Exists || p.TopicID != r.TopicID):
		r.restart(Deleted)
		r.Partition = Partition{}
	case p.Epoch < r.Epoch:
		return errors.New("the metadata names an earlier leader")
	case time.Since(r.succeededAt) > maxAbsence:
		r.restart(Absent)
		r.succeededAt = time.Now()
	}
	if p.Exists {
		err = r.readFromLeader(ctx, p)
	}
	if errors.Is(err, errDiverged) {
		r.restart(Diverged)
		err = r.readFromLeader(ctx, p)
	}
	if err == nil {
		r.succeededAt = time.Now()
	}
	return err
}

func (r *reader[S]) restart(why EventKind) {
	r.machine.Notice(Event{Kind: why, Offset: r.end})
	r.end, r.lastEpoch = 0, -1
}

func (r *reader[S]) readFromLeader(ctx context.Context, p Partition) error {
	hw, err := r.topic.listOffset(ctx, p, latestOffset)
	if err != nil {
		return err
	}
	// A new leader gets a fetch even without new records, which shows whether it has the old ones.
	for mustFetch := !r.Exists || p.Epoch != r.Epoch || hw < r.end; mustFetch || r.end < hw; mustFetch = false {
		before := r.end
		batches, err := r.topic.fetch(ctx, p, r.end, r.lastEpoch)
		if errors.Is(err, kerr.OffsetOutOfRange) {
			err = r.skipToLogStart(ctx, p)
		}
		if err != nil {
			return err
		}
		r.Partition = p
		for _, b := range batches {
			r.apply(b)
		}
		if r.end == before && r.end != hw {
			return fmt.Errorf("the leader has the high watermark %d, and no records at offset %d", hw, r.end)
		}
	}
	r.Partition = p
	return nil
}

func (r *reader[S]) skipToLogStart(ctx context.Context, p Partition) error {
	start, err := r.topic.listOffset(ctx, p, earliestOffset)
	if err != nil {
		return err
	}
	if start <= r.end {
		return errDiverged
	}
	r.machine.Notice(Event{Kind: Trimmed, Offset: start})
	r.end, r.lastEpoch = start, -1
	return nil
}

func (r *reader[S]) apply(b batch.Batch) {
	if b.NextOffset() <= r.end {
		return
	}
	if !b.IsControl() {
		it := b.Records(config.JournalBatchBytes)
		defer it.Close()
		for it.Next() {
			if it.Offset() >= r.end {
				r.machine.Apply(it.Offset(), it.Timestamp(), it.Record())
			}
		}
		if err := it.Err(); err != nil {
			r.machine.Notice(Event{Kind: Corrupt, Offset: b.LastOffset(), Err: err})
		}
	}
	r.end, r.lastEpoch = b.NextOffset(), b.LeaderEpoch()
}
