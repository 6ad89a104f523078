package plan

import (
	"cmp"
	"slices"
	"time"
)

// Position tracks whether the mirror or the group itself has committed the group's local offset in one partition. For example:
//
//  1. The group commits 40 at the source, and the mirror copies that: Here and Seen are 40.
//  2. Its consumers move to this cluster and commit 55: Here is 55, Moved is true, and Source is 40. The mirror leaves the offset alone.
//  3. The source's offset rises to 70, so the move was only a test. The mirror commits 70 here once the group has no local members,
//     and Moved is false again.
type Position struct {
	// Here is the group's local offset as the mirror coordinator last saw it. A share group's offsets do not show who has set them, so
	// for such a group Sent lists the offsets that the mirror may have committed since then.
	Here int64   `json:"here"`
	Sent []int64 `json:"sent,omitempty"`
	// Moved is true if the group's own consumers have committed Here. The mirror overwrites Here only when the group's offset at the
	// source rises above Source, the highest value seen there. Lower values do not count, because the source may have lost a commit.
	Moved  bool  `json:"moved,omitempty"`
	Source int64 `json:"source,omitempty"`
	// Seen is the group's offset at the source when the mirror coordinator last read it.
	Seen int64 `json:"seen"`
	// IsDisputed is true if the group may have committed at the source more recently than here. A later local commit by the group clears it.
	IsDisputed bool  `json:"is_disputed,omitempty"`
	CommitMs   int64 `json:"commit_ms,omitempty"` // When the group committed its own local offset.
	// MayBeTrial is true if the group's local commits may be a test, because it changed an offset at the source after them. It counts only with Moved.
	MayBeTrial bool `json:"may_be_trial,omitempty"`
	// IsUnproven is true if the group's consumers may have begun here at another offset than their last one at the source, for example
	// because the copy was outdated. It lasts until the local offset is deleted.
	IsUnproven bool `json:"is_unproven,omitempty"`
	// GivenUpMs is the time up to which the group's own local commits no longer count, because the offset was overwritten or deleted. It
	// keeps such a commit from counting again if a power cut undoes the overwrite or the deletion.
	GivenUpMs int64 `json:"given_up_ms,omitempty"`
	// Lowered is the highest local offset that was later lowered or deleted. It lets the coordinator notice if a power cut brings that offset back.
	Lowered int64 `json:"lowered,omitempty"`
	// MayLackResults is true if records that the group may have produced here were deleted. It lasts while the local offset is above the source's.
	MayLackResults bool `json:"may_lack_results,omitempty"`

	metadata string
	// isSet is true if this mirror coordinator has committed the offset, and the group has not advanced at the source since. If it is
	// false, a share group's start offset is set again even if unchanged, because the group may have acknowledged records above it here.
	isSet       bool
	isSeen      bool      // This coordinator has read the local offset.
	movedIn     int       // The number of the round that read Source. Earlier rounds must not overwrite Here.
	refusals    int       // How many commits in a row were rejected.
	committedAt time.Time // When the round of the last answered commit began.
}

const maxSent = 4

// observe updates the position from a group's committed offsets in one partition. The parameter here is the offset in this cluster,
// and the parameter source is the offset in round, a snapshot of the source. hasGroupChanged is true if any offset of the group has
// changed at the source. The result is true if the caller must store the position.
func (at *Position) observe(round *Round, topic string, here Offset, source int64, hasGroupChanged, isShare bool) (changed bool) {
	was := *at
	if here.At == NoOffset && at.Here != NoOffset { // The offset was deleted, so give up all earlier commits, seen or not.
		at.GivenUpMs = max(at.GivenUpMs, round.Began.UnixMilli())
	}
	if here.At < at.Here {
		at.Lowered = max(at.Lowered, at.Here)
	}
	t := round.Topics[topic]
	changed = at.observeOwner(here, source, hasGroupChanged, round.Number, cmp.Or(t.OwnSinceMs, t.SinceMs))

	if at.Moved && (!was.Moved || at.Here != was.Here) && was.mayHaveHad(here, isShare) {
		changed, at.IsDisputed = true, true
	}
	if at.MayLackResults && (here.IsCopy || at.Here <= at.Seen) {
		changed, at.MayLackResults = true, false
	}
	if at.Moved != was.Moved && (was.Moved || was.Here != source || at.IsDisputed) {
		at.IsUnproven = true
	}
	at.IsUnproven = at.IsUnproven && here.At != NoOffset
	return changed || at.Lowered != was.Lowered || at.IsUnproven != was.IsUnproven
}

func (at *Position) isRaisedTo(here Offset) bool {
	return here.IsCopy && !at.Moved && at.Here < here.At && here.At <= at.Lowered && at.Lowered > 0
}

// mayHaveHad reports whether a group's committed offset in this cluster (the parameter here) may be an old offset, although it has changed
// and so looks like a new commit. A power cut can lose the newest offset commits, so that an overwritten offset applies again.
//   - For a consumer group, a commit time earlier than the last one seen shows that.
//   - A share group has no commit times. Its offset is suspect if the group did not run here before, and the offset is at most Lowered.
//   - If this mirror coordinator has not read a share group's offset before, it trusts only an undisputed own offset above Lowered.
func (at *Position) mayHaveHad(here Offset, isShare bool) bool {
	switch {
	case !isShare:
		return here.CommitMs < at.CommitMs && (!at.Moved || here.At > at.Here)
	case at.isSeen:
		return !at.Moved && here.At <= at.Lowered
	}
	return !at.Moved || at.IsDisputed || here.At <= at.Lowered
}

// observeOwner decides whether the group's consumers or the mirror have committed the group's local offset, and sets Moved. Commits up to
// the time sinceMs do not count as the group's own. round is the number of the source's snapshot; the rest is as in observe.
func (at *Position) observeOwner(here Offset, source int64, hasGroupChanged bool, round int, sinceMs int64) (changed bool) {
	if !at.Moved {
		at.Source = max(at.Source, source)
	}
	if here.CommitMs == 0 {
		at.GivenUpMs = max(at.GivenUpMs, at.CommitMs)
	}
	wasSeen, isOwn, isEarlier := at.isSeen, here.CommitMs > max(sinceMs, at.GivenUpMs), here.CommitMs < at.CommitMs
	hasChangedThere := hasGroupChanged || source != at.Seen
	// An older commit that a power cut has brought back is no new commit. Neither is the first offset seen after Relink has cleared Here.
	hasCommitted := here.CommitMs > at.CommitMs || here.CommitMs == at.CommitMs && here.At > at.Here && at.Here != NoOffset
	isIdle := at.MayBeTrial && (here.At == at.Here || at.Here == NoOffset) // An idle Java consumer repeats its commit every five seconds.
	at.isSeen, at.metadata, at.Seen, at.CommitMs = true, here.Metadata, source, here.CommitMs
	// If the local offset and the source's have both changed since they were last read, the coordinator cannot tell which one is newer.
	isDisputed := hasChangedThere || at.IsDisputed && (!hasCommitted || isIdle)
	changed, at.IsDisputed = at.Moved && (hasChangedThere || isDisputed != at.IsDisputed), isDisputed && at.Moved
	switch {
	case here.At == NoOffset && at.Moved: // An operator has deleted the group here.
		changed, at.Moved = true, false
	case here.IsCopy, here.CommitMs > 0 && !isOwn && (!at.Moved || isEarlier), slices.Contains(at.Sent, here.At): // A copy, or an old commit that a copy may replace.
		changed, at.Moved = at.Moved, false
	case here.At == at.Here && (at.Moved && !hasCommitted || !at.Moved && !isOwn):
		return changed
	case !at.Moved && !isOwn && (here.At == NoOffset || !wasSeen && here.At < slices.Min(append(at.Sent, at.Here))):
		changed = true // The offset has expired, or a power cut or a restore has undone the last commits.
	default:
		// The group itself has committed here. Its later commits need not be stored, because a new coordinator would reach the same conclusion.
		if changed = changed || !at.Moved || at.Source < source; !at.Moved {
			at.Source, at.IsDisputed = source, hasChangedThere
		}
		at.Moved, at.Source, at.movedIn, at.refusals = true, max(at.Source, source), round, 0
	}
	at.Here, at.Sent = here.At, nil
	return changed
}
