package controller

import "slices"

// departure says when a replica was last known to have all committed records. No record stores this. It follows from the
// changes of a partition, so the departures before a snapshot are unknown.
type departure struct {
	broker int32
	// leaderEpoch is the epoch without a leader if the replica was complete until the partition lost its leader.
	leaderEpoch, partitionEpoch int32
	brokerEpoch                 int64 // Of the process that had the records.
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
func (s *clusterState) noteDepartures(was, next *Partition) {
	next.departures = nil
	for _, id := range next.Replicas {
		if next.isComplete(id) {
			continue
		}
		d, ok := was.departureOf(id)
		if b, registered := s.brokers.Get(id); registered && was.isComplete(id) {
			// A restarted broker leaves the ISRs before it is registered again, so b is still the old process.
			d, ok = departure{id, was.LeaderEpoch, was.PartitionEpoch, b.Epoch}, true
			if isLeaderless(next) {
				d.leaderEpoch = next.LeaderEpoch
			}
		}
		if ok {
			next.departures = append(next.departures, d)
		}
	}
}
