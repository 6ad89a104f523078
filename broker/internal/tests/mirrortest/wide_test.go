package mirrortest

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// This file has the cases in which the coordinator has more to say than one request may have. Long names save partitions.

// smallRequests makes a broker refuse a request above 300,000 bytes.
const smallRequests = "queued.max.request.bytes=54000000"

var longName = strings.Repeat("n", 240)

func TestLogStartsOfManyPartitionsFollow(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		const partitions = 1100
		a := w.start("a", 1)
		a.createTopic(longName, partitions)
		var starts kadm.Offsets
		for i := range int32(partitions) {
			w.must(a.cl.Raw.ProduceSync(w.ctx(), newRecord(longName, i, "k=deleted"), newRecord(longName, i, "k=kept")).FirstErr())
			starts.AddOffset(longName, i, 1, -1)
		}
		b := w.start("b", 1, smallRequests).mirror("a")
		b.awaitNoLag("a")
		b.do(mirrorstate.Pause, "a")
		_, err := a.cl.DeleteRecords(w.ctx(), starts)
		w.must(err)
		b.do(mirrorstate.Resume, "a")
		w.await(func() error {
			for _, p := range b.status("a").Partitions {
				if p.Start != 1 {
					return fmt.Errorf("partition %d begins at %d", p.Index, p.Start)
				}
			}
			return nil
		})
	})
}

func TestMirrorIsCompactedBesideManyPartitions(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		const partitions = 1000
		a := w.start("a", 1)
		a.createTopic("t", 1, compacted)
		a.createTopic(longName, partitions, "cleanup.policy=compact")
		for i := range int32(partitions) {
			w.must(a.cl.Raw.ProduceSync(w.ctx(), newRecord(longName, i, "k=v")).FirstErr())
		}
		b := w.start("b", 1, smallRequests).mirror("a")
		a.produce("t", "k=old")
		b.awaitSame(a, "t")
		a.produce("t", "k=new")
		a.compactAway("t", time.Second)
		w.await(func() error {
			if got := b.readPartition("t", 0, uncommitted).String(); strings.Contains(got, "k=old") {
				return fmt.Errorf("the mirror has %s", got)
			}
			return nil
		})
	})
}

func TestManyTopicsWithLongNames(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		const limit = "queued.max.request.bytes=33000000" // That is the limit of a node with 128 MiB.
		a := w.start("a", 1, limit)
		for i := range 800 {
			a.createTopic(fmt.Sprint(longName, i), 1, "retention.ms=86400000 retention.bytes=1000000")
			a.produce(fmt.Sprint(longName, i), "k=v")
		}
		a.commit("g", longName+"0", 0)
		b := w.start("b", 1, limit).mirror("a")
		b.awaitNoLag("a")
		if n := len(b.status("a").Partitions); n != 800 {
			t.Errorf("%d topics are mirrored", n)
		}
		reply, err := b.try(reverseA)
		if w.must(err); strings.Contains(fmt.Sprint(reply.Notes), "not known") || strings.Contains(fmt.Sprint(reply.Notes), "WARNING") {
			t.Errorf("the promotion has the notes %q", reply.Notes)
		}
		a.awaitNoLag("b")
	})
}

func TestGroupWhoseOffsetsExceedARequest(t *testing.T) {
	inWorld(t, func(w *world) {
		const partitions = 100
		a := w.start("a", 1)
		a.createTopic("t", partitions)
		for i := range int32(partitions) {
			a.await(func() error {
				return a.tryCommit("g", "t", i, kadm.Offset{LeaderEpoch: -1, Metadata: strings.Repeat("m", 4000)})
			})
		}
		b := w.start("b", 1, smallRequests).mirror("a")
		b.awaitOffset("g", "t", 0)
		b.do(mirrorstate.Promote, "a")
	})
}

// The promotion asks the source about each pair of a group and a topic.
func TestPromotionWithManyGroupsAndTopics(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		a := w.start("a", 1, smallRequests)
		for i := range 130 {
			a.createTopic(fmt.Sprint("t", i), 1)
			a.commit(fmt.Sprint("g", i), fmt.Sprint("t", i), 0)
		}
		b := w.start("b", 1).mirror("a")
		b.awaitOffset("g0", "t0", 0)
		b.do(mirrorstate.Promote, "a")
	})
}

// Each answer has all partitions of the topic.
func TestComparisonAsksForTheLeadersOfATopicOnlyAFewTimes(t *testing.T) {
	inWorld(t, func(w *world) {
		const partitions = 200
		w.start("a", 1).createTopic("t", partitions)
		b := w.start("b", 1).mirror("a")
		b.awaitNoLag("a")
		var asked atomic.Int32
		w.rewire(func() {
			w.mu.breaks = func(request []byte) bool {
				if request[5] == byte(kmsg.Metadata) {
					asked.Add(1)
				}
				return false
			}
		})
		if b.expectVerified("a"); asked.Load() == 0 || asked.Load() > partitions/4 {
			t.Errorf("the source has got %d requests for metadata", asked.Load())
		}
	})
}
