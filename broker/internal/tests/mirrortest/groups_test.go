package mirrortest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// join returns a member of a group when it has read a record.
func (c *cluster) join(group, topic string) (_ *client.Client, first int64) {
	c.t.Helper()
	member := c.client(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()))
	fetches := member.Raw.PollRecords(c.ctx(), 1)
	c.must(fetches.Err0())
	return member, fetches.Records()[0].Offset
}

func TestTrap4LeaderEpochOfTheSource(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1 k=2")
		a.await(func() error {
			return a.tryCommit("g", "t", 0, kadm.Offset{At: 2, LeaderEpoch: 7, Metadata: "stream time"})
		})
		b.awaitOffset("g", "t", 2)
		if got := b.offset("g", "t"); got.LeaderEpoch != -1 || got.Metadata != "stream time" {
			t.Errorf("got %+v", got)
		}
		if _, first := b.join("g", "t"); first != 2 {
			t.Errorf("the group goes on at %d", first)
		}
	})
}

func TestTrap5GroupWaitsForWhatItHasWritten(t *testing.T) {
	for name, holdOutput := range map[string]func(a, b *cluster){
		"the copy of its output lags": func(a, b *cluster) {
			b.do(mirrorstate.Pause, "a", "out")
			a.produce("out", "k=1")
		},
		"its transaction is open": func(a, _ *cluster) { a.begin("x", "out", "k=1") },
		"its output has no mirror yet": func(a, b *cluster) {
			b.hold()
			a.createTopic("new", 1)
			a.produce("new", "k=1")
			sleep(2 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				a.createTopic("out", 1)
				a.produce("t", "k=0 k=1")
				a.produce("out", "k=0")
				a.commit("g", "t", 1)
				b.awaitOffset("g", "t", 1)
				holdOutput(a, b)
				a.commit("g", "t", 2)
				a.must(a.tryDeleteRecords("t", 0, 2)) // As Kafka Streams does.
				sleep(30 * time.Second)
				if held := b.status("a").HeldBy; !strings.HasPrefix(held, "out-0: ") && !strings.HasPrefix(held, "new: ") {
					t.Errorf("the status names %q", held)
				}
				a.kill()
				b.letNewRequestsPass()
				b.promoteAfterLoss("a")
				b.expectOffsetStays("g", "t", 1)
				b.awaitRecords("t", committed, "1:k=1")
			})
		})
	}
}

func TestLooseTakesTheNewestOffsets(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("other", 1)
		a.produce("t", "k=0 k=1")
		b.awaitSame(a, "t", "other")
		b.do(mirrorstate.Pause, "a", "other")
		a.commit("g", "t", 2)
		promote := mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"t"}}
		b.expectRefusal(promote, "group offsets are waiting for other-0: paused")
		promote.Loose = true
		_, err := b.try(promote)
		b.must(err)
		b.expectOffsetStays("g", "t", 2)
	})
}

func TestTrap6GroupAheadOfTheCopy(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1")
		a.commit("g", "t", 3)
		b.expectOffsetStays("g", "t", 2)
		a.produce("t", "k=2 k=3")
		b.expectOffsetStays("g", "t", 3)
	})
}

func TestTrap7OffsetZeroAndEmptiedPartition(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.createTopic("emptied", 1)
		a.produce("emptied", "k=0 k=1")
		w.must(a.tryDeleteRecords("emptied", 0, 2))
		a.commit("g", "t", 0)
		a.commit("g", "emptied", 2)
		a.commit("behind", "emptied", 1)
		w.must(a.cl.AlterShareOffsets(w.ctx(), "queue", map[client.TopicPartition]int64{{Topic: "emptied"}: 2}))
		b := w.start("b", 3).mirror("a")
		b.awaitOffset("g", "t", 0)
		b.awaitOffset("g", "emptied", 2)
		b.awaitOffset("behind", "emptied", 1)
		w.await(func() error {
			if starts, err := b.cl.ShareStartOffsets(w.ctx(), "queue"); starts[client.TopicPartition{Topic: "emptied"}] != 2 {
				return fmt.Errorf("the share group has %v, %w", starts, err)
			}
			return nil
		})
	})
}

func TestTrap8ManyGroups(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.produce("t", "k=0")
		a.commit("g0", "t", 1)
		var groups []string
		var committing sync.WaitGroup
		for i := range 4000 {
			groups = append(groups, fmt.Sprint("g", i))
		}
		for some := range slices.Chunk(groups, 1000) {
			committing.Go(func() {
				for _, group := range some {
					_ = a.tryCommit(group, "t", 0, kadm.Offset{At: 1, LeaderEpoch: -1}) // The count below shows an error.
				}
			})
		}
		committing.Wait()
		b := w.start("b", 1, "internal.moldau.mirror.interval.ms=5000").mirror("a")
		w.await(func() error {
			if b.status("a").LastRound.IsZero() {
				return fmt.Errorf("no round has ended: %+v", b.status("a"))
			}
			return nil
		})
		copied := 0
		for _, g := range b.cl.FetchManyOffsets(w.ctx(), groups...) {
			if o, _ := g.Fetched.Lookup("t", 0); o.At == 1 {
				copied++
			}
		}
		if copied != len(groups) {
			t.Errorf("%d groups are copied", copied)
		}
	})
}

func TestTrap9GroupHasMoved(t *testing.T) {
	withMirror(t, 3, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1 k=2 k=3 k=4 k=5")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)

		// Its last commits at the source are still on their way when it begins here.
		end := a.begin("x", "t", "k=6")
		for offset := int64(2); offset <= 3; offset++ {
			a.commit("g", "t", offset)
			sleep(2 * time.Second)
		}
		member, _ := b.join("g", "t")
		b.must(member.Raw.CommitRecords(b.ctx(), &kgo.Record{Topic: "t", Offset: 4, LeaderEpoch: -1}))
		member.Close()
		end(true)
		sleep(time.Minute)
		b.expectOffsetStays("g", "t", 5)
		b.kill()
		b.start().expectOffsetStays("g", "t", 5)
		if moved := b.status("a").MovedGroups; !slices.Equal(moved, []string{"g"}) {
			t.Errorf("the status has the moved groups %v", moved)
		}
	})
}

func TestLateCommitOfAnOldCoordinator(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1 k=2")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		b.hold()
		a.commit("g", "t", 2)
		sleep(30 * time.Second)
		release := b.letNewRequestsPass()
		b.awaitOffset("g", "t", 2)
		b.do(mirrorstate.Promote, "a")
		b.commit("g", "t", 3)
		release()
		b.expectOffsetStays("g", "t", 3)
	})
}

func TestPowerCutTakesCopiedOffsets(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1 k=2")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		b.stop()
		b.start()
		for offset := int64(2); offset <= 3; offset++ {
			a.commit("g", "t", offset)
			b.awaitOffset("g", "t", offset)
		}
		a.setDisconnected(true)
		b.cutPower()
		if got := b.start().offset("g", "t").At; got != 1 {
			t.Fatalf("the power cut has left the offset %d", got)
		}
		a.setDisconnected(false)
		b.awaitOffset("g", "t", 3)
	})
}

func TestTrialDoesNotEndTheHoldOnTheLogStart(t *testing.T) {
	for _, tried := range []int64{1, 3} {
		inWorld(t, func(w *world) {
			a := w.start("a", 1)
			a.createTopic("in", 1)
			a.createTopic("out", 1)
			a.produce("in", "k=0 k=1 k=2 k=3")
			a.commit("g", "in", 1)
			b := w.start("b", 1).mirror("a")
			b.awaitOffset("g", "in", 1)
			b.commit("g", "in", tried)
			sleep(20 * time.Second)
			b.do(mirrorstate.Pause, "a", "out")
			a.produce("out", "k=1 k=2 k=3")
			a.commit("g", "in", 4)
			w.must(a.tryDeleteRecords("in", 0, 4))
			sleep(30 * time.Second)
			b.commit("g", "in", tried)
			sleep(30 * time.Second)
			if p := b.awaitReason("a", "in", "", ""); p.Start > 1 {
				t.Errorf("after a trial up to %d, the input begins at %d, and its results are not here", tried, p.Start)
			}
			b.do(mirrorstate.Resume, "a", "out")
			b.awaitSame(a, "in", "out")
		})
	}
}

func TestTrialIsDisputedInThePartitionThatTheSourceHasNotRead(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("two", 2)
		for p := range int32(2) {
			a.must(errors.Join(a.tryProduce("two", p, "x"), a.tryProduce("two", p, "y"), a.tryCommit("g", "two", p, kadm.Offset{At: 1, LeaderEpoch: -1})))
		}
		b.awaitOffset("g", "two", 1)
		member, _ := b.join("g", "two")
		for range 2 {
			b.must(member.Raw.CommitRecords(b.ctx(), &kgo.Record{Topic: "two", Offset: 1, LeaderEpoch: -1}, &kgo.Record{Topic: "two", Partition: 1, Offset: 1, LeaderEpoch: -1}))
			sleep(20 * time.Second)
			a.commit("g", "two", 2)
			sleep(20 * time.Second)
		}
		b.expectRefusal(promoteA, disputed)
	})
}

func TestGroupWhoseOffsetsExceedABatch(t *testing.T) {
	inWorld(t, func(w *world) {
		const partitions, small = 12, "message.max.bytes=20000"
		a := w.start("a", 1, small)
		a.createTopic("t", partitions)
		for i := range int32(partitions) {
			a.await(func() error {
				return a.tryCommit("g", "t", i, kadm.Offset{LeaderEpoch: -1, Metadata: strings.Repeat("m", 4000)})
			})
		}
		b := w.start("b", 1, small).mirror("a")
		b.awaitOffset("g", "t", 0)
		b.do(mirrorstate.Promote, "a")
	})
}
