package group

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// mixedSimulation extends the simulation of classic groups. Its clients use both the classic and the
// consumer protocol in the same groups, and its topics are created and deleted.
type mixedSimulation struct {
	*simulation
	image  fakeCluster
	made   int // The number of topics created so far.
	groups map[string]groupSummary
}

// groupSummary is a summary of a group, which is kept for comparison at the next invariant check.
type groupSummary struct {
	epoch, assignmentEpoch int32
	members, consumers     bool
}

func newMixedSimulation() *mixedSimulation {
	w := &mixedSimulation{simulation: newSimulation(), groups: make(map[string]groupSummary)}
	w.image.topics = make(map[string]Topic)
	w.makeTopic("t", 3)
	w.makeTopic("u", 1)
	return w
}

// makeTopic creates a topic. Its id differs from the id of any earlier topic with that name.
func (w *mixedSimulation) makeTopic(name string, count int32) {
	w.made++
	w.setTopic(Topic{ID: topicID(fmt.Sprintf("%s%d", name, w.made)), Name: name, Partitions: count})
}

func (w *mixedSimulation) setTopic(topic Topic) {
	topics := maps.Clone(w.image.topics)
	if topics[topic.Name] = topic; topic.Partitions == 0 {
		delete(topics, topic.Name)
	}
	w.setClusterMetadata(fakeCluster{topics: topics, configs: w.image.configs})
}

func (w *mixedSimulation) setClusterMetadata(im fakeCluster) {
	im.version = w.image.version + 1
	w.image, w.cluster = im, im
}

// changeTopicOrConfig grows, deletes or creates a topic, or changes a group's settings. The shard may
// learn of a deletion late.
func (w *mixedSimulation) changeTopicOrConfig(t *rapid.T) {
	name := pick(t, "topic", "t", "u", "v")
	topic, ok := w.image.topics[name]
	switch {
	case rapid.IntRange(0, 5).Draw(t, "settings") == 0:
		w.setClusterMetadata(fakeCluster{topics: w.image.topics, configs: map[string]string{settingSession: pick(t, "session", "20000", "60000")}})
	case !ok:
		w.makeTopic(name, rapid.Int32Range(1, 3).Draw(t, "partitions"))
	case rapid.Bool().Draw(t, "delete"):
		w.setTopic(Topic{Name: name})
		if rapid.Bool().Draw(t, "told") {
			in := TopicsDeletedEvent{Names: []string{name}, IDs: []kafkaid.ID{topic.ID}}
			w.withDeletionAllowed(func() { w.Submit(in) })
		}
	case topic.Partitions < 6:
		topic.Partitions++
		w.setTopic(topic)
	}
}

// consumerHeartbeat sends a ConsumerGroupHeartbeat request with a random member id and random fields.
func (w *mixedSimulation) consumerHeartbeat(t *rapid.T) {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group = rapid.Int16Range(0, 1).Draw(t, "version"), w.pickGroupID(t)
	req.MemberID, req.InstanceID = w.pickMemberID(t), pickInstanceID(t)
	req.MemberEpoch = pick(t, "epoch", int32(epochJoins), epochJoins, epochJoins, epochLeaves, epochLeavesFor, 1)
	if req.MemberEpoch == 1 {
		req.MemberEpoch = w.pickMemberEpoch(t, req.Group, req.MemberID)
	}
	if req.MemberEpoch == epochJoins && req.MemberID == "" && req.Version == 1 {
		req.MemberID = pick(t, "own id", "x", "y", "z")
	}
	req.SubscribedTopicNames = pick(t, "topics", []string{"t"}, []string{"u", "t"}, []string{"v", "t", "v"}, []string{}, nil)
	req.SubscribedTopicRegex = pick(t, "regex", nil, nil, new(""), new("t|u"), new("[uv]"), new("("))
	req.ServerAssignor = pick(t, "assignor", nil, nil, new(assign.RangeName), new(assign.UniformName), new("mine"))
	req.RackID = pick(t, "rack", nil, new("r"))
	req.RebalanceTimeoutMillis = pick(t, "rebalance", int32(20000), 5000, -1)
	if req.MemberEpoch == epochJoins {
		req.RebalanceTimeoutMillis, req.Topics = 20000, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	} else if rapid.Bool().Draw(t, "owned") {
		req.Topics = w.assignedPartitions(req.Group, req.MemberID)
	}
	w.sendWithRandomTopicAccess(t, req)
}

// sendWithRandomTopicAccess sends a request to the shard. In some calls, chosen at random, the client is not
// authorized to see the topic "u".
func (w *mixedSimulation) sendWithRandomTopicAccess(t *rapid.T, body kmsg.Request) {
	var visible func(string) bool
	if rapid.IntRange(0, 3).Draw(t, "hidden") == 0 {
		visible = func(topic string) bool { return topic != "u" }
	}
	cluster := w.cluster
	w.Do(func(m *coordtest.ShardSimulator) {
		m.SubmitInput(ClientRequest{ClientID: "c", ClientHost: "/10.0.0.1", Cluster: cluster, Visible: visible, Body: copyRequest(body)})
	})
}

// assignedPartitions returns the partitions that the coordinator has assigned to a member, in the form of a
// heartbeat request.
func (w *mixedSimulation) assignedPartitions(group, member string) []kmsg.ConsumerGroupHeartbeatRequestTopic {
	list := []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	if g := w.Machine.Shard().(*Shard).groups[group]; g != nil && g.consumers != nil {
		if m := g.consumers.members[member]; m != nil {
			for _, id := range m.assigned.Topics() {
				list = append(list, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: id, Partitions: slices.Clone(m.assigned[id])})
			}
		}
	}
	return list
}

// advanceMembers makes the members of a random group send the requests that correct clients would send next.
func (w *mixedSimulation) advanceMembers(t *rapid.T) {
	id := w.pickGroupID(t)
	g := w.Machine.Shard().(*Shard).groups[id]
	if g == nil || g.consumers == nil {
		w.advanceClassicMembers(t)
		return
	}
	for _, member := range sortedKeys(g.consumers.members) {
		if g.consumers == nil { // It became a classic group meanwhile.
			return
		}
		switch m := g.consumers.members[member]; {
		case m == nil, m.epoch == epochLeavesFor:
		case m.classic != nil:
			w.rejoinClassicMember(id, m)
		default:
			req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			req.Version, req.Group, req.MemberID, req.InstanceID, req.MemberEpoch = 1, id, member, m.instance, m.epoch
			req.RebalanceTimeoutMillis, req.Topics = -1, w.assignedPartitions(id, member)
			w.sendRequest(req)
		}
	}
}

// rejoinClassicMember sends JoinGroup and then SyncGroup for a member of a consumer group that uses the
// classic protocol.
func (w *mixedSimulation) rejoinClassicMember(id string, m *consumerMember) {
	said := kmsg.NewConsumerMemberMetadata()
	said.Version, said.Topics = 1, m.topics
	for _, topic := range m.assigned.Topics() {
		if t, ok := w.image.TopicByID(topic); ok {
			said.OwnedPartitions = append(said.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{Topic: t.Name, Partitions: m.assigned[topic]})
		}
	}
	join := kmsg.NewPtrJoinGroupRequest()
	join.Version, join.Group, join.MemberID, join.InstanceID = 9, id, m.id, m.instance
	join.ProtocolType, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = consumerProtocol, m.classic.sessionMs, m.rebalanceMs
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: m.classic.protocols[0].Name, Metadata: said.AppendTo(nil)}}
	joined, ok := w.roundTrip(join).(*kmsg.JoinGroupResponse)
	if !ok || joined.ErrorCode != 0 {
		return
	}
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Version, sync.Group, sync.MemberID, sync.InstanceID, sync.Generation = 5, id, m.id, m.instance, joined.Generation
	sync.ProtocolType, sync.Protocol = joined.ProtocolType, joined.Protocol
	w.sendRequest(sync)
}

// resolveRandomRegex answers a random pending ResolveRegexRequest. If none is pending, it submits a result that
// no group asked for.
func (w *mixedSimulation) resolveRandomRegex(t *rapid.T) {
	in := ResolveRegexResult{Group: w.pickGroupID(t), Version: w.image.version, Topics: map[string][]string{"t|u": {"t"}}}
	if n := len(w.asked); n > 0 {
		i := rapid.IntRange(0, n-1).Draw(t, "which")
		in = w.asked[i].MatchTopics()
		w.asked = slices.Delete(w.asked, i, i+1)
	}
	w.Submit(in)
}

func (w *mixedSimulation) actions() map[string]func(*rapid.T) {
	actions := w.simulation.actions()
	for name, f := range map[string]func(*rapid.T){
		"consumer": w.consumerHeartbeat, "consumer again": w.consumerHeartbeat, "follow": w.advanceMembers, "follow again": w.advanceMembers,
		"resolve": w.resolveRandomRegex, "change": seldom(w.changeTopicOrConfig),
		"settle again": w.advanceMembers,
		"refuse": func(t *rapid.T) {
			w.runWithRejectedAppend(t, w.consumerHeartbeat, w.consumerHeartbeat, w.resolveRandomRegex)
		},
		"": w.checkInvariants,
	} {
		actions[name] = f
	}
	return actions
}

func (w *mixedSimulation) checkInvariants(t *rapid.T) {
	w.simulation.checkInvariants(t)
	groups := make(map[string]groupSummary)
	for id, g := range w.Machine.Shard().(*Shard).groups {
		was, is := w.groups[id], g.summarize()
		groups[id] = is
		if was.members && is.members && is.epoch < was.epoch {
			t.Fatalf("the epoch of group %q fell from %d to %d\n%s", id, was.epoch, is.epoch, w.Events.String())
		}
		if was.consumers && is.consumers && is.assignmentEpoch == is.epoch && is.assignmentEpoch != was.assignmentEpoch {
			if err := w.checkTargetAssignment(g.consumers); err != nil {
				t.Fatalf("group %q: %v: %s\n%s", id, err, showConsumerGroupState(g), w.Events.String())
			}
		}
	}
	w.groups = groups
}

// summarize returns a summary of the group's persistent state.
func (g *group) summarize() groupSummary {
	switch {
	case g.consumers != nil:
		c := g.consumers
		return groupSummary{c.epoch, c.assignmentEpoch, len(c.members) > 0, true}
	case g.stored != nil:
		return groupSummary{epoch: g.stored.Generation, members: len(g.stored.Members) > 0 && len(g.members) > 0}
	}
	return groupSummary{}
}

// checkTargetAssignment verifies that a new target assignment gives each subscribed partition to a
// subscriber, and assigns no other partition.
func (w *mixedSimulation) checkTargetAssignment(c *consumerGroup) error {
	cluster := w.Machine.Shard().(*Shard).cluster
	given := make(assign.PartitionSet)
	for _, id := range sortedKeys(c.target) {
		names := c.memberSubscribedTopics(c.members[id])
		for topic, list := range c.target[id] {
			t, ok := cluster.TopicByID(topic)
			if !ok || !slices.Contains(names, t.Name) {
				return fmt.Errorf("%q is meant to read %q, and subscribes to %q", id, t.Name, names)
			}
			for _, n := range list {
				if n >= t.Partitions {
					return fmt.Errorf("%q is meant to read %s/%d of %d", id, t.Name, n, t.Partitions)
				}
				given.Add(topic, n)
			}
		}
	}
	for _, name := range c.allSubscribedTopics() {
		t, _ := cluster.Topic(name)
		for n := range t.Partitions {
			if !given.Has(t.ID, n) {
				return fmt.Errorf("nobody is meant to read %s/%d", name, n)
			}
		}
	}
	return nil
}

// TestMixedWorld checks the same properties as TestWorld, for groups whose members use the classic
// protocol, the consumer protocol, or both. It also checks that the epoch of a group with members
// never decreases, and that a new target assignment gives each subscribed partition to a subscriber.
func TestMixedWorld(t *testing.T) {
	slow.Test(t)
	rapid.Check(t, func(t *rapid.T) {
		w := newMixedSimulation()
		t.Repeat(w.actions())
		w.finishAndRerun(t)
	})
}
