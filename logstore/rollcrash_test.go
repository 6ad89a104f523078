package logstore

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestPowerCutAfterRollsLeavesAPrefix checks that no record below the log end offset is missing after
// a power cut. A follower fetches from its end offset, so it would never get such a record again.
func TestPowerCutAfterRollsLeavesAPrefix(t *testing.T) {
	for _, compact := range []bool{false, true} {
		mem, cfg := vfs.NewMemFS(), Config{SegmentBytes: 1000, Compact: compact}
		s, l := openLog(t, mem, cfg)
		for range 3 {
			mustAppend(t, l, plainBatch(1, time.Now(), strings.Repeat("v", 600)))
		}
		for seed := range uint64(100) {
			after := openStore(t, mem.SimulateCrash(rand.New(rand.NewPCG(seed, 0)), vfs.CrashSubset), cfg)
			for _, left := range after.Logs() {
				if end := left.EndOffset(); left.Size() != end*l.Size()/3 {
					t.Fatalf("compact %v, seed %d: the log ends at %d, but has only %d bytes", compact, seed, end, left.Size())
				}
			}
			closeStore(t, after)
		}
		closeStore(t, s)
	}
}
