package logstore

// This file runs goroutines one at a time, and switches between them at their calls to the file system.

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// stopPoint is a place at which a thread can be stopped.
type stopPoint struct {
	call  vfs.FileSystemCall // Zero between two calls to the log.
	after bool
}

func (p stopPoint) String() string {
	if p.call.Op == vfs.OpAny {
		return "between two steps"
	}
	when := map[bool]string{false: "before", true: "after"}[p.after]
	return fmt.Sprint(when, " ", p.call.Op, " ", strings.Replace(p.call.Path, "00000000000000000", "", 1))
}

// concernsName reports whether the call looks a name up or changes it.
func (p stopPoint) concernsName() bool {
	return slices.Contains([]vfs.Op{vfs.OpAny, vfs.OpOpen, vfs.OpStat, vfs.OpRename, vfs.OpRemove}, p.call.Op)
}

// meets reports whether both calls concern one file or its directory.
func (p stopPoint) meets(other stopPoint) bool {
	for _, a := range []string{p.call.Path, p.call.To} {
		for _, b := range []string{other.call.Path, other.call.To} {
			if a != "" && (a == b || a == filepath.Dir(b) || b == filepath.Dir(a)) {
				return true
			}
		}
	}
	return false
}

// stoppingFS calls stop before each call. It also calls it after a change of a name, because memory then lags behind
// the disk.
type stoppingFS struct {
	*vfs.FaultFS
	stop func(stopPoint)
}

func newStoppingFS(inner vfs.FS, stop func(stopPoint)) stoppingFS {
	f := stoppingFS{vfs.NewFaultFS(inner), stop}
	f.SetBeforeCallHook(func(c vfs.FileSystemCall) { stop(stopPoint{call: c}) })
	return f
}

func (f stoppingFS) Rename(from, to string) error {
	defer f.stop(stopPoint{vfs.FileSystemCall{Op: vfs.OpRename, Path: from, To: to}, true})
	return f.FaultFS.Rename(from, to)
}

// thread is a goroutine under a scheduler. The scheduler's lock guards its fields.
type thread struct {
	name      string
	goroutine string
	resume    chan struct{}
	at        stopPoint
	stopped   bool // If neither stopped nor done is true, the thread runs or waits for a lock.
	done      bool
}

// turn lets a thread pass some stop points.
type turn struct {
	thread string
	stops  int
	until  string // Where the thread is afterwards.
}

// chooser picks the thread that goes on. last is the one that it has picked before, or nil if that cannot go on.
type chooser func(stopped []*thread, last *thread) *thread

// scheduler needs GOMAXPROCS=1. It then sees that a thread waits for a lock, because no goroutine can run.
type scheduler struct {
	mu      sync.Mutex
	threads []*thread
}

func goroutineID() string {
	var buf [32]byte
	return string(bytes.Fields(buf[:runtime.Stack(buf[:], false)])[1])
}

// threadsLocked returns the threads that have not ended, and are stopped or not.
func (s *scheduler) threadsLocked(stopped bool) []*thread {
	return slices.DeleteFunc(slices.Clone(s.threads), func(th *thread) bool { return th.done || th.stopped != stopped })
}

// stop makes the calling thread wait for its next turn. It does nothing before and after run.
func (s *scheduler) stop(at stopPoint) {
	s.mu.Lock()
	callers := s.threadsLocked(false)
	if len(callers) > 1 { // Only then, because the id is slow to get.
		id := goroutineID()
		callers = slices.DeleteFunc(callers, func(th *thread) bool { return th.goroutine != id })
	}
	if len(callers) == 0 {
		s.mu.Unlock()
		return
	}
	callers[0].at, callers[0].stopped = at, true
	s.mu.Unlock()
	<-callers[0].resume
}

// add creates a thread, which begins at its first turn.
func (s *scheduler) add(name string, run func()) {
	th := &thread{name: name, resume: make(chan struct{}), stopped: true}
	s.threads = append(s.threads, th)
	go func() {
		<-th.resume
		s.mu.Lock()
		th.goroutine = goroutineID()
		s.mu.Unlock()
		run()
		s.mu.Lock()
		defer s.mu.Unlock()
		th.done = true
	}()
}

// deadlockYields is how often the scheduler yields in vain before it reports a deadlock. A thread that waits for the
// garbage collector looks like one that waits for a lock, but not for so long.
const deadlockYields = 5_000_000

// settle waits until no thread can run, and returns those that are stopped. ok is false if there are only others.
func (s *scheduler) settle() (stopped []*thread, ok bool) {
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	for range deadlockYields {
		runtime.Gosched()
		s.mu.Lock()
		stopped, others := s.threadsLocked(true), len(s.threadsLocked(false))
		s.mu.Unlock()
		if others == 0 {
			return stopped, true
		}
		if metrics.Read(runnable); runnable[0].Value.Uint64() == 0 && len(stopped) > 0 {
			return stopped, true
		}
	}
	return nil, false
}

// run runs the threads to their ends, and returns their turns. ok is false after a deadlock.
func (s *scheduler) run(choose chooser) (turns []turn, ok bool) {
	var last *thread
	for {
		stopped, ok := s.settle()
		s.mu.Lock()
		if last != nil {
			turns[len(turns)-1].until = last.describeLocked()
		}
		if len(stopped) == 0 {
			s.mu.Unlock()
			return turns, ok
		}
		if !slices.Contains(stopped, last) {
			last = nil
		}
		next := choose(stopped, last)
		if next != last {
			turns = append(turns, turn{thread: next.name})
		}
		turns[len(turns)-1].stops++
		last, next.stopped = next, false
		s.mu.Unlock()
		next.resume <- struct{}{}
	}
}

func (th *thread) describeLocked() string {
	switch {
	case th.done:
		return "ends"
	case th.stopped:
		return "stops " + th.at.String()
	}
	return "waits for a lock"
}

// drawTurns switches at random. It prefers calls that concern names, and most of all one kind of call to one kind of file, and a name that a
// stopped thread is about to use. Each turn has its own rate of switches, because some races need a thread that stands still for long.
func drawTurns(random *rand.Rand) chooser {
	patience, favourite := 0, []string{logfiles.LogSuffix, logfiles.TxnIndexSuffix, "none"}[random.IntN(3)]
	var trigger vfs.Op
	return func(stopped []*thread, last *thread) *thread {
		if last != nil {
			odds := 4 * patience
			stopped = slices.DeleteFunc(stopped, func(th *thread) bool { return th == last })
			if last.at.concernsName() {
				odds = patience
				if last.at.call.Op == trigger && strings.HasSuffix(last.at.call.Path, favourite) {
					odds = 2
				}
				if slices.ContainsFunc(stopped, func(th *thread) bool { return th.at.meets(last.at) }) {
					odds = min(odds, 4)
				}
			}
			if len(stopped) == 0 || random.IntN(odds) > 0 {
				return last
			}
		}
		patience = []int{2, 6, 20, 60, 1000}[random.IntN(5)]
		trigger = []vfs.Op{vfs.OpOpen, vfs.OpStat, vfs.OpRename, vfs.OpRemove}[random.IntN(4)]
		return stopped[random.IntN(len(stopped))]
	}
}

// replayTurns follows the turns as far as their threads can run, and then lets one thread end after the other.
func replayTurns(turns []turn) chooser {
	turns = slices.Clone(turns)
	return func(stopped []*thread, last *thread) *thread {
		for ; len(turns) > 0; turns = turns[1:] {
			i := slices.IndexFunc(stopped, func(th *thread) bool { return th.name == turns[0].thread })
			if i >= 0 && turns[0].stops > 0 {
				turns[0].stops--
				return stopped[i]
			}
		}
		if last != nil {
			return last
		}
		return stopped[0]
	}
}

// withFewerTurns returns the schedules in which one turn is joined with the thread's previous or next turn.
func withFewerTurns(turns []turn) (all [][]turn) {
	for i, t := range turns {
		if n := slices.IndexFunc(turns[i+1:], func(next turn) bool { return next.thread == t.thread }); n >= 0 {
			j := i + 1 + n
			joined := slices.Clone(turns)
			joined[i].stops += turns[j].stops
			joined[j].stops += t.stops
			all = append(all, slices.Delete(slices.Clone(joined), i, i+1), slices.Delete(joined, j, j+1))
		}
	}
	return all
}
