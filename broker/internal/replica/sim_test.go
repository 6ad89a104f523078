package replica_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file is like the simulation in package state, but it uses real logs. Three brokers replicate a
// partition during kills, power losses and elections, and every acknowledged record must survive. The
// simulation finds bugs in how the state machine, the log and the disk work together.

type simulation struct {
	*cluster
	rng     *rand.Rand
	ctl     *controller.ImageBuilder // The controller's metadata.
	down    [4]bool                  // Indexed by node id.
	values  int
	acked   map[int64]string // Acknowledged values, by offset.
	exposed map[int64]string // Values that were ever below a high watermark.
	waiting map[int64]string // Values appended in the leader epoch below, and not yet acknowledged.
	epoch   int32
	power   bool // If true, each kill is a power loss, and flush.messages is 1.
	kills   int
}

func newSimulation(t testing.TB, seed uint64, power bool) *simulation {
	s := &simulation{
		cluster: newCluster(t, 3), rng: rand.New(rand.NewPCG(seed, 5)), ctl: controller.NewImageBuilder("cluster", nil),
		acked: map[int64]string{}, exposed: map[int64]string{}, waiting: map[int64]string{}, power: power,
	}
	for _, h := range s.homes {
		cfg := defaultTopicConfig()
		cfg.MinISR = 2
		cfg.Log.SegmentBytes = 700
		if power {
			cfg.Log.FlushMessages = 1
		}
		h.cfg["t"] = cfg
	}
	s.createTopic()
	return s
}

// partitionMetadata returns the controller's current metadata of the partition.
func (s *simulation) partitionMetadata() *controller.Partition {
	for i := s.appliedOffset(); i < len(s.log); i++ {
		if err := s.ctl.Replay(coordinator.RecordMetadata{Offset: int64(i)}, s.log[i]); err != nil {
			s.t.Fatal(err)
		}
	}
	im, _ := s.ctl.Image(int64(len(s.log)), 1, 1)
	s.offset = int64(len(s.log))
	p, ok := im.Partition("t", 0)
	if !ok {
		s.t.Fatal("no partition")
	}
	return p
}

func (s *simulation) appliedOffset() int { return int(s.offset) }

// setLeaderAndISR commits a change of the leader and the ISR to the metadata log. No broker applies the change
// yet. Call it only after reading the controller's current metadata of the partition.
func (s *simulation) setLeaderAndISR(leader int32, isr []int32) {
	r := metadata.NewPartitionChangeRecord(id1, 0)
	r.Leader, r.ISR = leader, isr
	s.commitMetadataTo(nil, r)
}

func (s *simulation) applyMetadata(h *testBroker) {
	if !s.down[h.node] {
		if err := h.m.ApplyMetadataImage(h.buildImage(), h.topicConfig); err != nil {
			s.t.Fatal(err)
		}
	}
}

// killBroker kills a broker, and then the controller elects a new leader and shrinks the ISR if needed. If
// s.power is set, the broker may lose data that it has not synced.
func (s *simulation) killBroker(h *testBroker) {
	s.down[h.node] = true
	s.kills++
	h.asked = nil
	if err := h.m.CloseUncleanly(); err != nil {
		s.t.Fatal(err)
	}
	if s.power {
		modes := vfs.CrashModes()
		h.mem = h.mem.SimulateCrash(s.rng, modes[s.rng.IntN(len(modes))])
		h.fault = vfs.NewFaultFS(h.mem)
	}
	p := s.partitionMetadata()
	isr := slices.DeleteFunc(slices.Clone(p.ISR), func(id int32) bool { return id == h.node && len(p.ISR) > 1 })
	leader := metadata.LeaderAsBefore
	if p.Leader == h.node {
		leader = metadata.NoLeader
		for _, id := range isr {
			if !s.down[id] {
				leader = id
			}
		}
	}
	s.setLeaderAndISR(leader, isr)
}

// restartBroker restarts a broker. The broker becomes the leader if it is in the ISR and the partition has
// no leader.
func (s *simulation) restartBroker(h *testBroker) {
	p := s.partitionMetadata()
	if p.Leader < 0 && slices.Contains(p.ISR, h.node) {
		s.setLeaderAndISR(h.node, p.ISR)
	}
	s.down[h.node] = false
	h.start()
}

// answerISRProposal handles the broker's latest ISR proposal as the controller would. One response in ten is
// lost.
func (s *simulation) answerISRProposal(h *testBroker) {
	if len(h.asked) == 0 {
		return
	}
	q := h.asked[len(h.asked)-1]
	h.asked = nil
	p := s.partitionMetadata()
	ans := state.AlterPartitionResponseReceived{Proposal: q.ID, Verdict: state.Unsettled}
	var isr []int32
	dead := false
	for _, m := range q.ISR {
		isr = append(isr, m.ID)
		dead = dead || s.down[m.ID]
	}
	switch {
	case q.LeaderEpoch != p.LeaderEpoch || q.PartitionEpoch != p.PartitionEpoch || p.Leader != h.node:
	case dead:
		ans.Verdict = state.Reverted
	default:
		s.setLeaderAndISR(metadata.LeaderAsBefore, isr)
		p = s.partitionMetadata()
		ans.Verdict, ans.LeaderEpoch, ans.PartitionEpoch, ans.ISR = state.Accepted, p.LeaderEpoch, p.PartitionEpoch, p.ISR
	}
	if s.rng.IntN(10) > 0 {
		h.partition().OnAlterPartitionResponse(time.Now(), ans)
	}
}

func (s *simulation) produce(h *testBroker) {
	p := h.partition()
	s.values++
	v := fmt.Sprintf("v%d", s.values)
	a, err := p.Produce(time.Now(), batchOf(v), replica.ProduceOptions{Acks: replica.AcksAll})
	if err != nil {
		return
	}
	if e := p.LeaderAndISR().LeaderEpoch; e != s.epoch {
		s.epoch, s.waiting = e, map[int64]string{} // Forget the records that wait in other epochs.
	}
	s.waiting[a.Base] = v
}

// acknowledgeCommitted marks the waiting records as acknowledged if the leader that appended them has
// committed them.
func (s *simulation) acknowledgeCommitted() {
	for _, h := range s.homes {
		if s.down[h.node] || h.partition().LeaderAndISR().LeaderEpoch != s.epoch || h.partition().LeaderAndISR().Role != state.Leader {
			continue
		}
		for offset, v := range s.waiting {
			ctx, cancel := context.WithCancel(context.Background())
			cancel()
			if p := h.partition(); p.WaitUntilCommitted(ctx, replica.AppendResult{Last: offset, Resignations: p.Resignations()}) == nil {
				s.acked[offset] = v
				delete(s.waiting, offset)
			}
		}
	}
}

func (s *simulation) runRandomStep() error {
	h := s.homes[s.rng.IntN(3)]
	other := s.homes[(int(h.node)+s.rng.IntN(2))%3] // Any broker except h.
	switch n := s.rng.IntN(100); {
	case s.down[h.node]:
		if n < 40 {
			s.restartBroker(h)
		}
	case n < 20:
		s.produce(h)
	case n < 70:
		if leader := h.partition().LeaderAndISR().Leader; leader > 0 && leader != h.node && !s.down[leader] {
			replicateOnce(s.t, s.homes[leader-1], h)
		}
	case n < 85:
		s.applyMetadata(h)
	case n < 92:
		s.answerISRProposal(h)
	case n < 94:
		h.partition().Step(time.Now().Add(time.Minute), state.ISRCheckTick{})
	case n < 96:
		if p := s.partitionMetadata(); slices.Contains(p.ISR, other.node) && !s.down[other.node] {
			s.setLeaderAndISR(other.node, p.ISR)
		}
	case n < 97:
		if err := h.store.RunMaintenance(time.Now().Add(time.Duration(s.rng.IntN(20)) * time.Second)); err != nil {
			return err
		}
	case n < 99:
		time.Sleep(time.Second)
	default:
		s.killBroker(h)
	}
	s.acknowledgeCommitted()
	if s.rng.IntN(4) > 0 {
		return nil
	}
	return s.checkInvariants()
}

// checkInvariants verifies that records below a high watermark never change, and that the elected leader has
// every acknowledged record.
func (s *simulation) checkInvariants() error {
	for _, h := range s.homes {
		if s.down[h.node] {
			continue
		}
		p := h.partition()
		if err := p.Err(); err != nil {
			return err
		}
		held := s.logValues(p)
		for offset := range p.Log().HighWatermark() {
			if was, ok := s.exposed[offset]; ok && was != held[offset] {
				return fmt.Errorf("broker %d has %q at %d, %q was committed there", h.node, held[offset], offset, was)
			}
			s.exposed[offset] = held[offset]
		}
		if s.partitionMetadata().Leader != h.node {
			continue
		}
		for offset, v := range s.acked {
			if offset >= int64(len(held)) || held[offset] != v {
				return fmt.Errorf("leader %d lacks %q, acknowledged at %d: %q", h.node, v, offset, held)
			}
		}
	}
	return nil
}

// logValues returns the record values in the log of p, indexed by offset.
func (s *simulation) logValues(p *replica.Partition) (out []string) {
	for b, err := range p.Log().Batches(0, p.Log().EndOffset()) {
		if err != nil {
			s.t.Fatal(err)
		}
		it := b.Records(1 << 20)
		for it.Next() {
			out = append(out, string(it.Record().Value))
		}
		it.Close()
	}
	return out
}

// recoverAndCheck restarts all stopped brokers and lets them catch up. It returns an error unless all replicas
// end up in the ISR with the same log.
func (s *simulation) recoverAndCheck() error {
	for range 2 { // The last ISR member may have to restart first.
		for _, h := range s.homes {
			if s.down[h.node] {
				s.restartBroker(h)
			}
		}
	}
	for range 20 {
		for _, h := range s.homes {
			s.applyMetadata(h)
			s.answerISRProposal(h)
			if leader := h.partition().LeaderAndISR().Leader; leader > 0 && leader != h.node {
				replicateOnce(s.t, s.homes[leader-1], h)
			}
		}
		time.Sleep(1100 * time.Millisecond)
		s.acknowledgeCommitted()
	}
	if err := s.checkInvariants(); err != nil {
		return err
	}
	p := s.partitionMetadata()
	want := s.logValues(s.homes[p.Leader-1].partition())
	for _, h := range s.homes {
		if got := s.logValues(h.partition()); !slices.Equal(got, want) || h.partition().Log().HighWatermark() != int64(len(want)) {
			return fmt.Errorf("broker %d holds %q up to %d, the leader %q", h.node, got, h.partition().Log().HighWatermark(), want)
		}
	}
	if len(p.ISR) != 3 {
		return errors.New("not all are in sync")
	}
	return nil
}

func TestSimulation(t *testing.T) {
	acked, kills := 0, 0
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSimulation(t, seed, seed%2 == 1)
				for i := range 600 {
					if err := s.runRandomStep(); err != nil {
						t.Fatalf("step %d: %v", i, err)
					}
				}
				if err := s.recoverAndCheck(); err != nil {
					t.Fatalf("after healing: %v", err)
				}
				acked += len(s.acked)
				kills += s.kills
			})
		})
	}
	t.Logf("%d acknowledged, %d kills", acked, kills)
	if acked < 80 || kills < 20 {
		t.Errorf("%d acknowledged, %d kills: nothing was tried", acked, kills)
	}
}
