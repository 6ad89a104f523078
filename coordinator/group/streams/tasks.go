package streams

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
)

// taskRoleKind is the role in which a member holds a task. The constants have the same order as the
// task lists in Kafka's messages and records.
type taskRoleKind int

const (
	active  taskRoleKind = iota // The member processes the task's input.
	standby                     // The member keeps a copy of the task's state.
	warmup                      // The member builds a copy of the state in order to take over the task.
	roleCount
)

// taskWithRole is a task together with its role: active, standby or warm-up.
type taskWithRole struct {
	topology.Task

	role taskRoleKind
}

// taskSet is a set of tasks, each with its role: active, standby or warm-up. In a member's current
// assignment, an active task maps to the epoch in which the member got it (KIP-1251). All other
// values are 0.
type taskSet map[taskWithRole]int32

// parseOwnedTasks returns the tasks that a member reports as owned in a heartbeat. It returns nil if
// the heartbeat omits the task lists.
func parseOwnedTasks(req *kmsg.StreamsGroupHeartbeatRequest) taskSet {
	if req.ActiveTasks == nil {
		return nil
	}
	owned := make(taskSet)
	for r, list := range [roleCount][]kmsg.TaskIDs{req.ActiveTasks, req.StandbyTasks, req.WarmupTasks} {
		for _, ids := range list {
			for _, n := range ids.Partitions {
				owned[newTaskWithRole(ids.SubtopologyID, n, taskRoleKind(r))] = 0
			}
		}
	}
	return owned
}

func newTaskWithRole(subtopology string, partition int32, r taskRoleKind) taskWithRole {
	return taskWithRole{topology.Task{Subtopology: subtopology, Partition: partition}, r}
}

func (s taskSet) contains(c taskWithRole) bool {
	_, ok := s[c]
	return ok
}

func (s taskSet) countCommonTasks(other taskSet) (n int) {
	for c := range s {
		if other.contains(c) {
			n++
		}
	}
	return n
}

func (s taskSet) isSubsetOf(other taskSet) bool { return s.countCommonTasks(other) == len(s) }

func (s taskSet) hasSameTasks(other taskSet) bool { return len(s) == len(other) && s.isSubsetOf(other) }

// findTaskInAnyRole looks up a task in the set and returns it with its role: active, standby or warm-up.
func (s taskSet) findTaskInAnyRole(t topology.Task) (taskWithRole, bool) {
	for r := range roleCount {
		if c := (taskWithRole{t, r}); s.contains(c) {
			return c, true
		}
	}
	return taskWithRole{}, false
}

// listTasks returns the sorted tasks that have one of the roles.
func (s taskSet) listTasks(roles ...taskRoleKind) (tasks []topology.Task) {
	for c := range s {
		if slices.Contains(roles, c.role) {
			tasks = append(tasks, c.Task)
		}
	}
	slices.SortFunc(tasks, topology.Task.Compare)
	return tasks
}

// toTaskIDs is like listTasks, but groups the tasks by subtopology. It never returns nil.
func (s taskSet) toTaskIDs(roles ...taskRoleKind) []kmsg.TaskIDs {
	list := []kmsg.TaskIDs{}
	for _, t := range s.listTasks(roles...) {
		if len(list) == 0 || list[len(list)-1].SubtopologyID != t.Subtopology {
			list = append(list, kmsg.TaskIDs{SubtopologyID: t.Subtopology})
		}
		last := &list[len(list)-1]
		last.Partitions = append(last.Partitions, t.Partition)
	}
	return list
}

func (s taskSet) toAssignment() kmsg.StreamsAssignment {
	return kmsg.StreamsAssignment{ActiveTasks: s.toTaskIDs(active), StandbyTasks: s.toTaskIDs(standby), WarmupTasks: s.toTaskIDs(warmup)}
}
