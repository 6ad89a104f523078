package logstore

import (
	"errors"
	"fmt"
	"path"
	"testing"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Retention removes a transaction and its marker, and a power cut brings back any of their files. If the transaction were open
// again, a leader would abort it, also in the bucket.
func TestPowerCutDuringRetentionOpensNoTransaction(t *testing.T) {
	stopped := newStoppedStory(t, "r|r|c|p", true)
	mem := stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll)
	faults := vfs.NewFaultFS(mem)
	s, l := openLog(t, faults, corruptLogConfig)
	crashed := crashAtEachChange(mem, faults, func() {
		if err := errors.Join(l.AdvanceStartOffset(3), s.ApplyRetention(t0)); err != nil {
			t.Fatal(err)
		}
	})
	gaps := 0
	for i, disk := range crashed {
		has := func(base int) bool {
			_, err := disk.Stat(path.Join(stopped.dir, fmt.Sprintf("%020d.log", base)))
			return err == nil
		}
		if (has(0) || has(1)) && !has(2) {
			gaps++
		}
		_ = disk.Remove(path.Join(dataDir, checkpoint.RecoveryPoints)) // It is up to a minute behind.
		s, l := openLog(t, disk, corruptLogConfig)
		if len(l.OpenTransactions()) > 0 || l.EndOffset() != 4 || l.Corruption() != nil {
			t.Errorf("crash %d: the log ends at %d, and %v are open: %v", i, l.EndOffset(), l.OpenTransactions(), l.Corruption())
		}
		closeWithoutFlush(t, s)
	}
	if gaps == 0 {
		t.Error("no power cut has kept the records without their marker")
	}
}
