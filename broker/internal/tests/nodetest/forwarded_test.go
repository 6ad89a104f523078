package nodetest

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
)

// slowFetchConn delays the Fetch requests of a node, so that its metadata lags behind that of the controller.
type slowFetchConn struct {
	net.Conn
	delay *atomic.Int64 // A time.Duration.
	ended <-chan struct{}
}

func (c slowFetchConn) Write(frame []byte) (int, error) {
	if len(frame) >= 6 && kmsg.Key(binary.BigEndian.Uint16(frame[4:])) == kmsg.Fetch {
		select {
		case <-time.After(time.Duration(c.delay.Load())):
		case <-c.ended:
		}
	}
	return c.Conn.Write(frame)
}

// launchLaggingBroker starts three controllers and broker 7, whose fetches wait for the returned time.Duration.
func launchLaggingBroker(t *testing.T) (*testCluster, *atomic.Int64) {
	n, delay := newTestCluster(t), new(atomic.Int64)
	n.launchThreeNodes("controller")
	n.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := n.net.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return slowFetchConn{conn, delay, t.Context().Done()}, nil
	}
	n.launch(7, "broker")
	n.awaitReady(7)
	return n, delay
}

func createTopicRequest(name string) kmsg.Request {
	return &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}}}
}

// TestForwardedChangeIsVisibleAtOnce checks that a broker responds to a change only when its own metadata has it.
func TestForwardedChangeIsVisibleAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, delay := launchLaggingBroker(t)
		delay.Store(int64(300 * time.Millisecond))
		partitions := func(im *controller.Image) int {
			if topic, ok := im.Topic("orders"); ok {
				return len(topic.Partitions)
			}
			return 0
		}
		for _, change := range []struct {
			req        kmsg.Request
			partitions int // Of the topic orders, after the change.
		}{
			{createTopicRequest("orders"), 1},
			{&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "orders", Count: 2}}}, 2},
			{&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "orders",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("1000")}},
			}}}, 2},
			{&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
				Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: new("alice")}},
				Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1000}},
			}}}, 2},
			{&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
				Name: "alice", Mechanism: 1, Iterations: 4096, Salt: []byte("salt"), SaltedPassword: make([]byte, 32),
			}}}, 2},
			{&kmsg.DeleteTopicsRequest{TopicNames: []string{"orders"}, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("orders")}}}, 0},
		} {
			time.Sleep(time.Second) // The broker catches up, so a newer image can only come from this change.
			before := n.all[7].env.Image()
			_, err := n.client(7).SeedBrokers()[0].Request(t.Context(), change.req)
			mustSucceed(t, err)
			if im := n.all[7].env.Image(); im.Offset == before.Offset || partitions(im) != change.partitions {
				t.Errorf("the broker has answered %s before it had the change", kmsg.NameForKey(change.req.Key()))
			}
		}
	})
}

// TestForwardedRequestsOutliveStaleMetadata checks that a broker which cannot fetch metadata still confirms a change
// after a bounded wait, and answers a query at once.
func TestForwardedRequestsOutliveStaleMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, delay := launchLaggingBroker(t)
		delay.Store(int64(time.Hour))
		time.Sleep(600 * time.Millisecond) // The running fetch ends.
		began := time.Now()
		n.quorumLeader(7)
		if took := time.Since(began); took != 0 {
			t.Errorf("DescribeQuorum took %v", took)
		}
		resp, err := n.client(7).SeedBrokers()[0].Request(t.Context(), createTopicRequest("orders"))
		mustSucceed(t, err)
		if code, took := resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode, time.Since(began); code != 0 || took != 5*time.Second {
			t.Errorf("CreateTopics has error code %d after %v, want success after 5s", code, took)
		}
	})
}
