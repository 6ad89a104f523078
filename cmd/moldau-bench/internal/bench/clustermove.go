package bench

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/retry"
)

const (
	moveRate = 32 << 20         // The throttle, in bytes per second.
	moveTime = 10 * time.Second // How long the move takes at that rate and at scale 1.
)

// moveResult is what one throttled move has shown.
type moveResult struct {
	bytesPerSecond float64
	// The 99th percentile of the latency of a producer to another topic.
	before, during time.Duration
}

// measureThrottledMove measures how well a move keeps its throttle, and how much it disturbs a producer.
func (b *clusterBench) measureThrottledMove(ctx context.Context) ([]kafkaComparisonRow, error) {
	var trials []func() (moveResult, error)
	for _, c := range b.clusters {
		trials = append(trials, func() (moveResult, error) { return c.moveWithThrottle(ctx, time.Duration(b.scale*float64(moveTime))) })
	}
	runs, err := runTrialsInterleaved(trials)
	if err != nil {
		return nil, err
	}
	return []kafkaComparisonRow{
		{fmt.Sprintf("rate of a move with a throttle of %d MiB/s", moveRate>>20), "%.1f MiB/s", mediansOf(runs, func(r moveResult) float64 { return r.bytesPerSecond / (1 << 20) }), nil},
		{
			"its distance from the throttle", "%.1f %%", mediansOf(runs, func(r moveResult) float64 { return 100 * math.Abs(r.bytesPerSecond/moveRate-1) }),
			[]performanceGoal{{text: "≤ 10 %", limit: 10}},
		},
		{"p99 of a producer before the move", "%.2f ms", mediansOf(runs, func(r moveResult) float64 { return r.before.Seconds() * 1000 }), nil},
		{"p99 during the move", "%.2f ms", mediansOf(runs, func(r moveResult) float64 { return r.during.Seconds() * 1000 }), nil},
		{
			"its rise", "%+.0f %%", mediansOf(runs, func(r moveResult) float64 { return 100 * (r.during.Seconds()/r.before.Seconds() - 1) }),
			[]performanceGoal{{text: "≤ 20 %", limit: 20}},
		},
	}, nil
}

// moveWithThrottle gives a partition a second replica. The partition has as many bytes as the throttle
// allows in the time length.
func (c *cluster) moveWithThrottle(ctx context.Context, length time.Duration) (r moveResult, err error) {
	busy, moved := c.asTargetBroker(clusterSize), c.asTargetBroker(1)
	moved.Replicas, moved.TopicConfigs = 1, map[string]string{
		"min.insync.replicas": "1", "leader.replication.throttled.replicas": "*", "follower.replication.throttled.replicas": "*",
	}
	for _, t := range []*TargetBroker{&busy, &moved} {
		topic, remove, err := t.ensureTopic(ctx)
		if err != nil {
			return r, err
		}
		defer remove()
		t.Topic = topic
	}
	filled, err := MeasureProduce(ctx, moved, ProduceConfig{RecordBytes: 1024, Acks: -1, BatchBytes: 64 << 10, Count: int64(length.Seconds() * moveRate / 1024)})
	if err != nil {
		return r, err
	}
	cl, err := busy.newClient(kgo.DefaultProduceTopic(busy.Topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerLinger(0))
	if err != nil {
		return r, err
	}
	defer cl.CloseAllowingRebalance()
	adm := kadm.NewClient(cl)
	if err := setThrottleRates(ctx, adm); err != nil {
		return r, err
	}
	// Both measurements poll the cluster, so that only the move makes the difference.
	began := time.Now()
	if r.before, err = produceP99Until(ctx, cl, func() (bool, error) {
		_, err := isMoving(ctx, adm, moved.Topic)
		return time.Since(began) > length, err
	}); err != nil {
		return r, err
	}
	if err := addReplica(ctx, adm, moved.Topic); err != nil {
		return r, err
	}
	began = time.Now()
	r.during, err = produceP99Until(ctx, cl, func() (bool, error) {
		moving, err := isMoving(ctx, adm, moved.Topic)
		r.bytesPerSecond = float64(filled.Bytes) / time.Since(began).Seconds()
		return !moving, err
	})
	return r, err
}

// setThrottleRates sets moveRate for all brokers. It limits only the topics that name throttled replicas.
func setThrottleRates(ctx context.Context, adm *kadm.Client) error {
	rate := new(strconv.Itoa(moveRate))
	responses, err := adm.AlterBrokerConfigs(ctx, []kadm.AlterConfig{
		{Name: "leader.replication.throttled.rate", Value: rate}, {Name: "follower.replication.throttled.rate", Value: rate},
	})
	if err != nil {
		return err
	}
	return responses[0].Err
}

// addReplica begins to copy partition 0 to the next node.
func addReplica(ctx context.Context, adm *kadm.Client, topic string) error {
	topics, err := adm.ListTopics(ctx, topic)
	if err != nil {
		return err
	}
	p := topics[topic].Partitions[0]
	responses, err := adm.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{topic: {0: append(slices.Clone(p.Replicas), (p.Leader+1)%clusterSize)}})
	if err != nil {
		return err
	}
	return responses[topic][0].Err
}

func isMoving(ctx context.Context, adm *kadm.Client, topic string) (bool, error) {
	moves, err := adm.ListPartitionReassignments(ctx, kadm.TopicsSet{topic: {0: {}}})
	return len(moves[topic]) > 0, err
}

// produceP99Until sends records of 1 KiB one after the other, with pauses of a millisecond. It calls done ten
// times a second, and returns the 99th percentile of the latency when done returns true.
func produceP99Until(ctx context.Context, cl *kgo.Client, done func() (bool, error)) (time.Duration, error) {
	producing, stop := context.WithCancel(ctx)
	defer stop()
	value := generatePayloads(1024, 1)[0]
	r, err := runWorkers(ctx, 0, 2, func(ctx context.Context, worker int, sum *workerResult) error {
		if worker == 0 {
			defer stop()
			for retry.Sleep(ctx, 100*time.Millisecond) == nil {
				if over, err := done(); over || err != nil {
					return err
				}
			}
			return ctx.Err()
		}
		for retry.Sleep(producing, time.Millisecond) == nil {
			began := time.Now()
			if err := cl.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr(); err != nil {
				return err
			}
			sum.latency.Add(time.Since(began))
		}
		return nil
	})
	return r.Latency.P99, err
}
