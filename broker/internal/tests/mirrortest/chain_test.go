package mirrortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// This file has the chains a, b, c in which b loses records that c has copied.

func TestLostLogDoesNotHideAMissedTombstone(t *testing.T) {
	slow.Test(t)
	for name, test := range map[string]struct {
		forRounds, pause  time.Duration
		wasStale, isStale bool
	}{
		"the middle was stale":             {3 * time.Second, 70 * time.Second, true, true},
		"the middle had not met the gap":   {3 * time.Second, 70 * time.Second, false, true},
		"no round had seen the records":    {0, 70 * time.Second, false, true},
		"the middle was not away for long": {3 * time.Second, 2 * time.Second, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, compacted, func(a, b *cluster) {
				c := a.world.start("c", 1).mirror("b")
				sleep(3 * time.Second)
				a.produce("t", "k=deleted j=kept")
				c.awaitSame(a, "t")
				sleep(test.forRounds)
				b.do(mirrorstate.Pause, "a")
				a.produce("t", "k")
				a.compactAway("t", test.pause)
				if test.wasStale {
					b.do(mirrorstate.Resume, "a")
					b.awaitReason("a", "t", mirrorstate.Stale, "")
					sleep(3 * time.Second)
				}
				b.loseLog()
				if b.do(mirrorstate.Resume, "a"); test.isStale {
					sleep(time.Minute)
					c.awaitRecords("t", committed, "0:k=deleted 1:j=kept")
					b.awaitReason("a", "t", mirrorstate.Stale, "delete.retention.ms")
					b.do(mirrorstate.Recopy, "a")
				}
				b.awaitNoLag("a")
				b.expectVerified("a")
			})
		})
	}
}

func TestMirrorResumesWhenTheMiddleHasCopiedItsLossAgain(t *testing.T) {
	for name, restarts := range map[string]bool{"the same leader": false, "a new leader": true} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				c := a.world.start("c", 1).mirror("b")
				a.produce("t", "k=0 k=1")
				c.awaitSame(a, "t")
				sleep(3 * time.Second)
				b.do(mirrorstate.Pause, "a")
				b.loseLog()
				c.awaitReason("b", "t", mirrorstate.Diverged, "")
				if restarts {
					c.kill()
					c.start()
				}
				b.do(mirrorstate.Resume, "a")
				a.produce("t", "k=2")
				c.awaitSame(a, "t")
				c.awaitText("b", mustVerify)
				c.expectVerified("b")
			})
		})
	}
}

func TestMirrorResumesAlthoughTheMiddleWasPromotedMeanwhile(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		c := a.world.start("c", 1).mirror("b")
		a.produce("t", "k=0 k=1")
		c.awaitSame(a, "t")
		sleep(3 * time.Second)
		b.do(mirrorstate.Pause, "a")
		b.loseLog()
		c.awaitReason("b", "t", mirrorstate.Diverged, "")
		c.do(mirrorstate.Pause, "b")
		b.do(mirrorstate.Resume, "a")
		b.awaitSame(a, "t")
		b.promoteAfterLoss("a")
		sleep(time.Minute)
		c.kill()
		c.start().do(mirrorstate.Resume, "b")
		b.produce("t", "k=2")
		c.awaitSame(b, "t")
		c.awaitText("b", mustVerify)
		c.expectVerified("b")
		sleep(time.Minute)
		if notes := fmt.Sprint(c.promoteAfterLoss("b").Notes); strings.Contains(notes, "themselves mirrors") {
			t.Errorf("after catching up, the notes are %s", notes)
		}
	})
}

// loseLog restarts the only node without its replica of the topic t.
func (c *cluster) loseLog() {
	c.t.Helper()
	c.kill()
	c.must(c.nodes[0].disk.RemoveAll("/data/t-0"))
	c.start()
}

// forgetTransaction leaves c with an open transaction at offset 0, behind which b has begun again. The status of c names it.
func forgetTransaction(a, b *cluster) (c *cluster, end func(commit bool)) {
	c, end = a.world.start("c", 1).mirror("b"), a.begin("x", "t", "k=open")
	a.produce("t", "k=1 k=2")
	c.awaitSame(a, "t")
	a.must(a.tryDeleteRecords("t", 0, 2))
	b.loseLog()
	b.awaitRecords("t", committed, "2:k=2")
	c.awaitText("b", "readers of t-0 wait")
	return c, end
}

func TestNewProducerDoesNotCommitAForgottenTransaction(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		c, _ := forgetTransaction(a, b)
		a.kill()
		b.promoteAfterLoss("a")
		b.begin("y", "t", "k=new")(true)
		for range 2 {
			c.awaitReason("b", "t", mirrorstate.Stale, "has no marker")
			c.awaitRecords("t", committed, "")
			c.kill()
			c.start()
		}
		c.do(mirrorstate.Recopy, "b", "t")
		c.awaitSame(b, "t")
	})
}

func TestForgottenTransactionIsNamedUntilItsMarkerComes(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		c, end := forgetTransaction(a, b)
		c.do(mirrorstate.Pause, "b") // The marker and the next producer then come in one answer.
		end(false)
		a.begin("x", "t", "k=new")(true)
		b.awaitSame(a, "t")
		c.do(mirrorstate.Resume, "b")
		c.awaitSame(a, "t")
	})
}
