package logstore

import (
	"errors"
	"testing"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/logstore/vfs/vfstest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func TestLogNeverTakesTheDirectoryOfAnother(t *testing.T) {
	otherID := kafkaid.ID{2}
	for name, addLog := range map[string]func(*testing.T, *Store) error{
		"by its creation": func(_ *testing.T, s *Store) error {
			l, err := s.CreateLog("T", 0, otherID, Config{})
			if err == nil {
				_, err = l.Append(t0, plainBatch(1, t0, "second"), 1, producer.Client)
			}
			return err
		},
		"by a move": func(t *testing.T, s *Store) error {
			l := createLog(t, openSibling(t, s.fs, s, Config{}), "T", 0, otherID, Config{})
			mustAppend(t, l, plainBatch(1, t0, "second"))
			move := NewMove(l, s, nil)
			defer move.Cancel()
			_, _, err := move.Copy(1 << 20)
			mustSucceed(t, err)
			_, err = move.Finish()
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			for ignoresCase, disk := range map[bool]vfs.FS{false: vfs.NewMemFS(), true: vfstest.IgnoreCase(vfs.NewMemFS())} {
				s, first := openLog(t, disk, Config{})
				mustAppend(t, first, plainBatch(3, t0, "first"))
				err := addLog(t, s)
				if _, collides := errors.AsType[*NameCollisionError](err); collides != ignoresCase || !collides && err != nil {
					t.Errorf("ignores case %t: the second log gets %v", ignoresCase, err)
				}
				closeStore(t, s)
				s, first = openLog(t, disk, Config{})
				if _, hasSecond := s.Log("T", 0); first.EndOffset() != 3 || hasSecond == ignoresCase {
					t.Errorf("ignores case %t: the first log ends at %d; the second exists: %t", ignoresCase, first.EndOffset(), hasSecond)
				}
			}
		})
	}
}

func TestNamesOnACaseInsensitiveDisk(t *testing.T) {
	s, first := openLog(t, vfstest.IgnoreCase(vfs.NewMemFS()), Config{})
	if _, err := s.CreateLog("T", 0, testID, Config{}); err == nil {
		t.Error("a log without files has not reserved its name")
	}
	if _, err := s.CreateLog("__Cluster_Metadata", 0, testID, Config{}); err == nil {
		t.Error("a log has got the directory of the metadata log")
	}
	createLog(t, s, "T", 1, testID, Config{})
	mustSucceed(t, s.DeleteLog(first))
	createLog(t, s, "T", 0, testID, Config{})
}
