package operator

import (
	"context"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

func TestRequestThatOutlastsThePatienceIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl, err := client.NewClient(time.Second, kgo.Dialer(func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }))
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		attempts := 0
		err = (&Operator{Client: cl, Patience: 10 * time.Second}).retry(t.Context(), func() error {
			if attempts++; attempts > 1 {
				return nil
			}
			time.Sleep(30 * time.Second)
			return context.DeadlineExceeded
		})
		if err != nil {
			t.Errorf("after %d attempts: %v", attempts, err)
		}
	})
}

func TestMoveToAnOfflineReplicaIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, p := newMover(&Operator{OnEvent: func(string) {}}), client.TopicPartition{Topic: "orders"}
		look := func(offline ...int32) []int32 {
			return m.findOfflineTargets(view{
				live: []int32{1, 2}, running: []client.Reassignment{{Topic: p.Topic, Replicas: []int32{2, 1}, Adding: []int32{2}}},
				partitions: map[client.TopicPartition]kmsg.MetadataResponseTopicPartition{p: {OfflineReplicas: offline}},
			})[p]
		}
		for i, step := range []struct{ offline, want []int32 }{
			{[]int32{2}, nil}, {[]int32{1}, nil}, {[]int32{2}, nil}, {[]int32{2}, []int32{2}},
		} {
			if got := look(step.offline...); !slices.Equal(got, step.want) {
				t.Errorf("step %d: got %v, want %v", i, got, step.want)
			}
			time.Sleep(2 * time.Minute)
		}
	})
}
