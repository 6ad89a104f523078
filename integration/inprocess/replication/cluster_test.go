package replication

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// topic is the topic of all tests.
const topic = "orders"

// cluster is a cluster together with its test.
type cluster struct {
	*brokertest.Cluster
	*testing.T
}

// runOnCluster runs a test on a new cluster in a testing/synctest bubble.
func runOnCluster(t *testing.T, nodes int, test func(cluster), opts ...brokertest.Option) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		test(cluster{brokertest.Start(t, append(opts, brokertest.Nodes(nodes))...), t})
	})
}

func (c cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// wait lets simulated time pass in the testing/synctest bubble.
func wait(d time.Duration) { <-time.After(d) }

// sendToController sends a request to the node of the active controller. It then waits a second, so that the other
// nodes learn the result.
func (c cluster) sendToController(req kmsg.Request) kmsg.Response {
	c.Helper()
	resp, err := c.DoAt(c.Context(), c.Controller(), req)
	c.must(err)
	wait(time.Second)
	return resp
}

// createTopic creates the test topic with one partition on the given replicas. The first replica is the
// leader.
func (c cluster) createTopic(replicas []int32, configs ...string) {
	c.Helper()
	t := kmsg.CreateTopicsRequestTopic{
		Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}},
	}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, t)
	c.must(kerr.ErrorForCode(c.sendToController(req).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode))
}

func (c cluster) describeTopic() kmsg.DescribeTopicPartitionsResponseTopic {
	c.Helper()
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: topic}}
	t := c.sendToController(req).(*kmsg.DescribeTopicPartitionsResponse).Topics[0]
	c.must(kerr.ErrorForCode(t.ErrorCode))
	return t
}

// wantLeader checks the leader of partition 0. A want of -1 means that there is no leader.
func (c cluster) wantLeader(want int32) {
	c.Helper()
	if p := c.describeTopic().Partitions[0]; p.LeaderID != want {
		c.Fatalf("the leader is not %d: %+v", want, p)
	}
}

// These are the election types of an ElectLeaders request.
const preferred, unclean = 0, 1

func (c cluster) electLeader(kind int8) error {
	c.Helper()
	req := kmsg.NewPtrElectLeadersRequest()
	req.ElectionType, req.Topics = kind, []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	return kerr.ErrorForCode(c.sendToController(req).(*kmsg.ElectLeadersResponse).Topics[0].Partitions[0].ErrorCode)
}

func (c cluster) write(value string) {
	c.Helper()
	c.Produce(topic, brokertest.Record{Value: []byte(value)})
}

func (c cluster) wantValues(want ...string) {
	c.Helper()
	var got []string
	for _, r := range c.Records(topic) {
		got = append(got, string(r.Value))
	}
	if !slices.Equal(got, want) {
		c.Fatalf("the topic has %q, want %q", got, want)
	}
}

func (c cluster) newClient(opts ...kgo.Opt) *kgo.Client {
	c.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Addrs()...), kgo.Dialer(c.Dial), kgo.DefaultProduceTopic(topic))...)
	c.must(err)
	c.Cleanup(cl.Close)
	return cl
}

// captureProduceRequest writes a record with a new client, and returns the Produce request that the client sent.
func (c cluster) captureProduceRequest(value string, opts ...kgo.Opt) *kmsg.ProduceRequest {
	c.Helper()
	sent := make(chan kmsg.Request, 1)
	c.On(kmsg.Produce).Times(1).Observe(func(r *brokertest.Request) { sent <- r.Body })
	c.must(c.newClient(opts...).ProduceSync(c.Context(), kgo.StringRecord(value)).FirstErr())
	return (<-sent).(*kmsg.ProduceRequest)
}

// sendProduce sends a Produce request to a node.
func (c cluster) sendProduce(node int, req *kmsg.ProduceRequest) (kmsg.ProduceResponseTopicPartition, []kmsg.ProduceResponseBroker) {
	c.Helper()
	resp, err := c.DoAt(c.Context(), node, req)
	c.must(err)
	r := resp.(*kmsg.ProduceResponse)
	return r.Topics[0].Partitions[0], r.Brokers
}
