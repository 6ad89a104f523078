package mirrorstate

import "github.com/moldau-broker/moldau/internal/tagged"

// A request of the coordinator can arrive long after it was sent, for example if its broker was frozen. So each request names the
// state that it expects, and the controller rejects it in any other. Package offsetcopy does the same for offset commits.
const (
	// IfLink is a tagged field of a topic in IncrementalAlterConfigs, CreatePartitions and CreateTopics. The request fails with
	// POLICY_VIOLATION unless the topic's setting moldau.mirror has this value ("" for none). The field needs Alter on the cluster. With
	// it, CreateTopics atomically replaces an existing mirror.
	IfLink tagged.Field[string] = tagged.MirrorCondition
)
