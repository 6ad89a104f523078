package fetch

import (
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// unusualScenarios test Fetch requests that consumers rarely send. They also check every field of the
// Fetch response.
var unusualScenarios = []scenario.Scenario{
	{ID: "fetch.zstd-before-v10", Level: scenario.Detail, Rule: "Fetch returns zstd batches in every version, because Kafka 4 does not convert batches for old clients.", Sources: []string{"KIP-110", "KIP-896"}, Since: "4.0", Run: testFetchZstdWithOldVersions},
	{ID: "fetch.duplicate-partition", Level: scenario.Detail, Rule: "A fetch that names a partition twice succeeds.", Sources: []string{"FetchRequest.java"}, Run: testFetchDuplicatePartition},
	{ID: "fetch.no-topics", Level: scenario.Detail, Rule: "A fetch without topics returns at once.", Sources: []string{"KafkaApis.scala"}, Run: testFetchWithoutTopics},
	{ID: "fetch.replica.unknown", Level: scenario.Detail, Rule: "A fetch with the id of a broker that is not a replica is rejected.", Sources: []string{"Partition.scala"}, Run: testFetchWithUnknownReplicaID},
	{ID: "fetch.debugging-consumer", Level: scenario.Detail, Rule: "A fetch with replica id -2 reads like a consumer.", Sources: []string{"ReplicaManager.scala"}, Run: testFetchWithDebugReplicaID},
	{ID: "fetch.rack", Level: scenario.Core, Rule: "The rack of a client changes nothing without replica.selector.class.", Sources: []string{"KIP-392"}, Run: testFetchWithRackID},
	{ID: "fetch.all-fields", Level: scenario.Detail, Rule: "In every version Fetch returns every field of partitions of several topics, and an error for a partition that does not exist.", Sources: []string{"KafkaApis.scala"}, Run: testFetchResponse},
}

func testFetchZstdWithOldVersions(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "compression.type=zstd")
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		p := t.Fetch(v, topic, 0)
		t.RequireNoErrorCode("fetch", p.ErrorCode)
		scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.DecodeRecords(p.RecordBatches)), []string{"a"})
	})
}

func testFetchDuplicatePartition(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	version := t.NewestAPIVersion(kmsg.Fetch, 11)
	req := t.NewFetchRequest(version, topic, scenario.PartitionToFetch{}, scenario.PartitionToFetch{})
	resp := scenario.RoundTrip[*kmsg.FetchResponse](t, version, req)
	t.RequireNoErrorCode("fetch", resp.ErrorCode)
	t.RequireNoErrorCode("partition", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions[0].ErrorCode)
}

func testFetchWithoutTopics(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		req := kmsg.NewPtrFetchRequest()
		req.ReplicaID, req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.SessionEpoch = -1, 60000, 1, 1<<20, -1
		resp := scenario.RoundTrip[*kmsg.FetchResponse](t, v, req)
		t.RequireNoErrorCode("fetch", resp.ErrorCode)
		scenario.RequireEqual(t, "topics", len(resp.Topics), 0)
	})
}

// setReplicaID sets the replica id of a Fetch request. In version 15 and later, the id is a tagged
// field.
func setReplicaID(req *kmsg.FetchRequest, version int16, id int32) {
	if version >= 15 {
		req.ReplicaState.ID = id
	} else {
		req.ReplicaID = id
	}
}

func testFetchWithUnknownReplicaID(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		for _, id := range []int32{0, 4711} {
			if slices.Contains(t.DefaultReplicaIDs(), id) {
				continue
			}
			req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{})
			setReplicaID(req, v, id)
			p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
			t.RequireErrorCode("fetch as broker "+strconv.Itoa(int(id)), p.ErrorCode, kerr.NotLeaderForPartition)
			scenario.RequireEqual(t, "bytes", len(p.RecordBatches), 0)
		}
	})
}

func testFetchWithDebugReplicaID(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{})
		setReplicaID(req, v, -2)
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		t.RequireNoErrorCode("fetch", p.ErrorCode)
		scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.DecodeRecords(p.RecordBatches)), []string{"a"})
	})
}

func testFetchWithRackID(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	t.ForEachAPIVersion(kmsg.Fetch, 11, 18, func(v int16) {
		req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{})
		req.Rack = "somewhere"
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.FetchResponse](t, v, req).Topics).Partitions)
		t.RequireNoErrorCode("fetch", p.ErrorCode)
		scenario.RequireEqual(t, "preferred replica", p.PreferredReadReplica, -1)
		scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.DecodeRecords(p.RecordBatches)), []string{"a"})
	})
}

// normalizeFetchResponse merges response entries of the same topic, because Kafka returns failed
// partitions in a separate topic entry.
func normalizeFetchResponse(resp *kmsg.FetchResponse) *kmsg.FetchResponse {
	var once []kmsg.FetchResponseTopic
	for _, rt := range resp.Topics {
		i := slices.IndexFunc(once, func(have kmsg.FetchResponseTopic) bool { return have.Topic == rt.Topic && have.TopicID == rt.TopicID })
		if i < 0 {
			once = append(once, rt)
			continue
		}
		once[i].Partitions = append(once[i].Partitions, rt.Partitions...)
	}
	resp.Topics = once
	scenario.SortBy(resp.Topics, func(rt kmsg.FetchResponseTopic) int { return len(rt.Partitions) })
	for _, rt := range resp.Topics {
		scenario.SortBy(rt.Partitions, func(p kmsg.FetchResponseTopicPartition) int32 { return p.Partition })
	}
	return resp
}

func testFetchResponse(t *scenario.T) {
	topic, other, missing := t.CreateUniqueTopic(3), t.CreateUniqueTopic(1), t.UniqueName("missing")
	stored := scenario.NewBatchFromValues("a", "b", "c").Bytes()
	p := t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, stored)
	t.RequireNoErrorCode("produce", p.ErrorCode)
	binary.BigEndian.PutUint32(stored[12:], 0) // Set the leader epoch of the batch to 0.
	t.DeleteRecords(topic, 1)
	t.ForEachAPIVersion(kmsg.Fetch, 4, 18, func(v int16) {
		for isolation := range int8(2) {
			req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{Offset: 1}, scenario.PartitionToFetch{Partition: 1}, scenario.PartitionToFetch{Partition: 2, Offset: 1}, scenario.PartitionToFetch{Partition: 3}, scenario.PartitionToFetch{Partition: -1})
			req.IsolationLevel = isolation
			gone := req.Topics[0]
			gone.Topic, gone.TopicID, gone.Partitions = missing, scenario.NoTopic, gone.Partitions[1:2]
			req.Topics = append(req.Topics, gone, t.NewFetchRequestTopic(v, other, scenario.PartitionToFetch{}, scenario.PartitionToFetch{Partition: 1}))
			got := normalizeFetchResponse(scenario.RoundTrip[*kmsg.FetchResponse](t, v, req))
			partition := func(n int32, e *kerr.Error, high, start int64, records []byte) kmsg.FetchResponseTopicPartition {
				return scenario.BuildWithDefaults(func(p *kmsg.FetchResponseTopicPartition) {
					p.Partition, p.HighWatermark, p.LastStableOffset, p.LogStartOffset, p.RecordBatches = n, high, high, start, records
					if e != nil {
						p.ErrorCode = e.Code
					}
					if isolation == 1 && e == nil || e == kerr.UnknownTopicOrPartition || e == kerr.UnknownTopicID {
						p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
					}
				})
			}
			unknown := func(n int32) kmsg.FetchResponseTopicPartition {
				return partition(n, kerr.UnknownTopicOrPartition, -1, -1, []byte{})
			}
			want := &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{
				{Topic: topic, TopicID: t.TopicID(topic), Partitions: []kmsg.FetchResponseTopicPartition{
					unknown(-1), partition(0, nil, 3, 1, stored), partition(1, nil, 0, 0, []byte{}),
					partition(2, kerr.OffsetOutOfRange, -1, -1, []byte{}), unknown(3),
				}},
				{Topic: other, TopicID: t.TopicID(other), Partitions: []kmsg.FetchResponseTopicPartition{partition(0, nil, 0, 0, []byte{}), unknown(1)}},
				{Topic: missing, TopicID: scenario.NoTopic, Partitions: []kmsg.FetchResponseTopicPartition{unknown(1)}},
			}}
			if v >= 13 {
				want.Topics[2].Partitions[0] = partition(1, kerr.UnknownTopicID, -1, -1, []byte{})
			}
			scenario.RequireEqualFields(t, "isolation level "+strconv.Itoa(int(isolation)), got, normalizeFetchResponse(want))
		}
	})
}
