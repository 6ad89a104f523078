package broker

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// recreateDelay is how long auto-creation is blocked for a topic name after the topic was deleted.
//
// Without the delay, the Metadata requests of running clients would recreate the topic at once. A
// test that deletes a topic and creates it again with other settings would then fail. Apache Kafka
// has a similar delay, because its brokers still know a deleted topic for 20 to 100 ms. The clients
// sarama and franz-go retry after 250 ms, so the delay costs them one retry.
const recreateDelay = 200 * time.Millisecond

// autoCreateTopic creates a topic that a Metadata request asks for. As in Kafka, it uses
// num.partitions and default.replication.factor of this broker if they are set, and otherwise those
// of the controller. An internal topic, such as __consumer_offsets, gets its own settings instead.
func (r *runningNode) autoCreateTopic(ctx context.Context, topic string, send api.ControllerSender) error {
	if r.control.deletions.contains(topic, time.Now()) {
		return kerr.UnknownTopicOrPartition
	}
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = topic
	t.NumPartitions, t.ReplicationFactor = -1, -1 // The controller chooses.
	if r.settings.static["num.partitions"] != "" {
		t.NumPartitions = int32(r.settings.values.Int("num.partitions"))
	}
	if r.settings.static["default.replication.factor"] != "" {
		t.ReplicationFactor = int16(r.settings.values.Int("default.replication.factor"))
	}
	for _, c := range []*shardedCoordinator{r.groups.shardedCoordinator, r.txns.shardedCoordinator, r.shareCoordinator.shardedCoordinator} {
		if c.topic.Topic == topic {
			t = c.internalTopicSpec()
		}
	}
	return createTopicUsingSender(ctx, r.control, t, send)
}

// recentTopicDeletions remembers each deleted topic for the duration recreateDelay. It is safe for
// concurrent use.
type recentTopicDeletions struct {
	mu struct {
		sync.Mutex

		at map[string]time.Time // By topic name.
	}
}

// add records the deletion time of the topics and drops expired entries.
func (d *recentTopicDeletions) add(topics []*controller.Topic, now time.Time) {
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

// contains reports whether a topic was deleted less than recreateDelay ago.
func (d *recentTopicDeletions) contains(topic string, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	at, ok := d.mu.at[topic]
	return ok && now.Sub(at) < recreateDelay
}
