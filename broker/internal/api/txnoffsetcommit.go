package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/config"
)

// txnOffsetsAbortable is the first TxnOffsetCommit version that supports TRANSACTION_ABORTABLE.
// txnOffsetsAdd is the first version in which the broker adds the group's __consumer_offsets
// partition to the transaction. txnOffsetsByID is the first version with topic ids.
const (
	txnOffsetsAbortable = 4
	txnOffsetsAdd       = 5
	txnOffsetsByID      = 6
)

// serveTxnOffsetCommit serves TxnOffsetCommit (28), versions 0 to 6. It commits offsets of a group as
// part of a transaction. Version 2 adds leader epochs. Version 3 identifies the group member.
// Version 4 adds TRANSACTION_ABORTABLE. From version 5 on, the request also adds the group's
// __consumer_offsets partition to the transaction (KIP-890). Version 6 has topic ids instead of names
// (KIP-1319).
func serveTxnOffsetCommit(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.TxnOffsetCommitRequest) (*kmsg.TxnOffsetCommitResponse, error) {
	resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	merged := newTopicResultMerger(func(into *kmsg.TxnOffsetCommitResponseTopic, more kmsg.TxnOffsetCommitResponseTopic) {
		into.Partitions = append(into.Partitions, more.Partitions...)
	})
	defer func() { resp.Topics = merged.topics }()
	add := func(t kmsg.TxnOffsetCommitResponseTopic) {
		key := t.Topic
		if req.Version >= txnOffsetsByID {
			key = string(t.TopicID[:])
		}
		merged.add(key, t)
	}
	refuse := func(topics []kmsg.TxnOffsetCommitRequestTopic, errorCode int16) {
		for _, t := range topics {
			add(newTxnOffsetCommitErrorResult(t, errorCode))
		}
	}
	switch {
	case !env.mayAccessTransactionalID(call.Conn, kmsg.ACLOperationWrite, req.TransactionalID):
		refuse(req.Topics, kerr.TransactionalIDAuthorizationFailed.Code)
		return resp, nil
	case !env.mayAccessGroup(call.Conn, kmsg.ACLOperationRead, req.Group):
		refuse(req.Topics, kerr.GroupAuthorizationFailed.Code)
		return resp, nil
	}
	known := env.filterTxnOffsetCommitPartitions(call, req, refuse)
	if len(known) == 0 {
		return resp, nil
	}
	if req.Group == "" {
		refuse(known, kerr.InvalidGroupID.Code)
		return resp, nil
	}
	body := *req
	body.Topics = known
	out, errorCode, err := env.commitOffsetsInTxn(ctx, call, &body)
	switch {
	case err != nil:
		return resp, err
	case errorCode != 0:
		refuse(known, toClientTxnOffsetCommitErrorCode(errorCode, req.Version))
	default:
		for _, t := range out.Topics {
			add(t)
		}
	}
	return resp, nil
}

// filterTxnOffsetCommitPartitions returns the partitions that exist and that the client may read. It
// passes all other partitions to the callback, with an error code.
func (e *HandlerEnv) filterTxnOffsetCommitPartitions(call *rpc.Request, req *kmsg.TxnOffsetCommitRequest, refuse func([]kmsg.TxnOffsetCommitRequestTopic, int16)) []kmsg.TxnOffsetCommitRequestTopic {
	im := e.Image()
	var known []kmsg.TxnOffsetCommitRequestTopic
	for _, t := range req.Topics {
		topic, ok := im.Topic(t.Topic)
		if req.Version >= txnOffsetsByID {
			if topic, ok = im.TopicByID(t.TopicID); !ok {
				refuse([]kmsg.TxnOffsetCommitRequestTopic{t}, kerr.UnknownTopicID.Code)
				continue
			}
			t.Topic = topic.Name
		}
		switch {
		case !e.mayAccessTopic(call.Conn, kmsg.ACLOperationRead, t.Topic):
			refuse([]kmsg.TxnOffsetCommitRequestTopic{t}, kerr.TopicAuthorizationFailed.Code)
			continue
		case !ok:
			refuse([]kmsg.TxnOffsetCommitRequestTopic{t}, kerr.UnknownTopicOrPartition.Code)
			continue
		}
		there, gone := t, t
		there.TopicID = topic.ID
		there.Partitions, gone.Partitions = nil, nil
		for _, p := range t.Partitions {
			if p.Partition >= 0 && int(p.Partition) < len(topic.Partitions) {
				there.Partitions = append(there.Partitions, p)
			} else {
				gone.Partitions = append(gone.Partitions, p)
			}
		}
		if len(gone.Partitions) > 0 {
			refuse([]kmsg.TxnOffsetCommitRequestTopic{gone}, kerr.UnknownTopicOrPartition.Code)
		}
		if len(there.Partitions) > 0 {
			known = append(known, there)
		}
	}
	return known
}

// commitOffsetsInTxn commits a group's offsets as part of a transaction. It first ensures that the
// group's __consumer_offsets partition is in the transaction. It then sends the request to the group
// coordinator. The second result is a Kafka error code. It is not 0 if the write to the log or a call
// to a coordinator has failed.
func (e *HandlerEnv) commitOffsetsInTxn(ctx context.Context, call *rpc.Request, req *kmsg.TxnOffsetCommitRequest) (*kmsg.TxnOffsetCommitResponse, int16, error) {
	n := e.Groups.OffsetsTopicPartition(req.Group)
	p, err := e.newPartitionLookup(call).localReplicaByTopicName(config.OffsetsTopic, n)
	if err != nil {
		return nil, kerr.NotCoordinator.Code, nil
	}
	part := []txnPartitionToVerify{{topic: config.OffsetsTopic, n: n, replica: p, seq: -1}}
	verify := producer.TxnVerificationRequest{ProducerID: req.ProducerID, Epoch: req.ProducerEpoch}
	mode := txnVerificationModeForVersion(req.Version, txnOffsetsAbortable, txnOffsetsAdd)
	if err := e.ensurePartitionsInTxn(ctx, req.TransactionalID, verify, mode, part); err != nil || part[0].code != 0 {
		return nil, part[0].code, err
	}
	out, err := e.Groups.CallShard(ctx, req.Group, group.ClientRequest{
		ClientID: call.ClientIDOrEmpty(), ClientHost: "/" + call.Conn.Host(), Body: req, Guard: uint64(part[0].guard),
	})
	switch {
	case err == nil:
		return out.(*kmsg.TxnOffsetCommitResponse), 0, nil
	case ctx.Err() != nil:
		return nil, 0, ctx.Err() // The client is gone.
	}
	return nil, txnOffsetCommitErrorCode(err), nil
}

// txnOffsetCommitErrorCode returns the Kafka error code for a transactional offset commit that could not
// be appended to the log.
func txnOffsetCommitErrorCode(err error) int16 {
	if replicaOrBatch := errorCodeOf(err); replicaOrBatch != kerr.UnknownServerError.Code {
		return replicaOrBatch
	}
	return CoordinatorErrorCode(err)
}

// toClientTxnOffsetCommitErrorCode converts the error code of a failed log append to a code that clients
// expect from a coordinator. For versions 0 and 1 it also replaces COORDINATOR_LOAD_IN_PROGRESS,
// because old clients treat that code as fatal (KAFKA-7296).
func toClientTxnOffsetCommitErrorCode(c, version int16) int16 {
	switch c {
	case kerr.UnknownTopicOrPartition.Code, kerr.NotEnoughReplicas.Code, kerr.NotEnoughReplicasAfterAppend.Code, kerr.RequestTimedOut.Code:
		c = kerr.CoordinatorNotAvailable.Code
	case kerr.NotLeaderForPartition.Code, kerr.KafkaStorageError.Code:
		c = kerr.NotCoordinator.Code
	case kerr.MessageTooLarge.Code, kerr.RecordListTooLarge.Code:
		c = kerr.UnknownServerError.Code
	}
	if c == kerr.CoordinatorLoadInProgress.Code && version < 2 {
		return kerr.CoordinatorNotAvailable.Code
	}
	return c
}

func newTxnOffsetCommitErrorResult(t kmsg.TxnOffsetCommitRequestTopic, errorCode int16) kmsg.TxnOffsetCommitResponseTopic {
	rt := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
	for _, p := range t.Partitions {
		rp := kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: errorCode}
		rt.Partitions = append(rt.Partitions, rp)
	}
	return rt
}
