package testbed

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
)

// LoopDisk is a real file system on a loop device, whose power a test can cut. It needs EnsureRootNamespaces.
// Its image is in memory, so that other users of the machine's disk do not slow it down.
type LoopDisk struct {
	Dir string // The mount point.

	image string
}

// SkipWithoutLoopDisks skips the test if the machine cannot make a LoopDisk with ext4.
func SkipWithoutLoopDisks(t *testing.T) {
	t.Helper()
	if err := TryLoopDisk(t, "ext4"); err != nil {
		t.Skipf("SKIP %s: it needs root, loop devices, mkfs.ext4 and xfs_io: %v", t.Name(), err)
	}
}

// TryLoopDisk returns an error if the machine cannot mount an image with the file system.
func TryLoopDisk(t *testing.T, fileSystem string) error {
	t.Helper()
	const script = `PATH=$PATH:/usr/sbin:/sbin; xfs_io -V && mount -t tmpfs try "$1" && cd "$1" && truncate -s 512M image && mkfs."$2" -q image && mount -o loop image "$1"`
	if out, err := exec.Command("unshare", "--mount", "sh", "-c", script, "sh", t.TempDir(), fileSystem).CombinedOutput(); err != nil {
		return errors.Join(err, errors.New(string(out)))
	}
	return nil
}

// NewLoopDisk mounts an empty file system of 512 MiB, "ext4" or "xfs". It is unmounted when the test ends.
func NewLoopDisk(t *testing.T, fileSystem string) LoopDisk {
	t.Helper()
	return NewLoopDiskIn(t, NewRAMDisk(t, 512<<20).Dir, fileSystem)
}

// NewLoopDiskIn is NewLoopDisk with the image in a given directory. In that of a FaultyDisk, the block device can fail and hang.
func NewLoopDiskIn(t *testing.T, dir, fileSystem string) LoopDisk {
	t.Helper()
	d := LoopDisk{image: filepath.Join(dir, "image"), Dir: t.TempDir()}
	runCommand(t, "truncate", "-s", "512M", d.image)
	runCommand(t, "mkfs."+fileSystem, "-q", d.image)
	runCommand(t, "mount", "-o", "loop", d.image, d.Dir)
	t.Cleanup(func() { runCommand(t, "umount", "--lazy", d.Dir) })
	return d
}

// Sync writes everything to the disk, as the kernel does from time to time.
func (d LoopDisk) Sync(t *testing.T) {
	t.Helper()
	runCommand(t, "sync", "--file-system", d.Dir)
}

// DropCaches takes the files and the image out of the page cache, apart from the pages that a process has mapped.
func (d LoopDisk) DropCaches(t *testing.T) {
	t.Helper()
	d.Sync(t)
	runCommand(t, "sync", d.image)
	runCommand(t, "find", d.Dir, d.image, "-type", "f", "-exec", "dd", "if={}", "iflag=nocache", "count=0", "status=none", ";")
}

// CutPower drops all that the kernel has not written to the disk. Every call to the disk fails until RestorePower.
func (d LoopDisk) CutPower(t *testing.T) {
	t.Helper()
	if err := os.WriteFile(d.canaryPath(), []byte("not synced"), 0o600); err != nil {
		t.Fatal(err)
	}
	runCommand(t, "xfs_io", "-x", "-c", "shutdown", d.Dir) // Without -f, it writes neither data nor the journal. It also works on ext4.
	if err := os.WriteFile(d.canaryPath(), nil, 0o600); !errors.Is(err, syscall.EIO) {
		t.Fatalf("a write after the power cut returns %v", err)
	}
}

// RestorePower mounts the disk again, which replays its journal. No process may use the disk. RestorePower reports
// whether the bytes are gone that CutPower wrote last.
func (d LoopDisk) RestorePower(t *testing.T) (droppedCanary bool) {
	t.Helper()
	runCommand(t, "umount", d.Dir)
	runCommand(t, "mount", "-o", "loop", d.image, d.Dir)
	text, _ := os.ReadFile(d.canaryPath())
	_ = os.Remove(d.canaryPath()) // Usually it does not exist.
	return string(text) != "not synced"
}

func (d LoopDisk) canaryPath() string { return filepath.Join(d.Dir, "canary") }

// HangDuring lets every write to the disk wait while during runs. A frozen file system would outlive the
// test, so HangDuring also thaws it if the test fails or is interrupted.
func (d LoopDisk) HangDuring(t *testing.T, during func()) {
	t.Helper()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer close(signals)
	defer signal.Stop(signals)
	runCommand(t, "fsfreeze", "--freeze", d.Dir)
	defer runCommand(t, "fsfreeze", "--unfreeze", d.Dir)
	go func() {
		if _, interrupted := <-signals; interrupted {
			_ = exec.Command("fsfreeze", "--unfreeze", d.Dir).Run() // Nobody is left to tell.
			os.Exit(1)
		}
	}()
	during()
}
