package logreport

import "github.com/moldau-broker/moldau/internal/tagged"

// Restarts is a field of an AssignReplicasToDirs request. The leader of a mirror asks the controller with it to store a
// Restart. docs/internals/adr/0037-mirrors.md has the reasons.
const Restarts tagged.Field[[]RestartRequest] = tagged.RestartRequest

// Restart says that a mirror begins again at the offset To, because its source has deleted the offsets from From on
// before they were copied. From is 0 for the first copy.
type Restart struct {
	From int64 `json:"from,omitempty"`
	To   int64 `json:"to"`
	// MirrorSinceMs identifies the link.
	MirrorSinceMs int64 `json:"since_ms"`
	// LeaderEpoch is that of the leader that has asked. No later one writes below To, unless it does not know restarts.
	LeaderEpoch int32 `json:"leader_epoch"`
}

// Covers reports whether a request for the other restart has nothing to add to this stored one.
func (r Restart) Covers(other Restart) bool {
	return r.To >= other.To && r.LeaderEpoch >= other.LeaderEpoch
}

// RestartRequest counts only while its sender leads the partition in LeaderEpoch, and the link is the same and not paused.
type RestartRequest struct {
	PartitionID
	Restart
}
