package logstore

import (
	"math"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/retention"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// This file tells how old things are. The age of a record has two sources: its timestamp, which a producer chooses, and
// the modification time of its segment's data file, which is the time of the last write.

// Clock guards deletions against a wall clock that is wrong. Any goroutine may call it.
type Clock interface {
	// Trusted returns the present time, as far as it is certain when the caller asks whether something is older than age.
	Trusted(age time.Duration) time.Time
	// Latest returns the latest time for which an earlier reading of the wall clock may stand.
	Latest(reading time.Time) time.Time
}

// trusted returns now, or an earlier time if the clock may have run ahead within the given age.
func (s *Store) trusted(now time.Time, age time.Duration) time.Time {
	if s.opt.Clock == nil {
		return now
	}
	if t := s.opt.Clock.Trusted(age); t.Before(now) {
		return t
	}
	return now
}

// withSkippedTime makes a timestamp older by the time that a test has skipped since.
func (s *Store) withSkippedTime(t time.Time) time.Time { return t.Add(-s.opt.SkippedSince(t)) }

// RetentionRule returns what retention does with the log at present, for its segments on disk and in a bucket.
// The caller must hold no lock that a reader needs; see Store.WaitForReaders.
func (l *Log) RetentionRule(now time.Time) retention.Rule {
	s, c := l.Store(), l.config.Load()
	r := retention.Rule{Age: c.RetentionAge, FromWrite: c.RetentionFromWrite, Unread: math.MaxInt64}
	r.AgeOf = func(t time.Time, limit time.Duration) time.Duration {
		return s.trusted(now, limit).Sub(s.withSkippedTime(t))
	}
	if position := s.readers.Load(); position != nil && c.Delete && l.topic != metadataTopic {
		r.Unread, r.ReaderWait = (*position)(l.topic, l.partition)
	}
	return r
}

// WaitForReaders makes retention wait for the readers that need every record. position returns the first offset that
// they have yet to read, and how long a segment waits for them. The store calls it without a lock.
func (s *Store) WaitForReaders(position func(topic string, partition int32) (unread int64, wait time.Duration)) {
	s.readers.Store(&position)
}

// writeTime returns when the first of the segments was last written. A clock that was ahead leaves a time in the future,
// which would stop retention until then. The time of a later segment is a bound in that case.
func writeTime(segs []*segment.Segment, now time.Time) (written time.Time, err error) {
	for _, seg := range segs {
		if written, err = seg.ModTime(); err != nil || !retention.IsFuture(written, now) {
			break
		}
	}
	return written, err
}

// WriteTime returns when the segment with an offset was last written, for other nodes to judge.
func (v View) WriteTime(offset int64, now time.Time) time.Time {
	written, err := v.st.segments[v.st.segmentIndexOf(offset)].ModTime()
	if err != nil || written.After(now) {
		written = now
	}
	if clock := v.log.Store().opt.Clock; clock != nil {
		return clock.Latest(written)
	}
	return written
}

// minWriteAge spares a follower that is only a little behind the work of Log.Backdate.
const minWriteAge = time.Minute

// WriteAge returns how long ago the segment with an offset was last written, at least. It is 0 if that is short or unknown.
func (v View) WriteAge(offset int64, now time.Time) time.Duration {
	written, err := v.st.segments[v.st.segmentIndexOf(offset)].ModTime()
	if age := v.log.Store().trusted(now, now.Sub(written)).Sub(written); err == nil && age >= minWriteAge {
		return age
	}
	return 0
}

// Backdate gives the records that a follower has just appended the leader's View.WriteAge. Otherwise a new replica
// would keep its records for a second retention time, and need twice the disk space.
func (l *Log) Backdate(now time.Time, age time.Duration) {
	if age > 0 {
		l.state.Load().activeSegment().SetModTime(now.Add(-age))
	}
}
