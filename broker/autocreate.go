package broker

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
)

// recreateDelay is how long a deleted topic is not created again by a Metadata
// request. Running clients of the topic ask for it at once, and a test that deletes a
// topic and creates it with other settings would find it there. Apache Kafka behaves
// alike, because its brokers know the old topic for 20 to 100 ms longer. sarama and
// franz-go ask again after 250 ms, so the delay costs them one retry.
const recreateDelay = 200 * time.Millisecond

// autoCreate creates a topic with the broker's defaults for a Metadata request. As in Kafka,
// the defaults of the controller count only for CreateTopics.
func (r *runningNode) autoCreate(ctx context.Context, topic string) error {
	if r.control.deletions.recent(topic, time.Now()) {
		return kerr.UnknownTopicOrPartition
	}
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = topic
	t.NumPartitions = int32(r.settings.values.Int("num.partitions"))
	t.ReplicationFactor = int16(r.settings.values.Int("default.replication.factor"))
	return createTopic(ctx, r.control, t)
}

// deletions remembers which topics were deleted during the last recreateDelay. Any
// goroutine may use it.
type deletions struct {
	mu struct {
		sync.Mutex

		at map[string]time.Time // By topic name.
	}
}

// add notes topics that were deleted now, and forgets older deletions.
func (d *deletions) add(topics []*controller.Topic, now time.Time) {
	if len(topics) == 0 {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.at == nil {
		d.mu.at = make(map[string]time.Time)
	}
	for name, at := range d.mu.at {
		if now.Sub(at) >= recreateDelay {
			delete(d.mu.at, name)
		}
	}
	for _, t := range topics {
		d.mu.at[t.Name] = now
	}
}

// recent reports whether a topic was deleted during the last recreateDelay.
func (d *deletions) recent(topic string, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	at, ok := d.mu.at[topic]
	return ok && now.Sub(at) < recreateDelay
}
