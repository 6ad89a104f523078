package controller

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// minISR returns min.insync.replicas of a topic, but at most its replication factor.
func (s *Shard) minISR(t *Topic) int {
	n, err := strconv.Atoi(s.topicValue(t.Name, minInsyncReplicas))
	if err != nil || len(t.Partitions) == 0 {
		return 1
	}
	return min(n, len(t.Partitions[0].Replicas))
}

func (s *Shard) uncleanAllowed(t *Topic) bool {
	return s.topicValue(t.Name, uncleanLeaderElection) == "true"
}

// brokerChange is a change to brokers that changes leaders and ISRs. Each field is a
// broker id, or -1.
type brokerChange struct {
	remove  int32 // It leaves all ISRs and leads nothing.
	add     int32 // It may lead, although the state still shows it as fenced.
	unclean int32 // It leaves all ISRs and is not eligible, because it may have lost records.
}

func noBrokerChange() brokerChange { return brokerChange{-1, -1, -1} }

// maxPartitionChanges is the most partitions that one step changes. It leaves room for a
// few other records in the batch, which takes maxRecords. Later steps change the other
// partitions.
const maxPartitionChanges = maxRecords - 10

// updatePartitions returns the changes to the partitions that pick selects, in the order
// of topics and partitions. done is false if more partitions are left than one step can
// change.
//
// It looks at every partition. With 100,000 partitions that takes some milliseconds, and
// it only happens when a broker comes or goes. An index of partitions by broker would
// have to be kept consistent for little gain.
func (s *Shard) updatePartitions(u brokerChange, pick func(*Partition) bool) (recs []metadata.Record, done bool) {
	active := func(id int32) bool {
		return id != u.remove && id != u.unclean && (id == u.add || s.active(id))
	}
	gone := []int32{u.remove, u.unclean}
	for t := range values(s.topics) {
		minISR, how := -1, electOnline
		for _, p := range t.Partitions {
			if !pick(p) {
				continue
			}
			if minISR < 0 { // Read a topic's settings once, and only if a partition changes.
				minISR = s.minISR(t)
				if s.uncleanAllowed(t) {
					how = electUnclean
				}
			}
			c := s.newChange(t, p, minISR)
			c.canHostLeader = s.leaderFilter(p, active)
			c.election, c.unclean = how, u.unclean
			c.isr = without(p.ISR, gone)
			if r := c.record(); r != nil {
				if len(recs) == maxPartitionChanges {
					return recs, false
				}
				recs = append(recs, r)
			}
		}
	}
	return recs, true
}

// These functions select partitions for updatePartitions.
func inISR(id int32) func(*Partition) bool {
	return func(p *Partition) bool { return slices.Contains(p.ISR, id) }
}

func inISROrELR(id int32) func(*Partition) bool {
	return func(p *Partition) bool { return slices.Contains(p.ISR, id) || slices.Contains(p.ELR, id) }
}

func leaderless(p *Partition) bool { return p.Leader == metadata.NoLeader }

// leadsAnyPartition reports whether a broker leads any partition.
func (s *Shard) leadsAnyPartition(id int32) bool {
	for t := range values(s.topics) {
		if slices.ContainsFunc(t.Partitions, func(p *Partition) bool { return p.Leader == id }) {
			return true
		}
	}
	return false
}

// fence removes a broker from all ISRs, then fences it. If done is false, the broker is
// not fenced yet and another call is needed.
func (s *Shard) fence(b *Broker) (recs []metadata.Record, done bool) {
	u := noBrokerChange()
	u.remove = b.ID
	recs, done = s.updatePartitions(u, inISR(b.ID))
	if !done {
		return recs, false
	}
	return append(recs, &metadata.BrokerRegistrationChange{BrokerID: b.ID, BrokerEpoch: b.Epoch, Fenced: metadata.Fence}), true
}

// unfence unfences a broker, and elects it as leader of partitions that have none.
func (s *Shard) unfence(st *step, b *Broker) []metadata.Record {
	unfenced := &metadata.BrokerRegistrationChange{BrokerID: b.ID, BrokerEpoch: b.Epoch, Fenced: metadata.Unfence}
	if b.ShuttingDown {
		return []metadata.Record{unfenced} // It was fenced while it shuts down, which still goes on.
	}
	u := noBrokerChange()
	u.add = b.ID
	recs, done := s.updatePartitions(u, leaderless)
	if !done {
		st.timer(electKey{}, st.Now)
	}
	return append([]metadata.Record{unfenced}, recs...)
}

// electKey is the timer that continues electing leaders.
type electKey struct{}

// electRemaining elects leaders for partitions without one that unfence left to later
// steps.
func (s *Shard) electRemaining(st *step) []metadata.Record {
	recs, done := s.updatePartitions(noBrokerChange(), leaderless)
	if !done {
		st.timer(electKey{}, st.Now)
	}
	return recs
}

// moveLeaderships moves leadership away from a broker in controlled shutdown. If one step
// cannot move all, the broker's next heartbeat continues.
func (s *Shard) moveLeaderships(b *Broker) []metadata.Record {
	u := noBrokerChange()
	u.remove = b.ID
	recs, _ := s.updatePartitions(u, inISR(b.ID))
	if !b.ShuttingDown {
		begins := &metadata.BrokerRegistrationChange{BrokerID: b.ID, BrokerEpoch: b.Epoch, InControlledShutdown: metadata.ShutdownBegins}
		recs = append([]metadata.Record{begins}, recs...)
	}
	return recs
}

// removePrevious removes a broker's previous incarnation from the ISRs when a new one
// registers. If the previous one did not shut down cleanly, it may have lost unflushed
// records.
func (s *Shard) removePrevious(id int32, clean bool) (recs []metadata.Record, done bool) {
	u := noBrokerChange()
	if s.elr() && !clean {
		u.unclean = id
		return s.updatePartitions(u, inISROrELR(id))
	}
	u.remove = id
	return s.updatePartitions(u, inISR(id))
}

// maxElections is the most leaders that one run of a timer elects.
const maxElections = 1000

// balanceLeaders moves leadership back to preferred replicas.
func (s *Shard) balanceLeaders() []metadata.Record {
	return s.electLeadersOf(electPreferred, func(p *Partition) bool { return p.Leader != p.preferred() }, nil)
}

// electUncleanLeaders elects replicas that are not in sync for partitions without a
// leader, in topics that allow it. Records may be lost.
func (s *Shard) electUncleanLeaders() []metadata.Record {
	return s.electLeadersOf(electUnclean, leaderless, s.uncleanAllowed)
}

// electLeadersOf elects leaders for partitions that pick selects, in topics for which allow
// returns true. A nil allow allows all topics.
func (s *Shard) electLeadersOf(how election, pick func(*Partition) bool, allow func(*Topic) bool) []metadata.Record {
	var recs []metadata.Record
	for t := range values(s.topics) {
		for _, p := range t.Partitions {
			if len(recs) == maxElections {
				return recs
			}
			if !pick(p) || allow != nil && !allow(t) {
				continue
			}
			c := s.newChange(t, p, s.minISR(t))
			c.election = how
			if r := c.record(); r != nil {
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

// electLeaders handles ElectLeaders. A request without topics is about all partitions;
// the response then omits those that need no election.
func (s *Shard) electLeaders(_ *step, req *kmsg.ElectLeadersRequest) ([]metadata.Record, *kmsg.ElectLeadersResponse) {
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	unknown := req.ElectionType != preferredElection && req.ElectionType != uncleanElection
	topics := req.Topics
	if topics == nil && !unknown {
		for t := range values(s.topics) {
			rt := kmsg.NewElectLeadersRequestTopic()
			rt.Topic = t.Name
			for _, p := range t.Partitions {
				rt.Partitions = append(rt.Partitions, p.ID)
			}
			topics = append(topics, rt)
		}
	}
	var recs []metadata.Record
	for _, t := range topics {
		rt := kmsg.NewElectLeadersResponseTopic()
		rt.Topic = t.Topic
		for _, id := range t.Partitions {
			r, refusal := s.electLeader(t.Topic, id, req.ElectionType)
			if req.Topics == nil && refusal != nil && refusal.Kerr == kerr.ElectionNotNeeded {
				continue
			}
			if r != nil {
				recs = append(recs, r)
			}
			rp := kmsg.NewElectLeadersResponseTopicPartition()
			rp.Partition, rp.ErrorCode, rp.ErrorMessage = id, refusal.code(), refusal.text()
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

func (s *Shard) electLeader(topic string, partition int32, kind int8) (metadata.Record, *Refusal) {
	if kind != preferredElection && kind != uncleanElection {
		return nil, refuse(kerr.InvalidRequest, "Unknown election type %d", kind)
	}
	t, ok := s.topics.Get(topic)
	if !ok {
		return nil, refuse(kerr.UnknownTopicOrPartition, "No such topic as %s", topic)
	}
	p, ok := t.partition(partition)
	if !ok {
		return nil, refuse(kerr.UnknownTopicOrPartition, "No such partition as %s-%d", topic, partition)
	}
	if kind == preferredElection && p.Leader == p.preferred() || kind == uncleanElection && !leaderless(p) {
		return nil, refuse(kerr.ElectionNotNeeded, "Leader election not needed for topic partition.")
	}
	c := s.newChange(t, p, s.minISR(t))
	c.election = electPreferred
	if kind == uncleanElection {
		c.election = electUnclean
	}
	if r := c.record(); r != nil {
		return r, nil
	}
	if kind == preferredElection {
		return nil, refuse(kerr.PreferredLeaderNotAvailable, "The preferred leader was not available.")
	}
	return nil, refuse(kerr.EligibleLeadersNotAvailable, "Eligible topic partition leaders are not available.")
}
