package logstore

import (
	"maps"
	"syscall"
	"testing"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestCompactionFailsAnywhere fails each call of a compaction to the file system in turn. The next start must find all keys.
func TestCompactionFailsAnywhere(t *testing.T) {
	for skip, reached := 0, true; reached; skip++ {
		disk := vfs.NewFaultFS(vfs.NewMemFS())
		s, l := openLog(t, disk, compacted)
		fillWithAbort(t, l)
		want, calls := readLatestValues(t, l), 0
		var failed vfs.FileSystemCall
		disk.SetBeforeCallHook(func(c vfs.FileSystemCall) {
			if calls++; calls == skip+1 {
				failed = c
			}
		})
		disk.AddRule(vfs.FaultRule{Skip: skip, Err: syscall.EIO})
		compactNow(s)
		reached = calls > skip
		disk.ClearRules()
		closeWithoutFlush(t, s)

		_, l = openLog(t, disk, compacted)
		commitAll(l)
		if err := l.Corruption(); err != nil {
			t.Errorf("after a failure of %+v: %v", failed, err)
		} else if got := readLatestValues(t, l); !maps.Equal(got, want) {
			t.Errorf("after a failure of %+v: got %v, want %v", failed, got, want)
		}
	}
}
