package mirrorstate

import "github.com/moldau-broker/moldau/internal/tagged"

// A request of the coordinator can arrive long after it was sent, for example if its broker was frozen. So each change
// names the state on which it was decided, and is refused in any other. Package offsetcopy has the condition for offsets.
const (
	// IfLink is a field of a topic in IncrementalAlterConfigs, CreatePartitions and CreateTopics. It has the value of
	// the topic's setting moldau.mirror, or "" for none. It needs Alter on the cluster. The refusal is POLICY_VIOLATION.
	// With it, CreateTopics replaces a mirror by a new one in one step.
	IfLink tagged.Field[string] = tagged.MirrorCondition
)
