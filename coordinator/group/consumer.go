package group

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// consumerGroup is the state of a group that uses the consumer protocol (KIP-848). The
// coordinator computes the assignment, and members receive it in heartbeat responses. All of
// this state is persisted in the log (see consumerrecords.go).
//
// A member reaches its target assignment in three steps: the coordinator tells it which
// partitions to revoke, the member confirms the revocation, and then it receives the
// partitions that other members have released. The member's epoch advances to assignmentEpoch
// once it has revoked all partitions that are not in its target.
//
// Tests check these invariants:
//
//	no partition is assigned to, or still being revoked from, two members
//	owners agrees with the members
//	assignmentEpoch is at most epoch, a member's epoch at most assignmentEpoch
type consumerGroup struct {
	// epoch is the group epoch, which increases when the group needs a new assignment. assignmentEpoch
	// is the group epoch for which the target assignment was computed.
	epoch, assignmentEpoch int32
	// assignedAtMs is the time at which the target assignment was computed, or 0 if it is unknown.
	assignedAtMs int64
	// hash is a hash of the subscribed topics' metadata at the current group epoch. It is used to
	// detect changes to those topics; see combinedTopicMetadataHash.
	hash    int64
	members map[string]*consumerMember
	target  map[string]assign.PartitionSet // The target assignment, by member id.
	regexes map[string]resolvedRegex       // The topics that match each regular expression.
	// oldMetadata is true if the log still holds an obsolete record that lists the group's topics
	// (type keyOldMetadata). Only older Kafka releases write such records.
	oldMetadata bool

	// Lookup tables that are derived from the members.
	statics     map[string]string               // Member ids by instance id.
	owners      map[kafkaid.ID]map[int32]string // The id of the member that owns or is revoking each partition.
	subscribers map[string]int                  // The number of members that subscribe to each topic by name.
	patterns    map[string]int                  // The number of members that subscribe to each regex.
	votes       map[string]int                  // The number of members that prefer each assignor.
	memberBytes int                             // The memory of the members.

	// undo is nil unless this is the result of draft.
	undo *undoLog
}

// resolvedRegex holds the topics that match a regular expression.
type resolvedRegex struct {
	topics  []string // Sorted.
	version int64    // The ClusterMetadata.Version at which the regex was resolved.
	atMs    int64
}

// memberReconciliationState is the progress of a member towards its target assignment.
type memberReconciliationState int8

const (
	settled    memberReconciliationState = 0 // The member owns its whole target assignment.
	unrevoked  memberReconciliationState = 1 // The member must still revoke some partitions.
	unreleased memberReconciliationState = 2 // The member waits for other members to release partitions.
	unknown    memberReconciliationState = 127
)

// consumerMember is a member of a KIP-848 consumer group. It is immutable: an update creates a
// modified copy, which takes effect when its records are written.
type consumerMember struct {
	id          string
	instance    *string // Nil unless the member is static.
	rack        *string
	clientID    string
	clientHost  string
	topics      []string // Topics subscribed to by name; sorted, without duplicates.
	regex       string   // The pattern subscribed to; empty if none.
	rebalanceMs int32
	assignor    *string                // The assignor that the member chooses.
	classic     *classicMemberMetadata // Nil unless the member uses the classic protocol.

	epoch, previousEpoch int32
	state                memberReconciliationState
	assigned             assign.PartitionSet
	revoking             assign.PartitionSet // Partitions pending revocation; the member may still read them.
	// assignmentEpochs maps each partition that the member owns or is revoking to the member epoch in
	// which the member received it (KIP-1251). It is nil if the member's record has the format of
	// Kafka 4.2, which does not store these epochs.
	assignmentEpochs map[topicPartition]int32
}

// topicPartition identifies a partition.
type topicPartition struct {
	topic  kafkaid.ID
	number int32
}

// classicMemberMetadata holds the session timeout and protocols that a classic-protocol member sent in
// JoinGroup.
type classicMemberMetadata struct {
	sessionMs int32
	protocols []kmsg.JoinGroupRequestProtocol
}

// Special values in a ConsumerGroupHeartbeat request. A static member sends the epoch -2 when it
// leaves the group temporarily.
const (
	epochJoins       = 0
	epochLeaves      = -1
	epochLeavesFor   = -2
	noRebalanceLimit = -1
)

// newConsumerGroup returns an empty group. The group epoch starts at 1, because epoch 0 is reserved:
// a member sends epoch 0 to join the group.
func newConsumerGroup() *consumerGroup {
	return &consumerGroup{
		epoch: 1, assignmentEpoch: 1,

		members: make(map[string]*consumerMember),
		target:  make(map[string]assign.PartitionSet),
		regexes: make(map[string]resolvedRegex),
		statics: make(map[string]string),
		owners:  make(map[kafkaid.ID]map[int32]string),

		subscribers: make(map[string]int),
		patterns:    make(map[string]int),
		votes:       make(map[string]int),
	}
}

// newConsumerMember returns a new consumer group member with no subscription or other metadata yet.
func newConsumerMember(id string) *consumerMember {
	return &consumerMember{id: id, rebalanceMs: noRebalanceLimit}
}

// stateName returns the name of the group's state, as ListGroups and ConsumerGroupDescribe report it.
func (c *consumerGroup) stateName() string {
	switch {
	case len(c.members) == 0:
		return "Empty"
	case c.epoch > c.assignmentEpoch:
		return "Assigning"
	}
	for _, m := range c.members {
		if !m.hasReachedTargetAssignment(c.assignmentEpoch) {
			return "Reconciling"
		}
	}
	return "Stable"
}

// hasReachedTargetAssignment reports whether the member is fully reconciled with the target assignment
// of the given epoch.
func (m *consumerMember) hasReachedTargetAssignment(epoch int32) bool {
	return m.state == settled && m.epoch == epoch
}

// assignedOrRevokingPartitions returns the partitions that the member may be reading: those
// assigned to it and those pending revocation.
func (m *consumerMember) assignedOrRevokingPartitions() assign.PartitionSet {
	has := m.assigned.Clone()
	for topic, list := range m.revoking {
		for _, n := range list {
			has.Add(topic, n)
		}
	}
	return has
}

// partitionAssignmentEpoch returns the member epoch in which the member got one of its partitions.
func (m *consumerMember) partitionAssignmentEpoch(p topicPartition) int32 {
	if epoch, ok := m.assignmentEpochs[p]; ok {
		return epoch
	}
	return max(m.epoch, 0)
}

// updateAssignmentEpochs records the member epoch in which m received each of its partitions. The
// argument "before" is the same member before its partitions changed, or nil. A partition that the
// member has owned without interruption keeps its old epoch. All other partitions get the member's
// current epoch.
func (m *consumerMember) updateAssignmentEpochs(before *consumerMember) {
	m.assignmentEpochs = make(map[topicPartition]int32)
	for topic, list := range m.assignedOrRevokingPartitions() {
		for _, n := range list {
			p, epoch := topicPartition{topic, n}, max(m.epoch, 0)
			if before != nil && (before.assigned.Has(topic, n) || m.revoking.Has(topic, n)) {
				epoch = before.partitionAssignmentEpoch(p)
			}
			m.assignmentEpochs[p] = epoch
		}
	}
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
	setEntry(c.undo, c.members, m.id, m)
	c.adjustCounts(m, 1)
	if m.instance != nil {
		setEntry(c.undo, c.statics, *m.instance, m.id)
	}
	for _, set := range []assign.PartitionSet{m.assigned, m.revoking} {
		for topic, list := range set {
			if c.owners[topic] == nil {
				setEntry(c.undo, c.owners, topic, make(map[int32]string))
			}
			for _, n := range list {
				setEntry(c.undo, c.owners[topic], n, m.id)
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
	deleteEntry(c.undo, c.members, id)
	c.adjustCounts(m, -1)
	if m.instance != nil && c.statics[*m.instance] == id {
		deleteEntry(c.undo, c.statics, *m.instance)
	}
	for _, set := range []assign.PartitionSet{m.assigned, m.revoking} {
		for topic, list := range set {
			for _, n := range list {
				if c.owners[topic][n] == id {
					deleteEntry(c.undo, c.owners[topic], n)
				}
			}
			if len(c.owners[topic]) == 0 {
				deleteEntry(c.undo, c.owners, topic)
			}
		}
	}
}

// adjustCounts adds m to the sums over all members if n is 1, and subtracts it if n is -1.
func (c *consumerGroup) adjustCounts(m *consumerMember, n int) {
	add := func(counts map[string]int, name string) {
		if sum := counts[name] + n; sum == 0 {
			deleteEntry(c.undo, counts, name)
		} else {
			setEntry(c.undo, counts, name, sum)
		}
	}
	for _, topic := range m.topics {
		add(c.subscribers, topic)
	}
	if m.regex != "" {
		add(c.patterns, m.regex)
	}
	if m.assignor != nil {
		add(c.votes, *m.assignor)
	}
	c.memberBytes += n * m.bytesWithAssignment()
}

// isAnyMemberSubscribed reports whether any member subscribes to the topic, by name or by regex.
func (c *consumerGroup) isAnyMemberSubscribed(topic string) bool {
	for regex := range c.patterns {
		if slices.Contains(c.regexes[regex].topics, topic) {
			return true
		}
	}
	return c.subscribers[topic] > 0
}

// draft returns a copy of the group that an update may modify. A copy of the large maps would make each heartbeat of a
// rebalance cost as much as the group is large. So the draft shares them with c, and records each change in undo.
// Until that is rolled back, only the fields of c that are no maps, and its regexes, show the state before the update.
func (c *consumerGroup) draft(undo *undoLog) *consumerGroup {
	d := *c
	d.regexes, d.undo = maps.Clone(c.regexes), undo
	return &d
}

// memberSubscribedTopics returns the sorted topics to which a member subscribes, by name or by regex.
// A regex that is not resolved yet adds no topics.
func (c *consumerGroup) memberSubscribedTopics(m *consumerMember) []string {
	if m.regex == "" {
		return m.topics
	}
	matched := c.regexes[m.regex].topics
	if len(m.topics) == 0 {
		return matched
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(m.topics, matched))))
}

// allSubscribedTopics lists the topics to which any member subscribes, sorted.
func (c *consumerGroup) allSubscribedTopics() []string {
	topics := slices.AppendSeq(make([]string, 0, len(c.subscribers)), maps.Keys(c.subscribers))
	for regex := range c.patterns {
		topics = append(topics, c.regexes[regex].topics...)
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// preferredAssignor returns the assignor that most members prefer, or the given default if no member
// has a preference. In a tie, "uniform" wins over "range", regardless of the order in
// group.consumer.assignors.
//
// Kafka usually breaks the tie in the same way, but its result depends on the iteration order of a
// hash map (in ConsumerGroup.preferredServerAssignor). See "hash-order" in docs/reference/deviations.md.
func (c *consumerGroup) preferredAssignor(unset string) string {
	best, most := unset, 0
	for name, n := range c.votes {
		if n > most || n == most && name > best {
			best, most = name, n
		}
	}
	return best
}

// hasSameMetadata reports whether m and o are equal in all fields that the member metadata record
// stores.
func (m *consumerMember) hasSameMetadata(o *consumerMember) bool {
	same := func(a, b *string) bool { return a == b || a != nil && b != nil && *a == *b }
	return same(m.instance, o.instance) && same(m.rack, o.rack) && same(m.assignor, o.assignor) &&
		m.clientID == o.clientID && m.clientHost == o.clientHost && slices.Equal(m.topics, o.topics) &&
		m.regex == o.regex && m.rebalanceMs == o.rebalanceMs && m.classic.equal(o.classic)
}

// hasSameAssignment reports whether m and o are equal in all fields that the current-assignment
// record stores.
func (m *consumerMember) hasSameAssignment(o *consumerMember) bool {
	return m.epoch == o.epoch && m.previousEpoch == o.previousEpoch && m.state == o.state &&
		m.assigned.Equal(o.assigned) && m.revoking.Equal(o.revoking)
}

func (c *classicMemberMetadata) equal(o *classicMemberMetadata) bool {
	if c == nil || o == nil {
		return c == o
	}
	return c.sessionMs == o.sessionMs && equalProtocols(c.protocols, o.protocols)
}
