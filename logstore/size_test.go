package logstore

import (
	"runtime"
	"testing"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestIdleLogIsSmall checks that an unused log needs at most 2 KiB of memory, because a broker may
// have 100,000 of them.
func TestIdleLogIsSmall(t *testing.T) {
	const logs, limitBytes = 2000, 2048
	s := openStore(t, vfs.NewMemFS(), Config{})
	allocated := func() int64 {
		runtime.GC()
		runtime.GC() // The second one empties the pools of earlier tests.
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := allocated()
	for i := range int32(logs) {
		if _, err := s.CreateLog("topic", i, testID, Config{}); err != nil {
			t.Fatal(err)
		}
	}
	if each := (allocated() - before) / logs; each > limitBytes {
		t.Errorf("%d bytes for an idle log, want at most %d", each, limitBytes)
	} else {
		t.Logf("%d bytes for an idle log", each)
	}
	runtime.KeepAlive(s)
}
