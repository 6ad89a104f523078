package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Start describes a start of a broker.
type Start struct {
	BrokerEpoch int64
	Incarnation kafkaid.ID
	// Dirs has, by directory id, the broker epoch of the last start in which each directory of the node
	// took part. Only the directory of the metadata log has it, and only if there are others.
	Dirs map[kafkaid.ID]int64
}

// startEntryBytes is the size of a broker epoch and an id. A stored Start has one such entry with the incarnation id,
// and then one for each directory.
const startEntryBytes = 8 + 16

// LastStart returns the value of the last RecordStart on this directory. ok is false if it is unknown.
func (s *Store) LastStart() (last Start, ok bool) {
	value, _ := s.Fact(lastStart)
	for entry := range slices.Chunk(value, startEntryBytes) {
		epoch, id := int64(binary.BigEndian.Uint64(entry)), kafkaid.ID(entry[8:])
		if ok {
			last.Dirs[id] = epoch
		} else {
			last, ok = Start{epoch, id, map[kafkaid.ID]int64{}}, true
		}
	}
	return last, ok
}

// RecordStart durably stores the registration of the running broker. With it, a later start can notice
// that the directory was replaced by an older copy. A failure is only logged, because a broker must be
// able to start on a full disk.
func (s *Store) RecordStart(start Start) {
	value := append(binary.BigEndian.AppendUint64(nil, uint64(start.BrokerEpoch)), start.Incarnation[:]...)
	for _, id := range slices.SortedFunc(maps.Keys(start.Dirs), func(a, b kafkaid.ID) int { return bytes.Compare(a[:], b[:]) }) {
		value = append(binary.BigEndian.AppendUint64(value, uint64(start.Dirs[id])), id[:]...)
	}
	if err := s.SetFact(lastStart, value); err != nil {
		s.logger.Warn("startup not recorded in the journal yet; until then, a restart takes this directory for an older copy",
			slog.String("dir", s.dir), slog.Any("err", err))
	}
}

// HasKeptAllWrites reports whether the directory has all that the last process wrote: that process has stopped cleanly,
// or the machine has not restarted since.
func (s *Store) HasKeptAllWrites() bool { return s.clean || s.sameBoot }

// ExpectedLogEnds returns the offset that each log must reach according to the checkpoints and the journal. A log that
// is missing or shorter has lost records by something other than a crash. Call it before Load.
func (s *Store) ExpectedLogEnds() map[PartitionDir]int64 {
	ends := make(map[PartitionDir]int64, len(s.points))
	_, hasRun := s.LastStart()
	for key, p := range s.points {
		// The checkpoints follow a deletion later than the journal, and the name may belong to a new topic by now.
		if _, isRecorded := s.journal.Get(key.topicIDKey()); !isRecorded && hasRun && !s.isAdopted && s.lacksDirectory(key) {
			continue
		}
		end := p.flushed
		// A power cut may lose records below the high watermark, but not the directory: see syncCreation.
		if s.HasKeptAllWrites() || p.hw > end && s.lacksDirectory(key) {
			end = max(end, p.hw)
		}
		ends[PartitionDir{key.topic, key.partition}] = end
	}
	for _, id := range s.journal.Logs() {
		if key, dir := (partitionKey{id.Topic, id.Partition}), PartitionDir(id); ends[dir] == 0 {
			if end := s.journaledEnd(key); end > 0 && s.lacksDirectory(key) {
				ends[dir] = end
			}
		}
	}
	return ends
}

func (s *Store) lacksDirectory(key partitionKey) bool {
	_, err := s.fs.Stat(s.pathInDataDir(partitionDirName(key.topic, key.partition)))
	return errors.Is(err, fs.ErrNotExist)
}
