package logstore

import (
	"errors"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/wal"
)

// A round makes the changes of many logs durable with two syncs at most. It syncs the journal if a log has announced batches
// or has a new start offset. Then it copies the new batches of each log into one frame of the write-ahead log, and syncs
// that. A log with many new bytes gets a direct sync instead, for which the round does not wait.
//
// No timer starts a round. The changes that arrive during one round form the next one. A round takes no lock that a log
// holds during I/O, so one slow log cannot delay the others.

const (
	// maxFrameBytes limits the memory of a round. The logs that do not fit join the next round.
	maxFrameBytes = 32 << 20
	// maxFileFactor times SyncOptions.CheckpointBytes is the size at which a file of the write-ahead log takes no more batches.
	// A file gets so large only if a checkpoint is slow or fails.
	maxFileFactor = 8
	// confirmDelay is the idle time after which an empty frame confirms the last one; see package wal.
	confirmDelay = 100 * time.Millisecond
)

// loggedEnd is the end of a log's last range in the write-ahead log. The zero value is before all ranges.
type loggedEnd struct {
	segment int64 // Its base offset.
	mark    segment.Mark
}

// roundPlan is one log of a round.
type roundPlan struct {
	log           *Log
	st            *logState // The log at the beginning of the round.
	from          int64     // Its durable offset then.
	start         int64     // Its recorded start offset then.
	announcements int64     // The sequence number of its last announcement then.

	end      loggedEnd // Of its last range in the frame.
	outcome  roundOutcome
	err      error
	hasEntry bool
}

// roundOutcome says what a round does with a log.
type roundOutcome int8

const (
	outcomeNothing  roundOutcome = iota // The log has no new records, or they wait for the next round.
	outcomeLogged                       // The frame has its new records.
	outcomeDirectly                     // A worker syncs its segments.
)

func (p *roundPlan) needsJournal() bool {
	return p.err == nil && (p.start > p.log.durable.start.Load() || p.announcements > p.log.sync.announcements.synced.Load())
}

// runRound makes the given logs durable. It returns those that it has not handed to a direct sync, in the memory of its argument.
func (c *syncer) runRound(logs []*Log) (done []*Log) {
	c.takeTurn()
	defer c.releaseTurn()
	plans := c.wal.plans[:0]
	for _, l := range logs {
		plans = append(plans, c.planRound(l))
	}
	// The journal goes first, because a startup distrusts batches whose leader epoch or gap it does not announce.
	c.syncJournalFor(plans)
	c.wal.frame.Clear()
	for i := range plans {
		if p := &plans[i]; p.err == nil && p.from < p.st.end.Offset && c.wal.frame.SizeBytes() < maxFrameBytes {
			c.addRanges(p)
		}
	}
	var err error
	if c.wal.frame.SizeBytes() > 0 {
		err = c.writeFrame()
		c.noteFrame(err)
	}
	done = logs[:0]
	for i := range plans {
		if p := &plans[i]; c.finishPlan(p, err) {
			done = append(done, p.log)
		}
	}
	clear(logs[len(done):])
	clear(plans)
	c.wal.plans = plans
	return done
}

func (c *syncer) planRound(l *Log) roundPlan {
	l.durable.isRequested.Store(false)
	// Under this lock, the state cannot be older than a truncation that has lowered the durable offset.
	l.sync.mu.Lock()
	p := roundPlan{log: l, st: l.state.Load(), from: max(l.durable.end.Load(), l.sync.flushed.Load()), start: l.durable.recordedStart.Load()}
	l.sync.mu.Unlock()
	p.announcements, p.err = l.sync.announcements.changed.Load(), l.checkOpen()
	if l.Store() != c.store { // The log has moved. Log.endSync passes it on to its new store.
		l.durable.isRequested.Store(true)
		p.from, p.start, p.announcements = p.st.end.Offset, 0, 0
	}
	return p
}

// syncJournalFor syncs the journal once, if any of the logs needs that.
func (c *syncer) syncJournalFor(plans []roundPlan) {
	var err error
	hasSynced := false
	for i := range plans {
		p := &plans[i]
		if !p.needsJournal() {
			continue
		}
		if !hasSynced {
			err, hasSynced = c.store.journal.SyncQuickly(), true
		}
		if err != nil { // It loses nothing, because the next sync writes a new file.
			p.err = p.log.wrapIOError("sync", err)
			continue
		}
		p.log.sync.announcements.markDurable(p.announcements)
		p.log.advanceDurableStart(p.start)
	}
}

// addRanges copies a log's new batches into the frame, or chooses a direct sync. The caller has the turn.
func (c *syncer) addRanges(p *roundPlan) {
	l, st, w := p.log, p.st, c.wal.writer
	p.outcome = outcomeDirectly
	// A log whose retention has removed records that are not durable needs their segments synced, or a power cut could leave a gap.
	if w == nil || w.SizeBytes() >= maxFileFactor*c.opt.CheckpointBytes || p.from < st.segments[0].BaseOffset() || l.topic == metadataTopic {
		return
	}
	logged, hasEntry := c.wal.active[l]
	if !hasEntry {
		logged = c.wal.old[l]
	}
	p.end, p.hasEntry = logged, hasEntry
	id, budget := wal.LogID{Topic: l.topic, Partition: l.partition}, c.opt.DirectBytes
	for i := st.segmentIndexOf(p.from); i < len(st.segments); i++ {
		seg := st.segments[i]
		from, end, ok := seg.Marks()
		if seg.BaseOffset() == logged.segment && logged.mark.Position > from.Position {
			from = logged.mark
		}
		sizeBytes := st.maxReadPositionInSegment(i, st.end) - from.Position
		if budget -= max(sizeBytes, 0); !ok || budget <= 0 {
			return
		} else if sizeBytes <= 0 {
			continue
		}
		batches := c.wal.frame.Room(id, int(sizeBytes))
		err := seg.ReadData(batches, from.Position)
		if err == nil && end.Position != from.Position+sizeBytes { // An append is running, and may still remove its batches.
			end, err = from.After(batches)
		}
		if err != nil {
			return
		}
		c.wal.frame.Add(id, wal.Range{TopicID: l.TopicID(), Segment: seg.BaseOffset(), Position: from.Position, End: end})
		if p.end = (loggedEnd{seg.BaseOffset(), end}); !p.hasEntry { // Now, because even a frame that fails may reach the disk.
			c.wal.active[l], p.hasEntry = logged, true
		}
		c.startEarlyWriteBack(seg, from.Position, end.Position)
	}
	p.outcome = outcomeLogged
}

// finishPlan applies the result of a round to one log. It returns false if the log goes on to a direct sync.
func (c *syncer) finishPlan(p *roundPlan, frameErr error) (isDone bool) {
	l := p.log
	switch {
	case p.outcome == outcomeDirectly, p.outcome == outcomeLogged && errors.Is(frameErr, wal.ErrFull):
		c.startDirectSync(l)
		return false
	case p.outcome == outcomeLogged && frameErr != nil:
		p.err = l.markFailed(frameErr)
	case p.outcome == outcomeLogged:
		if p.hasEntry {
			c.wal.active[l] = p.end
		}
		l.advanceDurableOffset(p.st)
	}
	l.endSync(p.err)
	return true
}

// writeFrame adds the marks of the latest direct syncs to the frame, and writes it. The caller has the turn.
//
// Without its mark, a startup would take a corruption of directly synced batches for a torn write, until the next seal.
func (c *syncer) writeFrame() error {
	c.mu.Lock()
	logs := c.mu.marks
	c.mu.marks = nil
	c.mu.Unlock()
	for _, l := range logs {
		seg := l.state.Load().activeSegment()
		synced, _, ok := seg.Marks()
		if !ok || synced.Position == 0 || l.checkOpen() != nil || l.Store() != c.store {
			continue
		}
		r := wal.Range{TopicID: l.TopicID(), Segment: seg.BaseOffset(), Position: synced.Position, End: synced}
		c.wal.frame.Add(wal.LogID{Topic: l.topic, Partition: l.partition}, r)
		if _, hasEntry := c.wal.active[l]; !hasEntry {
			c.wal.active[l] = c.wal.old[l]
		}
	}
	began := c.store.now()
	err := c.wal.writer.Append(&c.wal.frame)
	c.store.metrics.observeSync(c.store.now().Sub(began))
	return err
}

// noteFrame starts what must follow a frame with records: its confirmation, and a checkpoint if the file is large or the disk is full.
func (c *syncer) noteFrame(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noteEntriesLocked()
	if c.mu.lastEntries = c.store.now(); err == nil {
		c.mu.syncMark = c.wal.writer.SyncMark()
	}
	c.confirmLaterLocked(confirmDelay)
	if c.mu.walErr == nil && (errors.Is(err, wal.ErrFull) || c.wal.writer.SizeBytes() >= c.opt.CheckpointBytes) {
		c.startCheckpointLocked()
	}
}

func (c *syncer) noteEntriesLocked() {
	if c.mu.dirtySince.IsZero() {
		c.mu.dirtySince = c.store.now()
	}
}

// confirmLaterLocked makes sure that confirmIfIdleLocked runs after a delay at the latest. With SyncOptions.Manual, the maintenance calls that.
func (c *syncer) confirmLaterLocked(delay time.Duration) {
	if c.mu.hasTimer || c.opt.Manual {
		return
	}
	c.mu.hasTimer = true
	time.AfterFunc(delay, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.mu.hasTimer = false
		c.confirmIfIdleLocked()
	})
}

// confirmIfIdleLocked starts a frame without records if the last frame needs a confirmation or a mark waits, and no round has come for a while.
func (c *syncer) confirmIfIdleLocked() {
	if c.mu.lastEntries.IsZero() && len(c.mu.marks) == 0 {
		return
	}
	if c.hasRound.Load() { // On a slow disk, one round outlasts the delay. A frame after it would delay the next round.
		c.confirmLaterLocked(confirmDelay)
		return
	}
	if idle := c.store.now().Sub(c.mu.lastEntries); idle < confirmDelay {
		c.confirmLaterLocked(confirmDelay - idle)
		return
	}
	c.mu.lastEntries = time.Time{}
	c.startLocked(func() []*Log {
		c.takeTurn()
		defer c.releaseTurn()
		c.wal.frame.Clear()
		// No acknowledgement depends on this frame. If its sync fails, the next frame fails, too.
		_ = c.writeFrame()
		c.mu.Lock()
		defer c.mu.Unlock()
		if len(c.wal.active) > 0 {
			c.noteEntriesLocked()
		}
		return nil
	})
}
