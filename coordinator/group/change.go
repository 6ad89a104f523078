package group

import (
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
)

// consumerMemory is the state of a consumer group that is only in memory.
type consumerMemory struct {
	// hashedAt is the version of the cluster with which the group's hash was last
	// compared; 0 if it was not since the load.
	hashedAt int64
	regexes  patternLookup
	// toldToJoin holds the classic members that were told to join again.
	toldToJoin map[string]struct{}
}

// groupChange is one step of a consumer group: the group's next state and the records for it.
// It takes effect with apply.
type groupChange struct {
	s       *Shard
	g       *group
	now     *consumerGroup
	drafted bool // now is a copy that may be changed.
	records []coordinator.Record
	replies []coordinator.Reply
	timers  []coordinator.Timer
	sends   []any
	// hashedAt is the new value of modern.hashedAt.
	hashedAt int64
	// newSubscription means that the member has changed its subscription.
	newSubscription bool
	// oldPattern is the earlier pattern of a member that takes the place of another one.
	oldPattern string
	// noAssign skips the new target assignment, because the group becomes a classic
	// group.
	noAssign bool
}

// startChange starts a step of a group.
func (s *Shard) startChange(g *group) *groupChange {
	now := g.consumers
	if now == nil {
		now = newConsumers()
	}
	return &groupChange{s: s, g: g, now: now, drafted: g.consumers == nil, hashedAt: g.memory.hashedAt}
}

// consumerGroup starts a step of a group. If joins is set, it may create the group, or
// convert a classic one.
func (s *Shard) consumerGroup(id string, joins bool) (*groupChange, *refusal) {
	g := s.groups[id]
	switch {
	case g == nil && !joins:
		return nil, refuse(kerr.GroupIDNotFound, "Consumer group %s not found.", id)
	case g == nil:
		return s.startChange(newGroup(id, s.nowMs())), nil
	case g.consumers != nil:
		return s.startChange(g), nil
	case !joins:
		return nil, refuse(kerr.GroupIDNotFound, "Group %s is not a consumer group.", id)
	case g.state != empty:
		return s.upgrade(g)
	}
	ch := s.startChange(g)
	ch.write(groupTombstone(id))
	ch.cancelClassic()
	return ch, nil
}

// roomFor returns an error if the group has no room for a new member. A static member can
// replace itself.
func (ch *groupChange) roomFor(id string, instance *string) *refusal {
	most := ch.s.cfg.Consumer.MaxSize
	if ch.now.staticMember(instance) != nil || ch.now.members[id] != nil || len(ch.now.members) < most {
		return nil
	}
	return refuse(kerr.GroupMaxSizeReached, "The consumer group has reached its maximum capacity of %d members.", most)
}

func (ch *groupChange) write(records ...coordinator.Record) {
	ch.records = append(ch.records, records...)
}

// nextState returns the group's next state for changes.
func (ch *groupChange) nextState() *consumerGroup {
	if !ch.drafted {
		ch.now, ch.drafted = ch.now.mutableCopy(), true
	}
	return ch.now
}

// apply adds the step's records, replies and timers to the shard's effects.
func (ch *groupChange) apply() {
	s := ch.s
	s.write(ch.records...)
	s.eff.Replies = append(s.eff.Replies, ch.replies...)
	s.eff.Timers = append(s.eff.Timers, ch.timers...)
	s.eff.Sends = append(s.eff.Sends, ch.sends...)
	g, before := ch.g, ch.g.memory
	g.memory.hashedAt = ch.hashedAt
	if len(ch.sends) > 0 {
		g.memory.regexes.since = s.now
	}
	isNew := s.groups[g.id] == nil
	if isNew && len(ch.records) > 0 {
		s.groups[g.id] = g
	}
	s.undo = func(int16, error) {
		if g.memory = before; isNew {
			delete(s.groups, g.id)
		}
	}
}

// update stores what a member reports about itself. If that changes the assignment, the
// group gets a new epoch and a new target assignment.
func (ch *groupChange) update(was, m *consumerMember, rq Request) *refusal {
	changed := ch.now.members[m.id] == nil || !was.sameMember(m)
	renamed := !slices.Equal(was.topics, m.topics)
	ch.newSubscription = renamed || was.regex != m.regex
	if changed {
		ch.write(memberRecord(ch.g.id, m))
	}
	matched, err := ch.changeRegex(was.regex, m.regex)
	if err != nil {
		return err
	}
	assignor := ch.now.assignor(ch.defaultAssignor())
	if changed {
		ch.nextState().putMember(m)
	}
	ch.dropRegex(ch.oldPattern)
	ch.refreshRegexes(rq)
	ch.bumpEpoch(renamed || matched || ch.now.epoch == 0 || ch.now.assignor(ch.defaultAssignor()) != assignor)
	ch.assign()
	return nil
}

// defaultAssignor returns the assignor to use if no member chooses one.
func (ch *groupChange) defaultAssignor() string { return ch.s.cfg.Consumer.Assignors[0] }

// bumpEpoch increases the group's epoch if must is set, or if the topics that the group reads
// have changed.
func (ch *groupChange) bumpEpoch(must bool) {
	version := ch.s.cluster.Version()
	if !must && ch.hashedAt == version {
		return
	}
	ch.hashedAt = version
	hash := topicsHash(ch.now.allNames(), ch.s.cluster)
	if !must && hash == ch.now.hash {
		return
	}
	d := ch.nextState()
	d.epoch++
	d.hash = hash
	ch.write(epochRecord(ch.g.id, d.epoch, d.hash))
	if d.oldMetadata {
		d.oldMetadata = false
		ch.write(consumerTombstone(keyOldMetadata, ch.g.id))
	}
}

// assign computes a new target assignment if the group's epoch has increased.
func (ch *groupChange) assign() {
	if ch.now.assignmentEpoch >= ch.now.epoch || ch.noAssign {
		return
	}
	d := ch.nextState()
	name := d.assignor(ch.defaultAssignor())
	assignor, ok := assign.ByName(name)
	if !ok { // A newer release accepted this assignor.
		assignor = assign.Uniform
	}
	target := assignor(ch.toAssign())
	for _, id := range sortedKeys(d.members) {
		p := target[id]
		if p == nil {
			p = make(assign.Partitions)
		}
		if old, ok := d.target[id]; !ok || !old.Equal(p) {
			d.target[id] = p
			ch.write(targetRecord(ch.g.id, id, p))
		}
	}
	d.assignmentEpoch = d.epoch
	ch.write(targetEpochRecord(ch.g.id, d.assignmentEpoch))
	ch.s.cfg.Logger.Info("group got a new target assignment", slog.String("group", ch.g.id), slog.Int("epoch", int(d.epoch)),
		slog.String("assignor", name), slog.Int("members", len(d.members)))
}

// toAssign returns the group in the form that assignors need.
func (ch *groupChange) toAssign() assign.Group {
	g := assign.Group{Counts: make(map[assign.TopicID]int32)}
	for _, id := range sortedKeys(ch.now.members) {
		m := ch.now.members[id]
		am := assign.Member{ID: id, Instance: m.instance, Assigned: ch.now.target[id]}
		for _, name := range ch.now.subscribedNames(m) {
			if t, ok := ch.s.cluster.Topic(name); ok {
				am.Topics = append(am.Topics, t.ID)
				g.Counts[t.ID] = t.Partitions
			}
		}
		g.Members = append(g.Members, am)
	}
	return g
}

// reconcile moves a member one step towards its target assignment.
func (ch *groupChange) reconcile(m *consumerMember, owned assign.Partitions) (*consumerMember, *refusal) {
	reads := make(map[assign.TopicID]bool)
	c := stepInput{
		epoch: ch.now.assignmentEpoch, target: ch.now.target[m.id], owned: owned, newSubscription: ch.newSubscription,
		reads: func(topic assign.TopicID) bool { return reads[topic] },
		owner: func(topic assign.TopicID, n int32) string { return ch.now.owners[topic][n] },
	}
	if !c.newSubscription && m.hasReachedTarget(c.epoch) {
		return m, nil
	}
	for _, name := range ch.now.subscribedNames(m) {
		if t, ok := ch.s.cluster.Topic(name); ok {
			reads[t.ID] = true
		}
	}
	next, ok := c.next(m)
	if !ok {
		return nil, refuse(kerr.FencedMemberEpoch,
			"The consumer group member is in a unknown state. The member must abandon all its partitions and rejoin.")
	}
	if next.sameAssignment(m) {
		return next, nil
	}
	ch.nextState().putMember(next)
	ch.write(currentRecord(ch.g.id, next))
	key := timerKey{revokeTimer, ch.g.id, next.id}
	switch {
	case next.classic != nil: // A classic member has to join again and to sync in time.
	case next.state == unrevoked:
		ch.setTimer(key, millis(next.rebalanceMs))
	default:
		ch.cancelTimer(key)
	}
	return next, nil
}

// replace gives a static member a new id, with which it has come back. If another member
// has this id, that member is removed.
func (ch *groupChange) replace(old *consumerMember, id string) *consumerMember {
	m := *old
	m.id, m.epoch, m.previousEpoch = id, 0, 0
	d := ch.nextState()
	target := d.target[old.id]
	d.removeMember(old.id)
	delete(d.target, old.id)
	if own := d.members[id]; own != nil {
		ch.oldPattern = own.regex
	}
	d.putMember(&m)
	d.target[id] = target
	ch.write(
		consumerTombstone(keyCurrent, ch.g.id, old.id),
		consumerTombstone(keyTarget, ch.g.id, old.id),
		consumerTombstone(keyMember, ch.g.id, old.id),
		memberRecord(ch.g.id, &m),
		targetRecord(ch.g.id, id, target),
		currentRecord(ch.g.id, &m),
	)
	ch.cancelTimers(old.id)
	ch.s.cfg.Logger.Info("static member was replaced", slog.String("group", ch.g.id),
		slog.String("instance", *m.instance), slog.String("member", id), slog.String("fenced", old.id))
	return &m
}

func (ch *groupChange) setTimer(key timerKey, d time.Duration) {
	ch.timers = append(ch.timers, coordinator.Timer{Key: key, At: ch.s.now.Add(d)})
}

func (ch *groupChange) cancelTimer(key timerKey) {
	ch.timers = append(ch.timers, coordinator.Timer{Key: key})
}

// forgetTimer cancels a timer of a member that has joined again.
func (ch *groupChange) forgetTimer(key timerKey) {
	delete(ch.g.memory.toldToJoin, key.member)
	ch.cancelTimer(key)
}

// cancelTimers cancels all timers of a member that is removed.
func (ch *groupChange) cancelTimers(id string) {
	ch.forgetTimer(timerKey{joinTimer, ch.g.id, id})
	for _, kind := range []timerKind{sessionTimer, revokeTimer, syncTimer} {
		ch.cancelTimer(timerKey{kind, ch.g.id, id})
	}
}

// remove removes members from the group. The next heartbeat of another member computes a
// new assignment.
func (ch *groupChange) remove(members ...*consumerMember) {
	d := ch.nextState()
	for _, m := range members {
		ch.write(
			consumerTombstone(keyCurrent, ch.g.id, m.id),
			consumerTombstone(keyTarget, ch.g.id, m.id),
			consumerTombstone(keyMember, ch.g.id, m.id),
		)
		d.removeMember(m.id)
		delete(d.target, m.id)
		ch.cancelTimers(m.id)
	}
	for _, m := range members {
		ch.dropRegex(m.regex)
	}
	d.epoch++
	if v := ch.s.cluster.Version(); v >= 0 { // Otherwise no request has come since the load, so the topics are unknown.
		d.hash = topicsHash(d.allNames(), ch.s.cluster)
	}
	ch.write(epochRecord(ch.g.id, d.epoch, d.hash))
}

// tombstones returns the tombstones of all records of a group.
func (c *consumerGroup) tombstones(group string) (out []coordinator.Record) {
	for _, typ := range []int16{keyCurrent, keyTarget, keyMember} {
		for _, id := range sortedKeys(c.members) {
			out = append(out, consumerTombstone(typ, group, id))
		}
		if typ == keyTarget {
			out = append(out, consumerTombstone(keyTargetEpoch, group))
		}
	}
	for _, regex := range sortedKeys(c.regexes) {
		out = append(out, consumerTombstone(keyRegex, group, regex))
	}
	return append(out, consumerTombstone(keyOldMetadata, group), consumerTombstone(keyEpoch, group))
}
