package vfs

import (
	"bytes"
	"os"
	"testing"

	"pgregory.net/rapid"
)

// TestClonesAreIndependent checks that writes, truncations and syncs in a MemFS never affect its
// clones or its original, even after a power cut.
func TestClonesAreIndependent(t *testing.T) {
	type model struct {
		fs            *MemFS
		data, durable []byte
	}
	rapid.Check(t, func(t *rapid.T) {
		check := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		all := []*model{{fs: NewMemFS()}}
		check(WriteFileAtomic(all[0].fs, "f", nil))
		for step := range byte(20) {
			m := rapid.SampledFrom(all).Draw(t, "file system")
			f, err := m.fs.OpenFile("f", os.O_RDWR, 0)
			check(err)
			switch at := rapid.Int64Range(0, 8).Draw(t, "position"); rapid.IntRange(0, 3).Draw(t, "action") {
			case 0:
				_, err = f.WriteAt([]byte{step + 1}, at)
				m.data = writeToBufferAt(m.data, at, []byte{step + 1})
			case 1:
				all = append(all, &model{CloneMemFileSystems(m.fs)[0], bytes.Clone(m.data), bytes.Clone(m.data)})
			case 2:
				err, m.durable = f.Sync(), bytes.Clone(m.data)
			case 3:
				err, m.data = f.Truncate(at), resizeBuffer(m.data, at)
			}
			check(err)
		}
		for i, m := range all {
			for fs, want := range map[*MemFS][]byte{m.fs: m.data, m.fs.SimulateCrash(nil, CrashLoseAll): m.durable} {
				if got, err := ReadFile(fs, "f"); err != nil || !bytes.Equal(got, want) {
					t.Fatalf("file system %d has %v (%v), want %v", i, got, err, want)
				}
			}
		}
	})
}
