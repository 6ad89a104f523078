package state

import (
	"fmt"
	"time"

	"github.com/moldau-broker/moldau/logstore/compact"
)

// Config configures a partition's replication.
type Config struct {
	// MinISR is Kafka's min.insync.replicas: the number of in-sync replicas that acks=all requires.
	// It is at least 1. If the partition has fewer than MinISR replicas, all its replicas must be in
	// sync.
	MinISR int32
	// FlushedOnly lets a leader commit only records that it has synced, and a follower fetch only when it has synced its
	// log. It is set for moldau.log.sync=true, and for flush.messages=1.
	FlushedOnly bool
	// LagTime is how long a follower may lag behind before it leaves the in-sync replicas.
	// Kafka's replica.lag.time.max.ms, default 30 s.
	LagTime time.Duration
	// Backoff is the pause after a failed fetch. Kafka's replica.fetch.backoff.ms, default
	// 1 s.
	Backoff time.Duration
}

// LeaderEpochReader gives read access to the leader epochs of the replica's log.
type LeaderEpochReader interface {
	// LastEpoch returns the newest epoch; -1 if there is none.
	LastEpoch() int32
	// EndOffsetForEpoch returns the log's largest leader epoch that is less than or equal to the
	// requested epoch, together with its end offset. Both values are -1 if unknown.
	EndOffsetForEpoch(epoch int32) (found int32, end int64)
}

// Log is what the state machine reads from the replica's log.
type Log interface {
	LeaderEpochReader
	// LocalStartOffset returns the first offset on this broker's disk.
	LocalStartOffset() int64
	// Horizon returns how far compaction has changed the log.
	Horizon() compact.Horizon
}

// InitialLogOffsets holds the offsets of the replica's log when the ReplicaStateMachine is created.
type InitialLogOffsets struct {
	Start, End    int64
	Flushed       int64
	HighWatermark int64
}

// Role is this broker's role for the partition.
type Role int8

const (
	// Idle is the role of a replica that the controller has not yet made leader or follower.
	Idle Role = iota
	// Leader appends records and serves followers.
	Leader
	// Follower is the role of a replica that copies the leader's log or waits for a leader.
	Follower
)

func (r Role) String() string { return [...]string{"idle", "leader", "follower"}[r] }

// ReplicaStateMachine is the replication state machine of one partition on one broker. It is not safe for
// concurrent use.
//
// Step checks these invariants:
//
//	start <= hw <= end, flushed <= end
//	only a leader has a pending proposal
//
// The high watermark falls only if the log is truncated.
type ReplicaStateMachine struct {
	cfg   Config
	log   Log
	known PartitionMetadataReceived // The newest partition metadata; its epochs are -1 if there is none yet.

	// start and end are the log start offset and the log end offset. All records below flushed are synced to
	// disk. hw is the high watermark.
	start, end, flushed, hw int64

	cond Condition // Without the field Rebuild, which Condition derives.
	// lossEpoch is the leader epoch of the last loss that this replica has had to report, or 0.
	lossEpoch int32

	// The following fields are used only while this broker is the leader.
	isr        []int32 // The ISR as committed by the controller. It is shared, so it is only replaced.
	pending    *pendingISR
	epochStart int64 // Start offset of the current leader epoch; -1 if not the leader.
	followers  []FollowerProgress
	brokers    RegisteredBrokers
	waits      offsetWaiterQueue // Requests waiting for the high watermark.
	lowWaits   offsetWaiterQueue // Requests waiting for the low watermark.
	proposals  uint64

	fetch followerFetchState // Used by a follower.

	// unrepairable is a corrupt range of a follower that only a rebuild can repair, or nil.
	unrepairable *OffsetRange

	// The small fields are grouped to avoid padding, which adds up with 100,000 replicas.

	node int32
	// confirmedEpoch is the last leader epoch in which the log is known to have agreed with the leader's, or 0.
	confirmedEpoch int32
	role           Role
	// stale is the reason why compaction forces this follower to copy the whole log again, or NoRebuild.
	stale RebuildReason
	// sharesCorruption is true if the last repair has shown that neither the leader nor, for a leader, any in-sync replica
	// can read the corrupt ranges.
	sharesCorruption bool
	// hasAskedForElection is true once the leader of the epoch askedInEpoch has stepped aside without a substitute.
	hasAskedForElection bool
	askedInEpoch        int32
	// isNewCopy is true while a new or emptied replica has not yet synced the records that it copied. See
	// newcopy.go.
	isNewCopy bool
	syncs     syncWatch
}

// New returns the initial replication state of a replica. node is this broker's id.
func New(node int32, cfg Config, log Log, at InitialLogOffsets) *ReplicaStateMachine {
	return &ReplicaStateMachine{
		node: node, cfg: cfg, log: log,
		known: PartitionMetadataReceived{Leader: -1, LeaderEpoch: -1, PartitionEpoch: -1},
		start: at.Start, end: at.End, flushed: at.Flushed, hw: at.HighWatermark,
		epochStart: -1,
	}
}

// Step applies one event to the replication state and returns the actions that the caller must
// perform.
func (s *ReplicaStateMachine) Step(now time.Time, ev Event) Effects {
	eff := s.step(now, ev)
	s.endLossIfRepaired()
	s.endNewCopyIfSynced()
	s.checkInvariants()
	return eff
}

func (s *ReplicaStateMachine) step(now time.Time, ev Event) Effects {
	switch ev := ev.(type) {
	case LeaderLogAppended:
		return s.onLeaderLogAppended(now, ev)
	case LeaderLogRestarted:
		return s.onLeaderLogRestarted(now, ev)
	case LogFlushed:
		return s.onLogFlushed(now, ev)
	case CommitWaitRequested:
		return s.onCommitWaitRequested(ev)
	case FollowerFetchServed:
		return s.onFollowerFetchServed(now, ev)
	case PartitionMetadataReceived:
		return s.onPartitionMetadataReceived(now, ev)
	case RegisteredBrokers:
		s.brokers = ev
		eff := s.updateWatermarks(now)
		s.retryISRExpansion(&eff)
		return eff
	case ConfigChanged:
		s.cfg = ev.Config
		eff := s.updateWatermarks(now)
		eff.Flush = s.NeedsFlush()
		return eff
	case CorruptionChanged:
		return s.onCorruptionChanged(ev)
	case RoomChanged:
		s.cond.IsDiskFull = ev.Full
		return newEmptyEffects()
	case RepairAttempted:
		return s.onRepairAttempted(ev)
	case CopyResponseReceived:
		return s.onCopyResponse(ev)
	case CopyImpossible:
		return s.onCopyImpossible(ev)
	case LogUnverified:
		return s.onLogUnverified()
	case RecordsLost:
		s.cond.loss, s.cond.isGone = lacking, s.cond.isGone || ev.All
		return newEmptyEffects()
	case LogStartAdvanced:
		return s.onLogStartAdvanced(ev)
	case LowWatermarkWaitRequested:
		return s.onLowWatermarkWaitRequested(ev)
	case OffsetWaitCanceled:
		s.waits.remove(ev.Ticket)
		s.lowWaits.remove(ev.Ticket)
		return newEmptyEffects()
	case ISRCheckTick:
		return s.onISRCheckTick(now)
	case SyncCheckTick:
		return s.onSyncCheckTick(now)
	case LossNoticed:
		return s.onLossNoticed(ev)
	case LogOpened:
		return s.onLogOpened(ev)
	case AssignmentChanged:
		return s.onAssignmentChanged(ev)
	case AlterPartitionResponseReceived:
		return s.onAlterPartitionResponse(now, ev)
	case FetchResponseReceived:
		return s.onFetchResponse(now, ev)
	case LeaderOffsetsReceived:
		return s.onLeaderOffsetsReceived(now, ev)
	case FollowerLogAppended:
		return s.onFollowerLogAppended(now, ev)
	case FollowerAppendFailed:
		return s.onFollowerAppendFailed(now, ev)
	case BucketStartFound:
		return s.onBucketStartFound(ev)
	case LogTruncated:
		return s.onLogTruncated(now, ev)
	}
	panic("BUG: replication state stepped with an unknown event") // Printing ev here would make every event escape to the heap.
}

// onPartitionMetadataReceived makes this broker the leader or a follower, as the new partition
// metadata requires. It ignores outdated metadata.
func (s *ReplicaStateMachine) onPartitionMetadataReceived(now time.Time, a PartitionMetadataReceived) Effects {
	if a.PartitionEpoch < s.known.PartitionEpoch || a.LeaderEpoch < s.known.LeaderEpoch {
		return newEmptyEffects()
	}
	s.onDirectoryReceived(a)
	var eff Effects
	if a.Leader == s.node {
		eff = s.becomeLeader(now, a)
	} else {
		eff = s.becomeFollower(a)
	}
	s.noteNewCopy()
	s.returnIfNeeded()
	eff.Flush = s.NeedsFlush()
	return eff
}

// NeedsFlush reports whether the log has records that cannot be committed until they are
// synced, or that must be synced before the next fetch.
func (s *ReplicaStateMachine) NeedsFlush() bool {
	return s.highWatermarkUpperBound() < s.end || s.waitsForFirstSync()
}

// highWatermarkUpperBound returns the highest value that the local log allows for the high watermark.
// This is the synced offset if Config.FlushedOnly is set, and otherwise the log end offset.
func (s *ReplicaStateMachine) highWatermarkUpperBound() int64 {
	if s.cfg.FlushedOnly {
		return s.flushed
	}
	return s.end
}

func (s *ReplicaStateMachine) onLogStartAdvanced(ev LogStartAdvanced) Effects {
	if ev.Start <= s.start {
		return newEmptyEffects()
	}
	s.start = ev.Start
	eff := newEmptyEffects()
	// A follower reports its new log start offset with a fetch, or the leader of an idle partition would never
	// learn it.
	eff.Fetch = s.role == Follower
	s.completeLowWatermarkWaiters(&eff)
	return eff
}

func (s *ReplicaStateMachine) onLogFlushed(now time.Time, ev LogFlushed) Effects {
	if to := min(ev.To, s.end); to > s.flushed {
		s.flushed, s.syncs.waited = to, 0
	}
	if !s.cfg.FlushedOnly {
		eff := newEmptyEffects()
		eff.Fetch = s.isNewCopy
		return eff
	}
	if s.role == Leader {
		return s.updateWatermarks(now)
	}
	eff := newEmptyEffects()
	s.adoptLeaderHighWatermark(&eff)
	eff.Fetch = true
	return eff
}

// notLeaderError returns the error for requests that only the leader may serve.
func (s *ReplicaStateMachine) notLeaderError() error {
	return &NotLeaderError{Leader: s.known.Leader, Epoch: s.known.LeaderEpoch}
}

// Role returns this broker's role for the partition.
func (s *ReplicaStateMachine) Role() Role { return s.role }

// HighWatermark returns the first offset that is not known to be committed.
func (s *ReplicaStateMachine) HighWatermark() int64 { return s.hw }

// LogEndOffset returns the log end offset that was last reported to the state machine.
func (s *ReplicaStateMachine) LogEndOffset() int64 { return s.end }

func (s *ReplicaStateMachine) checkInvariants() {
	if s.start > s.hw || s.hw > s.end || s.flushed > s.end {
		panic(fmt.Sprintf("BUG: start %d, high watermark %d, end %d, flushed %d", s.start, s.hw, s.end, s.flushed))
	}
	if s.pending != nil && s.role != Leader {
		panic("BUG: a change of the in-sync replicas is pending at a " + s.role.String())
	}
}
