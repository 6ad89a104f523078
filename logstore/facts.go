package logstore

import "github.com/moldau-broker/moldau/logstore/internal/journal"

// Fact names something that a broker remembers about a data directory. The store keeps it in the journal, and does not
// interpret its value. All facts are lost if the journal is missing or corrupt.
type Fact journal.Kind

// The facts. Their owners define the values.
const (
	// FlushedTopics is written and read only by earlier releases.
	FlushedTopics = Fact(journal.FlushedTopics)
	// MayBeShort exists while logs of the directory may lack records because of a power failure.
	MayBeShort = Fact(journal.MayBeShort)
	// AwaitsLogs exists while the metadata may name this directory for a log that is in another one. A replica without
	// files here is then not known to be empty.
	AwaitsLogs = Fact(journal.AwaitsLogs)
	// ScrubProgress is the position of the periodic scrub.
	ScrubProgress = Fact(journal.ScrubProgress)
	// ClockJumps lists the jumps of the wall clock that the node has seen.
	ClockJumps = Fact(journal.ClockJumps)

	lastStart   = Fact(journal.LastStart)
	cleanStop   = Fact(journal.CleanStop)
	walSyncMark = Fact(journal.WALSyncMark)
)

func (f Fact) key() journal.Key { return journal.Key{Kind: journal.Kind(f)} }

// Fact returns the value of a fact. It does not wait for the disk. The caller must not modify the value.
func (s *Store) Fact(f Fact) (value []byte, exists bool) { return s.journal.Get(f.key()) }

// SetFact durably stores a fact. After an error, Fact returns the new value, and RunMaintenance tries again to store it.
func (s *Store) SetFact(f Fact, value []byte) error {
	s.changeFact(f, value, true)
	return s.journal.Sync()
}

// DeleteFact durably removes a fact, if it exists. Errors are handled as by SetFact.
func (s *Store) DeleteFact(f Fact) error {
	s.changeFact(f, nil, false)
	return s.journal.Sync()
}

// changeFact sets or removes a fact, unless that would change nothing. It does not sync the journal.
func (s *Store) changeFact(f Fact, value []byte, exists bool) {
	var b journal.Batch
	if old, existed := s.Fact(f); exists && (!existed || string(old) != string(value)) {
		b.Set(f.key(), value)
	} else if existed && !exists {
		b.Delete(f.key())
	}
	s.journal.Apply(&b)
}

// MarkUnverified notes that a log has lost what its batches cannot bring back, such as its seals. New seals and snapshots only
// record what was found, so the next startup could not tell. A rebuild removes the mark. The next SetFact makes it durable.
func (s *Store) MarkUnverified(l *Log) {
	var b journal.Batch
	b.Set(l.journalKey(journal.Unverified, 0), nil)
	s.journal.Apply(l.withTopicID(&b))
}

// IsUnverified reports whether a log has the mark of MarkUnverified.
func (s *Store) IsUnverified(l *Log) bool {
	_, exists := s.journal.Get(l.journalKey(journal.Unverified, 0))
	return exists
}

// ForgetUnverified removes the mark of MarkUnverified. It does not wait for the disk.
func (s *Store) ForgetUnverified(l *Log) {
	var b journal.Batch
	b.Delete(l.journalKey(journal.Unverified, 0))
	s.journal.Apply(&b)
}
