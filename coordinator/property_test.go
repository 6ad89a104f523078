package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

// submittedInput is an input that the property test has submitted, together with its result.
type submittedInput struct {
	in     any
	result asyncResult
	rests  int64 // The log end offset after the shard processed the input.
}

// propertyTester applies random events to one runtime and checks the runtime's guarantees.
type propertyTester struct {
	t    *rapid.T
	rt   *coordinator.Runtime
	log  *coordtest.Log
	toy  *kvShard
	all  []*submittedInput
	puts int
}

// TestHistories checks these guarantees for random sequences of events:
//   - No input is answered before the records that it depends on are committed.
//   - Every input is answered after all records are committed.
//   - An input whose append is rejected does not change the state.
//   - The state always equals the result of replaying the log.
func TestHistories(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) { runInSynctest(t, func() { runRandomEvents(rt) }) })
}

// runInSynctest runs f in a new synctest bubble. If f panics, runInSynctest repeats the panic outside the
// bubble, because rapid ends a failing run with a panic and must recover it in its own goroutine.
func runInSynctest(t *testing.T, f func()) {
	var failed any
	synctest.Test(t, func(*testing.T) {
		defer func() { failed = recover() }()
		f()
	})
	if failed != nil {
		panic(failed)
	}
}

func runRandomEvents(rt *rapid.T) {
	h := &propertyTester{t: rt, log: coordtest.NewLog()}
	h.rt = coordinator.New(coordinator.Options{
		Name:     "toy",
		NewShard: func(int32) coordinator.Shard { h.toy = newKVShard(); return h.toy },
		Logger:   slog.New(slog.DiscardHandler),
	})
	defer h.rt.Close()
	h.rt.BecomeLeader(0, 1, h.log)
	synctest.Wait()
	h.log.PauseCommits()
	rt.Repeat(map[string]func(*rapid.T){
		"put":    h.submitPut,
		"get":    func(rt *rapid.T) { h.submit(get{randomKey(rt)}) },
		"sleep":  func(rt *rapid.T) { h.submit(sleep{randomKey(rt), time.Second}) },
		"tick":   func(*rapid.T) { time.Sleep(time.Second) },
		"commit": func(rt *rapid.T) { h.log.CommitUpTo(rapid.Int64Range(0, h.log.LogEndOffset()).Draw(rt, "to")) },
		"refuse": h.rejectNextAppend,
		"break":  h.failNextAppend,
		"": func(*rapid.T) {
			synctest.Wait()
			h.checkInvariants()
		},
	})
	h.log.ResumeCommits()
	synctest.Sleep(time.Minute)
	h.checkFinalState()
}

func randomKey(rt *rapid.T) string { return rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rt, "key") }

// submit submits an input in the background, and returns after the shard has processed it. The reply may
// come later.
func (h *propertyTester) submit(in any) *submittedInput {
	a := &submittedInput{in: in}
	h.all = append(h.all, a)
	go func() {
		body, err := h.rt.SubmitAndWait(context.Background(), 0, in)
		a.result = asyncResult{true, body, err}
	}()
	synctest.Wait()
	a.rests = h.log.LogEndOffset()
	return a
}

func (h *propertyTester) submitPut(rt *rapid.T) {
	h.puts++
	h.submit(put{randomKey(rt), fmt.Sprint(h.puts)})
}

func (h *propertyTester) rejectNextAppend(rt *rapid.T) {
	before := maps.Clone(h.toy.values)
	why := errors.New("refused")
	h.log.FailNextAppend(&coordinator.AppendRejectedError{Err: why})
	h.puts++
	a := h.submit(put{randomKey(rt), "refused"})
	if !errors.Is(a.result.err, why) {
		rt.Fatalf("refused, and answered %+v", a.result)
	}
	if !maps.Equal(before, h.toy.values) {
		rt.Fatalf("a refused input made %v of %v", h.toy.values, before)
	}
}

func (h *propertyTester) failNextAppend(rt *rapid.T) {
	synctest.Sleep(2 * time.Hour) // A second failure within an hour would take the shard offline.
	fail := h.log.FailNextAppend
	if rapid.Bool().Draw(rt, "wrote") {
		fail = h.log.FailNextAppendAfterWrite
	}
	fail(errors.New("broken"))
	h.puts++
	a := h.submit(put{randomKey(rt), fmt.Sprint(h.puts)})
	if !errors.Is(a.result.err, coordinator.ErrUnavailable) {
		rt.Fatalf("the append broke, and the answer is %+v", a.result)
	}
	for _, a := range h.all {
		if !a.result.done {
			rt.Fatalf("%#v still waits after the shard was dropped", a.in)
		}
	}
}

func (h *propertyTester) checkInvariants() {
	for _, a := range h.all {
		if a.result.done && a.result.err == nil && a.rests > h.log.CommittedOffset() {
			if _, asleep := a.in.(sleep); !asleep { // The reply to a sleep input may depend on fewer records.
				h.t.Fatalf("%#v answered at commit %d, rests on %d", a.in, h.log.CommittedOffset(), a.rests)
			}
		}
	}
	replayed := newKVShard()
	if err := coordtest.ReplayLogIntoShard(replayed, h.log); err != nil {
		h.t.Fatal(err)
	}
	if !maps.Equal(replayed.values, h.toy.values) {
		h.t.Fatalf("the shard holds %v, its log says %v", h.toy.values, replayed.values)
	}
}

// checkFinalState checks that all inputs were answered and that the shard was notified of the last commit.
// Call it when all records are committed and no timer is left. It ignores sleep inputs, because the
// test shard never answers a sleep input that another one has replaced.
func (h *propertyTester) checkFinalState() {
	h.checkInvariants()
	for _, a := range h.all {
		if _, asleep := a.in.(sleep); !asleep && !a.result.done {
			h.t.Fatalf("%#v was never answered", a.in)
		}
	}
	if told := h.toy.told; len(told) == 0 || told[len(told)-1] != h.log.LogEndOffset() {
		h.t.Fatalf("all is committed to %d, the shard was told %v", h.log.LogEndOffset(), told)
	}
}
