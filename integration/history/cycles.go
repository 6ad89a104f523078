package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"gonum.org/v1/gonum/graph/simple"
	"gonum.org/v1/gonum/graph/topo"
)

// checkDependencyCycles reports two kinds of cycles between operations:
//
//   - "G1c": each operation in the cycle reads a record that the previous operation wrote.
//   - "G1c-realtime": each operation reads such a record, or begins after the previous one ended.
//
// It ignores the order between writes, because Kafka lets the writes of different producers
// interleave.
func (c *anomalyChecker) checkDependencyCycles() {
	reads := simple.NewDirectedGraph()
	for n := range c.ops {
		reads.AddNode(simple.Node(n))
	}
	number := make(map[*ClientOperation]int64, len(c.ops))
	for n, op := range c.ops {
		number[op] = int64(n)
	}
	for n, op := range c.ops {
		for _, r := range op.Polls {
			if w := c.writer[r.Value]; w != nil && w != op { // checkReadCommittedIsolation reports reads of an operation's own records.
				reads.SetEdge(simple.Edge{F: simple.Node(number[w]), T: simple.Node(n)})
			}
		}
	}
	if c.reportCycles("G1c", reads) {
		return
	}
	c.addRealTimeOrderEdges(reads)
	c.reportCycles("G1c-realtime", reads)
}

// reportCycles reports each group of operations that depend on each other in a cycle.
func (c *anomalyChecker) reportCycles(name string, g *simple.DirectedGraph) bool {
	found := false
	for _, component := range topo.TarjanSCC(g) {
		if len(component) < 2 {
			continue
		}
		var text []string
		for _, node := range component {
			if n := node.ID(); n < int64(len(c.ops)) {
				op := c.ops[n]
				text = append(text, fmt.Sprintf("process %d from %v to %v", op.Process, op.Begin, op.End))
			}
		}
		slices.Sort(text)
		c.addAnomaly(name, "each read from another: %s", strings.Join(text, "; "))
		found = true
	}
	return found
}

// addRealTimeOrderEdges adds to the graph a path from each operation to all operations that began after it
// ended. The paths go through a chain of extra nodes, which represent points in time. This needs
// fewer edges than one edge for each pair of operations.
func (c *anomalyChecker) addRealTimeOrderEdges(g *simple.DirectedGraph) {
	type moment struct {
		at    time.Duration
		begin bool
		op    int
	}
	var moments []moment
	for n, op := range c.ops {
		moments = append(moments, moment{op.Begin, true, n}, moment{op.End, false, n})
	}
	slices.SortFunc(moments, func(a, b moment) int {
		if a.at == b.at && a.begin != b.begin { // An end and a begin at the same time count as concurrent.
			if a.begin {
				return -1
			}
			return 1
		}
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.op, b.op))
	})
	barrier := int64(len(c.ops))
	g.AddNode(simple.Node(barrier))
	for _, m := range moments {
		op := simple.Node(m.op)
		if m.begin {
			g.SetEdge(simple.Edge{F: simple.Node(barrier), T: op})
			continue
		}
		next := barrier + 1
		g.AddNode(simple.Node(next))
		g.SetEdge(simple.Edge{F: simple.Node(barrier), T: simple.Node(next)})
		g.SetEdge(simple.Edge{F: op, T: simple.Node(next)})
		barrier = next
	}
}
