package testbed

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// FaultyDisk is a mount that can fail, hang and go missing. It passes all calls to a RAMDisk, by FUSE. The
// test needs the right to open /dev/fuse.
type FaultyDisk struct {
	Dir    string // The mount point.
	Medium RAMDisk

	server *fuse.Server
	failed atomic.Bool
	hung   sync.RWMutex
	faults atomic.Int64
}

// NewFaultyDisk mounts an empty disk. It is unmounted when the test ends.
func NewFaultyDisk(t *testing.T, sizeBytes int64) *FaultyDisk {
	t.Helper()
	d := &FaultyDisk{Medium: NewRAMDisk(t, sizeBytes), Dir: t.TempDir()}
	d.Mount(t)
	t.Cleanup(func() { d.Unmount(t) })
	return d
}

// Mount mounts the disk again after Unmount.
func (d *FaultyDisk) Mount(t *testing.T) {
	t.Helper()
	root, err := fs.NewLoopbackRoot(d.Medium.Dir)
	if err == nil {
		// With passthrough, the kernel would send reads and writes to the medium itself, and they would never fail or hang.
		options := &fuse.MountOptions{DirectMountStrict: true, DisabledCapabilities: fuse.CAP_PASSTHROUGH}
		d.server, err = fuse.NewServer(faultyCalls{fs.NewNodeFS(root, &fs.Options{}), d}, d.Dir, options)
	}
	if err == nil {
		go d.server.Serve()
		err = d.server.WaitMount()
	}
	if err != nil {
		t.Fatalf("mounting by FUSE: %v", err)
	}
}

// Unmount leaves an empty mount point.
func (d *FaultyDisk) Unmount(t *testing.T) {
	t.Helper()
	if d.server != nil {
		runCommand(t, "umount", "--lazy", d.Dir)
		d.server = nil
	}
}

// Fail makes opens, reads, writes and syncs return EIO, until the result is called.
func (d *FaultyDisk) Fail() (mend func()) {
	d.failed.Store(true)
	return func() { d.failed.Store(false) }
}

// Hang makes the same calls wait, until the result is called.
func (d *FaultyDisk) Hang() (mend func()) {
	d.hung.Lock()
	return sync.OnceFunc(d.hung.Unlock)
}

// Faults returns how many calls have failed or have had to wait.
func (d *FaultyDisk) Faults() int64 { return d.faults.Load() }

func (d *FaultyDisk) pass(call func() fuse.Status) fuse.Status {
	if !d.hung.TryRLock() {
		d.faults.Add(1)
		d.hung.RLock()
	}
	d.hung.RUnlock()
	if d.failed.Load() {
		d.faults.Add(1)
		return fuse.EIO
	}
	return call()
}

type faultyCalls struct {
	fuse.RawFileSystem

	disk *FaultyDisk
}

func (f faultyCalls) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	return f.disk.pass(func() fuse.Status { return f.RawFileSystem.Open(cancel, in, out) })
}

func (f faultyCalls) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	return f.disk.pass(func() fuse.Status { return f.RawFileSystem.Create(cancel, in, name, out) })
}

func (f faultyCalls) Fsync(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	return f.disk.pass(func() fuse.Status { return f.RawFileSystem.Fsync(cancel, in) })
}

func (f faultyCalls) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (r fuse.ReadResult, status fuse.Status) {
	status = f.disk.pass(func() (status fuse.Status) {
		r, status = f.RawFileSystem.Read(cancel, in, buf)
		return status
	})
	return r, status
}

func (f faultyCalls) Write(cancel <-chan struct{}, in *fuse.WriteIn, data []byte) (n uint32, status fuse.Status) {
	status = f.disk.pass(func() (status fuse.Status) {
		n, status = f.RawFileSystem.Write(cancel, in, data)
		return status
	})
	return n, status
}
