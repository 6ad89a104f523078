package mirrortest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// This file has the cases in which the offsets of a group differ between the clusters.

func (c *cluster) choose(source string, choice mirrorstate.Choice) {
	c.t.Helper()
	_, err := c.try(mirrorstate.Command{Action: mirrorstate.Start, Source: source, Choice: choice})
	c.must(err)
}

// awaitText waits until the problems or the notes of a source have a text.
func (c *cluster) awaitText(source, text string) {
	c.t.Helper()
	c.await(func() error {
		if s := c.status(source); !strings.Contains(fmt.Sprint(s.Problems, s.Notes), text) {
			return fmt.Errorf("no %q in %+v", text, s)
		}
		return nil
	})
}

func TestOwnOffsetsStayWhenTheChoiceChanges(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1 k=2 k=3")
		a.commit("known", "t", 1)
		b.awaitOffset("known", "t", 1)
		b.commit("known", "t", 3)
		b.choose("a", mirrorstate.Choice{Topics: ".*"})
		a.commit("new", "t", 4)
		b.commit("new", "t", 2)
		sleep(3 * time.Second)
		b.mirror("a")
		b.expectOffsetStays("known", "t", 3)
		b.expectOffsetStays("new", "t", 2)
	})
}

func TestCopyThatAPowerCutBringsBackIsNoMove(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1 k=2 k=3")
		a.commit("g", "t", 4)
		b.awaitOffset("g", "t", 4)
		b.stop()
		b.start()
		for _, offset := range []int64{1, 2} {
			a.commit("g", "t", offset)
			b.awaitOffset("g", "t", offset)
		}
		a.setDisconnected(true)
		b.cutPower()
		b.start().awaitOffset("g", "t", 4)
		a.setDisconnected(false)
		b.awaitOffset("g", "t", 2)
	})
}

func TestPromotionSyncsTheOffsets(t *testing.T) {
	withMirror(t, 3, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1")
		a.commit("g", "t", 1)
		b.do(mirrorstate.Promote, "a")
		b.cutPower()
		b.start().awaitOffset("g", "t", 1)
		b.awaitRecords("t", committed, "0:k=0 1:k=1")
	})
}

func TestOffsetThatTheSourceHasDeletedIsNamed(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		_, err := a.cl.DeleteGroup(a.ctx(), "g")
		a.must(err)
		b.awaitText("a", "that the source lacks, or that --groups leaves out: g")
		if reply := b.do(mirrorstate.Promote, "a"); !strings.Contains(fmt.Sprint(reply.Notes), "that the source lacks, or that --groups leaves out: g") {
			t.Errorf("the notes are %q", reply.Notes)
		}
	})
}

func TestGroupWithMembersHereCannotGetItsOffsets(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("other", 1)
		a.produce("t", "k=0 k=1")
		a.produce("other", "k=0")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		member, _ := b.join("g", "other")
		a.commit("g", "t", 2)
		b.awaitText("a", "cannot get their newer offsets of the source: g")
		b.expectRefusal(promoteA, "cannot get their newer offsets of the source: g")
		member.Close()
		b.do(mirrorstate.Promote, "a")
		b.awaitOffset("g", "t", 2)
	})
}

func TestCopiedOffsetDoesNotExpire(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.commit("g", "t", 0)
		b := w.start("b", 1, "offsets.retention.minutes=1 offsets.retention.check.interval.ms=1000").mirror("a")
		b.awaitOffset("g", "t", 0)
		sleep(50 * time.Second)
		w.setDisconnected(true)
		sleep(20 * time.Second)
		b.expectOffsetStays("g", "t", 0)
	})
}

// The group has no offset here yet, so it needs all records, and must not begin at the end.
func TestDisasterBeforeTheFirstRoundOfAGroup(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("out", 1)
		a.produce("t", "k=0 k=1")
		a.begin("x", "out", "k=open")
		b.awaitSame(a, "t", "out")
		a.commit("g", "t", 1)
		a.must(a.tryDeleteRecords("t", 0, 1))
		b.expectOffsetStays("g", "t", -1)
		a.kill()
		b.promoteAfterLoss("a")
		b.awaitOffset("g", "t", 0)
		b.awaitRecords("t", committed, "0:k=0 1:k=1")
	})
}

func TestRoundsOutliveAGroupCoordinator(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 3)
		a.createTopic("t", 1)
		a.produce("t", "k=0 k=1 k=2 k=3 k=4 k=5")
		b := w.start("b", 3).mirror("a")
		for offset, c := range []*cluster{a, b, a, b, b, b} {
			a.commit("g", "t", int64(offset))
			b.awaitOffset("g", "t", int64(offset))
			a.start()
			b.start()
			sleep(5 * time.Second)
			c.stop(c.leader("__consumer_offsets"))
			c.cl = c.client()
		}
	})
}

func TestGroupThatIsDeletedHereIsCopiedAgain(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		b.commit("g", "t", 2)
		b.expectOffsetStays("g", "t", 2)
		_, err := b.cl.DeleteGroup(b.ctx(), "g")
		b.must(err)
		b.awaitOffset("g", "t", 1)
	})
}

// holdOutput leaves the group g at offset 1 in the mirror, and at 2 at the source. Only the source has its last result.
func holdOutput(a, b *cluster) {
	a.createTopic("out", 1)
	a.produce("t", "k=0 k=1")
	a.commit("g", "t", 1)
	b.awaitOffset("g", "t", 1)
	b.awaitSame(a, "out")
	b.do(mirrorstate.Pause, "a", "out")
	a.produce("out", "k=1")
	a.commit("g", "t", 2)
	b.expectOffsetStays("g", "t", 1)
}

func TestDisasterTopicByTopic(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		holdOutput(a, b)
		a.kill()
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"out"}, SourceIsLost: true})
		b.must(err)
		b.promoteAfterLoss("a")
		b.expectOffsetStays("g", "t", 1)
	})
}

func TestCoordinatorOfTheSourceDiesFirst(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 3, "offsets.topic.replication.factor=1")
		a.createTopic("t", 1)
		b := w.start("b", 1).mirror("a")
		holdOutput(a, b)
		w.must(a.tryDeleteRecords("t", 0, 2))
		a.stop(a.leader("__consumer_offsets"))
		sleep(time.Minute)
		b.awaitRecords("t", committed, "1:k=1")
		b.do(mirrorstate.Resume, "a")
		b.awaitText("a", "the offsets of some groups are not copied")
	})
}

func TestDisasterDuringARecopy(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		holdOutput(a, b)
		a.begin("x", "t", "k=open")
		b.must(b.alter("out", "flush.messages=1"))
		if b.do(mirrorstate.Recopy, "a", "out"); b.setting("out", "flush.messages") != "1" {
			t.Error("the recopy has dropped a setting")
		}
		a.kill()
		if notes := b.promoteAfterLoss("a").Notes; !strings.Contains(fmt.Sprint(notes), "a recopy has not ended") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

func TestDisasterAfterAPowerCutOfTheMirror(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1")
		b.offset("g", "t") // This makes the topic for offsets.
		b.awaitSame(a, "t")
		b.stop()
		b.start()
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		a.createTopic("other", 1)
		a.commit("g", "other", 0) // The coordinator stores the group again, with its offset in t.
		b.awaitOffset("g", "other", 0)
		a.kill()
		b.cutPower()
		b.start().awaitOffset("g", "t", -1)
		b.promoteAfterLoss("a")
		b.awaitOffset("g", "t", 0)
	})
}

func TestOffsetFromBeforeTheMirrorIsNamed(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1)
		a.createTopic("t", 1)
		b.createTopic("t", 1)
		b.commit("g", "t", 0)
		sleep(time.Second)
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
		w.must(err)
		b.awaitText("a", "that the source lacks, or that --groups leaves out: g")
	})
}

func TestStartNamesTopicsThatAreNeverCopied(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1)
		a.createTopic("t", 1)
		a.createTopic("__heartbeat", 1)
		a.commit("g", "t", 0)
		reply, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything})
		if w.must(err); !slices.Contains(reply.Notes, "topics that begin with two underscores are never copied: __heartbeat") {
			t.Errorf("the notes are %q", reply.Notes)
		}
	})
}

func TestGroupMovesWhileTheSourceIsRestored(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		restored := a.world.start("c", 1).mirror("a")
		restored.do(mirrorstate.Promote, "a")
		a.kill()
		b.commit("g", "t", 2)
		sleep(time.Second)
		b.must(os.WriteFile(filepath.Join(b.dir, "a"), []byte("bootstrap.servers=c1:9092"), 0o600))
		b.await(func() error {
			_, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
			return err
		})
		restored.commit("other", "t", 1)
		b.awaitOffset("other", "t", 1)
		b.expectOffsetStays("g", "t", 2)
		b.choose("a", mirrorstate.Choice{Topics: ".*"})
		sleep(3 * time.Second)
		b.mirror("a").expectOffsetStays("g", "t", 2)
	})
}

func TestOffsetsOfBothSidesAreDisputed(t *testing.T) {
	for name, c := range map[string]struct {
		here, there int64
		isAtOnce    bool
	}{
		"both have changed between two looks": {4, 3, true},
		"the source has gone back":            {4, 1, false},
		"the group would repeat records here": {1, 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				a.produce("t", "k=0 k=1 k=2 k=3 k=4")
				a.commit("g", "t", 2)
				b.awaitOffset("g", "t", 2)
				a.setDisconnected(c.isAtOnce)
				b.commit("g", "t", c.here)
				sleep(3 * time.Second)
				a.commit("g", "t", c.there)
				a.setDisconnected(false)
				b.expectOffsetStays("g", "t", c.here)
				b.kill()
				b.start().expectRefusal(promoteA, disputed)
				b.commit("g", "t", 5)
				a.deleteGroup("g")
				b.do(mirrorstate.Promote, "a")
				b.awaitOffset("g", "t", 5)
			})
		})
	}
}

func TestCopiedOffsetOfAnEmptyGroupDoesNotExpire(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1, "offsets.retention.minutes=1 offsets.retention.check.interval.ms=1000")
		a.createTopic("t", 1)
		a.produce("t", "k=0 k=1")
		b.mirror("a").awaitSame(a, "t")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		member, _ := b.join("g", "t")
		member.Close()
		sleep(50 * time.Second)
		a.commit("g", "t", 2)
		b.do(mirrorstate.Promote, "a")
		sleep(20 * time.Second)
		b.expectOffsetStays("g", "t", 2)
	})
}

func TestLateCommitForAShareGroup(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		at := client.TopicPartition{Topic: "t"}
		set := func(c *cluster, start int64) {
			c.must(c.cl.AlterShareOffsets(c.ctx(), "queue", map[client.TopicPartition]int64{at: start}))
		}
		awaitStart := func(want int64) {
			b.await(func() error {
				if starts, err := b.cl.ShareStartOffsets(b.ctx(), "queue"); starts[at] != want {
					return fmt.Errorf("the share group has %v, want %d: %w", starts, want, err)
				}
				return nil
			})
		}
		a.produce("t", "k=0 k=1 k=2")
		set(a, 1)
		awaitStart(1)
		b.hold()
		set(a, 2)
		sleep(30 * time.Second)
		release := b.letNewRequestsPass()
		awaitStart(2)
		b.do(mirrorstate.Promote, "a")
		set(b, 3)
		release()
		sleep(10 * time.Second)
		awaitStart(3)
	})
}

func TestPreviewOfADisasterChangesNoOffset(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1 k=2")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		a.kill()
		b.commit("g", "t", 3)
		for _, apply := range []bool{false, true} {
			_, err := b.cl.Mirror(b.ctx(), mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", SourceIsLost: true, Loose: true, Apply: apply})
			b.must(err)
		}
		b.expectOffsetStays("g", "t", 3)
	})
}

func TestPromotionNamesCopiesThatNoLongerFollow(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.commit("g", "t", 0)
		b.awaitOffset("g", "t", 0)
		b.choose("a", mirrorstate.Choice{Topics: ".*"})
		if notes := b.do(mirrorstate.Promote, "a").Notes; !strings.Contains(fmt.Sprint(notes), "--groups leaves out: g") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

func TestDisasterNamesOwnGroupsBeyondTheEnd(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		b.commit("own", "t", 2) // As after a power cut that has taken a record.
		a.kill()
		if notes := b.promoteAfterLoss("a").Notes; !strings.Contains(fmt.Sprint(notes), "beyond the end of t-0 (group own)") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

func TestTrialThatIsDeletedAfterADisaster(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1 k=2")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		b.commit("g", "t", 3)
		sleep(5 * time.Second)
		a.kill()
		_, err := b.cl.DeleteGroup(b.ctx(), "g")
		b.must(err)
		b.promoteAfterLoss("a")
		b.awaitOffset("g", "t", 0)
	})
}

func TestDyingSourceDoesNotEraseTheWarningOfAnOrphan(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 3, "offsets.topic.replication.factor=1")
		a.createTopic("t", 1)
		a.commit("g", "t", 0)
		a.commit("other", "t", 0)
		b := w.start("b", 1).mirror("a")
		b.awaitOffset("g", "t", 0)
		_, err := a.cl.DeleteGroup(a.ctx(), "g")
		a.must(err)
		b.awaitText("a", "that the source lacks")
		a.stop(a.leader("__consumer_offsets"))
		b.awaitText("a", "the offsets of some groups are not copied")
		sleep(time.Minute)
		if notes := b.promoteAfterLoss("a").Notes; !strings.Contains(fmt.Sprint(notes), "that the source lacks") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

func TestDisasterNamesTheGroupsThatKeepTheirOwnOffsets(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		b.commit("g", "t", 2)
		b.expectWarningAfterLoss(a, "keep their own offsets: g")
	})
}

func TestDisasterNamesATrialDuringAPause(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		b.do(mirrorstate.Pause, "a")
		b.commit("g", "t", 2)
		b.expectWarningAfterLoss(a, "only tried here")
	})
}

func TestRefusedCopyEndsWithTheOffsetOfTheSource(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("other", 1)
		a.produce("t", "k=0 k=1")
		a.produce("other", "k=0 k=1")
		a.commit("g", "other", 1)
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		member, _ := b.join("g", "other")
		b.must(member.Raw.CommitRecords(b.ctx(), &kgo.Record{Topic: "other", LeaderEpoch: -1}))
		a.commit("g", "t", 2)
		b.awaitText("a", "cannot get their newer offsets of the source: g")
		_, err := a.cl.DeleteGroup(a.ctx(), "g")
		a.must(err)
		sleep(10 * time.Second)
		member.Close()
		b.do(mirrorstate.Promote, "a")
	})
}

func TestDisasterNamesCopiesThatNoLongerFollow(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.commit("g", "t", 0)
		b.awaitOffset("g", "t", 0)
		b.choose("a", mirrorstate.Choice{Topics: ".*"})
		sleep(time.Minute)
		if notes := b.promoteAfterLoss("a").Notes; !strings.Contains(fmt.Sprint(notes), "WARNING: the groups g keep old offsets") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

// The second promotion must repeat the warning, because the answer to the first may have been lost.
func TestPromotionNamesGroupsThatWereNeverChosen(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.choose("a", mirrorstate.Choice{Topics: ".*", Groups: "app-*"})
		a.createTopic("u", 1)
		a.commit("app-1", "t", 0)
		sleep(time.Minute)
		for _, topic := range []string{"t", "u"} {
			if notes := b.do(mirrorstate.Promote, "a", topic).Notes; !strings.Contains(fmt.Sprint(notes), "groups app-1 do not get their offsets") {
				t.Errorf("the notes for %s are %q", topic, notes)
			}
		}
	})
}
