package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Loss says how many records of a topic a change deletes. Every preview of a deletion prints one.
type Loss struct {
	Topic string `json:"topic"`
	// Records counts offsets, so it is an upper bound: compaction and transactions leave offsets without a record, and
	// retention deletes only whole segments.
	Records int64 `json:"records"`
	// Uncounted is the number of partitions whose leader has not answered.
	Uncounted int    `json:"uncounted_partitions,omitempty"`
	Cause     string `json:"cause,omitempty"` // Of a change of settings.
}

// IsZero reports whether the change certainly deletes nothing.
func (l Loss) IsZero() bool { return l.Records == 0 && l.Uncounted == 0 }

// String returns words such as "up to 7 records, because retention.ms becomes 1h".
func (l Loss) String() string {
	text := "up to " + units.Count(l.Records, "record")
	if l.Uncounted > 0 {
		text += ", and an unknown number in " + units.Count(l.Uncounted, "unreachable partition")
	}
	if l.Cause != "" {
		text += ", because " + l.Cause
	}
	return text
}

// lookUpOffsets returns offsets by a timestamp of ListOffsets. Partitions without an answer are left out.
func (cl *Client) lookUpOffsets(ctx context.Context, partitions []TopicPartition, timestamp int64) map[TopicPartition]int64 {
	offsets := map[TopicPartition]int64{}
	if len(partitions) == 0 {
		return offsets
	}
	found, _ := cl.OffsetsForTimestamp(ctx, partitions, timestamp)
	for p, o := range found {
		if o.Err == nil {
			offsets[p] = o.At
		}
	}
	return offsets
}

// LossBefore returns, by topic, what deleting the records before some offsets deletes. The offset -1 is the end.
func (cl *Client) LossBefore(ctx context.Context, offsets map[TopicPartition]int64) map[string]Loss {
	partitions := slices.Collect(maps.Keys(offsets))
	starts, ends := cl.lookUpOffsets(ctx, partitions, Earliest), cl.lookUpOffsets(ctx, partitions, Latest)
	losses := map[string]Loss{}
	for p, before := range offsets {
		l := losses[p.Topic]
		start, hasStart := starts[p]
		if end, hasEnd := ends[p]; hasStart && hasEnd {
			l.Records += countBefore(before, start, end)
		} else {
			l.Uncounted++
		}
		l.Topic = p.Topic
		losses[p.Topic] = l
	}
	return losses
}

func countBefore(offset, start, end int64) int64 {
	if offset < 0 {
		offset = end
	}
	return max(min(offset, end)-start, 0)
}

// LossOfTopics returns, by topic, what deleting or emptying topics deletes. It leaves out topics that do not exist.
func (cl *Client) LossOfTopics(ctx context.Context, topics ...string) (map[string]Loss, error) {
	m, err := cl.ReadMetadata(ctx, AnyBroker, append([]string{}, topics...))
	if err != nil {
		return nil, err
	}
	ends := map[TopicPartition]int64{}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			ends[TopicPartition{*t.Topic, p.Partition}] = -1
		}
	}
	return cl.LossBefore(ctx, ends), nil
}

// NewSettingChanges converts the changes of kadm, for each of some resources.
func NewSettingChanges(changes []kadm.AlterConfig, resources ...Resource) SettingChanges {
	all := SettingChanges{}
	for _, r := range resources {
		for _, c := range changes {
			all.Add(r, c.Name, c.Value)
		}
	}
	return all
}

// LossOfSettings returns what changes of the settings of topics or brokers delete within the next minutes, sorted by
// topic. It leaves out the topics that lose nothing, and sends no request if no setting can delete records.
func (cl *Client) LossOfSettings(ctx context.Context, changes SettingChanges) ([]Loss, error) {
	topics, needsBrokers := changes.findAffectedTopics()
	if topics != nil && len(topics) == 0 {
		return nil, nil
	}
	return cl.countWorstDeletions(ctx, topics, needsBrokers, func(topic string, current map[string]Setting, hosts map[int32]config.LayeredSettings) []deletionRule {
		return findDeletionRules(topic, current, hosts, changes)
	})
}

// LossByAge is like LossOfSettings for the records whose timestamps are already beyond retention.ms, as those of a mirror can be.
func (cl *Client) LossByAge(ctx context.Context, topics []string) ([]Loss, error) {
	return cl.countWorstDeletions(ctx, append([]string{}, topics...), false, findAgeRules)
}

// A ruleFinder gets the settings of a topic, and those of the brokers with its replicas, as far as they could be read.
type ruleFinder func(topic string, current map[string]Setting, hosts map[int32]config.LayeredSettings) []deletionRule

// countWorstDeletions returns the largest loss of each topic. nil stands for all topics.
func (cl *Client) countWorstDeletions(ctx context.Context, topics []string, needsBrokers bool, find ruleFinder) (losses []Loss, _ error) {
	m, err := cl.ReadMetadata(ctx, AnyBroker, topics)
	if err != nil {
		return nil, err
	}
	var resources []Resource
	for _, t := range m.Topics {
		if len(t.Partitions) > 0 {
			resources = append(resources, TopicResource(*t.Topic))
		}
	}
	settings, err := cl.ReadSettings(ctx, AnyBroker, resources, deletingSettings...)
	if err != nil {
		return nil, fmt.Errorf("counting the records that the change deletes: %w", err)
	}
	var brokers map[int32]config.LayeredSettings
	if needsBrokers {
		brokers, _ = AskBrokers(LiveBrokers(m), func(id int32) (config.LayeredSettings, error) { return cl.readBrokerLayers(ctx, id) })
	}
	for _, t := range m.Topics {
		var partitions []TopicPartition
		hosts := map[int32]config.LayeredSettings{}
		for _, p := range t.Partitions {
			partitions = append(partitions, TopicPartition{*t.Topic, p.Partition})
			for _, id := range p.Replicas {
				if layers, ok := brokers[id]; ok {
					hosts[id] = layers
				}
			}
		}
		if len(partitions) == 0 {
			continue
		}
		var worst Loss
		for _, c := range find(*t.Topic, settings[TopicResource(*t.Topic)], hosts) {
			if l := cl.countDeleted(ctx, partitions, c); cmp.Or(cmp.Compare(l.Records, worst.Records), l.Uncounted-worst.Uncounted) > 0 {
				worst = l
			}
		}
		if !worst.IsZero() {
			losses = append(losses, worst)
		}
	}
	SortBy(losses, func(l Loss) string { return l.Topic })
	return losses, nil
}

func (cl *Client) readBrokerLayers(ctx context.Context, id int32) (config.LayeredSettings, error) {
	l := config.LayeredSettings{Broker: map[string]string{}, ClusterDefault: map[string]string{}, Static: map[string]string{}}
	bySource := map[config.ValueSource]map[string]string{config.SourceBroker: l.Broker, config.SourceClusterDefault: l.ClusterDefault, config.SourceStatic: l.Static}
	sources, err := cl.ReadSettingSources(ctx, id, []Resource{BrokerResource(id)})
	for _, s := range sources {
		if layer := bySource[config.ValueSource(s.Source)]; layer != nil && s.Value != nil {
			layer[s.Name] = *s.Value
		}
	}
	return l, err
}

// retentionCheckInterval is the default of log.retention.check.interval.ms. Records that expire before the next check count
// as deleted by a change.
const retentionCheckInterval = 5 * time.Minute

// countDeleted counts the records of one topic that a rule deletes.
func (cl *Client) countDeleted(ctx context.Context, partitions []TopicPartition, c deletionRule) Loss {
	before := map[TopicPartition]int64{}
	switch c.kind {
	case deletesByAge:
		if oldest := time.Now().Add(retentionCheckInterval).UnixMilli() - c.limit; oldest > 0 {
			before = cl.lookUpOffsets(ctx, partitions, oldest)
		} else {
			return Loss{}
		}
	case deletesRemote:
		before = cl.lookUpOffsets(ctx, partitions, earliestLocalOffset)
	case deletesBySize:
		before = cl.findPartitionsWithinSize(ctx, partitions, c)
	}
	for _, p := range partitions {
		if _, ok := before[p]; !ok {
			before[p] = -1
		}
	}
	l := cl.LossBefore(ctx, before)[partitions[0].Topic]
	l.Cause = c.cause
	return l
}

// findPartitionsWithinSize returns the offset 0 for each partition that certainly fits a size. Any record of another
// partition may go, because no request tells where its bytes are, and one record can hold most of them.
func (cl *Client) findPartitionsWithinSize(ctx context.Context, partitions []TopicPartition, c deletionRule) map[TopicPartition]int64 {
	var asked kadm.TopicsSet
	for _, p := range partitions {
		asked.Add(p.Topic, p.Partition)
	}
	dirs, _ := cl.DescribeAllLogDirs(ctx, asked) // The user may lack the right.
	sizes := map[TopicPartition]int64{}
	dirs.Each(func(d kadm.DescribedLogDir) {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			at := TopicPartition{p.Topic, p.Partition}
			sizes[at] = max(sizes[at], p.Size)
		})
	})
	var starts, localStarts map[TopicPartition]int64
	if c.isTiered { // A size is that of the records on the disk.
		starts, localStarts = cl.lookUpOffsets(ctx, partitions, Earliest), cl.lookUpOffsets(ctx, partitions, earliestLocalOffset)
	}
	offsets := map[TopicPartition]int64{}
	for p, size := range sizes {
		if local, ok := localStarts[p]; size <= c.limit && (!c.isTiered || ok && local == starts[p]) {
			offsets[p] = 0
		}
	}
	return offsets
}
