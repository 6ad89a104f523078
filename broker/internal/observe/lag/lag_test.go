package lag

import (
	"context"
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
)

// TestKafkaLeaderGivesLagOnlyInRecords checks that the lag is known in records, but not in seconds,
// if the partition leader ignores Moldau's tagged field in ListOffsets, as Apache Kafka does. It uses
// more committed offsets than fit into one request. Package metrics tests the lag with real nodes.
func TestKafkaLeaderGivesLagOnlyInRecords(t *testing.T) {
	const highWatermark = maxPositionsPerRequest + 1
	topic := &controller.Topic{Name: "orders", Partitions: []*controller.Partition{{Leader: 2}}}
	var positions []*GroupPartitionLag
	for offset := range int64(highWatermark) {
		positions = append(positions, new(NewGroupPartitionLag(topic, 0, offset)))
	}
	send := func(_ context.Context, _ int32, r kmsg.Request) (kmsg.Response, error) {
		if req := r.(*kmsg.ListOffsetsRequest); !HasRecordTimestampsTag(req) || len(req.Topics) != 1 || len(req.Topics[0].Partitions) != 1 {
			t.Error("the request is too large or repeats the partition")
		}
		return &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{
			Topic: "orders", Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: highWatermark}},
		}}}, nil
	}
	Meter{NodeID: 1, Send: send}.MeasureGroupLags(t.Context(), positions)
	for _, p := range positions {
		if p.Records != float64(highWatermark-p.Offset) || !math.IsNaN(p.Seconds) {
			t.Fatalf("at offset %d the lag is %v records and %v s", p.Offset, p.Records, p.Seconds)
		}
	}
}
