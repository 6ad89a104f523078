package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// lastStartName is the file that names the last start of a broker on this directory. It has one line:
// the broker epoch, a space, and the incarnation id in hexadecimal. Apache Kafka ignores the file.
const lastStartName = ".moldau_last_start"

// LastStart returns the values of the last RecordStart on this directory. ok is false if they are unknown.
func (s *Store) LastStart() (brokerEpoch int64, incarnation [16]byte, ok bool) {
	text, err := vfs.ReadFile(s.fs, s.pathInDataDir(lastStartName))
	if err != nil {
		return 0, incarnation, false
	}
	var id []byte
	_, err = fmt.Sscanf(string(text), "%d %x\n", &brokerEpoch, &id)
	return brokerEpoch, incarnation, copy(incarnation[:], id) == len(incarnation) && err == nil
}

// RecordStart durably stores the registration of the running broker. With it, a later start can notice
// that the directory was replaced by an older copy. A failure is only logged, because a broker must be
// able to start on a full disk.
func (s *Store) RecordStart(brokerEpoch int64, incarnation [16]byte) {
	path := s.pathInDataDir(lastStartName)
	err := vfs.WriteFileAtomic(s.fs, path, fmt.Appendf(nil, "%d %x\n", brokerEpoch, incarnation))
	if err == nil {
		return
	}
	// With the old content, the directory would look like an older copy.
	if removed := s.fs.Remove(path); !errors.Is(removed, fs.ErrNotExist) {
		err = errors.Join(err, removed, s.fs.SyncDir(s.dir))
	}
	s.logger.Warn("start not recorded, the next start cannot tell this directory from an older copy", slog.String("path", path), slog.Any("err", err))
}

// ExpectedLogEnds returns the offset that each log must reach according to the checkpoints. A log that
// is missing or shorter has lost records by something other than a crash. Call it before Load.
func (s *Store) ExpectedLogEnds() map[PartitionDir]int64 {
	ends := make(map[PartitionDir]int64, len(s.points))
	for key, p := range s.points {
		end := p.flushed
		if s.clean || s.sameBoot { // A power cut may lose records below the high watermark.
			end = max(end, p.hw)
		}
		ends[PartitionDir{key.topic, key.partition}] = end
	}
	return ends
}
