package containers

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// TestPythonModule checks that Testcontainers for Python can start the image, and that kafka-python
// can then use the broker. It covers the module's default ZooKeeper mode and its KRaft mode.
func TestPythonModule(t *testing.T) {
	for name, args := range map[string][]string{"ZooKeeper": nil, "KRaft": {"kraft"}} {
		t.Run(name, func(t *testing.T) { pythonRoundtrip(t, append([]string{tagImage(t, "moldau:8.0.0")}, args...)) })
	}
}

// pythonRoundtrip starts the image args[0] with Testcontainers for Python, and checks that a client
// can produce and consume 100 records.
func pythonRoundtrip(t *testing.T, args []string, env ...string) {
	t.Helper()
	cmd := pythonCommand(t, append([]string{"python/roundtrip.py"}, args...)...)
	cmd.Env = append(cmd.Env, env...)
	wantOutput(t, cmd, "read 100\n")
}

// pythonCommand returns a Python command that has the packages of python/requirements.txt.
func pythonCommand(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	skipWithoutTools(t, "python3")
	dir, err := filepath.Abs("../../bin/testcontainers-python")
	if err != nil {
		t.Fatal(err)
	}
	downloadDependencies(t, dir, "python/requirements.txt", func(dir string) *exec.Cmd {
		return newCommand(t, "python3", "-m", "pip", "install", "-q", "--no-deps", "--target", dir, "-r", "python/requirements.txt")
	})
	// -S hides the packages that are installed on this machine. So a package that is not in the
	// requirements is missing, as it would be in a new virtual environment.
	cmd := newCommand(t, "python3", append([]string{"-S"}, args...)...)
	// A published port is on loopback, even where the tests run in a container.
	cmd.Env = append(cmd.Environ(), "PYTHONPATH="+dir, "TESTCONTAINERS_CONNECTION_MODE=docker_host")
	return cmd
}
