package lag

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// recordTimestampsTag identifies a tagged field (KIP-482) with which Moldau brokers ask each other for
// record timestamps in ListOffsets. Without the field, a broker would have to fetch a whole batch for
// each committed offset. Apache Kafka ignores the field, so if a Kafka broker leads a partition, the
// lag is known in records but not in seconds.
//
// In the request, the field is a list of queries: topic id, partition (int32) and offset (int64). In
// the response, it holds the result of replica.Partition.BatchTimestampAtOffset (int64) for each query.
const (
	recordTimestampsTag = tagged.RecordTimestamps
	queryBytes          = 16 + 4 + 8
	answerBytes         = 8
)

// maxPositionsPerRequest limits how many committed offsets one request asks a leader about, because
// each offset can cause a disk read.
const maxPositionsPerRequest = 2000

type topicPartition struct {
	topic     string
	partition int32
}

func (m Meter) measureFromRemoteLeader(ctx context.Context, leader int32, positions []*GroupPartitionLag) {
	for chunk := range slices.Chunk(positions, maxPositionsPerRequest) {
		resp, err := m.Send(ctx, leader, newListOffsetsRequest(chunk))
		if err != nil {
			return
		}
		setLagFromListOffsets(time.Now(), resp.(*kmsg.ListOffsetsResponse), chunk)
	}
}

func newListOffsetsRequest(positions []*GroupPartitionLag) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = 6, -1 // The first version with tagged fields.
	queries := make([]byte, 0, queryBytes*len(positions))
	topicIndex := map[string]int{}
	listed := make(map[topicPartition]bool, len(positions))
	for _, p := range positions {
		queries = append(queries, p.Topic.ID[:]...)
		queries = binary.BigEndian.AppendUint32(queries, uint32(p.Partition))
		queries = binary.BigEndian.AppendUint64(queries, uint64(p.firstUnconsumedOffset()))
		key := topicPartition{p.Topic.Name, p.Partition}
		if listed[key] {
			continue // ListOffsets rejects a partition that is listed twice.
		}
		listed[key] = true
		if _, ok := topicIndex[key.topic]; !ok {
			topicIndex[key.topic] = len(req.Topics)
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: key.topic})
		}
		t := &req.Topics[topicIndex[key.topic]]
		t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: -1, Timestamp: reads.Latest})
	}
	req.UnknownTags.Set(recordTimestampsTag, queries)
	return req
}

func setLagFromListOffsets(now time.Time, resp *kmsg.ListOffsetsResponse, positions []*GroupPartitionLag) {
	highWatermarks := make(map[topicPartition]int64, len(positions))
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				highWatermarks[topicPartition{t.Topic, p.Partition}] = p.Offset
			}
		}
	}
	answers := findRecordTimestampsTag(&resp.UnknownTags)
	for i, p := range positions {
		nextRecordMs := reads.UnknownRecordTime
		if len(answers) == answerBytes*len(positions) {
			nextRecordMs = int64(binary.BigEndian.Uint64(answers[answerBytes*i:]))
		}
		if end, ok := highWatermarks[topicPartition{p.Topic.Name, p.Partition}]; ok {
			p.setLag(now, end, nextRecordMs)
		}
	}
}

func findRecordTimestampsTag(tags *kmsg.Tags) []byte {
	field := tagged.Bytes(tags, recordTimestampsTag)
	return field
}

// HasRecordTimestampsTag reports whether a ListOffsets request asks for record timestamps in a
// well-formed tagged field. Moldau's brokers send this field to measure lag.
func HasRecordTimestampsTag(req *kmsg.ListOffsetsRequest) bool {
	size := len(findRecordTimestampsTag(&req.UnknownTags))
	return size > 0 && size%queryBytes == 0 && size <= maxPositionsPerRequest*queryBytes
}

// maxReadTime limits how long one ListOffsets request may read record timestamps from the disk. If
// the disk is slow, the response is sent without the remaining timestamps, so only the lag in seconds
// is missing.
const maxReadTime = 500 * time.Millisecond

// AddRecordTimestampsTag reads the record timestamps that a ListOffsets request asks for, and adds
// them to the response as a tagged field. The caller must have checked that HasRecordTimestampsTag is
// true and that the client may read all topics.
func AddRecordTimestampsTag(ctx context.Context, im *controller.Image, replicas ReplicaFinder, req *kmsg.ListOffsetsRequest, resp *kmsg.ListOffsetsResponse) {
	ctx, cancel := context.WithTimeout(ctx, maxReadTime)
	defer cancel()
	var answers []byte
	for query := range slices.Chunk(findRecordTimestampsTag(&req.UnknownTags), queryBytes) {
		var r *replica.Partition
		if t, ok := im.TopicByID(kafkaid.ID(query)); ok {
			r = FindLocalReplica(replicas, t, int32(binary.BigEndian.Uint32(query[16:])))
		}
		offset := int64(binary.BigEndian.Uint64(query[20:]))
		answers = binary.BigEndian.AppendUint64(answers, uint64(readNextRecordTimestamp(ctx, r, offset)))
	}
	resp.UnknownTags.Set(recordTimestampsTag, answers)
}
