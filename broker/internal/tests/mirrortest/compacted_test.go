package mirrortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// This file has the cases in which compaction has removed a record, and the record that replaces it gets lost.

func (c *cluster) limitCopy(bytesPerSecond string) {
	changes := client.SettingChanges{}
	changes.Add(client.Resource{Type: kmsg.ConfigResourceTypeBroker}, "moldau.mirror.bytes.per.second", &bytesPerSecond)
	c.must(c.cl.ChangeSettings(c.ctx(), changes))
}

func (c *cluster) produceOtherKeys(n int) {
	for i := range n {
		c.produce("t", fmt.Sprintf("%d=%s", i, strings.Repeat("x", 100)))
	}
}

// lagAfterGap leaves the mirror with k=1, after the gap of k=2, and far before k=3. It returns the source's disk from before k=3.
func lagAfterGap(a, b *cluster) (earlier *vfs.MemFS) {
	a.produce("t", "k=1 y=1")
	b.awaitSame(a, "t")
	sleep(3 * time.Second)
	b.do(mirrorstate.Pause, "a")
	a.produce("t", "k=2")
	a.produceOtherKeys(40)
	earlier = a.nodes[0].disk.SimulateCrash(nil, vfs.CrashKeepAll)
	a.produce("t", "k=3")
	a.compactAway("t", time.Second)
	b.limitCopy("200")
	b.do(mirrorstate.Resume, "a")
	b.await(func() error {
		if l := b.readPartition("t", 0, committed).String(); !strings.Contains(l, "xxx") || strings.Contains(l, "k=2") || strings.Contains(l, "k=3") {
			return fmt.Errorf("the mirror has %.100s", l)
		}
		return nil
	})
	return earlier
}

func TestSourceLosesWhatHasReplacedAGap(t *testing.T) {
	slow.Test(t)
	for name, later := range map[string]int{"and stays shorter": 0, "and fills up again": 30} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, compacted, func(a, b *cluster) {
				earlier := lagAfterGap(a, b)
				a.setDisconnected(true)
				a.kill()
				a.nodes[0].disk = earlier
				a.start().produceOtherKeys(later)
				a.commit("g", "t", 3)
				b.limitCopy("1000000")
				a.setDisconnected(false)
				for range 2 { // The second leader knows it only from the coordinator.
					b.expectOffsetStays("g", "t", -1)
					b.awaitReason("a", "t", mirrorstate.Stale, "older values")
					b.kill()
					b.start()
				}
				b.do(mirrorstate.Recopy, "a", "t")
				b.awaitOffset("g", "t", 3)
				b.expectVerified("a")
			})
		})
	}
}

func TestNewLeaderHasWhatHasReplacedAGap(t *testing.T) {
	slow.Test(t)
	withMirror(t, 1, compacted, func(a, b *cluster) {
		lagAfterGap(a, b)
		a.kill()
		a.start().commit("g", "t", 3)
		b.limitCopy("1000000")
		b.awaitOffset("g", "t", 3)
		b.expectVerified("a")
	})
}

func TestMirrorLosesWhatAComparisonHasReliedOn(t *testing.T) {
	withMirror(t, 1, compacted, func(a, b *cluster) {
		lagAfterGap(a, b)
		b.stop() // It syncs the gap.
		b.start().limitCopy("1000000")
		b.awaitNoLag("a")
		b.expectVerified("a")
		a.kill()
		b.cutPower()
		reply := b.start().promoteAfterLoss("a")
		if reply.Sources[0].Partitions[0].IsComplete || !strings.Contains(fmt.Sprint(reply.Notes), "may lack tombstones") {
			t.Errorf("the reply is %+v", reply)
		}
	})
}

func TestCompactedMirrorMustBeVerifiedAfterALoss(t *testing.T) {
	withMirror(t, 1, compacted, func(a, b *cluster) {
		a.produce("t", "k=1")
		b.awaitSame(a, "t")
		b.stop()
		b.start().cutPower()
		b.start().awaitNoLag("a")
		b.expectRefusal(promoteA, mustVerify)
		b.expectVerified("a")
		b.do(mirrorstate.Promote, "a")
	})
}

func TestNoTimeIsPromisedBeforeAGapIsReplaced(t *testing.T) {
	withMirror(t, 1, compacted, func(a, b *cluster) {
		lagAfterGap(a, b)
		a.kill()
		if p := b.promoteAfterLoss("a").Sources[0].Partitions[0]; p.SyncedAgo != mirrorstate.Unknown {
			t.Errorf("the reply is %+v", p)
		}
	})
}

func TestGapWaitsForTheHighWatermarkOfANewLeader(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		a := w.start("a", 3, "replica.high.watermark.checkpoint.interval.ms=3600000")
		a.createTopic("t", 1, compacted, "min.insync.replicas=3 unclean.leader.election.enable=true delete.retention.ms=3600000")
		a.produce("t", "k=1 y=1")
		b := w.start("b", 1).mirror("a")
		b.awaitSame(a, "t")
		b.do(mirrorstate.Pause, "a")
		a.produce("t", "k=2")
		a.produceOtherKeys(3)
		sleep(time.Second)
		a.stop() // It stores the high watermark.
		a.start()
		sleep(10 * time.Second)
		a.produce("t", "k=3")
		a.compactAway("t", time.Second)
		a.kill()
		all := a.nodes
		a.nodes = all[:2]
		a.start().nodes = all
		b.do(mirrorstate.Resume, "a")
		sleep(time.Minute)
		b.awaitRecords("t", committed, "0:k=1 1:y=1")
		b.awaitReason("a", "t", mirrorstate.Waiting, "confirm its high watermark")
		a.start().commit("g", "t", 3)
		b.awaitOffset("g", "t", 3)
		b.expectVerified("a")
	})
}

func TestOldHighWatermarkDoesNotHideALostEnd(t *testing.T) {
	slow.Test(t)
	for returning, wantsWarning := range map[int]bool{2: true, 3: false} {
		inWorld(t, func(w *world) {
			a := w.start("a", 3, "replica.high.watermark.checkpoint.interval.ms=3600000")
			a.createTopic("t", 1, "min.insync.replicas=3 unclean.leader.election.enable=true")
			a.produce("t", "k=1")
			sleep(time.Second)
			b := w.start("b", 1).mirror("a")
			b.awaitSame(a, "t")
			a.stop() // It stores the high watermark.
			b.stop() // It syncs.
			a.start()
			b.start()
			sleep(10 * time.Second)
			a.produce("t", "k=lost")
			b.awaitSame(a, "t")
			a.kill()
			b.cutPower()
			a.nodes = a.nodes[:returning]
			a.start()
			b.start()
			sleep(time.Minute)
			a.kill()
			if notes := fmt.Sprint(b.promoteAfterLoss("a").Notes); strings.Contains(notes, "newest copied records") != wantsWarning {
				t.Errorf("with %d brokers at the source, the notes are %s", returning, notes)
			}
		})
	}
}
