package metadata

import (
	"slices"

	"github.com/moldau-broker/moldau/internal/wire"
)

// MaxTruncations is how many truncations the metadata keeps for one partition.
const MaxTruncations = 16

// Truncation describes the log of a leader that may have lacked committed records when its epoch began, as after an unclean
// election or a power cut. Anyone who read the partition before can tell from it whether the records that they read are gone.
// The description stays true after compaction and retention. The type is Moldau's own.
type Truncation struct {
	// Epoch is the leader's epoch. The truncation concerns only readers that last read from an older leader.
	Epoch int32 `json:"epoch"`
	// LastEpoch is the leader epoch of the last batch in the log, or -1 if that is not known.
	LastEpoch int32 `json:"last_epoch"`
	// End is the log end offset. Other records may have had the offsets from End on.
	End int64 `json:"end"`
	// FirstOpen is the first offset of the oldest transaction that had no marker in the log, or End if there was none.
	// If a read_committed reader had already passed FirstOpen, the marker that it relied on is lost.
	FirstOpen int64 `json:"first_open"`
}

// Removes reports whether the log lacked a batch that was committed before the truncation. epoch is the batch's leader epoch,
// or -1 if it has none, and end is the offset after the batch.
//
// A batch below End is gone if its epoch is newer than LastEpoch. For example, a leader writes the offsets 90 to 99 in epoch 4
// and fails before it commits them. Its successor commits other records at 90 to 94 in epoch 5. If the first leader then wins
// an unclean election, End is 100, and yet the batches of epoch 5 are gone.
//
// A result of true is certain. A result of false is certain unless the batch's epoch is older than LastEpoch, and the reader got
// it from a leader newer than LastEpoch. The leader's epoch check (KIP-595) covers that case.
func (t Truncation) Removes(epoch int32, end int64) bool {
	return end > t.End || t.LastEpoch >= 0 && epoch > t.LastEpoch
}

// IsValid reports whether the fields agree with each other.
func (t Truncation) IsValid() bool {
	return -1 <= t.LastEpoch && t.LastEpoch < t.Epoch && 0 <= t.FirstOpen && t.FirstOpen <= t.End
}

// Join returns one truncation that removes all that t and the newer one remove.
func (t Truncation) Join(newer Truncation) Truncation {
	if t.LastEpoch >= 0 && (newer.LastEpoch < 0 || t.LastEpoch < newer.LastEpoch) {
		newer.LastEpoch = t.LastEpoch
	}
	newer.End, newer.FirstOpen = min(t.End, newer.End), min(t.FirstOpen, newer.FirstOpen)
	return newer
}

// Truncations lists the truncations of a partition, oldest first. Its methods never change it.
type Truncations []Truncation

// NewestEpoch returns the epoch of the newest truncation, or -1.
func (list Truncations) NewestEpoch() int32 {
	if len(list) == 0 {
		return -1
	}
	return list[len(list)-1].Epoch
}

// Since returns one truncation that removes all that the truncations after the given leader epoch remove. It returns nil if
// there was none.
func (list Truncations) Since(epoch int32) (joined *Truncation) {
	for _, t := range list {
		if joined != nil {
			t = joined.Join(t)
		}
		if t.Epoch > epoch {
			joined = &t
		}
	}
	return joined
}

// With returns the list with t at its end, unless the list already has a truncation of t's epoch or a newer one. If the list
// would exceed MaxTruncations, its two oldest entries become one.
func (list Truncations) With(t Truncation) Truncations {
	n := len(list)
	switch {
	case t.Epoch <= list.NewestEpoch():
		return list
	case n > 0 && list[n-1] == Truncation{list[n-1].Epoch, t.LastEpoch, t.End, t.FirstOpen}:
		list = list[:n-1] // The log has not changed, so repeated power cuts of an idle partition take only one entry.
	case n >= MaxTruncations:
		list = slices.Concat(Truncations{list[0].Join(list[1])}, list[2:])
	}
	return append(slices.Clip(list), t)
}

func (list *Truncations) fields(c *wire.Codec) {
	wire.Array(c, (*[]Truncation)(list), 24, func(t *Truncation) {
		c.Int32(&t.Epoch)
		c.Int32(&t.LastEpoch)
		c.Int64(&t.End)
		c.Int64(&t.FirstOpen)
	})
}

// Bytes returns the list as the value of the tagged field tagged.Truncations. The result is never empty.
func (list Truncations) Bytes() []byte {
	c := wire.NewWriter(nil)
	list.fields(c)
	return c.Buffer()
}

// ParseTruncations decodes the result of [Truncations.Bytes].
func ParseTruncations(value []byte) (list Truncations, _ error) {
	c := wire.NewReader(value)
	list.fields(c)
	return list, c.Finish()
}
