package api

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/txn/marker"
	"github.com/moldau-broker/moldau/internal/tagged/backupstate"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// serveWriteTxnMarkers serves WriteTxnMarkers (27), versions 1 and 2. It writes commit or abort markers
// to partitions of this broker. The request comes from the transaction coordinator, or from an
// administrator who aborts a hanging transaction. Version 2 adds the transaction version
// (KIP-1228). Packages backupstate and marker describe the fields that only Moldau has.
func serveWriteTxnMarkers(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.WriteTxnMarkersRequest) (*kmsg.WriteTxnMarkersResponse, error) {
	if !env.mayAccessClusterNoAudit(call.Conn, kmsg.ACLOperationAlter) && !env.mayAccessCluster(call.Conn, kmsg.ACLOperationClusterAction) {
		resp := req.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
		for _, m := range req.Markers {
			resp.Markers = append(resp.Markers, buildTxnMarkerResult(m, func(string, int32) int16 { return kerr.ClusterAuthorizationFailed.Code }))
		}
		return resp, nil
	}
	resp := WriteTxnMarkers(ctx, env.Replicas, env.Groups, req)
	if step := backupstate.Step(&req.UnknownTags); step != nil && env.Backup != nil && env.mayAccessCluster(call.Conn, kmsg.ACLOperationClusterAction) {
		backupstate.SetStep(&resp.UnknownTags, env.Backup.ServeStep(ctx, step))
	}
	return resp, ctx.Err()
}

// markersWait is how long to wait until markers are committed. It is the default of
// Kafka's request.timeout.ms.
const markersWait = 30 * time.Second

// WriteTxnMarkers writes transaction markers to partitions of this broker and waits until they
// are committed. Markers for __consumer_offsets are written by the group coordinator shard
// that owns the partition, so that the shard can apply the transaction's offset commits.
func WriteTxnMarkers(ctx context.Context, replicas ReplicaFinder, groups GroupCoordinator, req *kmsg.WriteTxnMarkersRequest) *kmsg.WriteTxnMarkersResponse {
	ctx, cancel := context.WithTimeout(ctx, markersWait)
	defer cancel()
	w := txnMarkerWriter{ctx: ctx, replicas: replicas, groups: groups, now: time.Now()}
	resp := req.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
	for _, m := range req.Markers {
		resp.Markers = append(resp.Markers, buildTxnMarkerResult(m, func(string, int32) int16 { return 0 }))
	}
	for i, m := range req.Markers {
		for j, t := range m.Topics {
			attempts := marker.Attempts(t)
			for k, n := range t.Partitions {
				w.write(m, t.Topic, n, attempts[k], &resp.Markers[i].Topics[j].Partitions[k].ErrorCode)
			}
		}
	}
	for _, c := range w.appended {
		if c.batch.IsSyncDue {
			c.replica.RequestSync()
		}
	}
	for _, c := range w.appended {
		*c.code = errorCodeOf(c.replica.WaitUntilCommitted(ctx, c.batch))
	}
	w.marking.Wait()
	return resp
}

// txnMarkerWriter holds the state of one WriteTxnMarkers request.
type txnMarkerWriter struct {
	ctx      context.Context
	replicas ReplicaFinder
	groups   GroupCoordinator
	now      time.Time
	appended []uncommittedTxnMarker
	marking  sync.WaitGroup // Waits for the markers that the group coordinator writes.
}

// uncommittedTxnMarker is a marker that is appended but not known to be committed.
type uncommittedTxnMarker struct {
	replica *replica.Partition
	batch   replica.AppendResult
	code    *int16
}

// write starts writing one transaction marker to a partition. It may set *result later, so the caller
// must read *result only after it has waited for all markers.
func (w *txnMarkerWriter) write(m kmsg.WriteTxnMarkersRequestMarker, topic string, n int32, attempt coordinator.MarkerAttempt, result *int16) {
	p, err := w.replicas.Partition(topic, n)
	if err != nil {
		*result = kerr.UnknownTopicOrPartition.Code // Like Kafka, treat an offline partition as unknown.
		return
	}
	if topic == config.OffsetsTopic {
		w.marking.Go(func() {
			*result = groupCoordinatorMarkerErrorCode(w.groups.WriteTxnMarker(w.ctx, n, coordinator.TxnMarker{
				ProducerID: m.ProducerID, Epoch: m.ProducerEpoch, Commit: m.Committed,
				CoordinatorEpoch: m.CoordinatorEpoch, Version: int16(m.TransactionVersion), Attempt: attempt,
			}))
		})
		return
	}
	meta := batch.DefaultHeaderFields(0, -1)
	meta.ProducerID, meta.ProducerEpoch = m.ProducerID, m.ProducerEpoch
	b := batch.NewEndTxnMarker(meta, m.Committed, m.CoordinatorEpoch, w.now.UnixMilli())
	a, err := p.Append(w.now, b, replica.AppendOptions{
		Acks: replica.AcksAll, Origin: producer.Coordinator, TxnVersion: int16(m.TransactionVersion), Attempt: attempt, DefersSync: true,
	})
	if err != nil {
		*result = errorCodeOf(err)
		return
	}
	w.appended = append(w.appended, uncommittedTxnMarker{p, a, result})
}

// groupCoordinatorMarkerErrorCode converts an error from GroupCoordinator.WriteTxnMarker to a Kafka error
// code. If the group coordinator shard is unavailable, the code is NOT_LEADER_OR_FOLLOWER, which
// makes the transaction coordinator look up the leader again.
func groupCoordinatorMarkerErrorCode(err error) int16 {
	switch {
	case errors.Is(err, coordinator.ErrLoading), errors.Is(err, coordinator.ErrNotCoordinator), errors.Is(err, coordinator.ErrUnavailable),
		errors.Is(err, coordinator.ErrNotCommitted):
		return kerr.NotLeaderForPartition.Code
	}
	return errorCodeOf(err)
}

// buildTxnMarkerResult builds the response entry for a marker. The callback provides the error code
// of each partition.
func buildTxnMarkerResult(m kmsg.WriteTxnMarkersRequestMarker, code func(topic string, n int32) int16) kmsg.WriteTxnMarkersResponseMarker {
	rm := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
	for _, t := range m.Topics {
		rt := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
		for _, n := range t.Partitions {
			rp := kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: n, ErrorCode: code(t.Topic, n)}
			rt.Partitions = append(rt.Partitions, rp)
		}
		rm.Topics = append(rm.Topics, rt)
	}
	return rm
}
