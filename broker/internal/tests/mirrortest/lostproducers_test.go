package mirrortest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// restartWithout restarts the only node without the files of t-0 whose names have one of the endings.
func (c *cluster) restartWithout(endings ...string) {
	c.t.Helper()
	c.stop()
	disk := c.nodes[0].disk
	files, err := disk.ReadDir("/data/t-0")
	c.must(err)
	for _, f := range files {
		for _, ending := range endings {
			if strings.HasSuffix(f.Name(), ending) {
				c.must(disk.Remove("/data/t-0/" + f.Name()))
			}
		}
	}
	if slices.ContainsFunc(endings, func(e string) bool { return strings.HasSuffix(e, ".log") }) {
		c.loseSeals()
	}
	c.start()
}

// loseSeals makes the next startup take missing batches for a lost end. With the seals, they would be a corrupt range.
func (c *cluster) loseSeals() {
	c.t.Helper()
	c.must(c.nodes[0].disk.Remove("/data/moldau-journal"))
}

func TestPromotionAbortsATransactionThatOnlyTheBucketKnows(t *testing.T) {
	for _, pause := range []time.Duration{0, 10 * time.Second} { // The leader has confirmed its segment manifest after the pause.
		t.Run(pause.String(), func(t *testing.T) {
			withTieredTxn(t, true, func(a, b *cluster) {
				a.stop()
				b.restartWithout(".log", ".snapshot")
				sleep(pause)
				b.promoteAfterLoss("a")
				b.produce("t", "k=new")
				b.awaitRecords("t", committed, "2:k=new")
				b.awaitTiered("t", 2) // The abort must outlast its marker on the disk.
				b.awaitRecords("t", committed, "2:k=new")
			})
		})
	}
}

func TestLostSnapshotAloneDoesNotHinderAPromotion(t *testing.T) {
	withTieredTxn(t, true, func(_, b *cluster) {
		b.restartWithout(".snapshot")
		sleep(10 * time.Second)
		b.do(mirrorstate.Promote, "a")
		b.awaitRecords("t", committed, "0:k=0")
	})
}

func TestMirrorKeepsATransactionOpenThatOnlyTheBucketKnows(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1, withBucket)
		a.createTopic("t", 1)
		b.mirror("a").awaitSame(a, "t")
		w.must(b.alter("t", "remote.storage.enable=true local.retention.bytes=100 internal.segment.bytes=100"))
		end := a.begin("x", "t", "k=0")
		a.produce("t", "k=1")
		end(true)
		b.awaitTiered("t", 1)
		a.stop()
		b.restartWithout("2.log", ".snapshot")
		sleep(10 * time.Second)
		if l, _ := b.tryRead("t", 0, committed); len(l.records) > 0 {
			t.Errorf("a consumer gets %s", l)
		}
		b.promoteAfterLoss("a")
		b.awaitRecords("t", committed, "1:k=1")
	})
}

// withOldSide runs a test after a change of sides. The old side a has the first record of a transaction only in its bucket.
func withOldSide(t *testing.T, localBytes string, test func(a, b *cluster)) {
	t.Helper()
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1, withBucket), w.start("b", 1)
		a.createTopic("t", 1, "remote.storage.enable=true internal.segment.bytes=100 local.retention.bytes="+localBytes)
		end := a.begin("x", "t", "k=0")
		a.produce("t", "k=1")
		end(true)
		a.awaitTiered("t", 1)
		b.mirror("a").awaitSame(a, "t")
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Reverse: "b"})
		w.must(err)
		a.expectVerified("b")
		test(a, b)
	})
}

// A copy of the marker would have another producer id than the old side's own record in the bucket.
func TestOldSideDoesNotSplitItsTransaction(t *testing.T) {
	for localBytes, lost := range map[string]string{"1": ".log", "100": "2.log"} {
		withOldSide(t, localBytes, func(a, b *cluster) {
			a.restartWithout(lost, ".snapshot")
			if p := a.awaitReason("b", "t", mirrorstate.Corrupt, "moldau mirror recopy b t"); p.End != 2 {
				t.Errorf("the mirror has copied up to offset %d", p.End)
			}
			a.do(mirrorstate.Recopy, "b", "t")
			a.awaitSame(b, "t")
			a.expectVerified("b")
		})
	}
}

func TestOldSideGoesOnIfItHasTheMarker(t *testing.T) {
	withOldSide(t, "1", func(a, b *cluster) {
		a.restartWithout(".snapshot")
		b.produce("t", "k=3")
		a.awaitSame(b, "t")
	})
}

func TestDisasterNamesTheTornTransactionOfAnOldSide(t *testing.T) {
	withOldSide(t, "1", func(a, b *cluster) {
		b.stop()
		a.restartWithout(".log", ".snapshot")
		if notes := fmt.Sprint(a.promoteAfterLoss("b").Notes); !strings.Contains(notes, "transaction at offset 0") {
			t.Errorf("the notes are %s", notes)
		}
	})
}

func TestOldSideRemembersItsTornTransactionAfterARestart(t *testing.T) {
	withOldSide(t, "100", func(a, b *cluster) {
		b.stop()
		a.restartWithout("2.log", ".snapshot")
		sleep(10 * time.Second)
		a.restartWithout()
		b.start()
		a.awaitReason("b", "t", mirrorstate.Corrupt, "moldau mirror recopy b t")
	})
}
