package sim

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/coordinator/txn/marker"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// deliverTxnMessage handles an outgoing message of the transaction coordinator: a request to write markers, or
// a request for a block of producer IDs.
func (p *process) deliverTxnMessage(epoch int32, m shardMessage) {
	if end := p.w.history.parts[txnPart].end; m.end > end && !p.w.history.hasLoss {
		failInvariant("commit before answer", "node %d sends %T for records up to %d, committed are %d", p.id, m.body, m.end, end)
	}
	switch body := m.body.(type) {
	case txn.WriteMarkersRequest:
		p.stepMarkerSender(marker.SendMarkersEvent{Epoch: epoch, Markers: body})
	case txn.ProducerIDBlockRequest:
		req := &kmsg.AllocateProducerIDsRequest{BrokerID: p.id, BrokerEpoch: p.life.BrokerEpoch()}
		p.askController(p.quorum.state.Leader().ID, controlTraffic, req, func(resp kmsg.Response) {
			var ids txn.ProducerIDBlock
			if r, ok := resp.(*kmsg.AllocateProducerIDsResponse); ok && r.ErrorCode == 0 {
				ids = txn.ProducerIDBlock{First: r.ProducerIDStart, Count: r.ProducerIDLen}
			}
			submitToShard(p, p.shards.txns, ids, func(any) {})
		})
	}
}

// With shared epochs, one in stuckMarkerOdds requests for markers arrives after its timeout.
const stuckMarkerOdds = 20

func (p *process) stepMarkerSender(ev any) {
	eff := p.shards.markers.Step(time.Now(), ev)
	p.setAlarm(&p.shards.markerAlarm, eff.Wake, func() { p.stepMarkerSender(marker.TimerEvent{}) })
	for _, q := range eff.Requests {
		if p.w.now() < p.strandedUntil && q.Broker%2 == 1 {
			q.Broker = -1
		}
		serve := func(at *process, reply func(*kmsg.WriteTxnMarkersResponse)) { at.writeMarkers(q.Body, reply) }
		if p.w.sharesEpochs && p.w.rand.IntN(stuckMarkerOdds) == 0 {
			// The request is stuck in the network until the sender has retried it, and the producer has gone on.
			deliver := serve
			serve = func(at *process, reply func(*kmsg.WriteTxnMarkersResponse)) {
				at.after(requestTimeout+p.w.randomDuration(3*requestTimeout), func() { deliver(at, reply) })
			}
		}
		callNode(p, q.Broker, requestTraffic, serve, func(resp *kmsg.WriteTxnMarkersResponse) {
			if resp == nil {
				p.w.countCoverage(markerUnanswered)
			}
			p.stepMarkerSender(marker.ResponseEvent{Request: q.ID, Response: resp})
		})
	}
	for _, d := range eff.Done {
		p.checkMarkersCommitted(d.Written)
		submitToShard(p, p.shards.txns, d.Written, func(any) {})
	}
}

func (l *committedLog) noteTxn(b batch.Batch) {
	switch {
	case b.IsControl():
		delete(l.openTxns, b.ProducerID())
	case b.IsTransactional():
		if l.openTxns == nil {
			l.openTxns = map[int64]int16{}
		}
		l.openTxns[b.ProducerID()] = b.ProducerEpoch()
	}
}

// checkMarkersCommitted checks that a coordinator completes no transaction that is still open in a partition. The end of a
// run cannot show that, because the leader of the partition ends such a transaction later. A loss or a restore may leave one open.
func (p *process) checkMarkersCommitted(done txn.MarkersWrittenEvent) {
	h := &p.w.history
	if done.Outdated || p.w.backup != nil || h.hasLoss {
		return
	}
	for k := range partCount {
		// With the epoch of the marker, it may be the producer's next transaction.
		if epoch, isOpen := h.parts[k].openTxns[done.ProducerID]; isOpen && epoch < done.Epoch {
			failInvariant("commit before answer", "node %d completes a transaction of producer %d, which has no marker in %s", p.id, done.ProducerID, parts[k])
		}
	}
}

// writeMarkers calls the real WriteTxnMarkers handler separately for each marker and topic. In a
// single call, the handler would write the markers in a nondeterministic order.
func (p *process) writeMarkers(req *kmsg.WriteTxnMarkersRequest, reply func(*kmsg.WriteTxnMarkersResponse)) {
	if p.replicas == nil {
		return
	}
	all, open := &kmsg.WriteTxnMarkersResponse{}, 0
	for _, m := range req.Markers {
		for topics := range slices.Chunk(m.Topics, 1) {
			one := &kmsg.WriteTxnMarkersRequest{Version: req.Version, Markers: []kmsg.WriteTxnMarkersRequestMarker{m}}
			one.Markers[0].Topics = topics
			open++
			var resp *kmsg.WriteTxnMarkersResponse
			p.runBlocking(func() {
				resp = api.WriteTxnMarkers(p.ctx, p.replicas, groupMarkerWriter{runtime: p.shards.groups}, one)
			}, func() {
				all.Markers = append(all.Markers, resp.Markers...)
				if open--; open == 0 {
					reply(all)
				}
			})
		}
	}
}

// groupMarkerWriter implements the only method of api.GroupCoordinator that api.WriteTxnMarkers calls.
type groupMarkerWriter struct {
	api.GroupCoordinator

	runtime *coordinator.Runtime
}

func (g groupMarkerWriter) WriteTxnMarker(ctx context.Context, n int32, m coordinator.TxnMarker) error {
	_, err := g.runtime.SubmitAndWait(ctx, n, m)
	return err
}
