package quorum

import (
	"context"
	"log/slog"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
)

// This file gets lost records back while there is no leader. If all voters have lost records, none can be
// elected before. kraft/lost.go decides which records count.

// restoreReplica is the replica id of a Fetch or FetchSnapshot that any node answers, and that acknowledges
// nothing. Kafka uses this id to read a partition from a follower. Its controllers answer only if they lead.
const restoreReplica = -2

// restoreIfLost starts the search for lost records. It runs on the event loop.
func (n *Node) restoreIfLost() {
	if !n.restoring && n.state.ElectionState().Lost.End > 0 {
		n.restoring = true
		n.background.Go(func() { n.restore(n.running) })
	}
}

// restore looks for records until the node has all of them again.
func (n *Node) restore(ctx context.Context) {
	pause, reported := n.opts.Quorum.FetchTimeout/2, int64(-1)
	for wait := pause; ; {
		if retry.Sleep(ctx, wait) != nil { // A leader gets the first chance.
			return
		}
		var from int64
		var lost kraft.EpochEndOffset
		var wanted bool
		err := n.runOnEventLoop(ctx, func() {
			from, lost, wanted = n.state.LogEndOffset(), n.state.ElectionState().Lost, n.state.WantsRecords()
			n.restoring = lost.End > 0
		})
		switch {
		case err != nil || lost.End == 0:
			return
		case !wanted:
			wait = pause
		case n.restoreFrom(ctx, from):
			wait = 0
		case wait < 4*pause: // Each try reads whole segments.
			wait += pause
		case reported != from && ctx.Err() == nil:
			reported = from
			n.opts.Logger.Error("this node has lost metadata records, no reachable controller has them, and there is no leader: start the other controllers",
				slog.String("dir", n.log.Dir()), slog.Int64("from_offset", from), slog.Int64("to_offset", lost.End), runbook.MetadataCorrupt.Attr())
		}
	}
}

// restoreFrom reports whether it has found records that continue the log at an offset.
func (n *Node) restoreFrom(ctx context.Context, from int64) bool {
	kept := n.keptLogs()
	offer := func(records []byte) bool {
		records, batches, err := parseCompleteBatches(records)
		return err == nil && len(batches) > 0 && slices.ContainsFunc(kept, func(k keptLog) bool {
			return n.offer(ctx, from, kraft.RecordsFound{Batches: batches, Epochs: k.epochs()}, fetchResponsePayload{records: records})
		})
	}
	if slices.ContainsFunc(kept, func(k keptLog) bool { return offer(k.read(from)) }) {
		return true
	}
	return slices.ContainsFunc(n.otherControllers(), func(at kraft.Endpoint) bool {
		c := peer.NewClient(n.opts.Peers, peer.Endpoint{Listener: n.opts.Quorum.Listener, Host: at.Host, Port: int(at.Port)})
		defer c.Close()
		resp, in, _ := n.roundTrip(ctx, c, n.wire.EncodeRequest(&kraft.FetchRequest{Replica: kraft.ReplicaKey{ID: restoreReplica}, Offset: from, HighWatermark: -1}))
		r, ok := resp.(*kraft.FetchResponse)
		if !ok || r.Err != nil {
			return false
		}
		return offer(in.records) || r.Snapshot != nil && n.restoreSnapshot(ctx, c, from, *r.Snapshot)
	})
}

// offer passes a find to the state machine, and reports whether the log now goes beyond the offset from.
func (n *Node) offer(ctx context.Context, from int64, find kraft.Event, in fetchResponsePayload) (grown bool) {
	_ = n.runOnEventLoop(ctx, func() { // If the node stops, nothing has grown.
		n.stepStateMachine(find, in)
		grown = n.state.LogEndOffset() > from
	})
	return grown
}

func (n *Node) restoreSnapshot(ctx context.Context, c *peer.Client, from int64, id kraft.SnapshotID) bool {
	var content []byte
	for {
		resp, in, _ := n.roundTrip(ctx, c, n.wire.EncodeRequest(&kraft.FetchSnapshotRequest{Replica: kraft.ReplicaKey{ID: restoreReplica}, Snapshot: id, Position: int64(len(content))}))
		r, ok := resp.(*kraft.FetchSnapshotResponse)
		if !ok || r.Err != nil || r.Bytes == 0 {
			return false
		}
		if content = append(content, in.snapshot...); int64(len(content)) >= r.Size {
			return n.offer(ctx, from, kraft.SnapshotFound{ID: id}, fetchResponsePayload{snapshot: content})
		}
	}
}

// otherControllers returns the addresses of the bootstrap servers and of the voters.
func (n *Node) otherControllers() []kraft.Endpoint {
	all := slices.Clone(n.opts.Quorum.Bootstrap)
	for _, v := range n.Status().Voters {
		for _, e := range v.Endpoints {
			if at := (kraft.Endpoint{Host: e.Host, Port: e.Port}); e.Name == n.opts.Quorum.Listener && v.ID != n.opts.Quorum.Replica.ID && !slices.Contains(all, at) {
				all = append(all, at)
			}
		}
	}
	return all
}

// answerRestore answers a request of restoreReplica. resp is nil for any other request. A Fetch gets the records
// that this node has at the offset, committed or not, and the id of its newest snapshot if that goes further.
func (n *Node) answerRestore(req kraft.Request) (resp kraft.Response, records []byte) {
	header := kraft.ResponseHeader{LeaderID: -1, Epoch: -1}
	switch r := req.(type) {
	case *kraft.FetchSnapshotRequest:
		if r.Replica.ID == restoreReplica && r.Snapshot != bootstrapID && r.Position >= 0 {
			return &kraft.FetchSnapshotResponse{ResponseHeader: header, Snapshot: r.Snapshot, Position: r.Position}, nil
		}
	case *kraft.FetchRequest:
		if r.Replica.ID != restoreReplica || r.Offset < 0 {
			break
		}
		answer := &kraft.FetchResponse{ResponseHeader: header, HighWatermark: -1}
		if ids, _ := listSnapshots(n.opts.FS, n.log.Dir()); len(ids) > 0 && ids[len(ids)-1].End > r.Offset {
			answer.Snapshot = &ids[len(ids)-1]
		}
		// The batches before a corrupt one are of use, too.
		records, _ = n.readRecords(kraft.OffsetRange{From: r.Offset, To: n.log.EndOffset()}, kraft.MaxFetchBytes)
		for _, k := range n.keptLogs() {
			if len(records) == 0 {
				records = k.read(r.Offset)
			}
		}
		return answer, records
	}
	return nil, nil
}
