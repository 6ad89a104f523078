package balancer

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/protocol/config"
)

func TestOffByDefault(t *testing.T) {
	node := host.Node{Settings: config.LayeredSettings{}.BrokerSettingGetter()}
	if s, err := host.Unseal(Plugin()).NewService(node); s != nil || err != nil {
		t.Error("the balancer runs without its setting")
	}
}

func TestFillsAndReplacesBrokers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.Start(t, brokertest.Nodes(3), brokertest.With(Plugin()),
			brokertest.Config(config.Balancer+"=auto", config.BalancerReplaceAfter+"=120000"))
		create := func(name string, partitions ...[]int32) {
			topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
			for n, replicas := range partitions {
				topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(n), Replicas: replicas})
			}
			if _, err := c.Do(t.Context(), &kmsg.CreateTopicsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}); err != nil {
				t.Fatal(err)
			}
		}
		wantAfter := func(wait time.Duration, want ...int) {
			t.Helper()
			time.Sleep(wait)
			resp, err := c.Do(t.Context(), kmsg.NewPtrMetadataRequest())
			if err != nil {
				t.Fatal(err)
			}
			got := make([]int, 3)
			for _, topic := range resp.(*kmsg.MetadataResponse).Topics {
				for _, p := range topic.Partitions {
					for _, id := range p.Replicas {
						got[id-1]++
					}
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("the brokers have %v replicas, want %v", got, want)
			}
		}
		create("orders", slices.Repeat([][]int32{{1, 2}}, 9)...)
		c.Produce("orders", brokertest.Record{Value: []byte("tea")})

		wantAfter(40*time.Second, 6, 6, 6)

		create("pinned", []int32{1, 2}, []int32{1, 2}) // A small difference stays.
		wantAfter(40*time.Second, 8, 8, 6)

		gone, want := c.Controller(), []int{11, 11, 11}
		c.Kill(gone)
		wantAfter(110*time.Second, 8, 8, 6)
		want[gone-1] = 0
		wantAfter(80*time.Second, want...)
		if got := c.Records("orders"); len(got) != 1 {
			t.Errorf("the records are %v", got)
		}
	})
}
