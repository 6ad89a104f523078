//go:build linux || darwin || windows

package vfs

import (
	"os"
	"path/filepath"
	"testing"
)

// A store keeps the boot id in the file that it has locked.
func TestBootIDCanBeKeptInALockedFile(t *testing.T) {
	path, id := filepath.Join(tempDir(t), ".lock"), BootID(OS)
	lock, err := OS.Lock(path)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if err := os.WriteFile(path, []byte(id), 0o644); err != nil {
		t.Fatal(err)
	}
	if stored, err := ReadFile(OS, path); err != nil || id == "" || string(stored) != BootID(OS) {
		t.Errorf("the boot id was %q and is %q, and the file has %q, %v", id, BootID(OS), stored, err)
	}
}
