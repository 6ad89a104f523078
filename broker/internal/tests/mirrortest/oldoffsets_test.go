package mirrortest

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// This file has the offsets that a source still stores, but that its own consumers would not use.

func TestOffsetOfAnEarlierTopicIsNotCopied(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.leaveOffsetOfADeletedTopic()
		a.createTopic("t", 1)
		a.produce("t", "k=a k=b k=c")
		b := w.start("b", 1).mirror("a")
		b.awaitSame(a, "t")
		b.do(mirrorstate.Promote, "a")
		if _, first := b.join("g", "t"); first != 0 {
			t.Errorf("the group begins at %d", first)
		}
	})
}

// The groups have read four records. A power cut takes two of them, and others get their offsets.
func TestOffsetBeyondItsEpochHoldsAPromotion(t *testing.T) {
	inWorld(t, func(w *world) {
		a, at := w.start("a", 1, "log.flush.interval.messages=1"), client.TopicPartition{Topic: "t"}
		a.createTopic("t", 1, "flush.messages=1000") // So only the coordinators sync.
		a.produce("t", "k=0 k=1")
		a.stop()
		a.start().produce("t", "k=2 k=3")
		m, err := a.cl.ReadMetadata(a.ctx(), client.AnyBroker, []string{"t"})
		w.must(err)
		a.await(func() error {
			return a.tryCommit("g", "t", 0, kadm.Offset{At: 4, LeaderEpoch: m.Topics[0].Partitions[0].LeaderEpoch})
		})
		w.must(a.cl.AlterShareOffsets(a.ctx(), "queue", map[client.TopicPartition]int64{at: 4}))
		a.cutPower()
		a.start().produce("t", "k=a k=b k=c")
		a.awaitRecords("t", 0, "0:k=0 1:k=1 2:k=a 3:k=b 4:k=c")
		a.awaitOffset("g", "t", 4)
		b := w.start("b", 1).mirror("a")
		b.awaitText("a", "g (t-0 from offset 2 on), queue (t-0 from offset 2 on)")
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a"}, "they would skip the records")
		b.commit("g", "t", 4) // As a consumer that waits.
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a"}, "g (t-0 from offset 2 on)")
		_, err = b.cl.DeleteGroup(b.ctx(), "g")
		w.must(err)
		a.commit("g", "t", 2)
		w.must(a.cl.AlterShareOffsets(a.ctx(), "queue", map[client.TopicPartition]int64{at: 4}))
		b.do(mirrorstate.Promote, "a")
		b.awaitOffset("g", "t", 2)
	})
}

// The mirror must be able to commit over an offset that it does not see.
func TestOffsetOfAnEarlierTopicHereGivesWay(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1)
		b.leaveOffsetOfADeletedTopic()
		a.createTopic("t", 1)
		a.produce("t", "k=a k=b k=c")
		a.commit("g", "t", 1)
		b.mirror("a").awaitOffset("g", "t", 1)
	})
}

// leaveOffsetOfADeletedTopic leaves the offset 2 of the group g in t.
func (c *cluster) leaveOffsetOfADeletedTopic() {
	c.createTopic("t", 1)
	c.produce("t", "k=0 k=1")
	c.commit("g", "t", 2)
	c.stop()
	c.start().deleteTopic("t")
	c.cutPower() // That takes the deletion of the offset.
	c.start()
}
