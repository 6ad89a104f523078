package testcluster

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strconv"

	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// nodeStorage holds the file system and the data directory of a node, in memory or on disk.
type nodeStorage struct {
	fs    vfs.FS
	dir   string
	mem   *vfs.MemFS   // Nil unless the data is in memory.
	fault *vfs.FaultFS // Nil unless the data is on disk.
}

// prepareNodeStorage gives each node its disk from the snapshot. If the snapshot is nil, each node gets
// its initial disk.
func (c *Cluster) prepareNodeStorage(from *Snapshot) (err error) {
	if from != nil {
		for i, disk := range vfs.CloneMemFileSystems(from.disks...) {
			c.nodes[i].storage = newMemoryStorage(disk)
		}
		return nil
	}
	if c.cfg.Disk && c.cfg.Dir == "" {
		defer func(old string) { err = errors.Join(err, os.RemoveAll(old)) }(c.tempDir)
		if c.tempDir, err = os.MkdirTemp("", "moldau-test-"); err != nil {
			return err
		}
	}
	for _, n := range c.nodes {
		old := n.storage
		switch dir := cmp.Or(c.cfg.Dir, c.tempDir); {
		case dir == "":
			n.storage = newMemoryStorage(vfs.NewMemFS())
		case len(c.nodes) == 1:
			n.storage = newDiskStorage(dir)
		default:
			n.storage = newDiskStorage(filepath.Join(dir, "node-"+strconv.Itoa(n.id)))
		}
		if old.fs != nil {
			err = errors.Join(err, n.storage.copyCertAuthorityFrom(old))
		}
	}
	return err
}

// DataDir returns the file system and the directory of a node's data, for a test that corrupts them. A crash gives the
// node another file system.
func (c *Cluster) DataDir(id int) (fs vfs.FS, dir string, _ error) {
	err := c.lockAndUpdateNodes([]int{id}, func(nodes []*node) error {
		fs, dir = nodes[0].storage.fs, nodes[0].storage.dir
		return nil
	})
	return fs, dir, err
}

// copyCertAuthorityFrom copies the certificate authority generated for moldau.tls=true from the old
// storage, because clients already trust it.
func (s nodeStorage) copyCertAuthorityFrom(old nodeStorage) error {
	authority, err := vfs.ReadFile(old.fs, filepath.Join(old.dir, security.AuthorityFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := errors.Join(err, s.fs.MkdirAll(s.dir, vfs.DirMode)); err != nil {
		return err
	}
	return vfs.WriteFileAtomic(s.fs, filepath.Join(s.dir, security.AuthorityFile), authority)
}

func newMemoryStorage(m *vfs.MemFS) nodeStorage {
	return nodeStorage{fs: bootedFS{m}, dir: "/data", mem: m}
}

// bootedFS has a boot id, so that a node can tell a kill from a power cut.
type bootedFS struct{ *vfs.MemFS }

// BootID is for vfs.BootID.
func (bootedFS) BootID() string { return "boot" }

func newDiskStorage(dir string) nodeStorage {
	f := vfs.NewFaultFS(vfs.OS)
	return nodeStorage{fs: f, dir: dir, fault: f}
}

// simulateCrash returns a storage with the data that survives a crash. Later writes by the running
// broker do not affect the result. On a real disk all data survives, regardless of mode. So it does with
// keepsAll, but the node can still tell a power cut from a kill.
func (s nodeStorage) simulateCrash(mode vfs.CrashMode, keepsAll bool) nodeStorage {
	if s.mem != nil {
		isPowerCut := mode != vfs.CrashKeepAll
		if keepsAll {
			mode = vfs.CrashKeepAll
		}
		after := s.mem.SimulateCrash(nil, mode) // Losing or keeping everything needs no randomness.
		if isPowerCut {
			_ = after.Remove(filepath.Join(s.dir, ".lock")) // It has the id of the last boot, if it has survived.
		}
		return newMemoryStorage(after)
	}
	killed := errors.New("killed by the test")
	for _, op := range []vfs.Op{
		vfs.OpOpen, vfs.OpWrite, vfs.OpTruncate, vfs.OpSync, vfs.OpAllocate, vfs.OpRemove,
		vfs.OpRemoveAll, vfs.OpRename, vfs.OpMkdir, vfs.OpSyncDir,
	} {
		s.fault.AddRule(vfs.FaultRule{Op: op, Times: -1, Err: killed})
	}
	return newDiskStorage(s.dir)
}
