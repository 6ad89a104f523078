package streams

import (
	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
	"github.com/moldau-broker/moldau/internal/wire"
)

// OwnsRecordType implements group.ProtocolPlugin.
func (*Coordinator) OwnsRecordType(recordType int16) bool {
	return recordType == keyGroup || keyMember <= recordType && recordType <= keyTopology
}

// Replay implements group.ProtocolPlugin. Any record may create its group or member, because log
// compaction may have removed the earlier records.
func (c *Coordinator) Replay(_ coordinator.RecordMetadata, recordType int16, r coordinator.Record) (string, error) {
	key := kbin.Reader{Src: r.Key[2:]}
	id, memberID := key.String(), ""
	if recordType == keyMember || recordType == keyTarget || recordType == keyCurrentAssignment {
		memberID = key.String()
	}
	if err := key.Complete(); err != nil {
		return id, err
	}
	g := c.groups[id]
	switch {
	case r.Value != nil:
		if g == nil {
			g = newStreamsGroup(id)
			c.groups[id] = g
		}
		if recordType == keyTopology {
			g.topologyRecordBytes = len(r.Value)
		}
		return id, r.ReadValue(func(v *wire.Codec) { g.replayRecordValue(recordType, memberID, v) })
	case recordType == keyGroup:
		delete(c.groups, id)
	case g != nil:
		g.replayTombstone(recordType, memberID)
	}
	return id, nil
}

func (g *streamsGroup) replayRecordValue(recordType int16, memberID string, c *wire.Codec) {
	switch recordType {
	case keyGroup:
		g.metadataFields(c)
	case keyMember:
		m := g.getMemberOrDefault(memberID)
		m.memberMetadata.fields(c)
		g.members[memberID] = m
	case keyTargetEpoch:
		assign.EpochFields(&g.targetEpoch, &g.targetTimeMs)(c)
	case keyTarget:
		var tasks taskSet
		targetFields(c, &tasks)
		g.targets[memberID] = tasks
	case keyCurrentAssignment:
		m := g.getMemberOrDefault(memberID)
		m.currentAssignment.fields(c)
		g.members[memberID] = m
	case keyTopology:
		t := new(topology.Topology)
		topologyFields(c, t)
		g.topology = buildTopologyLookupMaps(t)
	}
}

func (g *streamsGroup) replayTombstone(recordType int16, memberID string) {
	switch recordType {
	case keyMember:
		delete(g.members, memberID)
		delete(g.reportedOffsets, memberID)
	case keyTargetEpoch:
		g.targetEpoch, g.targetTimeMs = firstGroupEpoch, 0
	case keyTarget:
		delete(g.targets, memberID)
	case keyCurrentAssignment:
		if m, ok := g.members[memberID]; ok {
			m.currentAssignment = currentAssignment{epoch: epochLeave, previousEpoch: epochLeave, state: stable}
			g.members[memberID] = m
		}
	case keyTopology:
		g.topology = newEmptyTopology()
	}
}
