package controller

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// configEdit is one change in an IncrementalAlterConfigs request. op has the values of the wire protocol: 0
// is SET, 1 is DELETE, 2 is APPEND, 3 is SUBTRACT. The value "<null>" stands for null.
type configEdit struct {
	key   string
	op    kmsg.IncrementalAlterConfigOp
	value string
}

func alterConfigsRequest(kind ConfigResourceType, name string, edits ...configEdit) *kmsg.IncrementalAlterConfigsRequest {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Version = 1
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceType(kind), name
	for _, e := range edits {
		c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		c.Name, c.Op = e.key, e.op
		if e.value != "<null>" {
			c.Value = &e.value
		}
		r.Configs = append(r.Configs, c)
	}
	req.Resources = append(req.Resources, r)
	return req
}

// alterConfigs sends an IncrementalAlterConfigs request for one resource and returns the error code and
// message.
func (c *cluster) alterConfigs(kind ConfigResourceType, name string, edits ...configEdit) codeAndMessage {
	c.t.Helper()
	r := mustSend[*kmsg.IncrementalAlterConfigsResponse](c, alterConfigsRequest(kind, name, edits...)).Resources[0]
	return codeAndMessage{r.ErrorCode, stringOrNull(r.ErrorMessage)}
}

// TestIncrementalAlterConfigsErrors checks that the error codes and messages equal those of Apache
// Kafka 4.2.2.
func TestIncrementalAlterConfigsErrors(t *testing.T) {
	const topic = "golden.one"
	for name, tc := range map[string]struct {
		kind  ConfigResourceType
		name  string
		edits []configEdit
		want  codeAndMessage
	}{
		"append to a number (A09)":   {KindTopic, topic, []configEdit{{"retention.ms", 2, "5"}}, codeAndMessage{40, "Can't APPEND to key retention.ms because its type is not LIST."}},
		"subtract from a number":     {KindTopic, topic, []configEdit{{"retention.ms", 3, "5"}}, codeAndMessage{40, "Can't SUBTRACT to key retention.ms because its type is not LIST."}},
		"unknown operation":          {KindTopic, topic, []configEdit{{"retention.ms", 7, "5"}}, codeAndMessage{-1, "<null>"}},
		"unknown setting":            {KindTopic, topic, []configEdit{{"foo.bar", 0, "5"}}, codeAndMessage{40, "Unknown topic config name: foo.bar"}},
		"append to unknown":          {KindTopic, topic, []configEdit{{"foo.bar", 2, "5"}}, codeAndMessage{40, "Can't APPEND to key foo.bar because its type is not LIST."}},
		"delete of unknown":          {KindTopic, topic, []configEdit{{"foo.bar", 1, "<null>"}}, codeAndMessage{0, "<null>"}},
		"null to set (A07)":          {KindTopic, topic, []configEdit{{"retention.ms", 0, "<null>"}}, codeAndMessage{42, "Null value not supported for : retention.ms"}},
		"key twice":                  {KindTopic, topic, []configEdit{{"retention.ms", 0, "1"}, {"retention.ms", 0, "2"}}, codeAndMessage{42, "Error due to duplicate config keys"}},
		"unknown topic":              {KindTopic, "nosuch", []configEdit{{"retention.ms", 0, "1"}}, codeAndMessage{3, "The topic 'nosuch' does not exist."}},
		"no topic":                   {KindTopic, "", []configEdit{{"retention.ms", 0, "1"}}, codeAndMessage{42, "Default topic resources are not allowed."}},
		"bad topic":                  {KindTopic, "b ad", []configEdit{{"retention.ms", 0, "1"}}, codeAndMessage{17, "Topic name is invalid: 'b ad' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"}},
		"bad value":                  {KindTopic, topic, []configEdit{{"retention.ms", 0, "abc"}}, codeAndMessage{40, "Invalid value abc for configuration retention.ms: Not a number of type LONG"}},
		"value too long":             {KindTopic, topic, []configEdit{{"retention.ms", 0, strings.Repeat("1", 32768)}}, codeAndMessage{40, "The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes."}},
		"a broker's ISR bound":       {KindBroker, "1", []configEdit{{"min.insync.replicas", 0, "1"}}, codeAndMessage{40, "Broker-level min.insync.replicas cannot be altered while ELR is enabled."}},
		"no ISR bound":               {KindBroker, "", []configEdit{{"min.insync.replicas", 1, "<null>"}}, codeAndMessage{40, "Cluster-level min.insync.replicas cannot be removed while ELR is enabled."}},
		"setting that cannot change": {KindBroker, "", []configEdit{{"node.id", 0, "4"}}, codeAndMessage{42, "Cannot update these configs dynamically: [node.id]"}},
		"unknown broker setting":     {KindBroker, "", []configEdit{{"nosuch.config", 0, "4"}}, codeAndMessage{0, "<null>"}},
		"unknown broker":             {KindBroker, "7", []configEdit{{"log.cleaner.threads", 0, "1"}}, codeAndMessage{102, "No node with id 7 found."}},
		"interval too short":         {KindClientMetrics, "sub1", []configEdit{{"interval.ms", 0, "1"}}, codeAndMessage{42, "Invalid value 1 for interval.ms, interval must be between 100 and 3600000 (1 hour)"}},
		"unknown client metric":      {KindClientMetrics, "sub1", []configEdit{{"nosuch", 0, "1"}}, codeAndMessage{42, "Unknown client metrics configuration: nosuch"}},
		"no subscription":            {KindClientMetrics, "", []configEdit{{"interval.ms", 0, "1000"}}, codeAndMessage{42, "Subscription name can't be empty"}},
		"append to a match":          {KindClientMetrics, "sub1", []configEdit{{"match", 2, "client_id=a"}}, codeAndMessage{40, "Can't APPEND to key match because its type is not LIST."}},
		"unknown group setting":      {KindGroup, "g1", []configEdit{{"nosuch", 0, "1"}}, codeAndMessage{40, "Unknown group config name: nosuch"}},
		"no group":                   {KindGroup, "", []configEdit{{"consumer.session.timeout.ms", 0, "45000"}}, codeAndMessage{42, "Default group resources are not allowed."}},
		"unknown kind":               {3, "g1", []configEdit{{"nosuch", 0, "1"}}, codeAndMessage{42, "Unknown resource type 3"}},
		"throttled replicas":         {KindTopic, topic, []configEdit{{"follower.replication.throttled.replicas", 2, "0:1,1:1"}}, codeAndMessage{0, "<null>"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1)
			c.createTopics(newTopic(topic, 1, 1))
			end := c.Log.LogEndOffset()
			got := c.alterConfigs(tc.kind, tc.name, tc.edits...)
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("(-kafka +got)\n%s", diff)
			}
			if got.Code != 0 && c.Log.LogEndOffset() != end {
				t.Error("a refused change left records")
			}
		})
	}
}

// TestAppendAndSubtract checks that APPEND and SUBTRACT add and remove single items of a list config
// (case A09 in docs/evidence/cases.md).
func TestAppendAndSubtract(t *testing.T) {
	c := newCluster(t, 1)
	c.createTopics(newTopic("t", 1, 1, "cleanup.policy=compact"))
	for _, step := range []struct {
		edit configEdit
		want string
	}{
		{configEdit{"cleanup.policy", 2, "delete"}, "compact,delete"},
		{configEdit{"cleanup.policy", 2, "delete,compact"}, "compact,delete"},
		{configEdit{"cleanup.policy", 3, "delete"}, "compact"},
		{configEdit{"cleanup.policy", 3, "delete"}, "compact"},
		{configEdit{"cleanup.policy", 1, "<null>"}, ""},
		{configEdit{"cleanup.policy", 2, "compact"}, "delete,compact"}, // APPEND starts from the default value.
	} {
		if got := c.alterConfigs(KindTopic, "t", step.edit); got.Code != 0 {
			t.Fatalf("%+v: %v", step.edit, got)
		}
		if got := c.image().ResourceConfig(KindTopic, "t")["cleanup.policy"]; got != step.want {
			t.Errorf("after %+v it is %q, want %q", step.edit, got, step.want)
		}
	}
}

// TestAlterIsAllOrNothing checks that one invalid config leaves its whole resource unchanged, while
// other resources in the same request still change.
func TestAlterIsAllOrNothing(t *testing.T) {
	c := newCluster(t, 1)
	c.createTopics(newTopic("a", 1, 1), newTopic("b", 1, 1))
	req := alterConfigsRequest(KindTopic, "a", configEdit{"retention.ms", 0, "5"}, configEdit{"segment.bytes", 0, "x"})
	req.Resources = append(req.Resources, alterConfigsRequest(KindTopic, "b", configEdit{"retention.ms", 0, "6"}).Resources...)
	resp := mustSend[*kmsg.IncrementalAlterConfigsResponse](c, req)
	if resp.Resources[0].ErrorCode != kerr.InvalidConfig.Code || resp.Resources[1].ErrorCode != 0 {
		t.Errorf("%+v", resp.Resources)
	}
	if a, b := c.image().ResourceConfig(KindTopic, "a"), c.image().ResourceConfig(KindTopic, "b"); a != nil || b["retention.ms"] != "6" {
		t.Errorf("settings %v and %v", a, b)
	}
}

func TestResourceTwice(t *testing.T) {
	c := newCluster(t, 1)
	c.createTopics(newTopic("a", 1, 1))
	req := alterConfigsRequest(KindTopic, "a", configEdit{"retention.ms", 0, "5"})
	req.Resources = append(req.Resources, req.Resources[0])
	for _, r := range mustSend[*kmsg.IncrementalAlterConfigsResponse](c, req).Resources {
		if got := (codeAndMessage{r.ErrorCode, stringOrNull(r.ErrorMessage)}); got != (codeAndMessage{42, "Each resource must appear at most once."}) {
			t.Errorf("%v", got)
		}
	}
}

// TestAlterConfigsReplaces checks that the non-incremental AlterConfigs request removes all configs
// of the resource that it does not name.
func TestAlterConfigsReplaces(t *testing.T) {
	c := newCluster(t, 1)
	c.createTopics(newTopic("t", 1, 1, "retention.ms=5", "segment.bytes=1048576"))
	alter := func(validate bool, name, key, value string) codeAndMessage {
		req := kmsg.NewPtrAlterConfigsRequest()
		req.Version, req.ValidateOnly = 2, validate
		r := kmsg.NewAlterConfigsRequestResource()
		r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeTopic, name
		cfg := kmsg.NewAlterConfigsRequestResourceConfig()
		cfg.Name = key
		if value != "<null>" {
			cfg.Value = &value
		}
		r.Configs = append(r.Configs, cfg)
		req.Resources = append(req.Resources, r)
		rr := mustSend[*kmsg.AlterConfigsResponse](c, req).Resources[0]
		return codeAndMessage{rr.ErrorCode, stringOrNull(rr.ErrorMessage)}
	}
	for _, step := range []struct {
		validate         bool
		name, key, value string
		want             codeAndMessage
	}{
		{true, "t", "flush.ms", "9", codeAndMessage{0, "<null>"}},
		{false, "t", "foo", "1", codeAndMessage{40, "Unknown topic config name: foo"}},
		{false, "t", "retention.ms", "<null>", codeAndMessage{42, "Null value not supported for : retention.ms"}},
		{false, "nosuch", "retention.ms", "1", codeAndMessage{3, "The topic 'nosuch' does not exist."}},
	} {
		if got := alter(step.validate, step.name, step.key, step.value); got != step.want {
			t.Errorf("%s=%s: %v, want %v", step.key, step.value, got, step.want)
		}
		if got := c.image().ResourceConfig(KindTopic, "t"); len(got) != 2 {
			t.Errorf("after %s=%s the settings are %v", step.key, step.value, got)
		}
	}
	if got := alter(false, "t", "flush.ms", "9"); got.Code != 0 {
		t.Fatal(got)
	}
	if got := c.image().ResourceConfig(KindTopic, "t"); !cmp.Equal(got, map[string]string{"flush.ms": "9"}) {
		t.Errorf("settings %v", got)
	}
}

// TestBrokerConfigs checks that setting a broker config writes a record even if the value does not
// change.
func TestBrokerConfigs(t *testing.T) {
	c := newCluster(t, 1)
	for range 2 {
		end := c.Log.LogEndOffset()
		if got := c.alterConfigs(KindBroker, "1", configEdit{"log.cleaner.threads", 0, "2"}); got.Code != 0 {
			t.Fatal(got)
		}
		if c.Log.LogEndOffset() != end+1 {
			t.Errorf("%d records, want 1", c.Log.LogEndOffset()-end)
		}
	}
	if got := c.image().ResourceConfig(KindBroker, "1"); got["log.cleaner.threads"] != "2" {
		t.Errorf("settings %v", got)
	}
}

// TestMinISRChangeForgetsELR checks that a change of min.insync.replicas clears the eligible leader
// replicas (ELR), because they were determined with the old value.
func TestMinISRChangeForgetsELR(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopics(newTopic("t", 1, 2, "min.insync.replicas=2"))
	follower := c.partition("t", 0).Replicas[1]
	c.heartbeat(follower, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
	if got := c.partition("t", 0).ELR; !cmp.Equal(got, []int32{follower}) {
		t.Fatalf("ELR %v, want %d", got, follower)
	}
	if got := c.alterConfigs(KindTopic, "t", configEdit{"min.insync.replicas", 0, "1"}); got.Code != 0 {
		t.Fatal(got)
	}
	if got := c.partition("t", 0).ELR; len(got) != 0 {
		t.Errorf("ELR %v is still there", got)
	}
}

// TestUpdateFeatures checks that the error codes and messages of UpdateFeatures match those of Apache
// Kafka 4.2.2, and that only a successful request changes the feature level.
func TestUpdateFeatures(t *testing.T) {
	const failed = "The update failed for all features since the following feature had an error: "
	for name, tc := range map[string]struct {
		feature string
		level   int16
		kind    int8
		want    codeAndMessage
	}{
		"unknown":               {"nosuch.feature", 1, 1, codeAndMessage{95, failed + "Invalid update version 1 for feature nosuch.feature. Local controller 1 does not support this feature."}},
		"too new":               {"transaction.version", 9, 1, codeAndMessage{95, failed + "Invalid update version 9 for feature transaction.version. Local controller 1 only supports versions 0-2"}},
		"down as an upgrade":    {"transaction.version", 1, 1, codeAndMessage{95, failed + "Invalid update version 1 for feature transaction.version. Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade."}},
		"down":                  {"transaction.version", 1, 2, codeAndMessage{0, "<null>"}},
		"below zero":            {"transaction.version", -1, 2, codeAndMessage{95, failed + "Invalid update version -1 for feature transaction.version. A feature version cannot be less than 0."}},
		"metadata one down":     {"metadata.version", 28, 2, codeAndMessage{0, "<null>"}},
		"metadata far down":     {"metadata.version", 7, 2, codeAndMessage{95, failed + "Unsupported metadata.version downgrade from 29 to 7. Refusing to perform the requested downgrade because it might delete metadata information."}},
		"metadata unsafely":     {"metadata.version", 7, 3, codeAndMessage{95, failed + "Unsupported metadata.version downgrade from 29 to 7. Unsafe metadata downgrade is not supported in this version."}},
		"metadata too new":      {"metadata.version", 40, 1, codeAndMessage{95, failed + "Invalid update version 40 for feature metadata.version. Local controller 1 only supports versions 7-33"}},
		"unknown kind":          {"group.version", 1, 7, codeAndMessage{95, failed + "Invalid update version 1 for feature group.version. The controller does not support the given upgrade type."}},
		"same level, downgrade": {"transaction.version", 2, 2, codeAndMessage{0, "<null>"}},
		"same level, upgrade":   {"transaction.version", 2, 1, codeAndMessage{0, "<null>"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1)
			before := c.image().FeatureLevel(tc.feature)
			if got := c.updateFeature(tc.feature, tc.level, tc.kind); got != tc.want {
				t.Errorf("got  %v\nwant %v", got, tc.want)
			}
			want := before
			if tc.want.Code == 0 {
				want = tc.level
			}
			if got := c.image().FeatureLevel(tc.feature); got != want {
				t.Errorf("level %d, want %d", got, want)
			}
		})
	}
}
