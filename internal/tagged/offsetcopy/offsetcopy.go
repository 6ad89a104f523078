// Package offsetcopy has the tagged fields with which a client copies a group's offsets from elsewhere, without overwriting
// what the group has committed meanwhile. The coordinators know nothing else about that client. Mirrors use the fields.
package offsetcopy

import "github.com/moldau-broker/moldau/internal/tagged"

// IfOffset is a field of a partition in OffsetCommit. It has the committed offset, or -1 for none. In any other state
// the response is OFFSET_OUT_OF_RANGE. Such a commit counts as a copy. In AlterShareGroupOffsets it has the start
// offset, and a mismatch rejects the whole request.
const IfOffset tagged.Field[int64] = tagged.MirrorCondition

// These fields tell copied offsets from those that a group has committed itself.
const (
	// IsCopy is a field of the record in __consumer_offsets.
	IsCopy tagged.Field[bool] = tagged.MirrorOrigin
	// AskOrigins is a field of a group in OffsetFetch. Each offset that is no copy then has CommitMs, in Unix milliseconds.
	AskOrigins tagged.Field[bool] = tagged.MirrorOrigin
	// CommitMs is also a field of a partition in OffsetCommit. A copy replaces a client's commit only if it has that commit's time.
	CommitMs tagged.Field[int64] = tagged.MirrorOrigin
)
