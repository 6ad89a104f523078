//go:build unix

package main

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// TestMain runs the moldau command instead of the tests if TEST_AS_MOLDAU_COMMAND is set. Tests use
// this to start the command as a child process.
func TestMain(m *testing.M) {
	if os.Getenv("TEST_AS_MOLDAU_COMMAND") != "" {
		os.Exit(run(os.Args))
	}
	os.Exit(m.Run())
}

func newInitProcess(t *testing.T, script string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "init", "sh", "-c", script)
	cmd.Env = append(os.Environ(), "TEST_AS_MOLDAU_COMMAND=1")
	return cmd
}

// TestInitExitCode checks that "moldau init" exits with the exit code of its child. If a signal ends
// the child, the code is 128 plus the signal number, as in a shell.
func TestInitExitCode(t *testing.T) {
	for script, want := range map[string]int{"exit 0": 0, "exit 7": 7, "kill -9 $$": 137, "(exit 3) & exit 4": 4} {
		cmd := newInitProcess(t, script)
		out, _ := cmd.CombinedOutput() // The exit code is checked instead of the error.
		if got := cmd.ProcessState.ExitCode(); got != want {
			t.Errorf("%s: exit code %d, want %d: %s", script, got, want, out)
		}
	}
}

// TestInitPassesSignals checks that "moldau init" forwards SIGTERM to its child and waits until the
// child exits.
func TestInitPassesSignals(t *testing.T) {
	cmd := newInitProcess(t, "trap 'echo stopped; exit 5' TERM; echo ready; while :; do sleep 0.01; done")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line := make([]byte, 6)
	if _, err := out.Read(line); err != nil || string(line) != "ready\n" {
		t.Fatalf("read %q (%v)", line, err)
	}
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	var rest strings.Builder
	buf := make([]byte, 64)
	for {
		n, err := out.Read(buf)
		rest.Write(buf[:n])
		if err != nil {
			break // The pipe closes when the process exits.
		}
	}
	_ = cmd.Wait() // The exit code is checked instead of the error.
	if rest.String() != "stopped\n" || cmd.ProcessState.ExitCode() != 5 {
		t.Errorf("printed %q and exit code %d, want stopped and 5", rest.String(), cmd.ProcessState.ExitCode())
	}
}
