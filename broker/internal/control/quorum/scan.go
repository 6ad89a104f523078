package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// LogScan describes the files of a metadata log that no node has open.
type LogScan struct {
	// Corruption says why a start would lose records that were synced. It is empty if the log is intact,
	// or has only the unsynced end that a crash leaves.
	Corruption string
	// Lost describes each part of the log that cannot be read.
	Lost []string

	End       int64 // The end offset that a start would recover.
	Highest   int64 // The highest end offset that any file mentions.
	SyncedEnd int64 // -1 if Moldau has not run on this log, or has lost that file.
	Epoch     int32 // The highest leader epoch that any file mentions.

	CatchingUp   bool                   // The node had not yet copied all records that it may have lost.
	RanOnKafka   bool                   // Apache Kafka has written quorum-state last.
	HasSnapshot  bool                   // An intact snapshot exists. It may be the bootstrap snapshot.
	Voters       *metadata.VotersRecord // The newest readable voter set; nil with static voters.
	StaticVoters []int32                // The static voters of the last run, from quorum-state.
}

// ScanLog reads the metadata log in dir and changes no file. It passes each readable data batch of the
// newest snapshot, and of the log after it, to visit. The argument intact is false from the first
// corrupt byte on. clean says whether the node's last shutdown was clean.
func ScanLog(fsys vfs.FS, dir string, clean bool, visit func(b batch.Batch, intact bool)) (LogScan, error) {
	s := logScanner{fs: fsys, dir: dir, visit: visit}
	synced, err := readSyncedEnd(fsys, dir)
	if s.SyncedEnd, s.syncedEpoch = synced.End, synced.Epoch; err != nil {
		return s.LogScan, err
	}
	bases, err := listSegments(fsys, dir)
	if err != nil {
		return s.LogScan, err
	}
	s.readElectionFile()
	if err := s.scanSnapshots(bases); err != nil {
		return s.LogScan, err
	}
	for _, base := range bases {
		if err := s.scanSegment(base); err != nil {
			return s.LogScan, err
		}
	}
	s.conclude(clean)
	return s.LogScan, nil
}

// logScanner is the state of ScanLog.
type logScanner struct {
	LogScan

	fs    vfs.FS
	dir   string
	visit func(b batch.Batch, intact bool)

	snapshotEnd int64  // The snapshot has replaced the records below this offset.
	next        int64  // The offset that the next batch should have.
	syncedEpoch int32  // Of the record before SyncedEnd; -1 if unknown.
	maxEpoch    int32  // No batch can have a higher epoch.
	wrongEpoch  bool   // The first defect is an epoch. Recovery would keep that batch, or the one before it.
	lastEpoch   int32  // Of the previous batch.
	defect      string // The first thing that is wrong in the files.
	skipping    bool   // Bytes were skipped since the last readable batch.
}

// listSegments returns the base offsets of the segments in dir, ascending.
func listSegments(fsys vfs.FS, dir string) (bases []int64, err error) {
	files, err := fsys.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, f := range files {
		base, err := strconv.ParseInt(strings.TrimSuffix(f.Name(), ".log"), 10, 64)
		if err == nil && f.Name() == segmentFileName(base) {
			bases = append(bases, base)
		}
	}
	slices.Sort(bases)
	return bases, nil
}

func segmentFileName(base int64) string { return fmt.Sprintf("%020d.log", base) }

// scanSnapshots reads the snapshot from which a start would begin: the newest intact one. If only
// the bootstrap snapshot is intact and the log cannot replace a corrupt one, it reads the intact
// batches of the corrupt snapshot.
func (s *logScanner) scanSnapshots(bases []int64) error {
	ids, err := listSnapshots(s.fs, s.dir)
	if err != nil {
		return err
	}
	var corrupt kraft.SnapshotID
	for _, id := range slices.Backward(ids) {
		s.Highest, s.Epoch = max(s.Highest, id.End), max(s.Epoch, id.Epoch)
		snap, err := readSnapshot(s.fs, s.dir, id)
		if _, ok := errors.AsType[*corruptFileError](err); ok {
			corrupt = cmp.Or(corrupt, id)
			continue
		}
		if err != nil {
			return err
		}
		s.HasSnapshot, s.Voters, s.snapshotEnd, s.End = true, snap.voters, id.End, id.End
		if id != bootstrapID { // The first leader copies the bootstrap records to the log.
			for _, b := range snap.batches {
				s.visit(b, true)
			}
		}
		break
	}
	s.next = s.snapshotEnd
	if len(bases) > 0 {
		s.next = min(bases[0], s.snapshotEnd)
	}
	if s.snapshotEnd > 0 || corrupt == bootstrapID || len(bases) > 0 && bases[0] == 0 {
		return nil
	}
	s.defect = snapshotFileName(corrupt) + " is corrupt"
	s.Lost = append(s.Lost, "a part of the snapshot "+snapshotFileName(corrupt))
	s.snapshotEnd, s.next = corrupt.End, corrupt.End
	if len(bases) > 0 {
		s.next = min(bases[0], corrupt.End)
	}
	content, err := vfs.ReadFile(s.fs, filepath.Join(s.dir, snapshotFileName(corrupt)))
	forEachReadableBatch(content, s.useBatch, func(int) {})
	return err
}

// forEachReadableBatch calls readable for each batch with a correct checksum, and unreadable with the
// position of each byte between such batches.
func forEachReadableBatch(content []byte, readable func(batch.Batch), unreadable func(position int)) {
	for at := 0; at < len(content); {
		if b := batch.Batch(content[at:]); len(b) >= batch.HeaderLen && b.Magic() == batch.Magic {
			if b, _, err := batch.ParseFirstBatch(b); err == nil && b.CheckCRC() == nil {
				readable(b)
				at += len(b)
				continue
			}
		}
		unreadable(at)
		at++
	}
}

func (s *logScanner) scanSegment(base int64) error {
	name := segmentFileName(base)
	content, err := vfs.ReadFile(s.fs, filepath.Join(s.dir, name))
	if err != nil {
		return err
	}
	if base != s.next {
		s.defect = cmp.Or(s.defect, fmt.Sprintf("the records before %s end at offset %d", name, s.next))
	}
	s.skipTo(base)
	forEachReadableBatch(content, func(b batch.Batch) { s.scanBatch(name, b) }, func(position int) {
		if !s.skipping {
			s.defect, s.skipping = cmp.Or(s.defect, fmt.Sprintf("%s cannot be read at byte %d", name, position)), true
		}
	})
	return nil
}

// skipTo continues at the given offset, and notes the records before it as lost.
func (s *logScanner) skipTo(offset int64) {
	if from := max(s.next, s.snapshotEnd); offset > from {
		s.Lost = append(s.Lost, fmt.Sprintf("the records at the offsets %d to %d", from, offset-1))
	}
	s.next, s.skipping = offset, false
}

func (s *logScanner) scanBatch(file string, b batch.Batch) {
	switch {
	case s.skipping && b.BaseOffset() < s.next:
		return // A power failure can bring back a batch that was truncated.
	case s.skipping:
		s.skipTo(b.BaseOffset())
	case b.BaseOffset() != s.next || s.hasWrongEpoch(b):
		s.wrongEpoch = s.wrongEpoch || s.defect == "" && b.BaseOffset() == s.next
		// The checksum does not cover these two fields, so the records are still right.
		s.defect = cmp.Or(s.defect, fmt.Sprintf("the batch at offset %d in %s has a wrong offset or leader epoch", s.next, file))
	}
	if s.next >= s.snapshotEnd {
		s.useBatch(b)
	}
	s.next += int64(b.LastOffsetDelta()) + 1
	s.lastEpoch, s.Epoch, s.Highest = b.LeaderEpoch(), max(s.Epoch, b.LeaderEpoch()), max(s.Highest, s.next)
	if s.defect == "" {
		s.End = max(s.End, s.next)
	}
}

// hasWrongEpoch compares a batch with the one before it and with the other files. With too high an epoch, a node
// would win elections against longer logs.
func (s *logScanner) hasWrongEpoch(b batch.Batch) bool {
	endsSynced := b.NextOffset() == s.SyncedEnd && s.SyncedEnd > s.snapshotEnd && s.syncedEpoch > 0
	return b.LeaderEpoch() < s.lastEpoch || b.LeaderEpoch() > s.maxEpoch || endsSynced && b.LeaderEpoch() != s.syncedEpoch
}

// useBatch passes a data batch to the caller, and takes the voters from a control batch.
func (s *logScanner) useBatch(b batch.Batch) {
	if !b.IsControl() {
		s.visit(b, s.defect == "")
		return
	}
	var control decodedSnapshot
	if _, err := control.readControlBatch(b); err == nil && control.voters != nil {
		s.Voters = control.voters
	}
}

// readElectionFile takes the epoch and the static voters from quorum-state. Open reports a corrupt file.
func (s *logScanner) readElectionFile() {
	stored := peekElectionState(s.fs, s.dir)
	s.Epoch, s.CatchingUp = max(s.Epoch, stored.LeaderEpoch), stored.CatchingUp
	s.RanOnKafka = stored.LeaderEpoch > 0 && !stored.StoresSyncedEnd
	if s.maxEpoch = math.MaxInt32; stored.StoresSyncedEnd { // A node stores an epoch before it appends records of it.
		listed, _ := logstore.ReadLeaderEpochs(s.fs, s.dir).Latest()
		s.maxEpoch = max(stored.LeaderEpoch, listed.Epoch)
	}
	for _, v := range stored.CurrentVoters {
		s.StaticVoters = append(s.StaticVoters, v.ID)
	}
}

// conclude decides whether the defects are corruption or the result of a crash.
func (s *logScanner) conclude(clean bool) {
	ids, _ := listSnapshots(s.fs, s.dir) // scanSnapshots has reported an error.
	synced := s.SyncedEnd
	if len(ids) > 0 {
		synced = max(synced, ids[len(ids)-1].End) // A snapshot has only committed records.
	}
	switch {
	case s.End < synced:
		s.Corruption = cmp.Or(s.defect, fmt.Sprintf("it ends at offset %d", s.End)) + fmt.Sprintf(", but it had records up to offset %d", synced)
	case s.defect == "":
	case s.wrongEpoch, clean && s.SyncedEnd != s.End: // A clean shutdown leaves no unsynced end.
		s.Corruption = s.defect
	case s.SyncedEnd < 0 && (s.Highest > s.End || len(s.Lost) > 0):
		// A power failure can leave a gap in the unsynced end, too. Without the synced end, it is
		// safer to call every such gap corruption.
		s.Corruption = s.defect
	}
	s.Highest = max(s.Highest, synced)
	if s.skipping && s.Highest <= s.next && s.SyncedEnd != s.next {
		s.Lost = append(s.Lost, fmt.Sprintf("the records from offset %d on", s.next))
	}
	s.skipTo(s.Highest)
}
