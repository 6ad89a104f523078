package testcluster

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// aging is one call of Age. The stored records do not change. Instead, their timestamps are moved in each response.
type aging struct {
	topic topicFilter
	ends  map[int32]int64 // By partition: the records below this offset are aged.
	by    time.Duration
}

// Age implements brokertest.Cluster.Age.
func (c *Cluster) Age(ctx context.Context, topic string, d time.Duration) error {
	if d < 0 || d > maxAge {
		return fmt.Errorf("cannot age records by %v; use a time between 0 and 10 years", d)
	}
	state, err := c.DescribeTopic(ctx, topic)
	if err != nil {
		return err
	}
	rule := c.On(kmsg.Fetch, kmsg.ShareFetch)
	a := &aging{topic: rule.Topic(topic).resolveTopicFilter(ctx), ends: map[int32]int64{}, by: d}
	for _, p := range state.Partitions {
		if p.EndOffset < 0 {
			return fmt.Errorf("cannot age the records of %s-%d, because it has no leader", topic, p.Partition)
		}
		a.ends[p.Partition] = p.EndOffset
	}
	rule.install(&Hook{aging: a, act: handlerAction(a.serve)})
	return nil
}

const maxAge = 10 * 365 * 24 * time.Hour

// serve is the Handler that ages the records in the responses to consumers.
func (a *aging) serve(ctx context.Context, r *Request) (kmsg.Response, error) {
	resp, err := r.Serve(ctx)
	switch resp := resp.(type) {
	case *kmsg.FetchResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				a.apply(t.Topic, t.TopicID, p.Partition, p.RecordBatches)
			}
		}
	case *kmsg.ShareFetchResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				a.apply("", t.TopicID, p.Partition, p.Records)
			}
		}
	}
	return resp, err
}

// apply ages the batches of one partition in place. A response has either the name or the id of the topic.
func (a *aging) apply(topic string, id [16]byte, partition int32, batches []byte) {
	if topic != a.topic.name && id != a.topic.id {
		return
	}
	for {
		b, rest, err := batch.ParseFirstBatch(batches)
		if err != nil || b.BaseOffset() >= a.ends[partition] {
			return
		}
		b.ShiftTimestamps(-a.by.Milliseconds())
		batches = rest
	}
}
