package kraft

import (
	"encoding/binary"
	"flag"
	"fmt"
	"hash/maphash"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

var exploreAll = flag.Bool("kraft.all", false, "explore all states within the full bounds; takes minutes")

// TestExplore is a model check of the real StateMachine. It tries every order of events within given
// limits. The search is breadth first, so a failure comes with the shortest sequence of events that
// causes it. Time is not modelled: any timer that is set may fire at any moment.
//
// It checks these invariants:
//   - At most one leader is elected in an epoch, and only once.
//   - Committed records never change, and a node that lacks them cannot be elected.
//   - If two logs have a record of the same epoch at the same offset, they are equal up to that
//     offset.
func TestExplore(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct {
		start       func(*explorer) clusterState
		quick, full searchLimits
	}{
		"an empty cluster": {
			(*explorer).emptyCluster,
			searchLimits{elections: 2, crashes: 1, messages: 2, states: 60_000},
			searchLimits{elections: 2, appends: 2, crashes: 1, messages: 3},
		},
		"two leaders were lost before their records were copied": {
			(*explorer).lostLeadersCluster,
			searchLimits{elections: 2, messages: 2, states: 60_000},
			searchLimits{elections: 2, appends: 1, crashes: 1, messages: 3},
		},
		"a voter crashes during an election that is not the first": {
			(*explorer).lostLeadersCluster,
			searchLimits{elections: 2, crashes: 1, messages: 2, states: 150_000},
			searchLimits{elections: 2, crashes: 1, messages: 2},
		},
		"a follower has not synced a committed record": {
			(*explorer).unsyncedCopyCluster,
			searchLimits{elections: 2, crashes: 1, messages: 2, states: 60_000},
			searchLimits{elections: 2, appends: 1, crashes: 1, messages: 3},
		},
		"a leader changes the voters": {
			(*explorer).votersInLogCluster,
			searchLimits{elections: 2, changes: 1, messages: 2},
			searchLimits{elections: 2, changes: 1, crashes: 1, messages: 3},
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := c.quick
			if *exploreAll {
				b = c.full
			}
			began := time.Now()
			x := newExplorer(b)
			x.explore(c.start(x))
			t.Logf("%+v: %d states of a cluster, %d of a node, %v", b, len(x.found), len(x.nodes), time.Since(began).Round(time.Millisecond))
			if x.failure != "" {
				t.Errorf("%s\n%s", x.failure, x.failureTrace())
			}
		})
	}
}

// searchLimits are the limits of the state search.
type searchLimits struct {
	elections uint8 // How often a node may become Prospective.
	appends   uint8 // Appends by leaders, not counting the first record of each epoch.
	changes   uint8 // Changes of the voter set.
	crashes   uint8 // In each crash, a node loses its unsynced records and restarts.
	messages  int   // Messages in flight, at most 4. Further messages are dropped.
	repeats   bool  // Whether lost messages are sent again.
	states    int   // The search stops after this many states. 0 means no limit.
}

const nodes = 3

// clusterState is the state of the whole cluster. It refers to nodes, messages and logs by their indexes in
// the explorer's tables, so that it is comparable.
type clusterState struct {
	nodes     [nodes]uint32
	messages  [4]uint32 // Sorted. 0 is a free slot.
	committed uint32    // The longest log that any node has seen committed.
	leaders   [10]int8  // By epoch: the leader's id plus 1, or 0 for no leader.

	elections, appends, changes, crashes uint8 // How many more of each may happen.
}

// nodeState is a node's state machine and the contents of its disk.
type nodeState struct {
	state     *StateMachine
	disk      ElectionState
	log       uint32
	written   uint32 // How many records it has written as a leader.
	committed uint32 // The id of its log up to its high watermark.
}

// message is a request or a response. In both cases, from is the node that sent the request.
type message struct {
	from, to int
	request  Request
	response Response // Nil if the message is a request.
	entries  []entry  // The records of a FetchResponse.
	// stale is true if the sender no longer waits for the response.
	stale bool
}

// event is one transition of the cluster state. It contains only numbers, so that it can be part of
// the key under which the result of a node's step is cached.
type event struct {
	kind eventKind
	node uint8
	// lost selects which messages are dropped if there are more than the limit allows.
	lost uint8
	arg  uint32 // A timer, a message, or a node.
}

type eventKind uint8

const (
	timerFires eventKind = iota
	syncEnds
	appends
	changesVoters
	crashes
	arrives
	sendsAgain
)

// internTable interns values: it gives each distinct key a consecutive id, and stores the value under that
// id.
type internTable[T any] struct {
	values []T
	byKey  map[string]uint32
}

func (t *internTable[T]) intern(key []byte, value T) uint32 {
	if id, ok := t.byKey[string(key)]; ok {
		return id
	}
	id := uint32(len(t.values))
	t.values = append(t.values, value)
	t.byKey[string(key)] = id
	return id
}

type explorer struct {
	bounds   searchLimits
	nodes    []nodeState
	nodeIDs  map[string]uint32
	messages internTable[*message]
	logs     internTable[[]entry]
	steps    map[uint64]*stepResult // Cached results of steps, by packed stepKey.
	verdicts map[[nodes + 2]uint32]verdict

	voters [nodes + 1]*metadata.VotersRecord // Indexed by the number of voters.
	alike  clusterState                      // The initial state, if all its nodes are identical.

	first   clusterState
	seen    hashSet // Hashes of the visited states.
	seed    maphash.Seed
	buffer  []byte
	all     []uint32
	worlds  []clusterState
	goal    func(clusterState) bool // If not nil, the search ends at the first state that it accepts.
	reached clusterState            // The state that goal accepted.
	depth   int
	found   []searchEdge
	failure string
}

// searchEdge records the parent state and the event from which the search first reached a state.
type searchEdge struct {
	parent uint32 // The index of the previous state.
	ev     event
}

func newExplorer(b searchLimits) *explorer {
	x := &explorer{
		bounds: b, nodeIDs: map[string]uint32{}, steps: map[uint64]*stepResult{},
		verdicts: map[[nodes + 2]uint32]verdict{}, seed: maphash.MakeSeed(),
	}
	x.messages.byKey, x.logs.byKey = map[string]uint32{}, map[string]uint32{}
	x.messages.intern(nil, nil) // Reserve id 0 for "no message".
	x.logs.intern(appendEntries(nil, nil), nil)
	return x
}

func (x *explorer) emptyCluster() clusterState {
	x.alike = x.initialState([nodes][]entry{}, [nodes]ElectionState{NoElection, NoElection, NoElection})
	return x.alike
}

// lostLeadersCluster returns a cluster in which node 0 led epoch 1 and node 2 led epoch 2. Both were
// disconnected before any follower copied a record. In this cluster, an old record can still be
// overwritten after it reaches a majority.
func (x *explorer) lostLeadersCluster() clusterState {
	w := x.initialState([nodes][]entry{0: {{epoch: 1, value: 100}}, 2: {{epoch: 2, value: 101}, {epoch: 2, value: 102}}},
		[nodes]ElectionState{{Epoch: 2, LeaderID: -1, Voted: noReplica}, {Epoch: 2, LeaderID: -1, Voted: ReplicaKey{2, kafkaid.ID{15: 3}}}, {Epoch: 3, LeaderID: -1, Voted: noReplica}})
	w.leaders[1], w.leaders[2] = 1, 3
	return w
}

// unsyncedCopyCluster returns a cluster in which a record is committed, but a follower has not yet synced
// its copy.
func (x *explorer) unsyncedCopyCluster() clusterState {
	wanted := x.bounds
	x.bounds = searchLimits{elections: 1, crashes: 1, messages: 3}
	x.goal = func(w clusterState) bool {
		for _, id := range w.nodes {
			if n := x.nodes[id]; w.committed > 0 && n.state.role == Follower && n.state.syncing > 0 {
				return true
			}
		}
		return false
	}
	x.explore(x.emptyCluster())
	w := x.reached
	x.bounds, x.goal, x.found, x.depth = wanted, nil, nil, 0
	w.elections, w.appends, w.changes, w.crashes = wanted.elections, wanted.appends, wanted.changes, wanted.crashes
	return w
}

// votersInLogCluster returns a cluster with kraft.version 1, whose first record names the voters.
func (x *explorer) votersInLogCluster() clusterState {
	log := []entry{{epoch: 1, value: 100, voters: x.voterSet(nodes)}}
	w := x.initialState([nodes][]entry{log, log, log}, [nodes]ElectionState{{Epoch: 1, LeaderID: -1, Voted: noReplica}, {Epoch: 1, LeaderID: -1, Voted: noReplica}, {Epoch: 1, LeaderID: -1, Voted: noReplica}})
	w.leaders[1], w.committed = 1, x.logs.intern(appendEntries(nil, log), log)
	return w
}

// voterSet returns a VotersRecord with the first n nodes.
func (x *explorer) voterSet(n int) *metadata.VotersRecord {
	if x.voters[n] == nil {
		v := &metadata.VotersRecord{Voters: testVoters(n)}
		for i := range v.Voters {
			v.Voters[i].DirectoryID = testConfig(i, n).Replica.DirectoryID
		}
		x.voters[n] = v
	}
	return x.voters[n]
}

func (x *explorer) initialState(logs [nodes][]entry, elections [nodes]ElectionState) clusterState {
	w := clusterState{elections: x.bounds.elections, appends: x.bounds.appends, changes: x.bounds.changes, crashes: x.bounds.crashes}
	for i := range w.nodes {
		o := x.startNode(i, nodeState{disk: elections[i], log: x.logs.intern(appendEntries(nil, logs[i]), logs[i])})
		w.nodes[i] = o.node
	}
	return w
}

// explore searches all states that are reachable from first. It keeps complete states only for the
// current depth. For earlier states it keeps a hash, the parent and the event.
func (x *explorer) explore(first clusterState) {
	x.first = first
	x.seen = hashSet{} // An earlier search may have seen states without expanding them.
	x.seen.add(x.hash(first))
	x.found = append(x.found, searchEdge{})
	level, from := []clusterState{first}, 0
	var events []event
	for len(level) > 0 && (x.bounds.states == 0 || len(x.found) < x.bounds.states) {
		var following []clusterState
		begin := len(x.found)
		for i, w := range level {
			events = x.possibleEvents(w, events[:0])
			for _, ev := range events {
				worlds := x.nextStates(w, ev)
				if x.failure != "" {
					x.found = append(x.found, searchEdge{uint32(from + i), ev})
					return
				}
				for lost, next := range worlds {
					if x.seen.add(x.hash(next)) {
						ev.lost = uint8(lost)
						x.found = append(x.found, searchEdge{uint32(from + i), ev})
						following = append(following, next)
						if x.goal != nil && x.goal(next) {
							x.reached = next
							return
						}
					}
				}
			}
		}
		level, from = following, begin
		x.depth++
	}
}

func (x *explorer) hash(w clusterState) uint64 {
	b := x.buffer[:0]
	for _, id := range w.nodes {
		b = binary.LittleEndian.AppendUint32(b, id)
	}
	for _, id := range w.messages {
		b = binary.LittleEndian.AppendUint32(b, id)
	}
	b = binary.LittleEndian.AppendUint32(b, w.committed)
	for _, l := range w.leaders {
		b = append(b, byte(l))
	}
	b = append(b, w.elections, w.appends, w.changes, w.crashes)
	x.buffer = b
	return maphash.Bytes(x.seed, b)
}

// possibleEvents appends to out all events that can happen in w.
func (x *explorer) possibleEvents(w clusterState, out []event) []event {
	for i, id := range w.nodes {
		if i > 0 && w == x.alike {
			break // It does not matter which node acts first.
		}
		n, node := &x.nodes[id], uint8(i)
		// Two timers never fire here: that of a leader that has lost its followers, and that of an
		// unanswered pre-vote. Both only make a violation less likely.
		for _, t := range []timerKind{electionTimer, fetchTimer} {
			if w.elections > 0 && !n.state.timers[t].IsZero() && n.state.role != Prospective {
				out = append(out, event{kind: timerFires, node: node, arg: uint32(t)})
			}
		}
		if n.state.syncing >= 0 {
			out = append(out, event{kind: syncEnds, node: node})
		}
		if n.state.role == Leader && w.appends > 0 {
			out = append(out, event{kind: appends, node: node})
		}
		if n.state.role == Leader && w.changes > 0 && n.canChangeVoters(x.logs.values[n.log]) {
			out = append(out, event{kind: changesVoters, node: node})
		}
		if w.crashes > 0 {
			out = append(out, event{kind: crashes, node: node})
		}
	}
	for i, id := range w.messages {
		if id == 0 || i > 0 && id == w.messages[i-1] {
			continue
		}
		m := x.messages.values[id]
		to := m.to
		if m.response != nil {
			to = m.from
		}
		out = append(out, event{kind: arrives, node: uint8(to), arg: id})
	}
	if !x.bounds.repeats || w.messages[x.bounds.messages-1] != 0 {
		return out // Resending is off, or no message slot is free.
	}
	for i, id := range w.nodes {
		for _, p := range x.nodes[id].state.peers {
			if !slices.ContainsFunc(w.messages[:], func(id uint32) bool {
				m := x.messages.values[id]
				return id != 0 && m.from == i && m.to == int(p.id) && !m.stale
			}) {
				out = append(out, event{kind: sendsAgain, node: uint8(i), arg: uint32(p.id)})
			}
		}
	}
	return out
}

// canChangeVoters reports whether a leader may change the voters. A record of its epoch and the
// previous voter change must both be committed.
func (n *nodeState) canChangeVoters(log []entry) bool {
	committed := n.state.leader.committed
	return committed >= 0 && votersIn(log) == votersIn(log[:committed])
}

// nextStates returns the states that can follow an event. There are several if messages must be dropped,
// and none if the event exceeds the limits. The result is valid until the next call.
func (x *explorer) nextStates(w clusterState, ev event) []clusterState {
	ev.lost = 0
	switch ev.kind {
	case appends:
		w.appends--
	case changesVoters:
		w.changes--
	case crashes:
		w.crashes--
	}
	key := stepKey{w.nodes[ev.node], ev, w.crashes == 0}
	o := x.steps[key.pack()]
	if o == nil {
		o = x.step(int(ev.node), key)
		x.steps[key.pack()] = o
	}
	if x.failure = o.failure; x.failure != "" {
		return nil
	}
	w.nodes[ev.node] = o.node
	if o.campaign {
		if w.elections == 0 {
			return nil
		}
		w.elections--
	}
	if o.elected > 0 {
		if was := w.leaders[o.elected]; was != 0 {
			x.failure = fmt.Sprintf("node %d was elected in epoch %d, which node %d has led already", ev.node, o.elected, was-1)
			return nil
		}
		w.leaders[o.elected] = int8(ev.node + 1)
	}
	v := x.checkLogs(w)
	if x.failure = v.failure; x.failure != "" {
		return nil
	}
	w.committed = v.committed
	return x.deliver(w, ev, o)
}

// deliver removes the message that has arrived, adds the messages that the node sends, and returns
// the resulting states.
func (x *explorer) deliver(w clusterState, ev event, o *stepResult) []clusterState {
	all := x.all[:0]
	unheard := false // Nobody waits for the response.
	removed := false
	for _, id := range w.messages {
		if id == 0 {
			continue
		}
		m := x.messages.values[id]
		if id == ev.arg && !removed && ev.kind == arrives {
			removed, unheard = true, m.stale
			continue
		}
		if m.from == int(ev.node) && !m.stale && o.moved[m.to] {
			if m.response != nil {
				continue
			}
			stale := *m
			stale.stale = true
			id, m = x.internMessage(&stale), &stale
		}
		if m.stale && epochOf(m.request) < x.nodes[w.nodes[m.to]].state.Epoch() {
			continue // It will be refused, and nobody waits for the refusal.
		}
		all = append(all, id)
	}
	for _, id := range o.messages {
		if !unheard || x.messages.values[id].response == nil {
			all = append(all, id)
		}
	}
	slices.Sort(all)
	x.all, x.worlds = all, x.worlds[:0]
	x.chooseKeptMessages(w, all, 0)
	return x.worlds
}

// chooseKeptMessages appends a state to x.worlds for each way to fill the free message slots with messages in
// from. The first n slots of w are already filled.
func (x *explorer) chooseKeptMessages(w clusterState, from []uint32, n int) {
	room := x.bounds.messages - n
	if room == 0 || len(from) <= room {
		clear(w.messages[n:])
		copy(w.messages[n:], from[:min(room, len(from))])
		x.worlds = append(x.worlds, w)
		return
	}
	kept := w
	kept.messages[n] = from[0]
	x.chooseKeptMessages(kept, from[1:], n+1)
	x.chooseKeptMessages(w, from[1:], n)
}

func epochOf(r Request) int32 {
	switch r := r.(type) {
	case *VoteRequest:
		return r.Epoch
	case *BeginQuorumEpochRequest:
		return r.Epoch
	case *EndQuorumEpochRequest:
		return r.Epoch
	}
	return r.(*FetchRequest).Epoch
}
