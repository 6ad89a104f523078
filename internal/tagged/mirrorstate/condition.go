package mirrorstate

import "github.com/moldau-broker/moldau/internal/tagged"

// A request of the coordinator can arrive long after it was sent, for example if its broker was frozen. So each change
// names the state on which it was decided, and is refused in any other.
const (
	// IfLink is a field of a topic in IncrementalAlterConfigs, CreatePartitions and CreateTopics. It has the value of
	// the topic's setting moldau.mirror, or "" for none. It needs Alter on the cluster. The refusal is POLICY_VIOLATION.
	// With it, CreateTopics replaces a mirror by a new one in one step.
	IfLink tagged.Field[string] = tagged.MirrorCondition
	// IfOffset is a field of a partition in OffsetCommit. It has the committed offset, or -1 for none. The refusal
	// is OFFSET_OUT_OF_RANGE. Such a commit counts as a copy. In AlterShareGroupOffsets it has the start offset, and
	// the refusal is for the whole request.
	IfOffset tagged.Field[int64] = tagged.MirrorCondition
)

// These fields tell the offsets that a mirror has copied from those that a group has committed itself.
const (
	// IsCopy is a field of the record in __consumer_offsets.
	IsCopy tagged.Field[bool] = tagged.MirrorOrigin
	// AskOrigins is a field of a group in OffsetFetch. Each offset that is no copy then has CommitMs, in Unix milliseconds.
	AskOrigins tagged.Field[bool]  = tagged.MirrorOrigin
	CommitMs   tagged.Field[int64] = tagged.MirrorOrigin
)
