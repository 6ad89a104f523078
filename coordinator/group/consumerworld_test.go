package group

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// simConsumer models a consumer that behaves as KIP-848 requires. It keeps its assigned partitions until
// it receives a new assignment or learns that it is no longer a member.
type simConsumer struct {
	id       string
	instance *string
	topics   []string
	regex    *string
	assignor *string
	epoch    int32
	owned    assign.PartitionSet
	fresh    bool // The next heartbeat must carry all fields. A classic client must join.
	classic  bool // The client uses the classic protocol.
}

// consumerSimulation simulates one consumer group whose clients act at random.
type consumerSimulation struct {
	*coordtest.Recording
	clients []*simConsumer
	made    int
	cluster fakeCluster
	asked   []ResolveRegexRequest
}

func newConsumerSimulation(assignmentInterval time.Duration) *consumerSimulation {
	cfg := DefaultConfig()
	cfg.Consumer.MaxSize = 5
	cfg.Consumer.AssignmentInterval = assignmentInterval
	w := &consumerSimulation{cluster: fakeCluster{version: 1, topics: map[string]Topic{}}}
	w.setPartitionCount("a", 4)
	w.setPartitionCount("b", 2)
	w.Recording = coordtest.NewRecording(coordtest.NewShardSimulator(func() coordinator.Shard { return New(cfg) }, 1), verbatim, w.onEvent)
	return w
}

func (w *consumerSimulation) onEvent(e coordtest.SimulationEvent) {
	if e.Send != nil {
		w.asked = append(w.asked, e.Send.(ResolveRegexRequest))
	}
}

func (w *consumerSimulation) setPartitionCount(name string, count int32) {
	topics := maps.Clone(w.cluster.topics)
	if topics[name] = (Topic{ID: topicID(name), Name: name, Partitions: count}); count == 0 {
		delete(topics, name)
	}
	w.cluster = fakeCluster{version: w.cluster.version + 1, topics: topics}
}

// sendRequest sends a request to the shard and returns the response body, or nil if the shard has not
// replied.
func (w *consumerSimulation) sendRequest(body kmsg.Request) any {
	w.Submit(ClientRequest{ClientID: "c", ClientHost: "/h", Cluster: w.cluster, Body: body})
	return w.Machine.Replies[w.Last()].Body
}

// join creates a client and sends its first heartbeat. If the client has an instance id, it may
// replace a static member that has left temporarily.
func (w *consumerSimulation) join(t *rapid.T) {
	w.made++
	c := &simConsumer{id: fmt.Sprintf("m%d", w.made), fresh: true}
	c.instance = pick(t, "instance", nil, nil, nil, new("i"), new("j"))
	w.pickSubscription(t, c)
	c.assignor = pick(t, "assignor", nil, nil, new(assign.RangeName), new(assign.UniformName))
	w.clients = append(w.clients, c)
	w.lossyHeartbeat(t, c)
}

func (w *consumerSimulation) pickSubscription(t *rapid.T, c *simConsumer) {
	c.topics = pick(t, "topics", []string{"a"}, []string{"a", "b"}, []string{"b"}, []string{}, []string{"new", "a"})
	c.regex = pick(t, "regex", new(""), new(""), new("a|b"), new("n.*"))
	c.fresh = true
}

// joinClassic creates a client that joins with the classic protocol. It does nothing unless the group
// is a consumer group (KIP-848) with members.
func (w *consumerSimulation) joinClassic(t *rapid.T) {
	if !w.hasConsumers() {
		return
	}
	w.made++
	c := &simConsumer{id: fmt.Sprintf("d%d", w.made), classic: true, fresh: true}
	c.topics = pick(t, "topics", []string{"a"}, []string{"b", "a"})
	w.clients = append(w.clients, c)
	w.lossyHeartbeat(t, c)
}

func (w *consumerSimulation) hasConsumers() bool {
	g := w.Machine.Shard().(*Shard).groups["g"]
	return g != nil && g.consumers != nil && len(g.consumers.members) > 0
}

// lossyHeartbeat sends a heartbeat of the client. The response is sometimes lost.
func (w *consumerSimulation) lossyHeartbeat(t *rapid.T, c *simConsumer) {
	lost := rapid.IntRange(0, 5).Draw(t, "lost") == 0
	w.heartbeat(c, lost)
}

// heartbeatOrRejoinClassic performs the next step of a client of the classic protocol. The client sends JoinGroup
// and SyncGroup if it has to join, and Heartbeat otherwise. If the group is no longer a consumer
// group with members, the client is dropped, because TestWorld covers classic groups.
func (w *consumerSimulation) heartbeatOrRejoinClassic(c *simConsumer, lost bool) {
	if !w.hasConsumers() {
		w.clients = slices.DeleteFunc(w.clients, func(x *simConsumer) bool { return x == c })
		return
	}
	if !c.fresh {
		req := kmsg.NewPtrHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.Generation = 4, "g", c.id, c.epoch
		if resp, ok := w.sendRequest(req).(*kmsg.HeartbeatResponse); ok && !lost {
			w.handleClassicErrorCode(c, resp.ErrorCode)
		}
		return
	}
	join := kmsg.NewPtrJoinGroupRequest()
	join.Version, join.Group, join.MemberID, join.ProtocolType = 9, "g", c.id, consumerProtocol
	join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 30000, 20000
	said := kmsg.NewConsumerMemberMetadata()
	said.Version, said.Topics = 1, c.topics
	for _, topic := range c.owned.Topics() {
		said.OwnedPartitions = append(said.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{Topic: topicName(topic), Partitions: c.owned[topic]})
	}
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: said.AppendTo(nil)}}
	joined, ok := w.sendRequest(join).(*kmsg.JoinGroupResponse)
	if lost || !ok || !w.handleClassicErrorCode(c, joined.ErrorCode) {
		return
	}
	c.epoch = joined.Generation
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Version, sync.Group, sync.MemberID, sync.Generation = 5, "g", c.id, c.epoch
	sync.ProtocolType, sync.Protocol = joined.ProtocolType, joined.Protocol
	synced, ok := w.sendRequest(sync).(*kmsg.SyncGroupResponse)
	if !ok || !w.handleClassicErrorCode(c, synced.ErrorCode) {
		return
	}
	var a kmsg.ConsumerMemberAssignment
	must(a.ReadFrom(synced.MemberAssignment))
	c.owned, c.fresh = make(assign.PartitionSet), false
	for _, t := range a.Topics {
		c.owned[topicID(t.Topic)] = t.Partitions
	}
}

// handleClassicErrorCode applies the error code of a response to a classic client, and reports whether the request
// succeeded. After an error the client has to join again. It also loses its partitions, unless the
// error is REBALANCE_IN_PROGRESS.
func (w *consumerSimulation) handleClassicErrorCode(c *simConsumer, code int16) bool {
	if code == 0 {
		return true
	}
	c.fresh = true
	if code != kerr.RebalanceInProgress.Code {
		c.owned = nil
	}
	return false
}

func (w *consumerSimulation) heartbeat(c *simConsumer, lost bool) {
	if c.classic {
		w.heartbeatOrRejoinClassic(c, lost)
		return
	}
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.InstanceID, req.MemberEpoch = 1, "g", c.id, c.instance, c.epoch
	req.RebalanceTimeoutMillis = -1
	if c.epoch == 0 {
		c.owned, c.fresh = nil, true
	}
	if c.fresh {
		req.RebalanceTimeoutMillis = 20000
		req.SubscribedTopicNames, req.SubscribedTopicRegex, req.ServerAssignor = c.topics, c.regex, c.assignor
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, topic := range c.owned.Topics() {
			req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: topic, Partitions: slices.Clone(c.owned[topic])})
		}
	}
	answer := w.sendRequest(req)
	resp, ok := answer.(*kmsg.ConsumerGroupHeartbeatResponse)
	switch {
	case lost || !ok:
		c.fresh = true // After a lost response, a client sends all fields again.
	case resp.ErrorCode == 0:
		c.epoch, c.fresh = resp.MemberEpoch, false
		if resp.Assignment != nil {
			before := c.owned
			c.owned = make(assign.PartitionSet)
			for _, topic := range resp.Assignment.Topics {
				c.owned[topic.TopicID] = slices.Clone(topic.Partitions)
			}
			c.fresh = !before.Equal(c.owned) // The next heartbeat acknowledges the change.
		}
	default: // After an error the client drops its partitions and joins again.
		c.epoch, c.owned, c.fresh = 0, nil, true
	}
}

func (w *consumerSimulation) pickClient(t *rapid.T) *simConsumer {
	if len(w.clients) == 0 {
		return nil
	}
	return w.clients[rapid.IntRange(0, len(w.clients)-1).Draw(t, "client")]
}

func (w *consumerSimulation) leave(t *rapid.T) {
	c := w.pickClient(t)
	if c == nil || c.epoch <= 0 {
		return
	}
	if c.classic {
		req := kmsg.NewPtrLeaveGroupRequest()
		req.Version, req.Group, req.Members = 5, "g", []kmsg.LeaveGroupRequestMember{{MemberID: c.id}}
		w.sendRequest(req)
		w.clients = slices.DeleteFunc(w.clients, func(x *simConsumer) bool { return x == c })
		return
	}
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.InstanceID, req.RebalanceTimeoutMillis = 1, "g", c.id, c.instance, -1
	req.MemberEpoch = epochLeaves
	if c.instance != nil && rapid.Bool().Draw(t, "for a while") {
		req.MemberEpoch = epochLeavesFor
	}
	w.sendRequest(req)
	w.clients = slices.DeleteFunc(w.clients, func(x *simConsumer) bool { return x == c })
}

// sendNonMemberHeartbeat sends a heartbeat with random, often invalid fields. Its member id belongs to none of the
// simulated clients.
func (w *consumerSimulation) sendNonMemberHeartbeat(t *rapid.T) {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.RebalanceTimeoutMillis = 1, "g", pick(t, "rebalance", int32(-1), 5000)
	req.MemberID = pick(t, "member", "m1", "m2", "m3", "zz", "")
	req.MemberEpoch = rapid.Int32Range(-3, 6).Draw(t, "epoch")
	req.InstanceID = pick(t, "instance", nil, nil, new("i"), new("j"), new(""))
	req.SubscribedTopicRegex = pick(t, "regex", nil, nil, new("("), new("b"))
	if rapid.Bool().Draw(t, "owned") && req.MemberEpoch > 0 {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{
			{TopicID: topicID("a"), Partitions: []int32{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}},
			{TopicID: topicID("b"), Partitions: []int32{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}},
			{TopicID: topicID("new"), Partitions: []int32{0}},
		}
	}
	if slices.ContainsFunc(w.clients, func(c *simConsumer) bool { return c.id == req.MemberID }) {
		return // The simulated client with this id would miss the response.
	}
	w.sendRequest(req)
}

func (w *consumerSimulation) changeRandomTopic(t *rapid.T) {
	switch name := pick(t, "topic", "a", "b", "new"); name {
	case "new": // This topic is created and deleted in turn.
		if _, ok := w.cluster.topics[name]; ok {
			w.setPartitionCount(name, 0)
		} else {
			w.setPartitionCount(name, 1)
		}
	default:
		if n := w.cluster.topics[name].Partitions; n < 8 {
			w.setPartitionCount(name, n+1)
		}
	}
}

func (w *consumerSimulation) resolveNextRegex(*rapid.T) {
	if len(w.asked) == 0 {
		return
	}
	r := w.asked[0]
	w.asked = w.asked[1:]
	answer := r.MatchTopics()
	w.Submit(answer)
}

func (w *consumerSimulation) actions() map[string]func(*rapid.T) {
	beat := func(t *rapid.T) {
		if c := w.pickClient(t); c != nil {
			w.lossyHeartbeat(t, c)
		}
	}
	return map[string]func(*rapid.T){
		"join": w.join, "join classic": w.joinClassic, "beat": beat, "beat again": beat, "and again": beat, "leave": w.leave, "stray": w.sendNonMemberHeartbeat,
		"resolve": w.resolveNextRegex, "change": seldom(w.changeRandomTopic),
		"subscribe": seldom(func(t *rapid.T) {
			if c := w.pickClient(t); c != nil && !c.classic {
				w.pickSubscription(t, c)
				w.lossyHeartbeat(t, c)
			}
		}),
		"vanish": seldom(func(t *rapid.T) {
			c := w.pickClient(t)
			w.clients = slices.DeleteFunc(w.clients, func(x *simConsumer) bool { return x == c })
		}),
		"tick": func(t *rapid.T) {
			d := pick(t, "time", time.Second, 5*time.Second, 21*time.Second)
			w.Tick(d)
		},
		"failover": seldom(func(*rapid.T) { w.Failover() }),
		"refuse":   func(t *rapid.T) { w.RejectAppend(t, beat) },
		"":         w.checkInvariants,
	}
}

// checkInvariants verifies the main invariant: if a member holds a partition, the coordinator records
// that member as its only owner.
func (w *consumerSimulation) checkInvariants(t *rapid.T) {
	shard := w.Machine.Shard().(*Shard)
	if err := shard.checkInvariants(); err != nil {
		t.Fatalf("%v\n%s", err, w.Events.String())
	}
	verbatim.CheckReplay(t, w.Machine)
	g := shard.groups["g"]
	if g == nil || g.consumers == nil {
		return
	}
	for _, c := range w.clients {
		m := g.consumers.members[c.id]
		if m == nil {
			continue // The client was removed, and may not know it yet.
		}
		if c.classic && c.fresh {
			continue // The client may have been removed and have rejoined with its old id.
		}
		for topic, list := range c.owned {
			for _, n := range list {
				if !m.assigned.Has(topic, n) && !m.revoking.Has(topic, n) {
					t.Fatalf("%s reads %s/%d, which is not its own: %s\n%s", c.id, topicName(topic), n, showConsumerGroupState(g), w.Events.String())
				}
			}
		}
	}
}

// checkConvergence runs 30 rounds of heartbeats without faults. Then it checks that the group is stable and
// that each client owns its target assignment.
func (w *consumerSimulation) checkConvergence(t *rapid.T) {
	for range 30 {
		for _, c := range slices.Clone(w.clients) {
			w.heartbeat(c, false)
			w.checkInvariants(t)
		}
		for len(w.asked) > 0 {
			w.resolveNextRegex(t)
		}
		w.Tick(5 * time.Second)
	}
	g := w.Machine.Shard().(*Shard).groups["g"]
	if g == nil || g.consumers == nil || len(w.clients) == 0 {
		return
	}
	if state := g.consumers.stateName(); state != "Stable" && len(g.consumers.members) > 0 {
		t.Fatalf("everybody was heard of, and the group is %s: %s\n%s", state, showConsumerGroupState(g), w.Events.String())
	}
	for _, c := range w.clients {
		if m := g.consumers.members[c.id]; m != nil && !(c.owned.Equal(m.assigned) && m.assigned.Equal(g.consumers.target[c.id])) {
			t.Fatalf("%s has %v\n%s", c.id, c.owned, showConsumerGroupState(g))
		}
	}
}

// TestConsumerWorld runs random actions of consumers against one consumer group, and checks that:
//   - no partition belongs to two members;
//   - a client reads only partitions that the coordinator records as its own;
//   - replaying the log gives the same persistent state;
//   - a rejected append does not change the persistent state;
//   - each member gets its target assignment once the faults end;
//   - a second run with the same inputs gives the same events.
func TestConsumerWorld(t *testing.T) {
	slow.Test(t)
	rapid.Check(t, func(t *rapid.T) {
		interval := rapid.SampledFrom([]time.Duration{0, time.Second}).Draw(t, "assignment interval")
		w := newConsumerSimulation(interval)
		t.Repeat(w.actions())
		w.checkConvergence(t)
		w.CheckRerun(t, newConsumerSimulation(interval).Machine)
	})
}
