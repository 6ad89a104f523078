package api

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/share"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// sharePartitionResult is one partition in a response to ShareFetch or ShareAcknowledge.
type sharePartitionResult struct {
	share.FetchResult
	ackErr error
	leader leaderHint // Zero, as in Kafka, unless the client has asked the wrong broker.
}

// resultsByTopic merges each partition's fetch result and acknowledgement result into one entry, and
// groups the entries by topic. For partitions that this broker does not lead, it also returns the
// addresses of the current leaders.
func (c *shareFetchOperation) resultsByTopic() (topics [][]*sharePartitionResult, leaders []brokerAddress) {
	topicIndexes, results := map[kafkaid.ID]int{}, map[share.PartitionID]*sharePartitionResult{}
	findOrAddResult := func(id share.PartitionID, err error) *sharePartitionResult {
		r := results[id]
		if r == nil {
			i, ok := topicIndexes[id.TopicID]
			if !ok {
				i, topics = len(topics), append(topics, nil)
			}
			r = &sharePartitionResult{PartitionID: id}
			topicIndexes[id.TopicID], results[id], topics[i] = i, r, append(topics[i], r)
		}
		if errorCodeOf(err) == kerr.NotLeaderForPartition.Code {
			r.leader = noLeader
			if topic, ok := c.image.TopicByID(id.TopicID); ok {
				r.leader, leaders = c.findLeader(topic.Name, id.Partition, leaders)
			}
		}
		return r
	}
	for _, f := range c.fetched {
		findOrAddResult(f.PartitionID, f.Err).FetchResult = f
	}
	for _, a := range c.acks {
		r := findOrAddResult(a.PartitionID, a.Err)
		r.ackErr = cmp.Or(r.ackErr, a.Err) // The request may list a partition twice.
	}
	return topics, leaders
}

// clientSafeErrorMessage returns the error message for the client. It returns nil if the message would
// only repeat the error code, or could reveal local file paths.
func clientSafeErrorMessage(err error) *string {
	if code := errorCodeOf(err); err == kerr.ErrorForCode(code) || code == kerr.KafkaStorageError.Code { //nolint:errorlint // A wrapped error has more to say.
		return nil
	}
	return new(err.Error())
}

func (c *shareFetchOperation) buildAcknowledgeResponse() *kmsg.ShareAcknowledgeResponse {
	resp := &kmsg.ShareAcknowledgeResponse{AcquisitionLockTimeoutMillis: int32(c.session.RecordLockDuration().Milliseconds())}
	topics, leaders := c.resultsByTopic()
	for _, results := range topics {
		topic := kmsg.ShareAcknowledgeResponseTopic{TopicID: results[0].TopicID}
		for _, r := range results {
			p := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: r.Partition, ErrorCode: errorCodeOf(r.ackErr), ErrorMessage: clientSafeErrorMessage(r.ackErr)}
			p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = r.leader.id, r.leader.epoch
			topic.Partitions = append(topic.Partitions, p)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	for _, l := range leaders {
		resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint{NodeID: l.id, Host: l.host, Port: l.port, Rack: l.rack})
	}
	return resp
}

// encodeFetchResponse encodes a ShareFetch response except for its records, which are sent directly
// from the segment files. It does not use the kmsg encoder, because that would copy the records.
func (c *shareFetchOperation) encodeFetchResponse() rpc.Response {
	recordBytes := 0
	for _, f := range c.fetched {
		recordBytes += f.Records.Len()
	}
	throttle := c.call.Meter.ChargeFetch(recordBytes)
	topics, leaders := c.resultsByTopic()
	buf := c.env.Buffers.Get(0)
	w := wireWriter{b: beginResponseFrame(buf.B[:0], c.call, c.call.Version), flex: true}
	w.writeInt32(int32(throttle.Milliseconds()))
	w.writeErrorCodeAndMessage(nil)
	w.writeInt32(int32(c.session.RecordLockDuration().Milliseconds()))
	w.writeLength(len(topics))
	var fileRanges []fetchResponseFileRange
	for _, results := range topics {
		w.writeUUID(results[0].TopicID)
		w.writeLength(len(results))
		for _, r := range results {
			if at := r.appendTo(&w); r.Records.Len() > 0 {
				fileRanges = append(fileRanges, fetchResponseFileRange{at, r.Records})
			}
		}
		w.writeEmptyTaggedFields()
	}
	w.writeBrokerAddresses(leaders)
	w.writeEmptyTaggedFields()
	endResponseFrame(w.b, recordBytes)
	releaseBuffer := c.env.bufferReleaseFunc(buf)
	return rpc.Response{Parts: insertFileRanges(w.b, fileRanges), Throttle: throttle, Outcome: c.outcomeOf(topics), Release: func() {
		for _, f := range c.fetched {
			f.Records.Release()
		}
		if releaseBuffer != nil {
			releaseBuffer()
		}
	}}
}

// appendTo encodes the partition's result, but leaves out the records. It returns the byte position
// at which the caller must insert the records.
func (r *sharePartitionResult) appendTo(w *wireWriter) (recordsAt int) {
	w.writeInt32(r.Partition)
	w.writeErrorCodeAndMessage(r.Err)
	w.writeErrorCodeAndMessage(r.ackErr)
	w.writeInt32(r.leader.id)
	w.writeInt32(r.leader.epoch)
	w.writeEmptyTaggedFields()
	w.writeLength(r.Records.Len())
	recordsAt = len(w.b)
	w.writeLength(len(r.Deliveries))
	for _, d := range r.Deliveries {
		w.writeInt64(d.First)
		w.writeInt64(d.End - 1)
		w.writeInt16(d.Count)
		w.writeEmptyTaggedFields()
	}
	w.writeEmptyTaggedFields()
	return recordsAt
}

func (w *wireWriter) writeErrorCodeAndMessage(err error) {
	w.writeInt16(errorCodeOf(err))
	w.writeNullableString(clientSafeErrorMessage(err))
}
