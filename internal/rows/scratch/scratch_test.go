package scratch

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
)

func TestNoWrongByteIsRead(t *testing.T) {
	want := make([]byte, 3*blockBytes+5)
	rand.NewChaCha8([32]byte{}).Read(want)
	last := int64(len(want) - 1)
	for name, harm := range map[string]func(*os.File){
		"a bit of the first block": func(f *os.File) { f.WriteAt([]byte{want[9] ^ 1}, 9) },
		"a bit of the short block": func(f *os.File) { f.WriteAt([]byte{want[last] ^ 1}, last) },
		"a lost end":               func(f *os.File) { f.Truncate(blockBytes) },
	} {
		disk, err := os.CreateTemp(t.TempDir(), "")
		if err != nil {
			t.Fatal(err)
		}
		f := New(disk)
		for piece := range slices.Chunk(want, blockBytes+7) {
			f.Write(piece)
		}
		read := func() ([]byte, error) { return io.ReadAll(io.NewSectionReader(f, 3, 1<<20)) }
		if got, err := read(); err != nil || !bytes.Equal(got, want[3:]) {
			t.Errorf("the intact file gives %d bytes, %v", len(got), err)
		}
		harm(disk)
		if got, err := read(); !errors.Is(err, ErrChanged) || !bytes.HasPrefix(want[3:], got) {
			t.Errorf("%s: got %d bytes, %v", name, len(got), err)
		}
		f.Close()
	}
}
