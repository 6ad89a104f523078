package controller

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// departure says when a replica was last known to have all committed records. No record stores this. It follows from the
// changes of a partition, so the departures before a snapshot are unknown.
type departure struct {
	broker int32
	// leaderEpoch is the epoch without a leader if the replica was complete until the partition lost its leader.
	leaderEpoch, partitionEpoch int32
	brokerEpoch                 int64 // Of the process that had the records.
	// missedNoCommit is true while the replica would still be an eligible leader replica (KIP-966) if its broker had
	// stopped cleanly: the ISR has been below min.insync.replicas ever since, so no leader could commit without it.
	missedNoCommit bool
}

// isComplete reports whether the metadata says that a replica has all committed records. Without ELR, the last member
// of an ISR stays in it even after a crash, so the ISR counts only while there is a leader.
func (p *Partition) isComplete(broker int32) bool {
	return !isLeaderless(p) && slices.Contains(p.ISR, broker) || slices.Contains(p.ELR, broker)
}

func (p *Partition) departureOf(broker int32) (departure, bool) {
	i := slices.IndexFunc(p.departures, func(d departure) bool { return d.broker == broker })
	if i < 0 {
		return departure{}, false
	}
	return p.departures[i], true
}

// noteDepartures sets the departures of next, which is about to replace was.
func (s *clusterState) noteDepartures(topic string, was, next *Partition) {
	next.departures = nil
	for _, id := range next.Replicas {
		if next.isComplete(id) {
			continue
		}
		d, ok := was.departureOf(id)
		if b, registered := s.brokers.Get(id); registered && was.isComplete(id) {
			// A restarted broker leaves the ISRs before it is registered again, so b is still the old process.
			d, ok = departure{id, was.LeaderEpoch, was.PartitionEpoch, b.Epoch, true}, true
			if isLeaderless(next) {
				d.leaderEpoch = next.LeaderEpoch
			}
		}
		if ok {
			d.missedNoCommit = d.missedNoCommit && s.keepsReplicaComplete(topic, id, was, next)
			next.departures = append(next.departures, d)
		}
	}
}

// keepsReplicaComplete reports whether a replica outside the ISR that had all committed records before a change of its
// partition still has them afterwards, provided that its disk has kept its writes.
func (s *clusterState) keepsReplicaComplete(topic string, id int32, was, next *Partition) bool {
	// A replica reports a loss of records by a change of its directory. After that, only a place in the ISR proves that
	// it has copied them again.
	before, _ := was.replicaLogDir(id)
	if dir, _ := next.replicaLogDir(id); dir != before || dir == dirLost {
		return false
	}
	// The winner of an unclean election may overrule committed records, unless it is known to have them all.
	isUncleanElection := next.Recovering && !next.isLossless && !isLeaderless(next) && next.LeaderEpoch != was.LeaderEpoch
	if isUncleanElection || !s.isELREnabled() {
		return false
	}
	// With ELR, brokers have no min.insync.replicas of their own, so the metadata has the value that leaders use.
	ofTopic := s.resourceConfig(ConfigResource{KindTopic, topic})[minInsyncReplicas]
	minISR, err := strconv.Atoi(cmp.Or(ofTopic, s.defaultBrokerConfig()[minInsyncReplicas]))
	return err == nil && len(next.ISR) < metadata.RequiredISR(minISR, len(next.Replicas), next.Adding, next.ISR, next.ELR)
}

// expireDepartures is for a change of min.insync.replicas, after which a leader may commit with a smaller ISR.
func (p *Partition) expireDepartures() {
	p.departures = slices.Clone(p.departures)
	for i := range p.departures {
		p.departures[i].missedNoCommit = false
	}
}
