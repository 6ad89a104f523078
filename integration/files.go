package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// RepoPath returns the absolute path of a file of the repository. go test runs each test in the folder of its
// package, and those lie at different depths.
func RepoPath(name string) string {
	dir, err := os.Getwd()
	for err == nil && filepath.Base(dir) != "integration" && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	return filepath.Join(dir, "..", name)
}

// CopyDir copies a directory to a temporary place and returns the path of the copy. It preserves the
// modification times.
func CopyDir(t *testing.T, from string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "data")
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return to
}

// ReadFile returns the contents of a file.
func ReadFile(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}
