package api

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func askTopicSummaries(t *testing.T, env *HandlerEnv, req *kmsg.MetadataRequest) (got []string) {
	t.Helper()
	for _, topic := range ask(t, env, req).(*kmsg.MetadataResponse).Topics {
		name := "null"
		if topic.Topic != nil {
			name = *topic.Topic
		}
		got = append(got, fmt.Sprintf("%q id%d: %d, %d partitions", name, topic.TopicID[0], topic.ErrorCode, len(topic.Partitions)))
	}
	return got
}

// TestMetadataOfTopics checks Metadata requests that select topics by name, by id, by both or by
// neither. A duplicate topic must appear once in the response.
func TestMetadataOfTopics(t *testing.T) {
	id := func(n byte) kmsg.MetadataRequestTopic { return kmsg.MetadataRequestTopic{TopicID: kafkaid.ID{n, 0xee}} }
	name := func(s string) kmsg.MetadataRequestTopic { return kmsg.MetadataRequestTopic{Topic: &s} }
	both := name("t")
	both.TopicID = id(2).TopicID
	all := []string{`"__consumer_offsets" id4: 0, 1 partitions`, `"r" id3: 0, 1 partitions`, `"t" id1: 0, 1 partitions`, `"u" id2: 0, 1 partitions`}
	for what, tc := range map[string]struct {
		version int16
		topics  []kmsg.MetadataRequestTopic
		want    []string
	}{
		"all":                   {10, nil, all},
		"all, in version 0":     {0, []kmsg.MetadataRequestTopic{}, []string{`"__consumer_offsets" id0: 0, 1 partitions`, `"r" id0: 0, 1 partitions`, `"t" id0: 0, 1 partitions`, `"u" id0: 0, 1 partitions`}},
		"none":                  {12, []kmsg.MetadataRequestTopic{}, nil},
		"a name twice":          {12, []kmsg.MetadataRequestTopic{name("t"), name("none"), name("t"), name("none")}, []string{`"t" id1: 0, 1 partitions`, `"none" id0: 3, 0 partitions`}},
		"no name":               {12, []kmsg.MetadataRequestTopic{name("no name/")}, []string{`"no name/" id0: 17, 0 partitions`}},
		"an id twice":           {12, []kmsg.MetadataRequestTopic{id(1), id(77), id(1), id(77)}, []string{`"null" id77: 100, 0 partitions`, `"t" id1: 0, 1 partitions`}},
		"ids go before names":   {12, []kmsg.MetadataRequestTopic{name("u"), id(1)}, []string{`"t" id1: 0, 1 partitions`}},
		"a name and an id":      {12, []kmsg.MetadataRequestTopic{both}, []string{`"u" id2: 0, 1 partitions`}},
		"neither":               {12, []kmsg.MetadataRequestTopic{{}, name("t")}, []string{`"" id0: 42, 0 partitions`, `"t" id0: 42, 0 partitions`}},
		"neither, beside an id": {12, []kmsg.MetadataRequestTopic{{}, id(1)}, []string{`"t" id1: 0, 1 partitions`}},
		"an id too early":       {11, []kmsg.MetadataRequestTopic{both, name("u")}, []string{`"t" id2: 42, 0 partitions`, `"u" id0: 42, 0 partitions`}},
	} {
		req := metadataRequest(tc.version)
		req.Topics, req.AllowAutoTopicCreation = tc.topics, false
		env := newStubbedEnv(t)
		env.AutoCreateTopics = false
		if diff := cmp.Diff(tc.want, askTopicSummaries(t, env, req)); diff != "" {
			t.Errorf("%s: %s", what, diff)
		}
	}
}

// TestMetadataCreates checks that a missing topic is created only if both the client and the broker
// allow it, and that the response reports the result.
func TestMetadataCreates(t *testing.T) {
	makes := func(n *testNode, err error) func(context.Context, string, ControllerSender) error {
		return func(_ context.Context, topic string, _ ControllerSender) error {
			if err == nil {
				n.createTopic(topic, 9, 2)
			}
			return err
		}
	}
	for name, tc := range map[string]struct {
		version   int16
		allowed   bool
		create    bool // Whether the broker creates topics automatically.
		zooKeeper bool
		err       error
		want      *kerr.Error
		created   bool
	}{
		"made":                        {12, true, true, false, nil, kerr.UnknownTopicOrPartition, true},
		"made, with ZooKeeper":        {12, true, true, true, nil, kerr.LeaderNotAvailable, true},
		"not wanted":                  {4, false, true, true, nil, kerr.UnknownTopicOrPartition, false},
		"always wanted before 4":      {3, false, true, false, nil, kerr.UnknownTopicOrPartition, true},
		"not allowed":                 {12, true, false, false, nil, kerr.UnknownTopicOrPartition, false},
		"refused":                     {12, true, true, false, kerr.InvalidReplicationFactor, kerr.UnknownTopicOrPartition, false},
		"refused because of its name": {12, true, true, false, kerr.InvalidTopicException, kerr.InvalidTopicException, false},
	} {
		n := newNode(t, 1)
		n.NamesZooKeeper = tc.zooKeeper
		if tc.create {
			n.Fake().OnAutoCreate = makes(n, tc.err)
		}
		req := metadataRequest(tc.version, "new")
		req.AllowAutoTopicCreation = tc.allowed
		want := fmt.Sprintf(`"new" id0: %d, 0 partitions`, tc.want.Code)
		if diff := cmp.Diff([]string{want}, askTopicSummaries(t, n.HandlerEnv, req)); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
		if _, created := n.Image().Topic("new"); created != tc.created {
			t.Errorf("%s: the topic exists: %t", name, created)
		}
	}
}

// TestMetadataWarnsOfLoopback checks that Metadata calls WarnLoopback if this broker advertises
// its loopback address to a remote client.
func TestMetadataWarnsOfLoopback(t *testing.T) {
	at := func(s string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(s)) }
	n := newNode(t, 2)
	n.Fake().OnUsesLocalAddress = func(string) bool { return true }
	var hosts []string
	n.Fake().OnWarnLoopback = func(_ *rpc.Conn, host string) { hosts = append(hosts, host) }
	call := rawRequestOf(metadataRequest(12))
	call.Conn.Local, call.Conn.Peer = at("127.0.0.1:9092"), at("10.0.0.9:1")
	answer, err := n.Serve(t.Context(), call)
	if err != nil {
		t.Fatal(err)
	}
	answer.Release()
	if diff := cmp.Diff([]string{"127.0.0.1"}, hosts); diff != "" {
		t.Error(diff)
	}
}

// TestDescribeTopicPartitions checks that pagination returns each partition once, and that an invalid
// cursor fails every requested topic. It covers case O17 in docs/evidence/cases.md.
func TestDescribeTopicPartitions(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("a", 1, 3)
	n.createTopic("c", 2, 2)
	type place struct {
		topic     string
		partition int32
	}
	for name, tc := range map[string]struct {
		ask    []string
		cursor *place
		limit  int32
		want   []place
		next   *place
		code   int16 // The expected error code of every topic.
	}{
		"both":                             {[]string{"c", "a"}, nil, 10, []place{{"a", 0}, {"a", 1}, {"a", 2}, {"c", 0}, {"c", 1}}, nil, 0},
		"a page ends in a topic":           {[]string{"a", "c"}, nil, 2, []place{{"a", 0}, {"a", 1}}, &place{"a", 2}, 0},
		"the next page":                    {[]string{"a", "c"}, &place{"a", 2}, 2, []place{{"a", 2}, {"c", 0}}, &place{"c", 1}, 0},
		"the last page":                    {[]string{"a", "c"}, &place{"c", 1}, 2, []place{{"c", 1}}, nil, 0},
		"a page ends with a topic":         {[]string{"a", "c"}, nil, 3, []place{{"a", 0}, {"a", 1}, {"a", 2}}, &place{"c", 0}, 0},
		"a limit of nothing":               {[]string{"a"}, nil, 0, []place{{"a", 0}}, &place{"a", 1}, 0},
		"a negative limit":                 {[]string{"a"}, nil, -5, []place{{"a", 0}}, &place{"a", 1}, 0},
		"a cursor at a topic not asked":    {[]string{"a"}, &place{"c", 0}, 10, nil, nil, kerr.InvalidRequest.Code},
		"a cursor between topics asked":    {[]string{"a", "c"}, &place{"b", 0}, 10, nil, nil, kerr.InvalidRequest.Code},
		"a cursor at a negative partition": {[]string{"a"}, &place{"a", -1}, 10, nil, nil, kerr.InvalidRequest.Code},
		"all, and a cursor between topics": {nil, &place{"b", 1}, 10, []place{{"c", 0}, {"c", 1}}, nil, 0},
		"all, and a negative partition":    {nil, &place{"a", -1}, 10, nil, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			req := kmsg.NewPtrDescribeTopicPartitionsRequest()
			req.ResponsePartitionLimit = tc.limit
			for _, topic := range tc.ask {
				req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: topic})
			}
			if tc.cursor != nil {
				req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: tc.cursor.topic, Partition: tc.cursor.partition}
			}
			resp := ask(t, n.HandlerEnv, req).(*kmsg.DescribeTopicPartitionsResponse)
			var got []place
			for _, rt := range resp.Topics {
				if rt.ErrorCode != tc.code {
					t.Errorf("%s: error %d, want %d", *rt.Topic, rt.ErrorCode, tc.code)
				}
				for _, p := range rt.Partitions {
					got = append(got, place{*rt.Topic, p.Partition})
				}
			}
			if tc.code != 0 && len(resp.Topics) != len(tc.ask) {
				t.Errorf("%d topics are refused of %d", len(resp.Topics), len(tc.ask))
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("got %v, want %v", got, tc.want)
			}
			switch next := resp.NextCursor; {
			case (next == nil) != (tc.next == nil):
				t.Errorf("the next cursor is %v, want %v", next, tc.next)
			case next != nil && *tc.next != place{next.Topic, next.Partition}:
				t.Errorf("the next cursor is %v, want %v", *next, *tc.next)
			}
		})
	}
}
