package shards

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// HangingCheckInterval is the time between two calls of HangingTxns.Check. Appends may wait that long after a loss.
	HangingCheckInterval = 500 * time.Millisecond
	// periodicCheckInterval is how long a transaction is open at least before its coordinator is asked without a reason.
	periodicCheckInterval = 5 * time.Second
	// maxInquiry bounds the transactions in one request, which has about 100 bytes for each.
	maxInquiry = 2000
)

// HangingTxns ends the transactions that hang in the partitions of this broker, as their coordinators decide
// (docs/internals/adr/0020-after-a-loss.md). Only one goroutine may use it.
type HangingTxns struct {
	Replicas *replica.Manager
	Logger   *slog.Logger
	// Ask returns an answer for each partition of __transaction_state.
	Ask func(context.Context, txn.Inquiry) []txn.ShardAnswer
	// WriteGroupMarker passes a marker to the shard of a partition of __consumer_offsets.
	WriteGroupMarker func(ctx context.Context, partition int32, m coordinator.TxnMarker) error

	lastPeriodic time.Time
}

// Check asks about the open transactions that are due, and ends those that hang.
func (h *HangingTxns) Check(ctx context.Context) {
	periodic := time.Since(h.lastPeriodic) >= periodicCheckInterval
	if periodic {
		h.lastPeriodic = time.Now()
	}
	for open := range slices.Chunk(h.Replicas.TxnsToCheck(periodic), maxInquiry) {
		// The first inquiry writes nothing, and usually settles all.
		hanging, _ := h.inquire(ctx, open, false)
		if len(hanging) == 0 {
			continue
		}
		hanging, markers := h.inquire(ctx, hanging, true)
		for i, t := range hanging {
			h.end(ctx, t, markers[i])
		}
	}
}

// inquire returns the transactions that hang, and their markers. A transaction that has ended meanwhile is not among them.
func (h *HangingTxns) inquire(ctx context.Context, open []replica.OpenTxn, binding bool) (hanging []replica.OpenTxn, markers []coordinator.TxnMarker) {
	in := txn.Inquiry{Binding: binding}
	var asked []replica.OpenTxn
	for _, t := range open {
		var beginsEpoch bool
		if binding {
			var err error
			if beginsEpoch, err = t.BeginsEpoch(); err != nil {
				continue // The verdict could be an abort that the batch would have prevented.
			}
		}
		asked = append(asked, t)
		in.Txns = append(in.Txns, txn.OpenTxn{
			Topic: t.Partition.Topic(), Partition: t.Partition.Index(), LeaderEpoch: t.LeaderEpoch, ProducerID: t.ProducerID, Epoch: t.Epoch,
			BeginsEpoch: beginsEpoch, OutcomeUnknown: t.OutcomeUnknown, Superseded: t.Superseded,
		})
	}
	for i, verdict := range in.Conclude(h.Ask(ctx, in)) {
		switch verdict {
		case txn.Leave:
			asked[i].Trust()
		case txn.Commit, txn.Abort:
			if m, ok := asked[i].Marker(verdict == txn.Commit); ok {
				hanging, markers = append(hanging, asked[i]), append(markers, m)
			}
		case txn.AskAgain, txn.NotMine:
		}
	}
	return hanging, markers
}

func (h *HangingTxns) end(ctx context.Context, t replica.OpenTxn, m coordinator.TxnMarker) {
	var err error
	if t.Partition.Topic() == config.OffsetsTopic {
		err = h.WriteGroupMarker(ctx, t.Partition.Index(), m)
	} else {
		err = t.End(time.Now(), m)
	}
	attrs := []slog.Attr{
		slog.String("topic", t.Partition.Topic()), slog.Int("partition", int(t.Partition.Index())),
		slog.Int64("producer_id", t.ProducerID), slog.Int("epoch", int(t.Epoch)), slog.Int64("first_offset", t.First),
	}
	switch {
	case err != nil: // The partition lacks replicas, or has another leader.
		h.Logger.LogAttrs(ctx, slog.LevelDebug, "a hanging transaction was not ended; the next check tries again", append(attrs, slog.Any("err", err))...)
	case m.Commit:
		h.Logger.LogAttrs(ctx, slog.LevelWarn, "a transaction had lost its commit marker, and was committed again", attrs...)
	default:
		h.Logger.LogAttrs(ctx, slog.LevelWarn, "a hanging transaction was aborted, because no coordinator knows that it was committed", attrs...)
	}
}

// LeaderEpoch returns the leader epoch of a partition, or -1. It serves txn.Config.LeaderEpoch.
func LeaderEpoch(im *controller.Image, topic string, partition int32) int32 {
	if p, ok := im.Partition(topic, partition); ok {
		return p.LeaderEpoch
	}
	return -1
}
