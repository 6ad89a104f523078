package mirrortest

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file is about the acknowledgements that a share group has behind its start offset. No offset shows them.

// withQueue has the records 0 to 3 in t, and a share group that begins at 1 on both sides.
func withQueue(t *testing.T, play func(a, b *cluster)) {
	withMirror(t, 1, "", func(a, b *cluster) {
		at := client.TopicPartition{Topic: "t"}
		a.produce("t", "k=0 k=1 k=2 k=3")
		a.must(a.cl.AlterShareOffsets(a.ctx(), "queue", map[client.TopicPartition]int64{at: 1}))
		b.await(func() error {
			if starts, err := b.cl.ShareStartOffsets(b.ctx(), "queue"); starts[at] != 1 {
				return fmt.Errorf("the share group has %v: %w", starts, err)
			}
			return nil
		})
		play(a, b)
	})
}

// workOnQueue lets a new member take the records, and accept all but the one at the start. It stays in the group.
func (c *cluster) workOnQueue() (member *client.Client, offsets string) {
	c.t.Helper()
	member = c.client(kgo.ShareGroup("queue"), kgo.ConsumeTopics("t"))
	ctx, cancel := context.WithTimeout(c.ctx(), time.Minute)
	defer cancel()
	fetches := member.Raw.PollFetches(ctx)
	c.must(fetches.Err0())
	for _, r := range fetches.Records() {
		if offsets += fmt.Sprint(r.Offset); r.Offset == 1 {
			r.Ack(kgo.AckRelease)
		} else {
			r.Ack(kgo.AckAccept)
		}
	}
	member.Raw.PauseFetchTopics("t")
	c.must(member.Raw.FlushAcks(ctx))
	return member, offsets
}

func TestPromotionDropsTheAcknowledgementsOfATrial(t *testing.T) {
	for name, promote := range map[string]func(a, b *cluster){
		"as planned":       func(_, b *cluster) { b.do(mirrorstate.Promote, "a") },
		"after a disaster": func(a, b *cluster) { a.kill(); b.promoteAfterLoss("a") },
	} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, func(a, b *cluster) {
				trial, _ := b.workOnQueue()
				trial.Close()
				promote(a, b)
				if _, got := b.workOnQueue(); got != "123" {
					t.Errorf("the group gets the offsets %s", got)
				}
			})
		})
	}
}

// The member may have acknowledged other records at these offsets, as on the way back after a disaster.
func TestShareGroupWhoseStartCannotBeSetHoldsAPromotion(t *testing.T) {
	withQueue(t, func(a, b *cluster) {
		b.workOnQueue()
		b.stop()
		b.start()
		sleep(20 * time.Second)
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a"}, "have members in this cluster")
		a.kill()
		if notes := fmt.Sprint(b.promoteAfterLoss("a").Notes); !strings.Contains(notes, "the groups queue have members here") {
			t.Errorf("the notes are %s", notes)
		}
	})
}

func TestDeadLettersWaitForThePromotionOfTheirTopic(t *testing.T) {
	withQueue(t, func(a, b *cluster) {
		a.createTopic("dlq.t", 1, "errors.deadletterqueue.group.enable=true")
		b.awaitSame(a, "dlq.t")
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "queue",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "errors.deadletterqueue.topic.name", Value: new("dlq.t")}},
		}}
		resp, err := req.RequestWith(b.ctx(), b.cl.Raw)
		b.must(err)
		b.must(client.ErrorFromCode(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage))
		b.do(mirrorstate.Promote, "a", "t")
		member := b.client(kgo.ShareGroup("queue"), kgo.ConsumeTopics("t")).Raw
		member.PollFetches(b.ctx()).EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckReject) })
		b.must(member.FlushAcks(b.ctx()))
		sleep(10 * time.Second)
		b.do(mirrorstate.Promote, "a")
		sleep(10 * time.Second)
		if letters := b.readPartition("dlq.t", 0, committed).end; letters != 3 {
			b.t.Errorf("there are %d dead letters, want 3", letters)
		}
	})
}

func TestShareGroupGetsNoOffsetsOfAFiller(t *testing.T) {
	inWorld(t, func(w *world) {
		const gap = 2500
		w.startOldSource().change("t", func(t *oldTopic) {
			t.compacted, t.batches, t.last, t.hw, t.end = true, nil, []int64{gap}, gap+1, gap+1
			t.batches = append(t.batches, newTextBatch(gap, "k=1"))
		})
		b := w.start("b", 1).mirror("a")
		b.awaitNoLag("a")
		w.must(b.cl.AlterShareOffsets(w.ctx(), "queue", map[client.TopicPartition]int64{{Topic: "t"}: 0}))
		leader, id, err := b.leaderOf("t", 0)
		w.must(err)
		req := kmsg.NewPtrShareFetchRequest()
		req.GroupID, req.MemberID, req.MaxWaitMillis, req.MinBytes, req.MaxRecords, req.BatchSize = new("queue"), new("m"), 5000, 1, 100, 100
		req.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: id, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}}
		resp, err := client.SendToBroker[*kmsg.ShareFetchResponse](w.ctx(), b.cl, leader, req)
		w.must(err)
		if got := resp.Topics[0].Partitions[0].AcquiredRecords; len(got) != 1 || got[0].FirstOffset != gap {
			t.Errorf("the member gets %+v", got)
		}
	})
}

// Only the sum of its chunk covers the offset of a batch, and a share group never returns to a gap.
func TestShareGroupSkipsOnlyTheBatchThatIsNamedAsLost(t *testing.T) {
	const gapEnd, end = 10, 30
	size := len(newTextBatch(0, "k=1"))
	offsets := []int64{0}
	for offset := int64(gapEnd); offset < end; offset++ {
		offsets = append(offsets, offset)
	}
	for corrupt, at := range map[int64]struct {
		position   int
		lastOffset int64
	}{0: {0, 0}, 1: {size, gapEnd - 1}, gapEnd: {size + batch.HeaderLen, gapEnd}} { // 1 is a filler.
		want := slices.DeleteFunc(slices.Clone(offsets), func(offset int64) bool { return offset == corrupt })
		for bit := range 5 {
			inWorld(t, func(w *world) {
				w.startOldSource().change("t", func(t *oldTopic) {
					t.compacted, t.batches, t.last, t.hw, t.end = true, nil, offsets, end, end
					for _, offset := range offsets {
						t.batches = append(t.batches, newTextBatch(offset, "k=1"))
					}
				})
				b := w.start("b", 1).mirror("a")
				b.awaitNoLag("a")
				b.harmAt(func([]byte) int { return at.position + 7 }, string([]byte{byte(corrupt) ^ 1<<bit}))
				w.must(b.cl.AlterShareOffsets(w.ctx(), "queue", map[client.TopicPartition]int64{{Topic: "t"}: 0}))
				member := b.client(kgo.ShareGroup("queue"), kgo.ConsumeTopics("t"))
				ctx, cancel := context.WithTimeout(w.ctx(), time.Minute)
				defer cancel()
				var got []int64
				for ctx.Err() == nil && !slices.Contains(got, end-1) {
					member.Raw.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, r.Offset) })
				}
				if !slices.Equal(got, want) {
					t.Errorf("bit %d of offset %d: the group gets %v, want %v", bit, corrupt, got, want)
				}
				if !regexp.MustCompile(fmt.Sprintf(`records lost.*first_offset=%d last_offset=%d\b`, corrupt, at.lastOffset)).MatchString(w.logged()) {
					t.Errorf("bit %d of offset %d: the log does not name the loss", bit, corrupt)
				}
			})
		}
	}
}
