package integration

import (
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

// Process is a command that runs in the background: a broker, another server or a client. Call its methods from the
// test's goroutine.
type Process struct {
	Pid int
	Log LogBuffer // Receives the standard output and error, unless the command has its own.

	cmd     *exec.Cmd
	exited  chan struct{}
	err     error // The result of cmd.Wait. Valid after exited is closed.
	awaited bool  // The test has called AwaitExit or Kill.
}

// StartProcess starts a command that is killed at the end of the test. If the test has failed, the end of the
// process's log is printed.
func StartProcess(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p := Launch(t, cmd)
	t.Cleanup(func() {
		p.Kill()
		if log := p.Log.String(); t.Failed() && log != "" {
			t.Logf("the log of %s ends:\n%s", cmd, log[max(0, len(log)-10_000):])
		}
	})
	return p
}

// Launch starts a command that the caller must end. Nodes use it, because a node that a subtest restarts must outlive
// the subtest.
func Launch(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p := &Process{cmd: cmd, exited: make(chan struct{})}
	if cmd.Stdout == nil {
		cmd.Stdout = &p.Log
	}
	if cmd.Stderr == nil {
		cmd.Stderr = &p.Log
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p.Pid = cmd.Process.Pid
	go func() {
		defer close(p.exited)
		p.err = cmd.Wait()
	}()
	return p
}

// Signal sends a signal. It returns os.ErrProcessDone if the process has exited.
func (p *Process) Signal(signal os.Signal) error { return p.cmd.Process.Signal(signal) }

// HasCrashed reports whether the process has exited without AwaitExit or Kill.
func (p *Process) HasCrashed() bool {
	select {
	case <-p.exited:
		return !p.awaited
	default:
		return false
	}
}

// AwaitStartup polls until isReady returns true. It fails the test if the process exits or ReadyIn passes first.
func (p *Process) AwaitStartup(t testing.TB, isReady func() bool) {
	t.Helper()
	WaitUntil(t, ReadyIn, "the startup of "+p.cmd.String(), func() bool {
		t.Helper()
		if p.HasCrashed() {
			t.Fatalf("%s exited during startup: %v", p.cmd, p.err)
		}
		return isReady()
	})
}

// AwaitExit waits until the process has exited and its output is complete, and returns the result of exec.Cmd.Wait. It
// fails the test if the limit passes first.
func (p *Process) AwaitExit(t testing.TB, limit time.Duration) error {
	t.Helper()
	p.awaited = true
	select {
	case <-p.exited:
	case <-time.After(limit):
		t.Fatalf("%s did not exit within %v", p.cmd, limit)
	}
	return p.err
}

// Kill sends SIGKILL unless the process has exited, and waits for the exit.
func (p *Process) Kill() {
	p.awaited = true
	_ = p.cmd.Process.Kill() // It fails only if the process has exited.
	<-p.exited
}

// LogBuffer collects the output of a process. It is safe for concurrent use.
type LogBuffer struct {
	mu struct {
		sync.Mutex
		text strings.Builder
	}
}

// Write implements io.Writer.
func (b *LogBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.text.Write(p)
}

// String returns the output so far.
func (b *LogBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.text.String()
}
