package kraft

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// This file checks the states that the explorer finds, and describes how it reached a failure.

type verdict struct {
	committed uint32
	failure   string
}

// checkLogs checks the invariants on the logs of all nodes. It returns the longest committed log, and the
// failure if there is one.
func (x *explorer) checkLogs(w clusterState) verdict {
	key := [nodes + 2]uint32{nodes: w.committed, nodes + 1: w.committed}
	for i, id := range w.nodes {
		n := &x.nodes[id]
		key[i] = n.log
		if len(x.logs.values[n.committed]) > len(x.logs.values[key[nodes+1]]) {
			key[nodes+1] = n.committed
		}
	}
	v, ok := x.verdicts[key]
	if !ok {
		v = verdict{key[nodes+1], x.compareLogs(key)}
		x.verdicts[key] = v
	}
	if v.failure != "" {
		return v
	}
	for i, id := range w.nodes {
		// Each node's log below its high watermark must be a prefix of the longest committed log.
		log, all := x.logs.values[x.nodes[id].committed], x.logs.values[v.committed]
		if !slices.Equal(log, all[:len(log)]) {
			v.failure = fmt.Sprintf("node %d takes %v for committed, but %v is", i, log, all)
		}
	}
	return v
}

// compareLogs checks the nodes' logs against each other, and against the previous and the new committed
// log. It returns a description of the violation, or "" if there is none.
func (x *explorer) compareLogs(key [nodes + 2]uint32) string {
	var logs [nodes][]entry
	for i := range logs {
		logs[i] = x.logs.values[key[i]]
	}
	was, committed := x.logs.values[key[nodes]], x.logs.values[key[nodes+1]]
	if !slices.Equal(was, committed[:len(was)]) {
		return fmt.Sprintf("%v was committed, and now is %v", was, committed)
	}
	for i, a := range logs {
		for j, b := range logs[:i] {
			for k := min(len(a), len(b)) - 1; k >= 0; k-- {
				if a[k].epoch == b[k].epoch {
					if !slices.Equal(a[:k+1], b[:k+1]) {
						return fmt.Sprintf("nodes %d and %d both have a record of epoch %d at offset %d, but different logs up to there: %v and %v",
							i, j, a[k].epoch, k, a, b)
					}
					break
				}
			}
		}
		if len(a) >= len(committed) && slices.Equal(a[:len(committed)], committed) {
			continue
		}
		votes, voters := 0, nodes
		if v := votersIn(a); v != nil {
			voters = len(v.Voters)
		}
		for _, b := range logs[:voters] {
			if cmp.Or(cmp.Compare(lastEpoch(a), lastEpoch(b)), cmp.Compare(len(a), len(b))) >= 0 {
				votes++
			}
		}
		if i < voters && votes > voters/2 {
			return fmt.Sprintf("node %d has only %v and could be elected, but %v is committed; the logs are %v", i, a, committed, logs)
		}
	}
	return ""
}

func lastEpoch(log []entry) int32 {
	if len(log) == 0 {
		return 0
	}
	return log[len(log)-1].epoch
}

// failureTrace describes the sequence of events that led to the failure.
func (x *explorer) failureTrace() string {
	var events []event
	for i := uint32(len(x.found) - 1); i > 0; i = x.found[i].parent {
		events = append(events, x.found[i].ev)
	}
	w := x.first
	var lines []string
	for _, ev := range slices.Backward(events) {
		if worlds := x.nextStates(w, ev); len(worlds) > 0 {
			w = worlds[ev.lost]
		}
		n := x.nodes[w.nodes[ev.node]]
		lines = append(lines, fmt.Sprintf("%s: now %v in epoch %d, log %v, synced to %d, high watermark %d",
			x.describeEvent(ev), n.state.role, n.state.Epoch(), x.logs.values[n.log], n.state.log.Flushed, n.state.hw))
	}
	return strings.Join(lines, "\n")
}

func (x *explorer) describeEvent(ev event) string {
	node := fmt.Sprintf("node %d ", ev.node)
	switch ev.kind {
	case timerFires:
		return node + [...]string{"ends its wait for an election", "gives up its leader", "misses its followers", "repeats that it leads"}[ev.arg]
	case syncEnds:
		return node + "has synced its log"
	case appends:
		return node + "appends a record"
	case changesVoters:
		return node + "changes the voters"
	case crashes:
		return node + "crashes and starts again"
	}
	if ev.kind == sendsAgain {
		return node + fmt.Sprintf("asks node %d again", ev.arg)
	}
	m := x.messages.values[ev.arg]
	what := fmt.Sprintf("%T%+v from node %d", m.request, m.request, m.from)
	if m.response != nil {
		what = fmt.Sprintf("%T%+v from node %d", m.response, m.response, m.to)
	}
	return node + "gets " + what
}
