package mirrortest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/config"
)

var promoteA = mirrorstate.Command{Action: mirrorstate.Promote, Source: "a"}

func TestTrap1NewProducerHasAnIDOfTheSource(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		old, young := a.client(), b.client()
		a.produceWith(old, "t", "k=old")
		b.do(mirrorstate.Promote, "a")
		b.produceWith(young, "t", "k=new")
		oldID, _, _ := old.Raw.ProducerID(a.ctx())
		if id, _, _ := young.Raw.ProducerID(a.ctx()); id != oldID {
			t.Fatalf("the ids are %d and %d", oldID, id)
		}
		b.awaitRecords("t", committed, "0:k=old 1:k=new")
	})
}

// The third cluster mirrors the promoted one, either from the beginning or after it has mirrored the lost one.
func TestTrap2ChainWithEqualProducerIDs(t *testing.T) {
	for _, first := range []string{"b", "a"} {
		t.Run("first from "+first, func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				for range 3 { // The old producer has the higher epoch.
					a.begin("x", "t", "")
				}
				a.begin("x", "t", "k=open")
				b.awaitSame(a, "t")
				c := a.world.start("c", 3).mirror(first)
				c.awaitSame(a, "t")
				a.kill()
				b.promoteAfterLoss("a")
				if first == "a" {
					b.must(os.WriteFile(filepath.Join(b.dir, "a"), []byte("bootstrap.servers=b1:9092"), 0o600))
					c.await(func() error {
						_, err := c.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
						return err
					})
				}
				b.begin("x", "t", "k=new")(true)
				b.begin("x", "t", "k=aborted")(false)
				c.awaitRecords("t", committed, "2:k=new")
				c.kill(c.leader("t"))
				c.awaitSame(b, "t")
				c.expectVerified(first)
				if producers, err := c.start().cl.DescribeProducers(c.ctx(), nil); err != nil || len(producers.SortedProducers()) != 1 {
					t.Errorf("the two producers do not have the same id: %+v, %v", producers, err)
				}
			})
		})
	}
}

// The group has no offsets, so it would begin here by its auto.offset.reset.
func TestPlannedPromotionFindsMembersWithoutPartitions(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.commit("other", "t", 0) // Now the source has a coordinator.
		subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"t"}}
		join := &kmsg.JoinGroupRequest{
			Group: "g", SessionTimeoutMillis: 300_000, RebalanceTimeoutMillis: 300_000, ProtocolType: "consumer",
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
		}
		var joined *kmsg.JoinGroupResponse
		a.await(func() (err error) {
			joined, err = join.RequestWith(a.ctx(), a.cl.Raw)
			a.must(err)
			join.MemberID = joined.MemberID
			return kerr.ErrorForCode(joined.ErrorCode)
		})
		b.expectRefusal(promoteA, "are rebalancing at the source")

		sync := &kmsg.SyncGroupRequest{Group: "g", Generation: joined.Generation, MemberID: joined.MemberID, ProtocolType: joined.ProtocolType, Protocol: joined.Protocol}
		synced, err := sync.RequestWith(a.ctx(), a.cl.Raw)
		a.must(err)
		a.must(kerr.ErrorForCode(synced.ErrorCode))
		b.expectRefusal(promoteA, "still have members at the source: g")
	})
}

func TestPlannedPromotionRefuses(t *testing.T) {
	inWorld(t, func(w *world) {
		// With an address that does not answer, a look takes time, and a write could fall into it.
		w.must(os.WriteFile(filepath.Join(w.dir, "a"), []byte("bootstrap.servers=a1:9092"), 0o600))
		a := w.start("a", 1)
		a.createTopic("t", 1)
		b := w.start("b", 3).mirror("a")
		a.produce("t", "k=0")
		a.commit("g", "t", 0)
		b.awaitOffset("g", "t", 0)

		member, _ := a.join("g", "t")
		b.expectRefusal(promoteA, "still have members at the source: g")
		member.Close()
		member, _ = a.join("without offsets", "t")
		b.expectRefusal(promoteA, "still have members at the source: without offsets")
		member.Close()

		end := a.begin("x", "t", "k=1")
		b.expectRefusal(promoteA, "a transaction of the source is open since offset 1")
		end(true)

		for _, write := range []struct {
			do      func()
			refusal string
		}{
			{func() { a.produce("t", "k=3") }, "stop its producers"},
			{func() { a.commit("g", "t", 4) }, "stop its consumers"},
			{func() { a.createTopic("new", 1) }, "new topics are still being created"},
		} {
			time.AfterFunc(500*time.Millisecond, write.do)
			b.expectRefusal(promoteA, write.refusal)
		}
		a.setDisconnected(true)
		b.expectRefusal(promoteA, "add --source-is-lost")
		a.setDisconnected(false)
		a.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "b"}, "does not mirror the source b")
		if err := b.tryProduce("t", 0, "x"); !errors.Is(err, kerr.PolicyViolation) {
			t.Fatalf("after the refusals, a producer gets %v", err)
		}

		b.awaitNoLag("a")
		began := time.Now()
		if b.do(mirrorstate.Promote, "a"); time.Since(began) > 2*time.Second {
			t.Errorf("it has taken %v", time.Since(began))
		}
		b.must(b.compareWith(a, "t", 0))
		b.must(b.tryProduce("t", 0, "x"))
		if again := b.do(mirrorstate.Promote, "a"); len(again.Changes) > 0 || b.offset("g", "t").At != 4 {
			t.Errorf("the second run gives %+v, and the offset is %d", again, b.offset("g", "t").At)
		}

		a.produce("t", "k=forgotten")
		b.deleteTopic("new")
		a.createTopic("later", 1)
		sleep(5 * time.Second)
		if s := b.status("a"); len(s.Partitions) > 0 || !strings.Contains(fmt.Sprint(s.Problems), "t-0 was promoted, and the source has records from offset 4") {
			t.Errorf("the status is %+v", s)
		}
	})
}

func TestDeletedPromotedTopicDoesNotComeBack(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.do(mirrorstate.Promote, "a", "t")
		b.deleteTopic("t")
		b.kill()
		b.start()
		if sleep(5 * time.Second); len(b.status("a").Partitions) > 0 {
			t.Error("it is a mirror again")
		}
		a.deleteTopic("t")
		a.createTopic("t", 1)
		a.produce("t", "k=another")
		b.awaitSame(a, "t")
	})
}

func TestLatePauseDoesNotUndoAPromotion(t *testing.T) {
	withMirror(t, 1, "", func(_, b *cluster) {
		b.hold()
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Pause, Source: "a", Topics: []string{"t"}}, "cannot be changed")
		release := b.letNewRequestsPass()
		b.promoteAfterLoss("a")
		release()
		sleep(time.Second)
		b.must(b.tryProduce("t", 0, "x"))
	})
}

func TestTrap21PromotionIsInterrupted(t *testing.T) {
	slow.Test(t)
	for _, victim := range []string{"the command", "the leader", "the coordinator", "the controller"} {
		// The command looks at the source, waits for a second, and then makes its changes.
		for _, step := range []string{"waiting", "before the commit", "before the change of the link"} {
			t.Run(victim+" "+step, func(t *testing.T) {
				withMirror(t, 3, "", func(a, b *cluster) {
					a.produce("t", "k=0 k=1")
					a.commit("g", "t", 1)
					b.awaitOffset("g", "t", 1)
					b.hold()
					if step != "before the change of the link" {
						a.commit("g", "t", 2)
					}
					controller, _, err := b.cl.DescribeMetadataQuorum(b.ctx())
					b.must(err)
					node := map[string]int{"the leader": b.leader("t"), "the coordinator": b.leader(config.MirrorsTopic), "the controller": int(controller.LeaderID)}[victim]

					ctx, cancel := context.WithCancel(b.ctx())
					defer cancel()
					first := b.client()
					go first.Mirror(ctx, mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Apply: true}) // The second run must finish in any case.
					sleep(map[bool]time.Duration{true: 500 * time.Millisecond, false: 2 * time.Second}[step == "waiting"])
					if err := b.tryProduce("t", 0, "early"); !errors.Is(err, kerr.PolicyViolation) {
						t.Fatalf("a producer gets %v", err)
					}
					if cancel(); node > 0 {
						b.kill(node)
					}
					first.Close()
					b.release()

					b.await(func() error { _, err := b.try(promoteA); return err })
					b.start().produce("t", "k=new")
					a.produce("t", "k=forgotten")
					b.expectOffsetStays("g", "t", a.offset("g", "t").At)
					b.awaitRecords("t", uncommitted, "0:k=0 1:k=1 2:k=new")
				})
			})
		}
	}
}

func TestDisasterAndTheWayBack(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		for _, topic := range []string{"whole", "stranded", "open"} {
			a.createTopic(topic, 1)
			a.produce(topic, "k=0")
		}
		a.begin("x", "open", "k=open")
		b := w.start("b", 3).mirror("a")
		b.awaitSame(a, "whole", "stranded", "open")
		w.setDisconnected(true)
		a.produce("stranded", "k=stranded")
		a.kill()

		reply := b.promoteAfterLoss("a")
		if ends := reply.Sources[0].Partitions; len(ends) != 3 || ends[1].End != 1 || ends[1].LastTimestampMs == 0 || ends[0].Stable != 1 {
			t.Errorf("the reply is %+v", reply)
		}
		for _, topic := range []string{"whole", "stranded", "open"} {
			b.produce(topic, "k=new")
		}
		b.awaitRecords("open", committed, "0:k=0 3:k=new")

		w.setDisconnected(false)
		back := mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: everything}
		if reply, err := a.start().try(back); err != nil || len(a.status("b").Partitions) > 0 || !strings.Contains(fmt.Sprint(reply.Notes), "--existing") {
			t.Fatalf("without --existing: %+v, %v", reply, err)
		}
		back.Existing = true
		_, err := a.try(back)
		w.must(err)
		a.awaitSame(b, "whole")
		a.awaitReason("b", "stranded", mirrorstate.Diverged, "offset 1")
		a.awaitRecords("stranded", committed, "0:k=0 1:k=stranded")
		a.awaitReason("b", "open", mirrorstate.Waiting, "open transaction")
		a.client().FenceProducer(w.ctx(), "x") // The next line shows the result.
		a.awaitReason("b", "open", mirrorstate.Diverged, "offset 2")
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true}, "nobody could write to either")
		a.do(mirrorstate.Recopy, "b")
		a.awaitSame(b, "whole", "stranded", "open")
	})
}

// The source has deleted all that could be compared, so its records must not replace ours.
func TestExistingTopicWithNothingToCompare(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1)
		a.createTopic("t", 1)
		a.produce("t", "k=0 k=1 k=2")
		w.must(a.tryDeleteRecords("t", 0, 2))
		b.createTopic("t", 1)
		b.produce("t", "k=own")
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true, DeleteOlder: true})
		w.must(err)
		b.awaitReason("a", "t", mirrorstate.Diverged, "nothing shows")
		b.awaitRecords("t", committed, "0:k=own")
	})
}

func TestSidesChangeAndChangeBack(t *testing.T) {
	inWorld(t, func(w *world) {
		from, to := w.start("a", 3), w.start("b", 3)
		from.createTopic("t", 1)
		to.mirror("a")
		to.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Reverse: "nobody"}, `there is no source "nobody"`)
		for turn := range 4 {
			id := from.setting("t", "moldau.mirror")
			if turn > 0 {
				to.expectVerified(from.name)
			}
			from.begin(fmt.Sprint("x", turn), "t", "k=aborted")(false)
			end := from.begin("y", "t", "k=committed")
			from.commit("g", "t", int64(4*turn+1))
			time.AfterFunc(time.Second, func() { end(true) }) // The topic is read-only by then.
			_, before, _ := from.leaderOf("t", 0)
			_, err := to.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: from.name, Reverse: to.name})
			w.must(err)
			if _, after, _ := from.leaderOf("t", 0); id != "" || after != before || !errors.Is(from.tryProduce("t", 0, "x"), kerr.PolicyViolation) {
				t.Fatalf("turn %d: the old side is not the same topic, or takes records", turn)
			}
			w.must(to.compareWith(from, "t", 0))
			if got := to.offset("g", "t").At; got != int64(4*turn+1) {
				t.Fatalf("turn %d: the offset is %d", turn, got)
			}
			from, to = to, from
			from.createTopic(fmt.Sprint("new", turn), 1)
			to.awaitSame(from, "t", fmt.Sprint("new", turn))
			if old, young := to.status(from.name), from.status(to.name); old.IsAtRisk() || young.IsAtRisk() {
				t.Fatalf("turn %d: %+v\n%+v", turn, old, young)
			}
		}
		to.expectVerified(from.name)
	})
}

func TestMirrorThatBeginsLaterIsNotPromoted(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.produce("t", "k=0 k=1 k=2")
		b := w.start("b", 1).mirror("a")
		b.do(mirrorstate.Promote, "a")
		w.must(b.tryDeleteRecords("t", 0, 2))
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
		w.must(err)
		b.awaitText("a", "t-0 begins at offset 2 here, and at 0 at the source")
		w.setDisconnected(true)
		b.kill()
		if preview, err := b.start().cl.Mirror(w.ctx(), mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", SourceIsLost: true}); !strings.Contains(fmt.Sprint(preview.Notes), "begins at offset 2") {
			t.Errorf("after a disaster the notes are %q, %v", preview.Notes, err)
		}
		w.setDisconnected(false)
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Reverse: "b"}, "begins at offset 2")
		w.must(a.tryProduce("t", 0, "3"))
		b.do(mirrorstate.Recopy, "a")
		b.awaitSame(a, "t")
		b.do(mirrorstate.Promote, "a")
	})
}

func TestTopicOfTheSameNameHoldsGroupsAndPromotion(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.createTopic("out", 1)
		a.createTopic("out", 1)
		a.produce("t", "k=in")
		a.produce("out", "k=out")
		a.commit("g", "t", 1)
		b.expectOffsetStays("g", "t", -1)
		b.expectRefusal(promoteA, "other topics of these names: out")
	})
}

func TestPromotionDeletesWhatTheSourceHasDeleted(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1")
		a.commit("g", "t", 0)
		b.awaitOffset("g", "t", 0)
		a.commit("g", "t", 1)
		a.must(a.tryDeleteRecords("t", 0, 1))
		b.do(mirrorstate.Promote, "a")
		b.must(b.compareWith(a, "t", 0))
	})
}

// The old side's last records were never synced. Without their markers it would abort what the new side has committed.
func TestOldSideLosesPowerAfterTheChange(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		end := a.begin("x", "t", "k=0")
		a.stop()
		a.start()
		time.AfterFunc(3*time.Second, func() { end(true) }) // The topic is read-only by then.
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Reverse: "b"})
		b.must(err)
		a.setDisconnected(true)
		a.cutPower()
		a.start().awaitRecords("t", committed, "0:k=0")
	})
}

func TestChangeOfSidesKeepsWhatTheOldSideMirrors(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1)
		a.createTopic("east", 1)
		b.createTopic("west", 1)
		b.choose("a", mirrorstate.Choice{Topics: "e.*", Groups: "e.*"})
		a.choose("b", mirrorstate.Choice{Topics: "w.*", Groups: "w.*"})
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Reverse: "b"})
		w.must(err)
		b.createTopic("west2", 1)
		for _, topic := range []string{"east", "west", "west2"} {
			b.produce(topic, "k=0")
			b.commit(topic, topic, 1)
			a.awaitOffset(topic, topic, 1)
		}
	})
}

func TestLastPromotionChecksForNewTopics(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.do(mirrorstate.Promote, "a", "t")
		b.do(mirrorstate.Pause, "a")
		a.createTopic("new", 1)
		b.expectRefusal(promoteA, "new have no mirror yet")
	})
}

func TestPromotionNeedsAHealthySource(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 3)
		a.createTopic("t", 1, "min.insync.replicas=3")
		a.produce("t", "k=0")
		b := w.start("b", 1)
		b.choose("a", mirrorstate.Choice{Topics: ".*"})
		b.awaitSame(a, "t")
		follower := a.leader("t")%3 + 1

		// That broker may have a newer leader, of which the others do not know.
		w.rewire(func() { w.mu.aliases[fmt.Sprint("a", follower)] = "nowhere" })
		b.kill()
		b.start().awaitNoLag("a")
		b.expectRefusal(promoteA, fmt.Sprint("the source's broker ", follower))

		a.stop(follower) // The high watermark then stands still, also if a producer with acks=1 writes.
		sleep(10 * time.Second)
		b.expectRefusal(promoteA, "2 in-sync replicas")
	})
}

func TestPowerCutDuringAPromotion(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 3, "default.replication.factor=1 min.insync.replicas=1")
		a.createTopic("t", 3)
		b.choose("a", mirrorstate.Choice{Topics: ".*"})
		b.awaitNoLag("a")
		controller, _, err := b.cl.DescribeMetadataQuorum(b.ctx())
		w.must(err)
		victim := 1
		for victim == int(controller.LeaderID) || victim == b.leader(config.MirrorsTopic) {
			victim++
		}
		time.AfterFunc(500*time.Millisecond, func() { b.cutPower(victim) })
		b.expectRefusal(promoteA, "no-leader")
	})
}

func TestOpenTransactionIsNamedAfterADisaster(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		end := a.begin("x", "t", "k=1")
		b.awaitSame(a, "t")
		b.promoteAfterLoss("a")
		end(true)
		b.awaitText("a", "moldau consume t --partition 0 --offset 1")
	})
}

func TestPromotionOfAnOutputTakesItsGroupAlong(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		holdOutput(a, b)
		b.do(mirrorstate.Resume, "a")
		b.do(mirrorstate.Promote, "a", "out")
		if got := b.offset("g", "t").At; got != 2 {
			t.Errorf("the group has the offset %d", got)
		}
	})
}

func TestPromotionNamesATopicThatWasPromotedTooEarly(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("trial", 1)
		b.awaitSame(a, "trial")
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"trial"}, SourceIsLost: true})
		b.must(err)
		a.produce("trial", "k=0")
		b.expectRefusal(promoteA, "trial were promoted earlier")
		b.do(mirrorstate.Promote, "a", "t")
	})
}

// The first producer of each cluster has the same id, and compaction leaves only its header.
func TestEmptiedAnchorProvesNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1)
		a.createTopic("t", 1, compacted)
		b.createTopic("t", 1)
		b.produce("t", "k=own")
		sleep(time.Millisecond)
		a.produce("t", "x=0")
		a.compactAway("t", time.Second)
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
		w.must(err)
		b.awaitReason("a", "t", mirrorstate.Diverged, "nothing shows")
	})
}

func TestUnknownEndsAreNoProof(t *testing.T) {
	for _, side := range []string{"here", "at the source"} {
		t.Run(side, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a, b := w.start("a", 3), w.start("b", 3)
				c := map[string]*cluster{"here": b, "at the source": a}[side]
				for _, n := range c.nodes {
					n.Settings["default.replication.factor"], n.Settings["min.insync.replicas"] = "1", "1"
				}
				c.stop()
				c.start()
				a.createTopic("t", 1)
				b.choose("a", mirrorstate.Choice{Topics: ".*"})
				b.awaitSame(a, "t")
				leader := c.leader("t")
				if c == b {
					c.stop(leader)
					sleep(5 * time.Second)
				}
				reply, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"t"}, SourceIsLost: true})
				if err != nil || c == b && !strings.Contains(fmt.Sprint(reply.Notes), "t-0 have no leader") {
					t.Errorf("the notes are %q, %v", reply.Notes, err)
				}
				b.start()
				w.setDisconnected(true)
				if a.produce("t", "k=0"); c == a {
					c.stop(leader)
				}
				w.setDisconnected(false)
				sleep(15 * time.Second)
				b.expectRefusal(promoteA, "t were promoted earlier")
			})
		})
	}
}

// Only the dead leader has begun again behind the purged records. The next one must not give their offsets to others.
func TestNextLeaderTakesTheRestartOfAMirror(t *testing.T) {
	for _, promotesFirst := range []bool{false, true} {
		inWorld(t, func(w *world) {
			a := w.start("a", 1)
			a.createTopic("t", 1)
			a.produce("t", "k=0")
			a.commit("g", "t", 1)
			b := w.start("b", 3, "default.replication.factor=3 replica.lag.time.max.ms=600000").mirror("a")
			b.awaitOffset("g", "t", 1)
			w.setDisconnected(true)
			a.produce("t", "k=1 k=2")
			w.must(a.tryDeleteRecords("t", 0, 3))
			w.rewire(func() { w.mu.isDisconnected, w.mu.noOffsets = false, "b" })
			w.await(func() error {
				if r := b.status("a").Partitions[0]; r.Start != 3 || r.ReplicasStart != 0 || r.MissedFrom != 1 {
					return fmt.Errorf("the leader reports %+v", r)
				}
				return nil
			})
			w.setDisconnected(true)
			old := b.leader("t")
			if promotesFirst {
				b.promoteAfterLoss("a")
			}
			b.kill(old)
			w.rewire(func() { w.mu.noOffsets = "" })
			if !promotesFirst {
				b.awaitReason("a", "t", mirrorstate.Unreachable, "")
				if text := fmt.Sprint(b.promoteAfterLoss("a")); !strings.Contains(text, "groups skip records of t-0") {
					t.Errorf("the promotion says %s", text)
				}
			}
			b.produce("t", "own=0")
			b.awaitRecords("t", committed, "3:own=0")
			b.cutPower(1+old%3, 1+(old+1)%3)
			b.start()
			if l := b.readPartition("t", 0, committed); l.start != 3 {
				t.Errorf("after a power cut, the log begins at %d, and has %v", l.start, l)
			}
		})
	}
}

func TestMirrorThatIsDeletedAfterAFailedPromotionIsCopiedAgain(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		sleep(5 * time.Second)
		b.hold()
		if _, err := b.try(promoteA); !strings.Contains(fmt.Sprint(err), "is not finished") {
			t.Fatalf("the promotion gives %v", err)
		}
		defer b.letNewRequestsPass()()
		b.deleteTopic("t")
		sleep(5 * time.Second)
		b.awaitSame(a, "t")
	})
}

func TestDisasterWarnsAlsoIfTheLastMirrorWasDeleted(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		b.setDisconnected(true)
		b.deleteTopic("t")
		b.expectWarningAfterLoss(a, "WARNING")
	})
}

// lateConn delays what it reads.
type lateConn struct {
	net.Conn

	isLate *atomic.Bool
}

func (c lateConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.isLate.Load() {
		sleep(200 * time.Millisecond)
	}
	return n, err
}

func TestSecondPromotionWaitsForTheLeaders(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start("a", 1).createTopic("t", 3)
		b := w.newCluster("b", 3)
		var hasLateMetadata [3]atomic.Bool
		for i, n := range b.nodes {
			n.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
				c, err := w.dialer(n.host)(ctx, network, address)
				if err == nil && strings.HasSuffix(address, ":9093") {
					c = lateConn{c, &hasLateMetadata[i]}
				}
				return c, err
			}
		}
		b.start().mirror("a").awaitNoLag("a")
		quorum, _, err := b.cl.DescribeMetadataQuorum(b.ctx())
		w.must(err)
		coordinator := b.leader(config.MirrorsTopic)
		late := slices.IndexFunc([]int{1, 2, 3}, func(id int) bool { return id != coordinator && id != int(quorum.LeaderID) })
		produce := func() error {
			return errors.Join(b.tryProduce("t", 0, "v"), b.tryProduce("t", 1, "v"), b.tryProduce("t", 2, "v"))
		}

		b.hold()
		first := b.client()
		go first.Mirror(b.ctx(), mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Apply: true})
		sleep(3 * time.Second)
		first.Close()
		sleep(3 * time.Second)
		hasLateMetadata[late].Store(true)
		b.release()
		sleep(10 * time.Millisecond)
		if err := produce(); !errors.Is(err, kerr.PolicyViolation) {
			t.Fatalf("no leader is late: %v", err)
		}
		b.do(mirrorstate.Promote, "a")
		w.must(produce())
	})
}

func TestLateHandOverLeavesTheOldSideRunning(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		_, err := b.try(reverseA)
		b.must(err)
		m, err := b.cl.BrokerMetadata(b.ctx())
		b.must(err)
		late := mirrorstate.Command{Action: mirrorstate.HandOver, Source: "b", Cluster: m.Cluster, Topics: []string{"t"}, Choice: mirrorstate.Choice{Topics: ".*", Groups: ".*"}}
		a.expectRefusal(late, "already follows")
		b.produce("t", "k=0")
		a.awaitSame(b, "t")
	})
}
