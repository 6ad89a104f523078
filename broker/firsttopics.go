package broker

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
)

// brokersWait is how long a starting node waits until the cluster has enough brokers for the
// replication factors of the topics in Config.Topics.
const brokersWait = 30 * time.Second

// createConfiguredTopics creates the topics in Config.Topics that do not exist. If one topic fails, the
// others are still created.
func (r *runningNode) createConfiguredTopics(ctx context.Context) {
	until := time.Now().Add(brokersWait)
	for _, topic := range r.cfg.Topics {
		if _, ok := r.control.image.Load().Topic(topic.Name); ok {
			continue
		}
		if err := r.createConfiguredTopic(ctx, topic, until); err != nil {
			r.log.Error("a topic of the configuration could not be created; correct it and restart, or use `moldau topics create`", slog.String("topic", topic.Name), slog.Any("err", err))
		} else {
			r.log.Info("topic created at the start", slog.String("topic", topic.Name))
		}
	}
}

// createConfiguredTopic creates a topic from Config.Topics. It retries while the cluster has too
// few brokers, because nodes can start in any order.
func (r *runningNode) createConfiguredTopic(ctx context.Context, topic Topic, until time.Time) error {
	for {
		err := createTopic(ctx, r.control, topic.toCreateTopicsEntry())
		if r.settings.isSingleNode() || !errors.Is(err, kerr.InvalidReplicationFactor) || time.Now().After(until) {
			return err
		}
		r.setHealthState(admin.Starting, "enough brokers for the topic "+topic.Name)
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}

// toCreateTopicsEntry converts t to an entry of a CreateTopics request.
func (t Topic) toCreateTopicsEntry() kmsg.CreateTopicsRequestTopic {
	rt := kmsg.NewCreateTopicsRequestTopic()
	rt.Topic, rt.NumPartitions, rt.ReplicationFactor = t.Name, -1, -1
	if t.Partitions > 0 {
		rt.NumPartitions = t.Partitions
	}
	if t.Replicas > 0 {
		rt.ReplicationFactor = t.Replicas
	}
	for _, name := range slices.Sorted(maps.Keys(t.Configs)) {
		c := kmsg.NewCreateTopicsRequestTopicConfig()
		value := t.Configs[name]
		c.Name, c.Value = name, &value
		rt.Configs = append(rt.Configs, c)
	}
	return rt
}
