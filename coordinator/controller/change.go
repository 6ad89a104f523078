package controller

import (
	"slices"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// electionType says which replicas may become leader.
type electionType int8

const (
	electOnline    electionType = iota // An in-sync replica, preferably the current leader.
	electPreferred                     // An in-sync replica, the preferred leader if possible.
	electUnclean                       // Any replica, if no in-sync replica can lead. Records may be lost.
)

// partitionChange computes the new state of one partition from the wanted ISR, replicas and
// directories. It completes a finished reassignment, updates the eligible leader replicas
// (KIP-966), elects a leader, and returns all of this as one record.
//
// Create a partitionChange with Shard.newPartitionChange, set the fields that should change, then
// call toRecord.
type partitionChange struct {
	p     *Partition
	topic kafkaid.ID
	s     *Shard // Holds the replicas' reports about their logs; see recovery.go.
	// isActive reports whether a broker is unfenced and not shutting down, once this change is applied.
	isActive func(broker int32) bool
	// canHostLeader reports whether a broker can lead the partition: it is active and its
	// directory is online.
	canHostLeader func(broker int32) bool
	defaultDir    func(broker int32) kafkaid.ID
	level         metadata.VersionLevel
	elr           bool
	minISR        int // If the ISR is smaller than this, eligible leader replicas are tracked.

	election   electionType
	isr        []int32
	replicas   []int32
	removing   []int32
	adding     []int32
	eligible   []int32
	recovering bool
	unclean    int32 // A broker that may have lost unflushed records; -1 if none.
	dirs       map[int32]kafkaid.ID
	wanted     int32 // The leader that an operator has chosen in an unclean election; -1 if none.
}

// newPartitionChange returns a partitionChange that is initialized with the partition's current state.
func (s *Shard) newPartitionChange(t *Topic, p *Partition, minISR int) *partitionChange {
	c := &partitionChange{
		p: p, topic: t.ID, s: s, wanted: metadata.NoLeader, defaultDir: s.defaultLogDir, level: s.level, elr: s.usesELR(p), minISR: minISR,
		isr: p.ISR, replicas: p.Replicas, removing: p.Removing, adding: p.Adding, eligible: p.ELR,
		recovering: p.Recovering, unclean: metadata.NoLeader,
	}
	c.setActiveBrokers(s.isBrokerActive)
	return c
}

// usesELR reports whether eligible leader replicas (ELR) apply to p. A partition that lost its leader before
// ELR was enabled follows the old rules until it has a leader again. Its ISR still contains the last leader,
// which may have lost records in a crash.
func (s *Shard) usesELR(p *Partition) bool {
	waitsWithoutELR := isLeaderless(p) && len(p.ISR) == 1 && len(p.ELR) == 0 && len(p.LastKnownELR) == 0
	return s.isELREnabled() && !waitsWithoutELR
}

// setActiveBrokers sets isActive, and canHostLeader to match it.
func (c *partitionChange) setActiveBrokers(isActive func(int32) bool) {
	c.isActive = isActive
	c.canHostLeader = func(broker int32) bool { return isActive(broker) && c.s.isReplicaDirOnline(c.p, broker) }
}

// toRecord returns the change as a record, or nil if nothing changes.
func (c *partitionChange) toRecord() *metadata.PartitionChangeRecord {
	r := metadata.NewPartitionChangeRecord(c.topic, c.p.ID)
	// The order matters: the ELR depends on the final ISR, and the election on both.
	c.completeReassignment()
	c.updateEligibleLeaders()
	r.Lossless = c.p.Recovering && c.p.isLossless // Only an unclean election changes that.
	c.electLeader(r)
	if r.Leader == metadata.LeaderAsBefore && !containsAll(c.replicas, c.p.Replicas) {
		// Setting the leader again bumps the leader epoch. This fences the removed replicas, which must
		// no longer fetch or count as in sync.
		r.Leader = c.p.Leader
	}
	c.writeISRToRecord(r)
	c.writeLastKnownELRToRecord(r)
	c.writeAssignmentToRecord(r)
	if c.recovering != c.p.Recovering {
		r.LeaderRecoveryState = metadata.Recovered
		if c.recovering {
			r.LeaderRecoveryState = metadata.Recovering
		}
	}
	if r.IsEmpty() {
		return nil
	}
	return r
}

// completeReassignment ends a reassignment once enough target replicas are in the ISR.
func (c *partitionChange) completeReassignment() {
	if len(c.adding) == 0 && len(c.removing) == 0 {
		return
	}
	isr, replicas := sliceDifference(c.isr, c.removing), sliceDifference(c.replicas, c.removing)
	if len(replicas) == 0 || !containsAll(isr, replicas) && !c.mayEndWithoutStayingReplica(isr) {
		return
	}
	if c.p.Leader == metadata.NoLeader && !slices.ContainsFunc(isr, c.canHostLeader) {
		// The last member of an ISR stays in it even if it has lost its disk. The replicas that would be
		// removed may have the only copies of the records.
		return
	}
	c.isr, c.replicas, c.adding, c.removing = isr, replicas, nil, nil
}

// updateEligibleLeaders updates the eligible leader replicas (ELR). While the ISR is smaller than
// minISR, a replica that leaves the ISR joins the ELR, because it still has every acknowledged
// record. There are two exceptions:
//   - The replica's broker shut down uncleanly, so it may have lost records.
//   - A reassignment removes the replica, so its broker deletes the log.
func (c *partitionChange) updateEligibleLeaders() {
	if !c.elr {
		return
	}
	// Once the ISR is large enough, the high watermark advances again, so replicas outside the ISR can no
	// longer be assumed to have all committed records (KIP-966).
	if len(c.isr) >= c.minISR {
		c.eligible = nil
		return
	}
	var eligible []int32
	for _, ids := range [][]int32{c.eligible, c.p.ISR} {
		for _, id := range ids {
			if slices.Contains(c.replicas, id) && !slices.Contains(c.isr, id) && id != c.unclean && !slices.Contains(eligible, id) {
				eligible = append(eligible, id)
			}
		}
	}
	slices.Sort(eligible)
	c.eligible = eligible
}

// electLeader chooses the partition's leader. If the leader changes, it stores the new leader in r.
func (c *partitionChange) electLeader(r *metadata.PartitionChangeRecord) {
	leader, unclean := c.chooseLeader()
	if leader == c.p.Leader {
		return
	}
	r.Leader = leader
	if slices.Contains(c.eligible, leader) {
		c.isr = []int32{leader}
		c.eligible = sliceDifference(c.eligible, c.isr)
	}
	if unclean {
		// After an unclean election, only the new leader is in sync. The other replicas must first
		// truncate their logs to match it.
		r.ISR = []int32{leader}
		r.Lossless = c.isLossless(leader)
		c.adoptReportedDir(leader)
		if !c.p.Recovering {
			r.LeaderRecoveryState = metadata.Recovering
		}
	}
}

// chooseLeader returns the broker that should lead the partition, or NoLeader. unclean is true if that broker
// may lack acknowledged records.
//
// It first tries the replicas that are known to be complete: the preferred leader if this is a preferred
// election, then the current leader, then the others in assignment order. Failing that, it takes the
// operator's choice, the result of comparing the replicas' logs, or the last known leader. Any other replica
// is chosen only if unclean elections are allowed.
func (c *partitionChange) chooseLeader() (broker int32, unclean bool) {
	if c.election == electPreferred && len(c.replicas) > 0 && c.isCleanLeaderCandidate(c.replicas[0]) {
		return c.replicas[0], false
	}
	if c.isCleanLeaderCandidate(c.p.Leader) {
		return c.p.Leader, false
	}
	if i := slices.IndexFunc(c.replicas, c.isCleanLeaderCandidate); i >= 0 {
		return c.replicas[i], false
	}
	// No replica that can lead is known to be complete, so each of the following elections is unclean.
	broker = c.wanted
	switch {
	case broker != metadata.NoLeader:
	case c.comparesLogs():
		broker = c.chooseByLogs()
	// The last leader is the best guess (Kafka's PartitionChangeBuilder.canElectLastKnownLeader).
	case c.elr && len(c.eligible) == 0 && len(c.isr) == 0 && len(c.p.LastKnownELR) == 1 && c.canHostLeader(c.p.LastKnownELR[0]):
		broker = c.p.LastKnownELR[0]
	}
	if broker == metadata.NoLeader && c.election == electUnclean {
		broker = c.chooseUncleanly()
	}
	return broker, broker != metadata.NoLeader
}

// isCleanLeaderCandidate reports whether the replica on the given broker can become leader without data loss. The
// replica must be in the ISR, or be an eligible leader replica (ELR) while the ISR is empty.
func (c *partitionChange) isCleanLeaderCandidate(broker int32) bool {
	has := slices.Contains(c.isr, broker) || len(c.isr) == 0 && slices.Contains(c.eligible, broker)
	// Without ELR, the last member stays in the ISR even after a crash, and only the recovery state records
	// that it crashed.
	hasCrashed := !c.elr && isLeaderless(c.p) && c.recovering
	return has && c.canHostLeader(broker) && (!hasCrashed || !c.comparesLogs())
}

// writeISRToRecord writes changes to the ISR and to the eligible leader replicas.
func (c *partitionChange) writeISRToRecord(r *metadata.PartitionChangeRecord) {
	if r.ISR != nil || !c.elr {
		c.eligible = nil
	}
	if !slices.Equal(c.eligible, c.p.ELR) {
		r.ELR = emptyIfNil(c.eligible)
	}
	// Without eligible leader replicas (ELR), the last replica is never removed from the ISR,
	// because only that replica may become leader later.
	if r.ISR == nil && (len(c.isr) > 0 || c.elr) && !slices.Equal(c.isr, c.p.ISR) {
		r.ISR = emptyIfNil(c.isr)
	}
	if c.level < metadata.Level36IV0 && r.Leader == metadata.LeaderAsBefore && r.ISR != nil && !containsAll(r.ISR, c.p.ISR) {
		// Older brokers need a new leader epoch when the ISR shrinks (KAFKA-15021).
		r.Leader = c.p.Leader
	}
}

// writeLastKnownELRToRecord stores the previous leader in LastKnownELR when the partition loses its
// leader, and clears the field when a new leader is elected.
func (c *partitionChange) writeLastKnownELRToRecord(r *metadata.PartitionChangeRecord) {
	switch {
	case !c.elr:
	case r.Leader == metadata.NoLeader && len(c.p.LastKnownELR) == 0:
		r.LastKnownELR = []int32{c.p.Leader}
	case r.Leader >= 0 && len(c.p.LastKnownELR) > 0:
		r.LastKnownELR = []int32{}
	}
}

func (c *partitionChange) writeAssignmentToRecord(r *metadata.PartitionChangeRecord) {
	if len(c.replicas) > 0 {
		if !slices.Equal(c.replicas, c.p.Replicas) {
			r.Replicas = c.replicas
		}
		if dirs := c.replicaLogDirs(); c.level.SupportsReplicaLogDirs() && !slices.Equal(dirs, c.p.Directories) {
			r.Directories = dirs
		}
	}
	if !slices.Equal(c.removing, c.p.Removing) {
		r.RemovingReplicas = emptyIfNil(c.removing)
	}
	if !slices.Equal(c.adding, c.p.Adding) {
		r.AddingReplicas = emptyIfNil(c.adding)
	}
}

func (c *partitionChange) replicaLogDirs() []kafkaid.ID {
	dirs := make([]kafkaid.ID, len(c.replicas))
	for i, id := range c.replicas {
		var ok bool
		if dirs[i], ok = c.dirs[id]; ok {
			continue
		}
		if dirs[i], ok = c.p.replicaLogDir(id); !ok {
			dirs[i] = c.defaultDir(id)
		}
	}
	return dirs
}

// emptyIfNil returns an empty list for nil, because nil in a record means no change.
func emptyIfNil(ids []int32) []int32 {
	if ids == nil {
		return []int32{}
	}
	return ids
}

func containsAll(in, want []int32) bool {
	for _, id := range want {
		if !slices.Contains(in, id) {
			return false
		}
	}
	return true
}

// sliceDifference returns the elements of a that are not in b. It does not change a.
func sliceDifference(a, b []int32) []int32 {
	var out []int32
	for _, id := range a {
		if !slices.Contains(b, id) {
			out = append(out, id)
		}
	}
	return out
}
