package tiered

import (
	"encoding/binary"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
)

// State describes the tiered part of a log. Its methods return changed copies.
type State struct {
	// Start is Kafka's log start offset.
	Start int64
	// Epochs are the leader epochs from Start on. They count only below the epochs of the records on disk.
	Epochs checkpoint.LeaderEpochList
	// IsGuess means that the stored state is lost. Start is then 0, until the segment manifest or the leader supplies it.
	IsGuess bool
	// MayBeNew goes with IsGuess. It means that the log had no records in the bucket when it was last open.
	MayBeNew bool
	// Expected and Found go with IsGuess. They are the first offset on disk according to the checkpoint, and to the files.
	Expected, Found int64
}

// ReleasedEnd returns the offset below which records are known to have left the disk on purpose. The disk begins at localStart.
// The offsets between the two are uploaded, deleted or lost, and only the segment manifest can tell.
func (s *State) ReleasedEnd(localStart int64) int64 {
	if s != nil && s.IsGuess && s.Found == localStart {
		return min(s.Expected, localStart)
	}
	return localStart
}

// RaiseStart records that the records below an offset are deleted on purpose.
func (s State) RaiseStart(offset int64) State {
	if offset > s.Start {
		s.Start, s.IsGuess = offset, false
	}
	return s
}

// AdoptManifest takes what the replica may have lost from a confirmed segment manifest, which begins
// at start and has the given epochs. localStart is the first offset on disk.
func (s State) AdoptManifest(start int64, epochs []checkpoint.EpochEntry, localStart int64) State {
	// A follower that has lost its state stores only the epochs that it had on disk.
	lacksOldest := len(s.Epochs) == 0 || len(epochs) > 0 && max(epochs[0].Start, s.Start) < s.Epochs[0].Start
	if !s.IsGuess && (!lacksOldest || start >= localStart) {
		return s
	}
	all := EpochList(epochs)
	if len(s.Epochs) > 0 { // The segment manifest may end before them.
		all.TruncateFromEnd(s.Epochs[0].Start)
	}
	for _, e := range s.Epochs {
		all.Assign(e.Epoch, e.Start)
	}
	return State{Start: max(s.Start, min(start, localStart)), Epochs: all}
}

// JoinEpochs returns the epochs of the bucket from an offset on, followed by those of the disk, which begins at
// localStart. The result may be onDisk itself.
func (s State) JoinEpochs(from int64, onDisk checkpoint.LeaderEpochList, localStart int64) checkpoint.LeaderEpochList {
	if len(s.Epochs) == 0 || s.Start >= localStart {
		return onDisk
	}
	if len(onDisk) > 0 {
		localStart = max(localStart, onDisk[0].Start) // Retention truncates the epochs before it publishes the new start.
	}
	all := slices.Grow(slices.Clone(s.Epochs), len(onDisk))
	all.TruncateFromEnd(localStart)
	all.TruncateFromStart(from)
	for _, e := range onDisk {
		all.Assign(e.Epoch, e.Start)
	}
	return all
}

// EpochList returns the entries as a list whose epochs and offsets strictly increase.
func EpochList(epochs []checkpoint.EpochEntry) (list checkpoint.LeaderEpochList) {
	for _, e := range epochs {
		list.Assign(e.Epoch, e.Start)
	}
	return list
}

const startBytes, epochBytes = 8, 12

// Encode returns Start in 8 bytes, and each epoch and its first offset in 4 and 8 bytes, all big-endian.
func (s State) Encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, uint64(s.Start))
	for _, e := range s.Epochs {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(b, uint32(e.Epoch)), uint64(e.Start))
	}
	return b
}

// Decode is the inverse of State.Encode. It returns false for bytes of another length, such as nil.
func Decode(b []byte) (s State, ok bool) {
	if len(b)%epochBytes != startBytes {
		return State{}, false
	}
	s.Start = int64(binary.BigEndian.Uint64(b))
	for e := range slices.Chunk(b[startBytes:], epochBytes) {
		s.Epochs.Assign(int32(binary.BigEndian.Uint32(e)), int64(binary.BigEndian.Uint64(e[4:])))
	}
	return s, true
}
