package mirrorstate

import "github.com/moldau-broker/moldau/internal/tagged"

// A request of the coordinator can arrive long after it was sent, for example if its broker was frozen. So each request names the
// state that it expects, and the controller rejects it in any other. Package offsetcopy does the same for offset commits.
const (
	// IfLink is a tagged field of a topic in IncrementalAlterConfigs, CreatePartitions and CreateTopics. The request fails with
	// POLICY_VIOLATION unless the topic's setting moldau.mirror has this value ("" for none). The field needs Alter on the cluster. With
	// it, CreateTopics atomically replaces an existing mirror.
	IfLink tagged.Field[string] = tagged.MirrorCondition
	// IfPromotions goes with IfLink. The request fails if any mirror was promoted since the coordinator read this number from the
	// metadata. IfLink alone would let a late request create a mirror after a promotion, because a missing topic has no link.
	IfPromotions tagged.Field[int64] = tagged.MirrorOrigin
)

// ReplacedField is a tagged field of DescribeCluster, with which a mirror asks its source whether a restore has replaced that cluster.
// The request has the name of a topic that the client may read. The response has one of the three values below.
const ReplacedField tagged.Field[string] = tagged.MirrorOrigin

// The answers in ReplacedField.
const (
	NotReplaced   = "no"
	Replaced      = "yes"
	MayBeReplaced = "unknown" // The source's bucket does not answer, or the client lacks the permission.
)
