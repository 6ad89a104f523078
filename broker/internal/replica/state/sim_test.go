package state

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// op is one operation of a simulated run. A run is a list of operations, so that a failing run can be
// shortened and saved.
type op struct {
	Kind opKind
	Who  int // Selects a broker, or one of the messages in transit.
	N    int // An amount or a random choice, depending on Kind.
}

type opKind int

const (
	opProduce   opKind = iota // The broker appends a record if it believes that it is the leader.
	opAsk                     // The broker sends a fetch request.
	opServe                   // A fetch request arrives, possibly late or for a second time.
	opTake                    // A fetch response arrives.
	opDrop                    // A fetch response is lost.
	opTime                    // N tenths of a second pass.
	opPublish                 // The broker receives the controller's metadata.
	opSettle                  // The controller answers the broker's ISR proposal.
	opForgetISR               // The broker's ISR proposal gets no response.
	opKill                    // The broker is killed, and loses no written records.
	opPower                   // The broker loses power, and with it unflushed records.
	opStart                   // The broker restarts.
	opElect                   // The controller makes the broker the leader.
	opDelete                  // The broker handles a DeleteRecords request.
	opBounds                  // The broker receives the leader's log start and end offsets.
	opSave                    // The broker checkpoints its high watermark.
	opKinds
)

// weights is the relative frequency of each kind of operation. Faults are rare, because otherwise no
// record would ever be committed.
var weights = [opKinds]int{
	opProduce: 16, opAsk: 40, opServe: 40, opTake: 40, opDrop: 1, opTime: 8, opPublish: 40,
	opSettle: 20, opForgetISR: 1, opKill: 2, opPower: 1, opStart: 16, opElect: 2, opDelete: 1, opBounds: 8, opSave: 3,
}

// bag contains each kind of operation as many times as its weight, for weighted random choice.
var bag = func() (bag []opKind) {
	for k, w := range weights {
		for range w {
			bag = append(bag, opKind(k))
		}
	}
	return bag
}()

// simulation runs operations on three replicas, and checks the invariants of replication after each
// operation.
type simulation struct {
	*cluster
	asks    []fetchRequestMsg
	answers []fetchResponseMsg
	corrupt int32              // The broker that lost records and has not rejoined the ISR, or 0.
	exposed map[int64]record   // Records that were ever below a high watermark.
	top     map[[2]int32]int64 // High watermark by broker epoch and leader epoch.
	starts  map[int32]int64
	values  int
}

func newSimulation(flushedOnly bool) *simulation {
	cfg := Config{MinISR: 2, LagTime: 10 * time.Second, Backoff: 500 * time.Millisecond, FlushedOnly: flushedOnly}
	s := &simulation{
		cluster: newCluster(3, cfg),
		exposed: map[int64]record{}, top: map[[2]int32]int64{}, starts: map[int32]int64{},
	}
	s.batch = 3
	s.elect(1)
	s.publishMetadata()
	return s
}

func (s *simulation) runOp(o op) error {
	m := s.members[o.Who%3]
	up := m.state != nil
	switch {
	case o.Kind == opTime:
		s.now = s.now.Add(time.Duration(o.N) * 100 * time.Millisecond)
		if up && o.N%8 == 1 {
			s.applyEvent(m, LossNoticed{})
		}
		for _, m := range s.members {
			if m.state != nil {
				s.applyEvent(m, ISRCheckTick{})
			}
		}
	case o.Kind == opServe && len(s.asks) > 0:
		i := o.Who % len(s.asks)
		q := s.asks[i]
		if o.N%8 != 0 { // Otherwise the request stays queued and arrives a second time.
			s.asks = slices.Delete(s.asks, i, i+1)
		}
		s.answers = append(s.answers, s.serveFetch(q))
	case o.Kind == opTake && len(s.answers) > 0:
		i := o.Who % len(s.answers)
		r := s.answers[i]
		s.answers = slices.Delete(s.answers, i, i+1)
		s.deliverFetchResponse(r)
	case o.Kind == opDrop && len(s.answers) > 0:
		s.answers = s.answers[1:]
	case o.Kind == opStart && !up:
		s.restartBroker(m, o.N)
	case !up:
	case o.Kind == opProduce:
		s.values++
		_ = s.produce(m, fmt.Sprint("v", s.values), o.N%3 != 0)
	case o.Kind == opAsk:
		if q, ok := s.nextFetchRequest(m); ok && len(s.asks) < 20 {
			s.asks = append(s.asks, q)
		}
	case o.Kind == opPublish:
		s.applyEvent(m, s.brokers)
		s.applyEvent(m, s.part)
	case o.Kind == opSettle && m.proposal != nil:
		before := len(s.part.ISR)
		if s.answerISRProposal(m) == Accepted {
			s.sometime[map[bool]string{true: "expand", false: "shrink"}[len(s.part.ISR) > before]]++
		}
		if slices.Contains(s.part.ISR, s.corrupt) {
			s.corrupt = 0
		}
	case o.Kind == opForgetISR && m.proposal != nil:
		id := m.proposal.ID
		m.proposal = nil
		s.applyEvent(m, AlterPartitionResponseReceived{Proposal: id, Verdict: Unanswered})
	case o.Kind == opKill:
		s.crashBroker(m, 0)
		if o.N%2 == 0 {
			s.fence(m)
		}
	case o.Kind == opPower:
		s.losePower(m, o.N)
	case o.Kind == opElect && slices.Contains(s.part.ISR, m.id):
		s.elect(m.id)
	case o.Kind == opDelete && m.state.Role() == Leader && m.view.LeaderEpoch == s.part.LeaderEpoch:
		if to := m.log.start + int64(o.N%4); to <= m.log.hw {
			m.log.advanceStart(max(to, m.log.start))
			s.applyEvent(m, LogStartAdvanced{Start: m.log.start})
		}
	case o.Kind == opBounds && m.asked:
		s.sendLeaderOffsets(m)
	case o.Kind == opSave:
		m.savedHW = m.log.hw
	}
	return s.checkInvariants()
}

// elect makes the given broker the leader. The leader epoch increases even if that broker is already
// the leader.
func (s *simulation) elect(id int32) {
	s.part.Leader = -2
	s.setLeaderAndISR(id, s.part.ISR)
}

// fence fences a broker and takes the leadership from it. It also removes the broker from the ISR,
// unless the broker is the last member.
func (s *simulation) fence(m *testBroker) {
	s.setRegistration(m.id, BrokerRegistration{Epoch: m.brokerEpoch, Fenced: true})
	isr := slices.Clone(s.part.ISR)
	if i := slices.Index(isr, m.id); i >= 0 && len(isr) > 1 {
		isr = slices.Delete(isr, i, i+1)
	}
	leader := s.part.Leader
	if leader == m.id {
		leader = -1
		for _, id := range isr {
			if !s.registration(id).Fenced {
				leader = id
				break
			}
		}
	}
	s.setLeaderAndISR(leader, isr)
}

// losePower crashes a broker, which loses up to lose unflushed records. Those records survive only if
// another replica has them. So nothing happens unless another ISR member is running and no replica is
// still recovering from a power loss.
func (s *simulation) losePower(m *testBroker, lose int) {
	others := slices.ContainsFunc(s.part.ISR, func(id int32) bool {
		return id != m.id && s.brokerByID(id).state != nil
	})
	if s.corrupt != 0 || !others {
		return
	}
	s.crashBroker(m, lose)
	s.fence(m)
	s.corrupt = m.id
	s.sometime["power loss"]++
}

func (s *simulation) restartBroker(m *testBroker, n int) {
	if s.part.Leader == m.id || n%2 == 0 && slices.Contains(s.part.ISR, m.id) {
		s.fence(m) // A restart ends the broker's old session with the controller.
	}
	s.startBroker(m)
	if s.part.Leader < 0 && slices.Contains(s.part.ISR, m.id) {
		s.elect(m.id)
	}
}

func (s *simulation) checkInvariants() error {
	for _, m := range s.members {
		if err := s.checkReplica(m); err != nil {
			return err
		}
		for _, o := range s.members[:m.id-1] {
			if err := checkLogsMatch(m, o); err != nil {
				return err
			}
		}
	}
	return s.checkLeader()
}

// checkReplica verifies that a record never changes once it was below a high watermark. It also
// verifies that the log start offset never decreases, and that the high watermark of a running broker
// never decreases within a leader epoch.
func (s *simulation) checkReplica(m *testBroker) error {
	if m.log.start > m.log.endOffset() || m.log.start < s.starts[m.id] {
		return fmt.Errorf("%s: log start %d was %d, end %d", m.name(), m.log.start, s.starts[m.id], m.log.endOffset())
	}
	s.starts[m.id] = m.log.start
	if m.state == nil {
		return nil
	}
	if m.log.hw != m.state.HighWatermark() || m.log.endOffset() != m.state.LogEndOffset() {
		return fmt.Errorf("%s: log %d %d, state %d %d", m.name(), m.log.hw, m.log.endOffset(), m.state.HighWatermark(), m.state.LogEndOffset())
	}
	if m.view != nil {
		key := [2]int32{int32(m.brokerEpoch), m.view.LeaderEpoch}
		if m.log.hw < s.top[key] {
			return fmt.Errorf("%s: high watermark fell from %d to %d in epoch %d", m.name(), s.top[key], m.log.hw, m.view.LeaderEpoch)
		}
		s.top[key] = m.log.hw
	}
	for o := m.log.start; o < m.log.hw; o++ {
		r := m.log.records[o-m.log.base]
		if was, ok := s.exposed[o]; ok && was != r {
			return fmt.Errorf("%s: offset %d is %v, was exposed as %v", m.name(), o, r, was)
		}
		s.exposed[o] = r
	}
	return nil
}

// checkLogsMatch verifies that two logs with the same leader epoch at an offset are equal up to that
// offset. Two leaders in one epoch would also break this rule.
func checkLogsMatch(a, b *testBroker) error {
	from := max(a.log.start, b.log.start)
	same := false
	for o := min(a.log.endOffset(), b.log.endOffset()) - 1; o >= from; o-- {
		x, y := a.log.records[o-a.log.base], b.log.records[o-b.log.base]
		same = same || x.epoch == y.epoch
		if same && x != y {
			return fmt.Errorf("%s has %v at %d, %s has %v, and they match above", a.name(), x, o, b.name(), y)
		}
	}
	return nil
}

// checkLeader verifies that the leader has every acknowledged record. It also verifies that each
// replica in the controller's ISR has all records below the leader's high watermark.
func (s *simulation) checkLeader() error {
	if s.part.Leader < 0 {
		return nil
	}
	l := s.brokerByID(s.part.Leader)
	for value, at := range s.acked {
		if at < l.log.start {
			continue
		}
		if at >= l.log.endOffset() || l.log.records[at-l.log.base].value != value {
			return fmt.Errorf("%s, leader of epoch %d, lacks %s, acknowledged at %d", l.name(), s.part.LeaderEpoch, value, at)
		}
	}
	if l.state == nil || l.view == nil || l.view.LeaderEpoch != s.part.LeaderEpoch {
		return nil
	}
	for _, id := range s.part.ISR {
		if m := s.brokerByID(id); m.log.endOffset() < l.log.hw {
			return fmt.Errorf("high watermark is %d, but %s in the ISR ends at %d", l.log.hw, m.name(), m.log.endOffset())
		}
	}
	return nil
}

// recoverAndCheck restarts all stopped brokers and lets them catch up. It returns an error unless all replicas
// end up in the ISR with the same log.
func (s *simulation) recoverAndCheck() error {
	s.asks, s.answers = nil, nil
	for range 3 { // The last ISR member may have to restart first.
		for _, m := range s.members {
			if m.state == nil {
				s.restartBroker(m, 1)
			}
		}
	}
	if s.part.Leader < 0 {
		return fmt.Errorf("no leader, isr %s", formatBrokerIDs(s.part.ISR))
	}
	for range 60 {
		s.now = s.now.Add(600 * time.Millisecond)
		s.publishMetadata()
		for _, m := range s.members {
			s.applyEvent(m, ISRCheckTick{})
			if m.proposal != nil {
				s.answerISRProposal(m)
			}
			s.fetchOnce(m)
			if err := s.checkInvariants(); err != nil {
				return err
			}
		}
	}
	l := s.brokerByID(s.part.Leader)
	if err := s.produce(l, "last", true); err != nil {
		return err
	}
	for range 4 {
		for _, m := range s.members {
			s.fetchOnce(m)
		}
	}
	if _, ok := s.acked["last"]; !ok || len(s.part.ISR) != 3 {
		return fmt.Errorf("after healing: isr %s, last acknowledged: %v", formatBrokerIDs(s.part.ISR), ok)
	}
	for _, m := range s.members {
		if m.log.endOffset() != l.log.endOffset() || m.log.hw != l.log.endOffset() || m.log.start < l.log.start {
			return fmt.Errorf("after healing %s is %v, %s is %v", l.name(), &l.log, m.name(), &m.log)
		}
	}
	return nil
}

func simulate(ops []op, flushedOnly bool) (*simulation, error) {
	s := newSimulation(flushedOnly)
	var lost string
	s.trace = func(format string, args ...any) {
		if line := fmt.Sprintf(format, args...); len(line) > 3 && line[3:] == "COMMITTED RECORDS LOST" {
			lost = line
		}
	}
	for i, o := range ops {
		if err := s.runOp(o); err != nil {
			return s, fmt.Errorf("op %d %+v: %w", i, o, err)
		}
		if lost != "" {
			return s, fmt.Errorf("op %d %+v: %s", i, o, lost)
		}
	}
	return s, s.recoverAndCheck()
}

// TestSimulation checks the invariants of replication while three replicas suffer random faults. The
// rapid library shortens a failing run and prints how to repeat it.
func TestSimulation(t *testing.T) {
	gen := rapid.Custom(func(t *rapid.T) op {
		return op{
			Kind: rapid.SampledFrom(bag).Draw(t, "kind"),
			Who:  rapid.IntRange(0, 11).Draw(t, "who"),
			N:    rapid.IntRange(0, 40).Draw(t, "n"),
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		ops := rapid.SliceOfN(gen, 1, 300).Draw(t, "ops")
		if _, err := simulate(ops, rapid.Bool().Draw(t, "flushed")); err != nil {
			t.Fatal(err)
		}
	})
}

// TestSimulationReaches checks the invariants in long runs with fixed seeds. It also checks that
// these runs reach the rare cases, such as truncation and power loss, because otherwise the
// simulation would prove little.
func TestSimulationReaches(t *testing.T) {
	slow.Test(t)
	seen := map[string]int{}
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 0))
		ops := make([]op, 2000)
		for i := range ops {
			ops[i] = op{bag[rng.IntN(len(bag))], rng.IntN(12), rng.IntN(41)}
		}
		s, err := simulate(ops, seed%2 == 1)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for k, n := range s.sometime {
			seen[k] += n
		}
		seen["acknowledged"] += len(s.acked)
	}
	for _, want := range []string{"acknowledged", "diverging", "truncate", "truncate fully", "bounds", "expand", "shrink", "power loss"} {
		if seen[want] == 0 {
			t.Errorf("never happened: %s", want)
		}
	}
	t.Log(seen)
}
