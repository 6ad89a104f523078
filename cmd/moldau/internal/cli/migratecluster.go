package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/tieredimport"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/config"
)

// readCluster asks a running cluster for all that migration.Report.CheckCluster needs. It reports the brokers that
// are down. The user needs Describe and DescribeConfigs on the cluster and on all topics.
func readCluster(ctx context.Context, cl *client.Client, r *migration.Report) (migration.Cluster, error) {
	c := migration.Cluster{Brokers: map[int32]map[string]string{}, Dynamic: map[migration.Resource]map[string]string{}}
	m, err := cl.ReadMetadata(ctx, client.AnyBroker, nil)
	if err != nil {
		return c, err
	}
	if c.Features, err = cl.FinalizedFeatures(ctx); err != nil {
		return c, err
	}
	var topics []client.Resource
	down := map[int32]bool{}
	for _, t := range m.Topics {
		topics = append(topics, client.TopicResource(*t.Topic))
		c.TieredByApache = c.TieredByApache || *t.Topic == config.ApacheTieringTopic
		for _, p := range t.Partitions {
			if len(p.Replicas) == 1 {
				c.SingleReplica = append(c.SingleReplica, *t.Topic)
			}
			for _, id := range p.Replicas {
				down[id] = true
			}
		}
	}
	c.SingleReplica = slices.Compact(c.SingleReplica)
	for _, b := range m.Brokers {
		delete(down, b.NodeID)
		c.Brokers[b.NodeID] = map[string]string{}
		if err := readSettings(ctx, cl, b.NodeID, &c, client.BrokerResource(b.NodeID)); err != nil {
			return c, err
		}
	}
	for some := range slices.Chunk(topics, client.TopicsPerSettingsRequest) {
		if err := readSettings(ctx, cl, client.AnyBroker, &c, some...); err != nil {
			return c, err
		}
	}
	if c.TieredByApache && r.To.Kafka == 0 && len(down) == 0 && m.ClusterID != nil {
		c.ID = *m.ClusterID
		if c.Tiered, err = tieredimport.ReadPartitions(ctx, cl, m, func(topic string) bool {
			set := c.Dynamic[migration.Resource(client.TopicResource(topic))]
			return config.IsTiered(set) && config.IsCopyDisabled(set)
		}); err != nil {
			return c, err
		}
	}
	for _, id := range slices.Sorted(maps.Keys(down)) {
		r.Add(migration.Stops, migration.KindUnchecked, fmt.Sprint("broker ", id), "it has replicas and is down, so it cannot be checked", "start it, or remove it from the cluster")
	}
	return c, reportHiddenTopics(ctx, cl, r, slices.Collect(maps.Keys(c.Brokers)), topics)
}

// reportHiddenTopics finds topics that the metadata leaves out for this user. The disks list them all the same.
func reportHiddenTopics(ctx context.Context, cl *client.Client, r *migration.Report, brokers []int32, shown []client.Resource) error {
	disks, failures := cl.DescribeDisks(ctx, brokers, nil)
	for id, err := range failures {
		return fmt.Errorf("describing the disks of broker %d: %w", id, err)
	}
	hidden := map[client.Resource]bool{}
	for _, d := range disks {
		for p := range d.Replicas {
			hidden[client.TopicResource(p.Topic)] = true
		}
	}
	for _, topic := range shown {
		delete(hidden, topic)
	}
	for topic := range hidden {
		r.Add(migration.Stops, migration.KindUnchecked, topic.String(), "this user may not describe it, or it is being created or deleted", "check again as a user who may describe all topics")
	}
	return nil
}

// readSettings adds the settings that are set for some resources, as one broker knows them.
func readSettings(ctx context.Context, cl *client.Client, broker int32, c *migration.Cluster, resources ...client.Resource) error {
	found, err := cl.ReadSettingSources(ctx, broker, resources)
	for _, s := range found {
		value, owner := migration.Hidden, migration.Resource(s.Resource)
		if s.Value != nil {
			value = *s.Value
		}
		isBroker := s.Resource.Type == kmsg.ConfigResourceTypeBroker
		switch {
		case s.Source == kmsg.ConfigSourceStaticBrokerConfig && isBroker:
			c.Brokers[broker][s.Name] = value
			continue
		case s.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig && isBroker:
			owner.Name = ""
		case s.Source == kmsg.ConfigSourceDynamicBrokerConfig && isBroker, s.Source == kmsg.ConfigSourceDynamicTopicConfig:
		default:
			continue
		}
		if c.Dynamic[owner] == nil {
			c.Dynamic[owner] = map[string]string{}
		}
		c.Dynamic[owner][s.Name] = value
	}
	return err
}
