package streams

import "maps"

// memberState is a member's progress towards its target assignment. The numbers match those that
// Kafka stores in __consumer_offsets.
type memberState int8

const (
	stable             memberState = 1 // The member has all tasks of its epoch.
	awaitingRevocation memberState = 2 // The member must confirm that it has given up tasks.
	awaitingRelease    memberState = 3 // Other members still own tasks of this member's target.
)

// currentAssignment holds a member's epoch, the tasks that the member has now, and the tasks that it
// must give up.
type currentAssignment struct {
	epoch, previousEpoch int32
	state                memberState
	assigned, revoking   taskSet
}

func (a currentAssignment) isStableAtEpoch(epoch int32) bool {
	return a.state == stable && a.epoch == epoch
}

func (a currentAssignment) equals(b currentAssignment) bool {
	return a.epoch == b.epoch && a.previousEpoch == b.previousEpoch && a.state == b.state &&
		maps.Equal(a.assigned, b.assigned) && maps.Equal(a.revoking, b.revoking)
}

// computeNextAssignment moves a member one step towards its target assignment. First the member must
// give up the tasks that it loses. After that, it gets the epoch of the target assignment, and those
// new tasks that no other member still holds. owned holds the tasks that the member reported in its
// heartbeat, or nil if it reported nothing.
func (g *streamsGroup) computeNextAssignment(m member, owned taskSet) currentAssignment {
	mayStillOwn := func(tasks taskSet) bool { return len(tasks) > 0 && (owned == nil || tasks.countCommonTasks(owned) > 0) }
	if m.isStableAtEpoch(g.targetEpoch) || mayStillOwn(m.revoking) {
		return m.currentAssignment
	}
	target, blocked := g.targets[m.id], g.findTasksOwnedByOthers(m)
	next := currentAssignment{epoch: m.epoch, previousEpoch: m.epoch, state: awaitingRevocation}
	next.assigned, next.revoking = splitKeptAndRevokedTasks(m.assigned, target, blocked)
	if mayStillOwn(next.revoking) {
		if m.state == awaitingRevocation { // The member has completed one revocation and begins the next.
			next.epoch++
		}
		return next
	}
	next.epoch, next.state, next.revoking = g.targetEpoch, stable, nil
	for wanted := range target {
		switch {
		case next.assigned.contains(wanted):
		case blocked.contains(wanted):
			next.state = awaitingRelease
		case wanted.role == active:
			delete(next.assigned, taskWithRole{wanted.Task, standby})
			delete(next.assigned, taskWithRole{wanted.Task, warmup})
			next.assigned[wanted] = g.targetEpoch
		default:
			next.assigned[wanted] = 0
		}
	}
	return next
}

// splitKeptAndRevokedTasks decides which tasks a member keeps and which it must give up. If only the
// role of a task changes (active, standby or warm-up), the member keeps the task during the change.
// Otherwise the client would close the task's state stores.
func splitKeptAndRevokedTasks(assigned, target, blocked taskSet) (kept, revoked taskSet) {
	kept, revoked = make(taskSet), make(taskSet)
	for held, since := range assigned {
		wanted, stays := target.findTaskInAnyRole(held.Task)
		switch {
		case stays && (wanted == held || wanted.role == active): // A standby or warm-up task keeps its role until it becomes active.
			kept[held] = since
		case !stays || blocked.contains(wanted):
			revoked[held] = since
		case held.role == active: // The next owner must wait until this member has stopped processing.
			kept[wanted], revoked[held] = 0, since
		default:
			kept[wanted] = 0
		}
	}
	return kept, revoked
}

// findTasksOwnedByOthers returns the tasks in a member's target assignment that it cannot take yet,
// because other members still hold them.
func (g *streamsGroup) findTasksOwnedByOthers(m member) taskSet {
	target, blocked := g.targets[m.id], make(taskSet)
	if target.isSubsetOf(m.assigned) {
		return blocked
	}
	for _, other := range g.members {
		if other.id == m.id {
			continue
		}
		for _, tasks := range []taskSet{other.assigned, other.revoking} {
			for held := range tasks {
				wanted, ok := target.findTaskInAnyRole(held.Task)
				if ok && (other.processID == m.processID || held.role == active && wanted.role == active) {
					blocked[wanted] = 0
				}
			}
		}
	}
	return blocked
}
