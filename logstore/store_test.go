package logstore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func TestStoreIsLocked(t *testing.T) {
	dir := t.TempDir()
	s := mustOpen(t, Options{Dir: dir})
	var locked *DirLockedError
	if _, err := Open(Options{Dir: dir}); !errors.As(err, &locked) || !strings.Contains(err.Error(), dir) {
		t.Errorf("second open: %v", err)
	}
	closeStore(t, s)
	s = mustOpen(t, Options{Dir: dir})
	if err := s.CloseWithoutFlush(); err != nil {
		t.Error(err)
	}
}

func TestStoreRefusesNewerFormat(t *testing.T) {
	fs := vfs.NewMemFS()
	if err := fs.MkdirAll(dataDir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := vfs.WriteFileAtomic(fs, dataDir+"/meta.properties", []byte("version=2\ncluster.id=x\nnode.id=1\n")); err != nil {
		t.Fatal(err)
	}
	var newer *FormatTooNewError
	if _, err := Open(Options{Dir: dataDir, FS: fs}); !errors.As(err, &newer) || !strings.Contains(err.Error(), "meta.properties") {
		t.Error(err)
	}
}

func TestStoreNotWritable(t *testing.T) {
	file := t.TempDir() + "/file"
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	var not *DirNotWritableError
	_, err := Open(Options{Dir: file + "/data"})
	if !errors.As(err, &not) {
		t.Fatalf("below a file: %v", err)
	}
	// The error must name the user and group, because the owner of a mounted directory needs them to
	// fix the permissions.
	if want := fmt.Sprintf("is not writable by uid %d, gid %d: ", os.Getuid(), os.Getgid()); os.Getuid() >= 0 && !strings.Contains(err.Error(), want) {
		t.Errorf("error %q, want %q in it", err, want)
	}
}

func TestFormat(t *testing.T) {
	fs := vfs.NewMemFS()
	s := mustOpen(t, Options{Dir: dataDir, FS: fs})
	if _, ok := s.MetaProperties(); ok {
		t.Error("an empty directory is formatted")
	}
	want := MetaProperties{ClusterID: "abc", NodeID: 3, DirectoryID: testID}
	if err := s.WriteMetaProperties(want); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)
	s = mustOpen(t, Options{Dir: dataDir, FS: fs})
	if got, ok := s.MetaProperties(); !ok || got != want {
		t.Errorf("meta %+v", got)
	}
}

func TestParseDirName(t *testing.T) {
	uuid := strings.Repeat("0a", 16)
	for name, want := range map[string]string{
		"a-0":                      "a 0 0",
		"a.b-c-12":                 "a.b-c 12 0",
		"x-delete-3":               "x-delete 3 0",
		"a-0." + uuid + "-delete":  "a 0 1",
		"a.b-0." + uuid + "-stray": "a.b 0 2",
		"a-7." + uuid + "-future":  "a 7 3",
		"nodash":                   "no dash",
		"-0":                       "no topic",
		"a-x":                      `"x" is not a partition number`,
		"a--1":                     "a- 1 0", // Kafka also splits at the last dash.
		"a-4294967296":             `"4294967296" is not a partition number`,
		"a-delete":                 `"delete" is not a partition number`,
	} {
		topic, partition, kind, reason := parseDirName(name)
		got := fmt.Sprintf("%s %d %d", topic, partition, kind)
		if reason != "" {
			got = reason
		}
		if got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
	long := uniqueDirNameWithSuffix(strings.Repeat("t", 249), 12345, deleteSuffix)
	if len(long) > maxNameBytes {
		t.Errorf("name of %d bytes", len(long))
	}
	if _, partition, kind, reason := parseDirName(long); partition != 12345 || kind != deletedDir || reason != "" {
		t.Errorf("%s: %d %d %s", long, partition, kind, reason)
	}
}

func TestLoadIgnoresStrangeDirectories(t *testing.T) {
	fs := vfs.NewMemFS()
	for _, name := range []string{"lost+found", "remote-log-index-cache", ".snapshots", "backup", "junk-x"} {
		if err := fs.MkdirAll(dataDir+"/"+name, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	closeStore(t, openStore(t, fs, Config{}))
	if _, err := fs.Stat(dataDir + "/junk-x"); err != nil {
		t.Error(err)
	}
}

// TestCloseAfterUnfinishedLoad checks that Close after a canceled Load does not record a clean
// shutdown, and keeps the checkpointed offsets of the logs that it did not load.
func TestCloseAfterUnfinishedLoad(t *testing.T) {
	fs := vfs.NewMemFS()
	s, l := openLog(t, fs, Config{})
	mustAppend(t, l, plainBatch(5, t0, "x"))
	l.SetHighWatermark(4)
	if err := l.AdvanceStartOffset(2); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)

	stop := errors.New("stopped while loading")
	s = mustOpen(t, Options{Dir: dataDir, FS: fs})
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(stop)
	keep := func(string, int32, kafkaid.ID) (Config, PartitionDirAction) { return Config{}, KeepLog }
	if err := s.Load(ctx, keep); !errors.Is(err, stop) {
		t.Fatal("load:", err)
	}
	closeStore(t, s)

	s, l = openLog(t, fs, Config{})
	if _, clean := s.WasCleanShutdown(); clean {
		t.Error("the stop was marked as a clean one")
	}
	if l.LocalStartOffset() != 2 || l.HighWatermark() != 4 || l.EndOffset() != 5 {
		t.Errorf("the log is [%d, %d), committed below %d", l.LocalStartOffset(), l.EndOffset(), l.HighWatermark())
	}
	closeStore(t, s)
	if _, clean := openStore(t, fs, Config{}).WasCleanShutdown(); !clean {
		t.Error("the stop after a finished load was not marked as a clean one")
	}
}

func TestDeleteAndCreateAgain(t *testing.T) {
	fs := vfs.NewMemFS()
	s, l := openLog(t, fs, Config{FileDeleteDelay: time.Minute})
	want := plainBatch(3, t0, "old")
	mustAppend(t, l, want)
	span, err := readSpan(l, 0, 1000, ToEnd)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteLog(l); err != nil {
		t.Fatal(err)
	}
	var closed *ClosedError
	if _, err := l.Append(t0, plainBatch(1, t0, "x"), 1, 0); !errors.As(err, &closed) {
		t.Errorf("append to a deleted log: %v", err)
	}
	again := createLog(t, s, "t", 0, kafkaid.ID{9}, Config{})
	if a := mustAppend(t, again, plainBatch(1, t0, "new")); a.Base != 0 {
		t.Errorf("new log begins at %d", a.Base)
	}
	got := make([]byte, span.Len())
	if err := span.CopyTo(got); err != nil || string(got) != string(want) {
		t.Errorf("span of the deleted log: %v", err)
	}
	span.Release()
	span.Release() // A second Release does nothing.
	if n := countDirs(t, fs, deleteSuffix); n != 1 {
		t.Errorf("%d directories wait for removal", n)
	}
	if err := s.RunMaintenance(s.now().Add(2 * time.Minute)); err != nil {
		t.Fatal(err)
	}
	if n := countDirs(t, fs, deleteSuffix); n != 0 {
		t.Errorf("%d directories were not removed", n)
	}
	var exists *LogExistsError
	if _, err := s.CreateLog("t", 0, kafkaid.ID{9}, Config{}); !errors.As(err, &exists) {
		t.Errorf("create twice: %v", err)
	}
}

func countDirs(t *testing.T, fs vfs.FS, suffix string) (n int) {
	t.Helper()
	entries, err := fs.ReadDir(dataDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), suffix) {
			n++
		}
	}
	return n
}

// TestStrays checks that Load renames the directory of a stray partition. After a restart, the first
// maintenance must keep that directory, and remove the one of a deleted partition.
func TestStrays(t *testing.T) {
	fs := vfs.NewMemFS()
	s := openStore(t, fs, Config{})
	for i := range int32(3) {
		l := createLog(t, s, "t", i, testID, Config{})
		mustAppend(t, l, plainBatch(1, t0, "x"))
	}
	closeStore(t, s)
	s = mustOpen(t, Options{Dir: dataDir, FS: fs})
	err := s.Load(context.Background(), func(_ string, partition int32, id kafkaid.ID) (Config, PartitionDirAction) {
		if id != testID {
			t.Errorf("topic id %v", id)
		}
		if partition == 1 {
			return Config{}, KeepStray
		}
		return Config{}, KeepLog
	})
	if err != nil {
		t.Fatal(err)
	}
	deleted, _ := s.Log("t", 2)
	if err := s.DeleteLog(deleted); err != nil {
		t.Fatal(err)
	}
	if len(s.Logs()) != 1 || countDirs(t, fs, straySuffix) != 1 || countDirs(t, fs, deleteSuffix) != 1 {
		t.Errorf("%d logs, %d stray, %d deleted", len(s.Logs()), countDirs(t, fs, straySuffix), countDirs(t, fs, deleteSuffix))
	}
	closeStore(t, s)
	s = openStore(t, fs, Config{})
	for _, later := range []time.Duration{time.Second, time.Hour} {
		if err := s.RunMaintenance(s.now().Add(later)); err != nil {
			t.Fatal(err)
		}
		if countDirs(t, fs, straySuffix) != 1 || countDirs(t, fs, deleteSuffix) != 0 {
			t.Errorf("%v after a restart: %d stray, %d deleted", later, countDirs(t, fs, straySuffix), countDirs(t, fs, deleteSuffix))
		}
	}
}

// TestCreateTouchesNoDisk checks that a log creates no files before its first append.
func TestCreateTouchesNoDisk(t *testing.T) {
	fs := vfs.NewFaultFS(vfs.NewMemFS())
	s := openStore(t, fs, Config{})
	fs.StartTrace(dataDir)
	l := createLog(t, s, "t", 0, testID, Config{})
	l.AssignEpoch(5)
	l.SetHighWatermark(0)
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	if _, err := readSpan(l, 0, 100, ToEnd); err != nil {
		t.Fatal(err)
	}
	if trace := fs.DrainTrace(); trace != "" {
		t.Errorf("an empty log did\n%s", trace)
	}
}

// TestDirectoryInTheWay checks that a new log does not adopt a leftover directory with its name. The
// store must rename that directory as a stray.
func TestDirectoryInTheWay(t *testing.T) {
	disk := vfs.NewMemFS()
	fs := vfs.NewFaultFS(disk)
	s, l := openLog(t, fs, Config{})
	mustAppend(t, l, plainBatch(3, t0, "old"))
	fs.AddRule(vfs.FaultRule{Op: vfs.OpRename, Path: "t-0", Err: os.ErrPermission})
	if err := s.DeleteLog(l); err == nil {
		t.Fatal("delete succeeded")
	}
	l = createLog(t, s, "t", 0, kafkaid.ID{9}, Config{})
	fs.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "t-0/partition.metadata.tmp", Err: os.ErrPermission})
	if _, err := l.Append(t0, plainBatch(1, t0, "new"), 1, 0); err == nil {
		t.Fatal("append without partition.metadata succeeded")
	}
	mustAppend(t, l, plainBatch(1, t0, "new"))
	if n := countDirs(t, disk, straySuffix); n != 1 {
		t.Errorf("%d directories were put aside", n)
	}
	closeStore(t, s)
	_, l = openLog(t, disk, Config{})
	if l.EndOffset() != 1 || l.TopicID() != (kafkaid.ID{9}) {
		t.Errorf("log ends at %d, topic id %v", l.EndOffset(), l.TopicID())
	}
}

// TestIdleRestartWritesNoOffsets checks that a restarted store does not rewrite the checkpoints of
// high watermarks and log start offsets if those offsets have not changed.
func TestIdleRestartWritesNoOffsets(t *testing.T) {
	fs := vfs.NewFaultFS(vfs.NewMemFS())
	s, l := openLog(t, fs, Config{})
	mustAppend(t, l, plainBatch(3, t0, "value"))
	l.SetHighWatermark(2)
	closeStore(t, s)

	fs.StartTrace(dataDir)
	s, _ = openLog(t, fs, Config{})
	if err := s.RunMaintenance(t0); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)
	trace := fs.DrainTrace()
	for _, name := range []string{checkpoint.HighWatermarks, checkpoint.LogStarts} {
		if strings.Contains(trace, name) {
			t.Errorf("%s is written again:\n%s", name, trace)
		}
	}
}

func TestStoreNamesAFailedLog(t *testing.T) {
	s, l := openLog(t, vfs.NewMemFS(), Config{})
	before := s.FailedLog()
	_ = l.markFailed(errors.New("no descriptor"))
	if failed := s.FailedLog(); before != nil || failed == nil || failed.Dir != l.Dir() {
		t.Errorf("the store names %v before the failure, and %v after it", before, failed)
	}
}
