package integration

import (
	"context"
	"errors"
	"flag"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// MoldauBroker runs the moldau binary under test as a separate process.
type MoldauBroker struct {
	bin, dir string
	args     []string // Arguments in addition to the data directory and the address.
	env      []string // Environment variables added to the test's environment.
	addr     string   // Empty until the first start has chosen a port.
	wrapper  []string // A command that executes the binary, such as nsenter. Optional.
	log      logBuffer
	logFile  *os.File // Optional. Receives the log, so a failed test does not print it.

	cmd    *exec.Cmd // Nil while the broker is stopped.
	exited chan error
}

var binary = flag.String("binary", "", "the binary under test; default: built from this tree")

// built is the directory of the built binary. TestMain removes it.
var built string

// removeBrokerBinary removes the binary.
func removeBrokerBinary() {
	if built != "" {
		_ = os.RemoveAll(built) // Best effort: it is a temporary directory.
	}
}

// build compiles the broker binary once per test process. If the flag -binary is set, build returns
// that binary instead.
var build = sync.OnceValues(func() (string, error) {
	if *binary != "" {
		return filepath.Abs(*binary)
	}
	dir, err := os.MkdirTemp("", "moldau-integration-")
	if err != nil {
		return "", err
	}
	built = dir
	bin := filepath.Join(dir, "moldau")
	cmd := exec.Command("go", "build", "-o", bin, "./cmd/moldau")
	cmd.Dir = ".."
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", errors.Join(err, errors.New(string(out)))
	}
	return bin, nil
})

// brokerBinaryPath returns the path of the binary under test.
func brokerBinaryPath(t testing.TB) string {
	t.Helper()
	bin, err := build()
	if err != nil {
		t.Fatalf("building the binary: %v", err)
	}
	return bin
}

// NewMoldauBroker returns a stopped broker with an empty data directory. At the end of the test it
// is killed. If the test has failed, its log is printed.
func NewMoldauBroker(t testing.TB, args ...string) *MoldauBroker {
	t.Helper()
	m := &MoldauBroker{bin: brokerBinaryPath(t), dir: filepath.Join(t.TempDir(), "data"), args: args}
	t.Cleanup(func() {
		if m.cmd != nil {
			m.Kill(t)
		}
		if t.Failed() && m.logFile == nil {
			t.Logf("log of the broker:\n%s", m.log.String())
		}
	})
	return m
}

// Addr implements Broker.
func (m *MoldauBroker) Addr() string { return m.addr }

// Dir implements Broker.
func (m *MoldauBroker) Dir() string { return m.dir }

// LogOutput returns all log messages that the broker has printed since its first start.
func (m *MoldauBroker) LogOutput() string { return m.log.String() }

// Start implements Broker. The first start uses a free port, later ones use the same port
// again.
func (m *MoldauBroker) Start(t testing.TB) {
	t.Helper()
	listen := m.addr
	if listen == "" {
		listen = "127.0.0.1:0"
	}
	m.startWithArgs(t, "--listen", listen)
}

// startWithArgs is like Start, but passes args to the broker instead of the --listen flag.
func (m *MoldauBroker) startWithArgs(t testing.TB, args ...string) {
	t.Helper()
	portFile := filepath.Join(t.TempDir(), "port")
	m.startProcess(t, slices.Concat([]string{"serve", "--data-dir", m.dir, "--port-file", portFile}, args, m.args))

	ctx, cancel := context.WithTimeout(context.Background(), readyIn)
	defer cancel()
	var port []byte
	err := waitUntil(ctx, "the port file", func() bool {
		select {
		case err := <-m.exited:
			m.exited <- err
			t.Fatalf("the broker ended while starting: %v\n%s", err, m.log.String())
		default:
		}
		var err error
		port, err = os.ReadFile(portFile)
		return err == nil
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, m.log.String())
	}
	m.addr = net.JoinHostPort("127.0.0.1", strings.TrimSpace(string(port)))
}

// startProcess starts the process and does not wait for it.
func (m *MoldauBroker) startProcess(t testing.TB, args []string) {
	t.Helper()
	line := slices.Concat(m.wrapper, []string{m.bin}, args)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(cmd.Environ(), m.env...)
	var log io.Writer = &m.log
	if m.logFile != nil {
		log = io.MultiWriter(log, m.logFile)
	}
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan error, 1)
	m.cmd, m.exited = cmd, exited
	go func() { exited <- cmd.Wait() }()
}

// hasCrashed reports whether the process has ended without Stop or Kill.
func (m *MoldauBroker) hasCrashed() bool { return m.cmd != nil && len(m.exited) > 0 }

// Stop implements Broker. It fails the test if the shutdown takes more than a minute or ends with an
// error.
func (m *MoldauBroker) Stop(t testing.TB) {
	t.Helper()
	if err := m.signalAndWait(t, syscall.SIGTERM); err != nil {
		t.Errorf("the broker ended after SIGTERM with %v", err)
	}
}

// Kill implements Broker.
func (m *MoldauBroker) Kill(t testing.TB) {
	t.Helper()
	_ = m.signalAndWait(t, syscall.SIGKILL) // The error is always "signal: killed".
}

// signalAndWait sends a signal and waits until the process ends.
func (m *MoldauBroker) signalAndWait(t testing.TB, signal syscall.Signal) error {
	t.Helper()
	if err := m.cmd.Process.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		t.Fatal(err)
	}
	m.cmd = nil
	select {
	case err := <-m.exited:
		return err
	case <-time.After(time.Minute):
		t.Fatalf("the broker does not end after %v\n%s", signal, m.log.String())
		return nil
	}
}

// logBuffer collects the output of a process. It is safe for concurrent use.
type logBuffer struct {
	mu struct {
		sync.Mutex
		text strings.Builder
	}
}

// Write implements io.Writer.
func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.text.Write(p)
}

// String returns the output so far.
func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.text.String()
}
