package mirrortest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file has the cases in which a command or a producer must be told the truth, so that nobody loses or doubles records afterwards.

func TestPausedMirrorIsNotCopiedAgain(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		b.do(mirrorstate.Pause, "a", "t")
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Recopy, Source: "a", Topics: []string{"t"}}, "t is paused")
	})
}

func TestEndOfAChainIsPromotedLast(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		c := a.world.start("c", 1).mirror("b")
		c.awaitSame(a, "t")
		c.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "b"}, "are themselves mirrors")
		b.do(mirrorstate.Promote, "a")
		c.do(mirrorstate.Promote, "b")
	})
}

func TestNewCoordinatorWarnsOfRetention(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "retention.ms=60000 segment.bytes=200")
		a.produce("t", "k=0 k=1 k=2 k=3 k=4 k=5")
		a.commit("g", "t", 1)
		b := w.start("b", 1, "moldau.remote.url=s3://test").mirror("a")
		b.awaitOffset("g", "t", 1)
		w.must(b.alter("t", "remote.storage.enable=true local.retention.bytes=0 file.delete.delay.ms=0"))
		b.awaitTiered("t", 6)
		a.kill()
		b.stop()
		sleep(2 * time.Minute)
		notes := fmt.Sprint(b.start().promoteAfterLoss("a").Notes)
		if !strings.Contains(notes, "retention deletes all records of t-0") || !strings.Contains(notes, "groups need old records of t-0") {
			t.Errorf("the notes are %s", notes)
		}
	})
}

// The source has not yet checked its retention, and the group has an offset only in the other partition.
func TestDisasterWarnsOfRetentionBySize(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, "log.retention.check.interval.ms=3600000")
		a.createTopic("t", 2, "retention.bytes=200 segment.bytes=200")
		sleep(time.Second)
		for range 9 {
			w.must(a.tryProduce("t", 1, "v"))
		}
		a.commit("g", "t", 0)
		b := w.start("b", 1).mirror("a")
		b.awaitOffset("g", "t", 0)
		b.awaitSame(a, "t")
		a.kill()
		if notes := fmt.Sprint(b.promoteAfterLoss("a").Notes); !strings.Contains(notes, "groups need old records of t-1,") {
			t.Errorf("the notes are %s", notes)
		}
	})
}

func TestPlannedPromotionWarnsOfRetentionBySize(t *testing.T) {
	for limit, warns := range map[int]bool{200: true, 2000: false} {
		withMirror(t, 1, fmt.Sprint("retention.bytes=", limit), func(a, b *cluster) {
			a.produce("t", "k=1 k=2 k=3 k=4")
			b.awaitSame(a, "t")
			if notes := fmt.Sprint(b.do(mirrorstate.Promote, "a").Notes); strings.Contains(notes, "t may be larger") != warns {
				t.Errorf("with the limit %d, the notes are %s", limit, notes)
			}
		})
	}
}

// produceBatch sends one record of the producer 7.
func (c *cluster) produceBatch(sequence int32, timestampMs int64) (offset int64, _ error) {
	builder := batch.NewBuilder(batch.HeaderFields{ProducerID: 7, BaseSequence: sequence})
	builder.Append(timestampMs, []byte("k"), []byte("v"))
	_, id, err := c.leaderOf("t", 0)
	c.must(err)
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 5000
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", TopicID: id, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: builder.Build()}}}}
	resp, err := req.RequestWith(c.ctx(), c.cl.Raw.Broker(c.leader("t")))
	c.must(err)
	return resp.Topics[0].Partitions[0].BaseOffset, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

var changeSides = mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Reverse: "b"}

func TestOldSideAnswersTheRetryOfAStoredBatch(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		now := time.Now().UnixMilli()
		_, err := a.produceBatch(0, now)
		a.must(err)
		_, err = b.try(changeSides)
		b.must(err)
		if offset, err := a.produceBatch(0, now); offset != 1 || err != nil {
			t.Errorf("the retry gets the offset %d, %v", offset, err)
		}
		if _, err := a.produceBatch(1, now); !errors.Is(err, kerr.PolicyViolation) {
			t.Errorf("a new batch gets %v", err)
		}
	})
}

func TestOlderRecordsWithoutATimestampAreNotTakenForExpired(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		_, err := a.produceBatch(0, batch.NoTimestamp)
		a.must(err)
		a.produce("t", "k=1")
		b.awaitSame(a, "t")
		b.promoteAfterLoss("a")
		b.must(b.tryDeleteRecords("t", 0, 1))
		a.expectRefusal(mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: everything, Existing: true}, "offsets 0 to 0")
	})
}

func TestOldSideThatHasForgottenItsHandoverDoesNotFollow(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.awaitSame(a, "t")
		id, err := b.cl.BrokerMetadata(b.ctx())
		b.must(err)
		a.expectRefusal(mirrorstate.Command{Action: mirrorstate.Follow, Source: "b", Cluster: id.Cluster, Topics: []string{"t"}}, "both clusters accept writes")
	})
}

func TestWayBackAfterASecondDisaster(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		a.kill()
		b.promoteAfterLoss("a")
		c := a.world.start("c", 1).mirror("b") // The first site is built again.
		c.awaitSame(b, "t")
		c.promoteAfterLoss("b")
		b.produce("t", "k=stranded")
		c.produce("t", "k=new")
		b.must(os.WriteFile(filepath.Join(b.dir, "a"), []byte("bootstrap.servers=c1:9092"), 0o600))
		b.convert("a")
		b.awaitReason("a", "t", mirrorstate.Diverged, "")
	})
}

func TestNewTopicsFollowAfterAChangeOfSidesTopicByTopic(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.awaitSame(a, "t")
		one := changeSides
		one.Topics = []string{"t"}
		for _, command := range []mirrorstate.Command{one, changeSides} {
			_, err := b.try(command)
			b.must(err)
		}
		b.createTopic("new", 1)
		b.produce("new", "k=0")
		a.awaitSame(b, "new")
	})
}

func TestNewTopicWithAPromotedNameIsCopiedFromARestoredSource(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, "moldau.remote.url=s3://test moldau.backup.enable=true moldau.backup.interval.ms=1000")
		a.createTopic("t", 1)
		a.createTopic("again", 1)
		b := w.start("b", 1).mirror("a")
		b.awaitSame(a, "t", "again")
		b.do(mirrorstate.Promote, "a", "again")
		sleep(5 * time.Second)
		a.kill()
		a.restore()
		a.start()
		b.convert("a")
		b.deleteTopic("again")
		a.deleteTopic("again")
		a.createTopic("again", 1)
		a.produce("again", "k=0")
		b.awaitSame(a, "again")
	})
}

func TestRestoredSourceDoesNotTakeBackATopicThatHasChangedSides(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, "moldau.remote.url=s3://test moldau.backup.enable=true moldau.backup.interval.ms=60000")
		a.createTopic("t", 1)
		a.createTopic("other", 1)
		b := w.start("b", 1).mirror("a")
		sleep(65 * time.Second)
		one := changeSides
		one.Topics = []string{"t"}
		_, err := b.try(one)
		w.must(err)
		a.kill()
		if a.restore(); a.start().setting("t", "moldau.mirror") != "" {
			t.Fatal("the restore point has the handover")
		}
		if notes := fmt.Sprint(b.convert("a").Notes); !strings.Contains(notes, "t still accepts writes") || b.tryProduce("t", 0, "x") != nil {
			t.Errorf("the topic is converted; the notes are %s", notes)
		}
	})
}

func TestDisasterWarnsOfAGroupThatItCannotPlace(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1 k=2")
		b.awaitSame(a, "t")
		b.join("g", "t")
		a.commit("g", "t", 1)
		sleep(20 * time.Second)
		a.kill()
		if notes := fmt.Sprint(b.promoteAfterLoss("a").Notes); !strings.Contains(notes, "the groups g have members here") {
			t.Errorf("the notes are %s", notes)
		}
	})
}

func (c *cluster) expectWarningAfterLoss(source *cluster, want string) {
	c.t.Helper()
	sleep(30 * time.Second)
	source.kill()
	if notes := fmt.Sprint(c.promoteAfterLoss("a").Notes); !strings.Contains(notes, want) {
		c.t.Errorf("the notes lack %q: %s", want, notes)
	}
}

// In each case the group g has written to the topic out, whose copy stands still.
func TestDisasterWarnsOfAGroupThatIsAhead(t *testing.T) {
	slow.Test(t)
	purge := func(a, b *cluster) {
		b.do(mirrorstate.Pause, "a", "t", "out")
		a.produce("t", "k=3 k=4 k=5")
		a.produce("out", "k=0")
		a.commit("g", "t", 6)
		a.must(a.tryDeleteRecords("t", 0, 6))
		b.do(mirrorstate.Resume, "a", "t")
	}
	for name, c := range map[string]struct {
		offset int64
		play   func(a, b *cluster)
		want   string
	}{
		"it has the offset 0": {0, func(a, b *cluster) {
			purge(a, b)
			sleep(30 * time.Second)
			b.stop()
			b.start()
		}, "groups skip records of t-0"},
		"another group has no offset": {1, func(a, b *cluster) {
			purge(a, b)
			a.commit("other", "t", 6)
			sleep(30 * time.Second)
			b.stop()
			b.start()
		}, "groups skip records of t-0"},
		"its trial has ended at the same offset": {1, func(a, b *cluster) {
			b.commit("g", "t", 3)
			sleep(30 * time.Second)
			b.do(mirrorstate.Pause, "a", "out")
			a.produce("out", "k=0")
			a.commit("g", "t", 3)
		}, "the groups g keep offsets of their own"},
		"its output was promoted": {1, func(a, b *cluster) {
			b.do(mirrorstate.Promote, "a", "out")
			a.produce("out", "k=0")
			a.commit("g", "t", 3)
		}, "the source has gone on with out"},
	} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				a.createTopic("out", 1)
				a.produce("t", "k=0 k=1 k=2")
				a.commit("g", "t", c.offset)
				b.awaitSame(a, "t", "out")
				b.awaitOffset("g", "t", c.offset)
				c.play(a, b)
				b.expectWarningAfterLoss(a, c.want)
			})
		})
	}
}

// However a topic with old records comes to be copied, the groups may have got their offsets before. The answer with that
// warning may be lost, so a second promotion repeats it.
func TestDisasterDuringAFirstCopyWarnsAlsoTheSecondTime(t *testing.T) {
	slow.Test(t)
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1")
		a.commit("g", "t", 2)
		b.awaitOffset("g", "t", 2)
		b.promoteAfterLoss("a") // A drill. It leaves the group's offset, and the mirror forgets the group.
		sleep(5 * time.Second)
		a.createTopic("out", 1)
		for range 20 {
			a.produce("out", "k="+strings.Repeat("x", 100_000))
		}
		b.stop()
		b.nodes[0].Settings["moldau.mirror.bytes.per.second"] = "1000"
		b.start()
		b.await(func() error {
			_, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
			return err
		})
		const want = "the copy of out-0" // It also names t-0 if the throttle has held back the first answer for that.
		sleep(30 * time.Second)
		preview, err := b.cl.Mirror(b.ctx(), mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"t"}, SourceIsLost: true})
		if !strings.Contains(fmt.Sprint(preview.Notes), want) {
			t.Errorf("a promotion of only the group's input has the notes %q: %v", preview.Notes, err)
		}
		b.expectWarningAfterLoss(a, want)
		b.stop()
		again := b.start().promoteAfterLoss("a")
		if notes := fmt.Sprint(again.Notes); !strings.Contains(notes, want) || len(again.Sources) != 1 || len(again.Sources[0].Partitions) != 2 {
			t.Fatalf("the second promotion answers %+v", again)
		}
		if p := again.Sources[0].Partitions[0]; p.Topic != "out" || p.End >= 20 || p.Stable != p.End || !p.IsComplete {
			t.Errorf("the copy ends at %+v", p)
		}
	})
}

func TestAdoptionNamesTheGroupsThatItSetsBack(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1 k=2")
		a.commit("copied", "t", 1)
		a.commit("moved", "t", 1)
		b.awaitOffset("copied", "t", 1)
		b.awaitOffset("moved", "t", 1)
		b.commit("moved", "t", 3)
		b.promoteAfterLoss("a")
		preview, err := b.cl.Mirror(b.ctx(), mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
		if b.must(err); !strings.Contains(fmt.Sprint(preview.Notes), "the groups moved have offsets here that those of the source replace") {
			t.Errorf("the preview has the notes %q", preview.Notes)
		}
	})
}

func TestOutageDoesNotEndTheStopOfATopicThatWasMadeAgain(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		a.deleteTopic("t")
		a.createTopic("t", 1)
		b.awaitReason("a", "t", mirrorstate.Diverged, "")
		sleep(3 * time.Second)
		a.kill()
		sleep(30 * time.Second)
		if notes := b.promoteAfterLoss("a").Notes; !strings.Contains(fmt.Sprint(notes), "had stopped as stale or diverged") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

func TestPlannedPromotionNamesExpiredRecordsThatAGroupNeeds(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.must(a.alter("t", "retention.ms=20000"))
		a.produce("t", "k=0")
		a.commit("g", "t", 0)
		sleep(15 * time.Second)
		a.produce("t", "k=1") // It keeps the segment.
		sleep(6 * time.Second)
		if notes := b.do(mirrorstate.Promote, "a").Notes; !strings.Contains(fmt.Sprint(notes), "groups need old records of t-0") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

func TestSlowPromotionPromisesNoLaterRecords(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=1")
		b.awaitNoLag("a")
		sleep(2 * time.Second)
		a.setDisconnected(true)
		lostAt := time.Now()
		b.hold()
		time.AfterFunc(4*time.Second, b.release)
		age := b.promoteAfterLoss("a").Sources[0].Partitions[0].SyncedAgo
		if took := time.Since(lostAt); took < 4*time.Second || age < took {
			t.Errorf("the copy was complete %v ago, and the source was lost %v ago", age, took)
		}
	})
}

func TestDisasterNotesWhatOnlyALeaderKnows(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.produce("t", "k=0")
		b := w.start("b", 1, "internal.moldau.mirror.interval.ms=600000").mirror("a") // As if a poll hung.
		b.awaitSame(a, "t")
		sleep(time.Minute)
		a.deleteTopic("t")
		a.createTopic("t", 1)
		b.awaitReason("a", "t", mirrorstate.Diverged, "")
		b.expectWarningAfterLoss(a, "the comparison that they need was not made")
	})
}

func TestRecopyNamesTheGroupsThatKeepTheirOffsets(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("in", 1)
		a.createTopic("out", 1)
		a.produce("in", "k=0")
		a.commit("g", "in", 1)
		b := w.start("b", 1).mirror("a")
		b.awaitOffset("g", "in", 1)
		b.commit("g", "in", 1)
		sleep(10 * time.Second)
		if notes := fmt.Sprint(b.do(mirrorstate.Recopy, "a", "out").Notes); !strings.Contains(notes, "WARNING: the groups g keep") || strings.Contains(notes, "g lose") {
			t.Errorf("the notes are %s", notes)
		}
		for _, topics := range [][]string{{"in"}, nil} { // The second run finds nothing to do, as after a lost answer.
			if notes := fmt.Sprint(b.do(mirrorstate.Recopy, "a", topics...).Notes); !strings.Contains(notes, "the groups g lose their own offsets") {
				t.Errorf("the notes for %v are %s", topics, notes)
			}
		}
		if notes := fmt.Sprint(b.promoteAfterLoss("a").Notes); strings.Contains(notes, "g lose") {
			t.Errorf("the promotion has the notes %s", notes)
		}
	})
}

func TestPromotionNamesATopicThatWasDeletedAfterItsOwn(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("in", 1)
		a.createTopic("out", 1)
		a.produce("out", "k=0")
		b := w.start("b", 1).mirror("a")
		b.awaitSame(a, "out")
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"out"}, SourceIsLost: true})
		w.must(err)
		b.deleteTopic("out")
		b.expectWarningAfterLoss(a, "out were deleted here")
		if told := b.promoteAfterLoss("a").Sources[0].Partitions; len(told) != 1 {
			t.Errorf("the promotion tells the ends %+v", told)
		}
	})
}

func TestLostEndIsNamedAfterAnotherRestart(t *testing.T) {
	slow.Test(t)
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=lost")
		b.awaitSame(a, "t")
		a.kill()
		b.cutPower()
		b.start()
		sleep(10 * time.Minute) // The broker forgets the power cut.
		b.stop()
		b.start().expectWarningAfterLoss(a, "newest copied records")
	})
}

// The coordinator of mirrors is away for as long as the leader runs that has lost the record. The log is so new that
// its replicas lose the whole folder, and have no other.
func TestLostEndIsNamedByALaterLeader(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		b := w.start("b", 3).mirror("a")
		b.awaitSame(a, "t")
		_, err := b.cl.Reassign(b.ctx(), map[client.TopicPartition][]int32{{Topic: "t"}: {1, 2}, {Topic: config.MirrorsTopic}: {3}}, true)
		w.must(err)
		sleep(10 * time.Second)
		a.produce("t", "k=lost")
		b.awaitSame(a, "t")
		a.kill()
		b.cutPower()
		all := b.nodes
		b.nodes = all[:2]
		b.start()
		sleep(10 * time.Minute) // The brokers forget the power cut.
		b.awaitRecords("t", committed, "")
		b.stop()
		b.nodes = all
		b.start().expectWarningAfterLoss(a, "t-0 may have lost their newest copied records")
	})
}

func TestPromotionOfAnOutputNamesTheReadersOfOtherMirrors(t *testing.T) {
	for isLost, want := range map[bool]string{false: "g may still be active at the source", true: "g read topics that stay mirrors"} {
		withMirror(t, 1, "", func(a, b *cluster) {
			a.createTopic("out", 1)
			a.produce("t", "k=v")
			a.commit("g", "t", 0)
			a.join("g", "t")
			b.awaitSame(a, "out")
			b.awaitOffset("g", "t", 0)
			reply, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"out"}, SourceIsLost: isLost})
			if !strings.Contains(fmt.Sprint(reply.Notes), want) {
				t.Errorf("the notes lack %q: %s, %v", want, reply.Notes, err)
			}
		})
	}
}

func TestRepairThatUndoesAPromotionDeletesNothing(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		const file = "/data/__cluster_metadata-0/00000000000000000000.log"
		a := w.start("a", 1, withBackup)
		a.createTopic("t", 1)
		a.produce("t", "k=v")
		b := w.start("b", 1).mirror("a")
		b.awaitSame(a, "t")
		before, err := vfs.ReadFile(b.nodes[0].disk, file)
		w.must(err)
		b.do(mirrorstate.Promote, "a")
		b.stop()
		w.must(a.tryDeleteRecords("t", 0, 1))
		w.must(vfs.WriteFileAtomic(b.nodes[0].disk, file, before))
		w.must(offline.RepairMetadata(b.nodes[0].Config, true, io.Discard))
		b.start()
		sleep(5 * time.Minute)
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Resume, Source: "a"}, "promote it again")
		a.loseAndRestore()
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true}, "promote it again")
		if p := b.promoteAfterLoss("a").Sources[0].Partitions[0]; p.IsComplete {
			t.Errorf("the topic may have records of its own, and all count as the source's: %+v", p)
		}
		b.produce("t", "k=new")
		b.awaitRecords("t", committed, "0:k=v 1:k=new")
	})
}

func TestSyncSettingCountsAsOfThePowerCut(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=lost")
		b.awaitSame(a, "t")
		a.kill()
		b.cutPower()
		b.nodes[0].Settings["moldau.log.sync"] = "true"
		b.start().expectWarningAfterLoss(a, "newest copied records")
	})
}
