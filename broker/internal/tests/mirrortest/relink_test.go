package mirrortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// This file has what a mirror must still know of its log after its source was restored.

func TestRestoredSourceLacksWhatHasReplacedAGap(t *testing.T) {
	slow.Test(t)
	for name, wasStale := range map[string]bool{"the restore loses it": false, "it was lost before": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.start("a", 1, withBucket)
				a.createTopic("t", 1, compacted)
				b := w.start("b", 1).mirror("a")
				earlier := lagAfterGap(a, b)
				w.setDisconnected(!wasStale)
				a.kill()
				a.nodes[0].disk = earlier // So the only restore points lack k=3.
				a.nodes[0].Settings["moldau.backup.enable"], a.nodes[0].Settings["moldau.backup.interval.ms"] = "true", "1000"
				a.start().commit("g", "t", 3)
				if b.limitCopy("1000000"); wasStale {
					b.awaitReason("a", "t", mirrorstate.Stale, "older values")
				}
				a.loseAndRestore()
				w.setDisconnected(false)
				if notes := fmt.Sprint(b.convert("a").Notes); !strings.Contains(notes, "t-0 stop as stale") {
					t.Errorf("the notes are %s", notes)
				}
				b.expectOffsetStays("g", "t", -1)
				b.awaitReason("a", "t", mirrorstate.Stale, "older values")
				b.do(mirrorstate.Recopy, "a", "t")
				b.awaitOffset("g", "t", 3)
			})
		})
	}
}

func TestMirrorWithAllReplacementsFollowsARestoredSource(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, withBackup)
		a.createTopic("t", 1, compacted)
		b := w.start("b", 1).mirror("a")
		lagAfterGap(a, b)
		b.limitCopy("1000000")
		sleep(10 * time.Second)
		a.loseAndRestore()
		b.convert("a")
		a.commit("g", "t", 3)
		b.awaitOffset("g", "t", 3)
		b.expectVerified("a")
	})
}

func TestLossOutlivesARestoreOfTheSource(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, withBackup)
		a.createTopic("t", 1, "segment.bytes=200")
		b := w.start("b", 1).mirror("a")
		a.produce("t", "k=0 k=harmed k=2 k=3 k=4 k=5")
		b.awaitSame(a, "t")
		b.stop()
		b.harm()
		b.start().client(kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().At(1))).Raw.PollFetches(w.ctx())
		b.awaitText("a", "t-0 has lost records before offset 2")
		b.kill() // The log then forgets what it has given up.
		a.loseAndRestore()
		b.start().convert("a")
		b.expectWarningAfterLoss(a, "have lost records through corruption")
	})
}

func TestRestoreOfTheSourceHidesNoTrial(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, withBackup)
		a.createTopic("t", 1)
		a.produce("t", "k=0 k=1 k=2")
		a.commit("g", "t", 1)
		b := w.start("b", 1).mirror("a")
		b.awaitOffset("g", "t", 1)
		b.commit("g", "t", 3)
		a.loseAndRestore()
		a.commit("g", "t", 2)
		b.convert("a")
		sleep(10 * time.Second)
		b.commit("g", "t", 3)
		b.expectVerified("a")
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a"}, "those of the source: g;")
	})
}
