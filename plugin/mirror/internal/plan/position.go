package plan

import (
	"slices"
	"time"
)

// Position tracks which cluster owns a group's offset in one partition. The source owns it until a client commits in this cluster.
// From then on the mirror never changes the local offset. For example:
//
//  1. The group commits 40 at the source, and the mirror copies that: Here and Seen are 40.
//  2. Its consumers move to this cluster and commit 55: Here is 55, and Moved is true.
//  3. A consumer at the source commits 70. The local offset stays 55, and IsDisputed is true, which blocks a planned promotion.
//  4. An operator deletes the group here. The source owns the offset again, and the mirror copies 70.
type Position struct {
	// Here is the group's local offset as the mirror coordinator last saw it.
	Here int64 `json:"here"`
	// Sent lists the start offsets that the mirror may have set for a share group since it read Here. The mirror needs this list
	// to recognize its own changes, because a share group's start offset does not show who has set it.
	Sent []int64 `json:"sent,omitempty"`
	// Moved is true if a client of this cluster has committed Here.
	Moved bool `json:"moved,omitempty"`
	// Seen is the group's offset at the source when the mirror coordinator last read it.
	Seen int64 `json:"seen"`
	// IsDisputed is true if the group has moved, but may not have continued where it stopped at the source. Either it has also
	// committed at the source since, or its consumers began here without a current copy of their offset.
	IsDisputed bool `json:"is_disputed,omitempty"`
	// MayLackResults is true if this cluster has deleted records that the group may have produced. The group's local offset then
	// claims work whose output is gone. The flag is cleared once that offset is a copy, or is no higher than the source's.
	MayLackResults bool `json:"may_lack_results,omitempty"`

	metadata string
	commitMs int64 // When a client committed Here, or 0 if Here is a copy.
	// isSet is true if this mirror coordinator has committed the offset, and none of the group's offsets has changed at the source
	// since. While it is false, the mirror sets a share group's start offset even if the value is the same. That discards any later
	// records that the group has acknowledged here.
	isSet       bool
	isSeen      bool      // This mirror coordinator has read the local offset.
	refusals    int       // How many commits in a row the group coordinator has rejected.
	committedAt time.Time // When the poll began whose offset the mirror last tried to commit.
}

const maxSent = 4

// isOwn reports whether local, the group's present offset in this cluster, was committed by a client and not by the mirror. A commit
// from before the time sinceMs does not count, because the topic was not a mirror yet.
func (at *Position) isOwn(local Offset, sinceMs int64, isShare bool) bool {
	if isShare {
		return local.At != NoOffset && (at.Moved || local.At != at.Here && !slices.Contains(at.Sent, local.At))
	}
	return local.CommitMs > sinceMs
}

// observe updates the position from the group's present offsets in this cluster (local) and at the source. isOwn is the result of
// Position.isOwn. hasGroupChanged is true if any offset of the group has changed at the source since the last poll. The result is
// true if the caller must store the position.
func (at *Position) observe(local Offset, source int64, isOwn, hasGroupChanged bool) (isChanged bool) {
	was := *at
	// Consumers that begin without a copy, or from a copy above the source's offset, may skip records.
	beganAhead := !was.Moved && (was.Seen == NoOffset || was.Here > source || was.Here == NoOffset && len(was.Sent) == 0)
	at.Moved, at.IsDisputed = isOwn, isOwn && (was.IsDisputed || hasGroupChanged || beganAhead)
	at.MayLackResults = was.MayLackResults && !local.IsCopy && local.At > source
	at.Here, at.Seen, at.metadata, at.commitMs, at.isSeen = local.At, source, local.Metadata, local.CommitMs, true
	if at.isSet = was.isSet && !hasGroupChanged; at.Here != was.Here {
		at.Sent = nil
	}
	return at.Here != was.Here || at.Seen != was.Seen || at.Moved != was.Moved || at.IsDisputed != was.IsDisputed || at.MayLackResults != was.MayLackResults
}
