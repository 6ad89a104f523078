package registry_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/plugin/registry"
)

func alterOne(kind kmsg.ConfigResourceType, name string, op kmsg.IncrementalAlterConfigOp, setting string) kmsg.Request {
	key, value, _ := strings.Cut(setting, "=")
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kind, ResourceName: name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Op: op, Value: &value}},
	}}}
}

func errorOfFirstResult(resp kmsg.Response) error {
	switch r := resp.(type) {
	case *kmsg.DeleteTopicsResponse:
		return kerr.ErrorForCode(r.Topics[0].ErrorCode)
	case *kmsg.DeleteRecordsResponse:
		return kerr.ErrorForCode(r.Topics[0].Partitions[0].ErrorCode)
	case *kmsg.CreatePartitionsResponse:
		return kerr.ErrorForCode(r.Topics[0].ErrorCode)
	case *kmsg.AlterConfigsResponse:
		return kerr.ErrorForCode(r.Resources[0].ErrorCode)
	case *kmsg.IncrementalAlterConfigsResponse:
		return kerr.ErrorForCode(r.Resources[0].ErrorCode)
	}
	return fmt.Errorf("a %T", resp)
}

// TestTopicIsProtected sends each harmful request to the nodes of a cluster in which only one has a registry.
func TestTopicIsProtected(t *testing.T) {
	const topic, broker = kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker
	const set, compacted = kmsg.IncrementalAlterConfigOpSet, "cleanup.policy=compact"
	byID := &kmsg.DeleteTopicsRequest{Topics: make([]kmsg.DeleteTopicsRequestTopic, 1)}
	for name, tc := range map[string]struct {
		setting string // Of the topic. The default of the brokers is compact, unless this is set.
		request kmsg.Request
	}{
		"delete by name": {compacted, &kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("_schemas")}}}},
		"delete by id":   {compacted, byID},
		"add partitions": {compacted, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "_schemas", Count: 2}}}},
		"truncate": {"cleanup.policy=delete", &kmsg.DeleteRecordsRequest{TimeoutMillis: 5000, Topics: []kmsg.DeleteRecordsRequestTopic{
			{Topic: "_schemas", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}},
		}}},
		"set the policy":         {compacted, alterOne(topic, "_schemas", set, "cleanup.policy=compact, delete")},
		"append to the policy":   {compacted, alterOne(topic, "_schemas", kmsg.IncrementalAlterConfigOpAppend, "cleanup.policy=delete")},
		"remove the policy":      {compacted, alterOne(topic, "_schemas", kmsg.IncrementalAlterConfigOpDelete, "cleanup.policy")},
		"replace all settings":   {compacted, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: topic, ResourceName: "_schemas"}}}},
		"shorten the retention":  {"cleanup.policy=delete", alterOne(topic, "_schemas", set, "retention.ms=1")},
		"set the default policy": {"", alterOne(broker, "", set, "log.cleanup.policy=delete")},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options := []brokertest.Option{brokertest.Topic("_schemas", 1, strings.Fields(tc.setting)...), brokertest.Nodes(3), brokertest.NodeConfig(3, "moldau.registry.listener=127.0.0.1:8081")}
				options = append(options, brokertest.With(registry.Plugin()), brokertest.Config("moldau.registry.listener="))
				if tc.setting == "" {
					options = append(options, brokertest.Config("log.cleanup.policy=compact"))
				}
				c := brokertest.Start(t, options...)
				byID.Topics[0].TopicID = produceRequest(c, "_schemas", nil).Topics[0].TopicID
				want := func(node int, request kmsg.Request, want error) {
					t.Helper()
					if resp, err := c.DoAt(t.Context(), node, request); err != nil || !errors.Is(errorOfFirstResult(resp), want) {
						t.Errorf("node %d answers %+v, %v; want %v", node, resp, err, want)
					}
				}
				for node := 1; node <= 3; node++ {
					want(node, tc.request, kerr.PolicyViolation)
					want(node, alterOne(topic, "_schemas", set, "flush.messages=1"), nil)
				}
				setProtection(c, false)
				time.Sleep(time.Second) // All nodes apply the setting.
				want(c.Leader("_schemas", 0), tc.request, nil)
			})
		})
	}
}

func TestTopicIsOrdinaryWithoutARegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { brokertest.Start(t, schemasTopic).DeleteTopic("_schemas") })
}
