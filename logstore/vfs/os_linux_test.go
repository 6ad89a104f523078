package vfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestBlocksAreCountedInFragments(t *testing.T) {
	for name, st := range map[string]unix.Statfs_t{
		"a folder that a Mac shares":            {Bsize: 1 << 20, Frsize: 4096},
		"a file system without a fragment size": {Bsize: 4096},
	} {
		if got := blockUnitBytes(&st); got != 4096 {
			t.Errorf("%s: a block has %d bytes, want 4096", name, got)
		}
	}
}
