package group

import (
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// consumerGroupTransientState is the part of a consumer group's state that is not persisted in the log.
type consumerGroupTransientState struct {
	// hashedAt is the ClusterMetadata.Version at which the group last checked its subscribed topics
	// for changes. It is 0 if there was no check since the shard was loaded.
	hashedAt int64
	regexes  regexResolutionState
	// toldToJoin holds the ids of the classic-protocol members that the coordinator has asked to
	// rejoin the group.
	toldToJoin map[string]struct{}
}

// consumerGroupUpdate is a pending update of a consumer group. It collects the group's next state and
// the records that persist that state. The update has no effect until queueRecordsRepliesAndTimers is called.
type consumerGroupUpdate struct {
	s       *Shard
	g       *group
	now     *consumerGroup
	drafted bool // The field "now" is a draft or a new group, and may be modified.
	records []coordinator.Record
	replies []coordinator.Reply
	timers  []coordinator.TimerUpdate
	sends   []any
	causes  []Cause // Why the update rebalances the group.
	// hashedAt is the version of the cluster metadata at which the subscribed topics were last
	// checked for changes. queueRecordsRepliesAndTimers copies this value to the group.
	hashedAt int64
	// newSubscription means that the member has changed its subscription.
	newSubscription bool
	// oldPattern is set if a static member rejoins with a member id that another member already has.
	// That other member is removed, and oldPattern holds its subscription regex. The regex is deleted
	// if no remaining member uses it.
	oldPattern string
	// noAssign skips computing a new target assignment. It is set when the group is being
	// downgraded to a classic group.
	noAssign bool
}

// newConsumerGroupUpdate returns an empty consumerGroupUpdate, which collects updates to g.
func (s *Shard) newConsumerGroupUpdate(g *group) *consumerGroupUpdate {
	now := g.consumers
	if now == nil {
		now = newConsumerGroup()
	}
	return &consumerGroupUpdate{s: s, g: g, now: now, drafted: g.consumers == nil, hashedAt: g.memory.hashedAt}
}

// startConsumerGroupUpdate looks up a consumer group by id and starts an update of that group. If a
// member is joining, it may create the group, or convert a classic group to a consumer group.
func (s *Shard) startConsumerGroupUpdate(id string, joins bool) (*consumerGroupUpdate, *APIError) {
	g := s.groups[id]
	switch {
	case g == nil && !joins:
		return nil, NewAPIError(kerr.GroupIDNotFound, "Consumer group %s not found.", id)
	case g == nil:
		if err := s.admitGroup(id); err != nil {
			return nil, err
		}
		return s.newConsumerGroupUpdate(newGroup(id, s.nowMs())), nil
	case g.consumers != nil:
		return s.newConsumerGroupUpdate(g), nil
	case !joins || g.typed != nil:
		return nil, NewAPIError(kerr.GroupIDNotFound, "Group %s is not a consumer group.", id)
	case g.state != empty:
		return s.upgradeToConsumerGroup(g)
	}
	ch := s.newConsumerGroupUpdate(g)
	ch.addRecords(groupTombstone(id))
	ch.cancelClassicTimers()
	return ch, nil
}

// checkGroupCapacity returns an error if the member is new and the group has reached its maximum size. A
// static member that rejoins with a known instance id does not count as new.
func (ch *consumerGroupUpdate) checkGroupCapacity(id string, instance *string) *APIError {
	most := min(ch.s.cfg.Consumer.MaxSize, maxMembers)
	if ch.now.staticMember(instance) != nil || ch.now.members[id] != nil || len(ch.now.members) < most {
		return nil
	}
	return NewAPIError(kerr.GroupMaxSizeReached, "The consumer group has reached its maximum capacity of %d members.", most)
}

func (ch *consumerGroupUpdate) addRecords(records ...coordinator.Record) {
	ch.records = append(ch.records, records...)
}

// mutableGroupState returns a draft of the group's state that this update may modify. It is valid until the shard
// returns its effects.
func (ch *consumerGroupUpdate) mutableGroupState() *consumerGroup {
	if !ch.drafted {
		ch.now, ch.drafted = ch.now.draft(&ch.s.drafts), true
	}
	return ch.now
}

// queueRecordsRepliesAndTimers queues the records, replies and timers that this group update has collected.
// coordinator.Runtime later writes the records, sends the replies and sets the timers.
func (ch *consumerGroupUpdate) queueRecordsRepliesAndTimers() {
	s := ch.s
	s.queueRecords(ch.records...)
	s.eff.Replies = append(s.eff.Replies, ch.replies...)
	s.eff.Timers = append(s.eff.Timers, ch.timers...)
	s.eff.Sends = append(s.eff.Sends, ch.sends...)
	for _, cause := range ch.causes {
		s.reportRebalance(cause)
	}
	g, before := ch.g, ch.g.memory
	g.memory.hashedAt = ch.hashedAt
	if len(ch.sends) > 0 {
		g.memory.regexes.since = s.now
	}
	isNew := s.groups[g.id] == nil
	if isNew && len(ch.records) > 0 {
		s.addGroup(g)
	}
	s.undo = func(int16, error) {
		if g.memory = before; isNew {
			s.removeGroup(g)
		}
	}
}

// updateMember stores a member's updated metadata, such as its subscription. If the update affects
// the assignment, the group gets a new epoch and a new target assignment.
func (ch *consumerGroupUpdate) updateMember(was, m *consumerMember, rq ClientRequest) *APIError {
	isNew, epoch := ch.now.members[m.id] == nil, ch.now.epoch
	changed := isNew || !was.hasSameMetadata(m)
	if changed && !ch.hasMemoryFor(m) {
		return NewAPIError(kerr.GroupMaxSizeReached, "The subscriptions of the consumer group have reached their limit of %d bytes.", maxGroupBytes)
	}
	renamed := !slices.Equal(was.topics, m.topics)
	ch.newSubscription = renamed || was.regex != m.regex
	if changed {
		ch.addRecords(memberMetadataRecord(ch.g.id, m))
	}
	matched, err := ch.changeSubscribedRegex(was.regex, m.regex)
	if err != nil {
		return err
	}
	assignor := ch.now.preferredAssignor(ch.defaultAssignor())
	if changed {
		ch.mutableGroupState().putMember(m)
	}
	ch.dropRegexIfUnused(ch.oldPattern)
	ch.maybeRequestRegexResolution(rq)
	ch.maybeBumpGroupEpoch(renamed || matched || ch.now.epoch == 0 || ch.now.preferredAssignor(ch.defaultAssignor()) != assignor)
	switch {
	case isNew:
		ch.causes = append(ch.causes, m.asCause(ch.g.id, activity.MemberJoined, ReasonJoined))
	case ch.now.epoch == epoch:
	case ch.newSubscription:
		ch.causes = append(ch.causes, m.asCause(ch.g.id, activity.GroupChanged, ReasonSubscription))
	case ch.now.preferredAssignor(ch.defaultAssignor()) != assignor:
		ch.causes = append(ch.causes, m.asCause(ch.g.id, activity.GroupChanged, "a member changed the group's assignor"))
	default:
		ch.causes = append(ch.causes, Cause{Group: ch.g.id, Kind: activity.GroupChanged, Reason: ReasonTopics})
	}
	ch.computeTargetAssignment()
	return nil
}

// defaultAssignor returns the assignor to use if no member chooses one.
func (ch *consumerGroupUpdate) defaultAssignor() string { return ch.s.cfg.Consumer.Assignors[0] }

// maybeBumpGroupEpoch increments the group epoch if the metadata hash of the subscribed topics has
// changed. If the argument "must" is true, it always increments the epoch.
func (ch *consumerGroupUpdate) maybeBumpGroupEpoch(must bool) {
	version := ch.s.cluster.Version()
	if !must && ch.hashedAt == version {
		return
	}
	ch.hashedAt = version
	hash := ch.s.combinedTopicMetadataHash(ch.now.allSubscribedTopics())
	if !must && hash == ch.now.hash {
		return
	}
	d := ch.mutableGroupState()
	d.epoch++
	d.hash = hash
	ch.addRecords(groupEpochRecord(ch.g.id, d.epoch, d.hash))
	if d.oldMetadata {
		d.oldMetadata = false
		ch.addRecords(coordinator.Tombstone(keyOldMetadata, ch.g.id))
	}
}

// computeTargetAssignment computes a new target assignment if the group epoch has increased. It does
// nothing if the previous assignment is newer than the minimum assignment interval (KIP-1263), unless
// the group has only classic members.
func (ch *consumerGroupUpdate) computeTargetAssignment() {
	if ch.now.assignmentEpoch >= ch.now.epoch || ch.noAssign {
		return
	}
	interval := ch.s.groupConfigDuration(ch.g.id, settingAssignmentInterval, ch.s.cfg.Consumer.AssignmentInterval)
	// The age is negative if the clock of the previous coordinator was ahead.
	ageMs := ch.s.nowMs() - ch.now.assignedAtMs
	if ch.now.assignedAtMs != 0 && ageMs >= 0 && ageMs < interval.Milliseconds() && !ch.now.hasOnlyClassicMembers() {
		return
	}
	d := ch.mutableGroupState()
	name := d.preferredAssignor(ch.defaultAssignor())
	assignor, ok := assign.AssignorByName(name)
	if !ok { // A newer release stored the name of an assignor that this release does not have.
		assignor = assign.UniformAssignor
	}
	target := assignor(ch.assignorInput())
	for _, id := range sortedKeys(d.members) {
		p := target[id]
		if p == nil {
			p = make(assign.PartitionSet)
		}
		if old, ok := d.target[id]; !ok || !old.Equal(p) {
			setEntry(d.undo, d.target, id, p)
			ch.addRecords(targetAssignmentRecord(ch.g.id, id, p))
		}
	}
	d.assignmentEpoch, d.assignedAtMs = d.epoch, ch.s.nowMs()
	ch.addRecords(targetAssignmentEpochRecord(ch.g.id, d))
	ch.s.cfg.Logger.Info("group has a new target assignment", slog.String("group", ch.g.id), slog.Int("epoch", int(d.epoch)),
		slog.String("assignor", name), slog.Int("members", len(d.members)))
}

// assignorInput converts the group to the input type of the assignors.
func (ch *consumerGroupUpdate) assignorInput() assign.Group {
	g := assign.Group{Counts: make(map[kafkaid.ID]int32)}
	for _, id := range sortedKeys(ch.now.members) {
		m := ch.now.members[id]
		am := assign.Member{ID: id, Instance: m.instance, Assigned: ch.now.target[id]}
		for _, name := range ch.now.memberSubscribedTopics(m) {
			if t, ok := ch.s.cluster.Topic(name); ok {
				am.Topics = append(am.Topics, t.ID)
				g.Counts[t.ID] = t.Partitions
			}
		}
		g.Members = append(g.Members, am)
	}
	return g
}

// reconcileMember advances a member towards its target assignment, by revoking or assigning
// partitions, and returns the updated member. owned holds the partitions that the member reports as
// owned.
func (ch *consumerGroupUpdate) reconcileMember(m *consumerMember, owned assign.PartitionSet) (*consumerMember, *APIError) {
	reads := make(map[kafkaid.ID]bool)
	c := assignmentReconciler{
		epoch: ch.now.assignmentEpoch, target: ch.now.target[m.id], owned: owned, newSubscription: ch.newSubscription,
		reads: func(topic kafkaid.ID) bool { return reads[topic] },
		owner: func(topic kafkaid.ID, n int32) string { return ch.now.owners[topic][n] },
	}
	if !c.newSubscription && m.hasReachedTargetAssignment(c.epoch) {
		return m, nil
	}
	for _, name := range ch.now.memberSubscribedTopics(m) {
		if t, ok := ch.s.cluster.Topic(name); ok {
			reads[t.ID] = true
		}
	}
	next, ok := c.nextMemberState(m)
	if !ok {
		return nil, NewAPIError(kerr.FencedMemberEpoch,
			"The consumer group member is in a unknown state. The member must abandon all its partitions and rejoin.")
	}
	if next.hasSameAssignment(m) {
		return next, nil
	}
	next.updateAssignmentEpochs(m)
	ch.mutableGroupState().putMember(next)
	ch.addRecords(currentAssignmentRecord(ch.g.id, next))
	key := timerKey{revokeTimer, ch.g.id, next.id}
	switch {
	case next.classic != nil: // A classic member has join and sync timeouts instead.
	case next.state == unrevoked:
		ch.setTimer(key, millisToDuration(next.rebalanceMs))
	default:
		ch.cancelTimer(key)
	}
	return next, nil
}

// replaceStaticMember moves a static member to the new member id with which it has rejoined. If another
// member already has this id, that member is removed.
func (ch *consumerGroupUpdate) replaceStaticMember(old *consumerMember, id string) *consumerMember {
	m := *old
	m.id, m.epoch, m.previousEpoch = id, 0, 0
	d := ch.mutableGroupState()
	target := d.target[old.id]
	d.removeMember(old.id)
	deleteEntry(d.undo, d.target, old.id)
	if own := d.members[id]; own != nil {
		ch.oldPattern = own.regex
	}
	d.putMember(&m)
	setEntry(d.undo, d.target, id, target)
	ch.addRecords(
		coordinator.Tombstone(keyCurrent, ch.g.id, old.id),
		coordinator.Tombstone(keyTarget, ch.g.id, old.id),
		coordinator.Tombstone(keyMember, ch.g.id, old.id),
		memberMetadataRecord(ch.g.id, &m),
		targetAssignmentRecord(ch.g.id, id, target),
		currentAssignmentRecord(ch.g.id, &m),
	)
	ch.cancelMemberTimers(old.id)
	ch.s.cfg.Logger.Info("static member was replaced", slog.String("group", ch.g.id),
		slog.String("instance", *m.instance), slog.String("member", id), slog.String("fenced", old.id))
	return &m
}

func (ch *consumerGroupUpdate) setTimer(key timerKey, d time.Duration) {
	ch.timers = append(ch.timers, coordinator.TimerUpdate{Key: key, At: ch.s.now.Add(d)})
}

func (ch *consumerGroupUpdate) cancelTimer(key timerKey) {
	ch.timers = append(ch.timers, coordinator.TimerUpdate{Key: key})
}

// cancelRejoinTimer cancels the timeout within which a classic member must rejoin the group.
func (ch *consumerGroupUpdate) cancelRejoinTimer(key timerKey) {
	delete(ch.g.memory.toldToJoin, key.member)
	ch.cancelTimer(key)
}

// cancelMemberTimers cancels all timers of a member that is removed.
func (ch *consumerGroupUpdate) cancelMemberTimers(id string) {
	ch.cancelRejoinTimer(timerKey{joinTimer, ch.g.id, id})
	for _, kind := range []timerKind{sessionTimer, revokeTimer, syncTimer} {
		ch.cancelTimer(timerKey{kind, ch.g.id, id})
	}
}

// removeMembers removes members from the group and increments the group epoch. The new target
// assignment is computed later, when a remaining member sends a heartbeat.
func (ch *consumerGroupUpdate) removeMembers(members ...*consumerMember) {
	d := ch.mutableGroupState()
	for _, m := range members {
		ch.addRecords(
			coordinator.Tombstone(keyCurrent, ch.g.id, m.id),
			coordinator.Tombstone(keyTarget, ch.g.id, m.id),
			coordinator.Tombstone(keyMember, ch.g.id, m.id),
		)
		d.removeMember(m.id)
		deleteEntry(d.undo, d.target, m.id)
		ch.cancelMemberTimers(m.id)
	}
	for _, m := range members {
		ch.dropRegexIfUnused(m.regex)
	}
	d.epoch++
	if v := ch.s.cluster.Version(); v >= 0 { // The version is negative until a request brings cluster metadata.
		d.hash = ch.s.combinedTopicMetadataHash(d.allSubscribedTopics())
	}
	ch.addRecords(groupEpochRecord(ch.g.id, d.epoch, d.hash))
	if len(d.members) == 0 { // The next member need not wait for the assignment interval.
		d.assignmentEpoch, d.assignedAtMs = d.epoch, 0
		ch.addRecords(targetAssignmentEpochRecord(ch.g.id, d))
	}
}

// tombstones returns the tombstones that delete the consumer group's records, except its committed
// offsets.
func (c *consumerGroup) tombstones(group string) (out []coordinator.Record) {
	for _, typ := range []int16{keyCurrent, keyTarget, keyMember} {
		for _, id := range sortedKeys(c.members) {
			out = append(out, coordinator.Tombstone(typ, group, id))
		}
		if typ == keyTarget {
			out = append(out, coordinator.Tombstone(keyTargetEpoch, group))
		}
	}
	for _, regex := range sortedKeys(c.regexes) {
		out = append(out, coordinator.Tombstone(keyRegex, group, regex))
	}
	return append(out, coordinator.Tombstone(keyOldMetadata, group), coordinator.Tombstone(keyEpoch, group))
}
