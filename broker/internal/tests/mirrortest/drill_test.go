package mirrortest

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/tagged/mirrorstate"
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
		b.expectRefusal(promoteA, "is a drill")
		b.expectRefusal(reverseA, "is a drill")
		w.must(a.tryProduce("t", 0, "x"))
		b.expectWarningAfterLoss(a, "is a drill")
	})
}
