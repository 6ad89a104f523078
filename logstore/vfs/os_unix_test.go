//go:build unix

package vfs

import "testing"

func TestDiskWithoutInodesIsFull(t *testing.T) {
	const free = 1 << 30
	for _, tc := range []struct{ inodes, freeInodes, want int64 }{{0, 0, free}, {30, 0, 0}, {4000, 100, free}, {4000, 99, 99}, {1 << 30, 1024, free}, {1 << 30, 0, 0}} {
		if got := usableWithInodes(free, tc.inodes, tc.freeInodes); got != tc.want {
			t.Errorf("%+v: %d bytes are usable", tc, got)
		}
	}
}
