package console

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/cluster"
)

// topic is the metadata of a topic. Its partitions are sorted.
type topic struct {
	name       string
	id         [16]byte
	isInternal bool
	partitions []kmsg.MetadataResponseTopicPartition
	err        error
}

// loadTopics returns the named topics, or all topics that the user may describe. It asks this node, which is
// known to be up, and does not use the client's metadata cache.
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
		topics[i] = topic{*t.Topic, t.TopicID, t.IsInternal, t.Partitions, kerr.ErrorForCode(t.ErrorCode)}
	}
	return topics, nil
}

// loadTopic returns the topic that the path names.
func (v *userRequest) loadTopic() (topic, error) {
	topics, err := v.loadTopics(v.request.PathValue("topic"))
	if err != nil {
		return topic{}, err
	}
	return topics[0], topics[0].err
}

func (t topic) partition(number int32) cluster.TopicPartition {
	return cluster.TopicPartition{Topic: t.name, Partition: number}
}

// onlinePartitions returns the partitions that have a leader.
func onlinePartitions(topics ...topic) (online []cluster.TopicPartition) {
	for _, t := range topics {
		for _, p := range t.partitions {
			if p.Leader >= 0 {
				online = append(online, t.partition(p.Partition))
			}
		}
	}
	return online
}

// int64ByPartition has an offset, a count or a size for each partition. Unknown values are missing.
type int64ByPartition map[cluster.TopicPartition]int64

func (values int64ByPartition) getOrNil(p cluster.TopicPartition) *int64 {
	if n, ok := values[p]; ok {
		return &n
	}
	return nil
}

// sum returns nil if the value of any partition of the topic is unknown.
func (values int64ByPartition) sum(t topic) *int64 {
	var total int64
	for _, p := range t.partitions {
		n, ok := values[t.partition(p.Partition)]
		if !ok {
			return nil
		}
		total += n
	}
	return &total
}

// countOffsetsUntilEnd returns, for each partition, the end offset minus the offset in the receiver. An offset
// of -1 means the end of the partition, and gives 0.
func (values int64ByPartition) countOffsetsUntilEnd(ends int64ByPartition) int64ByPartition {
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

// loadOffsets returns each partition's offset at a timestamp, which may also be cluster.Earliest or
// cluster.Latest. If the request fails, the page shows a warning.
func (v *userRequest) loadOffsets(partitions []cluster.TopicPartition, timestampMs int64) int64ByPartition {
	offsets := make(int64ByPartition, len(partitions))
	if len(partitions) == 0 || v.offsetsFailed {
		return offsets
	}
	found, err := v.kafka.OffsetsForTimestamp(v.ctx, partitions, timestampMs)
	v.warnIfLoadFailed("Offsets", err)
	v.offsetsFailed = err != nil
	for p, result := range found {
		if result.Err == nil {
			offsets[p] = result.At
		}
	}
	return offsets
}

// loadPartitionSizes returns the size in bytes of each partition's leader replica. The user needs permission
// to describe the cluster.
func (v *userRequest) loadPartitionSizes(topics ...topic) int64ByPartition {
	requests := map[int32]*kmsg.DescribeLogDirsRequest{}
	for _, t := range topics {
		for _, p := range t.partitions {
			if requests[p.Leader] == nil {
				requests[p.Leader] = kmsg.NewPtrDescribeLogDirsRequest()
			}
			req := requests[p.Leader]
			if len(req.Topics) == 0 || req.Topics[len(req.Topics)-1].Topic != t.name {
				req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: t.name})
			}
			last := &req.Topics[len(req.Topics)-1]
			last.Partitions = append(last.Partitions, p.Partition)
		}
	}
	delete(requests, -1)
	sizes := make(int64ByPartition, len(topics))
	for leader, req := range requests {
		resp, err := req.RequestWith(v.ctx, v.kafka.Raw.Broker(int(leader)))
		if err != nil {
			v.warnIfLoadFailed("Sizes", err)
			continue
		}
		for _, dir := range resp.Dirs {
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					sizes[cluster.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Size
				}
			}
		}
	}
	return sizes
}

// maxTimeLookups limits how many offsets a page looks up by timestamp to compute record rates. Each
// lookup reads a batch.
const maxTimeLookups = 500

// loadRecordRateHistory returns a topic's records per second during the given time before now, oldest first. It
// looks up offsets by time, so it needs no stored samples, but relies on the timestamps of the records.
func (v *userRequest) loadRecordRateHistory(t topic, ends int64ByPartition, window time.Duration) []float64 {
	const maxPeriods = 30
	rates := make([]float64, min(maxPeriods, maxTimeLookups/len(t.partitions)))
	if len(rates) < 2 || ends.sum(t) == nil {
		return nil
	}
	start, period := time.Now().Add(-window), window/time.Duration(len(rates))
	found := map[cluster.TopicPartition]cluster.OffsetLookupResult{}
	recordsSince := make([]int64, len(rates)+1)
	for i := range rates {
		atMs := start.Add(time.Duration(i) * period).UnixMilli()
		// Query a partition again only if necessary. The lookup for the previous timestamp is still valid
		// if it found no record, or a record at or after atMs.
		outdated := slices.DeleteFunc(onlinePartitions(t), func(p cluster.TopicPartition) bool { return found[p].At < 0 || found[p].TimestampMs >= atMs })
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
