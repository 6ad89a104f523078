package tiering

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
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Options configure a Service. Only Store is required.
type Options struct {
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
	// Needed returns the lowest tiered offset of a partition that a restore point of a backup needs, or math.MaxInt64. It must not
	// wait. ok is false until the answer covers all restore points that were begun before the given time. Default: there is no backup.
	Needed func(topicID kafkaid.ID, partition int32, since time.Time) (lowest int64, ok bool)
	// Restored is not before the restore that began the present generation. Default retention counts from it.
	Restored time.Time
	// Seed makes the names of objects repeatable. Each process needs its own.
	Seed uint64
	// StartLoad and Now are those of remote.CacheOptions. Default: a goroutine, and the real clock.
	StartLoad func(load func(context.Context))
	Now       func() time.Time
}

// Limits are the settings of a Service that can change at run time.
type Limits struct {
	CacheBytes int64 // moldau.remote.cache.bytes.
	// Loads is remote.log.reader.threads, Uploads is remote.log.manager.copier.thread.pool.size, and Chores is
	// remote.log.manager.expiration.thread.pool.size: how many calls of each kind run at once.
	Loads, Uploads, Chores int
	// CopyRate and FetchRate are remote.log.manager.copy.max.bytes.per.second and its twin for fetches.
	CopyRate, FetchRate int64
	// SkipUploaded is follower.fetch.last.tiered.offset.enable (KIP-1023).
	SkipUploaded bool
}

// Service is what the tiered partitions of a broker share: the store, the cache and the limits. A broker without
// moldau.remote.url has none. Any goroutine may use it.
type Service struct {
	opt   Options
	store *meteredStore
	cache *remote.Cache

	uploads, chores limitedSlots
	skipUploaded    atomic.Bool
	news            chan struct{} // Wakes Run before its next second.
	lasting         atomic.Pointer[[]LastingStall]
	readFailure     atomic.Pointer[error]
	writers         atomic.Uint64 // Counts the writers, to give each its own random numbers.

	lifetime context.Context // Of the loads.
	stop     context.CancelFunc
	running  sync.WaitGroup
}

// New returns a Service. It starts nothing and makes no request. Call SetLimits before it is used.
func New(o Options) *Service {
	s := &Service{news: make(chan struct{}, 1)}
	s.lifetime, s.stop = context.WithCancel(context.Background())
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
		o.StartLoad = func(load func(context.Context)) { s.running.Go(func() { load(s.lifetime) }) }
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	s.opt = o
	s.store = &meteredStore{Store: o.Store, copyRate: throttle.NewLimiter(time.Second), fetchRate: throttle.NewLimiter(time.Second)}
	s.cache = remote.NewCache(remote.CacheOptions{Start: o.StartLoad, Now: o.Now, OnLoaded: s.onLoaded})
	return s
}

// SetLimits applies the settings.
func (s *Service) SetLimits(l Limits) {
	s.cache.SetLimits(l.CacheBytes, l.Loads)
	s.uploads.setLimit(l.Uploads)
	s.chores.setLimit(l.Chores)
	s.store.copyRate.SetRate(s.opt.Now(), l.CopyRate)
	s.store.fetchRate.SetRate(s.opt.Now(), l.FetchRate)
	s.skipUploaded.Store(l.SkipUploaded)
}

// Close ends the loads and waits for them. No partition may be read any more.
func (s *Service) Close() {
	s.stop()
	s.running.Wait()
}

// readableGeneration returns the generation that has this cluster's manifests. A drill writes none. It has the number
// after that of its restore point, and a real restore may have the same.
func (s *Service) readableGeneration() int32 {
	if s.opt.ReadOnly() {
		return s.opt.Generation() - 1
	}
	return s.opt.Generation()
}

func (s *Service) wake() {
	select {
	case s.news <- struct{}{}:
	default:
	}
}

func (s *Service) newRand() *rand.Rand { return rand.New(rand.NewPCG(s.opt.Seed, s.writers.Add(1))) }

// onLoaded keeps the last failure for Run, which logs it.
func (s *Service) onLoaded(err error) {
	if err != nil {
		s.readFailure.Store(&err)
	}
}

// Traffic counts the calls of one kind since the start.
type Traffic struct{ Requests, Errors, Bytes atomic.Int64 }

// Traffic returns the counters of a kind of call.
func (s *Service) Traffic(op objectstore.Op) *Traffic { return &s.store.traffic[op] }

// CacheUsage returns the bytes in the cache, and the number of loads that wait for room or for their turn.
func (s *Service) CacheUsage() (bytes int64, waiting int) { return s.cache.Usage() }

// Unreadable counts the objects, or parts of them, for which readers get KAFKA_STORAGE_ERROR.
func (s *Service) Unreadable() int { return s.cache.Unreadable() }

// meteredStore counts the calls of a store, and limits the bytes of segments per second (KIP-956).
type meteredStore struct {
	objectstore.Store
	copyRate, fetchRate *throttle.Limiter
	traffic             [objectstore.OpDelete + 1]Traffic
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
