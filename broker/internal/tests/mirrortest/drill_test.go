package mirrortest

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

func TestDrillIsNotPromotedAsPlanned(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.produce("t", "k=0")
		b := w.start("b", 1, withBackup).mirror("a")
		sleep(5 * time.Second)
		b.restoreAt(time.Time{}, true)
		b.do(mirrorstate.Resume, "a")
		b.awaitNoLag("a")
		b.expectVerified("a")
		b.expectRefusal(promoteA, "is a test restore")
		b.expectRefusal(reverseA, "is a test restore")
		w.must(a.tryProduce("t", 0, "x"))
		b.expectWarningAfterLoss(a, "is a test restore")
	})
}

func TestReplacedClusterIsNotPromotedAsPlanned(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.produce("t", "k=0 k=1")
		b := w.start("b", 1, withBackup).mirror("a")
		w.must(b.alter("t", "remote.storage.enable=true local.retention.ms=1000 file.delete.delay.ms=0"))
		b.awaitTiered("t", 2)
		b.restoreBeside()
		b.expectRefusal(promoteA, "has taken over")
		b.expectRefusal(reverseA, "has taken over")
		w.must(a.tryProduce("t", 0, "x"))
		b.expectWarningAfterLoss(a, "has taken over")
	})
}
