package streams

import (
	"log/slog"
	"maps"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/streams/internal/sticky"
	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// groupUpdate holds a working copy of a group, and the log records for the changes made to the
// copy. If the request fails, both are discarded. Timers are not rolled back, so set them only
// after all checks have passed.
type groupUpdate struct {
	streamsGroup

	coordinator   *Coordinator
	call          group.PluginContext
	settings      groupSettings
	records       []coordinator.Record
	hasCopiedMaps bool // The maps members and targets are copies, which the update may modify.
	// needsNewEpoch is true if the update has changed something that affects the assignment, so the
	// group epoch must increase.
	needsNewEpoch bool
}

func (c *Coordinator) beginUpdate(call group.PluginContext, g *streamsGroup) *groupUpdate {
	return &groupUpdate{streamsGroup: *g, coordinator: c, call: call, settings: c.getGroupSettings(call, g.id)}
}

// applyAndQueueRecords finishes the update. It queues the update's records for writing to the log. It also
// copies transientGroupState, which has no records, from the working copy to the real group.
func (u *groupUpdate) applyAndQueueRecords() {
	groups := u.coordinator.groups
	g := groups[u.id]
	if g == nil {
		if u.call.IsEmptyClassicGroup(u.id) {
			u.call.DeleteEmptyClassicGroup(u.id)
		}
		g = newStreamsGroup(u.id)
		groups[u.id] = g
		u.call.OnAppendRejected(func(int16) { delete(groups, u.id) })
	}
	before := g.transientGroupState
	g.transientGroupState = u.transientGroupState
	u.call.OnAppendRejected(func(int16) { g.transientGroupState = before })
	u.call.QueueRecords(u.records...)
}

// addRecords adds records to the update. Call it before changing u.members or u.targets: these maps
// are shared with the stored group until the first call copies them.
func (u *groupUpdate) addRecords(records ...coordinator.Record) {
	if !u.hasCopiedMaps {
		u.members, u.targets, u.hasCopiedMaps = maps.Clone(u.members), maps.Clone(u.targets), true
	}
	u.records = append(u.records, records...)
}

func (u *groupUpdate) writeMemberMetadata(m member) {
	u.addRecords(encodeMemberRecord(u.id, m))
	u.members[m.id] = m
}

func (u *groupUpdate) writeCurrentAssignment(m member) {
	u.addRecords(encodeCurrentAssignmentRecord(u.id, m))
	u.members[m.id] = m
}

func (u *groupUpdate) writeTargetAssignment(memberID string, tasks taskSet) {
	u.addRecords(encodeTargetAssignmentRecord(u.id, memberID, tasks))
	u.targets[memberID] = tasks
}

func (u *groupUpdate) writeAssignmentEpoch(timeMs int64) {
	u.targetEpoch, u.targetTimeMs = u.epoch, timeMs
	u.addRecords(u.encodeAssignmentEpochRecord())
}

func (u *groupUpdate) bumpGroupEpoch() {
	u.epoch++
	u.addRecords(u.encodeGroupMetadataRecord())
}

func (u *groupUpdate) writeMemberTombstones(id string) {
	u.addRecords(coordinator.Tombstone(keyCurrentAssignment, u.id, id), coordinator.Tombstone(keyTarget, u.id, id), coordinator.Tombstone(keyMember, u.id, id))
	delete(u.members, id)
	delete(u.targets, id)
}

// removeMember removes a member from the group. The next heartbeat of another member reassigns the
// removed member's tasks.
func (u *groupUpdate) removeMember(m member, reason string) {
	u.call.Logger().Info("member was removed", slog.String("group", u.id), slog.String("member", m.id), slog.String("reason", reason))
	u.call.ReportRebalance(m.asCause(u.id, activity.MemberRemoved, reason))
	u.writeMemberTombstones(m.id)
	u.bumpGroupEpoch()
	if u.IsEmpty() {
		u.writeAssignmentEpoch(0)
		u.shutdownRequester = ""
	}
	u.call.CancelTimer(timerKey{sessionTimer, u.id, m.id})
	u.call.CancelTimer(timerKey{revocationTimer, u.id, m.id})
}

// suspendStaticMember handles a static member that leaves temporarily. Its tasks stay reserved for
// the next member that joins with the same instance id. The new member starts at epoch 0, so the
// assignment epoch of each task is reset to 0.
func (u *groupUpdate) suspendStaticMember(m member) {
	m.epoch, m.revoking, m.assigned = epochTemporaryLeave, nil, maps.Clone(m.assigned)
	for task := range m.assigned {
		m.assigned[task] = 0
	}
	u.writeCurrentAssignment(m)
	u.call.CancelTimer(timerKey{revocationTimer, u.id, m.id})
}

// replaceStaticMember handles a static member that rejoins after leaving temporarily. It moves the
// member's state to the new member id.
func (u *groupUpdate) replaceStaticMember(m member, newID string) member {
	target := u.targets[m.id]
	u.writeMemberTombstones(m.id)
	if _, taken := u.members[newID]; taken { // The tasks of the overwritten member need a new owner.
		u.needsNewEpoch = true
	}
	m.id, m.epoch, m.previousEpoch = newID, epochJoin, epochJoin
	u.writeMemberMetadata(m)
	u.writeTargetAssignment(m.id, target)
	u.writeCurrentAssignment(m)
	return m
}

// refreshExecutionPlan recomputes the task counts and the list of missing internal topics. It does
// this only if the group has no plan yet, or if a topic of the topology has changed.
func (u *groupUpdate) refreshExecutionPlan() *group.APIError {
	cluster := u.call.ClusterMetadata()
	if u.plan != nil && u.planVersion == cluster.Version() {
		return nil
	}
	u.planVersion = cluster.Version()
	hash := u.call.TopicMetadataHash(topology.RequiredTopics(u.topology.Topology))
	if u.plan != nil && hash == u.topicsHash {
		return nil
	}
	plan, err := topology.BuildExecutionPlan(u.topology.Topology, func(name string) int32 {
		t, _ := cluster.Topic(name)
		return t.Partitions
	})
	if err != nil {
		return group.NewAPIError(kerr.StreamsInvalidTopology, "%v", err)
	}
	validated := u.topology.Epoch
	if plan.Problem != nil {
		validated = unset
	}
	u.needsNewEpoch = u.needsNewEpoch || hash != u.topicsHash || validated != u.validatedTopologyEpoch
	u.plan, u.topicsHash, u.validatedTopologyEpoch = plan, hash, validated
	return nil
}

// updateTargetAssignment computes a new target assignment if the group epoch has increased. If a configured
// delay postpones the assignment, it returns a status with the reason.
func (u *groupUpdate) updateTargetAssignment() *topology.HeartbeatStatus {
	nowMs := u.call.Now().UnixMilli()
	switch ageMs := nowMs - u.targetTimeMs; { // The age is negative if the clock was set back.
	case u.inInitialDelay:
		return topology.NewHeartbeatStatus(statusAssignmentDelayed, "Assignment delayed due to the configured initial rebalance delay.")
	case u.targetEpoch >= u.epoch:
		return nil
	case ageMs >= 0 && ageMs < u.settings.getInt("assignment.interval.ms"):
		return topology.NewHeartbeatStatus(statusAssignmentDelayed, "Assignment delayed due to the configured assignment interval.")
	}
	ids := sortedKeys(u.members)
	for i, assignment := range u.runAssignor(ids) {
		target := make(taskSet)
		for _, t := range assignment.Active {
			target[taskWithRole{t, active}] = 0
		}
		for _, t := range assignment.Standby {
			target[taskWithRole{t, standby}] = 0
		}
		if old, ok := u.targets[ids[i]]; !ok || !old.hasSameTasks(target) {
			u.writeTargetAssignment(ids[i], target)
		}
	}
	u.writeAssignmentEpoch(nowMs)
	u.call.Logger().Info("group has a new target assignment", slog.String("group", u.id), slog.Int("epoch", int(u.epoch)),
		slog.String("assignor", sticky.Name), slog.Int("members", len(ids)))
	return nil
}

func (u *groupUpdate) runAssignor(memberIDs []string) []sticky.Assignment {
	var members []sticky.Member
	for _, id := range memberIDs {
		m := u.members[id]
		current := sticky.Assignment{Active: m.assigned.listTasks(active), Standby: m.assigned.listTasks(standby, warmup)}
		members = append(members, sticky.Member{ProcessID: m.processID, Current: current, Offsets: u.reportedOffsets[id].current})
	}
	var subtopologies []sticky.Subtopology
	for id, tasks := range u.plan.TaskCounts {
		subtopologies = append(subtopologies, sticky.Subtopology{ID: id, Tasks: tasks, Stateful: len(u.topology.byID[id].StateChangelogTopics) > 0})
	}
	standbyReplicas, _ := strconv.Atoi(u.assignmentConfigs[settingStandbyReplicas]) // A missing value means 0.
	return sticky.Assign(members, subtopologies, standbyReplicas)
}

// reconcileMember moves a member one step towards its target assignment and returns the updated
// member.
func (u *groupUpdate) reconcileMember(m member, owned taskSet) member {
	next := u.computeNextAssignment(m, owned)
	if next.equals(m.currentAssignment) {
		return m
	}
	m.currentAssignment = next
	u.writeCurrentAssignment(m)
	if timer := (timerKey{revocationTimer, u.id, m.id}); m.state == awaitingRevocation {
		u.call.SetTimer(timer, time.Duration(m.rebalanceTimeoutMs)*time.Millisecond)
	} else {
		u.call.CancelTimer(timer)
	}
	return m
}

// asCause describes the member as the cause of a rebalance.
func (m member) asCause(groupID string, kind activity.Kind, reason string) group.Cause {
	return group.Cause{Group: groupID, Kind: kind, Reason: reason, Member: m.id, ClientID: m.clientID, ClientHost: m.clientHost}
}
