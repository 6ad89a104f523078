package api

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	record "github.com/moldau-broker/moldau/protocol/metadata"
)

// alterCase is one resource of an AlterConfigs or IncrementalAlterConfigs request. The field lacking
// is the expected error for a client with no permissions, and having is the one for a client with all
// permissions. An empty string means that the broker passes the resource to the controller.
type alterCase struct {
	kind            kmsg.ConfigResourceType
	name            string
	ops             []alterOp
	lacking, having string
	older           string // The error from AlterConfigs, if it differs from IncrementalAlterConfigs.
}

type alterOp struct {
	name  string
	op    kmsg.IncrementalAlterConfigOp
	value string // "<null>" stands for a null value.
}

// alterCases have the responses of Apache Kafka 4.2.2. Kafka first checks the form of a request, then
// the permissions, and then whether the resource belongs to this broker.
var alterCases = map[string]alterCase{
	"a topic": {
		kind: kmsg.ConfigResourceTypeTopic, name: "t", ops: []alterOp{{"retention.ms", 0, "1"}},
		lacking: `TOPIC_AUTHORIZATION_FAILED "Topic authorization failed."`,
	},
	"of a topic, a key twice": {
		kind: kmsg.ConfigResourceTypeTopic, name: "t", ops: []alterOp{{"retention.ms", 0, "1"}, {"retention.ms", 0, "<null>"}},
		lacking: `INVALID_REQUEST "Error due to duplicate config keys"`, having: `INVALID_REQUEST "Error due to duplicate config keys"`,
	},
	"of a topic, values that are null": {
		kind: kmsg.ConfigResourceTypeTopic, name: "t", ops: []alterOp{{"a", 0, "<null>"}, {"b", 0, "1"}, {"c", 2, "<null>"}},
		lacking: `INVALID_REQUEST "Null value not supported for : a, c"`, having: `INVALID_REQUEST "Null value not supported for : a, c"`,
	},
	"of a topic, a setting deleted": {
		kind: kmsg.ConfigResourceTypeTopic, name: "t", ops: []alterOp{{"a", 1, "<null>"}},
		lacking: `TOPIC_AUTHORIZATION_FAILED "Topic authorization failed."`,
		older:   `INVALID_REQUEST "Null value not supported for : a"`,
	},
	"of a topic, no operation that there is": {
		kind: kmsg.ConfigResourceTypeTopic, name: "t", ops: []alterOp{{"retention.ms", 9, "1"}},
		lacking: `TOPIC_AUTHORIZATION_FAILED "Topic authorization failed."`,
	},
	"no topic": {kind: kmsg.ConfigResourceTypeTopic, lacking: `TOPIC_AUTHORIZATION_FAILED "Topic authorization failed."`},
	"a group":  {kind: kmsg.ConfigResourceTypeGroupConfig, name: "g", lacking: `GROUP_AUTHORIZATION_FAILED "Group authorization failed."`},
	"client metrics": {
		kind: kmsg.ConfigResourceTypeClientMetrics, name: "c", lacking: `CLUSTER_AUTHORIZATION_FAILED "Cluster authorization failed."`,
	},
	"of client metrics, a key twice": {
		kind: kmsg.ConfigResourceTypeClientMetrics, name: "c", ops: []alterOp{{"a", 0, "1"}, {"a", 0, "1"}},
		lacking: `INVALID_REQUEST "Error due to duplicate config keys"`, having: `INVALID_REQUEST "Error due to duplicate config keys"`,
	},
	"of no kind": {
		kind: 99, name: "odd", lacking: `INVALID_REQUEST "Unknown resource type 99"`, having: `INVALID_REQUEST "Unknown resource type 99"`,
	},
	"of no kind, a key twice": {
		kind: 3, name: "odd", ops: []alterOp{{"a", 0, "1"}, {"a", 0, "1"}},
		lacking: `INVALID_REQUEST "Error due to duplicate config keys"`, having: `INVALID_REQUEST "Error due to duplicate config keys"`,
	},
	"this broker":     {kind: kmsg.ConfigResourceTypeBroker, name: "1", lacking: `CLUSTER_AUTHORIZATION_FAILED`},
	"all brokers":     {kind: kmsg.ConfigResourceTypeBroker, lacking: `CLUSTER_AUTHORIZATION_FAILED`},
	"another broker":  {kind: kmsg.ConfigResourceTypeBroker, name: "2", lacking: `CLUSTER_AUTHORIZATION_FAILED`, having: `INVALID_REQUEST "Unexpected broker id, expected 1, but received 2"`},
	"no broker's id":  {kind: kmsg.ConfigResourceTypeBroker, name: "x", lacking: `CLUSTER_AUTHORIZATION_FAILED`, having: `INVALID_REQUEST "Node id must be an integer, but it is: x"`},
	"a broker's null": {kind: kmsg.ConfigResourceTypeBroker, name: "x", ops: []alterOp{{"a", 0, "<null>"}}, lacking: `INVALID_REQUEST "Null value not supported for : a"`, having: `INVALID_REQUEST "Null value not supported for : a"`},
	"of a broker, no operation that there is": {
		kind: kmsg.ConfigResourceTypeBroker, name: "1", ops: []alterOp{{"log.retention.ms", 9, "1"}},
		lacking: `CLUSTER_AUTHORIZATION_FAILED`, having: `INVALID_REQUEST "Unknown operations type 9"`,
	},
	"a logger": {
		kind: kmsg.ConfigResourceTypeBrokerLogger, name: "1", ops: []alterOp{{"root", 0, "INFO"}},
		lacking: `CLUSTER_AUTHORIZATION_FAILED`, having: `INVALID_REQUEST "This broker's loggers have no levels of their own."`,
		older: `INVALID_REQUEST "Unknown resource type 8"`,
	},
	"a logger of another broker": {
		kind: kmsg.ConfigResourceTypeBrokerLogger, name: "2", lacking: `CLUSTER_AUTHORIZATION_FAILED`,
		having: `INVALID_REQUEST "Unexpected node id. Expected 1, but received 2"`, older: `INVALID_REQUEST "Unknown resource type 8"`,
	},
	"a logger of no broker": {
		kind: kmsg.ConfigResourceTypeBrokerLogger, name: "x", lacking: `CLUSTER_AUTHORIZATION_FAILED`,
		having: `INVALID_REQUEST "Node id must be an integer, but it is: x"`, older: `INVALID_REQUEST "Unknown resource type 8"`,
	},
	"of a logger, a key twice": {
		kind: kmsg.ConfigResourceTypeBrokerLogger, name: "1", ops: []alterOp{{"root", 0, "INFO"}, {"root", 0, "INFO"}},
		lacking: `INVALID_REQUEST "Error due to duplicate config keys"`, having: `INVALID_REQUEST "Error due to duplicate config keys"`,
	},
}

// alterConfigsOf sends all cases in one request, and returns the error of each resource as text. It sends
// AlterConfigs if older is true, and IncrementalAlterConfigs otherwise.
func alterConfigsOf(t *testing.T, env *HandlerEnv, older bool, cases ...alterCase) (answers []string) {
	t.Helper()
	value := func(o alterOp) *string {
		if o.value == "<null>" {
			return nil
		}
		return &o.value
	}
	if older {
		req := kmsg.NewPtrAlterConfigsRequest()
		for _, tc := range cases {
			r := kmsg.AlterConfigsRequestResource{ResourceType: tc.kind, ResourceName: tc.name}
			for _, o := range tc.ops {
				r.Configs = append(r.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: o.name, Value: value(o)})
			}
			req.Resources = append(req.Resources, r)
		}
		for _, r := range ask(t, env, req).(*kmsg.AlterConfigsResponse).Resources {
			answers = append(answers, formatAlterResult(r.ErrorCode, r.ErrorMessage))
		}
		return answers
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	for _, tc := range cases {
		r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: tc.kind, ResourceName: tc.name}
		for _, o := range tc.ops {
			r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: o.name, Op: o.op, Value: value(o)})
		}
		req.Resources = append(req.Resources, r)
	}
	for _, r := range ask(t, env, req).(*kmsg.IncrementalAlterConfigsResponse).Resources {
		answers = append(answers, formatAlterResult(r.ErrorCode, r.ErrorMessage))
	}
	return answers
}

func formatAlterResult(errorCode int16, message *string) string {
	s := errorSuffix(errorCode)
	if message != nil {
		s += ` "` + *message + `"`
	}
	return strings.TrimSpace(s)
}

// TestWhatComesBeforeTheRightToAlter checks that the broker reports a malformed config change before
// it checks permissions. Only a well-formed and authorized change may reach the controller.
func TestWhatComesBeforeTheRightToAlter(t *testing.T) {
	for name, tc := range alterCases {
		for _, older := range []bool{false, true} {
			if older && len(tc.ops) > 0 && tc.ops[0].op > 1 {
				continue // AlterConfigs cannot express this operation.
			}
			lacking, having := tc.lacking, tc.having
			if older && tc.older != "" {
				lacking, having = tc.older, tc.older
			}
			env := newStubbedEnv(t)
			control := env.Fake().OnCallAndApply
			asked := false
			env.Fake().OnCallAndApply = func(ctx context.Context, rq controller.ClientRequest) (kmsg.Response, error) {
				asked = true
				return control(ctx, rq)
			}
			if diff := cmp.Diff([]string{having}, alterConfigsOf(t, env, older, tc)); diff != "" || asked != (having == "") {
				t.Errorf("%s, older %t, with all rights, the controller was asked: %t: %s", name, older, asked, diff)
			}
			a := &recordingAuthorizer{asked: map[string]bool{}, grants: func(string) bool { return false }}
			env.Authorizer = authorizeFunc(a.authorize)
			env.Fake().OnCallAndApply = func(context.Context, controller.ClientRequest) (kmsg.Response, error) {
				return nil, errors.New("the controller was asked")
			}
			if diff := cmp.Diff([]string{lacking}, alterConfigsOf(t, env, older, tc)); diff != "" {
				t.Errorf("%s, older %t, without rights: %s", name, older, diff)
			}
		}
	}
}

// TestAlterTwice checks that each mention of a duplicate resource is rejected before any other check,
// and that the other resources of the request are handled normally.
func TestAlterTwice(t *testing.T) {
	const twice = `INVALID_REQUEST "Each resource must appear at most once."`
	for _, older := range []bool{false, true} {
		for _, kind := range []kmsg.ConfigResourceType{2, 4, 8, 16, 32, 77} {
			env := newStubbedEnv(t)
			a := &recordingAuthorizer{asked: map[string]bool{}, grants: func(right string) bool { return right == "ALTER_CONFIGS TOPIC t" }}
			env.Authorizer = authorizeFunc(a.authorize)
			one := alterCase{kind: kind, name: "1"}
			other := alterCase{kind: kind, name: "1", ops: []alterOp{{"a", 0, "<null>"}, {"a", 0, "1"}}}
			want := []string{twice, "", twice, twice, `TOPIC_AUTHORIZATION_FAILED "Topic authorization failed."`}
			got := alterConfigsOf(t, env, older, one, alterCase{kind: 2, name: "t"}, other, one, alterCase{kind: 2, name: "u"})
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("kind %d, older %t: %s", kind, older, diff)
			}
		}
	}
}

// TestDescribeConfigs checks the value, the source and the synonyms of configs for each resource
// type, and the errors for invalid resources.
func TestDescribeConfigs(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 1)
	for _, c := range []record.ConfigRecord{
		{ResourceType: 2, ResourceName: "t", Name: "retention.ms", Value: kmsg.StringPtr("60000")},
		{ResourceType: 32, ResourceName: "g", Name: "consumer.session.timeout.ms", Value: kmsg.StringPtr("50000")},
	} {
		n.commitMetadata(&c)
	}
	n.Fake().OnLayers = func(*controller.Image) config.LayeredSettings {
		return config.LayeredSettings{
			Broker: map[string]string{"log.retention.ms": "70000", "my.key": "7", "listener.name.in.max.connections": "8"},
			ClusterDefault: map[string]string{
				"log.retention.ms": "80000", "log.segment.bytes": "1048576", "all.keys": "9", "max.connections": "10",
			},
			Static: map[string]string{"log.retention.ms": "90000", "ssl.key.password": "secret"},
		}
	}
	n.Logger = slog.New(slog.NewTextHandler(&strings.Builder{}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	for name, tc := range map[string]struct {
		kind     kmsg.ConfigResourceType
		resource string
		names    []string
		synonyms bool
		want     string
	}{
		"a topic's own":                 {kmsg.ConfigResourceTypeTopic, "t", []string{"retention.ms"}, true, `{Resources:[{ErrorMessage:"" ResourceType:TOPIC ResourceName:"t" Configs:[{Name:"retention.ms" Value:"60000" Source:DYNAMIC_TOPIC_CONFIG ConfigSynonyms:[{Name:"retention.ms" Value:"60000" Source:DYNAMIC_TOPIC_CONFIG} {Name:"log.retention.ms" Value:"70000" Source:DYNAMIC_BROKER_CONFIG} {Name:"log.retention.ms" Value:"80000" Source:DYNAMIC_DEFAULT_BROKER_CONFIG} {Name:"log.retention.ms" Value:"90000" Source:STATIC_BROKER_CONFIG} {Name:"log.retention.hours" Value:"168" Source:DEFAULT_CONFIG}] ConfigType:LONG}]}]}`},
		"a topic's default":             {kmsg.ConfigResourceTypeTopic, "t", []string{"cleanup.policy", "retention.ms"}, false, `{Resources:[{ErrorMessage:"" ResourceType:TOPIC ResourceName:"t" Configs:[{Name:"cleanup.policy" Value:"delete" Source:DEFAULT_CONFIG ConfigType:LIST} {Name:"retention.ms" Value:"60000" Source:DYNAMIC_TOPIC_CONFIG ConfigType:LONG}]}]}`},
		"no such topic":                 {kmsg.ConfigResourceTypeTopic, "none", nil, false, `{Resources:[{UNKNOWN_TOPIC_OR_PARTITION ErrorMessage:"" ResourceType:TOPIC ResourceName:"none"}]}`},
		"no name":                       {kmsg.ConfigResourceTypeTopic, "no name/", nil, false, `{Resources:[{INVALID_TOPIC_EXCEPTION ErrorMessage:"Topic name is invalid: 'no name/' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'" ResourceType:TOPIC ResourceName:"no name/"}]}`},
		"this broker":                   {kmsg.ConfigResourceTypeBroker, "1", []string{"log.retention.ms", "log.segment.bytes", "broker.rack"}, true, `{Resources:[{ErrorMessage:"" ResourceType:BROKER ResourceName:"1" Configs:[{Name:"broker.rack" ReadOnly:true Source:DEFAULT_CONFIG ConfigType:STRING} {Name:"log.retention.ms" Value:"70000" Source:DYNAMIC_BROKER_CONFIG ConfigSynonyms:[{Name:"log.retention.ms" Value:"70000" Source:DYNAMIC_BROKER_CONFIG} {Name:"log.retention.ms" Value:"80000" Source:DYNAMIC_DEFAULT_BROKER_CONFIG} {Name:"log.retention.ms" Value:"90000" Source:STATIC_BROKER_CONFIG} {Name:"log.retention.hours" Value:"168" Source:DEFAULT_CONFIG}] ConfigType:LONG} {Name:"log.segment.bytes" Value:"1048576" Source:DYNAMIC_DEFAULT_BROKER_CONFIG ConfigSynonyms:[{Name:"log.segment.bytes" Value:"1048576" Source:DYNAMIC_DEFAULT_BROKER_CONFIG} {Name:"log.segment.bytes" Value:"1073741824" Source:DEFAULT_CONFIG}] ConfigType:INT}]}]}`},
		"a password":                    {kmsg.ConfigResourceTypeBroker, "1", []string{"ssl.key.password"}, true, `{Resources:[{ErrorMessage:"" ResourceType:BROKER ResourceName:"1" Configs:[{Name:"ssl.key.password" Source:STATIC_BROKER_CONFIG IsSensitive:true ConfigSynonyms:[{Name:"ssl.key.password" Source:STATIC_BROKER_CONFIG}] ConfigType:PASSWORD}]}]}`},
		"all brokers":                   {kmsg.ConfigResourceTypeBroker, "", []string{"log.retention.ms", "log.segment.bytes", "broker.rack"}, true, `{Resources:[{ErrorMessage:"" ResourceType:BROKER Configs:[{Name:"log.retention.ms" Value:"80000" Source:DYNAMIC_DEFAULT_BROKER_CONFIG ConfigSynonyms:[{Name:"log.retention.ms" Value:"80000" Source:DYNAMIC_DEFAULT_BROKER_CONFIG}] ConfigType:LONG} {Name:"log.segment.bytes" Value:"1048576" Source:DYNAMIC_DEFAULT_BROKER_CONFIG ConfigSynonyms:[{Name:"log.segment.bytes" Value:"1048576" Source:DYNAMIC_DEFAULT_BROKER_CONFIG}] ConfigType:INT}]}]}`},
		"keys that Kafka does not know": {kmsg.ConfigResourceTypeBroker, "1", []string{"all.keys", "my.key"}, true, `{Resources:[{ErrorMessage:"" ResourceType:BROKER ResourceName:"1" Configs:[{Name:"all.keys" ReadOnly:true Source:DYNAMIC_DEFAULT_BROKER_CONFIG IsSensitive:true ConfigSynonyms:[{Name:"all.keys" Source:DYNAMIC_DEFAULT_BROKER_CONFIG}]} {Name:"my.key" ReadOnly:true Source:DYNAMIC_BROKER_CONFIG IsSensitive:true ConfigSynonyms:[{Name:"my.key" Source:DYNAMIC_BROKER_CONFIG}]}]}]}`},
		"a key of all brokers":          {kmsg.ConfigResourceTypeBroker, "", []string{"all.keys", "my.key"}, true, `{Resources:[{ErrorMessage:"" ResourceType:BROKER Configs:[{Name:"all.keys" ReadOnly:true Source:DYNAMIC_DEFAULT_BROKER_CONFIG IsSensitive:true ConfigSynonyms:[{Name:"all.keys" Source:DYNAMIC_DEFAULT_BROKER_CONFIG}]}]}]}`},
		"a setting of a listener":       {kmsg.ConfigResourceTypeBroker, "1", []string{"listener.name.in.max.connections"}, true, `{Resources:[{ErrorMessage:"" ResourceType:BROKER ResourceName:"1" Configs:[{Name:"listener.name.in.max.connections" Value:"8" ReadOnly:true Source:DYNAMIC_BROKER_CONFIG ConfigSynonyms:[{Name:"listener.name.in.max.connections" Value:"8" Source:DYNAMIC_BROKER_CONFIG} {Name:"max.connections" Value:"10" Source:DYNAMIC_DEFAULT_BROKER_CONFIG} {Name:"max.connections" Value:"2147483647" Source:DEFAULT_CONFIG}] ConfigType:INT}]}]}`},
		"another broker":                {kmsg.ConfigResourceTypeBroker, "2", nil, false, `{Resources:[{INVALID_REQUEST ErrorMessage:"Unexpected broker id, expected 1 or empty string, but received 2" ResourceType:BROKER ResourceName:"2"}]}`},
		"no broker":                     {kmsg.ConfigResourceTypeBroker, "x", nil, false, `{Resources:[{INVALID_REQUEST ErrorMessage:"Broker id must be an integer, but it is: x" ResourceType:BROKER ResourceName:"x"}]}`},
		"a group":                       {kmsg.ConfigResourceTypeGroupConfig, "g", []string{"consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"}, true, `{Resources:[{ErrorMessage:"" ResourceType:GROUP_CONFIG ResourceName:"g" Configs:[{Name:"consumer.heartbeat.interval.ms" Value:"5000" Source:DEFAULT_CONFIG ConfigSynonyms:[{Name:"group.consumer.heartbeat.interval.ms" Value:"5000" Source:DEFAULT_CONFIG}] ConfigType:INT} {Name:"consumer.session.timeout.ms" Value:"50000" Source:GROUP_CONFIG ConfigSynonyms:[{Name:"consumer.session.timeout.ms" Value:"50000" Source:GROUP_CONFIG} {Name:"group.consumer.session.timeout.ms" Value:"45000" Source:DEFAULT_CONFIG}] ConfigType:INT}]}]}`},
		"no group":                      {kmsg.ConfigResourceTypeGroupConfig, "", nil, false, `{Resources:[{INVALID_REQUEST ErrorMessage:"Group name must not be empty" ResourceType:GROUP_CONFIG}]}`},
		"client metrics":                {kmsg.ConfigResourceTypeClientMetrics, "c", []string{"interval.ms"}, true, `{Resources:[{ErrorMessage:"" ResourceType:CLIENT_METRICS ResourceName:"c" Configs:[{Name:"interval.ms" Value:"300000" Source:DEFAULT_CONFIG ConfigType:INT}]}]}`},
		"no client metrics":             {kmsg.ConfigResourceTypeClientMetrics, "", nil, false, `{Resources:[{INVALID_REQUEST ErrorMessage:"Client metrics subscription name must not be empty" ResourceType:CLIENT_METRICS}]}`},
		"a logger":                      {kmsg.ConfigResourceTypeBrokerLogger, "1", nil, false, `{Resources:[{ErrorMessage:"" ResourceType:BROKER_LOGGER ResourceName:"1" Configs:[{Name:"root" Value:"WARN" Source:DYNAMIC_BROKER_LOGGER_CONFIG}]}]}`},
		"another logger":                {kmsg.ConfigResourceTypeBrokerLogger, "2", nil, false, `{Resources:[{INVALID_REQUEST ErrorMessage:"Unexpected broker id, expected 1 but received 2" ResourceType:BROKER_LOGGER ResourceName:"2"}]}`},
		"loggers of no broker":          {kmsg.ConfigResourceTypeBrokerLogger, "", nil, false, `{Resources:[{INVALID_REQUEST ErrorMessage:"Broker id must not be empty" ResourceType:BROKER_LOGGER}]}`},
		"a setting that is none":        {kmsg.ConfigResourceTypeTopic, "t", []string{"none"}, false, `{Resources:[{ErrorMessage:"" ResourceType:TOPIC ResourceName:"t"}]}`},
	} {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Version, req.IncludeSynonyms = 4, tc.synonyms
		req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: tc.kind, ResourceName: tc.resource, ConfigNames: tc.names}}
		if diff := cmp.Diff(tc.want, formatResponse(ask(t, n.HandlerEnv, req))); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

// TestDescribeConfigsOfNoKind checks that one resource of an unknown type fails all resources of the
// request.
func TestDescribeConfigsOfNoKind(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 1)
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Version = 4
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}, {ResourceType: 3, ResourceName: "odd"}}
	const why = `INVALID_REQUEST ErrorMessage:"This most likely occurs because of a request being malformed by the client library or the message was sent to an incompatible broker. See the broker logs for more details."`
	want := `{Resources:[{` + why + ` ResourceType:TOPIC ResourceName:"t"} {` + why + ` ResourceType:UNKNOWN ResourceName:"odd"}]}`
	if diff := cmp.Diff(want, formatResponse(ask(t, n.HandlerEnv, req))); diff != "" {
		t.Error(diff)
	}
}

func TestUnsetMoldauSettingIsDescribedOnlyByName(t *testing.T) {
	n := newNode(t, 1)
	for _, names := range [][]string{nil, {config.ProduceValidation}} {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Version = 4
		req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1", ConfigNames: names}}
		if listed := strings.Contains(formatResponse(ask(t, n.HandlerEnv, req)), `Name:"`+config.ProduceValidation+`"`); listed != (names != nil) {
			t.Errorf("asked for %q, listed: %v", names, listed)
		}
	}
}

// TestDocumentationOfConfigs checks that DescribeConfigs includes documentation only on request.
func TestDocumentationOfConfigs(t *testing.T) {
	env := newStubbedEnv(t)
	for _, asked := range []bool{false, true} {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Version, req.IncludeDocumentation = 4, asked
		req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", ConfigNames: []string{"retention.ms"}}}
		c := ask(t, env, req).(*kmsg.DescribeConfigsResponse).Resources[0].Configs[0]
		if told := c.Documentation != nil && *c.Documentation != ""; told != asked {
			t.Errorf("asked %v, told %v", asked, told)
		}
	}
}

// TestListConfigResources checks that resources are listed by type, in Kafka's order. A broker is
// listed if it has the client's listener, even if it is fenced. Groups and client metrics
// subscriptions are listed only if they have configs.
func TestListConfigResources(t *testing.T) {
	n := newNode(t, 2)
	n.createTopic("b", 1, 1)
	n.createTopic("a", 2, 1)
	n.commitMetadata(
		&record.RegisterBrokerRecord{BrokerID: 3, BrokerEpoch: 30, LogDirs: []kafkaid.ID{{3}}, EndPoints: []record.Endpoint{{Name: "INTERNAL", Host: "h", Port: 1}}},
		&record.BrokerRegistrationChangeRecord{BrokerID: 2, BrokerEpoch: 11, Fenced: record.Fence},
		&record.ConfigRecord{ResourceType: int8(kmsg.ConfigResourceTypeTopic), ResourceName: "a", Name: "retention.ms", Value: kmsg.StringPtr("1")},
		&record.ConfigRecord{ResourceType: int8(kmsg.ConfigResourceTypeGroupConfig), ResourceName: "g", Name: "consumer.session.timeout.ms", Value: kmsg.StringPtr("50000")},
		&record.ConfigRecord{ResourceType: int8(kmsg.ConfigResourceTypeGroupConfig), ResourceName: "gone", Name: "consumer.session.timeout.ms", Value: kmsg.StringPtr("50000")},
		&record.ConfigRecord{ResourceType: int8(kmsg.ConfigResourceTypeGroupConfig), ResourceName: "gone", Name: "consumer.session.timeout.ms"},
		&record.ConfigRecord{ResourceType: int8(kmsg.ConfigResourceTypeClientMetrics), ResourceName: "m", Name: "interval.ms", Value: kmsg.StringPtr("1000")},
	)
	type resource struct {
		Kind int8
		Name string
	}
	list := func(version int16, kinds ...int8) ([]resource, int16) {
		req := kmsg.NewPtrListConfigResourcesRequest()
		req.Version, req.ResourceTypes = version, kinds
		resp := ask(t, n.HandlerEnv, req).(*kmsg.ListConfigResourcesResponse)
		var got []resource
		for _, r := range resp.ConfigResources {
			got = append(got, resource{r.Type, r.Name})
		}
		return got, resp.ErrorCode
	}
	for _, tc := range []struct {
		kinds []int8
		want  []resource
	}{
		{nil, []resource{{32, "g"}, {16, "m"}, {8, "1"}, {8, "2"}, {4, "1"}, {4, "2"}, {2, "a"}, {2, "b"}}},
		{[]int8{2, 32, 2}, []resource{{32, "g"}, {2, "a"}, {2, "b"}}},
	} {
		if got, code := list(1, tc.kinds...); code != 0 || !cmp.Equal(got, tc.want) {
			t.Errorf("kinds %v: %v, error %d, want %v", tc.kinds, got, code, tc.want)
		}
	}
	for _, kind := range []int8{0, 1, 3, -1} {
		if got, code := list(1, 2, kind); code != kerr.UnsupportedVersion.Code || got != nil {
			t.Errorf("kind %d: %v, error %d", kind, got, code)
		}
	}
	if got, code := list(0); code != 0 || len(got) != 1 || got[0].Name != "m" {
		t.Errorf("version 0: %v, error %d", got, code)
	}
	n.Authorizer = authorizeFunc(denyResourceType(kmsg.ACLResourceTypeCluster))
	if got, code := list(1); code != kerr.ClusterAuthorizationFailed.Code || got != nil {
		t.Errorf("not allowed: %v, error %d", got, code)
	}
}
