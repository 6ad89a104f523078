package logstore

import (
	"syscall"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestFailedAppendKeepsAStartWithinABatch lets each call to the file system fail, once and for good,
// while a follower appends the batch that contains its log start offset.
func TestFailedAppendKeepsAStartWithinABatch(t *testing.T) {
	for _, times := range []int{1, -1} {
		failed := 0
		for skip := range 40 {
			fs := vfs.NewFaultFS(vfs.NewMemFS())
			_, l := openLog(t, fs, Config{})
			if err := l.TruncateFully(3); err != nil {
				t.Fatal(err)
			}
			fs.AddRule(vfs.FaultRule{Op: vfs.OpAny, Skip: skip, Times: times, Err: syscall.ENOSPC})
			if l.AppendAsFollower(time.Now(), plainBatch(5, time.Now(), "x")) == nil {
				continue
			}
			failed++
			if start, end := l.LocalStartOffset(), l.EndOffset(); start != 3 || end != 3 {
				t.Errorf("after %d good calls the log has the offsets %d to %d, want 3 to 3", skip, start, end)
			}
		}
		if failed == 0 {
			t.Error("no append has failed")
		}
	}
}
