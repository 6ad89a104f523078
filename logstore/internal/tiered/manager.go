package tiered

import (
	"log/slog"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/retention"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// Log is what a Manager needs of its log.
type Log interface {
	// The lock keeps the log from changing. Methods that end in Locked need it.
	sync.Locker

	// List returns the present segments.
	List() segment.List
	SegmentDir() *segment.Dir
	Logger() *slog.Logger
	Settings() Settings
	HighWatermark() int64
	// Epochs returns the leader epochs from the log start offset on.
	Epochs() []checkpoint.EpochEntry

	// RecordStartLocked writes the State to the journal, and SyncJournal makes that durable.
	RecordStartLocked()
	SyncJournal() error

	CheckWritableLocked() error
	// RetentionInfosLocked describes the segments. Without withTimes, it reads no file.
	RetentionInfosLocked(withTimes bool) ([]retention.Segment, error)
	RollLocked(now time.Time) error
	RemoveOldestLocked(now time.Time, segments int) error
}

// Manager keeps a log in step with the segment manifest of its bucket. Any goroutine may call the methods.
type Manager struct {
	bucket *Bucket
	log    Log
}

// NewManager returns the manager of a log and its bucket. The log need not have Settings.Tiered.
func NewManager(b *Bucket, log Log) Manager { return Manager{b, log} }

// IsStartGuess reports whether the replica has lost its log start offset, so that the offset may be too low.
func (m Manager) IsStartGuess() bool {
	s := m.bucket.state.Load()
	return s != nil && s.IsGuess
}

// MayBeNew reports whether the log start offset is a guess, although the log had no records in the bucket when it was
// last open. A topic can become tiered while this replica is down, and its deleted records must then not look like
// uploaded ones that the bucket has lost.
func (m Manager) MayBeNew() bool {
	s := m.bucket.state.Load()
	return s != nil && s.IsGuess && s.MayBeNew
}

// SetUploadedEnd lets local retention delete the segments below end. A confirmed segment manifest must cover them. The log
// forgets the offset at a restart.
func (m Manager) SetUploadedEnd(end int64) { m.bucket.uploaded.Store(end) }

// UploadedEnd returns the last value of SetUploadedEnd, or 0.
func (m Manager) UploadedEnd() int64 { return m.bucket.uploaded.Load() }

// AdoptManifest takes what the replica may have lost from a confirmed segment manifest: the leader epochs of the records in
// the bucket, and the certainty about the log start offset. The caller must raise that offset to the segment manifest's start.
func (m Manager) AdoptManifest(start int64, epochs []checkpoint.EpochEntry) {
	l := m.log
	l.Lock()
	defer l.Unlock()
	m.bucket.change(func(s State) State { return s.AdoptManifest(start, epochs, l.List().Start) })
	l.RecordStartLocked()
}

// ApplyLocalRetention removes segments that the bucket has. It also rolls the active segment if that is due to leave
// the disk, because only closed segments are uploaded.
func (m Manager) ApplyLocalRetention(now time.Time) (removed int, err error) {
	l := m.log
	c, uploaded := l.Settings(), m.UploadedEnd()
	if !c.Tiered || c.Compact {
		return 0, nil
	}
	if keepsAll := c.LocalRetentionBytes < 0 && c.LocalRetentionAge < 0; keepsAll && m.countUploadedUpToCorruption() == 0 {
		return 0, nil
	}
	// The epochs must outlive the segments. They are synced without the lock, so that no append waits.
	if uploaded > l.List().Start {
		l.Lock()
		epochs := EpochList(l.Epochs())
		epochs.TruncateFromEnd(uploaded)
		m.bucket.change(func(s State) State {
			s.Epochs, s.MayBeNew = epochs, false
			return s
		})
		l.RecordStartLocked()
		l.Unlock()
		if err := l.SyncJournal(); err != nil {
			return 0, m.storageError("retention", err)
		}
	}
	l.Lock()
	defer l.Unlock()
	if err := l.CheckWritableLocked(); err != nil || !l.Settings().Tiered {
		return 0, err
	}
	segs, err := m.localRetentionInfos(c.LocalRetentionAge >= 0)
	if err != nil {
		return 0, m.storageError("retention", err)
	}
	due := 0
	if c.LocalRetentionBytes >= 0 {
		due = retention.CountOverSizeLimit(segs, c.LocalRetentionBytes)
	}
	if c.LocalRetentionAge >= 0 {
		due += retention.CountExpired(segs[due:], c.LocalRetentionAge, now)
	}
	due = max(due, m.countUploadedUpToCorruption())
	limit := min(uploaded, m.UploadedEnd(), l.HighWatermark()) // A truncation may have come in between.
	removed = min(due, retention.CountWhile(segs, func(r retention.Segment) bool { return !r.IsActive && r.End <= limit }))
	// While older segments wait for their upload, a roll would only make small segments.
	if due == len(segs) && removed == due-1 && segs[removed].SizeBytes > 0 {
		if err := l.RollLocked(now); err != nil {
			return 0, m.storageError("roll", err)
		}
	}
	if removed == 0 {
		return 0, nil
	}
	if err := l.RemoveOldestLocked(now, removed); err != nil {
		return 0, err
	}
	l.Logger().Info("segments removed", slog.String("dir", l.SegmentDir().Path()), slog.String("rule", "local retention"),
		slog.Int("count", removed), slog.Int64("local_start", l.List().Start))
	return removed, nil
}

// countUploadedUpToCorruption counts the oldest segments, up to the last one that has a corrupt range and is uploaded.
func (m Manager) countUploadedUpToCorruption() (n int) {
	l := m.log
	if !l.SegmentDir().HasSeenCorruption() {
		return 0
	}
	segs, uploaded := l.List().Segments, m.UploadedEnd()
	for i := 1; i < len(segs) && segs[i].BaseOffset() <= uploaded; i++ {
		if len(segs[i-1].CorruptRanges()) > 0 {
			n = i
		}
	}
	return n
}

// DropUploadedCorruption removes the corrupt segments that the bucket has, and all before them. That is the repair of a
// tiered log, because the other replicas may no longer have these records on disk.
func (m Manager) DropUploadedCorruption(now time.Time) error {
	if m.countUploadedUpToCorruption() == 0 {
		return nil
	}
	_, err := m.ApplyLocalRetention(now)
	return err
}

// localRetentionInfos is like Log.RetentionInfosLocked, but a timestamp in the future does not keep a segment on the disk.
func (m Manager) localRetentionInfos(withTimes bool) ([]retention.Segment, error) {
	l := m.log
	infos, err := l.RetentionInfosLocked(withTimes)
	if err != nil || !withTimes {
		return infos, err
	}
	now := time.Now()
	for i, seg := range l.List().Segments {
		if infos[i].Newest.After(now) {
			if infos[i].Newest, err = seg.ModTime(); err != nil {
				return nil, err
			}
		}
	}
	return infos, nil
}

func (m Manager) storageError(op string, err error) error {
	return logerr.Storage(op, m.log.SegmentDir().Path(), err)
}
