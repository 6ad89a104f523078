package state

import (
	"slices"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Condition says what may be wrong with a replica's log. The zero value is a whole log. The faults overlap: a corrupt
// log can also be short, and be rebuilding. Only the state machine changes a Condition, and two can be compared with ==.
//
//	fault           begins with                          ends with
//	maybe short     LogOpened                            a place in the ISR, or the leadership
//	lacks records   RecordsLost, a lost directory        a complete copy, or an operator (directory.go)
//	corrupt         CorruptionChanged                        a refill, a rebuild or a salvage (corruption.go)
//	rebuilding      one of the RebuildReasons            a complete copy, or the leadership (rebuild.go)
//
// A replica that is elected while it may be short leads after a loss. The state that other logs have about the
// partition may then be wrong, and so may the state that a coordinator loads from it.
type Condition struct {
	// LastLoss is the last loss that this replica has noticed as the leader since the broker started, or nil.
	LastLoss *Loss
	// StoredLossEpoch is the first leader epoch after the last loss that the metadata knows, or 0.
	StoredLossEpoch int32
	// StoredTruncations are the truncations that the metadata knows, or nil if it knows none.
	StoredTruncations *metadata.Truncations
	// Truncation describes the log at the start of the last epoch that this replica has led after a possible loss. It is nil
	// if there was no such epoch since the broker started.
	Truncation *metadata.Truncation

	// IsCorrupt is true while the log has a corrupt range.
	IsCorrupt bool
	// Rebuild is NoRebuild unless the replica is a follower that must copy its log again.
	Rebuild RebuildReason
	// IsUnverified is true from a LogUnverified until the log is empty or leads. Consumers must not read it.
	IsUnverified bool
	// IsDiskFull is true from the time a full disk rejects a write until the disk has free space again.
	IsDiskFull bool
	// LeadsAfterLoss is true from the election of a replica that may lack committed records until its LossNoticed.
	LeadsAfterLoss bool

	mayBeShort       bool // See LogOpened.
	isOnlyUnverified bool // See LogOpened. It ends with mayBeShort.
	loss             lossState
	isGone           bool // See RecordsLost.All. It ends with the loss.
	isLossUntold     bool // No controller has accepted the report of LastLoss yet.
}

// lossState says whether the log has all committed records that it ever had.
type lossState int8

const (
	intact  lossState = iota
	lacking           // The log may lack such records.
	copied            // The log has since reached a leader's high watermark.
)

// Loss says where a leader may lack committed records.
type Loss struct {
	End   int64 // The end of the log. Other records may have had the offsets from here on.
	Epoch int32 // The first leader epoch after the loss.
}

// LacksRecords reports whether the replica has lost records and has not copied them again yet.
func (c Condition) LacksRecords() bool { return c.loss != intact }

// IsWhole reports whether nothing suggests that the log has lost its end. A missing journal is no evidence against a
// record, so it must not make the winner of an election fence its producers.
func (c Condition) IsWhole() bool {
	return !c.mayBeShort && !c.LeadsAfterLoss && (!c.LacksRecords() || c.isOnlyUnverified)
}

// IsUnverifiedAt is IsUnverified for a log with the given end offset. An empty log cannot carry the mark.
func (c Condition) IsUnverifiedAt(end int64) bool {
	return c.IsUnverified || c.isOnlyUnverified && end == 0
}

// EndsAtLoss reports whether a log with the given end offset has got no record since LastLoss.
func (c Condition) EndsAtLoss(end int64) bool { return c.LastLoss != nil && c.LastLoss.End == end }

// EndsAtTruncation reports whether a log with the given end offset has got no record since a leader began an epoch after a
// possible loss. Unlike EndsAtLoss, it remembers that across a restart, and ignores a salvage.
func (c Condition) EndsAtTruncation(end int64) bool {
	if c.Truncation != nil && c.Truncation.End == end {
		return true
	}
	return c.StoredTruncations != nil && slices.ContainsFunc(*c.StoredTruncations, func(t metadata.Truncation) bool { return t.End == end })
}

// IsBeforeLoss reports whether the record at an offset is older than the last loss that the metadata knows. The leader of
// that time may have ended before it dealt with the loss.
func (c Condition) IsBeforeLoss(offset int64, epochForOffset func(int64) int32) bool {
	if c.StoredLossEpoch == 0 {
		return false
	}
	epoch := epochForOffset(offset)
	return epoch >= 0 && epoch < c.StoredLossEpoch
}

// MustRememberPowerCut reports whether the next startup must suspect a loss again, because the metadata lacks it. A
// controller of Apache Kafka never stores a loss, so after its response only an open transaction from before it counts.
func (c Condition) MustRememberPowerCut(open func() []OpenTxn) bool {
	if c.mayBeShort || c.LeadsAfterLoss {
		return true
	}
	if c.LastLoss == nil || c.LastLoss.Epoch <= c.StoredLossEpoch {
		return false
	}
	return c.isLossUntold || slices.ContainsFunc(open(), func(t OpenTxn) bool { return t.First < c.LastLoss.End })
}

// Condition returns the replica's condition. Any event may change it.
func (s *ReplicaStateMachine) Condition() Condition {
	c := s.cond
	c.Rebuild = s.RebuildReason()
	return c
}

// LogOpened is the first event of a replica. It reports what the startup knows of the log, and has no effects.
type LogOpened struct {
	// MayBeShort means that a power cut or a fault may have taken records from the end of the log.
	MayBeShort bool
	// IsOnlyUnverified means that the replica will count as lacking records only because its log cannot be verified.
	IsOnlyUnverified bool
}

// AssignmentChanged comes before each PartitionMetadataReceived from a metadata image, and has no effects.
type AssignmentChanged struct {
	Was, Next *controller.Partition // Was is nil for the first image.
}

// LossNoticed says that the leader may lack committed records from the offset End on. The leader tells the controller,
// so that later leaders know it.
type LossNoticed struct {
	End int64
	// AtEpochStart is true if the caller acts on Condition.LeadsAfterLoss. It is false after a salvage.
	AtEpochStart bool
	// Truncation describes the log at the start of the epoch. It is nil after a salvage.
	Truncation *metadata.Truncation
}

func (LogOpened) isEvent()         {}
func (AssignmentChanged) isEvent() {}
func (LossNoticed) isEvent()       {}

func (s *ReplicaStateMachine) onLogOpened(ev LogOpened) Effects {
	s.cond.mayBeShort, s.cond.isOnlyUnverified = ev.MayBeShort, ev.IsOnlyUnverified
	return newEmptyEffects()
}

func (s *ReplicaStateMachine) onAssignmentChanged(ev AssignmentChanged) Effects {
	c, node, was, next := &s.cond, s.node, ev.Was, ev.Next
	c.StoredLossEpoch = next.LossEpoch()
	if stored := next.Truncations(); len(stored) == 0 {
		c.StoredTruncations = nil
	} else if c.StoredTruncations == nil || !slices.Equal(*c.StoredTruncations, stored) {
		c.StoredTruncations = new(stored)
	}
	switch {
	case next.Leader == node && (was == nil || was.Leader != node || was.LeaderEpoch != next.LeaderEpoch):
		wasComplete := was != nil && was.MayBeComplete(node) && !mayHaveMissedCommits(node, was, next)
		// The controller has then compared this log with one that has all committed records, whatever this disk has been through.
		isProvenComplete := next.Recovering && next.IsLossless()
		if !isProvenComplete && (c.mayBeShort && !joinsAsLeader(node, was, next) || next.Recovering && !wasComplete) {
			c.LeadsAfterLoss = true
		}
		c.mayBeShort, c.isOnlyUnverified = false, false
	case next.Leader >= 0 && slices.Contains(next.ISR, node):
		c.mayBeShort, c.isOnlyUnverified = false, false // It has copied what it had lost.
	}
	return newEmptyEffects()
}

// joinsAsLeader reports whether a follower has entered the ISR and become the leader between two images, as at the end of a
// move. It has copied all committed records then. After an election from outside of the ISR, the partition is recovering.
func joinsAsLeader(node int32, was, next *controller.Partition) bool {
	if was == nil || slices.Contains(was.ISR, node) || next.Recovering {
		return false
	}
	// An eligible replica can be elected without that, but is then alone in the ISR.
	return len(next.ISR) > 1 || !was.MayBeComplete(node)
}

// mayHaveMissedCommits reports whether another leader may have committed records without this node between two images. A
// broker that was frozen or cut off gets many changes in one image.
func mayHaveMissedCommits(node int32, was, next *controller.Partition) bool {
	switch {
	case len(was.Replicas) == 1 && len(next.Replicas) == 1:
		return false
	case was.Leader >= 0 && was.Leader != node:
		return next.PartitionEpoch > was.PartitionEpoch+1
	}
	return next.LeaderEpoch > was.LeaderEpoch+1
}

func (s *ReplicaStateMachine) onLossNoticed(ev LossNoticed) Effects {
	eff, epoch := newEmptyEffects(), s.known.LeaderEpoch
	s.cond.LastLoss = &Loss{End: ev.End, Epoch: epoch}
	if ev.AtEpochStart {
		s.cond.LeadsAfterLoss = false
	}
	if t := ev.Truncation; t != nil {
		previous, stored := s.cond.Truncation, s.cond.StoredTruncations
		if s.cond.isLossUntold && previous != nil && (stored == nil || stored.NewestEpoch() < previous.Epoch) {
			t = new(previous.Join(*t)) // A proposal has room for one truncation, and the previous one is not stored yet.
		}
		s.cond.Truncation = t
	}
	if s.role == Leader && (epoch > s.cond.StoredLossEpoch || ev.Truncation != nil) {
		s.lossEpoch, s.cond.isLossUntold = epoch, true
		eff.View = true
		s.tellLoss(&eff)
	}
	return eff
}

// TakeOver makes the new state machine of a rebuilt log remember what the replica may lack, and what it has told the
// controller or still must tell it. The faults of the old files end. The caller then passes the metadata again.
func (s *ReplicaStateMachine) TakeOver(old *ReplicaStateMachine) {
	s.known, s.confirmedEpoch, s.isNewCopy, s.lossEpoch = old.known, old.known.LeaderEpoch, old.isNewCopy, old.lossEpoch
	s.cond = Condition{mayBeShort: old.cond.mayBeShort, loss: old.cond.loss, isLossUntold: old.cond.isLossUntold, Truncation: old.cond.Truncation}
}
