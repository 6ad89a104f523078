package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/logstore/internal/wal"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Severity says what a Finding means for the records.
type Severity string

// The severities, from the worst to the mildest.
const (
	Corrupt   Severity = "damaged"   // Records cannot be read, or are missing.
	Unchecked Severity = "unchecked" // A file could not be checked.
	Faulty    Severity = "faulty"    // The records are intact, but a file that describes them is wrong.
	Note      Severity = "note"      // Nothing is wrong. For example, a crash has left something that a start removes.
)

// Finding is a result of the check of a data directory.
type Finding struct {
	Severity Severity
	Path     string
	// From and To are the offsets that may be lost: [From, To). Both are 0 if they are unknown or there are none. To
	// is math.MaxInt64 if only the end is unknown.
	From, To int64
	Text     string
}

// DirVerifier checks the partitions in the data directory of a stopped node, and changes no file. Apache Kafka may
// have written them. One goroutine at a time may use it.
type DirVerifier struct {
	Findings []Finding

	reader  *DirReader
	clean   bool
	points  map[partitionKey]checkpointOffsets
	journal *journal.Journal             // Nil if it says nothing about the files.
	logged  map[partitionKey][]wal.Entry // What the next startup replays from the write-ahead log.
}

// NewDirVerifier reads the checkpoints of a directory.
func NewDirVerifier(r *DirReader) *DirVerifier {
	v := &DirVerifier{reader: r, clean: r.WasCleanShutdown(), points: map[partitionKey]checkpointOffsets{}}
	v.journal, _, _ = journal.Read(r.fs, r.dir) // Without it, less is known.
	for i, name := range []string{checkpoint.LogStarts, checkpoint.RecoveryPoints, checkpoint.HighWatermarks, checkpoint.Cleaned} {
		path := filepath.Join(r.dir, name)
		list, hasChecksum, err := checkpoint.ReadCheckedOffsets(r.fs, path)
		if len(list) > 0 && !hasChecksum && (&offsetCheckpointFile{name: name}).needsChecksum() { // Apache Kafka has run.
			v.journal = nil
		}
		v.addError(path, err)
		for _, o := range list {
			key := partitionKey{o.Topic, o.Partition}
			p := v.points[key]
			*[]*int64{&p.start, &p.flushed, &p.hw, &p.cleaned}[i] = o.Offset
			v.points[key] = p
		}
	}
	v.readWAL()
	return v
}

// readWAL checks the write-ahead log that a crash has left.
func (v *DirVerifier) readWAL() {
	path := filepath.Join(v.reader.dir, WALFolder)
	if !v.reader.Has(WALFolder) && (v.clean || v.journal == nil || !v.journal.HasWAL()) {
		return
	}
	var mark []byte
	if v.journal != nil {
		mark, _ = v.journal.Get(walSyncMark.key())
	}
	contents, err := wal.Read(v.reader.fs, v.reader.dir, wal.DecodeSyncMark(mark))
	if err != nil {
		v.add(Unchecked, path, "%v", err)
		return
	}
	defer contents.Close() //nolint:errcheck // It was only read.
	if contents.Loss != nil {
		v.add(Corrupt, path, "%v; after a power cut, the newest records of any partition may be lost", contents.Loss)
	} else if len(contents.Logs) > 0 {
		v.add(Note, path, "it has the newest records of %d partitions, and a start writes them to their segments", len(contents.Logs))
	}
	v.logged = map[partitionKey][]wal.Entry{}
	for _, log := range contents.Logs {
		v.logged[partitionKey{log.Topic, log.Partition}] = log.Entries
	}
}

func (v *DirVerifier) add(severity Severity, path, format string, args ...any) {
	v.Findings = append(v.Findings, Finding{Severity: severity, Path: path, Text: fmt.Sprintf(format, args...)})
}

// addError adds the error of reading a file that has no records, if there is one.
func (v *DirVerifier) addError(path string, err error) {
	if _, system := errors.AsType[*fs.PathError](err); system && !errors.Is(err, fs.ErrNotExist) {
		v.add(Unchecked, path, "%v", err)
	} else if err != nil {
		v.add(Faulty, path, "%v", err)
	}
}

func (v *DirVerifier) addLoss(path string, from, to int64, text string) {
	v.Findings = append(v.Findings, Finding{Corrupt, path, from, to, text})
}

// VerifyNoneMissing reports the partitions that had records at a clean stop, and for which exists is false.
func (v *DirVerifier) VerifyNoneMissing(exists func(PartitionDir) bool) {
	for _, o := range sortedCheckpointEntries(v.expectedEnds()) {
		if start := v.points[partitionKey{o.Topic, o.Partition}].start; o.Offset > start && !exists(PartitionDir{o.Topic, o.Partition}) {
			v.addLoss(filepath.Join(v.reader.dir, partitionDirName(o.Topic, o.Partition)), start, o.Offset, "the directory is missing")
		}
	}
}

func (v *DirVerifier) expectedEnds() map[partitionKey]int64 {
	ends := map[partitionKey]int64{}
	for key, p := range v.points {
		if v.clean && key.topic != metadataTopic { // After a crash, the checkpoints may list deleted partitions.
			ends[key] = p.flushed
		}
	}
	return ends
}

// SizeBytes returns the size of a partition's segments.
func (v *DirVerifier) SizeBytes(d FoundDir) (size int64) {
	found, _ := recovery.List(v.reader.fs, filepath.Join(v.reader.dir, d.Name)) // Verify reports an error.
	for _, base := range found.Bases {
		size += found.DataBytes(base)
	}
	return size
}

// Verify checks all files of a partition. compacted says that its topic is known to be compacted. progress is told of
// the bytes of each intact batch, and its error ends the check and is returned.
func (v *DirVerifier) Verify(d FoundDir, compacted bool, progress func(bytes int) error) error {
	key := partitionKey{d.Topic, d.Partition}
	p := partitionVerifier{DirVerifier: v, dir: filepath.Join(v.reader.dir, d.Name), points: v.points[key], entries: v.logged[key], progress: progress}
	var err error
	if p.found, err = recovery.List(v.reader.fs, p.dir); err != nil {
		v.add(Unchecked, p.dir, "%v", err)
		return nil
	}
	if v.journal != nil && readReplacement(v.journal, key.journalID()) == nil { // Only a startup decides which seals count then.
		p.seals = readSeals(v.journal, key.journalID(), journal.Seal)
	}
	p.compacted, p.end = compacted || p.points.cleaned > 0, p.points.start
	p.verifySmallFiles()
	for i := range p.found.Bases {
		if err := p.verifySegment(i); err != nil {
			return err
		}
	}
	p.verifyNothingMissing()
	return nil
}

// partitionVerifier is the state of DirVerifier.Verify.
type partitionVerifier struct {
	*DirVerifier

	dir       string
	found     recovery.Listing
	seals     map[int64]segment.Seal
	points    checkpointOffsets
	entries   []wal.Entry // Those of the partition in the write-ahead log.
	progress  func(bytes int) error
	compacted bool
	epochs    checkpoint.LeaderEpochList // Nil once they are known to be wrong.
	end       int64                      // Of the segments so far; math.MaxInt64 if a finding covers the end.
	gaps      []Finding                  // Between segments. They are corruption unless the log is compacted.
}

func (p *partitionVerifier) path(name string) string { return filepath.Join(p.dir, name) }

// isSynced reports whether a crash cannot have harmed what belongs to the records before an offset.
func (p *partitionVerifier) isSynced(end int64) bool { return p.clean || end <= p.points.flushed }

func (p *partitionVerifier) verifySmallFiles() {
	fsys := p.reader.fs
	var err error
	p.epochs, err = checkpoint.ReadLeaderEpochs(fsys, p.path(checkpoint.LeaderEpochs))
	if !p.isSynced(1) {
		return
	}
	p.addError(p.path(checkpoint.LeaderEpochs), err)
	if _, err := checkpoint.ReadTopicID(fsys, p.path(checkpoint.PartitionMetadata)); !errors.Is(err, fs.ErrNotExist) { // Kafka before 2.8 has none.
		p.addError(p.path(checkpoint.PartitionMetadata), err)
	}
	for _, offset := range p.found.Snapshots {
		if path := p.path(logfiles.FileName(offset, logfiles.SnapshotSuffix)); p.isSynced(offset + 1) {
			content, err := vfs.ReadFile(fsys, path)
			if err == nil {
				_, err = producer.DecodeSnapshot(content)
			}
			p.addError(path, err)
		}
	}
}

func (p *partitionVerifier) verifySegment(i int) (stopped error) {
	base, next := p.found.Bases[i], int64(-1)
	if i+1 < len(p.found.Bases) {
		next = p.found.Bases[i+1]
	}
	path := p.path(logfiles.FileName(base, logfiles.LogSuffix))
	if _, isSealed := p.seals[base]; !isSealed && i > 0 && p.end < base && base > p.points.start && p.isSynced(p.end+1) {
		p.gaps = append(p.gaps, Finding{Corrupt, path, max(p.end, p.points.start), base, "the records before this file are missing"})
	}
	report, err := verify.InspectFiles(p.reader.fs, p.dir, base, next, p.sealedEnd(base), p.compacted, func(b batch.Batch, _ int64) error {
		p.verifyBatch(b)
		stopped = p.progress(len(b))
		return stopped
	})
	if p.end = report.End; err != nil {
		p.add(Unchecked, path, "%v", err)
		p.end = math.MaxInt64
	}
	for _, h := range report.CorruptRanges {
		isLogged := func(e wal.Entry) bool {
			return e.Segment == base && e.Position <= h.Position && h.Position < e.End.Position
		}
		if !slices.ContainsFunc(p.entries, isLogged) { // Otherwise a start writes these batches again.
			p.addCorruptRange(path, h)
		}
	}
	if p.clean || next >= 0 && p.isSynced(next) { // Otherwise a start writes the indexes again.
		for _, fault := range report.Faults {
			p.add(Faulty, path, "%v", fault)
		}
	}
	return stopped
}

func (p *partitionVerifier) verifyBatch(b batch.Batch) {
	p.compacted = p.compacted || b.RecordCount() <= b.LastOffsetDelta()
	if b.LeaderEpoch() < 0 || len(p.epochs) == 0 || b.BaseOffset() < p.epochs[0].Start || !p.isSynced(b.NextOffset()) {
		return
	}
	if listed := p.epochs.EpochForOffset(b.BaseOffset()); listed != b.LeaderEpoch() {
		p.add(Faulty, p.path(checkpoint.LeaderEpochs), "it has the leader epoch %d for offset %d, the batch has %d", listed, b.BaseOffset(), b.LeaderEpoch())
		p.epochs = nil
	}
}

func (p *partitionVerifier) addCorruptRange(path string, h CorruptRange) {
	text := fmt.Sprintf("%d bytes at position %d: %s", h.SizeBytes, h.Position, h.Reason)
	isTail := h.To == math.MaxInt64
	switch {
	case isTail && !p.isSynced(h.From+1) && h.From >= p.points.hw:
		p.add(Note, path, "%s; a crash leaves such an end, and a start removes it", text)
	case h.To <= max(h.From, p.points.start), isTail && p.clean && h.From == p.points.flushed && h.From > 0:
		p.add(Faulty, path, "%s; no record is lost", text)
	default:
		p.addLoss(path, h.From, h.To, text)
		p.end = max(p.end, h.To)
	}
}

// verifyNothingMissing looks for records whose files are gone or end too early.
func (p *partitionVerifier) verifyNothingMissing() {
	if !p.compacted {
		p.Findings = append(p.Findings, p.gaps...)
	}
	expected := p.points.flushed
	if p.clean {
		expected = max(expected, p.points.hw)
	}
	for _, base := range slices.Sorted(maps.Keys(p.seals)) {
		if end := p.sealedEnd(base); p.found.DataBytes(base) < 0 && end.Offset > max(base, p.points.start) {
			p.addLoss(p.path(logfiles.FileName(base, logfiles.LogSuffix)), max(base, p.points.start), end.Offset, "the file is missing")
			p.end = max(p.end, end.Offset)
		}
	}
	if p.end < expected {
		p.addLoss(p.dir, p.end, expected, "the end of the log is missing")
	}
}

// sealedEnd returns the mark up to which a segment must match its sums.
func (p *partitionVerifier) sealedEnd(base int64) segment.Mark {
	if seal, ok := p.seals[base]; ok {
		return seal.Synced // After a clean shutdown, that is all.
	}
	return segment.Mark{Offset: base}
}
