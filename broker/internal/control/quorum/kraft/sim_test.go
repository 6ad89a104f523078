package kraft

import (
	"container/heap"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

var simSeeds = flag.Int("kraft.seeds", 50, "how many clusters to simulate")

// TestSimulation runs clusters of 1 to 5 voters and up to 2 observers. The network drops, delays and
// duplicates requests, or passes them in one direction only. Nodes pause, crash and lose unsynced
// records, and disks lose synced ones (simcorruption_test.go). The test checks that:
//   - Committed records are never lost, and an epoch has at most one leader.
//   - A connected majority commits records within a bounded time, whatever the other nodes do.
//   - After the network is repaired, all nodes follow one leader.
//
// A failure names its seed. Runs with the same seed are identical.
func TestSimulation(t *testing.T) {
	slow.Test(t)
	var total simStats
	for seed := range *simSeeds {
		c := newSimCluster(uint64(seed))
		c.injectFaults(30 * time.Second)
		c.checkMajorityCommits()
		c.heal()
		c.waitForConvergence()
		if c.failure != "" {
			t.Fatalf("seed %d, after %v: %s", seed, c.now.Sub(epoch0), c.failure)
		}
		total.add(c.stats)
	}
	t.Logf("%+v", total)
	if *simSeeds >= 50 && (total.Elections == 0 || total.Crashes == 0 || total.LostTails == 0 || total.Truncations == 0 ||
		total.Snapshots == 0 || total.Appended == 0 || total.SecondCorruptions == 0 || total.Restored == 0) {
		t.Errorf("something never happened: %+v", total)
	}
}

// simStats counts the events of a simulation, so that the test can fail if a kind of event never
// happened.
type simStats struct {
	Steps, Elections, Appended, Crashes, LostTails, Truncations, Snapshots int
	// SecondCorruptions hit a voter while another lacks records. Restored counts records that came back without a leader.
	Corruptions, SecondCorruptions, Restored int
	// SlowestMajority is the longest time until a connected majority committed records. Slowest is
	// the longest time until all nodes had the leader's whole log after the faults ended.
	SlowestMajority, Slowest time.Duration
}

func (s *simStats) add(o simStats) {
	s.Steps += o.Steps
	s.Elections += o.Elections
	s.Appended += o.Appended
	s.Crashes += o.Crashes
	s.LostTails += o.LostTails
	s.Truncations += o.Truncations
	s.Corruptions += o.Corruptions
	s.SecondCorruptions += o.SecondCorruptions
	s.Restored += o.Restored
	s.Snapshots += o.Snapshots
	s.Slowest = max(s.Slowest, o.Slowest)
	s.SlowestMajority = max(s.SlowestMajority, o.SlowestMajority)
}

type simCluster struct {
	rand      *rand.Rand
	now       time.Time
	queue     simQueue
	order     int // The sequence number of the newest event.
	voters    int
	nodes     []*simNode
	links     [][]simLink // By sender and receiver of a request.
	committed []entry
	leaders   map[int32]int
	values    uint32
	stats     simStats
	failure   string
	lostAlone *simNode // It has lost records that no other voter may have.
}

// simLink describes the faults on the path of one node's requests to another node, and of their
// responses.
type simLink struct {
	cut           bool
	loss, doubled float64
	delay         time.Duration // The maximum delay.
}

// simNode is a simulated node with its disk. Its log keeps all records from offset 0, even those that
// a real node would have only in a snapshot.
type simNode struct {
	id       int
	life     int // Incremented at each crash.
	down     bool
	state    *StateMachine
	election ElectionState
	log      []entry
	oldest   SnapshotID
	newest   SnapshotID
	pausedTo time.Time
	slowTo   time.Time // Until then, syncs take seconds.
	wake     time.Time // The time of the next scheduled Tick.
	tickets  map[RequestID]func(Response, []entry)
	ticket   RequestID

	kept      []keptLog
	searching bool // See searchRecords.
}

// simEvent is an action that is scheduled for a simulated time.
type simEvent struct {
	at    time.Time
	order int
	node  int // -1 if the event belongs to no node.
	life  int
	do    func()
}

type simQueue []simEvent

func (q simQueue) Len() int { return len(q) }
func (q simQueue) Less(i, j int) bool {
	return q[i].at.Before(q[j].at) || q[i].at.Equal(q[j].at) && q[i].order < q[j].order
}
func (q simQueue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *simQueue) Push(e any)   { *q = append(*q, e.(simEvent)) }
func (q *simQueue) Pop() any {
	old := *q
	e := old[len(old)-1]
	*q = old[:len(old)-1]
	return e
}

func newSimCluster(seed uint64) *simCluster {
	c := &simCluster{rand: rand.New(rand.NewPCG(seed, 0)), now: epoch0, leaders: map[int32]int{}}
	c.voters = []int{3, 3, 3, 5, 1, 2, 4}[c.rand.IntN(7)]
	n := c.voters + c.rand.IntN(3)
	c.links = make([][]simLink, n)
	for i := range n {
		c.links[i] = make([]simLink, n)
		c.nodes = append(c.nodes, &simNode{id: i, election: NoElection})
	}
	for _, n := range c.nodes {
		c.startNode(n)
	}
	return c
}

func (c *simCluster) fail(format string, args ...any) {
	if c.failure == "" {
		c.failure = fmt.Sprintf(format, args...)
	}
}

// schedule schedules do to run after the duration d. If n is not nil, the action is dropped if that node
// crashes first.
func (c *simCluster) schedule(d time.Duration, n *simNode, do func()) {
	c.order++
	e := simEvent{at: c.now.Add(d), order: c.order, node: -1, do: do}
	if n != nil {
		e.node, e.life = n.id, n.life
	}
	heap.Push(&c.queue, e)
}

// runFor advances the simulated clock by d, and runs the events that become due.
func (c *simCluster) runFor(d time.Duration) {
	end := c.now.Add(d)
	for c.failure == "" && len(c.queue) > 0 && !c.queue[0].at.After(end) {
		e := heap.Pop(&c.queue).(simEvent)
		c.now = e.at
		if e.node >= 0 {
			n := c.nodes[e.node]
			if n.life != e.life {
				continue
			}
			if c.now.Before(n.pausedTo) {
				e.at = n.pausedTo
				heap.Push(&c.queue, e)
				continue
			}
		}
		e.do()
	}
	c.now = end
}

// startNode starts a node from the contents of its disk.
func (c *simCluster) startNode(n *simNode) {
	n.down, n.searching = false, false
	n.tickets, n.wake = map[RequestID]func(Response, []entry){}, time.Time{}
	if int64(len(n.log)) < n.newest.End {
		// The log has lost records that a snapshot contains, so the node starts from the snapshot.
		n.log, n.oldest = c.committed[:n.newest.End], n.newest
	}
	log := logSummaryOf(n.log)
	log.Oldest, log.Newest, log.Start = n.oldest, n.newest, n.oldest.End
	log.pruneHistoryBeforeLogStart()
	var eff Effects
	cfg := testConfig(n.id, c.voters)
	cfg.ElectionStagger = cfg.ElectionTimeout / 10
	n.state, eff = New(c.now, c.rand, cfg, PersistedState{Election: n.election, Log: log})
	c.applyEffects(n, eff, nil)
}

func (c *simCluster) step(n *simNode, ev Event, entries []entry) {
	if c.stats.Steps++; c.stats.Steps > 1_000_000 {
		c.fail("the nodes are busy without end: node %d is %v, its event %T %+v", n.id, n.state.Role(), ev, ev)
	}
	c.applyEffects(n, n.state.Step(c.now, c.rand, ev), entries)
}

// applyEffects applies the effects of a step in the order that Effects documents. entries are the records
// of the fetch response that caused the step, if any.
func (c *simCluster) applyEffects(n *simNode, eff Effects, entries []entry) {
	s := n.state
	if eff.Fatal != nil {
		c.fail("node %d: %v", n.id, eff.Fatal)
		return
	}
	if eff.Persist {
		n.election = s.ElectionState()
	}
	if eff.Truncate != nil {
		n.log = n.log[:*eff.Truncate]
		c.stats.Truncations++
	}
	if eff.EmptyLog {
		n.log, n.oldest = n.log[:n.newest.End], n.newest
	}
	if eff.AppendFound > 0 {
		n.log = append(slices.Clip(n.log), entries[:eff.AppendFound]...)
		c.stats.Restored += eff.AppendFound
	}
	if !n.searching {
		c.searchRecords(n)
	}
	if eff.AppendControl != nil {
		c.stats.Elections++
		if was, ok := c.leaders[s.Epoch()]; ok {
			c.fail("node %d was elected in epoch %d, which node %d has led already", n.id, s.Epoch(), was)
		}
		c.leaders[s.Epoch()] = n.id
		c.append(n)
	}
	if eff.AppendFetched {
		n.log = append(slices.Clip(n.log), entries...)
	}
	if id := eff.InstallSnapshot; id != nil {
		n.log, n.oldest, n.newest = c.committed[:id.End], *id, *id
		c.stats.Snapshots++
		defer c.step(n, SnapshotInstalled{}, nil)
	}
	if eff.Sync {
		longest := 30 * time.Millisecond
		if c.now.Before(n.slowTo) {
			longest = 4 * time.Second
		}
		c.schedule(c.randomDuration(longest), n, func() { c.step(n, LogSynced{}, nil) })
	}
	for _, send := range eff.Send {
		c.send(n, send)
	}
	for _, a := range eff.Answer {
		var read []entry
		if a.Read != (OffsetRange{}) {
			read = n.log[a.Read.From:min(a.Read.To, a.Read.From+1+c.rand.Int64N(4))]
		}
		answer := n.tickets[a.Ticket]
		if answer == nil {
			c.fail("node %d answers ticket %d, which does not wait", n.id, a.Ticket)
			return
		}
		delete(n.tickets, a.Ticket)
		answer(a.Response, read)
	}
	c.checkLog(n)
	if due := s.NextDeadline(); !due.IsZero() && (n.wake.IsZero() || due.Before(n.wake)) {
		n.wake = due
		c.schedule(max(due.Sub(c.now), 0), n, func() {
			if n.wake.Equal(due) {
				n.wake = time.Time{}
			}
			c.step(n, Tick{}, nil)
		})
	}
}

func (c *simCluster) randomDuration(d time.Duration) time.Duration {
	return time.Duration(c.rand.Int64N(int64(d) + 1))
}

// append writes a record at the end of a leader's log.
func (c *simCluster) append(n *simNode) {
	c.values++
	n.log = append(slices.Clip(n.log), entry{epoch: n.state.Epoch(), value: c.values})
}

// send schedules the delivery of a request to another node, and of its response, with the faults of
// their link.
func (c *simCluster) send(n *simNode, s OutboundRequest) {
	to := c.nodes[s.To.ID]
	link := c.links[n.id][to.id]
	answered, life := false, n.life
	answer := func(resp Response, entries []entry) {
		if answered || n.life != life {
			return // The request has timed out, its other copy was answered, or the node has crashed.
		}
		answered = true
		if f, ok := resp.(*FetchResponse); ok && len(entries) > 0 {
			f.Batches = batchSummariesOf(s.Request.(*FetchRequest).Offset, entries)
		}
		c.step(n, OutboundRequestCompleted{ID: s.ID, Response: resp}, entries)
	}
	c.schedule(2*time.Second, n, func() { answer(nil, nil) })
	copies := 1
	if c.rand.Float64() < link.doubled {
		copies = 2
	}
	for range copies {
		if link.cut || c.rand.Float64() < link.loss {
			if c.rand.IntN(2) == 0 { // The request fails quickly instead of timing out.
				c.schedule(time.Millisecond, n, func() { answer(nil, nil) })
			}
			continue
		}
		c.schedule(c.randomDuration(link.delay), nil, func() {
			if to.down {
				return
			}
			c.schedule(0, to, func() {
				c.receive(to, s.Request, func(resp Response, entries []entry) {
					if !c.links[n.id][to.id].cut {
						c.schedule(c.randomDuration(link.delay), n, func() { answer(resp, entries) })
					}
				})
			})
		})
	}
}

// receive passes a request to a node. It arranges for the callback to get the node's response.
func (c *simCluster) receive(n *simNode, r Request, answer func(Response, []entry)) {
	n.ticket++
	n.tickets[n.ticket] = func(resp Response, entries []entry) {
		if f, ok := resp.(*FetchSnapshotResponse); ok && f.Err == nil {
			// A simulated snapshot has three bytes, and each response carries one of them.
			f.Size, f.Bytes = 3, 1
			if f.Snapshot != n.newest {
				f.Err = kerr.SnapshotNotFound
			}
		}
		answer(resp, entries)
	}
	c.step(n, RequestReceived{n.ticket, r}, nil)
}

// checkLog verifies that a node's log agrees with the committed records, and extends c.committed to the
// node's high watermark.
func (c *simCluster) checkLog(n *simNode) {
	if int64(len(n.log)) != n.state.LogEndOffset() && n.state.follower.installing == nil {
		c.fail("node %d has %d records, its state says %d", n.id, len(n.log), n.state.LogEndOffset())
		return
	}
	hw := int(max(n.state.HighWatermark(), 0))
	if common := min(hw, len(c.committed)); !slices.Equal(n.log[:common], c.committed[:common]) {
		c.fail("node %d has other records than those that were committed, below its high watermark %d", n.id, hw)
	}
	if hw > len(c.committed) {
		c.committed = slices.Clone(n.log[:hw])
	}
}

// crash stops a node and schedules its restart. The node may lose unsynced records.
func (c *simCluster) crash(n *simNode) {
	c.stats.Crashes++
	if flushed := n.state.log.Flushed; c.rand.IntN(2) == 0 && flushed < int64(len(n.log)) {
		c.stats.LostTails++
		n.log = n.log[:flushed+c.rand.Int64N(int64(len(n.log))-flushed)]
	}
	n.life++
	n.down, n.pausedTo = true, time.Time{}
	c.schedule(c.randomDuration(5*time.Second), n, func() { c.startNode(n) })
}

// injectFaults injects random faults, writes and snapshots for the duration d.
func (c *simCluster) injectFaults(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end) && c.failure == ""; c.runFor(c.randomDuration(500 * time.Millisecond)) {
		n := c.nodes[c.rand.IntN(len(c.nodes))]
		c.checkNoUnfitCandidate()
		switch c.rand.IntN(15) {
		case 7, 8:
			c.corrupt(n)
		case 0:
			for i := range c.links {
				for j := range c.links[i] {
					c.links[i][j] = simLink{
						cut: c.rand.IntN(4) == 0, loss: c.rand.Float64() * 0.2, doubled: c.rand.Float64() * 0.2,
						delay: c.randomDuration(300 * time.Millisecond),
					}
				}
			}
		case 1:
			for i := range c.links {
				clear(c.links[i])
			}
		case 2:
			if !n.down {
				c.crash(n)
			}
		case 3:
			n.pausedTo = c.now.Add(c.randomDuration(5 * time.Second))
		case 4:
			c.takeSnapshot(n)
		case 6:
			n.slowTo = c.now.Add(c.randomDuration(5 * time.Second))
		case 5:
			if c.isActiveLeader(n) && c.rand.IntN(4) == 0 {
				c.step(n, ResignRequested{n.state.Epoch()}, nil)
			}
		default:
			c.appendAtLeaders()
		}
	}
}

// appendAtLeaders appends records at every node that considers itself the leader.
func (c *simCluster) appendAtLeaders() {
	for _, n := range c.nodes {
		if !c.isActiveLeader(n) {
			continue
		}
		end := n.state.LogEndOffset()
		for range 1 + c.rand.IntN(3) {
			c.append(n)
			c.stats.Appended++
		}
		c.step(n, BatchesAppended{batchSummariesOf(end, n.log[end:])}, nil)
	}
}

// isActiveLeader reports whether a node is a leader that is neither down nor paused.
func (c *simCluster) isActiveLeader(n *simNode) bool {
	return !n.down && !c.now.Before(n.pausedTo) && n.state.Role() == Leader
}

// takeSnapshot makes a node take a snapshot at its high watermark. In half of the cases, the node also
// deletes the log before the snapshot.
func (c *simCluster) takeSnapshot(n *simNode) {
	hw := n.state.HighWatermark()
	if n.down || hw <= n.newest.End || n.state.follower.installing != nil {
		return
	}
	n.newest = SnapshotID{hw, n.log[hw-1].epoch}
	if c.rand.IntN(2) == 0 {
		n.oldest = n.newest
	}
	c.step(n, SnapshotsChanged{Newest: n.newest, Oldest: n.oldest}, nil)
}

// checkMajorityCommits keeps a majority of the voters connected, and cuts the links of the other voters at random,
// often in one direction only. It checks that the majority starts to commit records and keeps
// committing.
func (c *simCluster) checkMajorityCommits() {
	c.heal()
	c.runFor(5 * time.Second) // Wait until all crashed nodes have restarted.
	c.waitForRepairs()
	outside := c.rand.Perm(c.voters)[c.voters/2+1:]
	for i := range c.links {
		for j := range c.links[i] {
			c.links[i][j].cut = (slices.Contains(outside, i) || slices.Contains(outside, j)) && c.rand.IntN(2) == 0
		}
	}
	const limit, steady = 30 * time.Second, 10
	began := c.now
	for good := 0; c.failure == "" && good < steady; {
		was := len(c.committed)
		c.appendAtLeaders()
		c.runFor(time.Second)
		if good++; len(c.committed) == was {
			good = 0
			c.stats.SlowestMajority = c.now.Sub(began)
		}
		if c.now.Sub(began) > limit+steady*time.Second {
			c.fail("the majority without %v does not commit records for more than a moment: %s", outside, c.describe())
		}
	}
}

func (c *simCluster) describe() string {
	var b strings.Builder
	for i, n := range c.nodes {
		fmt.Fprintf(&b, "\nnode %d is %v in epoch %d of leader %d, ends at %d, high watermark %d, has lost %v; cannot ask", n.id, n.state.Role(), n.state.Epoch(), n.state.Leader().ID,
			n.state.LogEndOffset(), n.state.HighWatermark(), n.election.Lost)
		for j, l := range c.links[i] {
			if l.cut {
				fmt.Fprintf(&b, " %d", j)
			}
		}
	}
	return b.String()
}

// heal repairs all links and resumes all paused nodes.
func (c *simCluster) heal() {
	for i := range c.links {
		clear(c.links[i])
	}
	for _, n := range c.nodes {
		n.pausedTo, n.slowTo = c.now, c.now
	}
}

// waitForConvergence waits until all nodes follow one leader and have its records.
func (c *simCluster) waitForConvergence() {
	const limit = 30 * time.Second
	began := c.now
	for c.failure == "" && !c.hasConverged() {
		if c.now.Sub(began) > limit {
			c.fail("the cluster has not settled in %v: %s", limit, c.describe())
		}
		c.runFor(100 * time.Millisecond)
		c.appendAtLeaders()
		c.runFor(900 * time.Millisecond)
	}
	c.stats.Slowest = c.now.Sub(began)
}

func (c *simCluster) hasConverged() bool {
	first := c.nodes[0].state
	for _, n := range c.nodes {
		s := n.state
		if s.Leader().ID < 0 || s.Epoch() != first.Epoch() || s.LogEndOffset() != first.LogEndOffset() || s.HighWatermark() != s.LogEndOffset() {
			return false
		}
	}
	return c.nodes[first.Leader().ID].state.Role() == Leader
}

// TestFirstElection checks that the voters of a new cluster elect a leader well within one election
// timeout, even if several of them become candidates at the same time.
func TestFirstElection(t *testing.T) {
	var slowest time.Duration
	for seed := range uint64(200) {
		c := newSimCluster(seed)
		for i := range c.links {
			for j := range c.links[i] {
				c.links[i][j].delay = 5 * time.Millisecond
			}
		}
		for c.failure == "" && c.stats.Elections == 0 {
			c.runFor(time.Millisecond)
		}
		took := c.now.Sub(epoch0)
		if slowest = max(slowest, took); c.failure != "" || took > 600*time.Millisecond {
			t.Fatalf("seed %d: %d voters elected a leader after %v: %s", seed, c.voters, took, c.failure)
		}
	}
	t.Logf("the slowest took %v", slowest)
}

// newSettledCluster returns a cluster with a fast network and its leader.
func newSettledCluster(seed uint64) (*simCluster, *simNode) {
	c := newSimCluster(seed)
	for i := range c.links {
		for j := range c.links[i] {
			c.links[i][j].delay = time.Millisecond
		}
	}
	c.waitForConvergence()
	return c, c.nodes[c.nodes[0].state.Leader().ID]
}

func TestSlowSyncsCauseNoElection(t *testing.T) {
	for seed := range uint64(30) {
		c, leader := newSettledCluster(seed)
		epoch, committed := leader.state.Epoch(), len(c.committed)
		for _, n := range c.nodes {
			n.slowTo = c.now.Add(time.Hour)
		}
		for range 30 {
			c.appendAtLeaders()
			c.runFor(time.Second)
		}
		if c.failure != "" || leader.state.Role() != Leader || leader.state.Epoch() != epoch || len(c.committed) == committed {
			t.Fatalf("seed %d: epoch %d has not lasted, or has committed nothing: %s %s", seed, epoch, c.failure, c.describe())
		}
	}
}

// TestFrozenLeaderIsReplacedInOneRound freezes a leader, in half of the cases while it sends new records.
// No vote may be split, and no voter may wait for its election timeout.
func TestFrozenLeaderIsReplacedInOneRound(t *testing.T) {
	const runs = 300
	late := 0
	for seed := range uint64(runs) {
		c, leader := newSettledCluster(seed)
		if c.voters != 3 {
			continue
		}
		c.appendAtLeaders()
		c.runFor(c.randomDuration([]time.Duration{30 * time.Millisecond, time.Second}[seed%2]))
		c.appendAtLeaders()
		leader.pausedTo = c.now.Add(time.Hour)
		elections := c.stats.Elections
		c.runFor(2300 * time.Millisecond)
		if c.stats.Elections == elections {
			late++
		}
	}
	if late > runs/100 { // The timers can still meet by chance.
		t.Errorf("%d elections took more than 300 ms after the fetch timeout", late)
	}
}
