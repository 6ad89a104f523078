package mirrortest

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// These tests are about what the source does not tell. That must never pass for "all is well".

func TestPromotionNeedsEachAnswerOfTheSource(t *testing.T) {
	minusTwo := func(size int) []byte { return append(bytes.Repeat([]byte{0xff}, size-1), 0xfe) }
	for want, breaks := range map[string]func(kind kmsg.Key, request []byte) bool{
		"did not report where t-0 begins": func(kind kmsg.Key, p []byte) bool { return kind == kmsg.ListOffsets && bytes.Contains(p, minusTwo(8)) },
		"where the log of t-0 ends": func(kind kmsg.Key, p []byte) bool {
			return kind == kmsg.ListOffsets && bytes.Contains(p, minusTwo(4)) && !bytes.Contains(p, minusTwo(8))
		},
		"the settings of t could not be copied": func(kind kmsg.Key, p []byte) bool {
			return kind == kmsg.DescribeConfigs && bytes.Contains(p, []byte("retention.ms"))
		},
	} {
		t.Run(want, func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				a.produce("t", "k=0")
				b.awaitSame(a, "t")
				sleep(5 * time.Second)
				var broken atomic.Int32
				a.rewire(func() {
					a.mu.breaks = func(p []byte) bool { return breaks(kmsg.Key(p[5]), p) && broken.Add(1) > 0 }
				})
				if b.expectRefusal(promoteA, want); broken.Load() == 0 {
					t.Error("no request was broken")
				}
				a.rewire(func() { a.mu.breaks = nil })
				b.do(mirrorstate.Promote, "a")
			})
		})
	}
}

func TestPromotionSeesRecordsAboveTheHighWatermark(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		a.addRecords("t", 0, "0")
		b := w.start("b", 1)
		b.choose("a", mirrorstate.Choice{Topics: ".*"})
		b.awaitRecords("t", committed, "0:k0=0")
		a.change("t", func(t *oldTopic) { t.end = 5 })
		b.expectRefusal(promoteA, "t-0 has records from offset 1 on")
	})
}

// sendOffset adds an offset of the group g in t-0 to a new transaction.
func (c *cluster) sendOffset(offset int64) (commit func()) {
	job := c.client(kgo.TransactionalID("job"), kgo.TransactionTimeout(10*time.Minute))
	id, epoch, err := job.Raw.ProducerID(c.ctx())
	c.must(err)
	_, topicID, err := c.leaderOf("t", 0)
	c.must(err)
	c.await(func() error {
		resp, err := (&kmsg.TxnOffsetCommitRequest{TransactionalID: "job", Group: "g", Generation: -1, ProducerID: id, ProducerEpoch: epoch, Topics: []kmsg.TxnOffsetCommitRequestTopic{
			{Topic: "t", TopicID: topicID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}},
		}}).RequestWith(c.ctx(), job.Raw)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	return func() {
		_, err := (&kmsg.EndTxnRequest{TransactionalID: "job", ProducerID: id, ProducerEpoch: epoch, Commit: true}).RequestWith(c.ctx(), job.Raw)
		c.must(err)
		sleep(time.Second)
	}
}

// Of two commits the later record wins, also if the earlier one gets its marker afterwards.
func TestCopyDoesNotOvertakeAnOffsetInATransaction(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1 k=2")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		commit := b.sendOffset(3)
		b.stop()
		b.start()
		sleep(10 * time.Second) // The new coordinator commits its copies again.
		commit()
		b.expectOffsetStays("g", "t", 3)
	})
}

func TestNamedTopicThatWasPromotedTooEarlyStopsAPromotion(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("u", 1)
		b.awaitSame(a, "u")
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"t"}, SourceIsLost: true})
		b.must(err)
		a.produce("t", "k=0")
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"t", "u"}}, "t were promoted earlier")
		b.do(mirrorstate.Promote, "a", "u")
	})
}

// The output of a pipeline is promoted first, and the pipeline goes on at the source.
func TestGroupDoesNotMoveAheadOfAnEarlierPromotion(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("out", 1)
		b.awaitSame(a, "out")
		b.do(mirrorstate.Promote, "a", "out")
		a.produce("t", "k=0")
		a.produce("out", "k=0")
		a.commit("g", "t", 1)
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"t"}}, "ahead of what it has written")
	})
}

// The answer for all offsets of a group lacks a partition whose first offset waits for its marker.
func TestPromotionSeesAFirstOffsetInATransaction(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		commit := a.sendOffset(1)
		b.expectRefusal(promoteA, "UNSTABLE_OFFSET_COMMIT")
		commit()
		if b.do(mirrorstate.Promote, "a"); b.offset("g", "t").At != 1 {
			t.Error("the promotion has left the offset out")
		}
	})
}

// Each broker fills in its own defaults, also for a topic of which it has no replica.
func TestSettingsComeFromTheLeaders(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.newCluster("a", 3)
		a.nodes[0].Settings["log.retention.ms"], a.nodes[1].Settings["log.retention.ms"], a.nodes[2].Settings["log.retention.ms"] = "7000000", "8000000", "9000000"
		a.start()
		leaders := map[string][]int32{"one": {1}, "two": {1, 2}, "three": {3, 1}}
		for topic, ids := range leaders {
			asked := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: -1, ReplicationFactor: -1}
			for i, id := range ids {
				asked.ReplicaAssignment = append(asked.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: []int32{id}})
			}
			_, err := client.SendRequest[*kmsg.CreateTopicsResponse](w.ctx(), a.cl, &kmsg.CreateTopicsRequest{TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{asked}})
			w.must(err)
		}
		b := w.start("b", 1).mirror("a")
		b.awaitNoLag("a")
		b.do(mirrorstate.Promote, "a")
		for topic, want := range map[string]string{"one": "7000000", "two": "8000000", "three": "9000000"} {
			if got := b.setting(topic, "retention.ms"); got != want {
				t.Errorf("%s has the retention %s, want %s", topic, got, want)
			}
		}
	})
}

func TestPausedSourceTakesALongerRetention(t *testing.T) {
	withMirror(t, 1, "retention.ms=3600000", func(a, b *cluster) {
		b.do(mirrorstate.Pause, "a")
		a.must(a.alter("t", "retention.ms=-1"))
		if sleep(2 * time.Minute); b.setting("t", "retention.ms") != "-1" {
			t.Error("a promotion would delete records that the source keeps")
		}
	})
}

// withHiddenSettings has a source whose topic t has the same key three times. The mirror's login may only read it.
func withHiddenSettings(t *testing.T, play func(a, b *cluster)) {
	inWorld(t, func(w *world) {
		a := w.startSecured("a")
		a.createTopic("t", 1, "retention.ms=-1")
		a.produce("t", "k=0 k=1 k=2")
		w.must(a.cl.AddACLs(w.ctx(), []client.ACL{acl("reader", mayRead, onTopic, "t")}))
		play(a, w.start("b", 1))
	})
}

func TestConvertedTopicWithHiddenSettingsKeepsAll(t *testing.T) {
	withHiddenSettings(t, func(a, b *cluster) {
		b.createTopic("t", 1, compacted, "retention.ms=1000")
		b.convert("a")
		b.awaitSame(a, "t")
		sleep(20 * time.Second) // The end of compaction needs a later comparison.
		b.expectVerified("a")
		if b.do(mirrorstate.Promote, "a"); b.setting("t", "retention.ms") != "-1" || b.setting("t", "cleanup.policy") != "delete" {
			t.Error("the promoted topic has its old settings")
		}
	})
}

func TestHiddenSettingsExcuseNoMissingRecord(t *testing.T) {
	withHiddenSettings(t, func(a, b *cluster) {
		a.produce("t", "other=3")
		b.mirror("a").awaitSame(a, "t")
		b.promoteAfterLoss("a")
		b.must(b.alter("t", compacted))
		b.compactAway("t", time.Second)
		if left := b.readPartition("t", 0, committed); strings.Contains(left.String(), "k=0") {
			t.Fatalf("nothing was compacted: %v", left)
		}
		b.convert("a")
		if found := fmt.Sprint(b.verify("a")); !strings.Contains(found, "the mirror lacks records") {
			t.Errorf("verify finds %s", found)
		}
	})
}

func TestNewTopicAtTheOldSideIsNamed(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.do(mirrorstate.Promote, "a")
		a.createTopic("today", 1)
		b.awaitText("a", "the topics today, which were never copied")
	})
	withMirror(t, 1, "", func(a, b *cluster) {
		_, err := b.try(reverseA)
		b.must(err)
		a.createTopic("today", 1)
		a.awaitText("b", "today still accept writes here")
	})
}

func TestDisasterNamesHiddenSettings(t *testing.T) {
	withHiddenSettings(t, func(a, b *cluster) {
		b.mirror("a").awaitSame(a, "t")
		sleep(20 * time.Second)
		a.kill()
		if notes := fmt.Sprint(b.promoteAfterLoss("a").Notes); !strings.Contains(notes, "t lack settings of the source") {
			t.Errorf("the notes are %s", notes)
		}
	})
}
