package coordinator

import (
	"context"
	crand "crypto/rand"
	"errors"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"time"
)

// DefaultQueueLimit is the default maximum number of queued requests for one coordinator partition.
// Each connection queues one request at a time, so it takes this many connections to fill the
// queue.
const DefaultQueueLimit = 16384

// Options configure a Runtime. Only NewShard is required.
type Options struct {
	// Name is the kind of coordinator in log lines and metrics: "group", "transaction".
	Name string
	// NewShard returns an empty shard for a partition. It is called for each load, from any
	// goroutine.
	NewShard func(partition int32) Shard
	// Deliver receives each outgoing message (Effects.Sends) of a Shard, with the Shard's partition
	// and leader epoch. It must not block or call the Runtime. It is required only if shards send
	// messages.
	Deliver func(partition, epoch int32, message any)
	// Logger defaults to slog.Default().
	Logger *slog.Logger
	// QueueLimit is the maximum number of queued inputs per shard. The default is DefaultQueueLimit.
	QueueLimit int
	// LoadLimit is how many shards may load at the same time. Default GOMAXPROCS.
	LoadLimit int
	// CommitTimeout is how long a reply may wait for the preceding records to be committed.
	// After the timeout the caller gets ErrNotCommitted. Default: no limit.
	CommitTimeout time.Duration
	// ShardMemory returns the bytes that each partition adds to the memory limit while this process leads it. See
	// MemoryUser. Default: no limit.
	ShardMemory func() int64
	// Now is the clock of the shards. Default time.Now. If it jumps forward, call FireDueTimers.
	Now func() time.Time
	// Seed is the seed of the shards' random number generators; 0 selects a secure random seed. Any
	// other value is insecure, because clients can then guess the member ids of groups.
	Seed uint64
	// Metrics of this runtime. Default: unregistered metrics.
	Metrics *Metrics
}

// Runtime runs one shard (state machine) for each coordinator partition that this process leads. Its
// methods may be called concurrently, but a Shard or a Log must not call them.
//
// At most one goroutine at a time handles the inputs of a shard. An idle shard has no goroutine, so a
// caller that submits an input to it handles that input itself. If more inputs arrive meanwhile, a
// new goroutine handles them and ends when the queue is empty.
type Runtime struct {
	opts   Options
	loads  chan struct{} // Holds one token per shard being loaded.
	memory memoryAccount

	mu struct {
		sync.Mutex
		closed bool
		// epochs holds the newest known leader epoch of each partition. BecomeLeader and
		// ResignLeadership use it to ignore calls with an outdated epoch.
		epochs map[int32]int32
		actors map[int32]*shardActor
	}
}

// New returns a runtime that leads no partition yet.
func New(opts Options) *Runtime {
	if opts.Logger == nil {
		opts.Logger = slog.Default()
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	if opts.QueueLimit <= 0 {
		opts.QueueLimit = DefaultQueueLimit
	}
	if opts.LoadLimit <= 0 {
		opts.LoadLimit = runtime.GOMAXPROCS(0)
	}
	if opts.Metrics == nil {
		opts.Metrics = NewMetrics(nil, opts.Name)
	}
	opts.Logger = opts.Logger.With(slog.String("coordinator", opts.Name))
	rt := &Runtime{opts: opts, loads: make(chan struct{}, opts.LoadLimit)}
	rt.memory.opts = &rt.opts
	rt.mu.epochs = make(map[int32]int32)
	rt.mu.actors = make(map[int32]*shardActor)
	return rt
}

// BecomeLeader makes this process the leader of a partition, starting at the given leader epoch. It
// loads the shard from log in the background; SubmitAndWait returns ErrLoading until loading is done.
// The call is ignored if the epoch is not newer than the last known epoch.
func (rt *Runtime) BecomeLeader(partition, epoch int32, log Log) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	if last, ok := rt.mu.epochs[partition]; rt.mu.closed || ok && epoch <= last {
		return
	}
	rt.mu.epochs[partition] = epoch
	old := rt.mu.actors[partition]
	if old != nil {
		old.stop(ErrNotCoordinator)
	}
	a := newShardActor(rt, partition, epoch, log)
	rt.mu.actors[partition] = a
	go a.waitForPreviousActorAndLoad(old)
}

// ResignLeadership ends this process's leadership of a partition. Waiting callers get
// ErrNotCoordinator. The call is ignored if the epoch is older than the last known epoch. A
// negative epoch means that the partition was deleted. A recreated partition may then start again
// at epoch 0.
func (rt *Runtime) ResignLeadership(partition, epoch int32) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	last, ok := rt.mu.epochs[partition]
	if epoch >= 0 && ok && epoch < last {
		return
	}
	rt.mu.epochs[partition] = epoch
	if epoch < 0 {
		delete(rt.mu.epochs, partition)
	}
	if a := rt.mu.actors[partition]; a != nil {
		a.stop(ErrNotCoordinator) // The actor stays in the map, so that the next BecomeLeader and Close can wait for it to exit.
	}
}

// SubmitAndWait passes an input to the shard of a partition and waits for the reply. The reply
// arrives only after all records that were written before it are committed (but see Reply.Immediate). If
// ctx ends first, the input may still take effect.
func (rt *Runtime) SubmitAndWait(ctx context.Context, partition int32, in any) (any, error) {
	rt.mu.Lock()
	a := rt.mu.actors[partition]
	closed := rt.mu.closed
	rt.mu.Unlock()
	switch {
	case closed:
		return nil, ErrUnavailable
	case a == nil:
		return nil, ErrNotCoordinator
	}
	answers, err := a.submitInput(in)
	if err != nil {
		return nil, err
	}
	return waitForReply(ctx, answers)
}

// SubmitToAllShards passes an input to every shard of this process and returns the replies, ordered
// by partition. It calls newInput once per shard. It skips the shards whose partition this process no
// longer leads. If a shard fails with any other error, including ErrLoading, SubmitToAllShards
// returns that error.
func (rt *Runtime) SubmitToAllShards(ctx context.Context, newInput func() any) ([]any, error) {
	var waits []<-chan replyOrError
	for _, a := range rt.sortedActors() {
		w, err := a.submitInput(newInput())
		switch {
		case errors.Is(err, ErrNotCoordinator):
		case err != nil:
			return nil, err
		default:
			waits = append(waits, w)
		}
	}
	var bodies []any
	for _, w := range waits {
		body, err := waitForReply(ctx, w)
		switch {
		case errors.Is(err, ErrNotCoordinator):
		case err != nil:
			return nil, err
		default:
			bodies = append(bodies, body)
		}
	}
	return bodies, nil
}

// QueryAvailableShards passes the same read-only input to every shard of this process. It returns the
// replies that arrive before ctx ends. unavailable counts the shards that did not reply because they
// are loading, offline or too slow.
func (rt *Runtime) QueryAvailableShards(ctx context.Context, in any) (replies []any, unavailable int) {
	var waits []<-chan replyOrError
	for _, a := range rt.sortedActors() {
		if w, err := a.submitInput(in); err == nil {
			waits = append(waits, w)
		} else if !errors.Is(err, ErrNotCoordinator) {
			unavailable++
		}
	}
	for _, w := range waits {
		limit := ctx
		if len(w) > 0 {
			limit = context.WithoutCancel(ctx) // This reply has arrived, so take it even if ctx has ended.
		}
		if body, err := waitForReply(limit, w); err == nil {
			replies = append(replies, body)
		} else if !errors.Is(err, ErrNotCoordinator) {
			unavailable++
		}
	}
	return replies, unavailable
}

// fireTimersRequest is the input that FireDueTimers submits to make a shardActor fire its due timers.
// The actor does not pass this input to Shard.Step.
type fireTimersRequest struct{}

// FireDueTimers fires the due timers of all shards, and returns when the shards have handled them.
func (rt *Runtime) FireDueTimers(ctx context.Context) error {
	for {
		if err := rt.WaitUntilLoaded(ctx); err != nil {
			return err
		}
		if _, err := rt.SubmitToAllShards(ctx, func() any { return fireTimersRequest{} }); !errors.Is(err, ErrLoading) {
			return err
		}
	}
}

// WaitUntilLoaded waits until no shard is loading, or until ctx ends.
func (rt *Runtime) WaitUntilLoaded(ctx context.Context) error {
	for _, a := range rt.sortedActors() {
		select {
		case <-a.loadDoneChan():
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Close stops the state machines (shards) of all partitions and waits until they have stopped.
// Callers that are waiting for a reply get ErrUnavailable. Close writes nothing to the logs.
func (rt *Runtime) Close() {
	rt.mu.Lock()
	rt.mu.closed = true
	rt.mu.Unlock()
	actors := rt.sortedActors()
	for _, a := range actors {
		a.stop(ErrUnavailable)
	}
	for _, a := range actors {
		<-a.done
	}
}

// sortedActors returns the actors that run this coordinator's partitions, ordered by partition
// number.
func (rt *Runtime) sortedActors() []*shardActor {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	actors := make([]*shardActor, 0, len(rt.mu.actors))
	for _, a := range rt.mu.actors {
		actors = append(actors, a)
	}
	slices.SortFunc(actors, func(x, y *shardActor) int { return int(x.partition) - int(y.partition) })
	return actors
}

// newRand returns a shard's source of randomness. It uses ChaCha8 because member ids come
// from it, and a client that guesses a member id can act as that member.
func (rt *Runtime) newRand(partition, epoch int32) *rand.Rand {
	if rt.opts.Seed != 0 {
		return rand.New(rand.NewPCG(rt.opts.Seed, uint64(partition)<<32|uint64(epoch)))
	}
	var seed [32]byte
	crand.Read(seed[:]) // Never fails.
	return rand.New(rand.NewChaCha8(seed))
}

// replyOrError is the reply or the error that a waiting caller receives.
type replyOrError struct {
	body any
	err  error
}

func waitForReply(ctx context.Context, answers <-chan replyOrError) (any, error) {
	select {
	case a := <-answers:
		return a.body, a.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
