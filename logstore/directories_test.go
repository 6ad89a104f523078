package logstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestLoadUnusualDirectories checks that Load opens a topic whose name begins with a dot and a
// partition behind a symbolic link, and that a stray directory that cannot be renamed does not stop it.
func TestLoadUnusualDirectories(t *testing.T) {
	dir, otherDisk, fsys := t.TempDir(), t.TempDir(), vfs.NewFaultFS(vfs.OS)
	load := func() *Store {
		s, err := Open(Options{Dir: dir, FS: fsys})
		if err == nil {
			err = s.Load(t.Context(), func(topic string, _ int32, _ kafkaid.ID) (Config, PartitionDirAction) {
				if topic == "mounted" {
					return Config{}, KeepStray
				}
				return Config{}, KeepLog
			})
		}
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := load()
	for _, topic := range []string{".dotted", "linked", "mounted"} {
		l := createLog(t, s, topic, 0, testID, Config{})
		mustAppend(t, l, plainBatch(1, t0, "x"))
	}
	closeStore(t, s)
	link, target := filepath.Join(dir, "linked-0"), filepath.Join(otherDisk, "linked-0")
	if err := os.Rename(link, target); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(target, link); err != nil {
		t.Skipf("SKIP symbolic links: %v", err)
	}
	fsys.AddRule(vfs.FaultRule{Op: vfs.OpStat, Path: "linked-0", Err: os.ErrNotExist})
	s = mustOpen(t, Options{Dir: dir, FS: fsys})
	if err := s.Load(t.Context(), nil); !errors.Is(err, os.ErrNotExist) {
		t.Error("a link without its target is ignored")
	}
	closeWithoutFlush(t, s)
	fsys.AddRule(vfs.FaultRule{Op: vfs.OpRename, Path: "mounted-0", Err: os.ErrPermission})
	s = load()
	defer closeStore(t, s)
	for _, topic := range []string{".dotted", "linked"} {
		if l, ok := s.Log(topic, 0); !ok || l.EndOffset() != 1 {
			t.Errorf("the record of %s was not loaded", topic)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "mounted-0")); err != nil {
		t.Errorf("the rename did not fail: %v", err)
	}
}
