package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestRefusedAmongServed checks the order of the entries in a response that mixes successful,
// unauthorized, unknown and malformed topics or groups. These classes must come in the same order as
// in Apache Kafka 4.2. Within a class, Kafka has no fixed order.
func TestRefusedAmongServed(t *testing.T) {
	for name, tc := range map[string]struct {
		req     kmsg.Request
		refused []string // The permissions that the client lacks.
		want    string
	}{
		"Metadata": {
			autoCreateRequest("deny", "none", "no name/", "t", "deny2", "nocreate", "u", "new"),
			[]string{"DESCRIBE TOPIC deny", "DESCRIBE TOPIC deny2", "CREATE TOPIC nocreate", "CREATE CLUSTER kafka-cluster"},
			`t, u, none UNKNOWN_TOPIC_OR_PARTITION, no name/ INVALID_TOPIC_EXCEPTION, new UNKNOWN_TOPIC_OR_PARTITION, nocreate TOPIC_AUTHORIZATION_FAILED, deny TOPIC_AUTHORIZATION_FAILED, deny2 TOPIC_AUTHORIZATION_FAILED`,
		},
		"Metadata that makes nothing": {
			metadataRequest(12, "deny", "none", "t", "deny2", "u", "no name/"),
			[]string{"DESCRIBE TOPIC deny", "DESCRIBE TOPIC deny2"},
			`t, u, none UNKNOWN_TOPIC_OR_PARTITION, no name/ INVALID_TOPIC_EXCEPTION, deny TOPIC_AUTHORIZATION_FAILED, deny2 TOPIC_AUTHORIZATION_FAILED`,
		},
		"Metadata by id": {
			metadataByID(1, 77, 2, 78, 3),
			[]string{"DESCRIBE TOPIC t"},
			`id77 UNKNOWN_TOPIC_ID, id78 UNKNOWN_TOPIC_ID, u, r, id1 TOPIC_AUTHORIZATION_FAILED`,
		},
		"ListOffsets": {
			// The broker does not deduplicate unauthorized topics, so each mention gets its own
			// entry.
			listOffsetsRequestFor("deny 0 0", "t 1 0", "none 0", "deny 1", "deny2", "t 1", "empty", "u 0"),
			[]string{"DESCRIBE TOPIC deny", "DESCRIBE TOPIC deny2"},
			`t 1 INVALID_REQUEST 0, none 0 UNKNOWN_TOPIC_OR_PARTITION, u 0, deny 0 TOPIC_AUTHORIZATION_FAILED 0 TOPIC_AUTHORIZATION_FAILED, deny 1 TOPIC_AUTHORIZATION_FAILED, deny2`,
		},
		"DescribeGroups": {
			&kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{"g", "deny", "h", "", "deny2", "deny"}},
			[]string{"DESCRIBE GROUP deny", "DESCRIBE GROUP deny2"},
			`deny GROUP_AUTHORIZATION_FAILED, deny2 GROUP_AUTHORIZATION_FAILED, deny GROUP_AUTHORIZATION_FAILED, g, h, `,
		},
		"ConsumerGroupDescribe": {
			&kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: []string{"g", "deny", "h", "", "deny2", "deny", ""}},
			[]string{"DESCRIBE GROUP deny", "DESCRIBE GROUP deny2"},
			`deny GROUP_AUTHORIZATION_FAILED, deny2 GROUP_AUTHORIZATION_FAILED, deny GROUP_AUTHORIZATION_FAILED,  INVALID_GROUP_ID,  INVALID_GROUP_ID, g, h`,
		},
		"DeleteGroups": {
			&kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{"deny", "g", "deny", "h", "deny2", "g"}},
			[]string{"DELETE GROUP deny", "DELETE GROUP deny2"},
			`g, h, deny GROUP_AUTHORIZATION_FAILED, deny2 GROUP_AUTHORIZATION_FAILED`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := newStubbedEnv(t)
			create := env.Fake().OnAutoCreate
			env.Fake().OnAutoCreate = func(ctx context.Context, topic string, send ControllerSender) error {
				switch topic {
				case "new":
					return create(ctx, topic, send)
				case "no name/":
					return kerr.InvalidTopicException
				}
				return kerr.InvalidReplicationFactor
			}
			a := &recordingAuthorizer{asked: map[string]bool{}, grants: func(right string) bool { return !slices.Contains(tc.refused, right) }}
			env.Authorizer = authorizeFunc(a.authorize)
			if diff := cmp.Diff(tc.want, formatEntries(t, ask(t, env, tc.req))); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// formatEntries lists the topics or groups of a response in their order, each with its error code.
func formatEntries(t *testing.T, resp kmsg.Response) string {
	var out []string
	add := func(name string, errorCode int16) { out = append(out, name+errorSuffix(errorCode)) }
	switch resp := resp.(type) {
	case *kmsg.MetadataResponse:
		for _, rt := range resp.Topics {
			if rt.Topic == nil {
				add(fmt.Sprintf("id%d", rt.TopicID[0]), rt.ErrorCode)
			} else {
				add(*rt.Topic, rt.ErrorCode)
			}
		}
	case *kmsg.ListOffsetsResponse:
		for _, rt := range resp.Topics {
			name := rt.Topic
			for _, p := range rt.Partitions {
				name += fmt.Sprintf(" %d", p.Partition) + errorSuffix(p.ErrorCode)
			}
			add(name, 0)
		}
	case *kmsg.DescribeGroupsResponse:
		for _, g := range resp.Groups {
			add(g.Group, g.ErrorCode)
		}
	case *kmsg.ConsumerGroupDescribeResponse:
		for _, g := range resp.Groups {
			add(g.Group, g.ErrorCode)
		}
	case *kmsg.DeleteGroupsResponse:
		for _, g := range resp.Groups {
			add(g.Group, g.ErrorCode)
		}
	default:
		t.Fatalf("%T", resp)
	}
	return strings.Join(out, ", ")
}

func errorSuffix(errorCode int16) string {
	if errorCode == 0 {
		return ""
	}
	return " " + kerr.TypedErrorForCode(errorCode).Message
}

func autoCreateRequest(topics ...string) *kmsg.MetadataRequest {
	req := metadataRequest(12, topics...)
	req.AllowAutoTopicCreation = true
	return req
}

func metadataByID(ids ...byte) *kmsg.MetadataRequest {
	req := metadataRequest(12)
	for _, id := range ids {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{TopicID: kafkaid.ID{id, 0xee}})
	}
	return req
}

// listOffsetsRequestFor returns a ListOffsets request for the latest offsets. Each argument is a topic name
// followed by partition numbers, such as "t 0 1".
func listOffsetsRequestFor(topics ...string) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = 7, -1
	for _, topic := range topics {
		words := strings.Fields(topic)
		rt := kmsg.ListOffsetsRequestTopic{Topic: words[0]}
		for _, n := range words[1:] {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.Timestamp, p.CurrentLeaderEpoch = int32(n[0]-'0'), -1, -1
			rt.Partitions = append(rt.Partitions, p)
		}
		req.Topics = append(req.Topics, rt)
	}
	return req
}
