package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/protocol/config"
)

// TxnCoordinator is the transaction coordinator on this broker.
type TxnCoordinator interface {
	// CallShard sends a request to the coordinator shard that owns a transactional id, and waits for
	// the reply. It can fail with coordinator.ErrLoading, ErrNotCoordinator, ErrUnavailable or
	// ctx.Err().
	CallShard(ctx context.Context, transactionalID string, in any) (any, error)
	// CallAllShards sends a request to the coordinator of each __transaction_state partition that this
	// broker leads.
	CallAllShards(ctx context.Context, newInput func() any) ([]any, error)
	// FindCoordinator returns the broker that coordinates a transactional id. It creates
	// __transaction_state if necessary.
	FindCoordinator(ctx context.Context, transactionalID string) (nodeID int32, err error)
}

// mayAccessTransactionalID reports whether the client is authorized for an operation on a
// transactional id.
func (e *HandlerEnv) mayAccessTransactionalID(conn *rpc.Conn, op kmsg.ACLOperation, id string) bool {
	return e.IsAuthorized(conn, op, kmsg.ACLResourceTypeTransactionalId, id)
}

// callTxnCoordinator sends a request to the coordinator shard that owns the transactional id. If the
// call fails, errorCode is the Kafka error code for the client. err is set only if ctx is done.
func callTxnCoordinator[R kmsg.Response](ctx context.Context, env *HandlerEnv, call *rpc.Request, id string, body kmsg.Request) (resp R, errorCode int16, err error) {
	out, err := env.Transactions.CallShard(ctx, id, txn.ClientRequest{Body: body, Connection: call.Conn.ID})
	switch {
	case err == nil:
		return out.(R), 0, nil
	case ctx.Err() != nil:
		return resp, 0, ctx.Err() // The client is gone.
	}
	return resp, CoordinatorErrorCode(err), nil
}

// serveInitProducerID serves InitProducerId (22), versions 0 to 5. A producer without a transactional
// id gets a new producer id with epoch 0, and the broker stores nothing about it. A request with a
// transactional id goes to the transaction coordinator.
//
// Version 3 adds the producer's current id and epoch (KIP-360). Version 4 adds the error
// PRODUCER_FENCED, and version 5 adds TRANSACTION_ABORTABLE.
func serveInitProducerID(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.InitProducerIDRequest) (*kmsg.InitProducerIDResponse, error) {
	resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	if resp.ErrorCode = env.checkInitProducerID(call.Conn, req); resp.ErrorCode != 0 {
		return resp, nil
	}
	if req.TransactionalID != nil {
		out, errorCode, err := callTxnCoordinator[*kmsg.InitProducerIDResponse](ctx, env, call, *req.TransactionalID, req)
		if resp.ErrorCode = errorCode; errorCode != 0 || err != nil {
			return resp, err
		}
		return out, nil
	}
	id, err := env.ProducerIDs.NextID(ctx)
	if err != nil {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		// The broker could not get new producer ids from the controller. This error code makes the client
		// retry.
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		return resp, nil
	}
	resp.ProducerID, resp.ProducerEpoch = id, 0
	return resp, nil
}

// checkInitProducerID authorizes and validates an InitProducerId request. It returns an error
// code, or 0 if the request is allowed.
func (e *HandlerEnv) checkInitProducerID(c *rpc.Conn, req *kmsg.InitProducerIDRequest) int16 {
	if req.TransactionalID != nil {
		switch {
		case !e.mayAccessTransactionalID(c, kmsg.ACLOperationWrite, *req.TransactionalID):
			return kerr.TransactionalIDAuthorizationFailed.Code
		case *req.TransactionalID == "":
			return kerr.InvalidRequest.Code
		}
	} else if !e.mayProduceIdempotently(c) {
		return kerr.ClusterAuthorizationFailed.Code
	}
	if (req.ProducerID == -1) != (req.ProducerEpoch == -1) {
		return kerr.InvalidRequest.Code
	}
	return 0
}

// addPartitionsBrokers is the first AddPartitionsToTxn version that is sent by brokers instead of
// producers. From this version on, a request can hold several transactions (KIP-890).
const addPartitionsBrokers = 4

// serveAddPartitionsToTxn serves AddPartitionsToTxn (24), versions 0 to 5. Up to version 3, a
// producer sends this request before it writes to a new partition in a transaction. From version 4
// on, the partition's leader sends it, either to add the partition or to verify that the producer has
// added it.
//
// Version 2 adds the error PRODUCER_FENCED, and version 5 adds TRANSACTION_ABORTABLE.
func serveAddPartitionsToTxn(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.AddPartitionsToTxnRequest) (*kmsg.AddPartitionsToTxnResponse, error) {
	resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	if req.Version >= addPartitionsBrokers {
		if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationClusterAction) {
			resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
			return resp, nil
		}
		for _, t := range req.Transactions {
			out, err := env.addTxnPartitionsIfAllValid(ctx, txn.AddPartitionsRequest{AddPartitionsToTxnRequestTransaction: t, ClientVersion: 2}, nil)
			if err != nil {
				return resp, err
			}
			resp.Transactions = append(resp.Transactions, *out)
		}
		return resp, nil
	}
	in := kmsg.NewAddPartitionsToTxnRequestTransaction()
	in.TransactionalID, in.ProducerID, in.ProducerEpoch = req.TransactionalID, req.ProducerID, req.ProducerEpoch
	for _, t := range req.Topics {
		in.Topics = append(in.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	out, err := env.addTxnPartitionsIfAuthorized(ctx, call, in)
	if err != nil {
		return resp, err
	}
	for _, t := range out.Topics {
		rt := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			rp := kmsg.NewAddPartitionsToTxnResponseTopicPartition()
			rp.Partition, rp.ErrorCode = p.Partition, txn.FencedCodeForVersion(p.ErrorCode, req.Version, 2)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp, nil
}

// addTxnPartitionsIfAuthorized adds partitions to a transaction if the client may write to them. It always
// rejects internal topics.
func (e *HandlerEnv) addTxnPartitionsIfAuthorized(ctx context.Context, call *rpc.Request, in kmsg.AddPartitionsToTxnRequestTransaction) (*kmsg.AddPartitionsToTxnResponseTransaction, error) {
	if !e.mayAccessTransactionalID(call.Conn, kmsg.ACLOperationWrite, in.TransactionalID) {
		return txn.NewAddPartitionsResponse(in, func(string, int32) int16 { return kerr.TransactionalIDAuthorizationFailed.Code }), nil
	}
	return e.addTxnPartitionsIfAllValid(ctx, txn.AddPartitionsRequest{AddPartitionsToTxnRequestTransaction: in}, func(topic string) bool {
		return !config.IsCoordinatorTopic(topic) && e.mayAccessTopic(call.Conn, kmsg.ACLOperationWrite, topic)
	})
}

// addTxnPartitionsIfAllValid adds partitions to a transaction only if all of them exist and the client
// may write to them. Otherwise it returns the specific error for each rejected partition, and
// OPERATION_NOT_ATTEMPTED for the others.
func (e *HandlerEnv) addTxnPartitionsIfAllValid(ctx context.Context, in txn.AddPartitionsRequest, may func(topic string) bool) (*kmsg.AddPartitionsToTxnResponseTransaction, error) {
	im, sound := e.Image(), true
	wrong := func(topic string, n int32) int16 {
		if may != nil && !may(topic) {
			return kerr.TopicAuthorizationFailed.Code
		}
		if _, ok := im.Partition(topic, n); !ok {
			return kerr.UnknownTopicOrPartition.Code
		}
		if may != nil && im.IsReadOnly(topic) { // A broker that asks has checked its replica.
			return kerr.PolicyViolation.Code
		}
		return 0
	}
	out := txn.NewAddPartitionsResponse(in.AddPartitionsToTxnRequestTransaction, func(topic string, n int32) int16 {
		if c := wrong(topic, n); c != 0 {
			sound = false
			return c
		}
		return kerr.OperationNotAttempted.Code
	})
	if !sound {
		return out, nil
	}
	return e.addTxnPartitionsLocally(ctx, in)
}

// addTxnPartitionsLocally asks the transaction coordinator on this broker to add partitions to a
// transaction, or to verify that they are in it. If the call fails, each partition in the result gets
// an error code.
func (e *HandlerEnv) addTxnPartitionsLocally(ctx context.Context, in txn.AddPartitionsRequest) (*kmsg.AddPartitionsToTxnResponseTransaction, error) {
	out, err := e.Transactions.CallShard(ctx, in.TransactionalID, in)
	if err == nil {
		return out.(*kmsg.AddPartitionsToTxnResponseTransaction), nil
	}
	return newAddPartitionsToTxnErrorResult(ctx, in, err)
}

// addTxnPartitionsAtCoordinator asks the coordinator to add partitions to a transaction, or to verify that
// they are in it. The coordinator may be on this broker or on another one.
func (e *HandlerEnv) addTxnPartitionsAtCoordinator(ctx context.Context, in txn.AddPartitionsRequest) (*kmsg.AddPartitionsToTxnResponseTransaction, error) {
	out, err := e.TxnRouter.AddPartitions(ctx, in)
	if err == nil {
		return out, nil
	}
	return newAddPartitionsToTxnErrorResult(ctx, in, err)
}

// newAddPartitionsToTxnErrorResult converts a coordinator error to a result in which every partition has the matching
// error code.
func newAddPartitionsToTxnErrorResult(ctx context.Context, in txn.AddPartitionsRequest, err error) (*kmsg.AddPartitionsToTxnResponseTransaction, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err() // The client is gone.
	}
	return txn.NewAddPartitionsResponse(in.AddPartitionsToTxnRequestTransaction, func(string, int32) int16 { return CoordinatorErrorCode(err) }), nil
}

// serveAddOffsetsToTxn serves AddOffsetsToTxn (25), versions 0 to 4. It adds the group's partition of
// __consumer_offsets to a transaction, so that the transaction can commit offsets. Producers that use
// the transaction protocol of KIP-890 do not send this request.
//
// Version 2 adds the error PRODUCER_FENCED, and version 4 adds TRANSACTION_ABORTABLE.
func serveAddOffsetsToTxn(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.AddOffsetsToTxnRequest) (*kmsg.AddOffsetsToTxnResponse, error) {
	resp := req.ResponseKind().(*kmsg.AddOffsetsToTxnResponse)
	switch {
	case !env.mayAccessTransactionalID(call.Conn, kmsg.ACLOperationWrite, req.TransactionalID):
		resp.ErrorCode = kerr.TransactionalIDAuthorizationFailed.Code
		return resp, nil
	case !env.mayAccessGroup(call.Conn, kmsg.ACLOperationRead, req.Group):
		resp.ErrorCode = kerr.GroupAuthorizationFailed.Code
		return resp, nil
	}
	in := kmsg.NewAddPartitionsToTxnRequestTransaction()
	in.TransactionalID, in.ProducerID, in.ProducerEpoch = req.TransactionalID, req.ProducerID, req.ProducerEpoch
	in.Topics = []kmsg.AddPartitionsToTxnRequestTransactionTopic{{
		Topic: config.OffsetsTopic, Partitions: []int32{env.Groups.OffsetsTopicPartition(req.Group)},
	}}
	out, err := env.addTxnPartitionsLocally(ctx, txn.AddPartitionsRequest{AddPartitionsToTxnRequestTransaction: in})
	if err != nil {
		return resp, err
	}
	resp.ErrorCode = txn.FencedCodeForVersion(out.Topics[0].Partitions[0].ErrorCode, req.Version, 2)
	return resp, nil
}

// serveEndTxn serves EndTxn (26), versions 0 to 5. It commits or aborts a transaction. It responds as
// soon as the coordinator has stored the decision. The coordinator writes the transaction markers
// afterwards.
//
// Version 2 adds the error PRODUCER_FENCED, and version 4 adds TRANSACTION_ABORTABLE. Version 5
// returns the producer epoch for the next transaction (KIP-890).
func serveEndTxn(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.EndTxnRequest) (*kmsg.EndTxnResponse, error) {
	resp := req.ResponseKind().(*kmsg.EndTxnResponse)
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	if !env.mayAccessTransactionalID(call.Conn, kmsg.ACLOperationWrite, req.TransactionalID) {
		resp.ErrorCode = kerr.TransactionalIDAuthorizationFailed.Code
		return resp, nil
	}
	out, errorCode, err := callTxnCoordinator[*kmsg.EndTxnResponse](ctx, env, call, req.TransactionalID, req)
	if resp.ErrorCode = errorCode; errorCode != 0 || err != nil {
		return resp, err
	}
	return out, nil
}

// serveDescribeTransactions serves DescribeTransactions (65), version 0. It returns the transaction
// state of each requested transactional id. It leaves out the partitions of topics that the client
// may not describe.
func serveDescribeTransactions(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DescribeTransactionsRequest) (*kmsg.DescribeTransactionsResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeTransactionsResponse)
	for _, id := range req.TransactionalIDs {
		st, err := env.describeTransaction(ctx, call, id)
		if err != nil {
			return resp, err
		}
		resp.TransactionStates = append(resp.TransactionStates, st)
	}
	return resp, nil
}

func (e *HandlerEnv) describeTransaction(ctx context.Context, call *rpc.Request, id string) (kmsg.DescribeTransactionsResponseTransactionState, error) {
	st := kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id}
	if !e.mayAccessTransactionalID(call.Conn, kmsg.ACLOperationDescribe, id) {
		st.ErrorCode = kerr.TransactionalIDAuthorizationFailed.Code
		return st, nil
	}
	one := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}}
	out, errorCode, err := callTxnCoordinator[*kmsg.DescribeTransactionsResponse](ctx, e, call, id, one)
	if st.ErrorCode = errorCode; errorCode != 0 || err != nil {
		return st, err
	}
	st = out.TransactionStates[0]
	topics := st.Topics
	st.Topics = nil
	for _, t := range topics {
		if e.mayAccessTopic(call.Conn, kmsg.ACLOperationDescribe, t.Topic) {
			st.Topics = append(st.Topics, t)
		}
	}
	return st, nil
}

// serveListTransactions serves ListTransactions (66), versions 0 to 2. It lists the transactional ids
// that this broker coordinates. Version 1 adds a filter by duration. Version 2 adds a filter by id
// pattern. Brokers of Moldau also send a txn.BrokerInquiry with this request.
func serveListTransactions(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.ListTransactionsRequest) (*kmsg.ListTransactionsResponse, error) {
	resp := req.ResponseKind().(*kmsg.ListTransactionsResponse)
	if req.UnknownTags.Len() > 0 && env.mayAccessCluster(call.Conn, kmsg.ACLOperationClusterAction) {
		if in, ok := txn.InquiryField.Get(&req.UnknownTags); ok {
			txn.AnswersField.Put(&resp.UnknownTags, env.TxnRouter.AnswerInquiry(ctx, in))
			return resp, ctx.Err()
		}
	}
	filter, unknown, errorCode := txn.NewListFilter(req)
	if resp.ErrorCode = errorCode; errorCode != 0 {
		return resp, nil
	}
	resp.UnknownStateFilters = unknown
	outs, err := env.Transactions.CallAllShards(ctx, func() any { return txn.ListTransactionsRequest{Filter: filter} })
	if err != nil {
		resp.ErrorCode = CoordinatorErrorCode(err)
		return resp, ctx.Err()
	}
	for _, out := range outs {
		for _, st := range out.([]kmsg.ListTransactionsResponseTransactionState) {
			if env.isAuthorizedNoAudit(call.Conn, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId, st.TransactionalID) {
				resp.TransactionStates = append(resp.TransactionStates, st)
			}
		}
	}
	slices.SortFunc(resp.TransactionStates, func(a, b kmsg.ListTransactionsResponseTransactionState) int {
		return cmp.Compare(a.TransactionalID, b.TransactionalID)
	})
	return resp, nil
}
