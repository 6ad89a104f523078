package group

import (
	"bytes"
	"fmt"
)

// checkInvariants returns an error if an invariant of the shard is broken.
func (s *Shard) checkInvariants() error {
	for id, g := range s.groups {
		if g.id != id {
			return fmt.Errorf("group %q is kept as %q", g.id, id)
		}
		for _, err := range []error{g.checkMembers(), g.checkState(), g.checkStoredMetadata(), s.checkPendingTxnOffsets(g), g.checkConsumerGroup()} {
			if err != nil {
				return fmt.Errorf("group %q, %v, generation %d: %w", id, g.state, g.generation, err)
			}
		}
	}
	for producer, offsets := range s.pending {
		if len(offsets) == 0 {
			return fmt.Errorf("producer %d has no offsets pending, and is kept", producer)
		}
		for k := range offsets {
			if _, ok := s.groups[k.group].open[k.topic][k.partition][producer]; !ok {
				return fmt.Errorf("producer %d has an offset pending for %v, and the group does not know", producer, k)
			}
		}
	}
	return s.checkMemoryAccount()
}

// checkMemoryAccount counts the memory from scratch.
func (s *Shard) checkMemoryAccount() error {
	got, want := s.MemoryBytes(), 0
	for _, g := range s.groups {
		var again offsetTable
		for p, c := range g.offsets.all() {
			want += again.put(p.Topic, p.Partition, c)
		}
		members := 0
		for _, m := range g.members {
			members += memberBytes + protocolBytes(m.protocols)
		}
		if c := g.consumers; c != nil {
			members -= c.memberBytes
			for _, m := range c.members {
				members += m.bytesWithAssignment()
			}
		}
		if want += g.countedBytes; members != g.memberBytes || s.loaded && g.countedBytes != g.bytesWithoutOffsets() {
			return fmt.Errorf("the memory of group %q is miscounted", g.id)
		}
	}
	for _, offsets := range s.pending {
		for _, c := range offsets {
			want += pendingOffsetBytes + len(c.metadata)
		}
	}
	if got != int64(want) {
		return fmt.Errorf("the shard has counted %d bytes, and has %d", got, want)
	}
	return nil
}

func (g *group) checkMembers() error {
	if len(g.members) != len(g.byID) {
		return fmt.Errorf("%d members, %d by id", len(g.members), len(g.byID))
	}
	joining, static := 0, 0
	supports := make(map[string]int)
	for _, m := range g.members {
		if g.byID[m.id] != m {
			return fmt.Errorf("member %q is not found by its id", m.id)
		}
		if m.instance != nil {
			static++
			if g.statics[*m.instance] != m.id {
				return fmt.Errorf("instance %q is %q, want %q", *m.instance, g.statics[*m.instance], m.id)
			}
		}
		if m.join.isWaiting() {
			joining++
		}
		if g.isPendingMember(m.id) {
			return fmt.Errorf("member %q is pending", m.id)
		}
		if m.assignment == nil {
			return fmt.Errorf("member %q has a null assignment", m.id)
		}
		known := make(map[string]bool)
		for _, p := range m.protocols {
			if !known[p.Name] {
				known[p.Name] = true
				supports[p.Name]++
			}
		}
	}
	switch {
	case joining != g.joining:
		return fmt.Errorf("%d joins are parked, counted %d", joining, g.joining)
	case static != len(g.statics):
		return fmt.Errorf("%d static members, %d instances", static, len(g.statics))
	case fmt.Sprint(supports) != fmt.Sprint(g.supports) && len(supports)+len(g.supports) > 0:
		return fmt.Errorf("members support %v, counted %v", supports, g.supports)
	case len(g.members) > 0 && !g.hasMember(g.leader):
		return fmt.Errorf("leader %q is not a member", g.leader)
	case len(g.members) == 0 && g.leader != "":
		return fmt.Errorf("leader %q of nobody", g.leader)
	}
	return nil
}

func (g *group) checkState() error {
	shared := false
	for _, n := range g.supports {
		shared = shared || n == len(g.members)
	}
	if len(g.members) > 0 && !shared {
		return fmt.Errorf("no protocol is shared by all: %v", g.supports)
	}
	for id := range g.pendingSync {
		if !g.hasMember(id) {
			return fmt.Errorf("sync of %q is awaited, who is not a member", id)
		}
	}
	for _, m := range g.members {
		switch {
		case m.join.isWaiting() && g.state != preparing:
			return fmt.Errorf("%q waits for a join", m.id)
		case m.sync.isWaiting() && g.state != completing:
			return fmt.Errorf("%q waits for a sync", m.id)
		}
	}
	switch g.state {
	case empty:
		if len(g.members) > 0 {
			return fmt.Errorf("%d members", len(g.members))
		}
	case preparing:
		if g.previous != empty && g.haveAllMembersJoined() {
			return fmt.Errorf("all have joined, and nothing happens")
		}
	default:
		if len(g.members) == 0 || g.protocol == nil || g.supports[*g.protocol] != len(g.members) {
			return fmt.Errorf("protocol %v of %v, %d members", g.protocol, g.supports, len(g.members))
		}
	}
	return nil
}

// checkStoredMetadata returns an error if a stable group differs from its stored metadata record. The two
// must agree, so that a failover does not change the group.
func (g *group) checkStoredMetadata() error {
	if g.state != stable {
		return nil
	}
	if g.stored == nil || g.stored.Generation != g.generation || len(g.stored.Members) != len(g.members) {
		return fmt.Errorf("stored is %+v", g.stored)
	}
	for i, m := range g.members {
		sm := g.stored.Members[i]
		if sm.MemberID != m.id || !bytes.Equal(sm.Assignment, m.assignment) || !bytes.Equal(sm.Subscription, g.memberProtocolMetadata(m)) {
			return fmt.Errorf("member %+v is stored as %+v", m, sm)
		}
	}
	return nil
}

func (s *Shard) checkPendingTxnOffsets(g *group) error {
	for topic, parts := range g.open {
		for p, producers := range parts {
			for producer := range producers {
				if _, ok := s.pending[producer][offsetKey{g.id, topic, p}]; !ok {
					return fmt.Errorf("%s/%d waits for producer %d, who has nothing pending", topic, p, producer)
				}
			}
			if len(producers) == 0 {
				return fmt.Errorf("%s/%d waits for nobody", topic, p)
			}
		}
		if len(parts) == 0 {
			return fmt.Errorf("%s waits for nobody", topic)
		}
	}
	return nil
}
