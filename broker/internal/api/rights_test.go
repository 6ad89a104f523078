package api

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/protocol/config"
)

// authzCase is one request with its expected responses for different sets of permissions. A
// permission is written as "READ TOPIC t", and a set separates its permissions with "; ".
type authzCase struct {
	name string
	req  func() kmsg.Request
	// suffice lists sets of permissions. Each set alone is enough to get the response in served.
	suffice []string
	served  string
	without []deniedCase
	// operations is true if the response has the authorized operations of topics. TestRights ignores
	// that field, because TestAuthorizedOperations checks it.
	operations bool

	principal    string // Empty for an anonymous client.
	noAuthorizer string // The response of a broker without an authorizer, if it differs from served.
}

func (r authzCase) newCall() *rpc.Request {
	call := rawRequestOf(r.req())
	if r.principal != "" {
		call.Conn.Principal = r.principal
	}
	return call
}

// deniedCase is the expected response for a client that has every permission except those in rights.
type deniedCase struct{ rights, want string }

// rightsTable covers every route, and every permission that its handler checks. The expected
// responses follow Kafka's classes KafkaApis, ControllerApis, AuthHelper and ConfigAdminManager.
var rightsTable = slices.Concat(rightsOfTopics, rightsOfRecords, rightsOfShareSessions, rightsOfShareGroups, rightsOfCluster, rightsOfConfigs, rightsOfGroups, rightsOfStreamsGroups, rightsOfOffsets, rightsOfTransactions, rightsOfSecurity, rightsOfTelemetry)

// splitPermissions splits a list of permissions that are separated by "; ".
func splitPermissions(list string) []string {
	if list == "" {
		return nil
	}
	return strings.Split(list, "; ")
}

var operationsTold = regexp.MustCompile(` AuthorizedOperations:\d+`)

// TestRights checks the response to each request of rightsTable with all permissions, with only a
// sufficient set, and without each required set. It also fails if a handler checks a permission that
// its row does not mention.
func TestRights(t *testing.T) {
	for _, row := range rightsTable {
		t.Run(row.name, func(t *testing.T) {
			asked := map[string]bool{}
			check := func(t *testing.T, want string, grants func(right string) bool) map[string]bool {
				t.Helper()
				a := &recordingAuthorizer{grants: grants, asked: map[string]bool{}}
				env := newStubbedEnv(t)
				if grants != nil {
					env.Authorizer = authorizeFunc(a.authorize)
				}
				got := formatResponse(serveAndDecode(t, env, row.newCall()))
				if row.operations {
					got = operationsTold.ReplaceAllString(got, "")
				}
				if diff := cmp.Diff(want, got); diff != "" {
					t.Error(diff)
				}
				for right := range a.asked {
					asked[right] = true
				}
				return a.asked
			}
			if row.noAuthorizer == "" {
				row.noAuthorizer = row.served
			}
			check(t, row.noAuthorizer, nil)
			t.Run("all", func(t *testing.T) { check(t, row.served, func(string) bool { return true }) })
			known, refused := map[string]bool{}, map[string]bool{}
			for _, set := range row.suffice {
				rights := splitPermissions(set)
				t.Run("only "+set, func(t *testing.T) {
					check(t, row.served, func(right string) bool { return slices.Contains(rights, right) })
				})
				for _, right := range rights {
					known[right] = true
				}
			}
			for _, l := range row.without {
				rights := splitPermissions(l.rights)
				t.Run("without "+l.rights, func(t *testing.T) {
					got := check(t, l.want, func(right string) bool { return !slices.Contains(rights, right) })
					for _, right := range rights {
						if !got[right] {
							t.Errorf("nobody asked for %s", right)
						}
					}
				})
				for _, right := range rights {
					known[right], refused[right] = true, true
				}
			}
			for right := range asked {
				if !known[right] && !(row.operations && strings.Contains(right, " TOPIC ") && !strings.HasPrefix(right, "DESCRIBE ")) {
					t.Errorf("the handler asks for %s, of which the table says nothing", right)
				}
			}
			for right := range known {
				if !refused[right] {
					t.Errorf("the table does not say what is answered without %s", right)
				}
			}
		})
	}
}

// TestEveryRouteIsInTheTableOfRights checks that every route has a row in rightsTable, and that its
// rows include the permission that the route declares.
func TestEveryRouteIsInTheTableOfRights(t *testing.T) {
	rights := map[int16]string{}
	for _, row := range rightsTable {
		key := row.req().Key()
		rights[key] += "; " + strings.Join(row.suffice, "; ")
	}
	for key, r := range routes {
		all, ok := rights[key]
		switch {
		case !ok:
			t.Errorf("%s has no row in rightsTable", kmsg.NameForKey(key))
		case r.need != nothing && !openToAll[kmsg.Key(key)] && !strings.Contains(all, fmt.Sprintf("; %v %v", r.need.operation, r.need.resource)):
			t.Errorf("%s needs %v %v by its route, but its rows say %s", kmsg.NameForKey(key), r.need.operation, r.need.resource, all)
		}
	}
}

// formatResponse formats a response as text. It omits the fields that have their default values.
func formatResponse(resp kmsg.Response) string {
	return formatValue(reflect.ValueOf(resp).Elem())
}

func formatValue(v reflect.Value) string {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return "null"
		}
		return formatValue(v.Elem())
	case reflect.String:
		return fmt.Sprintf("%q", v.String())
	case reflect.Array: // A UUID.
		return fmt.Sprintf("id%d", v.Index(0).Uint())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return fmt.Sprintf("%d bytes", v.Len())
		}
		var parts []string
		for i := range v.Len() {
			parts = append(parts, formatValue(v.Index(i)))
		}
		return "[" + strings.Join(parts, " ") + "]"
	case reflect.Struct:
		return "{" + strings.Join(formatFields(v), " ") + "}"
	}
	return fmt.Sprint(v.Interface())
}

func formatFields(v reflect.Value) (fields []string) {
	usual := reflect.New(v.Type())
	if d, ok := usual.Interface().(interface{ Default() }); ok {
		d.Default()
	}
	for i := range v.NumField() {
		name := v.Type().Field(i).Name
		switch {
		case name == "Version" || name == "UnknownTags":
		case name == "ErrorCode" && v.Field(i).Int() != 0:
			fields = append(fields, kerr.TypedErrorForCode(int16(v.Field(i).Int())).Message)
		case !reflect.DeepEqual(v.Field(i).Interface(), usual.Elem().Field(i).Interface()):
			fields = append(fields, name+":"+formatValue(v.Field(i)))
		}
	}
	return fields
}

// rightsOfCluster has the authorization cases of requests about the whole cluster.
var rightsOfCluster = []authzCase{
	{
		name: "ApiVersions", // Needs no permission.
		req: func() kmsg.Request {
			req := kmsg.NewPtrApiVersionsRequest()
			req.Version, req.ClientSoftwareName = 3, "no name!"
			return req
		},
		served: `{INVALID_REQUEST}`,
	},
	clusterAuthzCase("DescribeQuorum", "DESCRIBE", func() kmsg.Request {
		req := kmsg.NewPtrDescribeQuorumRequest()
		req.Version = 2
		req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: metadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
		return req
	}, `{ErrorMessage:"" Topics:[{Topic:"__cluster_metadata" Partitions:[{ErrorMessage:"" LeaderID:1 LeaderEpoch:3 HighWatermark:9}]}]}`, `{CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed."}`),
	clusterAuthzCase("UpdateFeatures", "ALTER", func() kmsg.Request {
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.Version = 1
		req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: groupFeature, MaxVersionLevel: 1}}
		return req
	}, `{}`, `{CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed."}`),
	clusterAuthzCase("UnregisterBroker", "ALTER", func() kmsg.Request { return kmsg.NewPtrUnregisterBrokerRequest() }, `{}`, `{CLUSTER_AUTHORIZATION_FAILED}`),
	clusterAuthzCase("UnregisterController", "ALTER", func() kmsg.Request { return kmsg.NewPtrUnregisterControllerRequest() }, `{}`, `{CLUSTER_AUTHORIZATION_FAILED}`),
	clusterAuthzCase("AlterReplicaLogDirs", "ALTER", func() kmsg.Request {
		topics := []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: "t", Partitions: []int32{0}}}
		return &kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{Dir: "/other", Topics: topics}}}
	}, `{Topics:[{Topic:"t" Partitions:[{LOG_DIR_NOT_FOUND}]}]}`, `{Topics:[{Topic:"t" Partitions:[{CLUSTER_AUTHORIZATION_FAILED}]}]}`),
	clusterAuthzCase("AddRaftVoter", "ALTER", func() kmsg.Request { return kmsg.NewPtrAddRaftVoterRequest() }, `{}`, `{CLUSTER_AUTHORIZATION_FAILED}`),
	clusterAuthzCase("RemoveRaftVoter", "ALTER", func() kmsg.Request { return kmsg.NewPtrRemoveRaftVoterRequest() }, `{}`, `{CLUSTER_AUTHORIZATION_FAILED}`),
	clusterAuthzCase("ElectLeaders", "ALTER", func() kmsg.Request { return electLeadersRequest(2) }, `{}`, `{CLUSTER_AUTHORIZATION_FAILED Topics:[{Topic:"t" Partitions:[{Partition:1 CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed."} {Partition:5 CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed."}]} {Topic:"u" Partitions:[{Partition:6 CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed."}]}]}`),
	clusterAuthzCase("ElectLeaders version 0", "ALTER", func() kmsg.Request { return electLeadersRequest(0) }, `{}`, `{Topics:[{Topic:"t" Partitions:[{Partition:1 CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed."} {Partition:5 CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed."}]} {Topic:"u" Partitions:[{Partition:6 CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed."}]}]}`),
	clusterAuthzCase("AlterPartitionReassignments", "ALTER", func() kmsg.Request {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: 1, Replicas: []int32{1}}},
		}}
		return req
	}, `{}`, `{CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed." Topics:[{Topic:"t" Partitions:[{Partition:1 CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed."}]}]}`),
	clusterAuthzCase("ListPartitionReassignments", "DESCRIBE", func() kmsg.Request {
		req := kmsg.NewPtrListPartitionReassignmentsRequest()
		req.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: "t", Partitions: []int32{1}}}
		return req
	}, `{}`, `{CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed." Topics:[{Topic:"t" Partitions:[{Partition:1}]}]}`),
	clusterAuthzCase("ListConfigResources", "DESCRIBE_CONFIGS", func() kmsg.Request {
		req := kmsg.NewPtrListConfigResourcesRequest()
		req.Version, req.ResourceTypes = 1, []int8{int8(kmsg.ConfigResourceTypeTopic), int8(kmsg.ConfigResourceTypeBroker)}
		return req
	}, `{ConfigResources:[{Name:"1" Type:4} {Name:"2" Type:4} {Name:"__consumer_offsets" Type:2} {Name:"r" Type:2} {Name:"t" Type:2} {Name:"u" Type:2}]}`, `{CLUSTER_AUTHORIZATION_FAILED}`),
	clusterAuthzCase("WriteTxnMarkers by a broker", "CLUSTER_ACTION", txnMarkersRequest, `{Markers:[{ProducerID:7 Topics:[{Topic:"t" Partitions:[{} {Partition:1 UNKNOWN_TOPIC_OR_PARTITION}]} {Topic:"__consumer_offsets" Partitions:[{}]}]} {ProducerID:8 Topics:[{Topic:"u" Partitions:[{}]}]}]}`, `{Markers:[{ProducerID:7 Topics:[{Topic:"t" Partitions:[{CLUSTER_AUTHORIZATION_FAILED} {Partition:1 CLUSTER_AUTHORIZATION_FAILED}]} {Topic:"__consumer_offsets" Partitions:[{CLUSTER_AUTHORIZATION_FAILED}]}]} {ProducerID:8 Topics:[{Topic:"u" Partitions:[{CLUSTER_AUTHORIZATION_FAILED}]}]}]}`, "ALTER"),
	{
		name: "DescribeCluster", // TestAuthorizedOperations covers its permission checks.
		req: func() kmsg.Request {
			req := kmsg.NewPtrDescribeClusterRequest()
			req.Version = 2
			return req
		},
		served: `{ClusterID:"cluster" ControllerID:1 Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}]}`,
	},
}

// clusterAuthzCase returns the row of a request that needs the operation op on the cluster. Any operation in
// the last argument is sufficient too.
func clusterAuthzCase(name, op string, req func() kmsg.Request, served, refused string, or ...string) authzCase {
	row := authzCase{name: name, req: req, served: served}
	all := ""
	for _, op := range append([]string{op}, or...) {
		right := op + " CLUSTER " + clusterName
		row.suffice = append(row.suffice, right)
		if all != "" {
			all += "; "
		}
		all += right
	}
	row.without = []deniedCase{{all, refused}}
	return row
}

func electLeadersRequest(version int16) kmsg.Request {
	req := kmsg.NewPtrElectLeadersRequest()
	req.Version = version
	req.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{1, 5}}, {Topic: "u", Partitions: []int32{6}}}
	return req
}

func txnMarkersRequest() kmsg.Request {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Version = 1
	req.Markers = []kmsg.WriteTxnMarkersRequestMarker{
		{ProducerID: 7, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0, 1}}, {Topic: config.OffsetsTopic, Partitions: []int32{0}}}},
		{ProducerID: 8, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "u", Partitions: []int32{0}}}},
	}
	return req
}

// rightsOfConfigs has the authorization cases of the config APIs.
var rightsOfConfigs = []authzCase{
	{
		name:    "DescribeConfigs",
		suffice: []string{"DESCRIBE_CONFIGS TOPIC t; DESCRIBE_CONFIGS GROUP g; DESCRIBE_CONFIGS CLUSTER kafka-cluster"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrDescribeConfigsRequest()
			req.Version = 4
			for _, r := range someResources {
				req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: r.kind, ResourceName: r.name, ConfigNames: []string{"none"}})
			}
			return req
		},
		served: `{Resources:[{ErrorMessage:"" ResourceType:GROUP_CONFIG ResourceName:"g"} {ErrorMessage:"" ResourceType:TOPIC ResourceName:"t"} {ErrorMessage:"" ResourceType:BROKER ResourceName:"1"} {ErrorMessage:"" ResourceType:CLIENT_METRICS ResourceName:"c"} {ErrorMessage:"" ResourceType:BROKER_LOGGER ResourceName:"1"} {ErrorMessage:"" ResourceType:BROKER}]}`,
		without: []deniedCase{
			{"DESCRIBE_CONFIGS TOPIC t", `{Resources:[{ErrorMessage:"" ResourceType:GROUP_CONFIG ResourceName:"g"} {ErrorMessage:"" ResourceType:BROKER ResourceName:"1"} {ErrorMessage:"" ResourceType:CLIENT_METRICS ResourceName:"c"} {ErrorMessage:"" ResourceType:BROKER_LOGGER ResourceName:"1"} {ErrorMessage:"" ResourceType:BROKER} {TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed." ResourceType:TOPIC ResourceName:"t"}]}`},
			{"DESCRIBE_CONFIGS GROUP g", `{Resources:[{ErrorMessage:"" ResourceType:TOPIC ResourceName:"t"} {ErrorMessage:"" ResourceType:BROKER ResourceName:"1"} {ErrorMessage:"" ResourceType:CLIENT_METRICS ResourceName:"c"} {ErrorMessage:"" ResourceType:BROKER_LOGGER ResourceName:"1"} {ErrorMessage:"" ResourceType:BROKER} {GROUP_AUTHORIZATION_FAILED ErrorMessage:"Group authorization failed." ResourceType:GROUP_CONFIG ResourceName:"g"}]}`},
			{"DESCRIBE_CONFIGS CLUSTER kafka-cluster", `{Resources:[{ErrorMessage:"" ResourceType:GROUP_CONFIG ResourceName:"g"} {ErrorMessage:"" ResourceType:TOPIC ResourceName:"t"} {CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed." ResourceType:BROKER ResourceName:"1"} {CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed." ResourceType:CLIENT_METRICS ResourceName:"c"} {CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed." ResourceType:BROKER_LOGGER ResourceName:"1"} {CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed." ResourceType:BROKER}]}`},
		},
	},
	{
		name:    "AlterConfigs",
		suffice: []string{"ALTER_CONFIGS TOPIC t; ALTER_CONFIGS GROUP g; ALTER_CONFIGS CLUSTER kafka-cluster"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrAlterConfigsRequest()
			req.Version = 2
			for _, r := range alteredResources {
				req.Resources = append(req.Resources, kmsg.AlterConfigsRequestResource{ResourceType: r.kind, ResourceName: r.name})
			}
			return req
		},
		served: `{Resources:[{INVALID_REQUEST ErrorMessage:"Unexpected broker id, expected 1, but received 2" ResourceType:BROKER ResourceName:"2"} {INVALID_REQUEST ErrorMessage:"Node id must be an integer, but it is: x" ResourceType:BROKER ResourceName:"x"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 3" ResourceType:UNKNOWN ResourceName:"odd"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {ResourceType:GROUP_CONFIG ResourceName:"g"} {ResourceType:TOPIC ResourceName:"t"} {ResourceType:BROKER ResourceName:"1"} {ResourceType:CLIENT_METRICS ResourceName:"c"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 8" ResourceType:BROKER_LOGGER ResourceName:"1"} {ResourceType:BROKER}]}`,
		without: []deniedCase{
			{"ALTER_CONFIGS TOPIC t", `{Resources:[{INVALID_REQUEST ErrorMessage:"Unexpected broker id, expected 1, but received 2" ResourceType:BROKER ResourceName:"2"} {INVALID_REQUEST ErrorMessage:"Node id must be an integer, but it is: x" ResourceType:BROKER ResourceName:"x"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 3" ResourceType:UNKNOWN ResourceName:"odd"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {ResourceType:GROUP_CONFIG ResourceName:"g"} {TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed." ResourceType:TOPIC ResourceName:"t"} {ResourceType:BROKER ResourceName:"1"} {ResourceType:CLIENT_METRICS ResourceName:"c"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 8" ResourceType:BROKER_LOGGER ResourceName:"1"} {ResourceType:BROKER}]}`},
			{"ALTER_CONFIGS GROUP g", `{Resources:[{INVALID_REQUEST ErrorMessage:"Unexpected broker id, expected 1, but received 2" ResourceType:BROKER ResourceName:"2"} {INVALID_REQUEST ErrorMessage:"Node id must be an integer, but it is: x" ResourceType:BROKER ResourceName:"x"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 3" ResourceType:UNKNOWN ResourceName:"odd"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {GROUP_AUTHORIZATION_FAILED ErrorMessage:"Group authorization failed." ResourceType:GROUP_CONFIG ResourceName:"g"} {ResourceType:TOPIC ResourceName:"t"} {ResourceType:BROKER ResourceName:"1"} {ResourceType:CLIENT_METRICS ResourceName:"c"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 8" ResourceType:BROKER_LOGGER ResourceName:"1"} {ResourceType:BROKER}]}`},
			{"ALTER_CONFIGS CLUSTER kafka-cluster", `{Resources:[{CLUSTER_AUTHORIZATION_FAILED ResourceType:BROKER ResourceName:"2"} {CLUSTER_AUTHORIZATION_FAILED ResourceType:BROKER ResourceName:"x"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 3" ResourceType:UNKNOWN ResourceName:"odd"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {ResourceType:GROUP_CONFIG ResourceName:"g"} {ResourceType:TOPIC ResourceName:"t"} {CLUSTER_AUTHORIZATION_FAILED ResourceType:BROKER ResourceName:"1"} {CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed." ResourceType:CLIENT_METRICS ResourceName:"c"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 8" ResourceType:BROKER_LOGGER ResourceName:"1"} {CLUSTER_AUTHORIZATION_FAILED ResourceType:BROKER}]}`},
		},
	},
	{
		name:    "IncrementalAlterConfigs",
		suffice: []string{"ALTER_CONFIGS TOPIC t; ALTER_CONFIGS GROUP g; ALTER_CONFIGS CLUSTER kafka-cluster"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrIncrementalAlterConfigsRequest()
			req.Version = 1
			for _, r := range alteredResources {
				req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: r.kind, ResourceName: r.name})
			}
			return req
		},
		served: `{Resources:[{INVALID_REQUEST ErrorMessage:"Unexpected broker id, expected 1, but received 2" ResourceType:BROKER ResourceName:"2"} {INVALID_REQUEST ErrorMessage:"Node id must be an integer, but it is: x" ResourceType:BROKER ResourceName:"x"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 3" ResourceType:UNKNOWN ResourceName:"odd"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {ResourceType:GROUP_CONFIG ResourceName:"g"} {ResourceType:TOPIC ResourceName:"t"} {ResourceType:BROKER ResourceName:"1"} {ResourceType:CLIENT_METRICS ResourceName:"c"} {INVALID_REQUEST ErrorMessage:"This broker's loggers have no levels of their own." ResourceType:BROKER_LOGGER ResourceName:"1"} {ResourceType:BROKER}]}`,
		without: []deniedCase{
			{"ALTER_CONFIGS TOPIC t", `{Resources:[{INVALID_REQUEST ErrorMessage:"Unexpected broker id, expected 1, but received 2" ResourceType:BROKER ResourceName:"2"} {INVALID_REQUEST ErrorMessage:"Node id must be an integer, but it is: x" ResourceType:BROKER ResourceName:"x"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 3" ResourceType:UNKNOWN ResourceName:"odd"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {ResourceType:GROUP_CONFIG ResourceName:"g"} {TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed." ResourceType:TOPIC ResourceName:"t"} {ResourceType:BROKER ResourceName:"1"} {ResourceType:CLIENT_METRICS ResourceName:"c"} {INVALID_REQUEST ErrorMessage:"This broker's loggers have no levels of their own." ResourceType:BROKER_LOGGER ResourceName:"1"} {ResourceType:BROKER}]}`},
			{"ALTER_CONFIGS GROUP g", `{Resources:[{INVALID_REQUEST ErrorMessage:"Unexpected broker id, expected 1, but received 2" ResourceType:BROKER ResourceName:"2"} {INVALID_REQUEST ErrorMessage:"Node id must be an integer, but it is: x" ResourceType:BROKER ResourceName:"x"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 3" ResourceType:UNKNOWN ResourceName:"odd"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {GROUP_AUTHORIZATION_FAILED ErrorMessage:"Group authorization failed." ResourceType:GROUP_CONFIG ResourceName:"g"} {ResourceType:TOPIC ResourceName:"t"} {ResourceType:BROKER ResourceName:"1"} {ResourceType:CLIENT_METRICS ResourceName:"c"} {INVALID_REQUEST ErrorMessage:"This broker's loggers have no levels of their own." ResourceType:BROKER_LOGGER ResourceName:"1"} {ResourceType:BROKER}]}`},
			{"ALTER_CONFIGS CLUSTER kafka-cluster", `{Resources:[{CLUSTER_AUTHORIZATION_FAILED ResourceType:BROKER ResourceName:"2"} {CLUSTER_AUTHORIZATION_FAILED ResourceType:BROKER ResourceName:"x"} {INVALID_REQUEST ErrorMessage:"Unknown resource type 3" ResourceType:UNKNOWN ResourceName:"odd"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {INVALID_REQUEST ErrorMessage:"Each resource must appear at most once." ResourceType:TOPIC ResourceName:"twice"} {ResourceType:GROUP_CONFIG ResourceName:"g"} {ResourceType:TOPIC ResourceName:"t"} {CLUSTER_AUTHORIZATION_FAILED ResourceType:BROKER ResourceName:"1"} {CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed." ResourceType:CLIENT_METRICS ResourceName:"c"} {CLUSTER_AUTHORIZATION_FAILED ResourceType:BROKER_LOGGER ResourceName:"1"} {CLUSTER_AUTHORIZATION_FAILED ResourceType:BROKER}]}`},
		},
	},
	{
		// Without the permission, no resource remains to send to the controller.
		name: "IncrementalAlterConfigs of a topic alone", suffice: []string{"ALTER_CONFIGS TOPIC t"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrIncrementalAlterConfigsRequest()
			req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}}
			return req
		},
		served:  `{Resources:[{ResourceType:TOPIC ResourceName:"t"}]}`,
		without: []deniedCase{{"ALTER_CONFIGS TOPIC t", `{Resources:[{TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed." ResourceType:TOPIC ResourceName:"t"}]}`}},
	},
	{
		name: "IncrementalAlterConfigs of a dead-letter topic", suffice: []string{"ALTER_CONFIGS GROUP g; WRITE TOPIC t"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrIncrementalAlterConfigsRequest()
			req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "errors.deadletterqueue.topic.name", Value: new("t")}},
			}}
			return req
		},
		served: `{Resources:[{ResourceType:GROUP_CONFIG ResourceName:"g"}]}`,
		without: []deniedCase{
			{"ALTER_CONFIGS GROUP g", `{Resources:[{GROUP_AUTHORIZATION_FAILED ErrorMessage:"Group authorization failed." ResourceType:GROUP_CONFIG ResourceName:"g"}]}`},
			{"WRITE TOPIC t", `{Resources:[{TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Changing the dead letters of a group requires WRITE permission on its dead-letter topic." ResourceType:GROUP_CONFIG ResourceName:"g"}]}`},
		},
	},
}

// TestCopyingDeadLettersNeedsRead checks that nobody can have records copied to a dead-letter topic without a right to read them.
func TestCopyingDeadLettersNeedsRead(t *testing.T) {
	for name, tc := range map[string]struct {
		copies, lacks string
		want          *kerr.Error
	}{
		"Read on all topics":       {"true", "ALTER CLUSTER kafka-cluster", nil},
		"Alter on the cluster":     {"true", "READ TOPIC *; READ TOPIC u", nil},
		"only the existing topics": {"true", "ALTER CLUSTER kafka-cluster; READ TOPIC *", kerr.TopicAuthorizationFailed},
		"one topic is denied":      {" TRUE", "ALTER CLUSTER kafka-cluster; READ TOPIC u", kerr.TopicAuthorizationFailed},
		"only headers are written": {"false", "ALTER CLUSTER kafka-cluster; READ TOPIC *; READ TOPIC u", nil},
	} {
		t.Run(name, func(t *testing.T) {
			a := &recordingAuthorizer{grants: func(right string) bool { return !slices.Contains(splitPermissions(tc.lacks), right) }, asked: map[string]bool{}}
			env := newStubbedEnv(t)
			env.Authorizer = authorizeFunc(a.authorize)
			req := kmsg.NewPtrIncrementalAlterConfigsRequest()
			req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: config.DeadLetterTopic, Value: new("t")}, {Name: config.DeadLetterCopy, Value: &tc.copies}},
			}}
			got := serveAndDecode(t, env, rawRequestOf(req)).(*kmsg.IncrementalAlterConfigsResponse).Resources[0]
			if err := kerr.TypedErrorForCode(got.ErrorCode); err != tc.want {
				t.Errorf("got %v, want %v", err, tc.want)
			}
		})
	}
}

// someResources has a resource of each type that has configs.
var someResources = []configResource{
	{kmsg.ConfigResourceTypeGroupConfig, "g"},
	{kmsg.ConfigResourceTypeTopic, "t"},
	{kmsg.ConfigResourceTypeBroker, "1"},
	{kmsg.ConfigResourceTypeClientMetrics, "c"},
	{kmsg.ConfigResourceTypeBrokerLogger, "1"},
	{kmsg.ConfigResourceTypeBroker, ""},
}

// alteredResources extends someResources with resources that Kafka rejects even with all permissions:
// another broker, an invalid broker id, an unknown resource type and a duplicate topic.
var alteredResources = append([]configResource{
	{kmsg.ConfigResourceTypeBroker, "2"},
	{kmsg.ConfigResourceTypeBroker, "x"},
	{3, "odd"},
	{kmsg.ConfigResourceTypeTopic, "twice"},
	{kmsg.ConfigResourceTypeTopic, "twice"},
}, someResources...)
