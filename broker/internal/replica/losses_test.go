package replica

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestLossOutlastsABrokerThatHasNotToldIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newScrubbedBroker(t)
		h.runFor(time.Minute, ScrubOptions{})
		f, err := h.mem.OpenFile("/data/t-0/00000000000000000003.log", os.O_RDWR, 0)
		if err == nil {
			_, err = f.WriteAt([]byte("y"), 1000)
			err = errors.Join(err, f.Sync(), f.Close())
		}
		h.m.StartScrub("t", -1)
		h.runFor(10*time.Second, ScrubOptions{})
		cfg := h.cfg["t"]
		cfg.Mirror.SinceMs = 1 // A later link has lost nothing.
		h.cfg["t"] = cfg
		for run := range 3 {
			if got := h.m.UnstoredLosses(); err != nil || len(got) != 1 || got[0].Loss != (logreport.Loss{From: 3, To: 4}) {
				t.Fatalf("run %d tells the controller of %v: %v", run, got, err)
			}
			h.mem = h.mem.SimulateCrash(nil, vfs.CrashLoseAll)
			h.fault, err = vfs.NewFaultFS(h.mem), h.m.Close(1)
			h.start()
		}
		for _, start := range []int64{3, 4} { // A repair of the metadata can take a stored loss.
			if err := h.partition().log.AdvanceStartOffset(start); err != nil {
				t.Fatal(err)
			}
			h.partition().log.ForgetLosses([]logreport.Loss{{From: 2, To: 4}})
			if _, err := h.mem.Stat("/data/t-0/.moldau_losses"); (err == nil) != (start == 3) {
				t.Errorf("with the log start at %d, the note of a stored loss gives: %v", start, err)
			}
		}
	})
}
