package logstore

import (
	"errors"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// logWithDeletedRecords returns a synced log with the offsets 0 to 9, of which the first 4 are deleted since.
func logWithDeletedRecords(t *testing.T, disk vfs.FS) (*Store, *Log) {
	s, l := openLog(t, disk, Config{})
	appendCopies(t, l, 10, plainBatch(1, t0, "v"))
	commitAll(l)
	if err := errors.Join(l.Flush(), s.writeHighWatermarks(), s.SetFact(AwaitsLogs, nil), l.AdvanceStartOffset(4)); err != nil {
		t.Fatal(err)
	}
	return s, l
}

func TestDeletedRecordsStayDeleted(t *testing.T) {
	for name, crash := range map[string]func(*Store, *vfs.MemFS) *vfs.MemFS{
		"a kill": func(_ *Store, disk *vfs.MemFS) *vfs.MemFS { return disk.SimulateCrash(nil, vfs.CrashKeepAll) },
		"a power failure after the sync": func(s *Store, disk *vfs.MemFS) *vfs.MemFS {
			if err := s.SyncStartOffsets(); err != nil {
				t.Fatal(err)
			}
			return disk.SimulateCrash(nil, vfs.CrashLoseAll)
		},
		"a corrupt checkpoint": func(s *Store, disk *vfs.MemFS) *vfs.MemFS {
			if err := errors.Join(s.writeOffsetCheckpoints(), s.CloseWithoutFlush()); err != nil {
				t.Fatal(err)
			}
			overwrite(t, disk, s.pathInDataDir(checkpoint.LogStarts), 4, []byte("x"))
			return disk
		},
	} {
		disk := vfs.NewMemFS()
		s, _ := logWithDeletedRecords(t, disk)
		if _, l := openLog(t, crash(s, disk), Config{}); l.StartOffset() != 4 || l.EndOffset() != 10 {
			t.Errorf("after %s, the log has the offsets %d to %d", name, l.StartOffset(), l.EndOffset())
		}
	}
}

func TestRecordedStartDoesNotHideLaterRecords(t *testing.T) {
	for name, startAgain := range map[string]func(*Store, *Log) *Log{
		"a truncation below the start": func(_ *Store, l *Log) *Log {
			if err := l.Truncate(0); err != nil {
				t.Fatal(err)
			}
			return l
		},
		"a new log of the same topic": func(s *Store, l *Log) *Log {
			if err := s.DeleteLog(l); err != nil {
				t.Fatal(err)
			}
			return createLog(t, s, l.topic, l.partition, l.TopicID(), Config{})
		},
	} {
		disk := vfs.NewMemFS()
		s, l := logWithDeletedRecords(t, disk)
		if err := s.SyncStartOffsets(); err != nil {
			t.Fatal(err)
		}
		l = startAgain(s, l)
		appendCopies(t, l, 2, plainBatch(1, t0, "v"))
		if err := l.Flush(); err != nil {
			t.Fatal(err)
		}
		if _, l = openLog(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), Config{}); l.StartOffset() != 0 || l.EndOffset() != 2 {
			t.Errorf("after %s, the log has the offsets %d to %d", name, l.StartOffset(), l.EndOffset())
		}
	}
}

func TestAdoption(t *testing.T) {
	for name, c := range map[string]struct {
		file, content       string
		isAdopted, hasFacts bool
	}{
		"nothing has changed":    {"other", "", false, true},
		"the journal is corrupt": {JournalFile, "corrupt", true, false},
		"Apache Kafka has run":   {checkpoint.HighWatermarks, "0\n1\nt 0 10\n", true, true},
	} {
		disk := vfs.NewMemFS()
		s, l := logWithDeletedRecords(t, disk)
		if err := errors.Join(s.CloseWithoutFlush(), vfs.WriteFileAtomic(disk, s.pathInDataDir(c.file), []byte(c.content))); err != nil {
			t.Fatal(err)
		}
		s = mustOpen(t, Options{Dir: dataDir, FS: disk})
		_, describesFiles := s.journal.Get(l.journalKey(journal.StartOffset, 0))
		if _, hasFacts := s.Fact(AwaitsLogs); s.isAdopted != c.isAdopted || describesFiles == c.isAdopted || hasFacts != c.hasFacts {
			t.Errorf("%s: adopted %t, entries about files %t, facts %t", name, s.isAdopted, describesFiles, hasFacts)
		}
	}
}

func TestMoveTakesTheEntriesAlong(t *testing.T) {
	disk := vfs.NewMemFS()
	faults := vfs.NewFaultFS(disk)
	s, l := newTieredLog(t, faults)
	mustSucceed(t, errors.Join(s.ApplyRetention(time.Now()), l.AdvanceStartOffset(2), s.SyncStartOffsets()))
	move := NewMove(l, openSibling(t, faults, s, tieredConfig), nil)
	_, _, err := move.Copy(1 << 20)
	mustSucceed(t, err)
	crashed := crashAtEachChange(disk, faults, func() {
		if done, err := move.Finish(); !done {
			t.Fatalf("the move is not finished: %v", err)
		}
	})
	if left := s.journal.Logs(); len(left) > 0 {
		t.Errorf("the old journal still has entries of %v", left)
	}
	for i, after := range crashed {
		from := mustOpen(t, Options{Dir: dataDir, FS: after})
		mustSucceed(t, from.Load(t.Context(), func(string, int32, kafkaid.ID) (Config, PartitionDirAction) { return tieredConfig, KeepLog }))
		to := openSibling(t, after, from, tieredConfig)
		if from.LogCount()+to.LogCount() == 0 {
			mustSucceed(t, to.PromoteFuture(to.Futures()[0], tieredConfig))
		}
		for _, l := range append(from.Logs(), to.Logs()...) {
			if l.StartOffset() != 2 || l.IsStartGuess() || l.EpochForOffset(4) != 1 {
				t.Fatalf("crash %d: the log in %s starts at %d, with the epochs %v", i, l.Dir(), l.StartOffset(), l.Epochs())
			}
		}
	}
}
