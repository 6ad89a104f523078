package streams

import (
	"bytes"
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/internal/wire"
)

// Status codes of a heartbeat response. The codes 1 to 3 concern topics and are defined in package
// topology.
const (
	statusStaleTopology       = 0
	statusShutdownApplication = 4
	statusAssignmentDelayed   = 5
	statusMissingClientTags   = 6
)

// HeartbeatReply is the group coordinator's reply to StreamsGroupHeartbeat.
type HeartbeatReply struct {
	*kmsg.StreamsGroupHeartbeatResponse

	// MissingTopics lists the internal topics that the broker should create. It must not be modified.
	MissingTopics []kmsg.TopicInfo
}

// NewHeartbeatErrorReply returns the reply to a rejected heartbeat.
func NewHeartbeatErrorReply(req *kmsg.StreamsGroupHeartbeatRequest, code int16, message *string) *HeartbeatReply {
	resp := newHeartbeatResponse(req)
	resp.ErrorCode, resp.ErrorMessage = code, message
	return &HeartbeatReply{StreamsGroupHeartbeatResponse: resp}
}

func newHeartbeatResponse(req *kmsg.StreamsGroupHeartbeatRequest) *kmsg.StreamsGroupHeartbeatResponse {
	resp := req.ResponseKind().(*kmsg.StreamsGroupHeartbeatResponse)
	resp.Status = []topology.HeartbeatStatus{} // Null would mean that the statuses have not changed.
	return resp
}

// handleHeartbeat handles StreamsGroupHeartbeat (88), versions 0 and 1.
func (c *Coordinator) handleHeartbeat(call group.PluginContext, rq group.ClientRequest, req *kmsg.StreamsGroupHeartbeatRequest) *HeartbeatReply {
	reply := &HeartbeatReply{StreamsGroupHeartbeatResponse: newHeartbeatResponse(req)}
	reply.MemberID, reply.MemberEpoch = req.MemberID, req.MemberEpoch
	err := validateHeartbeat(req)
	switch {
	case err != nil:
	case req.MemberEpoch == epochLeave || req.MemberEpoch == epochTemporaryLeave:
		err = c.leaveGroup(call, req)
	default:
		err = c.joinOrUpdateMember(call, rq, req, reply)
	}
	if err != nil {
		return NewHeartbeatErrorReply(req, err.Code, &err.Message)
	}
	return reply
}

func (c *Coordinator) leaveGroup(call group.PluginContext, req *kmsg.StreamsGroupHeartbeatRequest) *group.APIError {
	g, err := c.findGroup(call, req.Group)
	if err != nil {
		return err
	}
	g.recordShutdownRequest(req) // As in Kafka, a member that was removed can still stop the application.
	m, err := g.findMember(req.MemberID, req.InstanceID)
	if err != nil {
		return err
	}
	u := c.beginUpdate(call, g)
	if req.MemberEpoch == epochTemporaryLeave {
		u.suspendStaticMember(m)
	} else {
		u.removeMember(m, group.ReasonLeft)
	}
	u.applyAndQueueRecords()
	return nil
}

func (g *streamsGroup) recordShutdownRequest(req *kmsg.StreamsGroupHeartbeatRequest) {
	if req.ShutdownApplication && !g.IsEmpty() {
		g.shutdownRequester = cmp.Or(g.shutdownRequester, req.MemberID)
	}
}

// findMember returns the member that sent a request. instanceID may be nil.
func (g *streamsGroup) findMember(id string, instanceID *string) (member, *group.APIError) {
	if instanceID == nil {
		m, ok := g.members[id]
		if !ok {
			return m, group.NewAPIError(kerr.UnknownMemberID, "Member %s is not a member of group %s.", id, g.id)
		}
		return m, nil
	}
	m, ok := g.findStaticMember(instanceID, id)
	switch {
	case !ok:
		return m, group.NewAPIError(kerr.UnknownMemberID, "Instance id %s is unknown.", *instanceID)
	case m.id != id:
		return m, group.NewAPIError(kerr.FencedInstanceID, "Static member %s with instance id %s was fenced by member %s.", id, *instanceID, m.id)
	}
	return m, nil
}

// findOrCreateGroup returns the group for a heartbeat. It creates a new group if the member is
// joining and the group id is unused or belongs to an empty classic group.
func (c *Coordinator) findOrCreateGroup(call group.PluginContext, req *kmsg.StreamsGroupHeartbeatRequest) (*streamsGroup, *group.APIError) {
	switch exists := call.HasGroup(req.Group); {
	case req.MemberEpoch == epochJoin && (!exists || call.IsEmptyClassicGroup(req.Group)):
		return newStreamsGroup(req.Group), call.AdmitGroup(req.Group)
	case !exists:
		return nil, group.NewAPIError(kerr.GroupIDNotFound, "Streams group %s not found.", req.Group)
	}
	return c.findGroup(call, req.Group)
}

func (c *Coordinator) joinOrUpdateMember(call group.PluginContext, rq group.ClientRequest, req *kmsg.StreamsGroupHeartbeatRequest, reply *HeartbeatReply) *group.APIError {
	g, err := c.findOrCreateGroup(call, req)
	if err != nil {
		return err
	}
	u, owned := c.beginUpdate(call, g), parseOwnedTasks(req)
	before, err := u.validateHeartbeatSender(req, owned)
	if err != nil {
		return err
	}
	m := u.updateMemberMetadata(before, rq, req)
	if err := u.validateOrStoreTopology(req.Topology); err != nil {
		return err
	}
	if err := u.refreshExecutionPlan(); err != nil {
		return err
	}
	if err := validateReportedTasks(req, u.plan); err != nil {
		return err
	}
	if err := u.storeReportedTaskOffsets(req); err != nil {
		return err
	}

	if configs := u.settings.assignmentConfigs(); u.needsNewEpoch || !maps.Equal(configs, u.assignmentConfigs) {
		u.assignmentConfigs = configs
		u.bumpGroupEpoch()
		switch old, isKnown := g.members[m.id]; {
		case !isKnown:
			call.ReportRebalance(m.asCause(u.id, activity.MemberJoined, group.ReasonJoined))
		case !reflect.DeepEqual(m.memberMetadata, old.memberMetadata):
			call.ReportRebalance(m.asCause(u.id, activity.GroupChanged, "a member's metadata changed"))
		default:
			call.ReportRebalance(group.Cause{Group: u.id, Kind: activity.GroupChanged, Reason: "the topology's topics or the group's settings changed"})
		}
	}
	if delay := u.settings.getDuration("initial.rebalance.delay.ms"); g.IsEmpty() && !u.inInitialDelay && delay > 0 {
		u.inInitialDelay = true
		call.SetTimer(timerKey{kind: initialDelayTimer, group: u.id}, delay)
	}
	delayed := u.updateTargetAssignment()
	m = u.reconcileMember(m, owned)
	u.recordShutdownRequest(req)
	u.fillHeartbeatReply(reply, req, before, m, owned)
	reply.Status = u.buildHeartbeatStatuses(m, delayed, req.Version)
	u.applyAndQueueRecords()
	call.SetTimer(timerKey{sessionTimer, u.id, m.id}, u.settings.getDuration("session.timeout.ms"))
	return nil
}

// validateHeartbeatSender checks that the sender of a heartbeat may join or stay in the group. It returns that
// member, without the heartbeat's changes applied.
func (u *groupUpdate) validateHeartbeatSender(req *kmsg.StreamsGroupHeartbeatRequest, owned taskSet) (member, *group.APIError) {
	if req.MemberEpoch != epochJoin {
		m, err := u.findMember(req.MemberID, req.InstanceID)
		if err != nil {
			return m, err
		}
		return m, m.validateEpoch(req.MemberEpoch, owned)
	}
	static, isKnownInstance := u.findStaticMember(req.InstanceID, req.MemberID)
	_, isKnownMember := u.members[req.MemberID]
	switch limit := u.settings.getInt("max.size"); {
	case isKnownInstance && static.epoch == epochTemporaryLeave:
		return u.replaceStaticMember(static, req.MemberID), nil
	case isKnownInstance:
		return member{}, group.NewAPIError(kerr.UnreleasedInstanceID,
			"Static member %s with instance id %s cannot join the group because the instance id is owned by %s member.",
			req.MemberID, *req.InstanceID, static.id)
	case !isKnownMember && int64(len(u.members)) >= limit:
		return member{}, group.NewAPIError(kerr.GroupMaxSizeReached, "The streams group has reached its maximum capacity of %d members.", limit)
	}
	return u.getMemberOrDefault(req.MemberID), nil
}

// updateMemberMetadata returns a copy of the member, updated with the metadata in a heartbeat.
// Fields that the heartbeat omits keep their values.
func (u *groupUpdate) updateMemberMetadata(before member, rq group.ClientRequest, req *kmsg.StreamsGroupHeartbeatRequest) member {
	m := before
	m.clientID, m.clientHost = rq.ClientID, rq.ClientHost
	m.instanceID, m.rackID = cmp.Or(req.InstanceID, m.instanceID), cmp.Or(req.RackID, m.rackID)
	if req.ProcessID != nil {
		m.processID = *req.ProcessID
	}
	if req.RebalanceTimeoutMillis != unset {
		m.rebalanceTimeoutMs = req.RebalanceTimeoutMillis
	}
	if req.MemberEpoch == epochJoin {
		m.topologyEpoch, m.endpoint = req.Topology.Epoch, nil
	}
	if e := req.UserEndpoint; e != nil {
		m.endpoint = &kmsg.Endpoint{Host: e.Host, Port: e.Port}
	}
	if req.ClientTags != nil {
		m.tags = make(map[string]string)
		for _, tag := range req.ClientTags {
			m.tags[tag.Key] = tag.Value
		}
	}
	if !reflect.DeepEqual(m.memberMetadata, before.memberMetadata) {
		u.writeMemberMetadata(m)
		// Changed metadata causes a rebalance. For a static member, only the fields compared here
		// count, so it can restart on another host without a rebalance.
		u.needsNewEpoch = u.needsNewEpoch || req.InstanceID == nil || m.topologyEpoch != before.topologyEpoch ||
			m.processID != before.processID || !reflect.DeepEqual(m.rackID, before.rackID) || !maps.Equal(m.tags, before.tags)
	}
	return m
}

// validateOrStoreTopology stores t if the group has no topology yet. Otherwise it returns an error
// unless t equals the group's topology or has an older topology epoch. t is nil if the member is not
// joining.
func (u *groupUpdate) validateOrStoreTopology(t *topology.Topology) *group.APIError {
	isSame := func(a, b topology.Subtopology) bool {
		ca, cb := wire.NewWriter(nil), wire.NewWriter(nil)
		subtopologyFields(ca, &a)
		subtopologyFields(cb, &b)
		return bytes.Equal(ca.Buffer(), cb.Buffer())
	}
	switch {
	case t == nil || t.Epoch < u.topology.Epoch:
	case u.topology.Epoch == unset:
		u.topology = buildTopologyLookupMaps(t)
		u.addRecords(encodeTopologyRecord(u.id, t))
	case t.Epoch != u.topology.Epoch || !maps.EqualFunc(buildTopologyLookupMaps(t).byID, u.topology.byID, isSame):
		return group.NewAPIError(kerr.InvalidRequest, "Topology updates are not supported yet.")
	}
	return nil
}

// storeReportedTaskOffsets remembers the changelog offsets in a heartbeat.
func (u *groupUpdate) storeReportedTaskOffsets(req *kmsg.StreamsGroupHeartbeatRequest) (err *group.APIError) {
	if req.TaskOffsets == nil && req.TaskEndOffsets == nil {
		return nil
	}
	offsets := u.reportedOffsets[req.MemberID]
	if offsets.current, err = u.parseTaskOffsets(req.TaskOffsets, offsets.current); err != nil {
		return err
	}
	if offsets.end, err = u.parseTaskOffsets(req.TaskEndOffsets, offsets.end); err != nil {
		return err
	}
	u.reportedOffsets = maps.Clone(u.reportedOffsets)
	u.reportedOffsets[req.MemberID] = offsets
	return nil
}

// parseTaskOffsets converts the task offsets of a heartbeat to a map. If the list is null, it
// returns the previous offsets. It ignores unknown tasks, because an older version of the
// application may have left their state on the member's disk.
func (g *streamsGroup) parseTaskOffsets(list []kmsg.TaskOffset, previous map[topology.Task]int64) (map[topology.Task]int64, *group.APIError) {
	if list == nil {
		return previous, nil
	}
	offsets, taskCounts := make(map[topology.Task]int64), make(map[string]int32)
	for _, o := range list {
		s, ok := g.topology.byID[o.SubtopologyID]
		if !ok {
			continue
		}
		if _, counted := taskCounts[s.SubtopologyID]; !counted {
			taskCounts[s.SubtopologyID] = g.plan.CountInputPartitions(s)
		}
		if o.Partition < 0 || o.Partition >= taskCounts[s.SubtopologyID] {
			continue
		}
		task := topology.Task{Subtopology: s.SubtopologyID, Partition: o.Partition}
		if _, seen := offsets[task]; seen {
			return nil, group.NewAPIError(kerr.InvalidRequest, "Task offsets contain a duplicate entry for subtopology %s and partition %d.", o.SubtopologyID, o.Partition)
		}
		offsets[task] = o.Offset
	}
	return offsets, nil
}

func (u *groupUpdate) fillHeartbeatReply(reply *HeartbeatReply, req *kmsg.StreamsGroupHeartbeatRequest, before, m member, owned taskSet) {
	reply.MemberEpoch, reply.MissingTopics = m.epoch, u.plan.MissingTopics
	reply.HeartbeatIntervalMillis = int32(u.settings.getInt("heartbeat.interval.ms"))
	reply.TaskOffsetIntervalMillis = int32(u.settings.getInt("task.offset.interval.ms"))
	reply.AcceptableRecoveryLag = u.settings.getInt("acceptable.recovery.lag")

	tasksChanged := !m.assigned.hasSameTasks(before.assigned)
	// Also resend the assignment if the tasks that the member reports differ from it. The member may
	// have missed the response that contained the assignment.
	if req.MemberEpoch == epochJoin || tasksChanged || owned != nil && !owned.hasSameTasks(m.assigned) {
		a := m.assigned.toAssignment()
		reply.ActiveTasks, reply.StandbyTasks, reply.WarmupTasks = a.ActiveTasks, a.StandbyTasks, a.WarmupTasks
	}
	if tasksChanged && m.endpoint != nil || !reflect.DeepEqual(m.endpoint, before.endpoint) {
		u.endpointsEpoch++
	}
	if req.EndpointInformationEpoch != u.endpointsEpoch {
		reply.PartitionsByUserEndpoint = u.listEndpoints()
	}
	if u.coordinator.groups[u.id] == nil { // As in Kafka, a new group starts at 0 even if its first member has an endpoint.
		u.endpointsEpoch = 0
	}
	reply.EndpointInformationEpoch = u.endpointsEpoch
	if req.Version >= 1 && u.settings.canStoreTopologyDescription() && m.topologyEpoch == u.topology.Epoch {
		reply.TopologyDescriptionRequired = u.description.tryStartUploadRequest(u.call.Now())
	}
}

func (g *streamsGroup) buildHeartbeatStatuses(m member, delayed *topology.HeartbeatStatus, version int16) []topology.HeartbeatStatus {
	statuses := []topology.HeartbeatStatus{}
	add := func(s *topology.HeartbeatStatus) {
		if s != nil {
			statuses = append(statuses, *s)
		}
	}
	if m.topologyEpoch < g.topology.Epoch {
		add(topology.NewHeartbeatStatus(statusStaleTopology, "The member's topology epoch %d is behind the group's topology epoch %d.", m.topologyEpoch, g.topology.Epoch))
	}
	add(delayed)
	add(g.plan.Problem)
	if g.shutdownRequester != "" {
		add(topology.NewHeartbeatStatus(statusShutdownApplication,
			"Streams group member %s encountered a fatal error and requested a shutdown for the entire application.", g.shutdownRequester))
	}
	missingTags := slices.DeleteFunc(strings.Split(g.assignmentConfigs[settingRackAwareTags], ","), func(key string) bool {
		_, ok := m.tags[key]
		return ok || key == ""
	})
	if version >= 1 && len(missingTags) > 0 {
		add(topology.NewHeartbeatStatus(statusMissingClientTags, "Missing required client tags for rack-aware standby assignment: [%s]. "+
			"Configure them via 'client.tag.<tagKey>' in your Streams config.", strings.Join(missingTags, ", ")))
	}
	return statuses
}
