package kraft

import (
	"encoding/binary"
	"flag"
	"fmt"
	"hash/maphash"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

var exploreAll = flag.Bool("kraft.all", false, "explore all states within the full bounds; takes minutes")

// TestExplore steps the real State through every order of events that fits within some
// bounds, breadth first, so that a failure is shown with the shortest way that leads to
// it. Time does not count: any timer that is set may fire at any moment.
//
// It holds that an epoch has one leader at most, which is elected once; that committed
// records never change, and that no node without them can be elected; and that two logs
// agree up to where they have a record of the same epoch at the same offset.
func TestExplore(t *testing.T) {
	for name, c := range map[string]struct {
		start       func(*explorer) world
		quick, full bounds
	}{
		"an empty cluster": {
			(*explorer).empty,
			bounds{elections: 2, crashes: 1, messages: 2, states: 60_000},
			bounds{elections: 2, appends: 2, crashes: 1, messages: 3},
		},
		"two leaders were lost before their records were copied": {
			(*explorer).lostLeaders,
			bounds{elections: 2, messages: 2, states: 60_000},
			bounds{elections: 2, appends: 1, crashes: 1, messages: 3},
		},
		"a follower has not synced a committed record": {
			(*explorer).unsyncedCopy,
			bounds{elections: 2, crashes: 1, messages: 2, states: 60_000},
			bounds{elections: 2, appends: 1, crashes: 1, messages: 3},
		},
		"a leader changes the voters": {
			(*explorer).votersInLog,
			bounds{elections: 2, changes: 1, messages: 2},
			bounds{elections: 2, changes: 1, crashes: 1, messages: 3},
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
				t.Errorf("%s\n%s", x.failure, x.path())
			}
		})
	}
}

// bounds limit what is explored.
type bounds struct {
	elections uint8 // How often a node may become Prospective.
	appends   uint8 // By leaders, beside the record that begins each epoch.
	changes   uint8 // Of the voter set, by leaders.
	crashes   uint8 // Each removes what is not synced, and the node starts again.
	messages  int   // On their way at the same time, at most 4. The others get lost.
	repeats   bool  // Lost messages are sent again.
	states    int   // Stop after as many; 0: explore all.
}

const nodes = 3

// world is the state of a cluster. Its numbers are indexes into the tables of the
// explorer, so that worlds can be compared.
type world struct {
	nodes     [nodes]uint32
	messages  [4]uint32 // In order; 0 for none.
	committed uint32    // The longest log that any node has seen committed.
	leaders   [10]int8  // Who was elected in an epoch, plus 1.

	elections, appends, changes, crashes uint8 // What is left of the bounds.
}

// nodeState is a node with its disk.
type nodeState struct {
	state     *StateMachine
	disk      ElectionState
	log       uint32
	written   uint32 // How many records it has written as a leader.
	committed uint32 // What it knows to be committed.
}

// message is a request, or the response to one. From is the node that asks.
type message struct {
	from, to int
	request  Request
	response Response // nil: this is the request.
	entries  []entry  // Of a FetchResponse.
	// stale says that the sender no longer waits for the response.
	stale bool
}

// event is what happens next in a world. It is a number, so that the outcome of a node's
// step can be looked up.
type event struct {
	kind eventKind
	node uint8
	// lost says which messages are lost, if there are more than the bounds allow.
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

// table numbers values by a key that tells them apart.
type table[T any] struct {
	values []T
	byKey  map[string]uint32
}

func (t *table[T]) id(key []byte, value T) uint32 {
	if id, ok := t.byKey[string(key)]; ok {
		return id
	}
	id := uint32(len(t.values))
	t.values = append(t.values, value)
	t.byKey[string(key)] = id
	return id
}

type explorer struct {
	bounds   bounds
	nodes    []nodeState
	nodeIDs  map[string]uint32
	messages table[*message]
	logs     table[[]entry]
	steps    map[uint64]*outcome // By stepKey.number.
	verdicts map[[nodes + 2]uint32]verdict

	voters [nodes + 1]*metadata.VotersRecord // By their number.
	alike  world                             // The first world, if all its nodes are alike.

	first   world
	seen    hashSet // Hashes of worlds.
	seed    maphash.Seed
	buffer  []byte
	all     []uint32
	worlds  []world
	goal    func(world) bool // Ends the exploration; nil for none.
	reached world            // The world that fulfils it.
	depth   int
	found   []found
	failure string
}

// found tells how a world came about.
type found struct {
	parent uint32 // Index of the world before.
	ev     event
}

func newExplorer(b bounds) *explorer {
	x := &explorer{
		bounds: b, nodeIDs: map[string]uint32{}, steps: map[uint64]*outcome{},
		verdicts: map[[nodes + 2]uint32]verdict{}, seed: maphash.MakeSeed(),
	}
	x.messages.byKey, x.logs.byKey = map[string]uint32{}, map[string]uint32{}
	x.messages.id(nil, nil) // 0 is no message.
	x.logs.id(appendEntries(nil, nil), nil)
	return x
}

func (x *explorer) empty() world {
	x.alike = x.begin([nodes][]entry{}, [nodes]ElectionState{NoElection, NoElection, NoElection})
	return x.alike
}

// lostLeaders is a cluster in which node 0 led epoch 1 and node 2 led epoch 2, and both
// lost contact before anybody had copied a record. An old record that gets to a majority
// now can still be overwritten.
func (x *explorer) lostLeaders() world {
	w := x.begin([nodes][]entry{0: {{epoch: 1, value: 100}}, 2: {{epoch: 2, value: 101}, {epoch: 2, value: 102}}},
		[nodes]ElectionState{{2, -1, noReplica, false}, {2, -1, ReplicaKey{2, [16]byte{15: 3}}, false}, {3, -1, noReplica, false}})
	w.leaders[1], w.leaders[2] = 1, 3
	return w
}

// unsyncedCopy is a cluster in which a record is committed, and a follower has a copy of it
// that is not synced.
func (x *explorer) unsyncedCopy() world {
	wanted := x.bounds
	x.bounds = bounds{elections: 1, crashes: 1, messages: 3}
	x.goal = func(w world) bool {
		for _, id := range w.nodes {
			if n := x.nodes[id]; w.committed > 0 && n.state.role == Follower && n.state.syncing > 0 {
				return true
			}
		}
		return false
	}
	x.explore(x.empty())
	w := x.reached
	x.bounds, x.goal, x.found, x.depth = wanted, nil, nil, 0
	w.elections, w.appends, w.changes, w.crashes = wanted.elections, wanted.appends, wanted.changes, wanted.crashes
	return w
}

// votersInLog is a cluster with kraft.version 1, whose first record names the voters.
func (x *explorer) votersInLog() world {
	log := []entry{{epoch: 1, value: 100, voters: x.voterSet(nodes)}}
	w := x.begin([nodes][]entry{log, log, log}, [nodes]ElectionState{{1, -1, noReplica, false}, {1, -1, noReplica, false}, {1, -1, noReplica, false}})
	w.leaders[1], w.committed = 1, x.logs.id(appendEntries(nil, log), log)
	return w
}

// voterSet has the first n nodes.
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

func (x *explorer) begin(logs [nodes][]entry, elections [nodes]ElectionState) world {
	w := world{elections: x.bounds.elections, appends: x.bounds.appends, changes: x.bounds.changes, crashes: x.bounds.crashes}
	for i := range w.nodes {
		o := x.start(i, nodeState{disk: elections[i], log: x.logs.id(appendEntries(nil, logs[i]), logs[i])})
		w.nodes[i] = o.node
	}
	return w
}

// explore looks at all worlds that can follow a first one. Only those of the current depth
// are kept; of the others it keeps a hash, and how they came about.
func (x *explorer) explore(first world) {
	x.first = first
	x.seen = hashSet{} // An earlier search may have stopped before it followed its worlds.
	x.seen.add(x.hash(first))
	x.found = append(x.found, found{})
	level, from := []world{first}, 0
	var events []event
	for len(level) > 0 && (x.bounds.states == 0 || len(x.found) < x.bounds.states) {
		var following []world
		begin := len(x.found)
		for i, w := range level {
			events = x.events(w, events[:0])
			for _, ev := range events {
				worlds := x.next(w, ev)
				if x.failure != "" {
					x.found = append(x.found, found{uint32(from + i), ev})
					return
				}
				for lost, next := range worlds {
					if x.seen.add(x.hash(next)) {
						ev.lost = uint8(lost)
						x.found = append(x.found, found{uint32(from + i), ev})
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

func (x *explorer) hash(w world) uint64 {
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

// events lists what can happen in a world.
func (x *explorer) events(w world, out []event) []event {
	for i, id := range w.nodes {
		if i > 0 && w == x.alike {
			break // It does not matter which node acts first.
		}
		n, node := &x.nodes[id], uint8(i)
		// A leader that loses its followers does not notice here, and a pre-vote does not end
		// without an answer: both make it only harder to go wrong.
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
		return out // No room for a message that was lost, and is sent again.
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

// canChangeVoters says whether a leader may change the voters: a record of its epoch must
// be committed, and the change before, too.
func (n *nodeState) canChangeVoters(log []entry) bool {
	committed := n.state.leader.committed
	return committed >= 0 && votersIn(log) == votersIn(log[:committed])
}

// next lists the worlds after an event. There are several if messages have to get lost, and
// none if the event lies outside the bounds. The result is valid until the next call.
func (x *explorer) next(w world, ev event) []world {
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
	o := x.steps[key.number()]
	if o == nil {
		o = x.step(int(ev.node), key)
		x.steps[key.number()] = o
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
	v := x.judge(w)
	if x.failure = v.failure; x.failure != "" {
		return nil
	}
	w.committed = v.committed
	return x.deliver(w, ev, o)
}

// deliver removes the message that has arrived, and adds what the node sends.
func (x *explorer) deliver(w world, ev event, o *outcome) []world {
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
			id, m = x.message(&stale), &stale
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
	x.choose(w, all, 0)
	return x.worlds
}

// choose adds a world for each way to keep as many messages as the bounds allow, after n
// are chosen.
func (x *explorer) choose(w world, from []uint32, n int) {
	room := x.bounds.messages - n
	if room == 0 || len(from) <= room {
		clear(w.messages[n:])
		copy(w.messages[n:], from[:min(room, len(from))])
		x.worlds = append(x.worlds, w)
		return
	}
	kept := w
	kept.messages[n] = from[0]
	x.choose(kept, from[1:], n+1)
	x.choose(w, from[1:], n)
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
