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

// upgradeToConsumerGroup converts a classic group to a consumer group when a client joins with the consumer
// protocol. The existing members stay, and their current partitions become their target
// assignment. Members that are waiting for a rebalance must rejoin.
func (s *Shard) upgradeToConsumerGroup(g *group) (*consumerGroupUpdate, *APIError) {
	if err := s.checkGroupUpgradeAllowed(g); err != nil {
		return nil, err
	}
	ch := s.newConsumerGroupUpdate(g)
	c := ch.now
	c.epoch, c.assignmentEpoch = g.generation, g.generation
	for _, m := range g.members {
		cm, err := s.convertClassicToConsumerMember(g, m)
		if err != nil {
			return nil, err
		}
		for topic, list := range cm.assigned {
			for _, n := range list {
				if other := c.owners[topic][n]; other != "" {
					return nil, groupUpgradeError(g, "its members %s and %s were assigned the same partition", other, m.id)
				}
			}
		}
		cm.updateAssignmentEpochs(nil)
		c.putMember(cm)
		c.target[m.id] = cm.assigned
		if m.join.isWaiting() {
			ch.queueReply(m.join.ticket, joinErrorResponseForVersion(m.join.version, m.id, kerr.RebalanceInProgress.Code))
		}
		if m.sync.isWaiting() {
			ch.queueReply(m.sync.ticket, syncErrorResponse(m.sync, kerr.RebalanceInProgress.Code))
		}
		ch.setTimer(timerKey{sessionTimer, g.id, m.id}, millisToDuration(m.sessionMs))
	}
	c.hash = s.combinedTopicMetadataHash(c.allSubscribedTopics())
	ch.cancelClassicTimers()
	ch.addRecords(groupTombstone(g.id))
	ch.addRecordsForWholeGroup()
	s.cfg.Logger.Info("classic group became a consumer group", slog.String("group", g.id),
		slog.Int("generation", int(g.generation)), slog.Int("members", len(g.members)))
	return ch, nil
}

// releaseMembersAfterFailedUpgrade makes the members of a classic group rejoin if they are waiting for a JoinGroup or
// SyncGroup response. Kafka does that as soon as it begins an upgrade, so it also happens if the upgrade then fails.
func (s *Shard) releaseMembersAfterFailedUpgrade(g *group) {
	if g == nil || !g.isClassic() || s.checkGroupUpgradeAllowed(g) != nil {
		return
	}
	for _, m := range g.members {
		if m.join.isWaiting() || m.sync.isWaiting() {
			s.failWaitingJoin(g, m, m.id, kerr.RebalanceInProgress.Code)
			s.failWaitingSync(m, kerr.RebalanceInProgress.Code)
			s.resetSessionTimer(g, m) // The timer may have expired without effect while the member was waiting.
		}
	}
}

// groupUpgradeError returns the GROUP_ID_NOT_FOUND error that explains why a classic group cannot
// be upgraded to a consumer group.
func groupUpgradeError(g *group, why string, args ...any) *APIError {
	return NewAPIError(kerr.GroupIDNotFound, "Cannot upgrade classic group %s to consumer group because %s.", g.id, fmt.Sprintf(why, args...))
}

func (s *Shard) checkGroupUpgradeAllowed(g *group) *APIError {
	switch {
	case !s.cfg.Consumer.Upgrade:
		return groupUpgradeError(g, "online upgrade is disabled")
	case !g.usesConsumerProtocol():
		return groupUpgradeError(g, "the group does not use the consumer embedded protocol")
	case len(g.members) > s.cfg.Consumer.MaxSize:
		return groupUpgradeError(g, "the group size exceeds the consumer group maximum size")
	}
	return nil
}

// convertClassicToConsumerMember converts a member of a classic group to a member of a consumer group.
func (s *Shard) convertClassicToConsumerMember(g *group, m *classicGroupMember) (*consumerMember, *APIError) {
	const malformed = "the embedded consumer protocol is malformed"
	name := ""
	if g.protocol != nil {
		name = *g.protocol
	} else {
		name = g.electProtocol()
	}
	said, ok := decodeClassicSubscription(m.metadataForProtocol(name))
	if !ok {
		return nil, groupUpgradeError(g, malformed)
	}
	cm := &consumerMember{
		id: m.id, instance: m.instance, rack: said.rack, clientID: m.clientID, clientHost: m.clientHost,
		topics: said.topics, rebalanceMs: m.rebalanceMs,
		classic: &classicMemberMetadata{sessionMs: m.sessionMs, protocols: m.protocols},
		epoch:   g.generation, previousEpoch: g.generation, assigned: make(assign.PartitionSet),
	}
	if len(m.assignment) == 0 {
		return cm, nil // The member has just joined and has no assignment yet.
	}
	var a kmsg.ConsumerMemberAssignment
	if err := a.ReadFrom(m.assignment); err != nil {
		return nil, groupUpgradeError(g, malformed)
	}
	if len(a.UserData) > 0 {
		return nil, NewAPIError(kerr.GroupIDNotFound, "Cannot upgrade classic group %s to consumer group because an unsupported custom assignor is in use. "+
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

// metadataForProtocol returns m's metadata for a protocol.
func (m *classicGroupMember) metadataForProtocol(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

// addRecordsForWholeGroup adds to the update the records that store the consumer group's members, epochs
// and assignments.
func (ch *consumerGroupUpdate) addRecordsForWholeGroup() {
	id, c := ch.g.id, ch.now
	ids := sortedKeys(c.members)
	for _, m := range ids {
		ch.addRecords(memberMetadataRecord(id, c.members[m]))
	}
	ch.addRecords(groupEpochRecord(id, c.epoch, c.hash))
	for _, m := range ids {
		ch.addRecords(targetAssignmentRecord(id, m, c.target[m]))
	}
	ch.addRecords(targetAssignmentEpochRecord(id, c))
	for _, m := range ids {
		ch.addRecords(currentAssignmentRecord(id, c.members[m]))
	}
}

// cancelClassicTimers cancels the timers of the classic group.
func (ch *consumerGroupUpdate) cancelClassicTimers() {
	id := ch.g.id
	ch.cancelTimer(timerKey{kind: joinTimer, group: id})
	ch.cancelTimer(timerKey{kind: syncTimer, group: id})
	for _, member := range sortedKeys(ch.g.pendingJoin) {
		ch.cancelTimer(timerKey{sessionTimer, id, member})
	}
}

// shouldDowngradeToClassic reports whether the group should become a classic group after a membership
// change. The argument "come" is the number of classic members that join, and "gone" lists the
// members that leave. All of these conditions must hold:
//   - The configuration allows downgrades.
//   - The group then has between 1 and Config.MaxSize members.
//   - All of those members use the classic protocol.
func (ch *consumerGroupUpdate) shouldDowngradeToClassic(come int, gone ...*consumerMember) bool {
	left := come
	for _, m := range ch.now.members {
		switch {
		case isMemberInList(m, gone):
		case m.classic == nil:
			return false
		default:
			left++
		}
	}
	return left > 0 && left <= ch.s.cfg.MaxSize && ch.s.cfg.Consumer.Downgrade
}

func isMemberInList(m *consumerMember, list []*consumerMember) bool {
	for _, o := range list {
		if o.id == m.id {
			return true
		}
	}
	return false
}

// downgradeToClassic converts the consumer group to a classic group, and queues the update. The
// members in "gone" are removed.
//
// If the argument "rebalance" is empty, each member gets its target assignment. Otherwise a rebalance
// starts, with that text as its reason, and each member keeps its current partitions until it
// rejoins.
//
// Kafka stores the target assignment in both cases. If the group is upgraded again before a member
// rejoins, Kafka can wrongly assume that the member has revoked its old partitions.
func (ch *consumerGroupUpdate) downgradeToClassic(rebalance string, gone ...*consumerMember) {
	s, g := ch.s, ch.g
	made := classicGroup{
		generation: ch.now.epoch, protocolType: consumerProtocol,
		state: stable, previous: completing, sinceMs: s.nowMs(),
	}
	for _, id := range sortedKeys(ch.now.members) {
		m := ch.now.members[id]
		ch.cancelMemberTimers(id)
		if isMemberInList(m, gone) {
			continue
		}
		made.addMember(&classicGroupMember{
			id: id, instance: m.instance, clientID: m.clientID, clientHost: m.clientHost,
			rebalanceMs: m.rebalanceMs, sessionMs: m.classic.sessionMs, protocols: m.classic.protocols,
		}, consumerProtocol)
	}
	name := made.electProtocol()
	made.protocol = &name
	made.subscribed = made.subscribedTopics()
	for _, m := range made.members {
		has := ch.now.target[m.id]
		if rebalance != "" {
			has = ch.now.members[m.id].assignedOrRevokingPartitions()
		}
		m.assignment = ch.encodeClassicAssignment(m.metadataForProtocol(name), has)
	}
	ch.addRecords(ch.now.tombstones(g.id)...)
	ch.addRecords((&group{id: g.id, classicGroup: made}).metadataRecord())
	ch.queueRecordsRepliesAndTimers()
	s.cfg.Logger.Info("consumer group became a classic group", slog.String("group", g.id),
		slog.Int("generation", int(made.generation)), slog.Int("members", len(made.members)))

	undo := s.undo
	g.classicGroup = made
	s.undo = func(code int16, err error) {
		g.classicGroup = classicGroup{}
		undo(code, err)
	}
	for _, m := range made.members {
		s.resetSessionTimer(g, m)
	}
	if rebalance != "" {
		s.prepareRebalance(g, rebalance)
	}
}

// encodeClassicAssignment serializes an assignment as the ConsumerMemberAssignment of the classic protocol,
// using the same version as the member's subscription.
func (ch *consumerGroupUpdate) encodeClassicAssignment(subscription []byte, p assign.PartitionSet) []byte {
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

func (ch *consumerGroupUpdate) queueReply(t coordinator.RequestID, body any) {
	ch.replies = append(ch.replies, coordinator.Reply{To: t, Body: body})
}
