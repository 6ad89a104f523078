package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

// kvShard is a minimal shard that stores keys and values in a map. It uses every feature of the runtime.
type kvShard struct {
	values  map[string]string               // Rebuilt from the log.
	pending map[int64]map[string]string     // The writes of open transactions; rebuilt from the log.
	sleeper map[any]coordinator.RequestID   // The waiting sleep inputs; only in memory.
	told    []int64                         // The offsets that OnCommitted received.
	owed    []any                           // The messages that OnLoaded sends.
	onStep  func(m coordinator.CallContext) // Called at the start of each step, if set.
	loaded  []coordinator.TimerUpdate       // The timers that OnLoaded sets.
	fired   func(key any, now time.Time)    // Called when a timer fires, if set.
}

func newKVShard() *kvShard {
	return &kvShard{
		values:  make(map[string]string),
		pending: make(map[int64]map[string]string),
		sleeper: make(map[any]coordinator.RequestID),
	}
}

// These types are the inputs of the key-value test shard.
type (
	put   struct{ key, value string } // Answered with the value.
	get   struct{ key string }        // Answered with the value.
	sleep struct {                    // Answered with "awake" after d, unless it is canceled or replaced.
		key any
		d   time.Duration
	}
	cancel struct{ key any }                      // Cancels the timer of a sleep input.
	boom   struct{}                               // Panics.
	reply  struct{ to coordinator.RequestID }     // Replies to the given request ID instead of its own.
	block  struct{ until, entered chan struct{} } // Closes entered, then blocks the shard until the channel until is closed.
	notify struct{ key, value string }            // Like put, but also sends the value as a message.
	within struct {                               // Like put, but in a transaction.
		key, value string
		producerID int64
	}
)

func replyEffects(t coordinator.RequestID, body any) coordinator.Effects {
	return coordinator.Effects{Replies: []coordinator.Reply{{To: t, Body: body}}}
}

func (s *kvShard) Step(call coordinator.CallContext, id coordinator.RequestID, in any) coordinator.Effects {
	if s.onStep != nil {
		s.onStep(call)
	}
	switch in := in.(type) {
	case put:
		eff := replyEffects(id, in.value)
		eff.Records = []coordinator.Record{{Key: []byte(in.key), Value: []byte(in.value)}}
		return eff
	case notify:
		eff := replyEffects(id, in.value)
		eff.Records = []coordinator.Record{{Key: []byte(in.key), Value: []byte(in.value)}}
		eff.Sends = []any{in.value}
		return eff
	case within:
		eff := replyEffects(id, in.value)
		eff.Records = []coordinator.Record{{Key: []byte(in.key), Value: []byte(in.value)}}
		eff.Within = &coordinator.TxnIdentity{ProducerID: in.producerID}
		return eff
	case get:
		return replyEffects(id, s.values[in.key])
	case sleep:
		s.sleeper[in.key] = id
		return coordinator.Effects{Timers: []coordinator.TimerUpdate{{Key: in.key, At: call.Now.Add(in.d)}}}
	case cancel:
		eff := replyEffects(id, "cancelled")
		eff.Timers = []coordinator.TimerUpdate{{Key: in.key}}
		return eff
	case reply:
		return replyEffects(in.to, nil)
	case block:
		close(in.entered)
		<-in.until
		return replyEffects(id, nil)
	}
	panic(fmt.Sprintf("toy got %T", in))
}

func (s *kvShard) OnAppendRejected(_ coordinator.CallContext, id coordinator.RequestID, _ any, err error) coordinator.Effects {
	return coordinator.Effects{Replies: []coordinator.Reply{{To: id, Err: err}}}
}

func (s *kvShard) OnTimer(call coordinator.CallContext, key any) coordinator.Effects {
	if s.fired != nil {
		s.fired(key, call.Now)
	}
	t := s.sleeper[key]
	delete(s.sleeper, key)
	return replyEffects(t, "awake")
}

func (s *kvShard) Replay(at coordinator.RecordMetadata, r coordinator.Record) error {
	if string(r.Key) == "unreadable" {
		return errors.New("unreadable record")
	}
	if at.ProducerID >= 0 {
		if s.pending[at.ProducerID] == nil {
			s.pending[at.ProducerID] = make(map[string]string)
		}
		s.pending[at.ProducerID][string(r.Key)] = string(r.Value)
		return nil
	}
	s.values[string(r.Key)] = string(r.Value)
	return nil
}

func (s *kvShard) ReplayTxnMarker(producerID int64, _ int16, commit bool) {
	if commit {
		maps.Copy(s.values, s.pending[producerID])
	}
	delete(s.pending, producerID)
}

func (s *kvShard) OnLoaded(coordinator.CallContext) coordinator.Effects {
	return coordinator.Effects{Timers: s.loaded, Sends: s.owed}
}

func (s *kvShard) OnCommitted(committed int64) { s.told = append(s.told, committed) }

// testRuntime is a coordinator runtime with key-value test shards, together with the log of partition 0.
type testRuntime struct {
	t    *testing.T
	rt   *coordinator.Runtime
	log  *coordtest.Log // The log of partition 0.
	mu   sync.Mutex     // Guards toys while several shards load.
	toys []*kvShard     // All shards, in the order of creation.
	prep func(*kvShard) // Called with each new shard, if set.
	sent []string       // The delivered messages, as "PARTITION/EPOCH MESSAGE".
}

func newTestRuntime(t *testing.T) *testRuntime {
	r := &testRuntime{t: t, log: coordtest.NewLog()}
	r.rt = coordinator.New(coordinator.Options{
		Name: "toy",
		NewShard: func(int32) coordinator.Shard {
			s := newKVShard()
			if r.prep != nil {
				r.prep(s)
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			r.toys = append(r.toys, s)
			return s
		},
		Deliver: func(partition, epoch int32, message any) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.sent = append(r.sent, fmt.Sprintf("%d/%d %v", partition, epoch, message))
		},
		Logger:     slog.New(slog.DiscardHandler),
		QueueLimit: 4, CommitTimeout: 5 * time.Second,
	})
	return r
}

// becomeLeader makes the runtime the leader of partition 0 in epoch 1, and waits until the shard is loaded.
func (r *testRuntime) becomeLeader() *testRuntime {
	r.rt.BecomeLeader(0, 1, r.log)
	r.waitUntilLoaded()
	return r
}

func (r *testRuntime) waitUntilLoaded() {
	r.t.Helper()
	if err := r.rt.WaitUntilLoaded(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
}

// newestShard returns the most recently created shard.
func (r *testRuntime) newestShard() *kvShard { return r.toys[len(r.toys)-1] }

// mustSubmit submits an input to partition 0 and returns the reply. It fails the test on an error.
func (r *testRuntime) mustSubmit(in any) any {
	r.t.Helper()
	body, err := r.rt.SubmitAndWait(r.t.Context(), 0, in)
	if err != nil {
		r.t.Fatalf("Ask(%#v): %v", in, err)
	}
	return body
}

// expectError submits an input to partition 0 and checks that the error matches want.
func (r *testRuntime) expectError(in any, want error) {
	r.t.Helper()
	if body, err := r.rt.SubmitAndWait(r.t.Context(), 0, in); !errors.Is(err, want) {
		r.t.Fatalf("Ask(%#v) = %v, %v; want error %v", in, body, err, want)
	}
}

// blockShard submits an input that blocks the shard in the middle of a step, and queues a second input.
// The shard stays blocked until release is called.
func (r *testRuntime) blockShard() (first, second *asyncResult, release func()) {
	hold := block{make(chan struct{}), make(chan struct{})}
	first = r.submitAsync(r.t.Context(), hold)
	<-hold.entered
	second = r.submitAsync(r.t.Context(), get{"a"})
	synctest.Wait()
	return first, second, func() { close(hold.until) }
}

// asyncResult is the outcome of a SubmitAndWait call that runs in the background.
type asyncResult struct {
	done bool
	body any
	err  error
}

// submitAsync submits an input to partition 0 in the background. Call synctest.Wait before you read the
// result.
func (r *testRuntime) submitAsync(ctx context.Context, in any) *asyncResult {
	res := new(asyncResult)
	go func() {
		body, err := r.rt.SubmitAndWait(ctx, 0, in)
		*res = asyncResult{true, body, err}
	}()
	return res
}
