package backup

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
)

// Each extent comes once and in the order of its log, in whichever packs they are.
func TestWindowsKeepTheOrderOfEachLog(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		logs := make([][]catalog.Extent, 4)
		for i := range logs {
			for base := range int64(rapid.IntRange(0, 8).Draw(t, "extents")) {
				logs[i] = append(logs[i], catalog.Extent{Base: base, Pack: fmt.Sprint(rapid.IntRange(0, 5).Draw(t, "pack")), Size: 3})
			}
		}
		next := make([]int, len(logs))
		for _, window := range planWindows(logs, 10) {
			if len(window) > 5 {
				t.Errorf("a window has %d bytes", 3*len(window))
			}
			for _, p := range window {
				if next[p.Log]++; p.Base != int64(next[p.Log]-1) {
					t.Errorf("extent %d of log %d comes at the wrong time", p.Base, p.Log)
				}
			}
		}
		for i, n := range next {
			if n != len(logs[i]) {
				t.Errorf("log %d gets %d of %d extents", i, n, len(logs[i]))
			}
		}
	})
}
