package scenario

import (
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicMetadata returns the metadata of one topic. It disables automatic topic creation if the
// request version supports that.
func (t *T) TopicMetadata(version int16, name string) kmsg.MetadataResponseTopic {
	return RequireOneElement(t, "topics", RoundTrip[*kmsg.MetadataResponse](t, version, NewMetadataRequest(name)).Topics)
}

// NewMetadataRequest returns a Metadata request for the named topics. If no names are given, the
// request asks only for the brokers.
func NewMetadataRequest(names ...string) *kmsg.MetadataRequest {
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return req
}

// RequireValidClusterMetadata fails the scenario unless the Metadata response lists valid brokers, names
// one of them as the controller, and has a cluster id.
func (t *T) RequireValidClusterMetadata(v int16, resp *kmsg.MetadataResponse) {
	if len(resp.Brokers) == 0 {
		t.Fatalf("the response has no broker")
	}
	ids := map[int32]bool{}
	for _, b := range resp.Brokers {
		ids[b.NodeID] = true
		if b.Host == "" || b.Port <= 0 {
			t.Fatalf("broker %d at host %q port %d", b.NodeID, b.Host, b.Port)
		}
	}
	if v >= 1 && !ids[resp.ControllerID] {
		t.Fatalf("controller %d is none of the brokers", resp.ControllerID)
	}
	if v >= 2 && (resp.ClusterID == nil || *resp.ClusterID == "") {
		t.Fatalf("there is no cluster id")
	}
}

// TopicOperations and ClusterOperations are the AuthorizedOperations bit masks that a broker returns
// to a client with all permissions:
//   - For a topic: read, write, create, delete, alter, describe, describe configs, alter configs.
//   - For the cluster: create, alter, describe, cluster action, describe configs, alter configs,
//     idempotent write.
const (
	TopicOperations   = 1<<3 | 1<<4 | 1<<5 | 1<<6 | 1<<7 | 1<<8 | 1<<10 | 1<<11
	ClusterOperations = 1<<5 | 1<<7 | 1<<8 | 1<<9 | 1<<10 | 1<<11 | 1<<12
)

// CurrentBrokerMetadata returns the Metadata entry of the broker that the scenario sends its requests to.
func (t *T) CurrentBrokerMetadata() kmsg.MetadataResponseBroker {
	resp := RoundTrip[*kmsg.MetadataResponse](t, t.NewestAPIVersion(kmsg.Metadata, 9), NewMetadataRequest())
	i := slices.IndexFunc(resp.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == t.CurrentBrokerID() })
	if i < 0 {
		t.Fatalf("Metadata does not return broker %d", t.CurrentBrokerID())
	}
	return resp.Brokers[i]
}

// NotAsked is the value of an AuthorizedOperations response field if the request did not ask
// for authorized operations.
const NotAsked = math.MinInt32
