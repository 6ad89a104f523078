package mirrortest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// This file is about what the looks at the source have found, and a promotion must still tell when the source is gone.

func TestNewCoordinatorKnowsTheFailoverWarnings(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct {
		play func(a, b *cluster)
		want string
	}{
		"a deleted group": {func(a, _ *cluster) {
			_, err := a.cl.DeleteGroup(a.ctx(), "g")
			a.must(err)
		}, "keep old offsets that the source lacks"},
		"a group that goes on in a promoted topic": {func(a, b *cluster) {
			b.do(mirrorstate.Promote, "a", "t")
			a.commit("g", "t", 2)
		}, "have gone on at the source in topics that are no mirrors of it: g"},
		"a new topic during a pause": {func(a, b *cluster) {
			b.do(mirrorstate.Pause, "a")
			a.createTopic("new", 1)
		}, "new have partitions at the source of which nothing was copied"},
	} {
		t.Run(name, func(t *testing.T) {
			withPipeline(t, func(a, b *cluster) {
				c.play(a, b)
				sleep(2 * time.Minute)
				a.kill()
				b.stop()
				b.start().expectWarningAfterLoss(a, c.want)
			})
		})
	}
}

func TestPromotionNamesExpiredRecordsThatAMovedGroupNeeds(t *testing.T) {
	for name, promote := range map[string]func(a, b *cluster) mirrorstate.Reply{
		"as planned":       func(_, b *cluster) mirrorstate.Reply { return b.do(mirrorstate.Promote, "a") },
		"after a disaster": func(a, b *cluster) mirrorstate.Reply { a.kill(); return b.promoteAfterLoss("a") },
	} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				a.must(a.alter("t", "retention.ms=20000"))
				a.produce("t", "k=0")
				sleep(15 * time.Second)
				b.commit("g", "t", 0)
				a.produce("t", "k=1") // It keeps the segment.
				sleep(6 * time.Second)
				if notes := promote(a, b).Notes; !strings.Contains(fmt.Sprint(notes), "groups need old records of t-0") {
					t.Errorf("the notes are %q", notes)
				}
			})
		})
	}
}

// The group's consumers have come before the promotion, and have committed nothing.
func TestDisasterWarnsIfItCannotGiveAFirstOffset(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("two", 2)
		a.produce("two", "k=0 k=1")
		a.commit("g", "two", 1)
		b.awaitOffset("g", "two", 1)
		b.join("g", "two")
		b.expectWarningAfterLoss(a, "the groups g have members here")
	})
}

// On the way back, the old side has a share group that the new side has never known.
func TestRecopyNamesAGroupThatOnlyThisSideHas(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		b.promoteAfterLoss("a")
		a.produce("t", "k=stranded")
		a.must(a.cl.AlterShareOffsets(a.ctx(), "queue", map[client.TopicPartition]int64{{Topic: "t"}: 1}))
		a.createTopic("own", 1)
		a.commit("reader", "own", 0)
		a.convert("b")
		a.awaitReason("b", "t", mirrorstate.Diverged, "")
		if notes := fmt.Sprint(a.do(mirrorstate.Recopy, "b").Notes); !strings.Contains(notes, "the groups queue, reader have offsets here that the mirror does not follow") {
			t.Errorf("the notes are %s", notes)
		}
	})
}

// The source has not reached its dirty ratio, and still has the value and the tombstone.
func TestGroupThatMayMissATombstoneIsNamed(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		a := w.start("a", 1, "log.cleaner.backoff.ms=3600000")
		a.createTopic("t", 1, compacted)
		a.produce("t", "k=deleted")
		a.produce("t", "k")
		b := w.start("b", 1).mirror("a")
		a.compactAway("t", 2*time.Minute)
		if strings.Contains(b.readPartition("t", 0, uncommitted).String(), "deleted") || !strings.Contains(a.readPartition("t", 0, uncommitted).String(), "deleted") {
			t.Fatal("not only the mirror was compacted")
		}
		a.commit("g", "t", 1)
		b.awaitText("a", "may miss the tombstones")
		w.must(a.alter("t", "delete.retention.ms=86400000")) // It is too late for that.
		b.expectWarningAfterLoss(a, "have read at the source: g (t-0)")
	})
}

// The first offset of the group is the only one that the coordinator has stored as seen.
func TestNewCoordinatorNamesAGroupThatMayMissATombstone(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		a := w.start("a", 1, "log.cleaner.backoff.ms=3600000")
		a.createTopic("t", 1, compacted)
		a.commit("g", "t", 0)
		a.produce("t", "k=deleted")
		a.produce("t", "k")
		b := w.start("b", 1).mirror("a")
		b.awaitOffset("g", "t", 0)
		a.compactAway("t", 2*time.Minute)
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		w.setDisconnected(true)
		b.stop()
		b.start().expectWarningAfterLoss(a, "have read at the source: g (t-0)")
	})
}

// The old side has compacted long before it became a mirror.
func TestGroupThatMayMissATombstoneIsNamedAfterAChangeOfSides(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, compacted, "delete.retention.ms=300000")
		a.produce("t", "k=deleted")
		a.produce("t", "k")
		b := w.start("b", 1, "log.cleaner.backoff.ms=36000000").mirror("a")
		b.awaitSame(a, "t")
		a.compactAway("t", 10*time.Minute)
		b.await(func() error { _, err := b.try(reverseA); return err })
		b.commit("g", "t", 1)
		a.awaitOffset("g", "t", 1)
		a.awaitText("b", "may miss the tombstones")
	})
}

func TestMirrorCannotBeMadeAgainWithItsOwnSettings(t *testing.T) {
	withMirror(t, 1, "", func(_, b *cluster) {
		link := b.setting("t", "moldau.mirror")
		b.setDisconnected(true)
		b.deleteTopic("t")
		if _, err := b.cl.CreateTopic(b.ctx(), 1, 1, map[string]*string{"moldau.mirror": &link}, "t"); !errors.Is(err, kerr.PolicyViolation) {
			t.Errorf("CreateTopics gives %v", err)
		}
	})
}

func TestStuckRoundsHoldTheCleanerAtAGroup(t *testing.T) {
	withMirror(t, 1, compacted, func(a, b *cluster) {
		a.createTopic("out", 1)
		a.produce("t", "k=0")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		b.awaitSame(a, "out")
		b.do(mirrorstate.Pause, "a", "out")
		sleep(90 * time.Second)
		a.produce("t", "k=unconfirmed")
		a.produce("out", "k=result")
		a.commit("g", "t", 2)
		b.awaitSame(a, "t")
		a.produce("t", "k=2")
		a.compactAway("t", 30*time.Second)
		if strings.Contains(a.readPartition("t", 0, uncommitted).String(), "unconfirmed") {
			t.Fatal("the source has not been compacted")
		}
		if log := b.readPartition("t", 0, uncommitted).String(); !strings.Contains(log, "unconfirmed") {
			t.Errorf("the mirror has %s", log)
		}
	})
}

func TestChoiceNamesAShareGroupWhoseOffsetsAreReplaced(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1")
		b.awaitSame(a, "t")
		b.promoteAfterLoss("a")
		a.setQueue(2)
		_, err := a.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: mirrorstate.Choice{Topics: ".*"}, Existing: true})
		a.must(err)
		preview, err := a.cl.Mirror(a.ctx(), mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: everything})
		if a.must(err); !strings.Contains(fmt.Sprint(preview.Notes), "the groups queue have offsets here that those of the source replace") {
			t.Errorf("the preview has the notes %q", preview.Notes)
		}
	})
}

// The first coordinator cannot list the source's groups, so it cannot tell that one was deleted.
func TestNextCoordinatorNamesADeletedShareGroup(t *testing.T) {
	withQueue(t, func(a, b *cluster) {
		a.rewire(func() { a.world.mu.breaks = func(request []byte) bool { return request[5] == byte(kmsg.ListGroups) } })
		a.deleteGroup("queue")
		sleep(3 * time.Minute)
		b.kill()
		a.rewire(func() { a.world.mu.breaks = nil })
		b.start().awaitText("a", "old offsets that the source lacks, or that --groups leaves out: queue")
	})
}

// replyLosingConn closes instead of delivering the first reply that lists the changes of an applied command.
type replyLosingConn struct {
	net.Conn

	isApplying atomic.Bool
	isLost     *atomic.Bool
}

func (c *replyLosingConn) Write(p []byte) (int, error) {
	c.isApplying.Store(bytes.Contains(p, []byte(`"apply":true`)))
	return c.Conn.Write(p)
}

func (c *replyLosingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.isApplying.Load() && bytes.Contains(p[:n], []byte(`"changes"`)) && !c.isLost.Swap(true) {
		return 0, errors.Join(io.ErrUnexpectedEOF, c.Close())
	}
	return n, err
}

// loseFirstReply applies a command, which the client must repeat. It returns the changes and the notes of the reply.
func (c *cluster) loseFirstReply(command mirrorstate.Command) string {
	c.t.Helper()
	var isLost atomic.Bool
	cl := c.client(kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := c.dialer("test")(ctx, network, address)
		return &replyLosingConn{Conn: conn, isLost: &isLost}, err
	}))
	command.Apply = true
	reply, err := cl.Mirror(c.ctx(), command)
	if c.must(err); !isLost.Load() {
		c.t.Fatal("no reply was lost")
	}
	return fmt.Sprint(reply.Changes, reply.Notes)
}

func TestRepeatedCommandKeepsItsChangesAndWarnings(t *testing.T) {
	withPipeline(t, func(a, b *cluster) {
		b.promoteAfterLoss("a")
		a.produce("t", "k=stranded")
		a.createTopic("own", 1)
		a.commit("reader", "own", 0)
		reply := a.loseFirstReply(mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: everything, Existing: true})
		if strings.Count(reply, "convert topic") != 2 || strings.Count(reply, "the groups g have offsets here") != 1 {
			t.Errorf("the start replies %s", reply)
		}
		a.awaitReason("b", "t", mirrorstate.Diverged, "")
		if reply := a.loseFirstReply(mirrorstate.Command{Action: mirrorstate.Recopy, Source: "b"}); !strings.Contains(reply, "reader have offsets here that the mirror does not follow") {
			t.Errorf("the recopy replies %s", reply)
		}
	})
}

func TestChangeOfSidesNamesATopicThatIsPromotedAlready(t *testing.T) {
	withPipeline(t, func(_, b *cluster) {
		b.do(mirrorstate.Promote, "a", "out")
		if reply, err := b.try(promoteOut("a", "b")); !strings.Contains(fmt.Sprint(reply.Notes), "out were promoted without --reverse") {
			t.Errorf("the notes are %q: %v", reply.Notes, err)
		}
	})
}

func TestDisasterWarnsOfAGroupThatWasSetBack(t *testing.T) {
	for name, then := range map[string]int64{"it is still behind": 0, "it has caught up": 2} {
		t.Run(name, func(t *testing.T) {
			withPipeline(t, func(a, b *cluster) {
				a.begin("x", "out", "k=open") // It holds the rounds.
				sleep(3 * time.Second)
				a.commit("g", "t", 0)
				sleep(3 * time.Second)
				a.commit("g", "t", then)
				sleep(3 * time.Second)
				a.kill()
				b.kill()
				if notes := fmt.Sprint(b.start().promoteAfterLoss("a").Notes); !strings.Contains(notes, "the groups g have had lower offsets") {
					t.Errorf("the notes are %s", notes)
				}
			})
		})
	}
}

func TestCopiedLowerOffsetCausesNoWarning(t *testing.T) {
	withPipeline(t, func(a, b *cluster) {
		a.commit("g", "t", 0)
		b.awaitOffset("g", "t", 0)
		sleep(5 * time.Second)
		a.kill()
		if notes := fmt.Sprint(b.promoteAfterLoss("a").Notes); strings.Contains(notes, "lower offsets") {
			t.Errorf("the notes are %s", notes)
		}
	})
}

// The looks at the settings are twelve rounds apart, so not both deletions can come just before one.
func TestNextRoundFindsADeletedGroup(t *testing.T) {
	for _, pause := range []time.Duration{0, 5 * time.Second} {
		withPipeline(t, func(a, b *cluster) {
			sleep(pause)
			_, err := a.cl.DeleteGroup(a.ctx(), "g")
			a.must(err)
			sleep(3 * time.Second)
			a.kill()
			if notes := fmt.Sprint(b.promoteAfterLoss("a").Notes); !strings.Contains(notes, "that the source lacks") {
				t.Errorf("after %v the notes are %s", pause, notes)
			}
		})
	}
}

func TestGroupOfADeletedTopicGetsAnOffset(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1")
		b.awaitSame(a, "t")
		a.begin("x", "t", "k=open") // It holds the rounds.
		sleep(3 * time.Second)
		a.commit("g", "t", 1)
		b.expectOffsetStays("g", "t", -1)
		a.deleteTopic("t")
		_, err := a.cl.DeleteGroup(a.ctx(), "g") // It has expired, or the source has lost its disk.
		a.must(err)
		sleep(15 * time.Second)
		b.promoteAfterLoss("a")
		b.awaitOffset("g", "t", 0)
	})
}

func TestDisasterWarnsOfADeletedTopicThatLacksResults(t *testing.T) {
	withPipeline(t, func(a, b *cluster) {
		b.do(mirrorstate.Pause, "a", "out")
		a.produce("out", "k=1")
		a.commit("g", "t", 2)
		b.expectOffsetStays("g", "t", 1)
		a.deleteTopic("out")
		b.do(mirrorstate.Resume, "a", "out")
		b.awaitOffset("g", "t", 2)
		b.expectWarningAfterLoss(a, "the source has deleted out, perhaps before")
	})
}

// On the way back, a consumer at the old side commits the offset from before the disaster again.
func TestOldOffsetThatIsCommittedAfterARecopyIsDisputed(t *testing.T) {
	for name, groups := range map[string]string{"a poll has read the group": ".*", "none has": ""} {
		t.Run(name, func(t *testing.T) {
			withPipeline(t, func(a, b *cluster) {
				a.produce("t", "k=2")
				b.awaitSame(a, "t")
				b.promoteAfterLoss("a")
				a.produce("out", "k=stranded")
				a.commit("g", "t", 2)
				member, _ := a.join("g", "t")
				_, err := a.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: mirrorstate.Choice{Topics: ".*", Groups: groups}, Existing: true})
				a.must(err)
				a.awaitReason("b", "out", mirrorstate.Diverged, "")
				sleep(3 * time.Second)
				a.do(mirrorstate.Recopy, "b")
				sleep(5 * time.Second) // A round ends.
				a.mirror("b").awaitSame(b, "out")
				sleep(3 * time.Second)
				a.must(member.Raw.CommitRecords(a.ctx(), &kgo.Record{Topic: "t", Offset: 1, LeaderEpoch: -1}))
				member.Close()
				sleep(3 * time.Second)
				a.expectVerified("b")
				a.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "b"}, "do not continue those of the source")
			})
		})
	}
}

func TestRecopyWarnsOfOffsetsInAPromotedTopic(t *testing.T) {
	withPipeline(t, func(_, b *cluster) {
		b.do(mirrorstate.Promote, "a", "t")
		if notes := fmt.Sprint(b.do(mirrorstate.Recopy, "a", "out").Notes); !strings.Contains(notes, "a group that has offsets in t,") {
			t.Errorf("the notes are %s", notes)
		}
	})
}

func TestStartNamesTheMirrorOfATopicThatIsGoneHere(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.awaitSame(a, "t")
		a.deleteTopic("t")
		reply, err := a.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: everything})
		if !strings.Contains(fmt.Sprint(reply.Notes), "topics t are mirrors of topics that this cluster no longer has") {
			t.Errorf("the notes are %q, %v", reply.Notes, err)
		}
	})
}

func TestGroupGoesOnAtLowerOffsetsInAPromotedTopic(t *testing.T) {
	for _, reverse := range []string{"", "b"} {
		for name, c := range map[string]struct{ here, there int64 }{"after a reset": {1, 0}, "after a trial": {3, 2}} {
			t.Run(name+" with reverse "+reverse, func(t *testing.T) {
				withPipeline(t, func(a, b *cluster) {
					a.produce("t", "k=2")
					b.awaitSame(a, "t")
					_, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"t"}, Reverse: reverse})
					b.must(err)
					b.commit("g", "t", c.here)
					sleep(5 * time.Second)
					a.commit("g", "t", c.there)
					b.kill()
					b.start().awaitText("a", "have gone on at the source")
					rest := mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Reverse: reverse}
					b.expectRefusal(rest, "have gone on at the source in topics that are no mirrors of it: g")
					b.commit("g", "t", c.there)
					sleep(5 * time.Second)
					b.commit("g", "t", 3) // It has moved, and goes on here.
					_, err = b.try(rest)
					b.must(err)
				})
			})
		}
	}
}

// The source loses its end, takes other records, and goes down again before the coordinator has asked the leader.
func TestOutageDoesNotHideADivergence(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.produce("t", "k=0")
		a.stop()
		b := a.start().world.start("b", 1, "internal.moldau.mirror.interval.ms=60000").mirror("a")
		a.produce("t", "k=lost")
		b.awaitSame(a, "t")
		a.cutPower()
		a.start()
		b.await(func() error {
			if !strings.Contains(w.logged(), "diverged") {
				return errors.New("the leader has not seen it")
			}
			return nil
		})
		a.kill()
		sleep(2 * time.Minute)
		b.awaitReason("a", "t", mirrorstate.Diverged, "")
	})
}

func TestKillDoesNotShowTheDeletedPartOfAFirstBatch(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		producer := a.client(kgo.ProducerLinger(time.Second))
		w.must(producer.Raw.ProduceSync(w.ctx(), newRecord("t", 0, "k=deleted"), newRecord("t", 0, "k=1")).FirstErr())
		w.must(a.tryDeleteRecords("t", 0, 1))
		b := w.start("b", 1).mirror("a")
		b.awaitSame(a, "t")
		a.kill()
		b.kill()
		b.start().promoteAfterLoss("a")
		if got := b.readPartition("t", 0, uncommitted).String(); strings.Contains(got, "deleted") {
			t.Errorf("the topic has %s", got)
		}
	})
}

// The source has not reached its dirty ratio, and still has the tombstone. The group has read the value.
func TestMissedTombstoneIsNamedAtTheLogStartAndAfterARestore(t *testing.T) {
	slow.Test(t)
	for name, then := range map[string]func(a, b *cluster){
		"at the log start": func(a, _ *cluster) { a.must(a.tryDeleteRecords("t", 0, 1)); sleep(time.Minute) },
		"after a restore":  func(_, b *cluster) { b.kill(); b.restore(); b.start() },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.start("a", 1, "log.cleaner.backoff.ms=3600000")
				a.createTopic("t", 1, compacted, "cleanup.policy=compact,delete")
				a.produce("t", "k=deleted")
				a.produce("t", "k")
				b := w.start("b", 1, "moldau.remote.url=s3://test moldau.backup.enable=true moldau.backup.interval.ms=1000").mirror("a")
				a.compactAway("t", 2*time.Minute)
				a.commit("g", "t", 1)
				b.awaitText("a", "may miss the tombstones")
				sleep(10 * time.Second)
				then(a, b)
				b.expectWarningAfterLoss(a, "have read at the source: g (t-0)")
			})
		})
	}
}

// Only the copies have kept the group of a trial.
func TestResetAfterAPromotionDoesNotExpireAtOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.produce("t", "k=0 k=1")
		a.commit("g", "t", 1)
		b := w.start("b", 1, "offsets.retention.minutes=2 offsets.retention.check.interval.ms=10000").mirror("a")
		b.awaitOffset("g", "t", 1)
		member, _ := b.join("g", "t")
		member.Close()
		sleep(3 * time.Minute)
		b.do(mirrorstate.Promote, "a")
		b.commit("g", "t", 0)
		if sleep(30 * time.Second); b.offset("g", "t").At != 0 {
			t.Error("the offset has expired")
		}
	})
}

func TestPromotionNamesExpiredRecordsOfAPartitionWithoutAnOffset(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 2, "retention.ms=20000")
		b := w.start("b", 1).mirror("a")
		w.must(a.tryProduce("t", 1, "old"))
		a.commit("g", "t", 0)
		sleep(15 * time.Second)
		w.must(a.tryProduce("t", 1, "new")) // It keeps the segment.
		sleep(6 * time.Second)
		if notes := b.do(mirrorstate.Promote, "a").Notes; !strings.Contains(fmt.Sprint(notes), "groups need old records of t-1") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

// The member may have written results, and commits only later.
func TestOutputWaitsForTheReadersOfAPromotedInput(t *testing.T) {
	withPipeline(t, func(a, b *cluster) {
		b.do(mirrorstate.Promote, "a", "t")
		member, _ := a.join("g", "t")
		b.expectRefusal(promoteOut("a", ""), "still read promoted topics at the source: g")
		member.Close()
		b.commit("g", "t", 2) // It has moved.
		b.do(mirrorstate.Promote, "a")
	})
}

// The group works in a, on a mirror of c. The cluster b gets its input from c, and its results from a.
func TestGroupWithInputFromAThirdCluster(t *testing.T) {
	for _, offset := range []int64{1, 3} {
		inWorld(t, func(w *world) {
			c := w.start("c", 1)
			c.createTopic("t", 1)
			c.produce("t", "k=0 k=1 k=2")
			c.commit("g", "t", 2)
			a, b := w.start("a", 1).mirror("c"), w.start("b", 1).mirror("c")
			a.awaitOffset("g", "t", 2)
			b.awaitOffset("g", "t", 2)
			a.createTopic("out", 1)
			a.commit("g", "t", offset)
			b.choose("a", mirrorstate.Choice{Topics: "out", Groups: ".*"})
			b.expectRefusal(promoteA, "in topics that are no mirrors of it: g")
			b.do(mirrorstate.Promote, "c")
			b.expectRefusal(promoteA, "in topics that are no mirrors of it: g")
			b.commit("g", "t", offset)
			b.do(mirrorstate.Promote, "a")
		})
	}
}

func TestTopicThatOnlyHasTheNameOfAnotherMirror(t *testing.T) {
	inWorld(t, func(w *world) {
		a, c := w.start("a", 1), w.start("c", 1)
		c.createTopic("t", 1)
		a.createTopic("t", 1)
		a.createTopic("out", 1)
		a.commit("g", "t", 0)
		b := w.start("b", 1).mirror("c")
		b.choose("a", mirrorstate.Choice{Topics: "out", Groups: ".*"})
		b.do(mirrorstate.Promote, "a")
	})
}

// An operator who aborted it at the source would tear a transaction that is then committed.
func TestOpenTransactionOfTheSourceDoesNotHangHere(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.begin("tx", "t", "k=v")
		b.awaitRecords("t", uncommitted, "0:k=v")
		sleep(2 * time.Second)
		if hanging, err := b.cl.FindHangingTransactions(b.ctx(), client.AnyBroker, []client.TopicPartition{{Topic: "t"}}, time.Second); err != nil || len(hanging) > 0 {
			t.Errorf("these hang: %v, %v", hanging, err)
		}
	})
}
