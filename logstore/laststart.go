package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/logstore/sidefile"
)

// lastStartName is the file that names the last start of a broker on this directory. Its first line has
// the broker epoch, a space, and the incarnation id in hexadecimal. Each further line has a broker epoch
// and a directory id in the same form. Apache Kafka ignores the file.
const lastStartName = ".moldau_last_start"

// Start describes a start of a broker.
type Start struct {
	BrokerEpoch int64
	Incarnation [16]byte
	// Dirs has, by directory id, the broker epoch of the last start in which each directory of the node
	// took part. Only the directory of the metadata log has it, and only if there are others.
	Dirs map[[16]byte]int64
}

func (s *Store) readLastStart() error {
	text, err := sidefile.Read(s.fs, s.pathInDataDir(lastStartName))
	warnIfCorrupt(s.logger, err)
	s.lastStart.Store(&text)
	return errIfUnreadable(err)
}

// LastStart returns the value of the last RecordStart on this directory. ok is false if it is unknown.
func (s *Store) LastStart() (last Start, ok bool) {
	for line := range strings.Lines(string(*s.lastStart.Load())) {
		var epoch int64
		var id []byte
		switch _, err := fmt.Sscanf(line, "%d %x\n", &epoch, &id); {
		case err != nil || len(id) != len(last.Incarnation):
			return Start{}, false
		case ok:
			last.Dirs[[16]byte(id)] = epoch
		default:
			last, ok = Start{epoch, [16]byte(id), map[[16]byte]int64{}}, true
		}
	}
	return last, ok
}

// RecordStart durably stores the registration of the running broker. With it, a later start can notice
// that the directory was replaced by an older copy. A failure is only logged, because a broker must be
// able to start on a full disk.
func (s *Store) RecordStart(start Start) {
	path := s.pathInDataDir(lastStartName)
	text := fmt.Appendf(nil, "%d %x\n", start.BrokerEpoch, start.Incarnation)
	for _, id := range slices.SortedFunc(maps.Keys(start.Dirs), func(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) }) {
		text = fmt.Appendf(text, "%d %x\n", start.Dirs[id], id)
	}
	err := sidefile.Write(s.fs, path, text)
	if err == nil {
		s.lastStart.Store(&text)
		return
	}
	s.lastStart.Store(new([]byte))
	// With the old content, the directory would look like an older copy.
	if removed := s.fs.Remove(path); !errors.Is(removed, fs.ErrNotExist) {
		err = errors.Join(err, removed, s.fs.SyncDir(s.dir))
	}
	s.logger.Warn("start not recorded, the next start cannot tell this directory from an older copy", slog.String("path", path), slog.Any("err", err))
}

// HasKeptAllWrites reports whether the directory has all that the last process wrote: that process has stopped cleanly,
// or the machine has not restarted since.
func (s *Store) HasKeptAllWrites() bool { return s.clean || s.sameBoot }

// ExpectedLogEnds returns the offset that each log must reach according to the checkpoints. A log that
// is missing or shorter has lost records by something other than a crash. Call it before Load.
func (s *Store) ExpectedLogEnds() map[PartitionDir]int64 {
	ends := make(map[PartitionDir]int64, len(s.points))
	for key, p := range s.points {
		end := p.flushed
		// A power cut may lose records below the high watermark, but not the directory: see syncCreation.
		if s.HasKeptAllWrites() || p.hw > end && s.lacksDirectory(key) {
			end = max(end, p.hw)
		}
		ends[PartitionDir{key.topic, key.partition}] = end
	}
	return ends
}

func (s *Store) lacksDirectory(key partitionKey) bool {
	_, err := s.fs.Stat(s.pathInDataDir(partitionDirName(key.topic, key.partition)))
	return errors.Is(err, fs.ErrNotExist)
}
