package api

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/lag"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// serveListOffsets serves ListOffsets (2), versions 1 to 11. It returns the offset for a timestamp,
// or for a special timestamp such as earliest or latest.
//
// Version 2 adds the isolation level. Version 4 adds leader epochs. Version 10 adds a timeout that
// only matters for tiered storage. Versions 7, 8, 9 and 11 each add a special timestamp.
//
// As in Kafka, the response lists unauthorized topics last, and has only one entry for a partition
// that the request repeats.
//
// Moldau brokers also send this request to get record timestamps, from which they compute consumer
// lag (see package lag). Such a request needs only the CLUSTER_ACTION permission, because that
// permission already allows a broker to fetch every topic.
func serveListOffsets(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.ListOffsetsRequest) (*kmsg.ListOffsetsResponse, error) {
	resp := kmsg.NewPtrListOffsetsResponse()
	view, twice := env.newPartitionLookup(call), duplicateFlagByPartition(req)
	measuresLag := lag.HasRecordTimestampsTag(req) && env.hasClusterActionPermission(call.Conn)
	served := newTopicResultMerger(func(into *kmsg.ListOffsetsResponseTopic, more kmsg.ListOffsetsResponseTopic) {
		into.Partitions = append(into.Partitions, more.Partitions...)
	})
	var refused []kmsg.ListOffsetsResponseTopic
	loading := map[topicPartition]kmsg.ListOffsetsRequestTopicPartition{}
	for _, t := range req.Topics {
		rt := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		if !measuresLag && !env.mayAccessTopic(call.Conn, kmsg.ACLOperationDescribe, t.Topic) {
			for _, p := range t.Partitions {
				rt.Partitions = append(rt.Partitions, newListOffsetsErrorResult(p.Partition, kerr.TopicAuthorizationFailed.Code))
			}
			refused = append(refused, rt)
			continue
		}
		for _, p := range t.Partitions {
			tp := topicPartition{t.Topic, p.Partition}
			again, named := twice[tp]
			if !named {
				continue // A repeated partition was answered already.
			}
			delete(twice, tp)
			rp := newListOffsetsErrorResult(p.Partition, 0)
			switch {
			case again:
				rp.ErrorCode = kerr.InvalidRequest.Code
			case !isListOffsetsTimestampSupported(p.Timestamp, req.Version):
				rp.ErrorCode = kerr.UnsupportedVersion.Code
			default:
				if errors.Is(view.listOffsetInto(&rp, req, t.Topic, p), replica.ErrLoading) {
					loading[tp] = p
				}
			}
			rt.Partitions = append(rt.Partitions, rp)
		}
		if len(rt.Partitions) > 0 {
			served.add(t.Topic, rt)
		}
	}
	resp.Topics = slices.Concat(served.topics, refused)
	if len(loading) > 0 && req.ReplicaID < 0 { // A follower asks again, and its other partitions must not wait.
		view.awaitOffsetsFromBucket(ctx, req, resp, loading)
	}
	if measuresLag {
		lag.AddRecordTimestampsTag(ctx, view.image, env.Replicas, req, resp)
	}
	return resp, nil
}

// awaitOffsetsFromBucket fills in the offsets that need the bucket. Their loads have begun, and run in parallel.
func (v partitionLookup) awaitOffsetsFromBucket(ctx context.Context, req *kmsg.ListOffsetsRequest, resp *kmsg.ListOffsetsResponse,
	loading map[topicPartition]kmsg.ListOffsetsRequestTopicPartition,
) {
	timeout := v.env.Settings.Layers(v.image).BrokerSettingGetter().DurationFromMillis("remote.list.offsets.request.timeout.ms")
	if req.Version >= 10 && req.TimeoutMillis > 0 {
		timeout = time.Duration(req.TimeoutMillis) * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var all sync.WaitGroup
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			rp := &t.Partitions[i]
			p, waits := loading[topicPartition{t.Topic, rp.Partition}]
			if r, err := v.localReplicaByTopicName(t.Topic, rp.Partition); waits && err == nil {
				all.Go(func() {
					err := reads.AwaitBucket(ctx, r, func() error { return v.listOffsetInto(rp, req, t.Topic, p) })
					rp.ErrorCode = listOffsetsErrorCode(err, req.Version)
				})
			}
		}
	}
	all.Wait()
}

// listOffsetInto writes the offset or the error code into rp.
func (v partitionLookup) listOffsetInto(rp *kmsg.ListOffsetsResponseTopicPartition, req *kmsg.ListOffsetsRequest, topic string,
	p kmsg.ListOffsetsRequestTopicPartition,
) error {
	found, err := v.listOffset(req, topic, p)
	if rp.ErrorCode = listOffsetsErrorCode(err, req.Version); err == nil {
		rp.Offset, rp.Timestamp, rp.LeaderEpoch = found.Offset, found.TimestampMs, found.Epoch
	}
	return err
}

// newListOffsetsErrorResult returns a ListOffsets partition result that has an error code and no offset.
func newListOffsetsErrorResult(partition int32, errorCode int16) kmsg.ListOffsetsResponseTopicPartition {
	rp := kmsg.NewListOffsetsResponseTopicPartition()
	rp.Partition, rp.ErrorCode, rp.Offset, rp.Timestamp, rp.LeaderEpoch = partition, errorCode, -1, -1, -1
	return rp
}

func (v partitionLookup) listOffset(req *kmsg.ListOffsetsRequest, topic string, p kmsg.ListOffsetsRequestTopicPartition) (reads.ListOffsetResult, error) {
	r, err := v.localReplicaByTopicName(topic, p.Partition)
	if err != nil {
		return reads.ListOffsetResult{}, err
	}
	o := reads.ListOffsetOptions{
		CurrentEpoch: p.CurrentLeaderEpoch, Client: req.ReplicaID == -1, AnyReplica: req.ReplicaID == debugReplica,
	}
	if req.IsolationLevel == 1 {
		o.Isolation = replica.Committed
	}
	return reads.ListOffset(r, p.Timestamp, o)
}

// listOffsetsErrorCode converts err to a Kafka error code. Versions older than 5 do not support
// OFFSET_NOT_AVAILABLE (KIP-207) and get LEADER_NOT_AVAILABLE instead.
func listOffsetsErrorCode(err error, version int16) int16 {
	c := errorCodeOf(err)
	if c == kerr.OffsetNotAvailable.Code && version < 5 {
		return kerr.LeaderNotAvailable.Code
	}
	return c
}

// isListOffsetsTimestampSupported reports whether a ListOffsets request of the given version may ask
// for the timestamp ms. Negative timestamps have special meanings, and some of them need a newer
// version.
func isListOffsetsTimestampSupported(ms int64, version int16) bool {
	switch ms {
	case reads.MaxTimestamp:
		return version >= 7
	case reads.EarliestLocal:
		return version >= 8
	case reads.LatestTiered:
		return version >= 9
	case reads.EarliestPending:
		return version >= 11
	}
	return ms >= reads.Earliest
}

type topicPartition struct {
	topic     string
	partition int32
}

// duplicateFlagByPartition returns a map with all partitions of the request. The value is true if the
// request lists the partition more than once.
func duplicateFlagByPartition(req *kmsg.ListOffsetsRequest) map[topicPartition]bool {
	seen := make(map[topicPartition]bool)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			tp := topicPartition{t.Topic, p.Partition}
			_, again := seen[tp]
			seen[tp] = again
		}
	}
	return seen
}

// serveOffsetForLeaderEpoch serves OffsetForLeaderEpoch (23), versions 0 to 4. It returns the end
// offset of a leader epoch. Consumers and followers use this offset to detect that a log was
// truncated.
func serveOffsetForLeaderEpoch(_ context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.OffsetForLeaderEpochRequest) (*kmsg.OffsetForLeaderEpochResponse, error) {
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	view := env.newPartitionLookup(call)
	all := env.hasClusterActionPermission(call.Conn)
	var refused []kmsg.OffsetForLeaderEpochResponseTopic // Unauthorized topics; Kafka lists them last.
	for _, t := range req.Topics {
		rt := kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic}
		may := all || env.mayAccessTopic(call.Conn, kmsg.ACLOperationDescribe, t.Topic)
		for _, p := range t.Partitions {
			rp := kmsg.OffsetForLeaderEpochResponseTopicPartition{Partition: p.Partition, LeaderEpoch: -1, EndOffset: -1}
			if !may {
				rp.ErrorCode = kerr.TopicAuthorizationFailed.Code
			} else if r, err := view.localReplicaByTopicName(t.Topic, p.Partition); err != nil {
				rp.ErrorCode = errorCodeOf(err)
			} else if end, err := reads.EndOffsetForEpoch(r, p.CurrentLeaderEpoch, p.LeaderEpoch, false); err != nil {
				rp.ErrorCode = errorCodeOf(err)
			} else {
				rp.LeaderEpoch, rp.EndOffset = end.Epoch, end.End
			}
			rt.Partitions = append(rt.Partitions, rp)
		}
		if may {
			resp.Topics = append(resp.Topics, rt)
		} else {
			refused = append(refused, rt)
		}
	}
	resp.Topics = append(resp.Topics, refused...)
	return resp, nil
}

// serveDeleteRecords serves DeleteRecords (21), versions 0 to 2. It advances the log start offset
// of partitions. It responds with the new low watermark when the deletion is committed and all live replicas have advanced
// their log start offset too, or when the request times out.
func serveDeleteRecords(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DeleteRecordsRequest) (*kmsg.DeleteRecordsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(max(req.TimeoutMillis, 0))*time.Millisecond)
	defer cancel()
	resp := kmsg.NewPtrDeleteRecordsResponse()
	view := env.newPartitionLookup(call)
	protected := env.protectedTopics(view.image)
	var waiting sync.WaitGroup // All partitions wait at the same time.
	for _, t := range dedupePartitionsKeepLast(req.Topics) {
		rt := kmsg.NewDeleteRecordsResponseTopic()
		rt.Topic = t.Topic
		rt.Partitions = make([]kmsg.DeleteRecordsResponseTopicPartition, len(t.Partitions))
		may := env.mayAccessTopic(call.Conn, kmsg.ACLOperationDelete, t.Topic)
		for i, p := range t.Partitions {
			rp := &rt.Partitions[i]
			rp.Default()
			rp.Partition, rp.LowWatermark = p.Partition, -1
			if !may {
				rp.ErrorCode = kerr.TopicAuthorizationFailed.Code
				continue
			}
			if _, there := view.image.Partition(t.Topic, p.Partition); there && config.IsCoordinatorTopic(t.Topic) {
				rp.ErrorCode = kerr.InvalidTopicException.Code
				continue
			}
			if checkMayDelete(view.image, protected, t.Topic) != nil {
				rp.ErrorCode = kerr.PolicyViolation.Code // As for any compacted topic. The response has no message.
				continue
			}
			waiting.Go(func() {
				if r, err := view.localReplicaByTopicName(t.Topic, p.Partition); err != nil {
					rp.ErrorCode = errorCodeOf(err)
				} else if low, err := r.DeleteRecords(ctx, p.Offset); err != nil {
					rp.ErrorCode = errorCodeOf(err)
				} else {
					rp.LowWatermark = low
				}
			})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	waiting.Wait()
	return resp, nil
}

// dedupePartitionsKeepLast removes duplicate partitions from a DeleteRecords request. As in Kafka, the offset
// of the last duplicate is used.
func dedupePartitionsKeepLast(topics []kmsg.DeleteRecordsRequestTopic) (once []kmsg.DeleteRecordsRequestTopic) {
	topicAt, partAt := make(map[string]int), make(map[topicPartition]int)
	for _, t := range topics {
		for _, p := range t.Partitions {
			i, ok := topicAt[t.Topic]
			if !ok {
				i = len(once)
				topicAt[t.Topic] = i
				once = append(once, kmsg.DeleteRecordsRequestTopic{Topic: t.Topic})
			}
			tp := topicPartition{t.Topic, p.Partition}
			if j, again := partAt[tp]; again {
				once[i].Partitions[j] = p
				continue
			}
			partAt[tp] = len(once[i].Partitions)
			once[i].Partitions = append(once[i].Partitions, p)
		}
	}
	return once
}

// serveDescribeProducers serves DescribeProducers (61), version 0 (KIP-664). For each partition, it
// returns the idempotent and transactional producers that the partition's leader knows.
func serveDescribeProducers(_ context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DescribeProducersRequest) (*kmsg.DescribeProducersResponse, error) {
	resp := kmsg.NewPtrDescribeProducersResponse()
	view := env.newPartitionLookup(call)
	for _, t := range req.Topics {
		rt := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
		refusal, message := view.authorizeDescribeProducers(t.Topic)
		for _, n := range t.Partitions {
			rp := kmsg.DescribeProducersResponseTopicPartition{Partition: n, ErrorCode: refusal, ErrorMessage: nilIfEmpty(message)}
			if refusal == 0 {
				rp.ActiveProducers, rp.ErrorCode = view.activeProducers(t.Topic, n)
			}
			if err := reserveResponseMemory(call, &rp); err != nil {
				return resp, err
			}
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp, nil
}

// authorizeDescribeProducers checks that a topic exists and that the client may read it. It returns
// an error code and a message, or code 0 on success.
func (v partitionLookup) authorizeDescribeProducers(topic string) (refusal int16, message string) {
	if wrong := controller.CheckTopicName(topic); wrong != "" {
		return kerr.InvalidTopicException.Code, wrong
	}
	if !v.env.mayAccessTopic(v.call.Conn, kmsg.ACLOperationRead, topic) {
		return kerr.TopicAuthorizationFailed.Code, *authorizationFailedMessage(kerr.TopicAuthorizationFailed)
	}
	if _, ok := v.image.Topic(topic); !ok {
		return kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicOrPartition.Description
	}
	return 0, ""
}

// activeProducers also answers on a follower, so that kafka-transactions can look for hanging transactions in each replica.
func (v partitionLookup) activeProducers(topic string, n int32) ([]kmsg.DescribeProducersResponseTopicPartitionActiveProducer, int16) {
	r, err := v.localReplicaByTopicName(topic, n)
	if err == nil {
		err = r.Err()
	}
	if err != nil {
		return nil, errorCodeOf(err)
	}
	var active []kmsg.DescribeProducersResponseTopicPartitionActiveProducer
	for _, e := range r.Log().ProducerStates() {
		p := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
		p.ProducerID, p.ProducerEpoch = e.ProducerID, int32(e.Epoch)
		p.LastSequence, p.LastTimestamp = e.LastSequence, e.TimestampMs
		p.CoordinatorEpoch, p.CurrentTxnStartOffset = e.CoordinatorEpoch, e.TxnFirst
		active = append(active, p)
	}
	return active, 0
}
