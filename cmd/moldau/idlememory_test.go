package main

import "testing"

func TestIsReleaseDue(t *testing.T) {
	const mb = 1 << 20
	for name, tc := range map[string]struct {
		released, now heapUsage
		want          bool
	}{
		"an idle node holds twice its live memory": {now: heapUsage{idleBytes, 400 * mb, 800 * mb}, want: true},
		"a busy node needs the room":               {now: heapUsage{idleBytes + 1, 60 * mb, 120 * mb}},
		"a large node allocates more when idle":    {now: heapUsage{3 * idleBytes, 400 * mb, 800 * mb}, want: true},
		"a large node is busy":                     {now: heapUsage{26 * mb, 400 * mb, 800 * mb}},
		"a small node has little to give":          {now: heapUsage{0, 10 * mb, 10*mb + minSpareBytes}},
		"the last release could not free the rest": {released: heapUsage{0, 400 * mb, 600 * mb}, now: heapUsage{0, 400 * mb, 650 * mb}},
		"topics were deleted since then":           {released: heapUsage{0, 400 * mb, 450 * mb}, now: heapUsage{0, 100 * mb, 220 * mb}, want: true},
	} {
		if got := isReleaseDue(tc.released, heapUsage{}, tc.now); got != tc.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
