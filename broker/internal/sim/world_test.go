package sim

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"fmt"
	"hash"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"sync"
	"testing/synctest"
	"time"
)

// world is one run. It lives in a synctest bubble, which is its clock.
//
// One goroutine, the driver, takes events from a queue. Real code that blocks runs in another
// goroutine while the driver waits for it (process.await). Anything that happens in an order that
// Go does not define goes through the mailbox, which the driver sorts.
type world struct {
	rand    *rand.Rand
	began   time.Time
	queue   events
	serial  int
	mailbox struct {
		sync.Mutex

		letters []letter
	}

	nodes   []*node  // Node id i has index i-1.
	clients *process // All clients live in one process that never fails.
	network network
	history history
	load    load
	onJoin  func(leader, joiner int32) // Called before a leader proposes a larger ISR; may be nil.

	trace  func(format string, args ...any) // Nil if the run is silent.
	digest hash.Hash64
	counts map[situation]int
}

// event is something that happens to a process, or to the world if the process is nil.
type event struct {
	at      time.Duration
	serial  int
	process *process
	do      func()
}

// events is a heap, ordered by time.
type events []*event

func (q *events) Len() int      { return len(*q) }
func (q *events) Swap(i, j int) { (*q)[i], (*q)[j] = (*q)[j], (*q)[i] }
func (q *events) Push(e any)    { *q = append(*q, e.(*event)) }

func (q *events) Less(i, j int) bool {
	a, b := (*q)[i], (*q)[j]
	return a.at < b.at || a.at == b.at && a.serial < b.serial
}

func (q *events) Pop() any {
	e := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return e
}

// letter is work for the driver from a callback or another goroutine.
type letter struct {
	order   int
	process *process
	do      func()
}

func (w *world) now() time.Duration { return time.Since(w.began) }

func (w *world) nextSerial() int {
	w.serial++
	return w.serial
}

// upTo draws a duration below limit.
func (w *world) upTo(limit time.Duration) time.Duration {
	return time.Duration(w.rand.Int64N(int64(limit)))
}

func (w *world) schedule(p *process, after time.Duration, do func()) *event {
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

// maxSerial ends a run in which events cause each other without end.
const maxSerial = 2_000_000

// run plays the events of the next period, and checks the invariants after each.
func (w *world) run(period time.Duration) {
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
			violated("progress", "events follow each other without end")
		}
		time.Sleep(e.at - w.now())
		synctest.Wait()
		w.digest.Write(binary.BigEndian.AppendUint64(nil, uint64(e.at)+uint64(e.serial)))
		e.do()
		synctest.Wait()
		if p != nil && p != w.clients && !p.dead {
			w.check(p)
			p.answerFetches()
		}
		w.emptyMailbox()
	}
}

func (w *world) emptyMailbox() {
	w.mailbox.Lock()
	defer w.mailbox.Unlock()
	slices.SortStableFunc(w.mailbox.letters, func(a, b letter) int { return cmp.Compare(a.order, b.order) })
	for _, l := range w.mailbox.letters {
		if !l.process.dead {
			l.process.after(0, l.do)
		}
	}
	w.mailbox.letters = w.mailbox.letters[:0]
}

// note adds a line to the trace.
func (w *world) note(format string, args ...any) {
	if w.trace != nil {
		w.trace("%9.4f %s", w.now().Seconds(), fmt.Sprintf(format, args...))
	}
}

// after schedules an event that is dropped if the process ends, and delayed while it is paused.
func (p *process) after(d time.Duration, do func()) *event { return p.w.schedule(p, d, do) }

// setAlarm replaces the event in alarm. The zero time only cancels it.
func (p *process) setAlarm(alarm **event, at time.Time, do func()) {
	(*alarm).cancel()
	if !at.IsZero() {
		*alarm = p.after(time.Until(at), do)
	}
}

// post asks the driver to call do. Any goroutine may call post. Letters whose order of arrival is
// not defined must differ in order.
func (p *process) post(order int, do func()) {
	p.w.mailbox.Lock()
	defer p.w.mailbox.Unlock()
	p.w.mailbox.letters = append(p.w.mailbox.letters, letter{order, p, do})
}

// await calls real code that may block, and returns when it blocks or has ended. then becomes an
// event when it has ended.
func (p *process) await(blocking, then func()) {
	order := p.w.nextSerial()
	go func() {
		defer func() {
			if r := recover(); r != nil {
				v := asViolation(r)
				then = func() { panic(v) }
			}
			p.post(order, then)
		}()
		blocking()
	}()
	synctest.Wait()
}

// violation is a broken invariant. It ends the run as a panic.
type violation struct{ invariant, detail string }

func (v *violation) String() string { return v.invariant + ": " + v.detail }

func violated(invariant, format string, args ...any) {
	panic(&violation{invariant, fmt.Sprintf(format, args...)})
}

// asViolation converts the value of any panic.
func asViolation(r any) *violation {
	if v, ok := r.(*violation); ok {
		return v
	}
	return &violation{"no panic", fmt.Sprintf("%v\n%s", r, debug.Stack())}
}

// must ends the run at an error that no simulated fault explains.
func must(err error) {
	if err != nil {
		violated("no failure", "%v", err)
	}
}
