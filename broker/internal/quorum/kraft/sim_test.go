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
)

var simSeeds = flag.Int("kraft.seeds", 50, "how many clusters to simulate")

// TestSimulation runs clusters of 1 to 5 voters and up to 2 observers whose network
// loses, delays and doubles requests, or lets them pass in one direction only; whose nodes
// crash, lose what is not synced, and pause. At any time, what was committed must stay, and
// an epoch must have one leader at most. Within a bounded time, a majority whose nodes reach
// each other must commit records, whatever the other nodes do; and after the network has
// healed, all nodes must follow one leader.
//
// A failure names its seed. The same seed runs the same way.
func TestSimulation(t *testing.T) {
	var total simStats
	for seed := range *simSeeds {
		c := newSimCluster(uint64(seed))
		c.chaos(30 * time.Second)
		c.split()
		c.heal()
		c.settle()
		if c.failure != "" {
			t.Fatalf("seed %d, after %v: %s", seed, c.now.Sub(epoch0), c.failure)
		}
		total.add(c.stats)
	}
	t.Logf("%+v", total)
	if *simSeeds >= 50 && (total.Elections == 0 || total.Crashes == 0 || total.LostTails == 0 || total.Cuts == 0 ||
		total.Snapshots == 0 || total.Appended == 0) {
		t.Errorf("something never happened: %+v", total)
	}
}

// simStats count what happened, so that a test cannot pass because nothing did.
type simStats struct {
	Steps, Elections, Appended, Crashes, LostTails, Cuts, Snapshots int
	// SlowestMajority is the longest time until a connected majority committed records, and
	// Slowest the longest time until all nodes of a healed cluster had the same.
	SlowestMajority, Slowest time.Duration
}

func (s *simStats) add(o simStats) {
	s.Steps += o.Steps
	s.Elections += o.Elections
	s.Appended += o.Appended
	s.Crashes += o.Crashes
	s.LostTails += o.LostTails
	s.Cuts += o.Cuts
	s.Snapshots += o.Snapshots
	s.Slowest = max(s.Slowest, o.Slowest)
	s.SlowestMajority = max(s.SlowestMajority, o.SlowestMajority)
}

type simCluster struct {
	rand      *rand.Rand
	now       time.Time
	queue     simQueue
	order     int // Of the newest event.
	voters    int
	nodes     []*simNode
	links     [][]simLink // By sender and receiver of a request.
	committed []entry
	leaders   map[int32]int
	values    uint32
	stats     simStats
	failure   string
}

// simLink is how requests, with their responses, get from one node to another.
type simLink struct {
	cut           bool
	loss, doubled float64
	delay         time.Duration // At most.
}

// simNode is a node with its disk. The log has all records from the first on; those below
// the state's log start are only in snapshots.
type simNode struct {
	id       int
	life     int // Rises with each crash.
	down     bool
	state    *StateMachine
	election ElectionState
	log      []entry
	oldest   SnapshotID
	newest   SnapshotID
	pausedTo time.Time
	wake     time.Time // When the next Tick is queued.
	tickets  map[RequestID]func(Response, []entry)
	ticket   RequestID
}

// simEvent is something that happens at a time.
type simEvent struct {
	at    time.Time
	order int
	node  int // -1: the cluster's.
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
		c.start(n)
	}
	return c
}

func (c *simCluster) fail(format string, args ...any) {
	if c.failure == "" {
		c.failure = fmt.Sprintf(format, args...)
	}
}

// after queues something that happens at a node, unless it has crashed until then.
func (c *simCluster) after(d time.Duration, n *simNode, do func()) {
	c.order++
	e := simEvent{at: c.now.Add(d), order: c.order, node: -1, do: do}
	if n != nil {
		e.node, e.life = n.id, n.life
	}
	heap.Push(&c.queue, e)
}

// run lets time pass.
func (c *simCluster) run(d time.Duration) {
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

// start starts a node with what is on its disk.
func (c *simCluster) start(n *simNode) {
	n.down = false
	n.tickets, n.wake = map[RequestID]func(Response, []entry){}, time.Time{}
	if int64(len(n.log)) < n.newest.End {
		// The log lost its end, but a snapshot has it.
		n.log, n.oldest = c.committed[:n.newest.End], n.newest
	}
	log := logOf(n.log)
	log.Oldest, log.Newest, log.Start = n.oldest, n.newest, n.oldest.End
	log.pruneHistoryBeforeLogStart()
	var eff Effects
	n.state, eff = New(c.now, c.rand, testConfig(n.id, c.voters), PersistedState{n.election, log})
	c.carryOut(n, eff, nil)
}

func (c *simCluster) step(n *simNode, ev Event, entries []entry) {
	if c.stats.Steps++; c.stats.Steps > 1_000_000 {
		c.fail("the nodes are busy without end: node %d is %v, its event %T %+v", n.id, n.state.Role(), ev, ev)
	}
	c.carryOut(n, n.state.Step(c.now, c.rand, ev), entries)
}

// carryOut does what a step asks for, in the order of Effects. entries are the records of
// the response that the step got.
func (c *simCluster) carryOut(n *simNode, eff Effects, entries []entry) {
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
		c.stats.Cuts++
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
		c.after(c.upTo(30*time.Millisecond), n, func() { c.step(n, LogSynced{}, nil) })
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
	c.check(n)
	if due := s.NextDeadline(); !due.IsZero() && (n.wake.IsZero() || due.Before(n.wake)) {
		n.wake = due
		c.after(max(due.Sub(c.now), 0), n, func() {
			if n.wake.Equal(due) {
				n.wake = time.Time{}
			}
			c.step(n, Tick{}, nil)
		})
	}
}

func (c *simCluster) upTo(d time.Duration) time.Duration {
	return time.Duration(c.rand.Int64N(int64(d) + 1))
}

// append writes a record at the end of a leader's log.
func (c *simCluster) append(n *simNode) {
	c.values++
	n.log = append(slices.Clip(n.log), entry{epoch: n.state.Epoch(), value: c.values})
}

// send takes a request to another node, and the response back.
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
			f.Batches = batchesOf(s.Request.(*FetchRequest).Offset, entries)
		}
		c.step(n, OutboundRequestCompleted{ID: s.ID, Response: resp}, entries)
	}
	c.after(2*time.Second, n, func() { answer(nil, nil) })
	copies := 1
	if c.rand.Float64() < link.doubled {
		copies = 2
	}
	for range copies {
		if link.cut || c.rand.Float64() < link.loss {
			if c.rand.IntN(2) == 0 { // The connection is refused, rather than silent.
				c.after(time.Millisecond, n, func() { answer(nil, nil) })
			}
			continue
		}
		c.after(c.upTo(link.delay), nil, func() {
			if to.down {
				return
			}
			c.after(0, to, func() {
				c.receive(to, s.Request, func(resp Response, entries []entry) {
					if !c.links[n.id][to.id].cut {
						c.after(c.upTo(link.delay), n, func() { answer(resp, entries) })
					}
				})
			})
		})
	}
}

// receive passes a request to a node, and takes its response.
func (c *simCluster) receive(n *simNode, r Request, answer func(Response, []entry)) {
	n.ticket++
	n.tickets[n.ticket] = func(resp Response, entries []entry) {
		if f, ok := resp.(*FetchSnapshotResponse); ok && f.Err == nil {
			// Snapshots have three bytes, which travel one by one.
			f.Size, f.Bytes = 3, 1
			if f.Snapshot != n.newest {
				f.Err = kerr.SnapshotNotFound
			}
		}
		answer(resp, entries)
	}
	c.step(n, RequestReceived{n.ticket, r}, nil)
}

// check compares a node with what is known to be committed.
func (c *simCluster) check(n *simNode) {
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

// crash restarts a node, which may lose what is not synced.
func (c *simCluster) crash(n *simNode) {
	c.stats.Crashes++
	if flushed := n.state.log.Flushed; c.rand.IntN(2) == 0 && flushed < int64(len(n.log)) {
		c.stats.LostTails++
		n.log = n.log[:flushed+c.rand.Int64N(int64(len(n.log))-flushed)]
	}
	n.life++
	n.down, n.pausedTo = true, time.Time{}
	c.after(c.upTo(5*time.Second), n, func() { c.start(n) })
}

// chaos lets things go wrong for a while.
func (c *simCluster) chaos(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end) && c.failure == ""; c.run(c.upTo(500 * time.Millisecond)) {
		n := c.nodes[c.rand.IntN(len(c.nodes))]
		switch c.rand.IntN(12) {
		case 0:
			for i := range c.links {
				for j := range c.links[i] {
					c.links[i][j] = simLink{
						cut: c.rand.IntN(4) == 0, loss: c.rand.Float64() * 0.2, doubled: c.rand.Float64() * 0.2,
						delay: c.upTo(300 * time.Millisecond),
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
			n.pausedTo = c.now.Add(c.upTo(5 * time.Second))
		case 4:
			c.snapshot(n)
		case 5:
			if c.leads(n) && c.rand.IntN(4) == 0 {
				c.step(n, ResignRequested{n.state.Epoch()}, nil)
			}
		default:
			c.write()
		}
	}
}

// write appends records at all nodes that lead.
func (c *simCluster) write() {
	for _, n := range c.nodes {
		if !c.leads(n) {
			continue
		}
		end := n.state.LogEndOffset()
		for range 1 + c.rand.IntN(3) {
			c.append(n)
			c.stats.Appended++
		}
		c.step(n, BatchesAppended{batchesOf(end, n.log[end:])}, nil)
	}
}

// leads says whether a node takes records now.
func (c *simCluster) leads(n *simNode) bool {
	return !n.down && !c.now.Before(n.pausedTo) && n.state.Role() == Leader
}

// snapshot lets a node write a snapshot, and maybe forget the records that it contains.
func (c *simCluster) snapshot(n *simNode) {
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

// split leaves a majority of the voters connected. The other links are cut by chance, many
// in one direction only. The majority must get to commit records, and go on doing so.
func (c *simCluster) split() {
	c.heal()
	c.run(5 * time.Second) // Until all nodes are up.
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
		c.write()
		c.run(time.Second)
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
		fmt.Fprintf(&b, "\nnode %d is %v in epoch %d of leader %d, ends at %d, high watermark %d; cannot ask", n.id, n.state.Role(), n.state.Epoch(), n.state.Leader().ID,
			n.state.LogEndOffset(), n.state.HighWatermark())
		for j, l := range c.links[i] {
			if l.cut {
				fmt.Fprintf(&b, " %d", j)
			}
		}
	}
	return b.String()
}

// heal ends all faults.
func (c *simCluster) heal() {
	for i := range c.links {
		clear(c.links[i])
	}
	for _, n := range c.nodes {
		n.pausedTo = c.now
	}
}

// settle waits until all nodes follow one leader and have its records.
func (c *simCluster) settle() {
	const limit = 30 * time.Second
	began := c.now
	for c.failure == "" && !c.settled() {
		if c.now.Sub(began) > limit {
			c.fail("the cluster has not settled in %v: %s", limit, c.describe())
		}
		c.run(100 * time.Millisecond)
		c.write()
		c.run(900 * time.Millisecond)
	}
	c.stats.Slowest = c.now.Sub(began)
}

func (c *simCluster) settled() bool {
	first := c.nodes[0].state
	for _, n := range c.nodes {
		s := n.state
		if s.Leader().ID < 0 || s.Epoch() != first.Epoch() || s.LogEndOffset() != first.LogEndOffset() || s.HighWatermark() != s.LogEndOffset() {
			return false
		}
	}
	return c.nodes[first.Leader().ID].state.Role() == Leader
}

// TestFirstElection starts new clusters. Their voters must elect a leader long before an
// election timeout has passed, even if several of them stand for election at once.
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
			c.run(time.Millisecond)
		}
		took := c.now.Sub(epoch0)
		if slowest = max(slowest, took); c.failure != "" || took > 600*time.Millisecond {
			t.Fatalf("seed %d: %d voters elected a leader after %v: %s", seed, c.voters, took, c.failure)
		}
	}
	t.Logf("the slowest took %v", slowest)
}
