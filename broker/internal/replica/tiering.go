package replica

import (
	"context"
	"io"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/throttle"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/logstore/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote"
)

// TieringOptions configure Tiering. Only Store is required.
type TieringOptions struct {
	Store  objectstore.Store
	Logger *slog.Logger
	// Generation returns how often the cluster was restored. Default: 0.
	Generation func() int32
	// ReadOnly reports whether the broker must change nothing in the bucket. Default: false.
	ReadOnly func() bool
	// Importing reports whether the cluster has Apache Kafka's tiered storage, whose records an import must have put
	// into the bucket. Default: false.
	Importing func() bool
	// MinDeleteDelay returns the least time by which objects outlive their records. Default: 0.
	MinDeleteDelay func() time.Duration
	// Seed makes the names of objects repeatable. Each process needs its own.
	Seed uint64
	// StartLoad and Now are those of remote.CacheOptions. Default: a goroutine, and the real clock.
	StartLoad func(load func(context.Context))
	Now       func() time.Time
}

// TieringLimits are the settings of Tiering that can change at run time.
type TieringLimits struct {
	CacheBytes int64 // moldau.remote.cache.bytes.
	// Loads is remote.log.reader.threads, Uploads is remote.log.manager.copier.thread.pool.size, and Chores is
	// remote.log.manager.expiration.thread.pool.size: how many calls of each kind run at once.
	Loads, Uploads, Chores int
	// CopyRate and FetchRate are remote.log.manager.copy.max.bytes.per.second and its twin for fetches.
	CopyRate, FetchRate int64
	// SkipUploaded is follower.fetch.last.tiered.offset.enable (KIP-1023).
	SkipUploaded bool
}

// Tiering is what the tiered partitions of a broker share: the store, the cache and the limits. A broker without
// moldau.remote.url has none. Any goroutine may use it.
//
// tieredread.go has the reads, tieredlead.go the leader's part, tieredfollow.go the follower's, and tieredloop.go the
// goroutines that drive the last two.
type Tiering struct {
	opt   TieringOptions
	store *meteredStore
	cache *remote.Cache

	uploads, chores limitedSlots
	skipUploaded    atomic.Bool
	news            chan struct{} // Wakes RunTiering before its next second.
	lasting         atomic.Pointer[[]LastingStall]
	readFailure     atomic.Pointer[error]
	writers         atomic.Uint64 // Counts the writers, to give each its own random numbers.

	lifetime context.Context // Of the loads.
	stop     context.CancelFunc
	running  sync.WaitGroup
}

// NewTiering returns a Tiering. It starts nothing and makes no request. Call SetLimits before it is used.
func NewTiering(o TieringOptions) *Tiering {
	t := &Tiering{news: make(chan struct{}, 1)}
	t.lifetime, t.stop = context.WithCancel(context.Background())
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Generation == nil {
		o.Generation = func() int32 { return 0 }
	}
	if o.ReadOnly == nil {
		o.ReadOnly = func() bool { return false }
	}
	if o.Importing == nil {
		o.Importing = func() bool { return false }
	}
	if o.MinDeleteDelay == nil {
		o.MinDeleteDelay = func() time.Duration { return 0 }
	}
	if o.StartLoad == nil {
		o.StartLoad = func(load func(context.Context)) { t.running.Go(func() { load(t.lifetime) }) }
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	t.opt = o
	t.store = &meteredStore{Store: o.Store, copyRate: throttle.NewLimiter(time.Second), fetchRate: throttle.NewLimiter(time.Second)}
	t.cache = remote.NewCache(remote.CacheOptions{Start: o.StartLoad, Now: o.Now, OnLoaded: t.onLoaded})
	return t
}

// SetLimits applies the settings.
func (t *Tiering) SetLimits(l TieringLimits) {
	t.cache.SetLimits(l.CacheBytes, l.Loads)
	t.uploads.setLimit(l.Uploads)
	t.chores.setLimit(l.Chores)
	t.store.copyRate.SetRate(t.opt.Now(), l.CopyRate)
	t.store.fetchRate.SetRate(t.opt.Now(), l.FetchRate)
	t.skipUploaded.Store(l.SkipUploaded)
}

// Close ends the loads and waits for them. No partition may be read any more.
func (t *Tiering) Close() {
	t.stop()
	t.running.Wait()
}

// readableGeneration returns the generation that has this cluster's ledgers. A drill writes none. It has the number
// after that of its cut, and a real restore may have the same.
func (t *Tiering) readableGeneration() int32 {
	if t.opt.ReadOnly() {
		return t.opt.Generation() - 1
	}
	return t.opt.Generation()
}

func (t *Tiering) wake() {
	select {
	case t.news <- struct{}{}:
	default:
	}
}

func (t *Tiering) newRand() *rand.Rand { return rand.New(rand.NewPCG(t.opt.Seed, t.writers.Add(1))) }

// onLoaded keeps the last failure for RunTiering, which logs it.
func (t *Tiering) onLoaded(err error) {
	if err != nil {
		t.readFailure.Store(&err)
	}
}

// BucketTraffic counts the calls of one kind since the start.
type BucketTraffic struct{ Requests, Errors, Bytes atomic.Int64 }

// Traffic returns the counters of a kind of call.
func (t *Tiering) Traffic(op objectstore.Op) *BucketTraffic { return &t.store.traffic[op] }

// CacheUsage returns the bytes in the cache, and the number of loads that wait for room or for their turn.
func (t *Tiering) CacheUsage() (bytes int64, waiting int) { return t.cache.Usage() }

// Unreadable counts the objects, or parts of them, for which readers get KAFKA_STORAGE_ERROR.
func (t *Tiering) Unreadable() int { return t.cache.Unreadable() }

// meteredStore counts the calls of a store, and limits the bytes of segments per second (KIP-956).
type meteredStore struct {
	objectstore.Store
	copyRate, fetchRate *throttle.Limiter
	traffic             [objectstore.OpDelete + 1]BucketTraffic
}

func (s *meteredStore) count(op objectstore.Op, bytes int64, err error) {
	c := &s.traffic[op]
	if c.Requests.Add(1); err != nil {
		c.Errors.Add(1)
		return
	}
	c.Bytes.Add(bytes)
}

// awaitRate lets a whole segment or block pass as soon as the earlier ones are paid for, as Kafka does.
func awaitRate(ctx context.Context, l *throttle.Limiter, key string, bytes int64) error {
	if l.Rate() == throttle.Unlimited || bytes < 0 || !strings.HasSuffix(key, ".log") {
		return nil
	}
	for {
		allowed, wait := l.Allowance(time.Now())
		if allowed > 0 {
			l.Charge(time.Now(), int(bytes))
			return nil
		}
		if err := retry.Sleep(ctx, wait); err != nil {
			return err
		}
	}
}

func (s *meteredStore) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	if err := awaitRate(ctx, s.copyRate, key, size); err != nil {
		return err
	}
	err := s.Store.Put(ctx, key, body, size)
	s.count(objectstore.OpPut, size, err)
	return err
}

func (s *meteredStore) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	if err := awaitRate(ctx, s.fetchRate, key, length); err != nil {
		return nil, err
	}
	data, err := s.Store.Get(ctx, key, offset, length)
	s.count(objectstore.OpGet, int64(len(data)), err)
	return data, err
}

func (s *meteredStore) List(ctx context.Context, prefix, after string, limit int) ([]objectstore.Object, error) {
	found, err := s.Store.List(ctx, prefix, after, limit)
	s.count(objectstore.OpList, 0, err)
	return found, err
}

func (s *meteredStore) Delete(ctx context.Context, key string) error {
	err := s.Store.Delete(ctx, key)
	s.count(objectstore.OpDelete, 0, err)
	return err
}

// limitedSlots is a semaphore whose size can change.
type limitedSlots struct{ slots atomic.Pointer[chan struct{}] }

// setLimit changes the size. Until the holders of old slots are done, more may run.
func (s *limitedSlots) setLimit(n int) {
	if old := s.slots.Load(); old == nil || cap(*old) != max(n, 1) {
		s.slots.Store(new(make(chan struct{}, max(n, 1))))
	}
}

// run calls do in a slot, or at once when ctx ends.
func (s *limitedSlots) run(ctx context.Context, do func()) {
	slots := *s.slots.Load()
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
	}
	do()
}
