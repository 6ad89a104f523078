package scenario

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// CreateUniqueTopic creates a topic with configs such as "retention.ms=1000" and waits until its
// partitions are available. The topic is deleted at the end of the scenario.
func (t *T) CreateUniqueTopic(partitions int32, settings ...string) string {
	name := t.UniqueName("t")
	t.CreateTopic(name, partitions, settings...)
	return name
}

// CreateUnlimitedRetentionTopic creates a topic with one partition and unlimited retention, so that records with
// old timestamps are not deleted.
func (t *T) CreateUnlimitedRetentionTopic(settings ...string) string {
	return t.CreateUniqueTopic(1, append(settings, "retention.ms=-1")...)
}

// CreateTopic creates a topic with the given name and waits until its partitions are available. The
// topic is deleted at the end of the scenario.
func (t *T) CreateTopic(name string, partitions int32, settings ...string) {
	req := NewCreateTopicsRequest(name, partitions, settings...)
	if t.target.hasMultipleBrokers() {
		rt := &req.Topics[0]
		rt.NumPartitions, rt.ReplicationFactor = -1, -1
		for p := range partitions {
			rt.ReplicaAssignment = append(rt.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: t.DefaultReplicaIDs()})
		}
	}
	resp := RoundTrip[*kmsg.CreateTopicsResponse](t, t.NewestAPIVersion(kmsg.CreateTopics, 5), req)
	t.RequireNoErrorCode("create "+name, RequireOneElement(t, "topics", resp.Topics).ErrorCode)
	t.DeleteTopicOnCleanup(name)
	t.WaitForPartitions(name, partitions)
}

// NewCreateTopicsRequest returns a CreateTopics request for one topic.
func NewCreateTopicsRequest(name string, partitions int32, settings ...string) *kmsg.CreateTopicsRequest {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}
	for _, s := range settings {
		c := kmsg.NewCreateTopicsRequestTopicConfig()
		key, value, _ := strings.Cut(s, "=")
		c.Name, c.Value = key, &value
		topic.Configs = append(topic.Configs, c)
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	return req
}

// DeleteTopicOnCleanup deletes a topic at the end of the scenario if it exists then.
func (t *T) DeleteTopicOnCleanup(name string) {
	t.Cleanup(func() { t.DeleteTopic(name) })
}

// DeleteTopic deletes a topic and returns the error code.
func (t *T) DeleteTopic(name string) int16 {
	req := &kmsg.DeleteTopicsRequest{TopicNames: []string{name}, TimeoutMillis: 10000}
	resp := RoundTripOnConn[*kmsg.DeleteTopicsResponse](t, t.Dial(), t.NewestAPIVersion(kmsg.DeleteTopics, 3), req)
	return RequireOneElement(t, "topics", resp.Topics).ErrorCode
}

// WaitForPartitions waits until all partitions of a topic are available. This can take some time
// after the CreateTopics response. If the cluster has several brokers, WaitForPartitions also makes
// the scenario's current broker the leader of these partitions.
func (t *T) WaitForPartitions(name string, partitions int32) {
	if t.target.hasMultipleBrokers() {
		t.RunOnEachBroker(func() {
			t.WaitUntil("the metadata of "+name, func() bool { return len(t.PartitionMetadata(name)) >= int(partitions) })
		})
		t.MovePartitionLeaders(name, t.node)
	}
	t.WaitUntil("partitions of "+name, func() bool {
		req := kmsg.NewPtrListOffsetsRequest()
		req.ReplicaID = -1
		topic := kmsg.ListOffsetsRequestTopic{Topic: name}
		for p := range partitions {
			ask := kmsg.NewListOffsetsRequestTopicPartition()
			ask.Partition, ask.Timestamp = p, -1
			topic.Partitions = append(topic.Partitions, ask)
		}
		req.Topics = append(req.Topics, topic)
		resp := RoundTrip[*kmsg.ListOffsetsResponse](t, t.NewestAPIVersion(kmsg.ListOffsets, 4), req)
		for _, p := range RequireOneElement(t, "topics", resp.Topics).Partitions {
			if p.ErrorCode != 0 {
				return false
			}
		}
		return true
	})
}

// TopicID returns the id of a topic. It gets the id with a Metadata request and caches it.
func (t *T) TopicID(name string) [16]byte {
	if id, ok := t.topicIDs[name]; ok {
		return id
	}
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
	resp := RoundTrip[*kmsg.MetadataResponse](t, t.NewestAPIVersion(kmsg.Metadata, 12), req)
	got := RequireOneElement(t, "topics", resp.Topics)
	t.RequireNoErrorCode("metadata of "+name, got.ErrorCode)
	t.CacheTopicID(name, got.TopicID)
	return got.TopicID
}

// CacheTopicID sets the id that TopicID returns for a topic.
func (t *T) CacheTopicID(name string, id [16]byte) {
	if t.topicIDs == nil {
		t.topicIDs = make(map[string][16]byte)
	}
	t.topicIDs[name] = id
}

// ClearTopicIDCache clears the cached topic ids, so that TopicID sends a new Metadata request.
func (t *T) ClearTopicIDCache() { t.topicIDs = nil }

// TryCreateTopic sends a CreateTopics request for one topic and returns the response, even if
// it contains an error. If the broker creates the topic, the topic is deleted at the end of the scenario.
func (t *T) TryCreateTopic(version int16, req *kmsg.CreateTopicsRequest) kmsg.CreateTopicsResponseTopic {
	resp := RoundTrip[*kmsg.CreateTopicsResponse](t, version, req)
	got := RequireOneElement(t, "topics", resp.Topics)
	if got.ErrorCode == 0 && !req.ValidateOnly {
		t.DeleteTopicOnCleanup(req.Topics[0].Topic)
	}
	RequireEqual(t, "topic", got.Topic, req.Topics[0].Topic)
	return got
}

// TopicExists sends a Metadata request and reports whether the topic exists.
func (t *T) TopicExists(name string) bool {
	code := t.TopicMetadata(t.NewestAPIVersion(kmsg.Metadata, 8), name).ErrorCode
	if code != kerr.UnknownTopicOrPartition.Code && code != kerr.InvalidTopicException.Code {
		t.RequireNoErrorCode("metadata of "+name, code)
	}
	return code == 0
}

// CreatePartitions increases a topic's partition count to the given number. The callback may modify
// the request before it is sent.
func (t *T) CreatePartitions(version int16, topic string, count int32, change func(*kmsg.CreatePartitionsRequest)) kmsg.CreatePartitionsResponseTopic {
	req := &kmsg.CreatePartitionsRequest{
		TimeoutMillis: 5000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: count}},
	}
	if change != nil {
		change(req)
	}
	got := RequireOneElement(t, "topics", RoundTrip[*kmsg.CreatePartitionsResponse](t, version, req).Topics)
	RequireEqual(t, "topic", got.Topic, topic)
	return got
}
