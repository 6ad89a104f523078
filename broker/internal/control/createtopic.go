package control

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// CreateTopic creates a topic and waits until this broker serves it. It is no error if the
// topic exists.
func (c *Controller) CreateTopic(ctx context.Context, t kmsg.CreateTopicsRequestTopic) error {
	return c.createTopic(ctx, t, c.Send)
}

// AutoCreate creates a topic that a Metadata request asks for. An internal topic, such as
// __consumer_offsets, gets its own settings.
func (c *Controller) AutoCreate(ctx context.Context, topic string, send api.ControllerSender) error {
	if c.images.deletions.contains(topic, time.Now()) {
		return kerr.UnknownTopicOrPartition
	}
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = topic, c.settings.Requests.Partitions, c.settings.Requests.Replicas
	for _, internal := range c.settings.InternalTopics() {
		if internal.Topic == topic {
			t = internal.CreateTopicsRequestTopic
		}
	}
	return c.createTopic(ctx, t, send)
}

func (c *Controller) createTopic(ctx context.Context, t kmsg.CreateTopicsRequestTopic, send api.ControllerSender) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 7
	req.Topics = []kmsg.CreateTopicsRequestTopic{t}
	resp, err := send(ctx, req)
	if err != nil {
		return err
	}
	rt := resp.(*kmsg.CreateTopicsResponse).Topics[0]
	err = kerr.ErrorForCode(rt.ErrorCode)
	if err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
		c.images.Await(ctx, func(im *controller.Image) bool {
			_, ok := im.Topic(t.Topic)
			return ok
		})
		return nil
	}
	if rt.ErrorMessage != nil {
		return fmt.Errorf("topic %s was not created: %w: %s", t.Topic, err, *rt.ErrorMessage)
	}
	return fmt.Errorf("topic %s was not created: %w", t.Topic, err)
}

// recreateDelay is how long auto-creation is blocked for a topic name after the topic was deleted.
//
// Without the delay, the Metadata requests of running clients would recreate the topic at once. A
// test that deletes a topic and creates it again with other settings would then fail. Apache Kafka
// has a similar delay, because its brokers still know a deleted topic for 20 to 100 ms. The clients
// sarama and franz-go retry after 250 ms, so the delay costs them one retry.
const recreateDelay = 200 * time.Millisecond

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
