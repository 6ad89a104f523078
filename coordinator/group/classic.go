package group

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
)

// classicGroupState is the state of a classic group.
//
//	empty      --join-->                        preparing
//	preparing  --all joined, or timeout-->      completing, or empty if nobody joined
//	completing --leader's assignment-->         stable
//	completing, stable --join, leave, expiry--> preparing
type classicGroupState int8

const (
	empty      classicGroupState = iota // No members, but maybe offsets.
	preparing                           // Members are joining.
	completing                          // All members have joined, and the leader has not sent the assignment.
	stable                              // All members have an assignment.
)

// String returns the state's name in ListGroups and DescribeGroups.
func (st classicGroupState) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable"}[st]
}

// group is the state of one group. It is a consumer group (KIP-848) if the field consumers is set, a
// share or streams group if the field typed is set, and a classic group otherwise. Only Replay
// changes the fields that are persisted in the log.
type group struct {
	id string

	// consumers is the state of a KIP-848 consumer group, or nil for a classic group. It is
	// persisted in the log.
	consumers *consumerGroup
	// typed is the group's state if a ProtocolPlugin implements the group (a share or streams group),
	// and nil otherwise. typeName is the name of that plugin.
	typed    PluginGroup
	typeName string
	memory   consumerGroupTransientState

	// stored is the last GroupMetadata record; nil if there is none.
	stored *kmsg.GroupMetadataValue
	// storedBytes is the memory of stored, and countedBytes is what Shard.memoryBytes has of the group without its offsets.
	storedBytes, countedBytes int
	// offsets holds the committed offsets by topic and partition. They are persisted in the
	// log.
	offsets offsetTable
	// open lists the producers that have committed an offset in a transaction that is still open. Its
	// keys are topic, partition and producer id. It is derived from the log.
	open map[string]map[int32]map[int64]struct{}

	// shownFrom delays the visibility of a new group. Read-only requests do not see the group until
	// the number of applied records (Shard.replayed) reaches shownFrom. See createInMemoryGroupIfNoRecords.
	shownFrom int64

	classicGroup
}

// classicGroup is the state machine of the classic protocol. It is kept only in memory. When
// the shard is loaded, it is rebuilt from the last GroupMetadata record (group.stored).
//
// Tests check these invariants:
//
//	a group is empty if and only if it has no members, except while preparing
//	all members have at least one protocol in common
//	leader is a member, or "" if there are none
//	joining is the number of members with a waiting join
type classicGroup struct {
	state, previous classicGroupState
	sinceMs         int64 // When the group entered its current state; -1 if unknown.
	generation      int32
	protocolType    string // Empty if the group only stores offsets.
	protocol        *string
	leader          string
	members         []*classicGroupMember // In the order in which they joined.
	byID            map[string]*classicGroupMember
	statics         map[string]string   // Member ids by instance id.
	pendingJoin     map[string]struct{} // Ids that were given to clients that have not joined yet.
	pendingSync     map[string]struct{} // Members of this generation that have not sent SyncGroup.
	joining         int
	memberBytes     int            // The memory of the members.
	supports        map[string]int // The number of members that support each protocol.
	// subscribed holds the topics that members subscribe to; nil if unknown.
	subscribed map[string]struct{}
	initial    initialRebalanceDelay
}

// initialRebalanceDelay is the time for which the first rebalance of an empty group waits for more
// members.
type initialRebalanceDelay struct {
	delay, remaining time.Duration
	grew             bool // A member has joined since the delay was last extended.
}

// classicGroupMember is one member of a classic group.
type classicGroupMember struct {
	id          string
	instance    *string // Nil unless the member is static.
	clientID    string
	clientHost  string
	rebalanceMs int32
	sessionMs   int32
	protocols   []kmsg.JoinGroupRequestProtocol // In order of preference.
	assignment  []byte
	join, sync  waitingJoinOrSync
	isNew       bool // The member waits for its first rebalance.
}

// waitingJoinOrSync is a JoinGroup or SyncGroup request that has not been answered yet. The zero
// value means that no request is waiting.
type waitingJoinOrSync struct {
	ticket  coordinator.RequestID
	version int16
}

func (w waitingJoinOrSync) isWaiting() bool { return w.ticket != 0 }

func newGroup(id string, nowMs int64) *group {
	return &group{id: id, sinceMs: nowMs}
}

func (g *classicGroup) hasMember(id string) bool { return g.byID[id] != nil }

func (g *classicGroup) isPendingMember(id string) bool {
	_, ok := g.pendingJoin[id]
	return ok
}

// transitionTo moves the group to the state st.
func (g *classicGroup) transitionTo(st classicGroupState, nowMs int64) {
	valid := map[classicGroupState][]classicGroupState{
		empty:      {preparing},
		preparing:  {stable, completing, empty},
		completing: {preparing},
		stable:     {completing},
	}
	if !slices.Contains(valid[st], g.state) {
		panic(fmt.Sprintf("BUG: classic group moves from %v to %v", g.state, st))
	}
	g.previous, g.state, g.sinceMs = g.state, st, nowMs
}

// canStartRebalance reports whether a membership change must start a new rebalance. It returns
// false if the group is already preparing a rebalance.
func (g *classicGroup) canStartRebalance() bool { return g.state != preparing }

// addMember adds a member.
func (g *classicGroup) addMember(m *classicGroupMember, protocolType string) {
	if g.byID == nil {
		g.byID = make(map[string]*classicGroupMember)
		g.statics = make(map[string]string)
		g.supports = make(map[string]int)
	}
	if g.hasMember(m.id) {
		panic(fmt.Sprintf("BUG: member %q is added twice", m.id))
	}
	if m.instance != nil {
		g.statics[*m.instance] = m.id
	}
	if len(g.members) == 0 {
		g.protocolType = protocolType
	}
	if g.leader == "" {
		g.leader = m.id
	}
	g.members = append(g.members, m)
	g.byID[m.id] = m
	g.countMember(m, 1)
	if m.join.isWaiting() {
		g.joining++
	}
	delete(g.pendingJoin, m.id)
}

// removeMember removes a member. It also accepts a pending member id, which the coordinator gave to a
// client that has not yet joined with it. The caller must first answer the member's waiting requests.
// removeMember does not update pendingSync, because the next rebalance clears that set.
func (g *classicGroup) removeMember(id string) {
	if m := g.byID[id]; m != nil {
		if m.join.isWaiting() || m.sync.isWaiting() {
			panic(fmt.Sprintf("BUG: member %q is removed while it waits", id))
		}
		delete(g.byID, id)
		g.members = slices.DeleteFunc(g.members, func(x *classicGroupMember) bool { return x == m })
		g.countMember(m, -1)
		if m.instance != nil {
			delete(g.statics, *m.instance)
		}
	}
	if g.leader == id {
		g.leader = ""
		if len(g.members) > 0 {
			g.leader = g.members[0].id
		}
	}
	delete(g.pendingJoin, id)
}

// changeMemberID changes the id of a static member. The caller must first answer the member's waiting
// JoinGroup and SyncGroup requests.
func (g *classicGroup) changeMemberID(m *classicGroupMember, id string) {
	delete(g.byID, m.id)
	if g.leader == m.id {
		g.leader = id
	}
	if _, ok := g.pendingSync[m.id]; ok {
		delete(g.pendingSync, m.id)
		g.pendingSync[id] = struct{}{}
	}
	g.statics[*m.instance] = id
	m.id = id
	g.byID[id] = m
}

// updateMember stores the protocols and timeouts of a member that joins again.
func (g *classicGroup) updateMember(m *classicGroupMember, protocols []kmsg.JoinGroupRequestProtocol, rebalanceMs, sessionMs int32) {
	g.countMember(m, -1)
	m.protocols, m.rebalanceMs, m.sessionMs = protocols, rebalanceMs, sessionMs
	g.countMember(m, 1)
}

// countMember adds m to the number of members that support each protocol and to memberBytes if n is 1, and subtracts
// it if n is -1. Duplicate protocol names count once.
func (g *classicGroup) countMember(m *classicGroupMember, n int) {
	g.memberBytes += n * (memberBytes + protocolBytes(m.protocols))
	for name := range protocolNames(m.protocols) {
		if g.supports[name] += n; g.supports[name] == 0 {
			delete(g.supports, name)
		}
	}
}

// storeWaitingJoin stores w as the member's waiting JoinGroup request. It returns the request that
// was waiting before, if any.
func (g *classicGroup) storeWaitingJoin(m *classicGroupMember, w waitingJoinOrSync) (before waitingJoinOrSync) {
	before, m.join = m.join, w
	if !before.isWaiting() {
		g.joining++
	}
	return before
}

// takeWaitingJoin removes and returns the member's waiting JoinGroup request, so that the caller can
// answer it.
func (g *classicGroup) takeWaitingJoin(m *classicGroupMember) waitingJoinOrSync {
	w := m.join
	if w.isWaiting() {
		m.join = waitingJoinOrSync{}
		g.joining--
	}
	return w
}

func (g *classicGroup) haveAllMembersJoined() bool {
	return len(g.members) == g.joining && len(g.pendingJoin) == 0
}

// supportsProtocols reports whether a client with these protocols can be a member.
func (g *classicGroup) supportsProtocols(protocolType string, protocols []kmsg.JoinGroupRequestProtocol) bool {
	if g.state == empty {
		return protocolType != "" && len(protocols) > 0
	}
	return g.protocolType != "" && g.protocolType == protocolType &&
		slices.ContainsFunc(protocols, func(p kmsg.JoinGroupRequestProtocol) bool {
			return g.supports[p.Name] == len(g.members)
		})
}

// electProtocol returns the protocol that most members prefer, among those that all members
// support. In a tie, the protocol that received a vote first wins.
func (g *classicGroup) electProtocol() string {
	votes := make(map[string]int)
	var names []string // Protocol names, ordered by when they got their first vote.
	for _, m := range g.members {
		for _, p := range m.protocols {
			if g.supports[p.Name] == len(g.members) {
				if votes[p.Name]++; votes[p.Name] == 1 {
					names = append(names, p.Name)
				}
				break
			}
		}
	}
	if len(names) == 0 {
		panic(fmt.Sprintf("BUG: %d members share no protocol: %v", len(g.members), g.supports))
	}
	best := names[0]
	for _, n := range names[1:] {
		if votes[n] > votes[best] {
			best = n
		}
	}
	return best
}

// electLeader keeps the group leader if it has rejoined, and otherwise makes a member that has
// joined the new leader. It returns false if no member has joined.
func (g *classicGroup) electLeader() bool {
	if g.leader == "" {
		return false
	}
	if g.byID[g.leader].join.isWaiting() {
		return true
	}
	for _, m := range g.members {
		if m.join.isWaiting() {
			g.leader = m.id
			return true
		}
	}
	return false
}

// startNextGeneration starts the next generation with the current members.
func (g *classicGroup) startNextGeneration(nowMs int64) {
	g.generation++
	g.pendingSync = nil
	if len(g.members) == 0 {
		g.protocol = nil
		g.members, g.byID, g.statics, g.supports = nil, nil, nil, nil // Most groups that end are never used again.
		if len(g.pendingJoin) == 0 {
			g.pendingJoin = nil
		}
		g.transitionTo(empty, nowMs)
	} else {
		name := g.electProtocol()
		g.protocol = &name
		g.transitionTo(completing, nowMs)
	}
	g.subscribed = g.subscribedTopics()
}

// rebalanceTimeout returns the longest rebalance timeout of all members.
func (g *classicGroup) rebalanceTimeout() time.Duration {
	var ms int32
	for _, m := range g.members {
		ms = max(ms, m.rebalanceMs)
	}
	return millisToDuration(ms)
}

// memberProtocolMetadata returns m's metadata for the group's protocol.
func (g *classicGroup) memberProtocolMetadata(m *classicGroupMember) []byte {
	if g.protocol != nil {
		for _, p := range m.protocols {
			if p.Name == *g.protocol {
				return p.Metadata
			}
		}
	}
	panic(fmt.Sprintf("BUG: member %q does not know the group's protocol", m.id))
}

// isExemptFromSessionTimeout reports whether m is waiting for a JoinGroup or SyncGroup response. Such a
// member cannot send heartbeats, so its session must not expire. The result is always false for a
// member that waits for its first rebalance, because that member is allowed to time out.
func (m *classicGroupMember) isExemptFromSessionTimeout() bool {
	return !m.isNew && (m.join.isWaiting() || m.sync.isWaiting())
}

func equalProtocols(a, b []kmsg.JoinGroupRequestProtocol) bool {
	return slices.EqualFunc(a, b, func(p, q kmsg.JoinGroupRequestProtocol) bool {
		return p.Name == q.Name && bytes.Equal(p.Metadata, q.Metadata)
	})
}

// isAnyMemberSubscribed reports whether any member subscribes to the topic. If the subscriptions are
// unknown, it returns true for groups of protocol type "consumer".
func (g *classicGroup) isAnyMemberSubscribed(topic string) bool {
	if g.subscribed == nil {
		return g.usesConsumerProtocol()
	}
	_, ok := g.subscribed[topic]
	return ok
}

func (g *classicGroup) usesConsumerProtocol() bool { return g.protocolType == consumerProtocol }

// consumerProtocol is the protocol type that Kafka consumers send in JoinGroup. The broker cannot
// decode the member metadata of other protocol types, such as the type that Kafka Connect uses.
const consumerProtocol = "consumer"

// subscribedTopics returns the topics that the members subscribe to; nil if they are
// unknown.
func (g *classicGroup) subscribedTopics() map[string]struct{} {
	if !g.usesConsumerProtocol() {
		return nil
	}
	all := make(map[string]struct{})
	if len(g.members) == 0 {
		return all
	}
	if g.protocol == nil {
		return nil
	}
	for _, m := range g.members {
		topics, ok := decodeSubscribedTopics(g.memberProtocolMetadata(m))
		if !ok {
			return nil
		}
		for _, topic := range topics {
			all[topic] = struct{}{}
		}
	}
	return all
}

// classicGroupFromRecord builds a classic group from a GroupMetadata record.
func classicGroupFromRecord(v *kmsg.GroupMetadataValue) classicGroup {
	g := classicGroup{
		generation:   v.Generation,
		protocolType: v.ProtocolType,
		protocol:     v.Protocol,
		sinceMs:      v.CurrentStateTimestamp,
	}
	for i := range v.Members {
		vm := &v.Members[i]
		m := &classicGroupMember{
			id:          vm.MemberID,
			instance:    vm.InstanceID,
			clientID:    vm.ClientID,
			clientHost:  vm.ClientHost,
			rebalanceMs: vm.RebalanceTimeoutMillis,
			sessionMs:   vm.SessionTimeoutMillis,
			assignment:  vm.Assignment,
		}
		if m.rebalanceMs == -1 { // Version 0 does not have this field.
			m.rebalanceMs = m.sessionMs
		}
		if g.protocol == nil {
			g.protocol = new(string)
		}
		if g.hasMember(m.id) {
			continue // Skip a duplicate member; a valid record has none.
		}
		m.protocols = []kmsg.JoinGroupRequestProtocol{{Name: *g.protocol, Metadata: vm.Subscription}}
		g.addMember(m, v.ProtocolType)
	}
	if len(g.members) > 0 {
		g.state = stable
	}
	if v.Leader != nil && g.hasMember(*v.Leader) {
		g.leader = *v.Leader
	}
	g.subscribed = g.subscribedTopics()
	return g
}

// sortedKeys returns the sorted keys of a map, for deterministic results.
func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
