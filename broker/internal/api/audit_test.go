package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/tagged/quarantinestate"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
)

// auditRecorder is an audit log in memory.
type auditRecorder struct {
	AuditLog

	entries []auditlog.Entry
}

func (r *auditRecorder) Record(entries ...auditlog.Entry) { r.entries = append(r.entries, entries...) }

// unauditedAPIs are the requests that change nothing, or only the state that clients and nodes keep in their daily work.
// Each other request of the client listeners must write an audit entry.
var unauditedAPIs = []kmsg.Key{
	kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.GetTelemetrySubscriptions, kmsg.PushTelemetry,
	kmsg.Produce, kmsg.Fetch, kmsg.ShareFetch, kmsg.ShareAcknowledge, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch, kmsg.OffsetFetch,
	kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.EndTxn, kmsg.TxnOffsetCommit,
	kmsg.FindCoordinator, kmsg.JoinGroup, kmsg.SyncGroup, kmsg.Heartbeat, kmsg.ConsumerGroupHeartbeat, kmsg.ShareGroupHeartbeat,
	kmsg.StreamsGroupHeartbeat, kmsg.StreamsGroupTopologyDescriptionUpdate,
	kmsg.InitializeShareGroupState, kmsg.ReadShareGroupState, kmsg.WriteShareGroupState, kmsg.DeleteShareGroupState, kmsg.ReadShareGroupStateSummary,
	kmsg.Metadata, // The topics that it creates get the entries of CreateTopics.
}

func isQuery(key kmsg.Key) bool {
	return strings.Contains(key.Name(), "Describe") || strings.HasPrefix(key.Name(), "List")
}

// auditedExchange is a request with its outcome.
type auditedExchange struct {
	req  kmsg.Request
	resp kmsg.Response
	err  error
}

// auditedExchanges has the changes that the stubs of rightsTable do not make, by the entry that they must write.
func auditedExchanges() map[string]auditedExchange {
	tagsOf := func(put func(*kmsg.Tags)) (tags kmsg.Tags) {
		put(&tags)
		return tags
	}
	return map[string]auditedExchange{
		"deletion DeleteTopics topic gone | unknown outcome: REQUEST_TIMED_OUT": {
			req: &kmsg.DeleteTopicsRequest{TopicNames: []string{"gone"}}, err: context.Canceled,
		},
		"change AlterConfigs broker 1 | log.retention.ms: 7; ssl.key.password: [hidden]": {
			req: &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1",
				Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "ssl.key.password", Value: new("x")}, {Name: "log.retention.ms", Value: new("7")}},
			}}},
		},
		"change AlterReplicaLogDirs topic t | partition 0: /b": {
			req: &kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{
				Dir: "/b", Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: "t", Partitions: []int32{0, 1}}},
			}}},
			resp: &kmsg.AlterReplicaLogDirsResponse{Topics: []kmsg.AlterReplicaLogDirsResponseTopic{{
				Topic: "t", Partitions: []kmsg.AlterReplicaLogDirsResponseTopicPartition{{}, {Partition: 1, ErrorCode: kerr.ReplicaNotAvailable.Code}},
			}}},
		},
		"change AlterClientQuotas quota user=<default> | request_percentage: 5": {
			req: &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
				Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user"}}, Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: "request_percentage", Value: 5}},
			}}},
		},
		"change DeleteACLs topic t | ACL 1: was DENY READ for User:bob from *, LITERAL": {
			req: new(kmsg.DeleteACLsRequest),
			resp: &kmsg.DeleteACLsResponse{Results: []kmsg.DeleteACLsResponseResult{{MatchingACLs: []kmsg.DeleteACLsResponseResultMatchingACL{{
				ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "t", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
				Principal: "User:bob", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeDeny,
			}}}}},
		},
		"deletion ElectLeaders topic t | leader of partition 0: 1 -> 1": {
			req:  &kmsg.ElectLeadersRequest{ElectionType: 1},
			resp: &kmsg.ElectLeadersResponse{Topics: []kmsg.ElectLeadersResponseTopic{{Topic: "t", Partitions: []kmsg.ElectLeadersResponseTopicPartition{{}}}}},
		},
		"deletion DiscardQuarantine quarantine x | ": {
			req: &kmsg.DescribeLogDirsRequest{UnknownTags: tagsOf(func(tags *kmsg.Tags) {
				quarantinestate.Ask.Put(tags, quarantinestate.Request{Action: quarantinestate.Discard, ID: "x"})
			})},
		},
		"change mirror promote mirror old | ": {
			req: &kmsg.DescribeClusterRequest{UnknownTags: tagsOf(func(tags *kmsg.Tags) {
				mirrorstate.CommandField.Put(tags, mirrorstate.Command{Action: mirrorstate.Promote, Source: "old", Apply: true})
			})},
			resp: &kmsg.DescribeClusterResponse{UnknownTags: tagsOf(func(tags *kmsg.Tags) { mirrorstate.ReplyField.Put(tags, mirrorstate.Reply{}) })},
		},
		"deletion tables drop table 7, topic t | ": {
			req: &kmsg.DescribeClusterRequest{UnknownTags: tagsOf(func(tags *kmsg.Tags) {
				tablestate.RequestField.Put(tags, tablestate.Request{Action: tablestate.Drop, Topic: "t", TableID: "7"})
			})},
			resp: &kmsg.DescribeClusterResponse{UnknownTags: tagsOf(func(tags *kmsg.Tags) { tablestate.ReplyField.Put(tags, tablestate.Reply{}) })},
		},
	}
}

// TestEachChangeIsAudited sends each request of rightsTable, which covers all APIs, as an administrator's tool.
func TestEachChangeIsAudited(t *testing.T) {
	audited := map[kmsg.Key]bool{}
	for _, row := range rightsTable {
		env, log, call := newStubbedEnv(t), new(auditRecorder), row.newCall()
		env.Audit, env.Authorizer, call.ClientID = log, authorizeFunc((&recordingAuthorizer{
			grants: func(string) bool { return true }, asked: map[string]bool{},
		}).authorize), new("adminclient-1")
		serveAndDecode(t, env, call)
		for _, e := range log.entries {
			audited[kmsg.Key(call.Key)] = true
			if e.Kind == auditlog.Failure || e.Principal == "" || e.Action == "" || e.Type == "" || e.Note != "" {
				t.Errorf("%s: incomplete entry %+v", row.name, e)
			}
		}
	}
	for want, exchange := range auditedExchanges() {
		env, log := newStubbedEnv(t), new(auditRecorder)
		env.Audit = log
		env.beginAudit(t.Context(), &rpc.Request{Conn: new(rpc.Conn)}, exchange.req).finish(exchange.resp, exchange.err)
		var got []string
		for _, e := range log.entries {
			got = append(got, fmt.Sprint(e.Kind, " ", e.Action, " ", e.Resource(), " | ", e.Details()))
		}
		if audited[kmsg.Key(exchange.req.Key())] = true; strings.Join(got, "\n") != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for key := range forClients {
		if !audited[key] && !isQuery(key) && !slices.Contains(unauditedAPIs, key) {
			t.Errorf("%s writes no audit entry; describe its change in auditchanges.go", key.Name())
		}
	}
}

// TestDeniedRequestIsNoChange also lets the client hang up, which must not make the outcome look unknown.
func TestDeniedRequestIsNoChange(t *testing.T) {
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for _, row := range rightsTable {
		for _, ctx := range []context.Context{t.Context(), gone} {
			env, log, call := newStubbedEnv(t), new(auditRecorder), row.newCall()
			if forClients[kmsg.Key(call.Key)].need == nothing {
				continue
			}
			env.Audit, env.Authorizer, call.ClientID = log, authorizeFunc((&recordingAuthorizer{
				grants: func(string) bool { return false }, asked: map[string]bool{},
			}).authorize), new("adminclient-1")
			env.Serve(ctx, call)
			if i := slices.IndexFunc(log.entries, func(e auditlog.Entry) bool { return e.Kind != auditlog.Failure }); i >= 0 {
				t.Errorf("%s: %+v", row.name, log.entries[i])
			}
			if key := kmsg.Key(call.Key); len(log.entries) == 0 && !isQuery(key) && !slices.Contains(unauditedAPIs, key) {
				t.Errorf("%s: the denial has no entry", row.name)
			}
		}
	}
}
