package logstore

import (
	"errors"
	"log/slog"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// JournalFile is the name of the journal in a data directory.
const JournalFile = journal.FileName

// openJournal opens the directory's journal and decides about adoption. A store adopts its logs if the journal is
// missing or corrupt, or if Apache Kafka has used the directory. The journal then has no entries that describe files,
// so the logs are recovered by Kafka's rules.
func (s *Store) openJournal(kafkaHasRun bool) error {
	path := s.pathInDataDir(journal.FileName)
	j, condition, err := journal.Open(s.fs, s.dir, s.MayHaveLostWrites())
	if v, ok := errors.AsType[*journal.VersionError](err); ok {
		return &FormatTooNewError{path, v.Version, v.Max}
	}
	if err != nil {
		return err
	}
	s.journal, s.isAdopted = j, kafkaHasRun || condition == journal.Missing || condition == journal.Corrupt
	s.hasLostJournal = s.isAdopted && !kafkaHasRun && (s.hasRunBefore || condition == journal.Corrupt)
	if condition == journal.Corrupt {
		s.logger.Warn("journal is corrupt and will be rebuilt; the logs are recovered from their own files", slog.String("path", path))
	}
	if condition == journal.Missing {
		return s.importSideFiles()
	}
	if !kafkaHasRun {
		return nil
	}
	var b journal.Batch
	for _, id := range j.Logs() {
		for _, e := range j.Entries(id) {
			if e.Kind.DescribesFiles() {
				b.Delete(e.Key)
			}
		}
	}
	if b.IsEmpty() {
		return nil
	}
	j.Apply(&b)
	if err := j.Sync(); err != nil { // The next checkpoint removes the sign that Apache Kafka has run.
		return errors.Join(err, j.Close())
	}
	return nil
}

func (k partitionKey) journalID() journal.LogID {
	return journal.LogID{Topic: k.topic, Partition: k.partition}
}

func (k partitionKey) topicIDKey() journal.Key {
	return journal.Key{Log: k.journalID(), Kind: journal.TopicID}
}

// journalKey returns the key of one of the log's entries in Store.journal.
func (l *Log) journalKey(kind journal.Kind, offset int64) journal.Key {
	return journal.Key{Log: l.key().journalID(), Kind: kind, Offset: offset}
}

// writeJournal writes changes of the log's entries, and ties them to the log's topic id. It does not sync.
// The caller holds a lock that Move.Finish takes, such as Log.writer, so that the log stays in its store.
func (l *Log) writeJournal(b *journal.Batch) error { return l.Store().journal.Write(l.withTopicID(b)) }

// withTopicID adds the log's topic id to a batch that is not empty, unless the journal has it.
func (l *Log) withTopicID(b *journal.Batch) *journal.Batch {
	key, id := l.journalKey(journal.TopicID, 0), l.TopicID()
	if recorded, _ := l.Store().journal.Get(key); !b.IsEmpty() && !slices.Equal(recorded, id[:]) {
		b.Set(key, id[:])
	}
	return b
}

// forgetLog durably removes the entries of a log whose directory is gone, so that they cannot apply to a later log
// with the same name.
func (s *Store) forgetLog(key partitionKey) error {
	if len(s.journal.Entries(key.journalID())) == 0 {
		return nil
	}
	var b journal.Batch
	b.DeleteLog(key.journalID())
	s.journal.Apply(&b)
	return s.journal.Sync()
}

// forgetOtherTopic removes the entries under a log's name if they were written for another topic id.
func (s *Store) forgetOtherTopic(key partitionKey, id kafkaid.ID) error {
	var unknown kafkaid.ID
	recorded, ok := s.journal.Get(key.topicIDKey())
	if !ok || id == unknown {
		return nil
	}
	if was := kafkaid.ID(recorded); was == unknown || was == id || IsCorruptedTopicID(id, was) {
		return nil
	}
	return s.forgetLog(key)
}

// forgetAbsentLogs removes the entries of logs that Load has not found. The entries of an unfinished move stay, because
// its directory may be the only copy of the log. vanished has the logs whose directories were missing before Load renamed any.
// They keep their topic id, so that the next startup does not take them for deleted; see ExpectedLogEnds. Those that are
// too new for the checkpoints also keep their leader epochs.
func (s *Store) forgetAbsentLogs(vanished map[partitionKey]checkpointOffsets) {
	var b journal.Batch
	for _, id := range s.journal.Logs() {
		isFuture := slices.ContainsFunc(s.futures, func(f Future) bool { return f.PartitionDir == PartitionDir(id) })
		if id.Topic != metadataTopic && !isFuture && !s.Has(id.Topic, id.Partition) {
			b.DeleteLog(id)
			key := partitionKey{id.Topic, id.Partition}
			points, isVanished := vanished[key]
			keep := func(k journal.Key) {
				if value, ok := s.journal.Get(k); ok {
					b.Set(k, value)
				}
			}
			if points != (checkpointOffsets{}) {
				keep(key.topicIDKey())
			} else if isVanished && s.journaledEnd(key) > 0 {
				keep(key.topicIDKey())
				keep(journal.Key{Log: id, Kind: journal.Epochs})
				s.vanished = append(s.vanished, key)
			}
		}
	}
	s.journal.Apply(&b)
	if err := s.journal.Sync(); err != nil { // A node must be able to start on a full disk.
		s.logger.Warn("journal not synced; the next write tries again", slog.String("dir", s.dir), slog.Any("err", err))
	}
}

// copyEntries durably replaces the store's entries of a log with those that another store has.
func (s *Store) copyEntries(from *Store, key partitionKey) error {
	var b journal.Batch
	b.DeleteLog(key.journalID())
	for _, e := range from.journal.Entries(key.journalID()) {
		b.Set(e.Key, e.Value)
	}
	return s.journal.Commit(&b)
}
