package group

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/coordinator"
)

// This file limits the memory of all groups together. memory.go limits that of one group.

// The memory of a group and of its parts, without their names. TestMemoryEstimates compares them with the heap.
const (
	groupBytes, topicBytes, offsetBytes = 420, 64, 120
	// pendingOffsetBytes is for an offset in an open transaction.
	pendingOffsetBytes = 600
	// storedBytes is for a classic group's record, and storedMemberBytes for each member in it.
	storedBytes, storedMemberBytes = 250, 200
	// memberBytes includes the member's timers, and memberTablesBytes is for the maps of a group that has members.
	memberBytes, memberTablesBytes = 600, 1000
	pendingMemberBytes             = 400
	consumerGroupBytes             = 500
	// assignedBytes is for a partition that a member of a consumer group owns.
	assignedBytes = 90
	// subscribedBytes is for a topic that members of a consumer group subscribe to by name.
	subscribedBytes = 50
)

// freeMetadataBytes is the length to which the metadata of an offset may always grow.
const freeMetadataBytes = 128

var _ coordinator.MemoryUser = (*Shard)(nil)

// MemoryBytes implements coordinator.MemoryUser.
func (s *Shard) MemoryBytes() int64 {
	for id := range s.changed {
		if g := s.groups[id]; g != nil {
			s.recount(g)
		}
	}
	clear(s.changed)
	return s.memoryBytes
}

// markChanged makes MemoryBytes count a group again. Offsets need no such mark, because they are counted as they change.
func (s *Shard) markChanged(id string) {
	if s.loaded { // OnLoaded counts all groups.
		s.changed[id] = struct{}{}
	}
}

func (s *Shard) recount(g *group) {
	n := g.bytesWithoutOffsets()
	s.memoryBytes += int64(n - g.countedBytes)
	g.countedBytes = n
}

func (g *group) bytesWithoutOffsets() int {
	n := groupBytes + len(g.id) + g.storedBytes + g.memberBytes + pendingMemberBytes*len(g.pendingJoin)
	if g.byID != nil {
		n += memberTablesBytes
	}
	if g.typed != nil {
		n += g.typed.MemoryBytes()
	}
	if c := g.consumers; c != nil {
		n += consumerGroupBytes + c.memberBytes + min(len(c.members), 1)*memberTablesBytes + subscribedBytes*len(c.subscribers)
	}
	return n
}

func (m *consumerMember) bytesWithAssignment() int {
	n := memberBytes + m.memoryBytes()
	for _, partitions := range m.assigned {
		n += memberTablesBytes + assignedBytes*len(partitions)
	}
	return n
}

// addGroup adds a group whose id is not in use.
func (s *Shard) addGroup(g *group) *group {
	s.groups[g.id] = g
	s.markChanged(g.id)
	return g
}

// removeGroup removes a group that has no offsets.
func (s *Shard) removeGroup(g *group) {
	s.memoryBytes -= int64(g.countedBytes)
	g.countedBytes = 0
	delete(s.groups, g.id)
}

// admitGroup returns an error if the id is that of a new group, for which there is no memory.
func (s *Shard) admitGroup(id string) *APIError {
	if s.groups[id] != nil {
		return nil
	}
	return s.admit(id, s.memory.IsFull())
}

// admitOffsets returns an error if there is no memory for more offsets of a group.
func (s *Shard) admitOffsets(id string) *APIError {
	return s.admit(id, s.memory.IsExhausted() || s.memory.IsFull() && s.groups[id] == nil)
}

func (s *Shard) admit(id string, isRefused bool) *APIError {
	if s.startEvictionIfScarce(); !isRefused {
		return nil
	}
	s.eff.OverLimit = id
	return NewAPIError(kerr.GroupMaxSizeReached, "The coordinator has no memory for more groups and offsets. "+
		"Delete unused groups, or raise the broker's moldau.coordinator.memory.bytes.")
}

// checkOffsetSize returns an error code if an offset is too large, or needs memory that the coordinator does not have.
// An offset that replaces another one needs none.
func (s *Shard) checkOffsetSize(k offsetKey, metadata *string) int16 {
	if s.isOffsetMetadataTooLarge(metadata) {
		return kerr.OffsetMetadataTooLarge.Code
	}
	if !s.memory.IsScarce() {
		return 0
	}
	if g := s.groups[k.group]; g != nil {
		if old, ok := g.offsets.get(k.topic, k.partition); ok && optionalLength(metadata) <= max(len(old.metadata), freeMetadataBytes) {
			return 0
		}
	}
	if err := s.admitOffsets(k.group); err != nil {
		return err.Code
	}
	return 0
}
