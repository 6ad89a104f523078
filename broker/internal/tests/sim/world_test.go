package sim

import (
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
	"fmt"
	"hash"
	"log/slog"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"sync"
	"testing/synctest"
	"time"
)

// simulation holds the state of one simulation run. It runs in a synctest bubble, which provides its
// clock.
//
// One goroutine, the event loop, takes events from a queue and runs them. Production code that may
// block runs in another goroutine while the event loop waits for it. Callbacks whose order would be
// nondeterministic go into the mailbox, and the event loop sorts them before it runs them.
type simulation struct {
	seed         uint64
	scope        scope
	theme        theme
	losesNothing bool
	sharesEpochs bool // See txnProducer.
	rand         *rand.Rand
	began        time.Time
	queue        eventQueue
	serial       int
	mailbox      struct {
		sync.Mutex

		letters []postedCallback
	}

	nodes   []*node  // Node id i has index i-1.
	clients *process // All clients live in one process that never fails.
	network network
	faults  outstandingFaults
	history commitHistory
	voters  voterHistory
	load    workload
	lowered [partCount]bool // The operator has set min.insync.replicas to 1 at some time.

	idleCleaner int32 // The node whose cleaner does not run, or 0.
	bucket      bucket
	backup      *backupWorld                                 // Nil unless the plan has a backup.
	onJoin      func(k partitionIndex, leader, joiner int32) // Called before a leader proposes a larger ISR; may be nil.

	trace  func(format string, args ...any) // Nil if tracing is off.
	digest hash.Hash64
	counts map[coveragePoint]int
}

// event is a function that runs at a given simulated time. It belongs to one process, or to the
// simulation itself if process is nil.
type event struct {
	at      time.Duration
	serial  int
	process *process
	do      func()
}

// eventQueue is a heap, ordered by time.
type eventQueue []*event

func (q *eventQueue) Len() int      { return len(*q) }
func (q *eventQueue) Swap(i, j int) { (*q)[i], (*q)[j] = (*q)[j], (*q)[i] }
func (q *eventQueue) Push(e any)    { *q = append(*q, e.(*event)) }

func (q *eventQueue) Less(i, j int) bool {
	a, b := (*q)[i], (*q)[j]
	return a.at < b.at || a.at == b.at && a.serial < b.serial
}

func (q *eventQueue) Pop() any {
	e := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return e
}

// postedCallback is an entry in the mailbox: a function that a callback or another goroutine asks the event
// loop to run.
type postedCallback struct {
	order   int
	process *process
	do      func()
}

func (w *simulation) now() time.Duration { return time.Since(w.began) }

func (w *simulation) nextSerial() int {
	w.serial++
	return w.serial
}

// randomDuration returns a random duration that is less than limit.
func (w *simulation) randomDuration(limit time.Duration) time.Duration {
	return time.Duration(w.rand.Int64N(int64(limit)))
}

func (w *simulation) schedule(p *process, after time.Duration, do func()) *event {
	e := &event{w.now() + max(after, 0), w.nextSerial(), p, do}
	heap.Push(&w.queue, e)
	return e
}

// cancel keeps an event from happening. e may be nil.
func (e *event) cancel() {
	if e != nil {
		e.do = nil
	}
}

// maxSerial limits the number of events in a run, so that an endless chain of events fails the run.
const maxSerial = 2_000_000

// runFor advances the simulated time by period and runs the events that become due. It checks the
// invariants after each event of a broker process.
func (w *simulation) runFor(period time.Duration) {
	over := false
	w.schedule(nil, period, func() { over = true })
	for !over {
		e := heap.Pop(&w.queue).(*event)
		p := e.process
		if e.do == nil || p != nil && p.dead {
			continue
		}
		if p != nil && p.pausedUntil > e.at {
			e.at = p.pausedUntil
			heap.Push(&w.queue, e)
			continue
		}
		if w.serial > maxSerial {
			failInvariant("progress", "events follow each other without end")
		}
		synctest.Sleep(e.at - w.now())
		w.digest.Write(binary.BigEndian.AppendUint64(nil, uint64(e.at)+uint64(e.serial)))
		e.do()
		synctest.Wait()
		if p != nil && p != w.clients && !p.dead {
			p.noticeFailedDisk()
			w.checkInvariants(p)
			p.answerWaitingFetches()
			p.scheduleRounds()
		}
		w.schedulePostedCallbacks()
	}
}

func (w *simulation) schedulePostedCallbacks() {
	w.mailbox.Lock()
	defer w.mailbox.Unlock()
	slices.SortStableFunc(w.mailbox.letters, func(a, b postedCallback) int { return cmp.Compare(a.order, b.order) })
	for _, l := range w.mailbox.letters {
		if !l.process.dead {
			l.process.after(0, l.do)
		}
	}
	w.mailbox.letters = w.mailbox.letters[:0]
}

// tracef adds a line to the trace.
func (w *simulation) tracef(format string, args ...any) {
	if w.trace != nil {
		w.trace("%9.4f %s", w.now().Seconds(), fmt.Sprintf(format, args...))
	}
}

// logger returns a logger whose warnings and errors go into the trace.
func (p *process) logger() *slog.Logger {
	if p.w.trace == nil {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(traceWriter{p}, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

type traceWriter struct{ p *process }

func (t traceWriter) Write(line []byte) (int, error) {
	_, text, _ := bytes.Cut(bytes.TrimSpace(line), []byte(" ")) // The trace has its own time.
	t.p.w.tracef("node %d logs %s", t.p.id, text)
	return len(line), nil
}

// after schedules do to run after d. The event is dropped if the process ends first, and is delayed
// while the process is paused.
func (p *process) after(d time.Duration, do func()) *event { return p.w.schedule(p, d, do) }

// setAlarm cancels the event in *alarm and replaces it with an event that calls do at the given time.
// If at is the zero time, setAlarm only cancels the old event.
func (p *process) setAlarm(alarm **event, at time.Time, do func()) {
	(*alarm).cancel()
	if !at.IsZero() {
		*alarm = p.after(time.Until(at), do)
	}
}

// postToEventLoop asks the event loop to call do. Any goroutine may call it. The event loop sorts the posted
// functions by order, so calls that can race with each other must pass different values of order.
func (p *process) postToEventLoop(order int, do func()) {
	p.w.mailbox.Lock()
	defer p.w.mailbox.Unlock()
	p.w.mailbox.letters = append(p.w.mailbox.letters, postedCallback{order, p, do})
}

// runBlocking calls blocking in a new goroutine, and returns as soon as that goroutine blocks or ends.
// After blocking has returned, the function then runs as an event.
func (p *process) runBlocking(blocking, then func()) {
	order := p.w.nextSerial()
	go func() {
		defer func() {
			if r := recover(); r != nil {
				v := asViolation(r)
				then = func() { panic(v) }
			}
			p.postToEventLoop(order, then)
		}()
		blocking()
	}()
	synctest.Wait()
}

// violation describes a violated invariant. The simulation panics with this value to end the run.
type violation struct{ invariant, detail string }

func (v *violation) String() string { return v.invariant + ": " + v.detail }

func failInvariant(invariant, format string, args ...any) {
	panic(&violation{invariant, fmt.Sprintf(format, args...)})
}

// asViolation converts a recovered panic value to a violation. Any other kind of value counts as a
// violation of the invariant "no panic".
func asViolation(r any) *violation {
	if v, ok := r.(*violation); ok {
		return v
	}
	return &violation{"no panic", fmt.Sprintf("%v\n%s", r, debug.Stack())}
}

// must fails the run if err is not nil. Use it for errors that no simulated fault can cause.
func must(err error) {
	if err != nil {
		failInvariant("no failure", "%v\n%s", err, debug.Stack())
	}
}
