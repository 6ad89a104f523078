package nodetest

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestUnmountedDiskIsNotCalledCorrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, settings := vfs.NewMemFS(), map[string]string{"log.dirs": "/one"}
		w := startBroker(t, disk, settings)
		time.Sleep(5 * time.Second) // The node has not read its snapshots yet, and nothing is left to sync.
		mustSucceed(t, disk.Rename("/one", "/away"))
		time.Sleep(time.Minute)
		if log := w.log.String(); strings.Contains(log, "corrupt") || !strings.Contains(log, "unmounted") {
			t.Errorf("the log says:\n%s", log)
		}
		mustSucceed(t, disk.Rename("/away", "/one"))
	})
}
