package logstore

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/wal"
)

// directWorkers is the number of logs of a store that are synced in their segments at the same time.
const directWorkers = 8

// syncer makes the appends to the logs of one store durable. This file schedules its jobs: rounds (rounds.go), direct syncs
// (syncinplace.go) and checkpoints (walcheckpoint.go). Each job has a goroutine only while it runs, so an idle store has none.
// Any goroutine may call the methods.
type syncer struct {
	store *Store
	opt   SyncOptions

	// turn guards the write-ahead log, and orders its I/O. It is a channel, so that testing/synctest sees who waits for a slow disk.
	turn chan struct{}
	wal  struct {
		writer *wal.Writer // Nil while the store has no write-ahead log.
		frame  wal.Frame
		// active and old have the logs that may have entries in the active and in the old file, with the end of their last range.
		active, old map[*Log]loggedEnd
		plans       []roundPlan // Memory for the next round.
	}

	hasRound atomic.Bool   // A round is running or about to run. Changed under mu.
	stopped  chan struct{} // Closed by stop, under mu.
	jobs     sync.WaitGroup

	mu struct {
		sync.Mutex // Never held during a system call.

		queue   []*Log // Those for the next round.
		spare   []*Log // Memory for a later queue.
		direct  []*Log // Those that wait for a direct sync.
		workers int    // The number of direct syncs that run or are about to.
		marks   []*Log // Those whose direct syncs the next frame must mention.
		fences  []*Log // Those that wait for a fence.

		began    map[*Log]time.Time // When each running direct sync has begun. The key nil is for the round.
		progress chan struct{}      // Closed after the next job; nil if nobody waits.

		hasWAL        bool         // wal.writer is not nil.
		hasCheckpoint bool         // A checkpoint is running or about to run.
		dirtySince    time.Time    // When the oldest entry was written that no checkpoint has begun to cover; zero if there is none.
		walErr        error        // Why the last checkpoint has failed, or nil.
		lastEntries   time.Time    // When the last frame with records was written; zero if another frame has followed it.
		hasTimer      bool         // See confirmLaterLocked.
		syncMark      wal.SyncMark // Of the last frame with records.

		// With SyncOptions.Manual, these wait for Store.RunRound.
		manualJobs []syncJob
		untold     []*Log
	}
}

// syncJob is work of a syncer. It returns the logs whose listeners must be called.
type syncJob func() []*Log

func newSyncer(s *Store) *syncer {
	c := &syncer{store: s, opt: s.opt.Sync, turn: make(chan struct{}, 1), stopped: make(chan struct{})}
	c.wal.active, c.mu.began = map[*Log]loggedEnd{}, map[*Log]time.Time{}
	return c
}

// fitToDisk limits the write-ahead log on a small disk. Its files are reused and do not shrink, so records never get that space.
// It must be called before the first round.
func (c *syncer) fitToDisk() {
	const share = 64 // The part of the disk for each file.
	if c.opt.Mode != SyncAlways {
		return
	}
	if total, _, err := c.store.DiskUsage(); err == nil && total > 0 {
		c.opt.CheckpointBytes = min(c.opt.CheckpointBytes, total/share)
	}
}

func (c *syncer) takeTurn()    { c.turn <- struct{}{} }
func (c *syncer) releaseTurn() { <-c.turn }

func (c *syncer) isStopped() bool {
	select {
	case <-c.stopped:
		return true
	default:
		return false
	}
}

// stop waits for the running jobs, and keeps others from starting.
func (c *syncer) stop() {
	c.mu.Lock()
	close(c.stopped)
	c.mu.manualJobs = nil
	c.mu.Unlock()
	c.jobs.Wait()
	c.signalProgress()
}

func (c *syncer) startLocked(job syncJob) {
	switch {
	case c.isStopped():
	case c.opt.Manual:
		c.mu.manualJobs = append(c.mu.manualJobs, job)
	default:
		c.jobs.Add(1)
		go func() {
			done := job()
			c.signalProgress()
			c.jobs.Done() // Before the listeners, because one of them may close the store.
			c.callListeners(done)
		}()
	}
}

func (c *syncer) callListeners(logs []*Log) {
	for _, l := range logs {
		listener, failure := l.durable.listener.Load(), l.durable.failure.Load()
		if listener != nil && failure != nil {
			(*listener)(*failure)
		} else if listener != nil {
			(*listener)(nil)
		}
	}
	clear(logs)
	c.mu.Lock()
	defer c.mu.Unlock()
	if cap(logs) > cap(c.mu.spare) {
		c.mu.spare = logs[:0]
	}
}

// nextProgress returns a channel that is closed after the next job.
func (c *syncer) nextProgress() (_ <-chan struct{}, isStopped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.progress == nil {
		c.mu.progress = make(chan struct{})
	}
	return c.mu.progress, c.isStopped()
}

func (c *syncer) signalProgress() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.progress != nil {
		close(c.mu.progress)
		c.mu.progress = nil
	}
}

// enqueue adds a log to the next round. The caller has set its isQueued.
func (c *syncer) enqueue(l *Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.queue = append(c.mu.queue, l)
}

// setStore makes the log belong to another store. If the log waits for a round, it gets one there.
func (l *Log) setStore(to *Store) {
	from := l.home.Swap(to).syncer
	from.mu.Lock()
	before := len(from.mu.queue)
	from.mu.queue = slices.DeleteFunc(from.mu.queue, func(other *Log) bool { return other == l })
	wasQueued := len(from.mu.queue) < before
	from.mu.Unlock()
	if wasQueued {
		to.syncer.enqueue(l)
		to.syncer.startRound()
	}
}

// startRound starts a round, unless one is running. That one then starts the next when it ends.
func (c *syncer) startRound() {
	if c.hasRound.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.startRoundLocked()
}

func (c *syncer) startRoundLocked() {
	if len(c.mu.queue) > 0 && !c.hasRound.Swap(true) {
		c.startLocked(c.roundJob)
	}
}

func (c *syncer) roundJob() []*Log {
	c.mu.Lock()
	logs := c.mu.queue
	c.mu.queue, c.mu.spare, c.mu.began[nil] = c.mu.spare, nil, c.store.now()
	c.mu.Unlock()

	done := c.runRound(logs)

	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.began, nil)
	c.hasRound.Store(false)
	c.startRoundLocked()
	return done
}

// startDirectSync hands a log of a round to the workers.
func (c *syncer) startDirectSync(l *Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.direct = append(c.mu.direct, l)
	c.startWorkersLocked()
}

func (c *syncer) startWorkersLocked() {
	for ; len(c.mu.direct) > 0 && c.mu.workers < directWorkers; c.mu.workers++ {
		l := c.mu.direct[0]
		c.mu.direct[0], c.mu.direct, c.mu.began[l] = nil, c.mu.direct[1:], c.store.now()
		c.startLocked(func() []*Log {
			err := c.syncDirectly(l)
			c.mu.Lock()
			delete(c.mu.began, l)
			c.mu.workers--
			c.startWorkersLocked()
			c.mu.Unlock()
			l.endSync(err)
			return []*Log{l}
		})
	}
}

// endSync gives a log back that a round or a direct sync had. If the log has changed meanwhile, it joins the next round.
func (l *Log) endSync(err error) {
	d := &l.durable
	if err != nil {
		d.failure.Store(new(err))
		d.isRequested.Store(true)
		l.requestFlushCheck() // The next maintenance tries again, unless the log has failed.
	} else if d.failure.Load() != nil {
		d.failure.Store(nil)
	}
	if d.isQueued.Store(false); err == nil && l.needsRound() {
		l.RequestSync()
	}
}

// SyncDelay returns for how long the oldest running round or direct sync has waited for the disk, or 0.
func (s *Store) SyncDelay() (longest time.Duration) {
	s.syncer.mu.Lock()
	defer s.syncer.mu.Unlock()
	for _, began := range s.syncer.mu.began {
		longest = max(longest, s.now().Sub(began))
	}
	return longest
}

// NeedsRound reports whether RunRound has work.
func (s *Store) NeedsRound() bool {
	s.syncer.mu.Lock()
	defer s.syncer.mu.Unlock()
	return len(s.syncer.mu.manualJobs)+len(s.syncer.mu.untold) > 0
}

// RunRound is for SyncOptions.Manual. It runs the requested round, its direct syncs and a checkpoint that is due, one after the other.
// Then it calls the listeners.
func (s *Store) RunRound() {
	c := s.syncer
	c.runManualJobs()
	c.mu.Lock()
	logs := c.mu.untold
	c.mu.untold = nil
	c.mu.Unlock()
	c.callListeners(logs)
}

func (c *syncer) runManualJobs() {
	for c.opt.Manual {
		c.mu.Lock()
		if len(c.mu.manualJobs) == 0 {
			c.mu.Unlock()
			return
		}
		job := c.mu.manualJobs[0]
		c.mu.manualJobs = c.mu.manualJobs[1:]
		c.mu.Unlock()
		done := job()
		c.mu.Lock()
		c.mu.untold = append(c.mu.untold, done...)
		c.mu.Unlock()
		c.signalProgress()
	}
}
