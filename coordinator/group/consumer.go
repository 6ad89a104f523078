package group

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group/assign"
)

// consumerGroup is the state of a group of the consumer protocol (KIP-848). The coordinator
// computes the assignment, and members follow it with heartbeats. All of the state is in
// the log (consumerrecords.go).
//
// A member reaches its target assignment in three steps: the coordinator tells it what to
// give up, the member confirms that it has done so, and then it gets what other members
// have given up. Its epoch equals assignmentEpoch once it has given up everything that is
// not in its target.
//
// Tests check these invariants:
//
//	no partition is assigned to, or still being revoked from, two members
//	owners agrees with the members
//	assignmentEpoch is at most epoch, a member's epoch at most assignmentEpoch
type consumerGroup struct {
	// epoch increases when the group needs a new assignment. assignmentEpoch is the epoch
	// for which target was computed.
	epoch, assignmentEpoch int32
	// hash is the hash of the subscribed topics at epoch; see topicsHash.
	hash    int64
	members map[string]*consumerMember
	target  map[string]assign.Partitions // The target assignment, by member id.
	regexes map[string]resolvedPattern   // The topics that match each regular expression.
	// oldMetadata means that the log has a record of a type that Kafka no longer writes.
	oldMetadata bool

	// Indexes over the members.
	statics  map[string]string                   // Member ids by instance id.
	owners   map[assign.TopicID]map[int32]string // The member that has or gives up each partition.
	patterns map[string]int                      // The number of members that subscribe to each pattern,
	votes    map[string]int                      // and that choose each assignor.
}

// resolvedPattern holds the topics that match a regular expression.
type resolvedPattern struct {
	topics  []string // Sorted.
	version int64    // The version of the Cluster.
	atMs    int64
}

// memberState is the progress of a member towards its target assignment.
type memberState int8

const (
	settled    memberState = 0 // It has its whole target assignment.
	unrevoked  memberState = 1 // It has not given up all partitions yet.
	unreleased memberState = 2 // Other members have not given up some of its partitions yet.
	unknown    memberState = 127
)

// consumerMember is a member. It is immutable: a step creates a changed copy, which takes
// effect when its records are written.
type consumerMember struct {
	id          string
	instance    *string // Nil unless the member is static.
	rack        *string
	clientID    string
	clientHost  string
	topics      []string // Topics subscribed to by name; sorted, without duplicates.
	regex       string   // The pattern subscribed to; empty if none.
	rebalanceMs int32
	assignor    *string        // The assignor that the member chooses.
	classic     *classicMember // Nil unless the member uses the classic protocol.

	epoch, previousEpoch int32
	state                memberState
	assigned             assign.Partitions
	revoking             assign.Partitions // Being given up; the member may still read them.
}

// classicMember is what a classic member reported about itself.
type classicMember struct {
	sessionMs int32
	protocols []kmsg.JoinGroupRequestProtocol
}

// Member epochs with a special meaning in a heartbeat. epochLeavesFor means that a static
// member leaves but will come back.
const (
	epochJoins       = 0
	epochLeaves      = -1
	epochLeavesFor   = -2
	noRebalanceLimit = -1
)

func newConsumers() *consumerGroup {
	return &consumerGroup{
		members: make(map[string]*consumerMember),
		target:  make(map[string]assign.Partitions),
		regexes: make(map[string]resolvedPattern),
		statics: make(map[string]string),
		owners:  make(map[assign.TopicID]map[int32]string),

		patterns: make(map[string]int),
		votes:    make(map[string]int),
	}
}

// newConsumer returns a member that has not reported anything yet.
func newConsumer(id string) *consumerMember {
	return &consumerMember{id: id, rebalanceMs: noRebalanceLimit}
}

// state returns the group's state in ListGroups and ConsumerGroupDescribe.
func (c *consumerGroup) state() string {
	switch {
	case len(c.members) == 0:
		return "Empty"
	case c.epoch > c.assignmentEpoch:
		return "Assigning"
	}
	for _, m := range c.members {
		if !m.hasReachedTarget(c.assignmentEpoch) {
			return "Reconciling"
		}
	}
	return "Stable"
}

// hasReachedTarget reports whether a member has its whole target assignment of an epoch.
func (m *consumerMember) hasReachedTarget(epoch int32) bool {
	return m.state == settled && m.epoch == epoch
}

// holds returns the partitions that a member may be reading, including those that it
// gives up.
func (m *consumerMember) holds() assign.Partitions {
	has := m.assigned.Clone()
	for topic, list := range m.revoking {
		for _, n := range list {
			has.Add(topic, n)
		}
	}
	return has
}

// staticMember returns the member with this instance id.
func (c *consumerGroup) staticMember(instance *string) *consumerMember {
	if instance == nil {
		return nil
	}
	return c.members[c.statics[*instance]]
}

// putMember adds or replaces a member.
func (c *consumerGroup) putMember(m *consumerMember) {
	c.removeMember(m.id)
	c.members[m.id] = m
	c.count(m, 1)
	if m.instance != nil {
		c.statics[*m.instance] = m.id
	}
	for _, set := range []assign.Partitions{m.assigned, m.revoking} {
		for topic, list := range set {
			if c.owners[topic] == nil {
				c.owners[topic] = make(map[int32]string)
			}
			for _, n := range list {
				c.owners[topic][n] = m.id
			}
		}
	}
}

// removeMember removes a member and frees its partitions.
func (c *consumerGroup) removeMember(id string) {
	m := c.members[id]
	if m == nil {
		return
	}
	delete(c.members, id)
	c.count(m, -1)
	if m.instance != nil && c.statics[*m.instance] == id {
		delete(c.statics, *m.instance)
	}
	for _, set := range []assign.Partitions{m.assigned, m.revoking} {
		for topic, list := range set {
			for _, n := range list {
				if c.owners[topic][n] == id {
					delete(c.owners[topic], n)
				}
			}
			if len(c.owners[topic]) == 0 {
				delete(c.owners, topic)
			}
		}
	}
}

// count adds n to the counts of m's pattern and assignor.
func (c *consumerGroup) count(m *consumerMember, n int) {
	add := func(counts map[string]int, name string) {
		if counts[name] += n; counts[name] == 0 {
			delete(counts, name)
		}
	}
	if m.regex != "" {
		add(c.patterns, m.regex)
	}
	if m.assignor != nil {
		add(c.votes, *m.assignor)
	}
}

// subscribes reports whether a member subscribes to a topic, by name or pattern.
func (c *consumerGroup) subscribes(topic string) bool {
	for _, m := range c.members {
		if slices.Contains(m.topics, topic) || slices.Contains(c.regexes[m.regex].topics, topic) {
			return true
		}
	}
	return false
}

// mutableCopy returns a copy that a step may change.
func (c *consumerGroup) mutableCopy() *consumerGroup {
	d := *c
	d.members, d.target, d.regexes = maps.Clone(c.members), maps.Clone(c.target), maps.Clone(c.regexes)
	d.statics, d.patterns, d.votes = maps.Clone(c.statics), maps.Clone(c.patterns), maps.Clone(c.votes)
	d.owners = make(map[assign.TopicID]map[int32]string, len(c.owners))
	for topic, parts := range c.owners {
		d.owners[topic] = maps.Clone(parts)
	}
	return &d
}

// subscribedNames lists the topics to which a member subscribes, by name or pattern, sorted. A
// pattern matches nothing until its topics are looked up.
func (c *consumerGroup) subscribedNames(m *consumerMember) []string {
	if m.regex == "" {
		return m.topics
	}
	matched := c.regexes[m.regex].topics
	if len(m.topics) == 0 {
		return matched
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(m.topics, matched))))
}

// allNames lists the topics to which any member subscribes, sorted.
func (c *consumerGroup) allNames() []string {
	set := make(map[string]struct{})
	for _, m := range c.members {
		for _, name := range m.topics {
			set[name] = struct{}{}
		}
		for _, name := range c.regexes[m.regex].topics {
			set[name] = struct{}{}
		}
	}
	return sortedKeys(set)
}

// assignor returns the assignor that most members choose, or unset if none does. If
// uniform and range have the same number of votes, it is uniform. Kafka takes the first
// in a hash table (ConsumerGroup.preferredServerAssignor), which is also uniform,
// whatever the order in group.consumer.assignors.
func (c *consumerGroup) assignor(unset string) string {
	best, most := unset, 0
	for name, n := range c.votes {
		if n > most || n == most && name > best {
			best, most = name, n
		}
	}
	return best
}

// sameMember reports whether two states of a member have the same member record.
func (m *consumerMember) sameMember(o *consumerMember) bool {
	same := func(a, b *string) bool { return a == b || a != nil && b != nil && *a == *b }
	return same(m.instance, o.instance) && same(m.rack, o.rack) && same(m.assignor, o.assignor) &&
		m.clientID == o.clientID && m.clientHost == o.clientHost && slices.Equal(m.topics, o.topics) &&
		m.regex == o.regex && m.rebalanceMs == o.rebalanceMs && m.classic.equal(o.classic)
}

// sameAssignment reports whether two states of a member have the same record of its
// current assignment.
func (m *consumerMember) sameAssignment(o *consumerMember) bool {
	return m.epoch == o.epoch && m.previousEpoch == o.previousEpoch && m.state == o.state &&
		m.assigned.Equal(o.assigned) && m.revoking.Equal(o.revoking)
}

func (c *classicMember) equal(o *classicMember) bool {
	if c == nil || o == nil {
		return c == o
	}
	return c.sessionMs == o.sessionMs && sameProtocols(c.protocols, o.protocols)
}
