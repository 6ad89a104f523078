package integration

import (
	"cmp"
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
	Bin, DataDir string
	Args         []string // Arguments in addition to the data directory and the address.
	Env          []string // Environment variables added to the test's environment.
	Address      string   // Empty until the first start has chosen a port.
	Wrapper      []string // A command that executes the binary, such as nsenter. Optional.
	Log          LogBuffer
	LogFile      *os.File // Optional. Receives the log, so a failed test does not print it.

	Process *Process // Nil while the broker is stopped.
}

var binaryFlag = flag.String("binary", os.Getenv("MOLDAU"), "the binary under test; default: $MOLDAU, or built from this tree")

// build returns the binary that -binary names. Without it, build compiles one into integration/bin. All test
// packages share that file, and the go command links it again only if the sources have changed.
var build = sync.OnceValues(func() (string, error) {
	if *binaryFlag != "" {
		return filepath.Abs(*binaryFlag)
	}
	bin := RepoPath("integration/bin/moldau")
	if out, err := exec.Command("go", "build", "-C", RepoPath("."), "-o", bin, "./cmd/moldau").CombinedOutput(); err != nil {
		return "", errors.Join(err, errors.New(string(out)))
	}
	return bin, nil
})

// BinaryPath returns the path of the binary under test.
func BinaryPath(t testing.TB) string {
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
	m := &MoldauBroker{Bin: BinaryPath(t), DataDir: filepath.Join(t.TempDir(), "data"), Args: args}
	t.Cleanup(func() {
		if m.Process != nil {
			m.Kill(t)
		}
		if t.Failed() && m.LogFile == nil {
			t.Logf("log of the broker:\n%s", m.Log.String())
		}
	})
	return m
}

// Addr implements Broker.
func (m *MoldauBroker) Addr() string { return m.Address }

// Dir implements Broker.
func (m *MoldauBroker) Dir() string { return m.DataDir }

// LogOutput returns all log messages that the broker has printed since its first start.
func (m *MoldauBroker) LogOutput() string { return m.Log.String() }

// Start implements Broker. The first start uses a free port, later ones use the same port
// again.
func (m *MoldauBroker) Start(t testing.TB) {
	t.Helper()
	listen := cmp.Or(m.Address, "127.0.0.1:0")
	m.StartWithArgs(t, "--listen", listen)
}

// StartWithArgs is like Start, but passes args to the broker instead of the --listen flag.
func (m *MoldauBroker) StartWithArgs(t testing.TB, args ...string) {
	t.Helper()
	portFile := filepath.Join(t.TempDir(), "port")
	m.StartProcess(t, slices.Concat([]string{"serve", "--data-dir", m.DataDir, "--port-file", portFile}, args, m.Args))
	var port []byte
	m.Process.AwaitStartup(t, func() bool {
		var err error
		port, err = os.ReadFile(portFile)
		return err == nil
	})
	m.Address = net.JoinHostPort("127.0.0.1", strings.TrimSpace(string(port)))
}

// StartProcess starts the process and does not wait for it.
func (m *MoldauBroker) StartProcess(t testing.TB, args []string) {
	t.Helper()
	line := slices.Concat(m.Wrapper, []string{m.Bin}, args)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(cmd.Environ(), m.Env...)
	var log io.Writer = &m.Log
	if m.LogFile != nil {
		log = io.MultiWriter(log, m.LogFile)
	}
	cmd.Stdout, cmd.Stderr = log, log
	m.Process = Launch(t, cmd)
}

// HasCrashed reports whether the process has ended without Stop or Kill.
func (m *MoldauBroker) HasCrashed() bool { return m.Process != nil && m.Process.HasCrashed() }

// Stop implements Broker. It fails the test if the shutdown takes more than a minute or ends with an
// error.
func (m *MoldauBroker) Stop(t testing.TB) {
	t.Helper()
	if err := m.SignalAndWait(t, syscall.SIGTERM); err != nil {
		t.Errorf("the broker ended after SIGTERM with %v", err)
	}
}

// Kill implements Broker.
func (m *MoldauBroker) Kill(t testing.TB) {
	t.Helper()
	_ = m.SignalAndWait(t, syscall.SIGKILL) // The error is always "signal: killed".
}

// SignalAndWait sends a signal and waits until the process ends.
func (m *MoldauBroker) SignalAndWait(t testing.TB, signal syscall.Signal) error {
	t.Helper()
	if err := m.Process.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		t.Fatal(err)
	}
	err := m.Process.AwaitExit(t, time.Minute)
	m.Process = nil
	return err
}
