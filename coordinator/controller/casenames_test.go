package controller

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// newCaseCluster has broker 1 on a case-sensitive file system, and broker 2 on a case-insensitive one.
func newCaseCluster(t *testing.T) *cluster {
	c := newCluster(t, 1)
	req := registrationRequest(2, 1)
	req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: FeatureIgnoresCase, MaxSupportedVersion: 1})
	c.epochs[2] = mustSend[*kmsg.BrokerRegistrationResponse](c, req).BrokerEpoch
	c.heartbeat(2)
	return c
}

// createOn creates topics on one broker with one request, and returns the result of the last one.
func createOn(c *cluster, broker int32, names ...string) kmsg.CreateTopicsResponseTopic {
	req := &kmsg.CreateTopicsRequest{Version: 7}
	for _, name := range names {
		req.Topics = append(req.Topics, newAssignedTopic(name, map[int32][]int32{0: {broker}}, 0))
	}
	return mustSend[*kmsg.CreateTopicsResponse](c, req).Topics[len(names)-1]
}

func TestTopicNamesThatDifferInCase(t *testing.T) {
	for name, tc := range map[string]struct {
		existing, request []string
		collidesWith      string
	}{
		"lower case after upper case": {[]string{"Orders"}, []string{"orders"}, "Orders"},
		"upper case after lower case": {[]string{"orders"}, []string{"Orders"}, "orders"},
		"both have capitals and dots": {[]string{"A_b", "a.B"}, []string{"A.B"}, "a.B"},
		"in one request":              {nil, []string{"Orders", "orders"}, "Orders"},
		"the metadata log":            {nil, []string{"__Cluster_Metadata"}, "__cluster_metadata"},
		"a later internal topic":      {nil, []string{"__CONSUMER_OFFSETS"}, "__consumer_offsets"},
		"they also differ in a dot":   {[]string{"a.b"}, []string{"A_b"}, ""},
		"one is a prefix":             {[]string{"Orders2"}, []string{"orders"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			for broker, collidesWith := range map[int32]string{1: "", 2: tc.collidesWith} {
				c := newCaseCluster(t)
				for _, topic := range tc.existing {
					createOn(c, broker, topic)
				}
				got := createOn(c, broker, tc.request...)
				message := stringOrNull(got.ErrorMessage)
				isRejected := got.ErrorCode == kerr.InvalidTopicException.Code && strings.Contains(message, "'"+collidesWith+"'")
				if collidesWith == "" && got.ErrorCode != 0 || collidesWith != "" && !isRejected {
					t.Errorf("broker %d: error %d (%s), want a collision with %q", broker, got.ErrorCode, message, collidesWith)
				}
			}
		})
	}
}

func TestCaseInsensitiveBrokerGetsNoReplicaOfCollidingTopic(t *testing.T) {
	c := newCaseCluster(t)
	createOn(c, 2, "Orders")
	createOn(c, 1, "orders")
	c.reassign("orders", 0, []int32{2})
	mustSend[*kmsg.CreatePartitionsResponse](c, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{
		Topic: "orders", Count: 2, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{2}}},
	}}})
	if topic, _ := c.image().Topic("orders"); len(topic.Partitions) != 1 || len(topic.Partitions[0].Replicas) != 1 {
		t.Fatalf("the topic has %d partitions, and the first is %+v", len(topic.Partitions), topic.Partitions[0])
	}
	mustSend[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{TopicNames: []string{"Orders"}})
	if c.reassign("orders", 0, []int32{2}); len(c.partition("orders", 0).Adding) != 1 {
		t.Errorf("after the other topic is deleted, the partition is %+v", c.partition("orders", 0))
	}
}
