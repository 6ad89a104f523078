package kraft

import (
	"fmt"
	"slices"
)

// This file steps one node of the explorer and carries out the effects of the step.

// stepResult is the result of one step of a node.
type stepResult struct {
	node     uint32
	messages []uint32
	// moved[i] is true if the node no longer waits for the response to its earlier request to node i.
	moved    [nodes]bool
	elected  int32 // The epoch in which this step made the node leader, or 0.
	failure  string
	campaign bool // The node has become Prospective.
}

type stepKey struct {
	node uint32
	ev   event
	// synced is true if the log is synced immediately. When no more crashes can happen, the time of a
	// sync does not matter.
	synced bool
}

// pack packs the key into an integer for a fast map lookup. It assumes fewer than 2^24 distinct
// messages.
func (k stepKey) pack() uint64 {
	return uint64(k.node)<<32 | uint64(k.ev.arg)<<8 | uint64(k.ev.kind)<<4 | uint64(k.ev.node)<<1 | uint64(boolByte(k.synced))
}

// step applies the event in key to a copy of node i.
func (x *explorer) step(i int, key stepKey) *stepResult {
	old, ev := x.nodes[key.node], key.ev
	n := old
	n.state = old.state.clone()
	s := n.state
	log := x.logs.values[n.log]
	var input Event = Tick{}
	var trigger *message
	switch ev.kind {
	case timerFires:
		s.timers[ev.arg] = epoch0
	case syncEnds:
		input = LogSynced{}
	case appends, changesVoters:
		n.written++
		added := entry{epoch: s.Epoch(), value: uint32(i*10) + n.written}
		if ev.kind == changesVoters {
			// Remove the last node from the voters, or add it back.
			added.voters = x.voterSet(2*nodes - 1 - len(s.Voters().Voters))
		}
		input = BatchesAppended{batchSummariesOf(s.LogEndOffset(), []entry{added})}
		log = append(slices.Clip(log), added)
	case crashes:
		log = log[:s.log.Flushed]
		n.log = x.logs.intern(appendEntries(nil, log), log)
		o := x.startNode(i, n)
		o.moved = [nodes]bool{true, true, true}
		return o
	case sendsAgain:
		s.peers = slices.DeleteFunc(s.peers, func(p peerRequestState) bool { return p.id == int32(ev.arg) })
		if s.role == Leader {
			s.timers[announceTimer] = epoch0
		}
	case arrives:
		trigger = x.messages.values[ev.arg]
		if trigger.response == nil {
			input = RequestReceived{RequestID(trigger.from), trigger.request}
			break
		}
		resp := trigger.response
		if f, ok := resp.(*FetchResponse); ok && len(trigger.entries) > 0 {
			c := *f
			c.Batches = batchSummariesOf(s.LogEndOffset(), trigger.entries)
			resp = &c
		}
		input = OutboundRequestCompleted{ID: requestID(trigger.to), Response: resp}
	}
	s.lastID = 100 // Give new requests ids that no old request has.
	eff := s.Step(epoch0, testRand(), input)
	o := x.completeStep(i, &n, log, eff, trigger, key.synced)
	o.campaign = s.role == Prospective && old.state.role != Prospective
	return o
}

// requestID returns the id of the pending request to the given node. At most one such request can be
// pending.
func requestID(to int) uint64 { return uint64(to + 1) }

// startNode starts node i from the contents of its disk.
func (x *explorer) startNode(i int, n nodeState) *stepResult {
	log := x.logs.values[n.log]
	var eff Effects
	n.state, eff = New(epoch0, testRand(), testConfig(i, nodes), PersistedState{Election: n.disk, Log: logSummaryOf(log)})
	return x.completeStep(i, &n, log, eff, nil, false)
}

// completeStep applies the effects of a step, and the immediate syncs if synced is true. It then interns
// the node's new state.
func (x *explorer) completeStep(i int, n *nodeState, log []entry, eff Effects, trigger *message, synced bool) *stepResult {
	o := &stepResult{}
	s := n.state
	log = x.applyEffects(i, n, log, eff, trigger, o)
	for synced && s.syncing >= 0 && o.failure == "" {
		log = x.applyEffects(i, n, log, s.Step(epoch0, testRand(), LogSynced{}), nil, o)
	}
	if o.failure != "" {
		return o
	}
	if v := votersIn(log); v != nil && len(v.Voters) != len(s.Voters().Voters) {
		o.failure = fmt.Sprintf("node %d counts %d voters, but its log %v names %d", i, len(s.Voters().Voters), log, len(v.Voters))
		return o
	}
	for to := range o.moved {
		o.moved[to] = !slices.ContainsFunc(s.peers, func(p peerRequestState) bool { return p.request == requestID(to) })
	}
	known := log[:max(s.hw, 0)]
	n.log, n.committed = x.logs.intern(appendEntries(nil, log), log), x.logs.intern(appendEntries(nil, known), known)
	s.normalize()
	key := n.appendState(nil, i)
	id, ok := x.nodeIDs[string(key)]
	if !ok {
		id = uint32(len(x.nodes))
		x.nodes = append(x.nodes, *n)
		x.nodeIDs[string(key)] = id
	}
	o.node = id
	return o
}

// applyEffects applies the effects of one step in the order that Effects documents, and returns the node's
// new log.
func (x *explorer) applyEffects(i int, n *nodeState, log []entry, eff Effects, trigger *message, o *stepResult) []entry {
	s := n.state
	if eff.Fatal != nil {
		o.failure = fmt.Sprintf("node %d: %v", i, eff.Fatal)
		return log
	}
	if eff.Persist {
		n.disk = s.ElectionState()
	}
	if eff.Truncate != nil {
		log = log[:*eff.Truncate]
	}
	if eff.AppendControl != nil {
		n.written++
		log = append(slices.Clip(log), entry{epoch: s.Epoch(), value: uint32(i*10) + n.written})
		o.elected = s.Epoch()
	}
	if eff.AppendFetched {
		log = append(slices.Clip(log), trigger.entries...)
	}
	for _, send := range eff.Send {
		if s.role == Unattached {
			break // To save messages, the node does not search for the leader. The leader finds it.
		}
		r := send.Request
		if f, ok := r.(*FetchRequest); ok {
			// Fetches do not wait here, because a fetch that waits is equivalent to a fetch that
			// arrives late.
			c := *f
			c.MaxWait, c.HighWatermark = 0, 0
			r = &c
		}
		o.messages = append(o.messages, x.internMessage(&message{from: i, to: int(send.To.ID), request: r}))
	}
	for _, a := range eff.Answer {
		switch a.Response.(type) {
		case *BeginQuorumEpochResponse, *EndQuorumEpochResponse:
			if a.Response.header().Err == nil {
				continue // This response changes nothing at the receiver.
			}
		}
		m := &message{from: int(a.Ticket), to: i, response: a.Response}
		if a.Read != (OffsetRange{}) {
			// Send only one batch. That is the hardest case, because a follower can then stop at any
			// offset.
			m.entries = log[a.Read.From : a.Read.From+1]
		}
		o.messages = append(o.messages, x.internMessage(m))
	}
	if int64(len(log)) != s.log.End {
		o.failure = fmt.Sprintf("node %d has %d records, its state says %d", i, len(log), s.log.End)
	}
	return log
}

func (x *explorer) internMessage(m *message) uint32 {
	key := []byte{byte(m.from), byte(m.to), boolByte(m.stale)}
	return x.messages.intern(appendMessage(key, m), m)
}
