package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Partition is this broker's replica of one partition. Its exported methods may be called
// concurrently.
//
// Partition connects a log (logstore.Log) to the replication state machine (package state), which makes all
// decisions but does no I/O. Appends, follower fetches and metadata changes each become an event.
// stepStateMachineLocked passes the event to the state machine under the owner lock, and applies the resulting
// effects to the log. Readers normally avoid that lock: they use view, an immutable copy of the leader, the
// ISR and the replica's condition.
//
// See append.go for writes, read.go for reads, and follow.go for the follower's side.
type Partition struct {
	topic  string
	number int32
	// resignations counts how many times the replica has lost leadership. It is changed only
	// while the mutex p.owner is held.
	resignations atomic.Uint32
	id           [16]byte // Topic id.
	log          *logstore.Log
	tiered       tiering.Partition
	mirror       atomic.Pointer[mirrorState] // Nil for an ordinary topic.
	txns         txnGuard
	opt          *Options // The Manager's options.

	dir         atomic.Pointer[logdir.Dir]
	trustedDir  [16]byte        // See foundReplica.trusted; zero if there is none.
	keptAtStart bool            // See logreport.Report.Kept.
	internal    bool            // See isInternalTopic.
	directory   state.Directory // Where assigned places this replica.

	view     atomic.Pointer[state.LeaderAndISR]
	config   atomic.Pointer[TopicConfig]
	offline  atomic.Pointer[OfflineError]
	onCommit atomic.Pointer[func()]
	watches  partitionWatchList
	started  atomic.Int64          // Log start offset last reported to the replication state.
	flushDue atomic.Bool           // A flush failed on a full disk, and Manager.Refresh must retry it.
	flushing atomic.Bool           // True while a background flush is in progress.
	assigned *controller.Partition // Last applied metadata; used only by Manager.ApplyMetadataImage.
	// offlineReplicas lists the replicas in assigned whose log directory is offline or lost.
	offlineReplicas []int32

	unreadable atomic.Bool // A read has failed as if files were cut or deleted.

	keepDeletionsMs atomic.Int64 // See KeepDeletionsUntil.
	lastCopyReadMs  atomic.Int64 // When a follower's rebuild last got records from this leader.

	traffic             Traffic
	leaderHighWatermark atomic.Int64 // From the last response that this replica got as a follower.
	throttle            Throttle

	// owner is the mutex that guards the replication state and serializes changes to the log.
	// It is held during writes to the log, but not during a sync.
	owner struct {
		sync.Mutex

		state   *state.ReplicaStateMachine
		waits   map[state.WaiterID]chan state.OffsetWaitResult
		tickets state.WaiterID
		marks   watchedOffsets // The offsets when watchers were last notified.
		// checkedIn is the directory whose isrCheckList has the replica, or nil.
		checkedIn *logdir.Dir
		// named is the local directory to which the metadata assigns this replica. announced is the directory
		// that the metadata must show before a move between directories can finish. Both may be nil.
		named, announced *logdir.Dir

		bucketStart *tiering.Start // Set during the truncation state.ToBucket.

		closed bool
	}
}

// watchedOffsets holds the partition offsets that fetch sessions watch for changes (see
// Partition.Watch).
type watchedOffsets struct{ start, end, watermark, stable int64 }

func newPartition(node int32, log *logstore.Log, cfg *TopicConfig, traffic *TrafficCounters, o *Options) *Partition {
	p := &Partition{
		topic: log.Topic(), number: log.Partition(), id: log.TopicID(), log: log,
		opt: o, traffic: Traffic{traffic, o.traffic}, internal: isInternalTopic(log.Topic()),
	}
	p.txns.replica, p.throttle.rates, p.throttle.logger = p, &o.Throttles, o.Logger
	p.tiered.Init(o.Tiering, tieredReplica{p}, log)
	p.dir.Store(o.Dirs.Of(log))
	if cfg.Mirror.IsSet() {
		p.useMirror()
	}
	p.config.Store(cfg)
	p.throttle.configure(cfg, p.number)
	p.started.Store(log.StartOffset())
	p.owner.state = state.New(node, cfg.replication(p.opt.Timing), log, state.InitialLogOffsets{
		Start: log.StartOffset(), End: log.EndOffset(),
		Flushed: log.FlushedOffset(), HighWatermark: log.HighWatermark(),
	})
	p.owner.marks = p.watchedOffsets()
	p.view.Store(unassigned)
	log.SetCleanerHold(p.cleanerHold)
	return p
}

// unassigned is the LeaderAndISR of a replica that is neither leader nor follower yet.
var unassigned = &state.LeaderAndISR{Leader: -1, LeaderEpoch: -1, PartitionEpoch: -1, EpochStart: -1}

// Topic returns the topic's name.
func (p *Partition) Topic() string { return p.topic }

// Index returns the partition's number.
func (p *Partition) Index() int32 { return p.number }

// TopicID returns the topic's id.
func (p *Partition) TopicID() [16]byte { return p.id }

// ID returns the topic id and the number.
func (p *Partition) ID() logreport.PartitionID {
	return logreport.PartitionID{TopicID: p.id, Partition: p.number}
}

// LeaderAndISR returns the partition's role, leader and epochs.
func (p *Partition) LeaderAndISR() *state.LeaderAndISR { return p.view.Load() }

// Condition returns what may be wrong with the replica's log. It takes no lock.
func (p *Partition) Condition() state.Condition { return p.view.Load().Condition }

// Config returns the topic's configuration.
func (p *Partition) Config() TopicConfig { return *p.config.Load() }

// LogStartOffset returns the first readable offset, on disk or in the bucket.
func (p *Partition) LogStartOffset() int64 { return p.log.StartOffset() }

// LogEndOffset returns the offset of the next record.
func (p *Partition) LogEndOffset() int64 { return p.log.EndOffset() }

// HighWatermark returns the first offset that is not committed.
func (p *Partition) HighWatermark() int64 { return p.log.HighWatermark() }

// LastStableOffset returns the last stable offset. No record below it belongs to an open transaction.
func (p *Partition) LastStableOffset() int64 {
	stable := p.log.LastStableOffset()
	// The log never reports a last stable offset below its local start offset. However, an unclean election
	// can reopen a transaction that began in tiered storage.
	if start := p.LogStartOffset(); start < stable && stable <= p.log.LocalStartOffset() {
		return min(stable, max(start, p.log.FirstUnstableOffset()))
	}
	return stable
}

// FollowerProgress returns the replication progress of each follower. The list is empty if this broker is
// not the leader.
func (p *Partition) FollowerProgress() []state.FollowerProgress {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.owner.state.FollowerProgress()
}

// Err returns why the replica is offline, or nil.
func (p *Partition) Err() error {
	if off := p.offline.Load(); off != nil {
		return off
	}
	if err := p.Dir().Err(); err != nil {
		return &OfflineError{Topic: p.topic, Partition: p.number, Err: err, id: p.id}
	}
	return nil
}

// LogAttrs returns the attributes that name the partition in a log message, followed by more.
func (p *Partition) LogAttrs(more ...slog.Attr) []slog.Attr {
	return append([]slog.Attr{slog.String("topic", p.topic), slog.Int("partition", int(p.number))}, more...)
}

// stepStateMachine passes an event to the replication state machine and performs the actions that the state
// machine returns. If the result is true, the caller must then sync the log to disk.
func (p *Partition) stepStateMachine(now time.Time, ev state.Event) (flush bool) {
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed {
		return false
	}
	return p.stepStateMachineLocked(now, ev).Flush
}

// stepStateMachineLocked passes an event to the replication state machine and performs the resulting actions.
// The caller must perform any log syncs and network requests that the result lists. The caller must
// hold the p.owner lock.
func (p *Partition) stepStateMachineLocked(now time.Time, ev state.Event) state.Effects {
	eff, wasCorrupt := p.owner.state.Step(now, ev), p.Condition().IsCorrupt
	var what partitionChangeFlags
	if eff.View {
		v := p.owner.state.LeaderAndISR()
		was := p.view.Swap(v)
		if was.Role == state.Leader && v.Role != state.Leader {
			// A producer may have appended but not yet called WaitUntilCommitted. It must not mistake the next
			// leader's records at the same offsets for its own.
			p.resignations.Add(1)
		}
		if was.Condition.IsUnverified && !v.Condition.IsUnverified {
			p.log.Store().ForgetUnverified(p.log)
		}
		p.opt.Metrics.countISRChange(was, v)
		if v.Role != was.Role || v.Leader != was.Leader || v.LeaderEpoch != was.LeaderEpoch {
			what |= changedRole
			p.log.SetUploadedEnd(0) // Package tiering sets it again for the new epoch.
		}
		eff.Fetch = eff.Fetch || was.Role == state.Follower && v.Role == state.Leader // The fetcher must stop fetching this partition.
		if !slices.Equal(v.ISR, was.ISR) {
			what |= changedISR
		}
		if off := p.offline.Load(); off != nil {
			p.reportLeaderWriteFailure(off.Err) // If the partition is idle, an offline replica can still be elected leader.
		}
	} else {
		p.publishConditionLocked()
	}
	if eff.AssignEpoch >= 0 {
		p.log.AssignEpoch(eff.AssignEpoch)
		p.limitHorizonLocked()
	}
	if eff.Truncate.Kind != state.Keep {
		p.truncateLocked(now, eff.Truncate)
	}
	if eff.HighWatermark >= 0 {
		p.log.SetHighWatermark(eff.HighWatermark)
	}
	if eff.AdvanceStart >= 0 {
		if err := p.log.AdvanceStartOffset(eff.AdvanceStart); err != nil {
			_ = p.handleLogErrorLocked(err)
		}
	}
	if p.Condition().IsCorrupt != wasCorrupt {
		p.RequestRepair()
	}
	if eff.AssignEpoch >= 0 {
		if m := p.mirror.Load(); m != nil {
			_ = m.restartLocked(now) // The next append or Manager.Refresh tries again.
		}
		p.beginLeaderEpochLocked(now)
		p.abortSourceTxnsLocked(now)
	}
	if what&changedRole != 0 && p.config.Load().Mirror.IsSet() {
		p.opt.Mirror(p)
	}
	if eff.Propose != nil && p.opt.Propose != nil {
		p.opt.Metrics.ISRChanges.Inc()
		p.opt.Propose(p, *eff.Propose)
	}
	if (p.throttle.update(now, p.owner.state) || eff.Fetch) && p.opt.Fetch != nil {
		p.opt.Fetch(p)
	}
	if _, send := p.directoryToAssignLocked(); send && p.opt.AssignDirectory != nil {
		p.opt.AssignDirectory()
	}
	if p.needsRebuildLocked() {
		p.opt.Rebuild(p)
	}
	p.requestISRCheckLocked()
	p.notifyWatchersLocked(what)
	// Complete the waiting requests last. A client that fetches right after its Produce response then finds
	// the partition already marked as changed in its fetch session.
	for _, a := range eff.Answers {
		p.completeOffsetWaiterLocked(a)
	}
	return eff
}

// changeCondition is stepStateMachine for an event that has no effects.
func (p *Partition) changeCondition(now time.Time, ev state.Event) {
	p.owner.Lock()
	defer p.owner.Unlock()
	p.owner.state.Step(now, ev)
	p.publishConditionLocked()
}

func (p *Partition) publishConditionLocked() {
	if c, v := p.owner.state.Condition(), p.view.Load(); c != v.Condition {
		next := *v
		next.Condition = c
		p.view.Store(&next)
	}
}

// notifyWatchersLocked reports changes to the fetch sessions and share groups that watch the partition.
// It reports the flags in the argument, and the offsets that have changed since the last call. If the
// high watermark has changed, it also calls the coordinator's onCommit callback.
func (p *Partition) notifyWatchersLocked(what partitionChangeFlags) {
	m, was := p.watchedOffsets(), p.owner.marks
	p.owner.marks = m
	if m.end != was.end {
		what |= changedEnd
	}
	if m.watermark != was.watermark {
		what |= changedWatermark
	}
	if m.stable != was.stable {
		what |= changedStable
	}
	if m.start != was.start {
		what |= changedStart
	}
	if what == 0 {
		return
	}
	p.watches.notifyPartitionChanged(what)
	if f := p.onCommit.Load(); f != nil && what&changedWatermark != 0 {
		(*f)()
	}
}

func (p *Partition) watchedOffsets() watchedOffsets {
	return watchedOffsets{p.log.StartOffset(), p.log.EndOffset(), p.log.HighWatermark(), p.log.LastStableOffset()}
}

// truncateLocked truncates a follower's log as the state machine requested, and reports the result back to it.
// If the removed records may have been committed, they are kept in quarantine.
func (p *Partition) truncateLocked(now time.Time, t state.LogTruncationRequest) {
	if t.BelowHW {
		p.opt.Logger.LogAttrs(context.Background(), slog.LevelError,
			"committed records were truncated, because the new leader does not have them",
			p.LogAttrs(slog.Int64("high_watermark", p.log.HighWatermark()), slog.Int64("offset", t.Offset), runbook.RecordsCutOff.Attr())...)
	}
	defer p.tiered.ForgetLedger()
	truncate, truncateFully := p.log.Truncate, p.log.TruncateFully
	if p.owner.state.MayCutCommitted(t) {
		truncate, truncateFully = p.log.QuarantineAndTruncate, p.log.QuarantineAndTruncateFully
	}
	var err error
	switch t.Kind {
	case state.Fully:
		err = truncateFully(t.Offset)
	case state.ToBucket:
		err = p.owner.bucketStart.ResetLog()
	default:
		if t.Offset, err = p.startOfBatch(t.Offset); err == nil {
			err = truncate(t.Offset)
		}
	}
	// After a failure, the next fetch triggers the same truncation again. The exception is a log without
	// leader epochs, because the leader cannot detect that such a log has diverged.
	isRepeated := t.Kind != state.To || p.log.LastEpoch() >= 0
	if p.isDiskFull(err) && isRepeated {
		defer p.setFullLocked(now, true)
	} else if err != nil {
		_ = p.handleLogErrorLocked(err)
		if p.Err() != nil {
			return
		}
		if t.Kind != state.ToBucket { // Only a ToBucket truncation is certain to be requested again.
			p.opt.Logger.LogAttrs(context.Background(), slog.LevelError, "replica could not be truncated, and waits for a new leader; check the disk, and restart this broker",
				p.LogAttrs(slog.Any("err", err), runbook.DiskFailed.Attr())...)
			return
		}
		p.opt.Logger.LogAttrs(context.Background(), slog.LevelError, "replica could not begin; check the disk", p.LogAttrs(slog.Any("err", err), runbook.DiskFailed.Attr())...)
	}
	p.stepStateMachineLocked(now, state.LogTruncated{Start: p.LogStartOffset(), LocalStart: p.log.LocalStartOffset(), End: p.LogEndOffset()})
	if damaged := p.log.Damage() != nil; damaged != p.Condition().IsCorrupt {
		p.stepStateMachineLocked(now, state.DamageChanged{Damaged: damaged})
	}
}

// startOfBatch returns the base offset of the batch that contains offset, or offset itself if there is no such
// batch. A leader whose log has diverged can name an offset in the middle of a local batch. Truncation removes
// the whole batch, so the follower must fetch again from the batch's base offset.
func (p *Partition) startOfBatch(offset int64) (int64, error) {
	start := p.log.LocalStartOffset()
	if offset <= start || offset >= p.LogEndOffset() {
		return offset, nil
	}
	for b, err := range p.log.Batches(offset, offset+1) { // It checks the base offset of a batch that begins elsewhere.
		if err == nil {
			return max(min(b.BaseOffset(), offset), start), nil
		}
		if isErrorOfType[*logstore.StorageError](err) { // A hole stays, and its repair brings the first offsets.
			return 0, err
		}
	}
	return offset, nil
}

// flush syncs the log and reports the synced offset to the replication state. Concurrent
// callers share one sync.
func (p *Partition) flush(now time.Time) error {
	if err := p.log.Flush(); err != nil {
		p.owner.Lock()
		defer p.owner.Unlock()
		if p.isDiskFull(err) {
			p.flushDue.Store(true)
			p.setFullLocked(now, true)
			p.requestRefresh()
		}
		return p.handleLogErrorLocked(err)
	}
	p.stepStateMachine(now, state.LogFlushed{To: p.log.FlushedOffset()})
	return nil
}

// isDiskFull reports whether err is a lack of disk space, after which the log still works.
func (p *Partition) isDiskFull(err error) bool { return vfs.IsNoSpace(err) && p.log.Err() == nil }

// flushInBackground syncs the log in the background.
func (p *Partition) flushInBackground() {
	if p.flushing.Swap(true) {
		return // The running flush repeats if records were appended meanwhile.
	}
	p.opt.background.Go(func() {
		for again := true; again; {
			end := p.LogEndOffset()
			err := p.flush(time.Now())
			p.flushing.Store(false)
			again = err == nil && p.LogEndOffset() != end && !p.flushing.Swap(true)
		}
	})
}

// HandleLogError takes the replica offline if its log has failed permanently. It returns the error that
// the caller should put in its response.
func (p *Partition) HandleLogError(err error) error {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.handleLogErrorLocked(err)
}

func (p *Partition) handleLogErrorLocked(err error) error {
	dirErr := p.Dir().Err()
	if p.log.Err() == nil && dirErr == nil {
		return err // The operation failed, but the log still works.
	}
	off := &OfflineError{Topic: p.topic, Partition: p.number, Err: err, id: p.id}
	if p.offline.CompareAndSwap(nil, off) {
		if dirErr == nil { // The directory has its own message.
			p.opt.Logger.LogAttrs(context.Background(), slog.LevelError, "partition is offline because its log failed, restart the broker when its disk works again",
				p.LogAttrs(slog.String("dir", p.log.Dir()), slog.Int64("log_end", p.LogEndOffset()), slog.Any("err", err), runbook.DiskFailed.Attr())...)
		}
		for t := range p.owner.waits {
			p.completeOffsetWaiterLocked(state.OffsetWaitResult{Ticket: t, Err: off, LowWatermark: -1})
		}
		p.watches.notifyPartitionChanged(changedRole)
		if f := p.onCommit.Load(); f != nil {
			(*f)()
		}
		p.reportLeaderWriteFailure(err)
	}
	return p.offline.Load()
}

// reportLeaderWriteFailure takes the directory offline after a failed write, so that the controller elects
// other leaders. It does so only if this broker leads the partition and another replica is in sync.
func (p *Partition) reportLeaderWriteFailure(err error) {
	if v := p.view.Load(); v.Role == state.Leader && len(v.ISR) > 1 {
		p.Dir().Fail(fmt.Errorf("the leader of %s-%d cannot write: %w", p.topic, p.number, err))
	}
}

// isDiskFailure reports whether err means that a write failed because of the disk. It returns false
// for "too many open files", because clients can cause that error by opening many connections.
func isDiskFailure(err error) bool {
	return isErrorOfType[*logstore.StorageError](err) && !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE)
}

// completeOffsetWaiterLocked delivers a result to the waiting request whose id is a.Ticket. That request
// may have ended already, because all waiting requests fail when the replica goes offline.
func (p *Partition) completeOffsetWaiterLocked(a state.OffsetWaitResult) {
	if ch, ok := p.owner.waits[a.Ticket]; ok {
		ch <- a // Never blocks: ch is buffered and gets only one answer.
		delete(p.owner.waits, a.Ticket)
	}
}

// close stops serving the replica. Waiting callers get an error, and fetches that wait for new
// records are woken.
func (p *Partition) close(now time.Time) {
	p.owner.Lock()
	v := p.view.Load()
	p.stepStateMachineLocked(now, state.PartitionMetadataReceived{
		Leader: -1, LeaderEpoch: v.LeaderEpoch + 1, PartitionEpoch: v.PartitionEpoch + 1, Replicas: v.Replicas,
	})
	p.owner.closed = true
	p.owner.Unlock()
	p.watches.notifyPartitionRemoved()
}

// setConfig applies changed settings.
func (p *Partition) setConfig(now time.Time, cfg *TopicConfig) {
	if cfg.Mirror.IsSet() {
		p.useMirror()
	}
	p.config.Store(cfg)
	p.owner.Lock()
	p.log.SetConfig(cfg.Log)
	p.throttle.configure(cfg, p.number)
	flush := !p.owner.closed && p.stepStateMachineLocked(now, state.ConfigChanged{Config: cfg.replication(p.opt.Timing)}).Flush
	p.owner.Unlock()
	if flush {
		p.flushInBackground()
	}
}

// handleBackgroundLogChanges checks for two changes that happen to the log in the background. If the
// log has failed, for example in a background sync, it takes the replica offline. If retention has
// advanced the log start offset, it tells the replication state machine.
func (p *Partition) handleBackgroundLogChanges(now time.Time) {
	if err := p.log.Err(); err != nil && p.offline.Load() == nil {
		_ = p.HandleLogError(err)
	}
	p.ReportDamage(now) // The cleaner may have found a hole, or retention removed one.
	p.RequestRepair()
	if m := p.mirror.Load(); m != nil && (m.hasOpenTxns.Load() || m.startsBelowRestart()) {
		p.owner.Lock()
		_ = m.restartLocked(now) // The log reports a failed write.
		_ = m.abortTxnsLocked(now)
		p.owner.Unlock()
	}
	if start := p.log.StartOffset(); start != p.started.Load() {
		p.started.Store(start)
		p.stepStateMachine(now, state.LogStartAdvanced{Start: start})
	}
}
