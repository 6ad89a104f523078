package logstore

import (
	"fmt"
	"testing"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestStableAfterReopen checks that a log with an open transaction has the same last stable offset
// and file position after a restart, with or without a clean shutdown.
func TestStableAfterReopen(t *testing.T) {
	for _, clean := range []bool{true, false} {
		t.Run(fmt.Sprintf("clean=%v", clean), func(t *testing.T) {
			fs := vfs.NewMemFS()
			s, l := openLog(t, fs, Config{})
			mustAppend(t, l, producerBatch(7, 0, 0, 1, true, t0))
			mustAppend(t, l, markerBatch(7, 0, true, t0))
			mustAppend(t, l, producerBatch(7, 1, 0, 1, true, t0))
			l.SetHighWatermark(3)
			want := l.state.Load().stable
			if want.Offset != 2 || want.Position == 0 {
				t.Fatalf("stable is %+v", want)
			}
			if clean {
				closeStore(t, s)
			} else {
				closeWithoutFlush(t, s)
			}
			s, l = openLog(t, fs, Config{})
			l.SetHighWatermark(3)
			if got := l.state.Load().stable; got != want {
				t.Errorf("stable is %+v, was %+v", got, want)
			}
			closeStore(t, s)
		})
	}
}
