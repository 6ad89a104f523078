package api

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// offsetResult is the result of ListOffsets for one partition.
type offsetResult struct {
	Code              int16
	Offset, Timestamp int64
}

func askOffset(t *testing.T, n *testNode, version int16, topic string, timestamp int64) offsetResult {
	t.Helper()
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = version, -1
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Timestamp, p.CurrentLeaderEpoch = timestamp, -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	got := ask(t, n.HandlerEnv, req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
	return offsetResult{got.ErrorCode, got.Offset, got.Timestamp}
}

// TestListOffsets checks lookups by time and by each special timestamp, and their errors. A lookup
// must find the exact record also inside a compressed batch. The test covers cases
// F11, F13 and F17 in docs/evidence/cases.md.
func TestListOffsets(t *testing.T) {
	n := newNode(t, 2)
	n.createTopic("t", 1, 1)
	n.createTopic("empty", 2, 1)
	n.createTopic("elsewhere", 3, 1, 2)
	now := time.Now().UnixMilli()
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	for _, ago := range []int64{300, 100, 200} {
		b.Append(now-1000+ago, []byte("k"), []byte("v"))
	}
	if _, err := n.partition("t", 0).Produce(time.Now(), b.Build(), replica.ProduceOptions{Acks: replica.AcksLeader}); err != nil {
		t.Fatal(err)
	}
	n.createTopic("zstd", 4, 1)
	zstd := batch.DefaultHeaderFields(0, -1)
	zstd.Codec = codec.Zstd
	b = batch.NewBuilder(zstd)
	for _, ago := range []int64{900, 800, 600, 700} {
		b.Append(now-ago, []byte("k"), make([]byte, 100))
	}
	if _, err := n.partition("zstd", 0).Produce(time.Now(), b.Build(), replica.ProduceOptions{Acks: replica.AcksLeader, AllowZstd: true}); err != nil {
		t.Fatal(err)
	}
	unsupported := offsetResult{kerr.UnsupportedVersion.Code, -1, -1}
	none := offsetResult{0, -1, -1}
	for name, tc := range map[string]struct {
		version   int16
		topic     string
		timestamp int64
		want      offsetResult
	}{
		"latest":                   {11, "t", -1, offsetResult{0, 3, -1}},
		"earliest":                 {11, "t", -2, offsetResult{0, 0, -1}},
		"newest timestamp":         {11, "t", -3, offsetResult{0, 0, now - 700}},
		"earliest local":           {11, "t", -4, offsetResult{0, 0, -1}},
		"latest tiered":            {11, "t", -5, none},
		"earliest pending":         {11, "t", -6, none},
		"no such constant":         {11, "t", -7, unsupported},
		"newest, too old a client": {6, "t", -3, unsupported},
		"local, too old a client":  {7, "t", -4, unsupported},
		"tiered, too old a client": {8, "t", -5, unsupported},
		"pending, too old":         {10, "t", -6, unsupported},
		"latest in version 1":      {1, "t", -1, offsetResult{0, 3, -1}},
		"a time between":           {11, "t", now - 750, offsetResult{0, 0, now - 700}},
		"a time, compressed":       {11, "zstd", now - 850, offsetResult{0, 1, now - 800}},
		"newest, compressed":       {11, "zstd", -3, offsetResult{0, 2, now - 600}},
		"a time past all":          {11, "t", now + 1, none},
		"a time of nothing":        {11, "empty", now, none},
		"the end of nothing":       {11, "empty", -1, offsetResult{0, 0, -1}},
		"an unknown topic":         {11, "nope", -1, offsetResult{kerr.UnknownTopicOrPartition.Code, -1, -1}},
		"another broker's":         {11, "elsewhere", -1, offsetResult{kerr.NotLeaderForPartition.Code, -1, -1}},
	} {
		if got := askOffset(t, n, tc.version, tc.topic, tc.timestamp); got != tc.want {
			t.Errorf("%s: %+v, want %+v", name, got, tc.want)
		}
	}
}

// TestListOffsetsTwice checks that a duplicate partition is rejected, but a duplicate topic is not.
// Each topic and partition must appear once in the response.
func TestListOffsetsTwice(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 3)
	resp := ask(t, n.HandlerEnv, listOffsetsRequestFor("t 0 1 0", "t", "t 2 0"))
	if got, want := formatEntries(t, resp), "t 0 INVALID_REQUEST 1 2"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestOffsetForLeaderEpoch checks the end offsets of the current, an older and an unknown leader
// epoch, and the errors for a wrong CurrentLeaderEpoch. It covers case F15 in
// docs/evidence/cases.md.
func TestOffsetForLeaderEpoch(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 1)
	n.appendValues("t", 0, "a", "b")
	for version := int16(1); version <= 4; version++ { // The response of version 0 has no epoch.
		for name, tc := range map[string]struct {
			current, epoch int32
			code           int16
			wantEpoch      int32
			wantEnd        int64
		}{
			"the current one":      {-1, 5, 0, 5, 2},
			"one before all":       {-1, 3, 0, 3, 0},
			"one that is not":      {-1, 9, 0, -1, -1},
			"asked for a newer":    {6, 5, kerr.UnknownLeaderEpoch.Code, -1, -1},
			"asked for one before": {4, 5, kerr.FencedLeaderEpoch.Code, -1, -1},
		} {
			if tc.current >= 0 && version < 2 {
				continue
			}
			req := kmsg.NewPtrOffsetForLeaderEpochRequest()
			req.Version = version
			p := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
			p.CurrentLeaderEpoch, p.LeaderEpoch = tc.current, tc.epoch
			req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{p}}}
			got := ask(t, n.HandlerEnv, req).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]
			if got.ErrorCode != tc.code || got.LeaderEpoch != tc.wantEpoch || got.EndOffset != tc.wantEnd {
				t.Errorf("version %d, %s: %+v", version, name, got)
			}
		}
	}
}

// TestDeleteRecords checks which offsets and topics DeleteRecords accepts, and that Fetch and Produce
// work after all records are deleted. It covers cases A21, F21 and ST07 in
// docs/evidence/cases.md.
func TestDeleteRecords(t *testing.T) {
	n := newNode(t, 2)
	id := n.createTopic("t", 1, 1)
	n.createTopic(config.OffsetsTopic, 2, 1)
	compacted := n.topicConfig("")
	compacted.Log.Delete, compacted.Log.Compact = false, true
	n.config["compacted"] = compacted
	n.createTopic("compacted", 3, 1)
	n.appendValues("t", 0, "a", "b", "c")
	for _, tc := range []struct {
		topic  string
		offset int64
		code   int16
		low    int64
	}{
		{"t", 1, 0, 1},
		{"t", 4, kerr.OffsetOutOfRange.Code, -1},
		{"t", -2, kerr.OffsetOutOfRange.Code, -1},
		{"t", -1, 0, 3},
		{"nope", 0, kerr.UnknownTopicOrPartition.Code, -1},
		{config.OffsetsTopic, 0, kerr.InvalidTopicException.Code, -1},
		{"compacted", 0, kerr.PolicyViolation.Code, -1},
	} {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.Version, req.TimeoutMillis = 2, 1000
		p := kmsg.NewDeleteRecordsRequestTopicPartition()
		p.Offset = tc.offset
		req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: tc.topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{p}}}
		got := ask(t, n.HandlerEnv, req).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
		if got.ErrorCode != tc.code || got.LowWatermark != tc.low {
			t.Errorf("%s %d: %+v", tc.topic, tc.offset, got)
		}
	}
	req := fetchOf(12, "t", id, fetchAt{0, 3})
	req.MaxWaitMillis = 0
	if p := askFetch(t, n, req).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.LogStartOffset != 3 {
		t.Errorf("fetch at the new start: %+v", p)
	}
	if got := askProduce(t, n, produceOf(9, -1, "t", id, batchOf("d"))); got[0] != (produceOutcome{0, 3}) {
		t.Errorf("produce after all was deleted: %+v", got)
	}
}

// TestDeleteRecordsTwice checks that the last offset wins if a request names a partition more than
// once. Each topic and partition must appear once in the response.
func TestDeleteRecordsTwice(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 2)
	n.createTopic("u", 2, 1)
	n.appendValues("t", 0, "a", "b", "c", "d")
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.Version, req.TimeoutMillis = 2, 1000
	for _, t := range []struct {
		topic string
		parts []kmsg.DeleteRecordsRequestTopicPartition
	}{
		{"t", []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 0, Offset: 4}, {Partition: 1}, {Partition: 0, Offset: 3}}},
		{"u", nil},
		{"t", []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 0, Offset: 2}}},
	} {
		req.Topics = append(req.Topics, kmsg.DeleteRecordsRequestTopic{Topic: t.topic, Partitions: t.parts})
	}
	got := ask(t, n.HandlerEnv, req).(*kmsg.DeleteRecordsResponse).Topics
	want := []kmsg.DeleteRecordsResponseTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsResponseTopicPartition{{Partition: 0, LowWatermark: 2}, {Partition: 1}}}}
	if diff := cmp.Diff(want, got, cmpopts.EquateEmpty(), cmpopts.IgnoreTypes(kmsg.Tags{})); diff != "" {
		t.Error(diff)
	}
	if start := n.partition("t", 0).Log().StartOffset(); start != 2 {
		t.Errorf("the log starts at %d, want what was said last, 2", start)
	}
}

// TestDeleteRecordsWaitsForReplicas checks that DeleteRecords times out if a live follower does not
// advance its log start offset.
func TestDeleteRecordsWaitsForReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2)
		id := n.createTopic("t", 1, 1, 1, 2)
		n.appendValues("t", 0, "a")
		follow := fetchOf(17, "", id, fetchAt{0, 1})
		follow.MaxWaitMillis, follow.ReplicaState.ID, follow.ReplicaState.Epoch = 0, 2, 11
		askFetch(t, n, follow)
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.Version, req.TimeoutMillis = 2, 3000
		p := kmsg.NewDeleteRecordsRequestTopicPartition()
		p.Offset = 1
		req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{p}}}
		began := time.Now()
		got := ask(t, n.HandlerEnv, req).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
		if got.ErrorCode != kerr.RequestTimedOut.Code || time.Since(began) != 3*time.Second {
			t.Errorf("%+v after %v", got, time.Since(began))
		}
	})
}

// TestDescribeProducers checks the reported state of an idempotent producer, and the errors for
// remote, unknown and invalid topics. It covers the non-transactional part of case T15 in
// docs/evidence/cases.md.
func TestDescribeProducers(t *testing.T) {
	n := newNode(t, 2)
	n.createTopic("t", 1, 1)
	n.createTopic("elsewhere", 2, 1, 2)
	describe := func(topic string) kmsg.DescribeProducersResponseTopicPartition {
		req := kmsg.NewPtrDescribeProducersRequest()
		req.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: []int32{0}}}
		return ask(t, n.HandlerEnv, req).(*kmsg.DescribeProducersResponse).Topics[0].Partitions[0]
	}
	if got := describe("t"); got.ErrorCode != 0 || len(got.ActiveProducers) != 0 {
		t.Errorf("nothing was produced: %+v", got)
	}
	m := batch.DefaultHeaderFields(0, -1)
	m.ProducerID, m.ProducerEpoch, m.BaseSequence = 77, 2, 0
	askProduce(t, n, produceOf(9, -1, "t", kafkaid.ID{}, batchWithHeader(m, "x", "y")))
	got := describe("t").ActiveProducers
	if len(got) != 1 || got[0].ProducerID != 77 || got[0].ProducerEpoch != 2 || got[0].LastSequence != 1 || got[0].LastTimestamp <= 0 || got[0].CurrentTxnStartOffset != -1 || got[0].CoordinatorEpoch != -1 {
		t.Errorf("%+v", got)
	}
	if got := describe("elsewhere"); got.ErrorCode != kerr.NotLeaderForPartition.Code || got.ErrorMessage != nil {
		t.Errorf("another broker's: %+v", got)
	}
	n.createTopic("followed", 3, 1, 2, 1)
	if got := describe("followed"); got.ErrorCode != 0 {
		t.Errorf("on a follower: %+v", got)
	}
	if got := describe("nope"); got.ErrorCode != kerr.UnknownTopicOrPartition.Code || got.ErrorMessage == nil {
		t.Errorf("unknown: %+v", got)
	}
	if got := describe("no such/name"); got.ErrorCode != kerr.InvalidTopicException.Code {
		t.Errorf("no name: %+v", got)
	}
}

func TestDescribeLogDirs(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("b", 1, 2)
	n.createTopic("a", 2, 1)
	n.appendValues("b", 1, "x")
	for version := int16(0); version <= 4; version++ {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.Version = version
		resp := ask(t, n.HandlerEnv, req).(*kmsg.DescribeLogDirsResponse)
		if len(resp.Dirs) != 1 || resp.Dirs[0].Dir != "/data" || len(resp.Dirs[0].Topics) != 2 {
			t.Fatalf("version %d: %+v", version, resp)
		}
		a, b := resp.Dirs[0].Topics[0], resp.Dirs[0].Topics[1]
		if a.Topic != "a" || b.Topic != "b" || len(b.Partitions) != 2 || b.Partitions[0].Size != 0 || b.Partitions[1].Size != int64(len(batchOf("x"))) {
			t.Errorf("version %d: %+v %+v", version, a, b)
		}
	}
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Version = 4
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: "b", Partitions: []int32{1, 7, 1}}, {Topic: "nope", Partitions: []int32{0}}}
	if dirs := ask(t, n.HandlerEnv, req).(*kmsg.DescribeLogDirsResponse).Dirs; len(dirs[0].Topics) != 1 || len(dirs[0].Topics[0].Partitions) != 1 {
		t.Errorf("asked for one: %+v", dirs)
	}
	n.Authorizer = authorizeFunc(func(_ *rpc.Conn, op kmsg.ACLOperation, _ kmsg.ACLResourceType, _ string) bool {
		return op == kmsg.ACLOperationDescribe
	})
	for _, start := range []bool{false, true} {
		scrubstate.Ask(req, scrubstate.Request{Start: start})
		if resp := ask(t, n.HandlerEnv, req).(*kmsg.DescribeLogDirsResponse); (resp.ErrorCode != 0) != start {
			t.Errorf("without the right ALTER, starting a scrub: %t: %+v", start, resp)
		}
	}
	n.Authorizer = authorizeFunc(func(*rpc.Conn, kmsg.ACLOperation, kmsg.ACLResourceType, string) bool { return false })
	if resp := ask(t, n.HandlerEnv, req).(*kmsg.DescribeLogDirsResponse); resp.ErrorCode != kerr.ClusterAuthorizationFailed.Code || len(resp.Dirs) != 0 {
		t.Errorf("without the right: %+v", resp)
	}
}
