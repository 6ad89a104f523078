package api

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// unavailableGroups is a group coordinator whose calls fail with err.
type unavailableGroups struct {
	minimalGroups
	err error
}

func (g unavailableGroups) CallShard(context.Context, string, any) (any, error) { return nil, g.err }

func (g unavailableGroups) CallAllShards(context.Context, func() any) ([]any, error) {
	return nil, g.err
}

func (g unavailableGroups) FindCoordinator(context.Context, string) (int32, error) { return 0, g.err }

func (g unavailableGroups) WriteTxnMarker(context.Context, int32, coordinator.TxnMarker) error {
	return g.err
}

// unavailableTxns is a transaction coordinator whose calls fail with err.
type unavailableTxns struct{ err error }

func (x unavailableTxns) CallShard(context.Context, string, any) (any, error) { return nil, x.err }

func (x unavailableTxns) CallAllShards(context.Context, func() any) ([]any, error) { return nil, x.err }

func (x unavailableTxns) FindCoordinator(context.Context, string) (int32, error) { return 0, x.err }

// unanswered has the expected responses to requests of rightsTable when the coordinator fails. CODE
// is a placeholder for the error code. The parts of a request that need no coordinator get their
// usual result.
var unanswered = map[string]string{
	"FindCoordinator": `{Coordinators:[{Key:"g" NodeID:-1 Port:-1 COORDINATOR_NOT_AVAILABLE ErrorMessage:""} {Key:"h" NodeID:-1 Port:-1 COORDINATOR_NOT_AVAILABLE ErrorMessage:""}]}`,
	"FindCoordinator of transactions version 1": `{COORDINATOR_NOT_AVAILABLE ErrorMessage:"The coordinator is not available." NodeID:-1 Port:-1}`,
	"InitProducerId of a transactional id":      `{CODE ProducerEpoch:-1}`,
	"AddPartitionsToTxn":                        `{Topics:[{Topic:"t" Partitions:[{CODE}]} {Topic:"u" Partitions:[{CODE}]}]}`,
	"AddPartitionsToTxn by a broker":            `{Transactions:[{TransactionalID:"id" Topics:[{Topic:"t" Partitions:[{CODE}]} {Topic:"__consumer_offsets" Partitions:[{CODE}]}]}]}`,
	"AddOffsetsToTxn":                           `{CODE}`,
	"EndTxn":                                    `{CODE}`,
	"TxnOffsetCommit":                           `{Topics:[{Topic:"t" Partitions:[{Partition:1 UNKNOWN_TOPIC_OR_PARTITION} {CODE}]} {Topic:"u" Partitions:[{Partition:1 UNKNOWN_TOPIC_OR_PARTITION} {CODE}]} {Topic:"none" Partitions:[{UNKNOWN_TOPIC_OR_PARTITION} {Partition:1 UNKNOWN_TOPIC_OR_PARTITION}]}]}`,
	"DescribeTransactions":                      `{TransactionStates:[{CODE TransactionalID:"b"} {CODE TransactionalID:"a"}]}`,
	"ListTransactions":                          `{CODE}`,
	"WriteTxnMarkers by a broker":               `{Markers:[{ProducerID:7 Topics:[{Topic:"t" Partitions:[{} {Partition:1 UNKNOWN_TOPIC_OR_PARTITION}]} {Topic:"__consumer_offsets" Partitions:[{NOT_LEADER_FOR_PARTITION}]}]} {ProducerID:8 Topics:[{Topic:"u" Partitions:[{}]}]}]}`,
	"JoinGroup":                                 `{CODE MemberID:"mine"}`,
	"JoinGroup version 6":                       `{CODE Protocol:"" MemberID:"mine"}`,
	"SyncGroup":                                 `{CODE MemberAssignment:0 bytes}`,
	"Heartbeat":                                 `{CODE}`,
	"LeaveGroup":                                `{CODE}`,
	"ListGroups":                                `{CODE}`,
	"DescribeGroups":                            `{Groups:[{CODE Group:"h"} {CODE Group:"g"}]}`,
	"DeleteGroups":                              `{Groups:[{Group:"h" CODE} {Group:"g" CODE}]}`,
	"ConsumerGroupHeartbeat":                    `{CODE}`,
	"ConsumerGroupDescribe":                     `{Groups:[{CODE Group:"h"} {CODE Group:"g"}]}`,
	"StreamsGroupHeartbeat":                     `{CODE Status:[]}`,
	"StreamsGroupDescribe":                      `{Groups:[{CODE Group:"g"}]}`,
	"OffsetCommit":                              `{Topics:[{Topic:"t" Partitions:[{Partition:1 UNKNOWN_TOPIC_OR_PARTITION} {CODE}]} {Topic:"u" Partitions:[{Partition:1 UNKNOWN_TOPIC_OR_PARTITION} {CODE}]} {Topic:"none" Partitions:[{UNKNOWN_TOPIC_OR_PARTITION} {Partition:1 UNKNOWN_TOPIC_OR_PARTITION}]} {Partitions:[{UNKNOWN_TOPIC_OR_PARTITION} {Partition:1 UNKNOWN_TOPIC_OR_PARTITION}]}]}`,
	"OffsetCommit by id":                        `{Topics:[{TopicID:id1 Partitions:[{Partition:1 UNKNOWN_TOPIC_OR_PARTITION} {CODE}]} {TopicID:id2 Partitions:[{Partition:1 UNKNOWN_TOPIC_OR_PARTITION} {CODE}]} {TopicID:id77 Partitions:[{UNKNOWN_TOPIC_ID} {Partition:1 UNKNOWN_TOPIC_ID}]}]}`,
	"OffsetFetch":                               `{Groups:[{Group:"g" CODE} {Group:"h" CODE}]}`,
	"OffsetFetch version 1":                     `{Topics:[{Topic:"t" Partitions:[{Offset:-1 Metadata:"" CODE} {Partition:1 Offset:-1 Metadata:"" CODE}]} {Topic:"u" Partitions:[{Offset:-1 Metadata:"" CODE}]}]}`,
	"OffsetDelete":                              `{CODE}`,
}

func authzCaseNamed(t *testing.T, name string) authzCase {
	t.Helper()
	for _, row := range rightsTable {
		if row.name == name {
			return row
		}
	}
	t.Fatalf("no row %q", name)
	return authzCase{}
}

// TestNoCoordinator checks the responses when the coordinator is loading, is on another broker, or is
// unavailable.
func TestNoCoordinator(t *testing.T) {
	for err, code := range map[error]string{
		coordinator.ErrLoading:        "COORDINATOR_LOAD_IN_PROGRESS",
		coordinator.ErrNotCoordinator: "NOT_COORDINATOR",
		coordinator.ErrUnavailable:    "COORDINATOR_NOT_AVAILABLE",
	} {
		for name, want := range unanswered {
			t.Run(name, func(t *testing.T) {
				env := newStubbedEnv(t)
				env.Groups, env.Transactions = unavailableGroups{err: err}, unavailableTxns{err}
				want := strings.ReplaceAll(want, "CODE", code)
				if name == "Heartbeat" && errors.Is(err, coordinator.ErrLoading) {
					want = "{}" // The member gets a full session timeout after the group is loaded.
				}
				if diff := cmp.Diff(want, formatResponse(serveAndDecode(t, env, authzCaseNamed(t, name).newCall()))); diff != "" {
					t.Errorf("when %v: %s", err, diff)
				}
			})
		}
	}
}

// TestClientIsGone checks that a request gets no response if its client disconnects during a call to
// a coordinator or to the controller.
func TestClientIsGone(t *testing.T) {
	names := []string{
		"InitProducerId of a transactional id", "AddPartitionsToTxn", "AddPartitionsToTxn by a broker", "AddOffsetsToTxn",
		"EndTxn", "TxnOffsetCommit", "DescribeTransactions", "ListTransactions", "WriteTxnMarkers by a broker", "JoinGroup", "SyncGroup",
		"Heartbeat", "LeaveGroup", "ListGroups", "DescribeGroups", "DeleteGroups", "ConsumerGroupHeartbeat", "ConsumerGroupDescribe",
		"OffsetCommit", "OffsetFetch", "OffsetFetch version 1", "OffsetDelete", "InitProducerId", "Produce in a transaction",
	}
	for name := range uncontrolled {
		names = append(names, name)
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			env := newStubbedEnv(t)
			env.Groups, env.Transactions = unavailableGroups{err: context.Canceled}, unavailableTxns{context.Canceled}
			env.Fake().OnCallAndApply = func(context.Context, controller.ClientRequest) (kmsg.Response, error) { return nil, context.Canceled }
			env.Fake().OnNextID = func(context.Context) (int64, error) { return 0, context.Canceled }
			env.Authorizer = authorizeFunc(denyResourceType(kmsg.ACLResourceTypeUnknown)) // Changes of ACLs need an authorizer.
			cancel()
			if _, err := env.Serve(ctx, authzCaseNamed(t, name).newCall()); !errors.Is(err, context.Canceled) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// uncontrolled has the expected responses to requests of rightsTable when the controller fails. CODE
// and TEXT are placeholders for the error code and its message.
var uncontrolled = map[string]string{
	"CreateAcls":                     `{Results:[{CODE}]}`,
	"DeleteAcls":                     `{Results:[{CODE}]}`,
	"AlterUserScramCredentials":      `{Results:[{User:"a" CODE}]}`,
	"AlterClientQuotas":              `{Entries:[{CODE Entity:[{Type:"user"}]}]}`,
	"CreateDelegationToken":          `{CODE PrincipalType:"User" PrincipalName:"a" TokenRequesterPrincipalType:"User" TokenRequesterPrincipalName:"a" ` + tokenFailureFields + `}`,
	"RenewDelegationToken":           `{CODE ExpiryTimestamp:-1}`,
	"ExpireDelegationToken":          `{CODE ExpiryTimestamp:-1}`,
	"UpdateFeatures":                 `{CODE}`,
	"ElectLeaders":                   `{CODE Topics:[{Topic:"t" Partitions:[{Partition:1 CODE ErrorMessage:"TEXT"} {Partition:5 CODE ErrorMessage:"TEXT"}]} {Topic:"u" Partitions:[{Partition:6 CODE ErrorMessage:"TEXT"}]}]}`,
	"AlterPartitionReassignments":    `{CODE ErrorMessage:"TEXT" Topics:[{Topic:"t" Partitions:[{Partition:1 CODE ErrorMessage:"TEXT"}]}]}`,
	"ListPartitionReassignments":     `{CODE ErrorMessage:"TEXT" Topics:[{Topic:"t" Partitions:[{Partition:1}]}]}`,
	"CreateTopics":                   `{Topics:[{Topic:"a" CODE ErrorMessage:"TEXT" Configs:[]} {Topic:"twice" CODE ErrorMessage:"TEXT" Configs:[]} {Topic:"__cluster_metadata" CODE ErrorMessage:"TEXT" Configs:[]} {Topic:"twice" CODE ErrorMessage:"TEXT" Configs:[]} {Topic:"b" TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Authorization failed." Configs:[]}]}`,
	"DeleteTopics by name":           `{Topics:[{Topic:"t" CODE} {Topic:"twice" CODE} {Topic:"none" CODE} {Topic:"twice" CODE}]}`,
	"DeleteTopics by name and by id": `{Topics:[{TopicID:id2 TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."} {Topic:"t" CODE} {CODE} {Topic:"u" TopicID:id2 CODE}]}`,
	"CreatePartitions":               `{Topics:[{Topic:"u" TOPIC_AUTHORIZATION_FAILED} {Topic:"twice" CODE ErrorMessage:"TEXT"} {Topic:"t" CODE ErrorMessage:"TEXT"} {Topic:"twice" CODE ErrorMessage:"TEXT"}]}`,
	"AlterConfigs":                   `{Resources:[{INVALID_REQUEST ErrorMessage:"Unexpected broker id, expected 1, but received 2" ResourceType:BROKER ResourceName:"2"} {INVALID_REQUEST ErrorMessage:"Node id must be an integer, but it is: x" ResourceType:BROKER ResourceName:"x"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 3" ResourceType:UNKNOWN ResourceName:"odd"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {CODE ResourceType:GROUP_CONFIG ResourceName:"g"} {CODE ResourceType:TOPIC ResourceName:"t"} {CODE ResourceType:BROKER ResourceName:"1"} {CODE ResourceType:CLIENT_METRICS ResourceName:"c"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 8" ResourceType:BROKER_LOGGER ResourceName:"1"} {CODE ResourceType:BROKER}]}`,
	"IncrementalAlterConfigs":        `{Resources:[{INVALID_REQUEST ErrorMessage:"Unexpected broker id, expected 1, but received 2" ResourceType:BROKER ResourceName:"2"} {INVALID_REQUEST ErrorMessage:"Node id must be an integer, but it is: x" ResourceType:BROKER ResourceName:"x"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 3" ResourceType:UNKNOWN ResourceName:"odd"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {CODE ResourceType:GROUP_CONFIG ResourceName:"g"} {CODE ResourceType:TOPIC ResourceName:"t"} {CODE ResourceType:BROKER ResourceName:"1"} {CODE ResourceType:CLIENT_METRICS ResourceName:"c"} {INVALID_REQUEST ErrorMessage:"This broker's loggers have no levels of their own." ResourceType:BROKER_LOGGER ResourceName:"1"} {CODE ResourceType:BROKER}]}`,
}

// TestNoController checks that admin requests fail with retriable error codes when the controller is
// unavailable.
func TestNoController(t *testing.T) {
	timedOut, moved := [2]string{"REQUEST_TIMED_OUT", "The request timed out."}, [2]string{"NOT_CONTROLLER", "This is not the correct controller for this cluster."}
	for err, told := range map[error][2]string{
		context.DeadlineExceeded:      timedOut,
		coordinator.ErrLoading:        moved,
		coordinator.ErrNotCoordinator: moved,
		coordinator.ErrUnavailable:    timedOut,
	} {
		for name, want := range uncontrolled {
			t.Run(name, func(t *testing.T) {
				env := newStubbedEnv(t)
				env.Fake().OnCallAndApply = func(context.Context, controller.ClientRequest) (kmsg.Response, error) { return nil, err }
				// Topics u and b are not authorized. They must keep their authorization errors.
				a := &recordingAuthorizer{asked: map[string]bool{}, grants: func(right string) bool {
					return !strings.HasSuffix(right, " u") && !strings.HasSuffix(right, " b") && right != "CREATE CLUSTER "+clusterName && right != "DELETE CLUSTER "+clusterName
				}}
				env.Authorizer = authorizeFunc(a.authorize)
				want := strings.NewReplacer("CODE", told[0], "TEXT", told[1]).Replace(want)
				if diff := cmp.Diff(want, formatResponse(serveAndDecode(t, env, authzCaseNamed(t, name).newCall()))); diff != "" {
					t.Errorf("when %v: %s", err, diff)
				}
			})
		}
	}
}
