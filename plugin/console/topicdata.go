package console

import (
	"cmp"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// topic is the metadata of a topic. Its partitions are sorted.
type topic struct {
	name       string
	id         kafkaid.ID
	isInternal bool
	partitions []kmsg.MetadataResponseTopicPartition
	err        error
	brokers    brokerStates
}

// loadTopics returns the metadata of the named topics. Without names, it returns all topics that the
// user may describe. It bypasses the client's metadata cache. It sends the request to the node that
// serves the console, because that node is certainly running.
func (v *userRequest) loadTopics(names ...string) ([]topic, error) {
	req := kmsg.NewPtrMetadataRequest()
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(v.ctx, v.kafka.Raw.SeedBrokers()[0])
	if err != nil {
		return nil, err
	}
	topics := make([]topic, len(resp.Topics))
	for i, t := range resp.Topics {
		slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return int(a.Partition - b.Partition) })
		topics[i] = topic{*t.Topic, t.TopicID, t.IsInternal || v.holdsSchemas(*t.Topic), t.Partitions, kerr.ErrorForCode(t.ErrorCode), v.brokers}
	}
	return topics, nil
}

// loadTopic returns the metadata of the topic that the request's URL path names, or else its parameter "topic".
func (v *userRequest) loadTopic() (topic, error) {
	return v.loadNamedTopic(cmp.Or(v.request.PathValue("topic"), v.formValue("topic")))
}

func (v *userRequest) loadNamedTopic(name string) (topic, error) {
	topics, err := v.loadTopics(name)
	if err != nil {
		return topic{}, err
	}
	if errors.Is(topics[0].err, kerr.UnknownTopicOrPartition) && len(v.brokers.silent) > 0 {
		// It may be this node that is cut off from the others.
		return topic{}, newHTTPError(http.StatusNotFound, "This node knows no topic %q. Its metadata may be out of date.", name)
	}
	return topics[0], topics[0].err
}

func (t topic) isOnline(p kmsg.MetadataResponseTopicPartition) bool {
	return p.Leader >= 0 && !t.brokers.isSilent(p.Leader)
}

func (t topic) topicPartition(number int32) client.TopicPartition {
	return client.TopicPartition{Topic: t.name, Partition: number}
}

// onlinePartitions returns the partitions that have a leader that answers.
func onlinePartitions(topics ...topic) (online []client.TopicPartition) {
	for _, t := range topics {
		for _, p := range t.partitions {
			if t.isOnline(p) {
				online = append(online, t.topicPartition(p.Partition))
			}
		}
	}
	return online
}

// int64ByPartition maps partitions to numbers such as offsets, record counts or sizes. A partition
// has no entry if its value is unknown.
type int64ByPartition map[client.TopicPartition]int64

func (values int64ByPartition) getOrNil(p client.TopicPartition) *int64 {
	if n, ok := values[p]; ok {
		return &n
	}
	return nil
}

// sum adds up the values of all partitions of t. It returns nil if any partition has no value.
func (values int64ByPartition) sum(t topic) *int64 {
	var total int64
	for _, p := range t.partitions {
		n, ok := values[t.topicPartition(p.Partition)]
		if !ok {
			return nil
		}
		total += n
	}
	return &total
}

// subtractFromEndOffsets returns ends[p] minus values[p] for each partition p that is in both maps. A
// count is never negative. If values[p] is -1, which stands for the end of the partition, the count
// is 0.
func (values int64ByPartition) subtractFromEndOffsets(ends int64ByPartition) int64ByPartition {
	counts := make(int64ByPartition, len(values))
	for p, start := range values {
		if end, ok := ends[p]; ok && start >= 0 {
			counts[p] = max(end-start, 0)
		} else if ok {
			counts[p] = 0
		}
	}
	return counts
}

// loadOffsetsAtTimestamp returns each partition's offset at a timestamp, which may also be client.Earliest or
// client.Latest. If the request fails, the page shows a warning.
func (v *userRequest) loadOffsetsAtTimestamp(partitions []client.TopicPartition, timestampMs int64) int64ByPartition {
	offsets := make(int64ByPartition, len(partitions))
	if len(partitions) == 0 || v.offsetsFailed {
		return offsets
	}
	found, err := v.kafka.OffsetsForTimestamp(v.ctx, partitions, timestampMs)
	for p, result := range found {
		if result.Err == nil {
			offsets[p] = result.At
		} else if errors.Is(result.Err, kerr.LeaderNotAvailable) {
			err = result.Err
		}
	}
	v.warnIfLoadFailed("Offsets", err)
	v.offsetsFailed = err != nil
	return offsets
}

// loadPartitionSizes returns the size in bytes of each partition's leader replica. The user needs permission
// to describe the cluster.
func (v *userRequest) loadPartitionSizes(topics ...topic) int64ByPartition {
	byLeader := map[int32][]client.TopicPartition{}
	for _, t := range topics {
		for _, p := range t.partitions {
			if t.isOnline(p) {
				byLeader[p.Leader] = append(byLeader[p.Leader], t.topicPartition(p.Partition))
			}
		}
	}
	sizes := make(int64ByPartition, len(topics))
	for leader, partitions := range byLeader {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		for name, numbers := range client.GroupByTopic(partitions) {
			req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: name, Partitions: numbers})
		}
		resp, err := req.RequestWith(v.ctx, v.kafka.Raw.Broker(int(leader)))
		if err != nil {
			v.warnIfLoadFailed("Sizes", err)
			continue
		}
		for _, dir := range resp.Dirs {
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					sizes[client.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Size
				}
			}
		}
	}
	return sizes
}

// maxTimeLookups limits how many offsets a page looks up by timestamp to compute record rates. Each
// lookup reads a batch.
const maxTimeLookups = 500

// loadRecordRateHistory returns a topic's rate in records per second over the recent past. It divides
// the time from now-window to now into equal periods, and returns one rate per period, oldest first.
//
// It computes the rates by looking up offsets by timestamp. So it needs no stored metrics, but the
// result is only as accurate as the records' timestamps.
func (v *userRequest) loadRecordRateHistory(t topic, ends int64ByPartition, window time.Duration) []float64 {
	const maxPeriods = 30
	rates := make([]float64, min(maxPeriods, maxTimeLookups/len(t.partitions)))
	if len(rates) < 2 || ends.sum(t) == nil {
		return nil
	}
	start, period := time.Now().Add(-window), window/time.Duration(len(rates))
	found := map[client.TopicPartition]client.OffsetLookupResult{}
	recordsSince := make([]int64, len(rates)+1)
	for i := range rates {
		atMs := start.Add(time.Duration(i) * period).UnixMilli()
		// Query a partition again only if necessary. The lookup for the previous timestamp is still valid
		// if it found no record, or a record at or after atMs.
		outdated := slices.DeleteFunc(onlinePartitions(t), func(p client.TopicPartition) bool { return found[p].At < 0 || found[p].TimestampMs >= atMs })
		if len(outdated) > 0 {
			fresh, err := v.kafka.OffsetsForTimestamp(v.ctx, outdated, atMs)
			if v.warnIfLoadFailed("The rate", err); err != nil {
				return nil
			}
			maps.Copy(found, fresh)
		}
		for p, result := range found {
			if v.warnIfLoadFailed("The rate", result.Err); result.Err != nil {
				return nil
			} else if result.At >= 0 {
				recordsSince[i] += max(ends[p]-result.At, 0)
			}
		}
	}
	for i := range rates {
		rates[i] = float64(recordsSince[i]-recordsSince[i+1]) / period.Seconds()
	}
	return rates
}
