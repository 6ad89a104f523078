package controller

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// minISR returns the topic's min.insync.replicas or its replication factor, whichever is smaller.
func (s *Shard) minISR(t *Topic) int {
	n, err := strconv.Atoi(s.topicConfigValue(t.Name, minInsyncReplicas))
	if err != nil || len(t.Partitions) == 0 {
		return 1
	}
	return min(n, len(t.Partitions[0].Replicas))
}

func (s *Shard) isUncleanElectionAllowed(t *Topic) bool {
	return s.topicConfigValue(t.Name, uncleanLeaderElection) == "true"
}

// brokerStateChange describes a change of broker state that affects partition leaders and ISRs.
// Each field is a broker id, or -1 for none.
type brokerStateChange struct {
	remove  int32 // This broker leaves all ISRs and loses its leaderships.
	add     int32 // This broker may become leader, although it is still marked as fenced.
	unclean int32 // This broker leaves all ISRs and ELRs, because it may have lost records.
}

func emptyBrokerStateChange() brokerStateChange { return brokerStateChange{-1, -1, -1} }

// maxPartitionChanges is the maximum number of partition changes in one batch. A batch holds
// up to maxRecords records, so this leaves room for a few other records. The remaining
// partitions are changed in later batches.
const maxPartitionChanges = maxRecords - 10

// updateLeadersAndISRs returns the records that adapt leaders and ISRs to the broker state change u.
// It considers only the partitions for which pick returns true. The records are ordered by topic and
// partition. done is false if they do not all fit into one batch.
//
// updateLeadersAndISRs scans all partitions. An index of partitions by broker is not worth
// maintaining: the scan takes a few milliseconds for 100,000 partitions, and only runs when a broker
// joins or leaves.
func (s *Shard) updateLeadersAndISRs(u brokerStateChange, pick func(*Partition) bool) (recs []metadata.Record, done bool) {
	active := func(id int32) bool {
		return id != u.remove && id != u.unclean && (id == u.add || s.isBrokerActive(id))
	}
	gone := []int32{u.remove, u.unclean}
	for t := range btreeValues(s.topics) {
		minISR, how := -1, electOnline
		for _, p := range t.Partitions {
			if !pick(p) {
				continue
			}
			if minISR < 0 { // Read a topic's settings once, and only if a partition changes.
				minISR = s.minISR(t)
				if s.isUncleanElectionAllowed(t) {
					how = electUnclean
				}
			}
			c := s.newPartitionChange(t, p, minISR)
			c.setActiveBrokers(active)
			c.election, c.unclean = how, u.unclean
			c.isr = sliceDifference(p.ISR, gone)
			if !c.elr && u.unclean >= 0 && len(c.isr) == 0 && c.comparesLogs() {
				c.recovering = true // See isCleanLeaderCandidate.
			}
			if r := c.toRecord(); r != nil {
				if len(recs) == maxPartitionChanges {
					return recs, false
				}
				recs = append(recs, r)
			}
		}
	}
	return recs, true
}

// brokerInISRFilter returns a filter that matches partitions whose ISR contains the given broker.
func brokerInISRFilter(id int32) func(*Partition) bool {
	return func(p *Partition) bool { return slices.Contains(p.ISR, id) }
}

func brokerInISROrELRFilter(id int32) func(*Partition) bool {
	return func(p *Partition) bool { return slices.Contains(p.ISR, id) || slices.Contains(p.ELR, id) }
}

func isLeaderless(p *Partition) bool { return p.Leader == metadata.NoLeader }

// leadsAnyPartition reports whether a broker leads any partition.
func (s *Shard) leadsAnyPartition(id int32) bool {
	for t := range btreeValues(s.topics) {
		if slices.ContainsFunc(t.Partitions, func(p *Partition) bool { return p.Leader == id }) {
			return true
		}
	}
	return false
}

// needsSeveralBatches reports whether a change of all partitions of a broker is too large for one batch.
func (s *Shard) needsSeveralBatches(id int32) bool {
	replicas, _ := s.replicaCounts.Get(id)
	return replicas > maxPartitionChanges
}

// removeBrokerFromISRs is updateLeadersAndISRs for a broker that leaves. If that needs several batches, the partitions
// that the broker leads come first, because nobody can read or write them meanwhile.
func (s *Shard) removeBrokerFromISRs(id int32) (recs []metadata.Record, done bool) {
	u := emptyBrokerStateChange()
	u.remove = id
	if !s.needsSeveralBatches(id) {
		return s.updateLeadersAndISRs(u, brokerInISRFilter(id))
	}
	if recs, done = s.updateLeadersAndISRs(u, func(p *Partition) bool { return p.Leader == id }); !done {
		return recs, false
	}
	rest, done := s.updateLeadersAndISRs(u, func(p *Partition) bool { return p.Leader != id && slices.Contains(p.ISR, id) })
	room := maxPartitionChanges - len(recs)
	return append(recs, rest[:min(len(rest), room)]...), done && len(rest) <= room
}

// fenceBroker removes a broker from all ISRs, then fences it. If done is false, the broker is
// not fenced yet and another call is needed.
func (s *Shard) fenceBroker(b *Broker) (recs []metadata.Record, done bool) {
	recs, done = s.removeBrokerFromISRs(b.ID)
	if !done {
		return recs, false
	}
	return append(recs, &metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch, Fenced: metadata.Fence}), true
}

// unfenceBroker unfences a broker, and elects it as leader of partitions that have none.
func (s *Shard) unfenceBroker(st *handlerContext, b *Broker) []metadata.Record {
	unfenced := &metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch, Fenced: metadata.Unfence}
	if b.ShuttingDown {
		return []metadata.Record{unfenced} // Elect no leaders: the broker is still in controlled shutdown.
	}
	s.reviewYoungTopics(st)
	u := emptyBrokerStateChange()
	u.add = b.ID
	recs, done := s.updateLeadersAndISRs(u, isLeaderless)
	if !done {
		st.setTimer(electionTimerKey{}, st.Now)
	}
	return append([]metadata.Record{unfenced}, recs...)
}

// electionTimerKey is the key of the timer that calls electMissingLeaders.
type electionTimerKey struct{}

// electMissingLeaders elects leaders for partitions that still have none. It is needed after reports of
// logs, and when unfencing a broker causes more leader changes than fit into one record batch.
func (s *Shard) electMissingLeaders(st *handlerContext) []metadata.Record {
	next := s.reviewRecoveries(st)
	recs, done := s.updateLeadersAndISRs(emptyBrokerStateChange(), isLeaderless)
	if !done {
		next = st.Now
	}
	if !next.IsZero() {
		st.setTimer(electionTimerKey{}, next)
	}
	return recs
}

// moveLeadersOffBroker moves partition leaderships away from a broker in controlled shutdown. If
// the changes do not fit into one batch, the rest are made at the broker's next heartbeat.
func (s *Shard) moveLeadersOffBroker(b *Broker) []metadata.Record {
	recs, _ := s.removeBrokerFromISRs(b.ID)
	if !b.ShuttingDown {
		begins := &metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch, InControlledShutdown: metadata.ShutdownBegins}
		recs = append([]metadata.Record{begins}, recs...)
	}
	return recs
}

// removeRestartedBrokerFromISRs returns the records that remove a broker from all ISRs when it
// registers after a restart. clean is true if the broker had shut down cleanly. done is false if the
// records do not all fit into one batch.
func (s *Shard) removeRestartedBrokerFromISRs(id int32, clean bool) (recs []metadata.Record, done bool) {
	u := emptyBrokerStateChange()
	if !clean {
		// The broker may have lost unflushed records, so it must not be an eligible leader replica (KIP-966).
		u.unclean = id
		return s.updateLeadersAndISRs(u, brokerInISROrELRFilter(id))
	}
	u.remove = id
	return s.updateLeadersAndISRs(u, brokerInISRFilter(id))
}

// maxElections is the maximum number of leaders that one periodic election run elects.
const maxElections = 1000

// electPreferredLeaders moves leadership back to preferred replicas.
func (s *Shard) electPreferredLeaders() []metadata.Record {
	return s.electLeaders(electPreferred, func(p *Partition) bool { return p.Leader != p.preferredLeader() }, nil)
}

// electUncleanLeaders runs unclean leader elections for leaderless partitions whose topic
// allows them. Records may be lost.
func (s *Shard) electUncleanLeaders() []metadata.Record {
	return s.electLeaders(electUnclean, isLeaderless, s.isUncleanElectionAllowed)
}

// electLeaders elects leaders for the partitions that match the filter pick. If allow is not
// nil, the partition's topic must also match allow.
func (s *Shard) electLeaders(how electionType, pick func(*Partition) bool, allow func(*Topic) bool) []metadata.Record {
	var recs []metadata.Record
	for t := range btreeValues(s.topics) {
		for _, p := range t.Partitions {
			if len(recs) == maxElections {
				return recs
			}
			if !pick(p) || allow != nil && !allow(t) {
				continue
			}
			c := s.newPartitionChange(t, p, s.minISR(t))
			c.election = how
			if r := c.toRecord(); r != nil {
				recs = append(recs, r)
			}
		}
	}
	return recs
}

// Values of ElectionType in an ElectLeaders request.
const (
	preferredElection int8 = 0
	uncleanElection   int8 = 1
)

// handleElectLeaders handles ElectLeaders. A request without topics applies to all partitions; the
// response then omits the partitions that need no election.
func (s *Shard) handleElectLeaders(_ *handlerContext, req *kmsg.ElectLeadersRequest) ([]metadata.Record, *kmsg.ElectLeadersResponse) {
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	unknown := req.ElectionType != preferredElection && req.ElectionType != uncleanElection
	topics := req.Topics
	if topics == nil && !unknown {
		for t := range btreeValues(s.topics) {
			rt := kmsg.NewElectLeadersRequestTopic()
			rt.Topic = t.Name
			for _, p := range t.Partitions {
				rt.Partitions = append(rt.Partitions, p.ID)
			}
			topics = append(topics, rt)
		}
	}
	wanted, hasWish := logreport.Leader.Get(&req.UnknownTags)
	if !hasWish {
		wanted = metadata.NoLeader
	}
	var recs []metadata.Record
	for _, t := range topics {
		rt := kmsg.NewElectLeadersResponseTopic()
		rt.Topic = t.Topic
		for _, id := range t.Partitions {
			r, refusal := s.electPartitionLeader(t.Topic, id, req.ElectionType, wanted)
			if req.Topics == nil && refusal != nil && refusal.Kerr == kerr.ElectionNotNeeded {
				continue
			}
			if r != nil {
				recs = append(recs, r)
			}
			rp := kmsg.NewElectLeadersResponseTopicPartition()
			rp.Partition, rp.ErrorCode, rp.ErrorMessage = id, refusal.code(), refusal.messageOrNil()
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	if unknown {
		resp.ErrorCode = kerr.InvalidRequest.Code
	}
	if len(recs) > maxRecords {
		resp.ErrorCode, resp.Topics = kerr.PolicyViolation.Code, nil
		return nil, resp
	}
	return recs, resp
}

// electPartitionLeader runs one election of ElectLeaders. wanted is the leader for an unclean election, or -1 for the best one.
func (s *Shard) electPartitionLeader(topic string, partition int32, kind int8, wanted int32) (metadata.Record, *APIError) {
	if kind != preferredElection && kind != uncleanElection {
		return nil, newAPIError(kerr.InvalidRequest, "Unknown election type %d", kind)
	}
	t, ok := s.topics.Get(topic)
	if !ok {
		return nil, newAPIError(kerr.UnknownTopicOrPartition, "No such topic as %s", topic)
	}
	p, ok := t.partition(partition)
	if !ok {
		return nil, newAPIError(kerr.UnknownTopicOrPartition, "No such partition as %s-%d", topic, partition)
	}
	if kind == preferredElection && p.Leader == p.preferredLeader() || kind == uncleanElection && !isLeaderless(p) {
		return nil, newAPIError(kerr.ElectionNotNeeded, "Leader election not needed for topic partition.")
	}
	c := s.newPartitionChange(t, p, s.minISR(t))
	c.election = electPreferred
	if kind == uncleanElection {
		c = s.newUncleanElection(t, p)
	}
	if kind == uncleanElection && wanted != metadata.NoLeader {
		if state, _ := c.replicaLog(wanted); !slices.Contains(p.Replicas, wanted) || state != logreport.Reported && !c.canHostLeader(wanted) {
			return nil, newAPIError(kerr.EligibleLeadersNotAvailable, "Broker %d has no replica of %s-%d that can lead.", wanted, topic, partition)
		}
		c.wanted = wanted
	}
	if r := c.toRecord(); r != nil {
		return r, nil
	}
	if kind == preferredElection {
		return nil, newAPIError(kerr.PreferredLeaderNotAvailable, "The preferred leader was not available.")
	}
	return nil, newAPIError(kerr.EligibleLeadersNotAvailable, "Eligible topic partition leaders are not available.")
}

// newUncleanElection returns the change for an operator's unclean election.
func (s *Shard) newUncleanElection(t *Topic, p *Partition) *partitionChange {
	c := s.newPartitionChange(t, p, s.minISR(t))
	c.election = electUnclean
	if leader, _ := c.chooseLeader(); leader == metadata.NoLeader {
		s.acceptLossOfAllReplicas(c)
	}
	return c
}

// acceptLossOfAllReplicas lets an operator's unclean election choose a replica that has lost its directory
// and reports no log, if every registered replica has. Without this, the partition could never get a leader again.
func (s *Shard) acceptLossOfAllReplicas(c *partitionChange) {
	p := c.p
	_, count := c.reportedLogs()
	if count[logreport.Silent] == 0 && len(p.Replicas) > 1 || slices.ContainsFunc(p.Replicas, func(id int32) bool { return s.isReplicaDirOnline(p, id) }) {
		return
	}
	if i := slices.IndexFunc(p.Replicas, s.isBrokerActive); i >= 0 {
		leader := p.Replicas[i]
		c.isr, c.unclean = nil, leader // The election must count as unclean.
		c.dirs = map[int32]kafkaid.ID{leader: s.defaultLogDir(leader)}
		c.canHostLeader = func(id int32) bool { return id == leader }
	}
}
