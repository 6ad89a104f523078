package sharegroup

import (
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Config configures share groups. All fields are required.
type Config struct {
	// MaxSize is how many members a group may have. Kafka's group.share.max.size.
	MaxSize int
	// RetryInterval is how long the coordinator waits for the result of a call to the share
	// coordinator. Kafka's group.share.initialize.retry.interval.ms.
	RetryInterval time.Duration
	// GroupSetting returns the current value of a group config. If the group does not set that
	// config, it returns the broker's default.
	GroupSetting func(groupID, name string) time.Duration
}

// The names of the group configs that this package reads through Config.GroupSetting.
const (
	settingSessionTimeout     = "share.session.timeout.ms"
	settingHeartbeatInterval  = "share.heartbeat.interval.ms"
	settingAssignmentInterval = "share.assignment.interval.ms"
)

// Manager holds the share groups of one group coordinator shard (one partition of
// __consumer_offsets). It implements group.ProtocolPlugin. Only that shard may call it.
type Manager struct {
	cfg    Config
	groups map[string]*shareGroup
}

// New returns a Manager without groups.
func New(cfg Config) *Manager { return &Manager{cfg: cfg, groups: map[string]*shareGroup{}} }

// The group coordinator finds this optional interface with a type assertion, so a missing method
// would not cause a compile error there.
var _ group.TopicDeletionHandler = (*shareGroup)(nil)

// shareGroup is one share group. It implements group.PluginGroup.
type shareGroup struct {
	id string
	// epoch is the group epoch. It increases when the group needs a new assignment. assignmentEpoch
	// is the group epoch for which the target assignment was computed.
	epoch, assignmentEpoch int32
	assignedAtMs           int64 // When target was computed; 0 if the next assignment need not wait.
	topicsHash             int64
	members                map[string]member
	target                 map[string]assign.PartitionSet // By member id.
	partitions             statePartitionMetadata

	// The following fields exist only in memory. They are not stored in the coordinator's log.

	// calls holds the last call to the share coordinator for each topic.
	calls map[kafkaid.ID]shareCoordinatorCall
	// settledMetadataVersion is the cluster metadata version at which a heartbeat last found that the
	// group needs no new assignment and no initialization. Until the metadata changes, heartbeats
	// skip these checks. Every log record of the group resets the field to 0.
	settledMetadataVersion int64
}

// member is a member of a share group. Its slice and map are never modified in place.
type member struct {
	rack                 *string
	clientID, clientHost string
	topics               []string // Sorted, without duplicates.

	epoch, previousEpoch int32
	assigned             assign.PartitionSet
}

// newShareGroup returns a group without members. The group and its empty assignment start at epoch 1,
// because epoch 0 is reserved for joining members (KIP-1263).
func newShareGroup(id string) *shareGroup {
	return &shareGroup{
		id: id, epoch: 1, assignmentEpoch: 1, members: map[string]member{}, target: map[string]assign.PartitionSet{},
		partitions: statePartitionMetadata{}, calls: map[kafkaid.ID]shareCoordinatorCall{},
	}
}

// IsEmpty implements group.PluginGroup.
func (g *shareGroup) IsEmpty() bool { return len(g.members) == 0 }

// MemberCount returns the number of members, for metrics.
func (g *shareGroup) MemberCount() int { return len(g.members) }

// The memory of a share group, of a member, and of its state in one partition. The share coordinator has that state,
// but no limit of its own.
const groupBytes, memberBytes, partitionBytes = 1500, 2000, 300

// MemoryBytes implements group.PluginGroup.
func (g *shareGroup) MemoryBytes() int {
	n := groupBytes + memberBytes*len(g.members)
	for _, topic := range g.partitions {
		n += (partitionBytes + len(g.id)) * (len(topic.initializing) + len(topic.initialized))
	}
	return n
}

// State implements group.PluginGroup.
func (g *shareGroup) State() string {
	if g.IsEmpty() {
		return "Empty"
	}
	return "Stable"
}

func (g *shareGroup) sortedMemberIDs() []string { return slices.Sorted(maps.Keys(g.members)) }

// subscribedTopicNames returns the topics to which any member subscribes, sorted.
func (g *shareGroup) subscribedTopicNames() []string {
	names := map[string]bool{}
	for _, m := range g.members {
		for _, name := range m.topics {
			names[name] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// cloneForUpdate returns a working copy of the group. A request handler uses the copy to compute the
// group's next state.
func (g *shareGroup) cloneForUpdate() *shareGroup {
	draft := *g
	draft.members = maps.Clone(g.members)
	return &draft
}

// Name implements group.ProtocolPlugin.
func (*Manager) Name() string { return "share" }

// Group implements group.ProtocolPlugin.
func (gs *Manager) Group(id string) group.PluginGroup {
	if g := gs.groups[id]; g != nil {
		return g
	}
	return nil
}

// createGroup adds a new group to memory immediately, before any of its records are in the log. This
// lets the caller set the fields that exist only in memory. The caller must write at least one record
// for the group.
func (gs *Manager) createGroup(c group.PluginContext, id string) *shareGroup {
	gs.groups[id] = newShareGroup(id)
	c.OnAppendRejected(func(int16) { delete(gs.groups, id) })
	return gs.groups[id]
}

// groupNotFoundMessage returns Kafka's message for an id that is not a share group.
func groupNotFoundMessage(c group.PluginContext, id string) string {
	if c.HasGroup(id) {
		return "Group " + id + " is not a share group."
	}
	return "Group " + id + " not found."
}

// Handle implements group.ProtocolPlugin.
func (gs *Manager) Handle(c group.PluginContext, t coordinator.RequestID, in any) bool {
	rq, isRequest := in.(group.ClientRequest)
	if isRequest {
		in = rq.Body
	}
	var reply any
	switch in := in.(type) {
	case *kmsg.ShareGroupHeartbeatRequest:
		resp := gs.handleHeartbeat(c, rq, in)
		resp.Version, reply = in.Version, resp
	case *kmsg.ShareGroupDescribeRequest:
		reply = gs.describeGroups(c, in)
	case *kmsg.AlterShareGroupOffsetsRequest:
		reply = gs.beginAlterOffsets(c, in)
	case *kmsg.DeleteShareGroupOffsetsRequest:
		reply = gs.beginDeleteOffsets(c, in)
	case BeginGroupDeletionRequest:
		reply = gs.beginGroupDeletion(c, in.Group)
	case ListInitializedPartitionsRequest:
		reply = gs.listInitializedPartitions(in.Group)
	case InitializeShareStateResult:
		reply = gs.finishInitializeShareState(c, in)
	case DeleteShareStateResult:
		gs.finishDeleteShareState(c, in)
	default:
		return false
	}
	c.QueueReply(t, reply)
	return true
}

// sessionTimerKey identifies the timer that removes a member when its session times out.
type sessionTimerKey struct{ group, member string }

func (gs *Manager) resetSessionTimer(c group.PluginContext, groupID, memberID string) {
	c.SetTimer(sessionTimerKey{groupID, memberID}, gs.cfg.GroupSetting(groupID, settingSessionTimeout))
}

// OnTimer implements group.ProtocolPlugin. It removes a member whose session has timed out. Share
// groups have no other timers.
func (gs *Manager) OnTimer(c group.PluginContext, key any) {
	k := key.(sessionTimerKey)
	c.Logger().Info("member's session expired", slog.String("group", k.group), slog.String("member", k.member))
	gs.groups[k.group].removeMember(c, k.member, group.ReasonExpired)
}

// OnLoaded implements group.ProtocolPlugin.
func (gs *Manager) OnLoaded(c group.PluginContext) {
	for _, id := range slices.Sorted(maps.Keys(gs.groups)) {
		g := gs.groups[id]
		for _, memberID := range g.sortedMemberIDs() {
			gs.resetSessionTimer(c, id, memberID)
		}
		for topicID, topic := range g.partitions {
			if topic.deleting { // The previous coordinator's delete request may still be in flight, and no epoch fences it.
				gs.markCoordinatorCallInFlight(c, g, topicID)
			}
		}
	}
}
