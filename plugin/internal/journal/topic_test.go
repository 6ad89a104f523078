package journal

import (
	"context"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/config"
)

func TestExternalClusterCountsItsOwnBrokers(t *testing.T) {
	for name, tc := range map[string]struct {
		registered int16
		minISR     string
	}{"one of three brokers is down": {3, "2"}, "there are only two": {2, "1"}} {
		t.Run(name, func(t *testing.T) {
			var created kmsg.CreateTopicsRequestTopic
			request := func(_ context.Context, _ int32, req kmsg.Request) (kmsg.Response, error) {
				create, ok := req.(*kmsg.CreateTopicsRequest)
				if !ok {
					return &kmsg.MetadataResponse{Brokers: make([]kmsg.MetadataResponseBroker, 2), Topics: make([]kmsg.MetadataResponseTopic, 1)}, nil
				}
				var result kmsg.CreateTopicsResponseTopic
				if created = create.Topics[0]; created.ReplicationFactor > tc.registered {
					result.ErrorCode = kerr.InvalidReplicationFactor.Code
				}
				return &kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{result}}, nil
			}
			topic := &Topic{Name: "_schemas", Cluster: Cluster{Request: request, Replicas: 3, IsExternal: true}}
			if err := topic.create(t.Context(), false); err != nil {
				t.Fatal(err)
			}
			i := slices.IndexFunc(created.Configs, func(c kmsg.CreateTopicsRequestTopicConfig) bool { return c.Name == config.MinInsyncReplicas })
			if minISR := *created.Configs[i].Value; created.ReplicationFactor != tc.registered || minISR != tc.minISR {
				t.Errorf("the topic has %d replicas and min.insync.replicas=%s", created.ReplicationFactor, minISR)
			}
		})
	}
}
