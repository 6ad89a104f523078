package streams

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
)

// Member epochs with a special meaning in a heartbeat.
const (
	epochJoin           = 0
	epochLeave          = -1
	epochTemporaryLeave = -2 // A static member keeps its tasks until its session expires.
)

const (
	// firstGroupEpoch is the epoch at which a new group starts. The assignment of this epoch is
	// empty. Members stay at this epoch until the initial rebalance delay ends.
	firstGroupEpoch = 1
	// unset is the value of a topology epoch or a rebalance timeout that is not set.
	unset = -1
)

// streamsGroup is one streams group. It implements group.OffsetCommittingGroup.
type streamsGroup struct {
	persistentGroupState
	transientGroupState

	id                  string
	topologyRecordBytes int
}

var _ group.OffsetCommittingGroup = (*streamsGroup)(nil)

// persistentGroupState is the part of a group's state that is stored in the coordinator's log.
type persistentGroupState struct {
	epoch      int32
	topicsHash int64
	// validatedTopologyEpoch equals the topology epoch if all topics that the topology needs are
	// ready. Otherwise it is -1 (unset).
	validatedTopologyEpoch int32
	assignmentConfigs      map[string]string
	// Apache Kafka uses these two epochs for its topology description plugin. Moldau does not use
	// them, but keeps them because the group may move back to an Apache Kafka broker.
	storedDescriptionEpoch, failedDescriptionEpoch int32

	topology *topologyWithLookupMaps
	members  map[string]member

	targetEpoch  int32
	targetTimeMs int64              // When the targets were computed; 0 if unknown.
	targets      map[string]taskSet // By member id.
}

// transientGroupState is the part of a group's state that exists only in memory. It is lost when
// another broker becomes the group's coordinator.
type transientGroupState struct {
	plan        *topology.ExecutionPlan // Nil until the first heartbeat.
	planVersion int64                   // The version of the cluster metadata for which plan is known to be right.

	inInitialDelay    bool
	shutdownRequester string // A member id. The request lasts until the group is empty.
	endpointsEpoch    int32  // Increases when a heartbeat changes a member's endpoint, or the tasks of a member with one.
	reportedOffsets   map[string]taskOffsets
	description       topologyDescriptionState
}

// taskOffsets holds the changelog offsets that a member reports for each task: the offset that the
// member has reached, and the end offset.
type taskOffsets struct{ current, end map[topology.Task]int64 }

// member is a member of a streams group: one thread of a Kafka Streams application. Its maps are
// never modified in place, so a copy of the struct can safely share them.
type member struct {
	memberMetadata
	currentAssignment

	id string
}

// memberMetadata is what a member tells about itself.
type memberMetadata struct {
	instanceID, rackID   *string
	clientID, clientHost string
	rebalanceTimeoutMs   int32
	topologyEpoch        int32
	processID            string
	endpoint             *kmsg.Endpoint // The application's address for interactive queries.
	tags                 map[string]string
}

// topologyWithLookupMaps is an immutable topology with lookup tables.
type topologyWithLookupMaps struct {
	*topology.Topology

	byID          map[string]topology.Subtopology
	readerOfTopic map[string]string // The subtopology id for each input topic.
}

func buildTopologyLookupMaps(t *topology.Topology) *topologyWithLookupMaps {
	indexed := &topologyWithLookupMaps{t, make(map[string]topology.Subtopology), make(map[string]string)}
	for _, s := range t.Subtopologies {
		indexed.byID[s.SubtopologyID] = s
		for _, topic := range topology.InputTopics(s) {
			indexed.readerOfTopic[topic] = s.SubtopologyID
		}
	}
	return indexed
}

func newEmptyTopology() *topologyWithLookupMaps {
	return buildTopologyLookupMaps(&topology.Topology{Epoch: unset})
}

func newStreamsGroup(id string) *streamsGroup {
	return &streamsGroup{
		id: id,
		persistentGroupState: persistentGroupState{
			epoch: firstGroupEpoch, targetEpoch: firstGroupEpoch,
			validatedTopologyEpoch: unset, storedDescriptionEpoch: unset, failedDescriptionEpoch: unset,
			topology: newEmptyTopology(), members: make(map[string]member), targets: make(map[string]taskSet),
		},
		transientGroupState: transientGroupState{reportedOffsets: make(map[string]taskOffsets)},
	}
}

// The memory of a streams group, of a member and of a task. A topology takes topologyFactor times the size of its record.
const (
	groupBytes, memberBytes, taskBytes = 3500, 1500, 150
	topologyFactor                     = 12
)

// MemoryBytes implements group.PluginGroup.
func (g *streamsGroup) MemoryBytes() int {
	n := groupBytes + topologyFactor*g.topologyRecordBytes + len(g.description.upload) + memberBytes*len(g.members)
	for _, tasks := range g.targets {
		n += taskBytes * len(tasks)
	}
	return n
}

// getMemberOrDefault returns the member with the given id. If there is none, it returns a new member,
// without adding it to the group.
func (g *streamsGroup) getMemberOrDefault(id string) member {
	if m, ok := g.members[id]; ok {
		return m
	}
	return member{memberMetadata{rebalanceTimeoutMs: unset, topologyEpoch: unset}, currentAssignment{state: stable}, id}
}

// findStaticMember returns the member that has the given instance id. To avoid a search through all
// members, it first checks the member whose id is likelyID.
func (g *streamsGroup) findStaticMember(instanceID *string, likelyID string) (member, bool) {
	if instanceID == nil {
		return member{}, false
	}
	if m := g.members[likelyID]; m.hasInstanceID(*instanceID) {
		return m, true
	}
	for _, m := range g.members {
		if m.hasInstanceID(*instanceID) {
			return m, true
		}
	}
	return member{}, false
}

func (m memberMetadata) hasInstanceID(id string) bool {
	return m.instanceID != nil && *m.instanceID == id
}

// IsEmpty implements group.PluginGroup.
func (g *streamsGroup) IsEmpty() bool { return len(g.members) == 0 }

// MemberCount implements group.MemberCountReporter.
func (g *streamsGroup) MemberCount() int { return len(g.members) }

// State implements group.PluginGroup.
func (g *streamsGroup) State() string {
	switch {
	case g.IsEmpty():
		return "Empty"
	case g.validatedTopologyEpoch != g.topology.Epoch:
		return "NotReady"
	case g.epoch > g.targetEpoch:
		return "Assigning"
	}
	for _, m := range g.members {
		if !m.isStableAtEpoch(g.targetEpoch) {
			return "Reconciling"
		}
	}
	return "Stable"
}

// Tombstones implements group.PluginGroup.
func (g *streamsGroup) Tombstones() []coordinator.Record {
	return []coordinator.Record{coordinator.Tombstone(keyTargetEpoch, g.id), coordinator.Tombstone(keyGroup, g.id), coordinator.Tombstone(keyTopology, g.id)}
}

// SubscribesToTopic implements group.OffsetCommittingGroup.
func (g *streamsGroup) SubscribesToTopic(topic string) bool {
	_, isInput := g.topology.readerOfTopic[topic]
	return isInput && !g.IsEmpty()
}

// firstCommitVersionWithEpochs is the first OffsetCommit version with the error STALE_MEMBER_EPOCH.
const firstCommitVersionWithEpochs = 9

// ValidateOffsetCommit implements group.OffsetCommittingGroup.
func (g *streamsGroup) ValidateOffsetCommit(c group.OffsetCommitInfo) int16 {
	m, isMember := g.members[c.MemberID]
	switch {
	case c.Epoch < 0 && g.IsEmpty(): // The client is not a member, for example an admin tool.
		return 0
	case c.Transactional && c.Epoch == -1 && c.MemberID == "" && c.InstanceID == nil: // The producer epoch fences this client.
		return 0
	case !isMember:
		return kerr.UnknownMemberID.Code
	case !c.Transactional && c.Version < firstCommitVersionWithEpochs:
		return kerr.UnsupportedVersion.Code
	case c.Epoch == m.epoch || c.Epoch < m.epoch && g.hasOwnedPartitionsSinceEpoch(m, c.Partitions, c.Epoch):
		return 0
	}
	return kerr.StaleMemberEpoch.Code
}

// hasOwnedPartitionsSinceEpoch reports whether the member has owned the active tasks of all given
// partitions since the given epoch. If so, an offset commit with that epoch is safe, even if a
// heartbeat has increased the member's epoch in the meantime.
func (g *streamsGroup) hasOwnedPartitionsSinceEpoch(m member, partitions map[string][]int32, epoch int32) bool {
	for topic, numbers := range partitions {
		subtopology, isInput := g.topology.readerOfTopic[topic]
		for _, n := range numbers {
			task := newTaskWithRole(subtopology, n, active)
			since, owns := m.assigned[task]
			if !owns {
				since, owns = m.revoking[task]
			}
			if !isInput || !owns || epoch < since {
				return false
			}
		}
	}
	return true
}

// ValidateOffsetFetch implements group.OffsetCommittingGroup.
func (g *streamsGroup) ValidateOffsetFetch(memberID *string, epoch int32) int16 {
	if memberID == nil {
		return kerr.UnknownMemberID.Code
	}
	switch m, ok := g.members[*memberID]; {
	case !ok:
		return kerr.UnknownMemberID.Code
	case epoch != m.epoch:
		return kerr.StaleMemberEpoch.Code
	}
	return 0
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
