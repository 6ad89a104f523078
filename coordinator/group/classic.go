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

// state is the state of a classic group.
//
//	empty      --join-->                        preparing
//	preparing  --all joined, or timeout-->      completing, or empty if nobody joined
//	completing --leader's assignment-->         stable
//	completing, stable --join, leave, expiry--> preparing
type state int8

const (
	empty      state = iota // No members, but maybe offsets.
	preparing               // Members are joining.
	completing              // All members have joined, and the leader has not sent the assignment.
	stable                  // All members have an assignment.
)

// String returns the state's name in ListGroups and DescribeGroups.
func (st state) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable"}[st]
}

// group is the state of one group. It is a consumer group if consumers is not nil, else a
// classic group. Only Replay changes the fields that are in the log.
type group struct {
	id string

	// consumers is the state of the consumer protocol; nil for a classic group. It is in
	// the log.
	consumers *consumerGroup
	memory    consumerMemory

	// stored is the last GroupMetadata record; nil if there is none.
	stored *kmsg.GroupMetadataValue
	// offsets holds the committed offsets by topic and partition. They are in the log.
	offsets map[string]map[int32]committedOffset
	// open holds the producers with an open transaction that commits an offset, by topic
	// and partition. It is in the log.
	open map[string]map[int32]map[int64]struct{}

	// shownFrom hides the group from requests that only read until the shard has replayed
	// as many records; see keepUnwritten.
	shownFrom int64

	classicGroup
}

// classicGroup is the state machine of the classic protocol. It is only in memory; a load
// restores it from stored.
//
// Tests check these invariants:
//
//	a group is empty if and only if it has no members, except while preparing
//	all members have at least one protocol in common
//	leader is a member, or "" if there are none
//	joining is the number of members with a waiting join
type classicGroup struct {
	state, previous state
	sinceMs         int64 // When the group entered state; -1 if unknown.
	generation      int32
	protocolType    string // Empty if the group only stores offsets.
	protocol        *string
	leader          string
	members         []*member // In the order in which they joined.
	byID            map[string]*member
	statics         map[string]string   // Member ids by instance id.
	pendingJoin     map[string]struct{} // Ids that were given to clients that have not joined yet.
	pendingSync     map[string]struct{} // Members of this generation that have not synced.
	joining         int
	supports        map[string]int // The number of members that support each protocol.
	// subscribed holds the topics that members subscribe to; nil if unknown.
	subscribed map[string]struct{}
	initial    initialDelay
}

// initialDelay is the time for which the first rebalance of an empty group waits for more
// members.
type initialDelay struct {
	delay, remaining time.Duration
	grew             bool // A member has joined since the last extension.
}

// member is one member of a classic group.
type member struct {
	id          string
	instance    *string // Nil unless the member is static.
	clientID    string
	clientHost  string
	rebalanceMs int32
	sessionMs   int32
	protocols   []kmsg.JoinGroupRequestProtocol // In order of preference.
	assignment  []byte
	join, sync  waitingRequest
	isNew       bool // The member waits for its first rebalance.
}

// waitingRequest is a request that waits for its response. The zero waiter is none.
type waitingRequest struct {
	ticket  coordinator.Ticket
	version int16
}

func (w waitingRequest) isWaiting() bool { return w.ticket != 0 }

func newGroup(id string, nowMs int64) *group {
	return &group{id: id, classicGroup: classicGroup{sinceMs: nowMs}}
}

func (g *classicGroup) has(id string) bool { return g.byID[id] != nil }

func (g *classicGroup) isPending(id string) bool {
	_, ok := g.pendingJoin[id]
	return ok
}

// transitionTo changes the state.
func (g *classicGroup) transitionTo(st state, nowMs int64) {
	valid := map[state][]state{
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

// canRebalance reports whether a change of members must start a rebalance. If not, one is
// already in progress.
func (g *classicGroup) canRebalance() bool { return g.state != preparing }

// add adds a member.
func (g *classicGroup) add(m *member, protocolType string) {
	if g.byID == nil {
		g.byID = make(map[string]*member)
		g.statics = make(map[string]string)
		g.supports = make(map[string]int)
	}
	if g.has(m.id) {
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
	g.count(m, 1)
	if m.join.isWaiting() {
		g.joining++
	}
	delete(g.pendingJoin, m.id)
}

// remove removes a member, or an id that has not joined. Its waiting requests must have
// been answered. The rebalance that follows clears pendingSync.
func (g *classicGroup) remove(id string) {
	if m := g.byID[id]; m != nil {
		if m.join.isWaiting() || m.sync.isWaiting() {
			panic(fmt.Sprintf("BUG: member %q is removed while it waits", id))
		}
		delete(g.byID, id)
		g.members = slices.DeleteFunc(g.members, func(x *member) bool { return x == m })
		g.count(m, -1)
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

// rename changes the id of a static member. Its waiting requests must have been answered.
func (g *classicGroup) rename(m *member, id string) {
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

// update stores the protocols and timeouts of a member that joins again.
func (g *classicGroup) update(m *member, protocols []kmsg.JoinGroupRequestProtocol, rebalanceMs, sessionMs int32) {
	g.count(m, -1)
	m.protocols, m.rebalanceMs, m.sessionMs = protocols, rebalanceMs, sessionMs
	g.count(m, 1)
}

// count adds n to the count of each protocol that m supports. Duplicate names count once.
func (g *classicGroup) count(m *member, n int) {
	for i, p := range m.protocols {
		if slices.ContainsFunc(m.protocols[:i], func(q kmsg.JoinGroupRequestProtocol) bool { return q.Name == p.Name }) {
			continue
		}
		if g.supports[p.Name] += n; g.supports[p.Name] == 0 {
			delete(g.supports, p.Name)
		}
	}
}

// storeJoin stores a waiting join and returns the one that it replaces, if any.
func (g *classicGroup) storeJoin(m *member, w waitingRequest) (before waitingRequest) {
	before, m.join = m.join, w
	if !before.isWaiting() {
		g.joining++
	}
	return before
}

// takeJoin removes a waiting join and returns it, so that the caller can answer it.
func (g *classicGroup) takeJoin(m *member) waitingRequest {
	w := m.join
	if w.isWaiting() {
		m.join = waitingRequest{}
		g.joining--
	}
	return w
}

func (g *classicGroup) allJoined() bool {
	return len(g.members) == g.joining && len(g.pendingJoin) == 0
}

// compatible reports whether a client with these protocols can be a member.
func (g *classicGroup) compatible(protocolType string, protocols []kmsg.JoinGroupRequestProtocol) bool {
	if g.state == empty {
		return protocolType != "" && len(protocols) > 0
	}
	return g.protocolType != "" && g.protocolType == protocolType &&
		slices.ContainsFunc(protocols, func(p kmsg.JoinGroupRequestProtocol) bool {
			return g.supports[p.Name] == len(g.members)
		})
}

// electProtocol returns the protocol that most members prefer, among those that all
// members support. If several have the same number of votes, it is the first that got a
// vote.
func (g *classicGroup) electProtocol() string {
	votes := make(map[string]int)
	var names []string // In the order of their first votes.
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

// electLeader replaces a leader that has not joined by a member that has. It returns
// false if no member has joined.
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

// nextGeneration starts the next generation with the current members.
func (g *classicGroup) nextGeneration(nowMs int64) {
	g.generation++
	g.pendingSync = nil
	if len(g.members) == 0 {
		g.protocol = nil
		g.transitionTo(empty, nowMs)
	} else {
		name := g.electProtocol()
		g.protocol = &name
		g.transitionTo(completing, nowMs)
	}
	g.subscribed = g.subscriptions()
}

// rebalanceTimeout returns the longest rebalance timeout of all members.
func (g *classicGroup) rebalanceTimeout() time.Duration {
	var ms int32
	for _, m := range g.members {
		ms = max(ms, m.rebalanceMs)
	}
	return millis(ms)
}

// metadata returns m's metadata for the group's protocol.
func (g *classicGroup) metadata(m *member) []byte {
	if g.protocol != nil {
		for _, p := range m.protocols {
			if p.Name == *g.protocol {
				return p.Metadata
			}
		}
	}
	panic(fmt.Sprintf("BUG: member %q does not know the group's protocol", m.id))
}

// isWaiting reports whether m waits for a join or a sync and so cannot send heartbeats.
// Its session then does not expire, unless it is a new member.
func (m *member) isWaiting() bool {
	return !m.isNew && (m.join.isWaiting() || m.sync.isWaiting())
}

func sameProtocols(a, b []kmsg.JoinGroupRequestProtocol) bool {
	return slices.EqualFunc(a, b, func(p, q kmsg.JoinGroupRequestProtocol) bool {
		return p.Name == q.Name && bytes.Equal(p.Metadata, q.Metadata)
	})
}

// isSubscribed reports whether a member may read the topic. It returns true if the
// members' topics are unknown.
func (g *classicGroup) isSubscribed(topic string) bool {
	if g.subscribed == nil {
		return g.usesConsumerProtocol()
	}
	_, ok := g.subscribed[topic]
	return ok
}

func (g *classicGroup) usesConsumerProtocol() bool { return g.protocolType == consumerProtocol }

// consumerProtocol is the protocol type of consumers. The broker cannot read the metadata
// of other types, such as Kafka Connect's.
const consumerProtocol = "consumer"

// subscriptions returns the topics that the members subscribe to; nil if they are
// unknown.
func (g *classicGroup) subscriptions() map[string]struct{} {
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
		topics, ok := subscribedTopics(g.metadata(m))
		if !ok {
			return nil
		}
		for _, topic := range topics {
			all[topic] = struct{}{}
		}
	}
	return all
}

// fromRecord returns the state in a GroupMetadata record.
func fromRecord(v *kmsg.GroupMetadataValue) classicGroup {
	g := classicGroup{
		generation:   v.Generation,
		protocolType: v.ProtocolType,
		protocol:     v.Protocol,
		sinceMs:      v.CurrentStateTimestamp,
	}
	for i := range v.Members {
		vm := &v.Members[i]
		m := &member{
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
		if g.has(m.id) {
			continue // A duplicate, which no coordinator writes.
		}
		m.protocols = []kmsg.JoinGroupRequestProtocol{{Name: *g.protocol, Metadata: vm.Subscription}}
		g.add(m, v.ProtocolType)
	}
	if len(g.members) > 0 {
		g.state = stable
	}
	if v.Leader != nil && g.has(*v.Leader) {
		g.leader = *v.Leader
	}
	g.subscribed = g.subscriptions()
	return g
}

// sortedKeys returns the sorted keys of a map, for deterministic results.
func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
