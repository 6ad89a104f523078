package api

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestConsumerGroupsThatAreOff checks that ConsumerGroupHeartbeat and ConsumerGroupDescribe fail with
// UNSUPPORTED_VERSION if the feature group.version is 0.
func TestConsumerGroupsThatAreOff(t *testing.T) {
	for level, want := range map[int16]int16{0: kerr.UnsupportedVersion.Code, 1: 0, 2: 0} {
		env := newStubbedEnv(t)
		env.Fake().OnFeatures = func() Features { return Features{Finalized: map[string]int16{groupFeature: level}} }
		if got := ask(t, env, authzCaseNamed(t, "ConsumerGroupHeartbeat").req()).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode; got != want {
			t.Errorf("heartbeat at level %d: %d, want %d", level, got, want)
		}
		groups := ask(t, env, authzCaseNamed(t, "ConsumerGroupDescribe").req()).(*kmsg.ConsumerGroupDescribeResponse).Groups
		if len(groups) != 2 || groups[0].Group != "h" || groups[1].Group != "g" || groups[0].ErrorCode != want || groups[1].ErrorCode != want {
			t.Errorf("describing at level %d: %+v, want %d", level, groups, want)
		}
	}
}

// TestUnknownIDsAreNotDeleted checks that the broker forwards an unknown topic id to the controller
// only if the client may delete every topic. An id that the request repeats is always forwarded.
func TestUnknownIDsAreNotDeleted(t *testing.T) {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version = 6
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: kafkaid.ID{77}}, {TopicID: kafkaid.ID{78}}, {TopicID: kafkaid.ID{78}}}
	env := newStubbedEnv(t)
	if diff := cmp.Diff(`{Topics:[{TopicID:id77} {TopicID:id78} {TopicID:id78}]}`, formatResponse(ask(t, env, req))); diff != "" {
		t.Error(diff)
	}
	env.Authorizer = authorizeFunc(denyResourceType(kmsg.ACLResourceTypeCluster))
	want := `{Topics:[{TopicID:id77 UNKNOWN_TOPIC_ID ErrorMessage:"This server does not host this topic ID."} {TopicID:id78} {TopicID:id78}]}`
	if diff := cmp.Diff(want, formatResponse(ask(t, env, req))); diff != "" {
		t.Error(diff)
	}
}

// TestNamedTwiceIsRefused checks that a duplicate topic in DeleteTopics reaches the controller even
// if the client has no permissions, so that the controller can reject it as a duplicate. The other
// topics of the request are authorized as usual.
func TestNamedTwiceIsRefused(t *testing.T) {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version = 6
	for _, name := range []string{"t", "u", "u"} {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: kmsg.StringPtr(name)})
	}
	env := newStubbedEnv(t)
	env.Authorizer = authorizeFunc(func(*rpc.Conn, kmsg.ACLOperation, kmsg.ACLResourceType, string) bool { return false })
	want := `{Topics:[{Topic:"t" TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."} {Topic:"u"} {Topic:"u"}]}`
	if diff := cmp.Diff(want, formatResponse(ask(t, env, req))); diff != "" {
		t.Error(diff)
	}
}

// wrongTopicReplicas is a ReplicaManager that always returns partition 0 of topic u.
type wrongTopicReplicas struct{ ReplicaManager }

func (o wrongTopicReplicas) Partition(string, int32) (*replica.Partition, error) {
	return o.ReplicaManager.Partition("u", 0)
}

// TestTopicsMadeAgain checks that Fetch and Produce fail if the local replica has a different topic
// id than the metadata image. This happens when a topic is deleted and created again.
func TestTopicsMadeAgain(t *testing.T) {
	env := newStubbedEnv(t)
	env.Replicas = wrongTopicReplicas{env.Replicas}
	codes := func(resp kmsg.Response) [2]int16 {
		topics := resp.(*kmsg.FetchResponse).Topics
		return [2]int16{topics[0].Partitions[0].ErrorCode, topics[1].Partitions[0].ErrorCode}
	}
	if got, want := codes(ask(t, env, fetchTwoTopics(12, -1))), [2]int16{kerr.NotLeaderForPartition.Code, 0}; got != want {
		t.Errorf("Fetch by name: %d, want %d", got, want)
	}
	if got, want := codes(ask(t, env, fetchTwoTopics(13, -1))), [2]int16{kerr.InconsistentTopicID.Code, 0}; got != want {
		t.Errorf("Fetch by id: %d, want %d", got, want)
	}
	produced := ask(t, env, produceTwoTopics(nil, batch.DefaultHeaderFields(0, -1))).(*kmsg.ProduceResponse).Topics
	if got, want := [2]int16{produced[0].Partitions[0].ErrorCode, produced[1].Partitions[0].ErrorCode}, [2]int16{kerr.NotLeaderForPartition.Code, 0}; got != want {
		t.Errorf("Produce: %d, want %d", got, want)
	}
}

// TestListOffsetsCommitted checks that with read_committed, the latest offset is the first offset of
// the open transaction.
func TestListOffsetsCommitted(t *testing.T) {
	env := newStubbedEnv(t)
	if got := ask(t, env, authzCaseNamed(t, "Produce in a transaction").req()).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; got != 0 {
		t.Fatal(got)
	}
	for isolation, want := range map[int8]int64{0: 2, 1: 1} {
		req := authzCaseNamed(t, "ListOffsets").req().(*kmsg.ListOffsetsRequest)
		req.IsolationLevel = isolation
		if got := ask(t, env, req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset; got != want {
			t.Errorf("isolation %d: %d, want %d", isolation, got, want)
		}
	}
}

// TestMarkersOfOldCoordinators checks that a transaction marker with an old coordinator epoch is
// rejected, and that the other partitions of the request are not affected.
func TestMarkersOfOldCoordinators(t *testing.T) {
	env := newStubbedEnv(t)
	for _, tc := range []struct {
		epoch int32
		want  int16
	}{{5, 0}, {4, kerr.TransactionCoordinatorFenced.Code}, {5, 0}} {
		req := txnMarkersRequest().(*kmsg.WriteTxnMarkersRequest)
		req.Markers = req.Markers[:1]
		req.Markers[0].CoordinatorEpoch = tc.epoch
		got := ask(t, env, req).(*kmsg.WriteTxnMarkersResponse).Markers[0].Topics
		if got[0].Partitions[0].ErrorCode != tc.want || got[0].Partitions[1].ErrorCode != kerr.UnknownTopicOrPartition.Code || got[1].Partitions[0].ErrorCode != 0 {
			t.Errorf("epoch %d: %+v", tc.epoch, got)
		}
	}
}

// TestBadFilters checks that ListTransactions rejects an invalid pattern without calling the
// coordinator.
func TestBadFilters(t *testing.T) {
	env := newStubbedEnv(t)
	env.Transactions = unavailableTxns{errors.New("the coordinator was asked")}
	req := kmsg.NewPtrListTransactionsRequest()
	req.Version, req.TransactionalIDPattern = 2, kmsg.StringPtr("(")
	if got := ask(t, env, req).(*kmsg.ListTransactionsResponse).ErrorCode; got != kerr.InvalidRegularExpression.Code {
		t.Errorf("got %d", got)
	}
}

// recordingGroups is a group coordinator that records the input of CallAllShards.
type recordingGroups struct {
	stubGroups
	got *any
}

func (n recordingGroups) CallAllShards(_ context.Context, newInput func() any) ([]any, error) {
	*n.got = newInput()
	return nil, nil
}

type recordingTxns struct {
	stubTxns
	got *any
}

func (n recordingTxns) CallAllShards(_ context.Context, newInput func() any) ([]any, error) {
	*n.got = newInput()
	return nil, nil
}

// TestWhatShardsAreAsked checks that ListGroups and ListTransactions pass their filters to the
// coordinator shards. ListGroups must also pass the client id.
func TestWhatShardsAreAsked(t *testing.T) {
	env := newStubbedEnv(t)
	var groups, txns any
	env.Groups, env.Transactions = recordingGroups{got: &groups}, recordingTxns{got: &txns}
	list := kmsg.NewPtrListGroupsRequest()
	list.Version, list.StatesFilter = 5, []string{"Empty"}
	ask(t, env, list)
	if rq, ok := groups.(group.ClientRequest); !ok || rq.ClientID != "test-client" || rq.Body.(*kmsg.ListGroupsRequest).StatesFilter[0] != "Empty" {
		t.Errorf("ListGroups asks %+v", groups)
	}
	listTxns := kmsg.NewPtrListTransactionsRequest()
	listTxns.StateFilters = []string{"Ongoing", "Odd"}
	resp := ask(t, env, listTxns).(*kmsg.ListTransactionsResponse)
	want, _, _ := txn.NewListFilter(listTxns)
	if rq, ok := txns.(txn.ListTransactionsRequest); !ok || formatListFilter(rq.Filter) != formatListFilter(want) {
		t.Errorf("ListTransactions asks %+v, want %+v", txns, want)
	}
	if diff := cmp.Diff([]string{"Odd"}, resp.UnknownStateFilters); diff != "" {
		t.Error(diff)
	}
}

func TestClientsWithoutAnID(t *testing.T) {
	id := "c"
	if a, b := (&rpc.Request{}).ClientIDOrEmpty(), (&rpc.Request{ClientID: &id}).ClientIDOrEmpty(); a != "" || b != "c" {
		t.Errorf("%q and %q", a, b)
	}
}

// TestLogLevel checks that logLevelName returns the log4j name of the lowest level that a logger
// has enabled.
func TestLogLevel(t *testing.T) {
	for want, level := range map[string]slog.Level{"DEBUG": -9, "INFO": slog.LevelInfo, "WARN": slog.LevelWarn, "ERROR": slog.LevelError, "OFF": slog.LevelError + 5} {
		l := slog.New(slog.NewTextHandler(&strings.Builder{}, &slog.HandlerOptions{Level: level}))
		if got := (&HandlerEnv{Logger: l}).logLevelName(); got != want {
			t.Errorf("%v: %s, want %s", level, got, want)
		}
	}
}

func formatListFilter(f txn.ListFilter) string { return fmt.Sprintf("%+v", f) }
