package mirrortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// These tests cover losses at the source that a comparison of the last batch does not reveal.

// loseAllRecords empties the topic t of a single node, and lets it accept writes again.
func (c *cluster) loseAllRecords() {
	c.t.Helper()
	c.loseLog()
	_, err := c.cl.ElectLeaders(c.ctx(), kadm.ElectLiveReplica, kadm.TopicsSet{"t": {0: {}}})
	c.must(err)
}

// The mirror is down while the source loses its log, fills it again and compacts it.
func TestCompactionDoesNotHideALossOfTheSource(t *testing.T) {
	withMirror(t, 1, compacted, func(a, b *cluster) {
		a.produce("t", "k=lost")
		b.awaitSame(a, "t")
		sleep(3 * time.Second)
		b.stop()
		a.loseAllRecords()
		a.compactAway("t", time.Second)
		b.start()
		sleep(10 * time.Second)
		b.awaitReason("a", "t", mirrorstate.Diverged, "")
		b.awaitRecords("t", committed, "0:k=lost")
	})
}

func TestLossOfUncopiedRecordsStopsNoLeader(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.awaitNoLag("a")
		b.do(mirrorstate.Pause, "a")
		a.produce("t", "k=lost")
		a.loseAllRecords()
		b.do(mirrorstate.Resume, "a")
		for range 2 { // The second leader has more records than the source had after its loss.
			a.produce("t", "k=new")
			b.awaitSame(a, "t")
			b.kill()
			b.start()
		}
		b.do(mirrorstate.Promote, "a")
	})
}

// A source that reports no losses has lost both batches, and a producer has sent the second one again.
func TestRepeatedBatchAtANewLeaderNeedsAComparison(t *testing.T) {
	for epoch, needsComparison := range map[int32]bool{7: false, 8: true} {
		inWorld(t, func(w *world) {
			a := w.startOldSource()
			a.change("t", func(t *oldTopic) { t.epoch = 7 })
			a.addRecords("t", 0, "a")
			a.addRecords("t", 1, "b")
			b := w.start("b", 1)
			b.choose("a", mirrorstate.Choice{Topics: "t"})
			b.awaitNoLag("a")
			sleep(3 * time.Second)
			b.stop()
			last := newBatch(1, "b")
			last.SetLeaderEpoch(epoch)
			a.change("t", func(t *oldTopic) { t.epoch, t.batches[1] = 8, last })
			b.start().awaitNoLag("a")
			sleep(3 * time.Second)
			if notes := fmt.Sprint(b.status("a").Notes); strings.Contains(notes, mustVerify) != needsComparison {
				t.Errorf("with the batch in epoch %d, the notes are %s", epoch, notes)
			}
		})
	}
}

func TestSourceTellsWhetherAGapHadATombstone(t *testing.T) {
	for name, c := range map[string]struct {
		retention, record string
		outage            time.Duration
		want              mirrorstate.Reason
	}{
		"the retention was short only during the outage": {"1000", "k", 0, mirrorstate.Stale},
		"a long outage without tombstones":               {"60000", "k=new", 70 * time.Second, ""},
	} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, compacted, func(a, b *cluster) {
				a.produce("t", "k=old")
				b.awaitSame(a, "t")
				sleep(3 * time.Second)
				a.setDisconnected(true)
				a.must(a.alter("t", "delete.retention.ms="+c.retention))
				a.produce("t", c.record)
				a.compactAway("t", 3*time.Second)
				sleep(c.outage)
				a.must(a.alter("t", "delete.retention.ms=60000"))
				a.setDisconnected(false)
				sleep(10 * time.Second)
				b.awaitReason("a", "t", c.want, "")
			})
		})
	}
}

// The source's records arrive faster than the mirror copies them, and its leader changes every few seconds.
func TestLaggingMirrorCopiesOffsetsAcrossElections(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.awaitNoLag("a")
		b.limitCopy("200")
		a.produceOtherKeys(20)
		a.commit("g", "t", 1)
		for i := 0; b.offset("g", "t").At != 1; i++ {
			if sleep(4 * time.Second); i == 15 {
				t.Fatalf("the offset is not copied: %+v", b.status("a"))
			}
			a.stop()
			a.start().produceOtherKeys(20)
		}
	})
}
