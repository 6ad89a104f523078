package streams

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
)

func isBlank(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }

func validateGroupAndMemberIDs(groupID, memberID string) *group.APIError {
	switch {
	case isBlank(&memberID):
		return group.NewAPIError(kerr.InvalidRequest, "MemberId can't be empty.")
	case isBlank(&groupID):
		return group.NewAPIError(kerr.InvalidRequest, "GroupId can't be empty.")
	}
	return nil
}

// validateHeartbeat runs the checks that do not depend on the group's state.
func validateHeartbeat(req *kmsg.StreamsGroupHeartbeatRequest) *group.APIError {
	hasPattern := func(s topology.Subtopology) bool { return len(s.SourceTopicRegex) > 0 }
	if req.Topology != nil && slices.ContainsFunc(req.Topology.Subtopologies, hasPattern) {
		return group.NewAPIError(kerr.InvalidRequest, "Regular expressions for source topics are not supported yet.")
	}
	if err := validateGroupAndMemberIDs(req.Group, req.MemberID); err != nil {
		return err
	}
	switch {
	case isBlank(req.InstanceID):
		return group.NewAPIError(kerr.InvalidRequest, "InstanceId can't be empty.")
	case isBlank(req.RackID):
		return group.NewAPIError(kerr.InvalidRequest, "RackId can't be empty.")
	case max(countTasksInHeartbeat(req), len(req.TaskOffsets), len(req.TaskEndOffsets)) > topology.MaxTasks:
		return group.NewAPIError(kerr.InvalidRequest, "The heartbeat reports more than %d tasks.", topology.MaxTasks)
	case req.MemberEpoch == epochJoin:
		return validateJoin(req)
	case req.MemberEpoch == epochTemporaryLeave && req.InstanceID == nil:
		return group.NewAPIError(kerr.InvalidRequest, "InstanceId can't be null.")
	case req.MemberEpoch < epochTemporaryLeave:
		return group.NewAPIError(kerr.InvalidRequest, "MemberEpoch is %d, but must be greater than or equal to -2.", req.MemberEpoch)
	case (req.ActiveTasks == nil) != (req.StandbyTasks == nil) || (req.ActiveTasks == nil) != (req.WarmupTasks == nil):
		return group.NewAPIError(kerr.InvalidRequest, "If one task-type is non-null, all must be non-null.")
	case req.Topology != nil:
		return group.NewAPIError(kerr.InvalidRequest, "Topology can only be provided when (re-)joining.")
	}
	return nil
}

func countTasksInHeartbeat(req *kmsg.StreamsGroupHeartbeatRequest) (n int) {
	for _, ids := range slices.Concat(req.ActiveTasks, req.StandbyTasks, req.WarmupTasks) {
		n += len(ids.Partitions)
	}
	return n
}

func validateJoin(req *kmsg.StreamsGroupHeartbeatRequest) *group.APIError {
	isEmptyList := func(tasks []kmsg.TaskIDs) bool { return tasks != nil && len(tasks) == 0 }
	switch {
	case req.RebalanceTimeoutMillis == unset:
		return group.NewAPIError(kerr.InvalidRequest, "RebalanceTimeoutMs must be provided in first request.")
	case !isEmptyList(req.ActiveTasks):
		return group.NewAPIError(kerr.InvalidRequest, "ActiveTasks must be empty when (re-)joining.")
	case !isEmptyList(req.StandbyTasks):
		return group.NewAPIError(kerr.InvalidRequest, "StandbyTasks must be empty when (re-)joining.")
	case !isEmptyList(req.WarmupTasks):
		return group.NewAPIError(kerr.InvalidRequest, "WarmupTasks must be empty when (re-)joining.")
	case req.Topology == nil:
		return group.NewAPIError(kerr.InvalidRequest, "Topology must be non-null when (re-)joining.")
	}
	if err := topology.Validate(req.Topology); err != nil {
		return group.NewAPIError(kerr.StreamsInvalidTopology, "%v", err)
	}
	return nil
}

// validateEpoch checks the epoch in a heartbeat. The member may have missed the response with its
// new epoch, so the previous epoch is accepted if the member owns only tasks that are assigned to it.
func (a currentAssignment) validateEpoch(epoch int32, owned taskSet) *group.APIError {
	const format = "The streams group member has a %s member epoch (%d) than the one known by the group coordinator (%d). " +
		"The member must abandon all its partitions and rejoin."
	switch {
	case epoch > a.epoch:
		return group.NewAPIError(kerr.FencedMemberEpoch, format, "greater", epoch, a.epoch)
	case epoch < a.epoch && (epoch != a.previousEpoch || owned == nil || !owned.isSubsetOf(a.assigned)):
		return group.NewAPIError(kerr.FencedMemberEpoch, format, "smaller", epoch, a.epoch)
	case a.state < stable || a.state > awaitingRelease:
		return group.NewAPIError(kerr.FencedMemberEpoch, "A newer release has written the state of the member. The member must abandon all its tasks and rejoin.")
	}
	return nil
}

// validateReportedTasks checks that the tasks in a heartbeat exist.
func validateReportedTasks(req *kmsg.StreamsGroupHeartbeatRequest, plan *topology.ExecutionPlan) *group.APIError {
	if plan.Problem != nil {
		return nil
	}
	for _, ids := range slices.Concat(req.ActiveTasks, req.StandbyTasks, req.WarmupTasks) {
		count, ok := plan.TaskCounts[ids.SubtopologyID]
		if !ok {
			return group.NewAPIError(kerr.InvalidRequest, "Subtopology %s does not exist in the topology.", ids.SubtopologyID)
		}
		for _, n := range ids.Partitions {
			if n < 0 || n >= count {
				return group.NewAPIError(kerr.InvalidRequest, "Task %d for subtopology %s is invalid. Number of tasks for this subtopology: %d",
					n, ids.SubtopologyID, count)
			}
		}
	}
	return nil
}
