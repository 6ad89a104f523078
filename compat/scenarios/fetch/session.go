package fetch

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// sessionScenarios test incremental fetches (KIP-227).
var sessionScenarios = []scenario.Scenario{
	{ID: "fetch.session.incremental", Level: scenario.Core, Rule: "The first response of a session has all partitions, later ones only those that changed.", Sources: []string{"KIP-227"}, Run: testIncrementalFetchSession},
	{ID: "fetch.session.not-found", Level: scenario.Core, Rule: "A fetch with an unknown session id returns FETCH_SESSION_ID_NOT_FOUND.", Sources: []string{"KIP-227"}, Run: testSessionNotFound},
	{ID: "fetch.session.epoch", Level: scenario.Core, Rule: "A session epoch that is not the next returns INVALID_FETCH_SESSION_EPOCH.", Sources: []string{"KIP-227"}, Run: testSessionRejectsWrongEpoch},
	{ID: "fetch.session.close", Level: scenario.Detail, Rule: "A full fetch with the id of a session closes the session.", Sources: []string{"KIP-227"}, Run: testFullFetchClosesSession},
	{ID: "fetch.session.forget", Level: scenario.Core, Rule: "A fetch can remove partitions from its session.", Sources: []string{"KIP-227"}, Run: testSessionForgetsPartitions},
	{ID: "fetch.session.add", Level: scenario.Core, Rule: "A fetch adds partitions to its session, or changes those that are in it.", Sources: []string{"KIP-227"}, Run: testSessionAddsPartitions},
	{ID: "fetch.session.rotates", Level: scenario.Core, Rule: "A session moves partitions that returned data to the end of its order, so that no partition starves.", Sources: []string{"KIP-227"}, Run: testSessionRotatesPartitionOrder},
	{ID: "fetch.session.high-watermark", Level: scenario.Detail, Rule: "A session returns a partition without new records if its high watermark or log start has moved.", Sources: []string{"KIP-227"}, Run: testSessionReportsLogStartOffset},
	{ID: "fetch.session.error-again", Level: scenario.Detail, Rule: "Every response of a session has the partitions with errors.", Sources: []string{"KIP-227"}, Run: testSessionRepeatsPartitionError},
	{ID: "fetch.session.ids-and-names", Level: scenario.Detail, Rule: "A session with topic names returns FETCH_SESSION_TOPIC_ID_ERROR for a fetch with topic ids, and vice versa.", Sources: []string{"KIP-516"}, Since: "3.1", Run: testSessionRejectsMixedTopicIDsAndNames},
	{ID: "fetch.session.deleted-topic", Level: scenario.Detail, Rule: "In a session with topic ids a deleted topic returns UNKNOWN_TOPIC_OR_PARTITION, and a recreated one INCONSISTENT_TOPIC_ID.", Sources: []string{"KIP-516"}, Since: "3.1", Run: testSessionReportsDeletedTopic},
	{ID: "fetch.session.diverged-in-old-version", Level: scenario.Detail, Rule: "If the reader's log has diverged and its session continues in a version below 12, the fetch returns UNSUPPORTED_VERSION.", Sources: []string{"FetchResponse.java"}, Run: testDivergedSessionInOldVersion},
}

// partitionIndexesInResponse returns the partition indexes in the order in which the Fetch response lists
// them.
func partitionIndexesInResponse(resp *kmsg.FetchResponse) []int32 {
	var all []int32
	for _, rt := range resp.Topics {
		for _, p := range rt.Partitions {
			all = append(all, p.Partition)
		}
	}
	return all
}

func testIncrementalFetchSession(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	t.ForEachAPIVersion(kmsg.Fetch, 7, 18, func(v int16) {
		end := t.EndOffset(topic)
		s, resp := t.NewFetchSession(v, topic, scenario.PartitionToFetch{Partition: 0, Offset: end}, scenario.PartitionToFetch{Partition: 1})
		scenario.RequireEqualLists(t, "first", partitionIndexesInResponse(resp), []int32{0, 1})
		scenario.RequireEqualLists(t, "nothing new", partitionIndexesInResponse(s.SendNextFetch(nil)), nil)
		t.MustProduceToPartition(topic, 0, scenario.NewBatchFromValues("a"))
		resp = s.SendNextFetch(nil)
		scenario.RequireEqualLists(t, "after an append", partitionIndexesInResponse(resp), []int32{0})
		scenario.RequireEqualLists(t, "records", scenario.RecordValues(t.DecodeRecords(resp.Topics[0].Partitions[0].RecordBatches)), []string{"a"})
		resp = s.SendNextFetch(nil)
		scenario.RequireEqualLists(t, "the same offset again", partitionIndexesInResponse(resp), []int32{0})
		scenario.RequireEqualLists(t, "after its offset was fetched", partitionIndexesInResponse(s.SendNextFetch(nil, scenario.PartitionToFetch{Partition: 0, Offset: end + 1})), nil)
	})
}

func testSessionNotFound(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.Fetch, 7, 18, func(v int16) {
		req := t.NewFetchRequest(v, topic, scenario.PartitionToFetch{})
		req.SessionID, req.SessionEpoch = 2147480000, 1
		resp := scenario.RoundTrip[*kmsg.FetchResponse](t, v, req)
		t.RequireErrorCode("fetch", resp.ErrorCode, kerr.FetchSessionIDNotFound)
		scenario.RequireEqual(t, "topics", len(resp.Topics), 0)
		scenario.CheckDetail(t, "session", resp.SessionID, 0)
	})
}

func testSessionRejectsWrongEpoch(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.Fetch, 7, 18, func(v int16) {
		s, _ := t.NewFetchSession(v, topic, scenario.PartitionToFetch{})
		wrong := *s
		wrong.Epoch = 7
		resp := wrong.SendNextFetch(nil)
		t.RequireErrorCode("a wrong epoch", resp.ErrorCode, kerr.InvalidFetchSessionEpoch)
		scenario.CheckDetail(t, "session", resp.SessionID, 0)
		t.CheckDetails(func() { t.RequireNoErrorCode("the next epoch", s.SendNextFetch(nil).ErrorCode) })
	})
}

func testFullFetchClosesSession(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	version := t.NewestAPIVersion(kmsg.Fetch, 11)
	s, _ := t.NewFetchSession(version, topic, scenario.PartitionToFetch{})
	id := s.ID
	resp := s.SendNextFetch(func(r *kmsg.FetchRequest) { r.SessionEpoch = -1 }, scenario.PartitionToFetch{})
	t.RequireNoErrorCode("the last fetch", resp.ErrorCode)
	scenario.RequireEqual(t, "session", resp.SessionID, 0)
	scenario.RequireEqualLists(t, "partitions", partitionIndexesInResponse(resp), []int32{0})
	req := t.NewFetchRequest(version, topic, scenario.PartitionToFetch{})
	req.SessionID, req.SessionEpoch = id, 1
	t.RequireErrorCode("after it", scenario.RoundTrip[*kmsg.FetchResponse](t, version, req).ErrorCode, kerr.FetchSessionIDNotFound)
}

func testSessionForgetsPartitions(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	t.ForEachAPIVersion(kmsg.Fetch, 7, 18, func(v int16) {
		s, _ := t.NewFetchSession(v, topic, scenario.PartitionToFetch{Partition: 0, Offset: t.EndOffset(topic)}, scenario.PartitionToFetch{Partition: 1})
		s.SendNextFetch(func(r *kmsg.FetchRequest) {
			f := kmsg.FetchRequestForgottenTopic{Topic: topic, Partitions: []int32{0}}
			if v >= 13 {
				f.TopicID = t.TopicID(topic)
			}
			r.ForgottenTopics = append(r.ForgottenTopics, f)
		})
		t.MustProduceToPartition(topic, 0, scenario.NewBatchFromValues("a"))
		scenario.RequireEqualLists(t, "after it is forgotten", partitionIndexesInResponse(s.SendNextFetch(nil)), nil)
	})
}

func testSessionAddsPartitions(t *scenario.T) {
	topic := t.CreateUniqueTopic(3)
	t.MustProduceToPartition(topic, 0, scenario.NewBatchFromValues("a"))
	t.MustProduceToPartition(topic, 1, scenario.NewBatchFromValues("b", "c"))
	t.ForEachAPIVersion(kmsg.Fetch, 7, 18, func(v int16) {
		s, _ := t.NewFetchSession(v, topic, scenario.PartitionToFetch{Partition: 0, Offset: 1})
		resp := s.SendNextFetch(nil, scenario.PartitionToFetch{Partition: 2}, scenario.PartitionToFetch{Partition: 1, Offset: 2})
		t.CheckDetails(func() {
			scenario.RequireEqualLists(t, "new ones", partitionIndexesInResponse(resp), []int32{2, 1})
		})
		resp = s.SendNextFetch(nil, scenario.PartitionToFetch{Partition: 0, Offset: 0})
		scenario.RequireEqualLists(t, "offset set back", partitionIndexesInResponse(resp), []int32{0})
		scenario.RequireEqualLists(t, "records", scenario.RecordValues(t.DecodeRecords(resp.Topics[0].Partitions[0].RecordBatches)), []string{"a"})
	})
}

func testSessionRotatesPartitionOrder(t *scenario.T) {
	t.NewFetchSession(t.NewestAPIVersion(kmsg.Fetch, 11), t.CreateUniqueTopic(1), scenario.PartitionToFetch{}) // Skips a broker without sessions.
	topic := t.CreateUniqueTopic(3)
	for p := range int32(3) {
		for i := range 3 {
			t.MustProduceToPartition(topic, p, scenario.NewBatchFromValues(fmt.Sprint(p, i)))
		}
	}
	size := int32(len(scenario.NewBatchFromValues("0 0").Bytes()))
	t.ForEachAPIVersion(kmsg.Fetch, 7, 18, func(v int16) {
		one := func(r *kmsg.FetchRequest) { r.MaxBytes = size }
		s := &scenario.FetchSession{T: t, Topic: topic, Version: v}
		served := map[int32]bool{}
		// MaxBytes allows only one batch per fetch. Kafka takes four fetches to get data from all three
		// partitions, because the broker serves the same partition first in the first two fetches of
		// a session. The limit is high enough for a broker that serves them in a random order.
		fetches := 0
		for ; fetches < 200 && len(served) < 3; fetches++ {
			var resp *kmsg.FetchResponse
			if fetches == 0 {
				resp = s.SendNextFetch(one, scenario.PartitionToFetch{Partition: 0}, scenario.PartitionToFetch{Partition: 1}, scenario.PartitionToFetch{Partition: 2})
			} else {
				resp = s.SendNextFetch(one)
			}
			for _, rt := range resp.Topics {
				for _, p := range rt.Partitions {
					if len(p.RecordBatches) > 0 {
						served[p.Partition] = true
					}
				}
			}
		}
		scenario.RequireEqual(t, "partitions served in 200 fetches", len(served), 3)
		scenario.CheckDetail(t, "four fetches serve all partitions", fetches <= 4, true)
	})
}

func testSessionReportsLogStartOffset(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduceBatches(topic, 5)
	version := t.NewestAPIVersion(kmsg.Fetch, 11)
	s, _ := t.NewFetchSession(version, topic, scenario.PartitionToFetch{Offset: 5})
	scenario.RequireEqualLists(t, "nothing new", partitionIndexesInResponse(s.SendNextFetch(nil)), nil)
	t.DeleteRecords(topic, 2)
	resp := s.SendNextFetch(nil)
	scenario.RequireEqualLists(t, "after the log start moved", partitionIndexesInResponse(resp), []int32{0})
	scenario.RequireEqual(t, "log start", resp.Topics[0].Partitions[0].LogStartOffset, 2)
	scenario.RequireEqualLists(t, "and then", partitionIndexesInResponse(s.SendNextFetch(nil)), nil)
}

func testSessionRepeatsPartitionError(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	version := t.NewestAPIVersion(kmsg.Fetch, 11)
	s, resp := t.NewFetchSession(version, topic, scenario.PartitionToFetch{Partition: 0}, scenario.PartitionToFetch{Partition: 5})
	scenario.RequireEqualLists(t, "first", partitionIndexesInResponse(resp), []int32{0, 5})
	for range 3 {
		resp = s.SendNextFetch(nil)
		scenario.RequireEqualLists(t, "again", partitionIndexesInResponse(resp), []int32{5})
		t.RequireErrorCode("partition 5", resp.Topics[0].Partitions[0].ErrorCode, kerr.UnknownTopicOrPartition)
	}
}

func testSessionRejectsMixedTopicIDsAndNames(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	for _, v := range [][2]int16{{12, 13}, {13, 12}} {
		s, _ := t.NewFetchSession(v[0], topic, scenario.PartitionToFetch{})
		s.Version = v[1]
		t.RequireErrorCode(fmt.Sprintf("version %d after %d", v[1], v[0]), s.SendNextFetch(nil, scenario.PartitionToFetch{}).ErrorCode, kerr.FetchSessionTopicIDError)
	}
}

func testSessionReportsDeletedTopic(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	s, _ := t.NewFetchSession(13, topic, scenario.PartitionToFetch{})
	told := func(want *kerr.Error) {
		t.WaitUntil("the code "+want.Message, func() bool {
			resp := s.SendNextFetch(nil)
			t.RequireNoErrorCode("fetch", resp.ErrorCode)
			return len(resp.Topics) == 1 && resp.Topics[0].Partitions[0].ErrorCode == want.Code
		})
	}
	t.RequireNoErrorCode("delete", t.DeleteTopic(topic))
	told(kerr.UnknownTopicOrPartition)
	t.CreateTopic(topic, 1)
	told(kerr.InconsistentTopicID)
}

func testDivergedSessionInOldVersion(t *scenario.T) {
	t.RequireAPIVersion(kmsg.Fetch, 12)
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	s, _ := t.NewFetchSession(12, topic, scenario.PartitionToFetch{})
	epoch := t.LeaderEpoch(topic)
	diverge := func(r *kmsg.FetchRequest) { r.Topics[0].Partitions[0].LastFetchedEpoch = epoch }
	t.RequireNoErrorCode("version 12", s.SendNextFetch(diverge, scenario.PartitionToFetch{Offset: 5}).ErrorCode)
	s.Version = 11
	resp := s.SendNextFetch(nil)
	t.RequireErrorCode("version 11", resp.ErrorCode, kerr.UnsupportedVersion)
	scenario.CheckDetail(t, "session id", resp.SessionID, s.ID)
}
