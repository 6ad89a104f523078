package group

import (
	"fmt"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
)

// newestConsumerProtocol is the newest supported version of the metadata that consumers
// put into JoinGroup and SyncGroup.
const newestConsumerProtocol = 3

// upgrade converts a classic group to a consumer group when a client joins with the consumer
// protocol. The existing members stay, and their current partitions become their target
// assignment. Members that are waiting for a rebalance must rejoin.
func (s *Shard) upgrade(g *group) (*groupChange, *refusal) {
	if err := s.mayUpgrade(g); err != nil {
		return nil, err
	}
	ch := s.startChange(g)
	c := ch.now
	c.epoch, c.assignmentEpoch = g.generation, g.generation
	for _, m := range g.members {
		cm, err := s.toConsumerMember(g, m)
		if err != nil {
			return nil, err
		}
		for topic, list := range cm.assigned {
			for _, n := range list {
				if other := c.owners[topic][n]; other != "" {
					return nil, cannotUpgrade(g, "its members %s and %s were assigned the same partition", other, m.id)
				}
			}
		}
		c.putMember(cm)
		c.target[m.id] = cm.assigned
		if m.join.isWaiting() {
			ch.reply(m.join.ticket, joinFailure(m.join.version, m.id, kerr.RebalanceInProgress.Code))
		}
		if m.sync.isWaiting() {
			ch.reply(m.sync.ticket, syncFailure(m.sync, kerr.RebalanceInProgress.Code))
		}
		ch.setTimer(timerKey{sessionTimer, g.id, m.id}, millis(m.sessionMs))
	}
	c.hash = topicsHash(c.allSubscribedTopics(), s.cluster)
	ch.cancelClassicTimers()
	ch.write(groupTombstone(g.id))
	ch.writeAll()
	s.cfg.Logger.Info("classic group became a consumer group", slog.String("group", g.id),
		slog.Int("generation", int(g.generation)), slog.Int("members", len(g.members)))
	return ch, nil
}

// cannotUpgrade returns the GROUP_ID_NOT_FOUND error that explains why a classic group cannot
// be upgraded to a consumer group.
func cannotUpgrade(g *group, why string, args ...any) *refusal {
	return refuse(kerr.GroupIDNotFound, "Cannot upgrade classic group %s to consumer group because %s.", g.id, fmt.Sprintf(why, args...))
}

func (s *Shard) mayUpgrade(g *group) *refusal {
	switch {
	case !s.cfg.Consumer.Upgrade:
		return cannotUpgrade(g, "online upgrade is disabled")
	case !g.usesConsumerProtocol():
		return cannotUpgrade(g, "the group does not use the consumer embedded protocol")
	case len(g.members) > s.cfg.Consumer.MaxSize:
		return cannotUpgrade(g, "the group size exceeds the consumer group maximum size")
	}
	return nil
}

// toConsumerMember converts a member of a classic group to a member of a consumer group.
func (s *Shard) toConsumerMember(g *group, m *member) (*consumerMember, *refusal) {
	const malformed = "the embedded consumer protocol is malformed"
	name := ""
	if g.protocol != nil {
		name = *g.protocol
	} else {
		name = g.electProtocol()
	}
	said, ok := readSubscription(m.metadataOf(name))
	if !ok {
		return nil, cannotUpgrade(g, malformed)
	}
	cm := &consumerMember{
		id: m.id, instance: m.instance, rack: said.rack, clientID: m.clientID, clientHost: m.clientHost,
		topics: said.topics, rebalanceMs: m.rebalanceMs,
		classic: &classicMember{sessionMs: m.sessionMs, protocols: m.protocols},
		epoch:   g.generation, previousEpoch: g.generation, assigned: make(assign.Partitions),
	}
	if len(m.assignment) == 0 {
		return cm, nil // The member has just joined and has no assignment yet.
	}
	var a kmsg.ConsumerMemberAssignment
	if err := a.ReadFrom(m.assignment); err != nil {
		return nil, cannotUpgrade(g, malformed)
	}
	if len(a.UserData) > 0 {
		return nil, refuse(kerr.GroupIDNotFound, "Cannot upgrade classic group %s to consumer group because an unsupported custom assignor is in use. "+
			"Please refer to the documentation or switch to a default assignor before re-attempting the upgrade.", g.id)
	}
	for _, at := range a.Topics {
		if t, ok := s.cluster.Topic(at.Topic); ok {
			for _, n := range at.Partitions {
				cm.assigned.Add(t.ID, n)
			}
		}
	}
	return cm, nil
}

// metadataOf returns m's metadata for a protocol.
func (m *member) metadataOf(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

// writeAll writes all records of a group.
func (ch *groupChange) writeAll() {
	id, c := ch.g.id, ch.now
	ids := sortedKeys(c.members)
	for _, m := range ids {
		ch.write(memberRecord(id, c.members[m]))
	}
	ch.write(epochRecord(id, c.epoch, c.hash))
	for _, m := range ids {
		ch.write(targetAssignmentRecord(id, m, c.target[m]))
	}
	ch.write(targetEpochRecord(id, c.assignmentEpoch))
	for _, m := range ids {
		ch.write(currentAssignmentRecord(id, c.members[m]))
	}
}

// cancelClassicTimers cancels the timers of the classic group.
func (ch *groupChange) cancelClassicTimers() {
	id := ch.g.id
	ch.cancelTimer(timerKey{kind: joinTimer, group: id})
	ch.cancelTimer(timerKey{kind: syncTimer, group: id})
	for _, member := range sortedKeys(ch.g.pendingJoin) {
		ch.cancelTimer(timerKey{sessionTimer, id, member})
	}
}

// mayDowngrade reports whether the group should become a classic group after a membership
// change. "gone" lists the leaving members, and "come" is the number of joining classic
// members. A downgrade requires that at least one member remains, and that all remaining
// members use the classic protocol.
func (ch *groupChange) mayDowngrade(come int, gone ...*consumerMember) bool {
	left := come
	for _, m := range ch.now.members {
		switch {
		case isOneOf(m, gone):
		case m.classic == nil:
			return false
		default:
			left++
		}
	}
	return left > 0 && left <= ch.s.cfg.MaxSize && ch.s.cfg.Consumer.Downgrade
}

func isOneOf(m *consumerMember, list []*consumerMember) bool {
	for _, o := range list {
		if o.id == m.id {
			return true
		}
	}
	return false
}

// downgrade converts the group to a classic group, leaving out the members listed in gone, and
// applies the change. A non-empty rebalance argument is the reason for starting a rebalance;
// each member then keeps its current partitions until it rejoins. If rebalance is "", each
// member gets its target assignment.
//
// Unlike this function, Kafka always writes the target assignment on a downgrade. If the group
// is upgraded again before a member has rejoined, Kafka therefore assumes that the member has
// already revoked the partitions outside its target.
func (ch *groupChange) downgrade(rebalance string, gone ...*consumerMember) {
	s, g := ch.s, ch.g
	made := classicGroup{
		generation: ch.now.epoch, protocolType: consumerProtocol,
		state: stable, previous: completing, sinceMs: s.nowMs(),
	}
	for _, id := range sortedKeys(ch.now.members) {
		m := ch.now.members[id]
		ch.cancelTimers(id)
		if isOneOf(m, gone) {
			continue
		}
		made.add(&member{
			id: id, instance: m.instance, clientID: m.clientID, clientHost: m.clientHost,
			rebalanceMs: m.rebalanceMs, sessionMs: m.classic.sessionMs, protocols: m.classic.protocols,
		}, consumerProtocol)
	}
	name := made.electProtocol()
	made.protocol = &name
	made.subscribed = made.subscriptions()
	for _, m := range made.members {
		has := ch.now.target[m.id]
		if rebalance != "" {
			has = ch.now.members[m.id].heldPartitions()
		}
		m.assignment = ch.encodeClassicAssignment(m.metadataOf(name), has)
	}
	ch.write(ch.now.tombstones(g.id)...)
	ch.write((&group{id: g.id, classicGroup: made}).record())
	ch.apply()
	s.cfg.Logger.Info("consumer group became a classic group", slog.String("group", g.id),
		slog.Int("generation", int(made.generation)), slog.Int("members", len(made.members)))

	undo := s.undo
	g.classicGroup = made
	s.undo = func(code int16, err error) {
		g.classicGroup = classicGroup{}
		undo(code, err)
	}
	for _, m := range made.members {
		s.resetSession(g, m)
	}
	if rebalance != "" {
		s.prepareRebalance(g, rebalance)
	}
}

// encodeClassicAssignment serializes an assignment as the ConsumerMemberAssignment of the classic protocol,
// using the same version as the member's subscription.
func (ch *groupChange) encodeClassicAssignment(subscription []byte, p assign.Partitions) []byte {
	var said kmsg.ConsumerMemberMetadata
	a := kmsg.NewConsumerMemberAssignment()
	if err := said.ReadFrom(subscription); err == nil {
		a.Version = min(said.Version, newestConsumerProtocol)
	}
	for _, id := range p.Topics() {
		if t, ok := ch.s.cluster.TopicByID(id); ok {
			a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Name, Partitions: p[id]})
		}
	}
	return a.AppendTo(nil)
}

func (ch *groupChange) reply(t coordinator.Ticket, body any) {
	ch.replies = append(ch.replies, coordinator.Reply{To: t, Body: body})
}
