package testbed

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"
)

// SlowDisk delays the syncs of a process, as a disk with a long queue of writes does.
type SlowDisk struct {
	// Restore ends the delays. It also runs when the test ends.
	Restore func()

	trace string // The file in which strace lists the syncs.
}

// CanDelaySyncs reports whether DelaySyncs has the program that it needs.
func CanDelaySyncs() bool {
	_, err := exec.LookPath("strace")
	return err == nil
}

// DelaySyncs makes each sync of a running process take the given time. Only the calling thread waits.
func DelaySyncs(t *testing.T, pid int, delay time.Duration) *SlowDisk {
	t.Helper()
	const calls = "fsync,fdatasync"
	d := &SlowDisk{trace: filepath.Join(t.TempDir(), "syncs")}
	cmd := exec.CommandContext(t.Context(), "strace", "-f", "-p", strconv.Itoa(pid), "-o", d.trace, "-e", "signal=none",
		"-e", "trace="+calls, "-e", fmt.Sprintf("inject=%s:delay_enter=%d", calls, delay.Microseconds()))
	messages, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	d.Restore = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(os.Interrupt) // It may have ended with the process.
		_ = cmd.Wait()
	})
	t.Cleanup(d.Restore)
	first := make([]byte, 1024)
	if n, _ := messages.Read(first); !bytes.Contains(first[:n], []byte("attached")) {
		t.Fatalf("strace cannot delay the syncs of process %d: %s", pid, first[:n])
	}
	return d
}

// HasDelayedSync reports whether a delayed sync has ended.
func (d *SlowDisk) HasDelayedSync() bool {
	trace, _ := os.ReadFile(d.trace)
	return bytes.Contains(trace, []byte("(DELAYED)"))
}
