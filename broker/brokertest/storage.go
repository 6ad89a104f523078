package brokertest

import (
	"errors"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// nodeStorage holds the file system and the data directory of a node, in memory or on disk.
type nodeStorage struct {
	fs    vfs.FS
	dir   string
	mem   *vfs.Mem     // Nil unless the data is in memory.
	fault *vfs.FaultFS // Nil unless the data is on disk.
}

func newNodeStorage(t testing.TB, o *options, id int) nodeStorage {
	switch {
	case o.dir != "" && o.nodes > 1:
		return newDiskStorage(filepath.Join(o.dir, "node-"+strconv.Itoa(id)))
	case o.dir != "":
		return newDiskStorage(o.dir)
	case o.disk:
		return newDiskStorage(t.TempDir())
	}
	return newMemoryStorage(vfs.NewMemFS())
}

func newMemoryStorage(m *vfs.Mem) nodeStorage { return nodeStorage{fs: m, dir: "/data", mem: m} }

func newDiskStorage(dir string) nodeStorage {
	f := vfs.NewFaultFS(vfs.OS)
	return nodeStorage{fs: f, dir: dir, fault: f}
}

// simulateCrash returns a storage with the data that survives a crash. Later writes by the running
// broker do not affect the result. On a real disk all data survives, regardless of mode.
func (s nodeStorage) simulateCrash(chance *rand.Rand, mode vfs.CrashMode) nodeStorage {
	if s.mem != nil {
		return newMemoryStorage(s.mem.SimulateCrash(chance, mode))
	}
	killed := errors.New("killed by the test")
	for _, op := range []vfs.Op{
		vfs.OpOpen, vfs.OpWrite, vfs.OpTruncate, vfs.OpSync, vfs.OpAllocate, vfs.OpRemove,
		vfs.OpRemoveAll, vfs.OpRename, vfs.OpMkdir, vfs.OpSyncDir,
	} {
		s.fault.Inject(vfs.FaultRule{Op: op, Times: -1, Err: killed})
	}
	return newDiskStorage(s.dir)
}
