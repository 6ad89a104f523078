package sidefile

import (
	"bytes"
	"errors"
	"io/fs"
	"testing"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestOnlyTheWrittenBytesAreRead(t *testing.T) {
	for _, content := range []string{"", "7", "0\n0 965978 00000000\n"} {
		disk := vfs.NewMemFS()
		if err := Write(disk, "/a", []byte(content)); err != nil {
			t.Fatal(err)
		}
		if got, err := Read(disk, "/a"); string(got) != content || err != nil {
			t.Errorf("wrote %q, and read %q, %v", content, got, err)
		}
		whole, _ := vfs.ReadFile(disk, "/a")
		wantCorrupt := func(path string, file []byte) {
			t.Helper()
			if err := vfs.WriteFileAtomic(disk, path, file); err != nil {
				t.Fatal(err)
			}
			if got, err := Read(disk, path); got != nil || !errors.Is(err, ErrCorrupt) || !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%s with %q in place of %q: read %q, %v", path, file, whole, got, err)
			}
		}
		for bit := range 8 * len(whole) {
			flipped := bytes.Clone(whole)
			flipped[bit/8] ^= 1 << (bit % 8)
			wantCorrupt("/a", flipped)
		}
		for n := range whole {
			wantCorrupt("/a", whole[:n])
		}
		wantCorrupt("/a", append(whole, 0))
		wantCorrupt("/b", whole)
	}
}

func TestMissingFileIsNotCorrupt(t *testing.T) {
	if _, err := Read(vfs.NewMemFS(), "/a"); !errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrCorrupt) {
		t.Error(err)
	}
}
