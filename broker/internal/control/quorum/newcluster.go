package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Controllers that all start on empty disks cannot tell a first start from a lost disk, so they begin a new cluster. Only a
// broker can tell, because it has a copy of the earlier metadata log. This file stops the new cluster when such a broker
// fetches from it. The broker keeps running, and goes on when the controllers are back with their disks.

// newClusterAge is how long a cluster counts as new. A broker with a forgotten disk must not stop an established cluster,
// so after this time that broker stops instead (history.go).
const newClusterAge = 24 * time.Hour

// A historyProof names the oldest committed batch in the metadata log of a node that fetches.
type historyProof struct {
	Offset      int64 `json:"offset"`
	TimestampMs int64 `json:"timestamp_ms"`
	// NamesReceiver is true if that log has a voter at the address to which the fetch is sent.
	NamesReceiver bool `json:"names_receiver,omitempty"`
}

const historyProofField tagged.Field[historyProof] = tagged.EarlierHistory

// proveHistory returns the proof for a request, or nil if it needs none. Only a fetch after a break needs one, because
// the receiver may have restarted. It runs on the event loop.
func (n *Node) proveHistory(s kraft.OutboundRequest) *historyProof {
	if _, isFetch := s.Request.(*kraft.FetchRequest); !isFetch || n.hasComparedLogs.Load() {
		return nil
	}
	start := n.log.LocalStartOffset()
	if n.state.CommittedOffset() <= start {
		return nil
	}
	oldest := n.readHeaderAt(start)
	if oldest == nil {
		return nil
	}
	isReceiver := func(e metadata.VoterEndpoint) bool { return e.Host == s.To.Host && e.Port == s.To.Port }
	set := n.state.Voters() // With kraft.version 0, the voters come from the settings and prove nothing.
	names := set.KRaftVersion > 0 && slices.ContainsFunc(set.Voters, func(v metadata.VoterNode) bool { return slices.ContainsFunc(v.Endpoints, isReceiver) })
	return &historyProof{Offset: oldest.BaseOffset(), TimestampMs: oldest.MaxTimestamp(), NamesReceiver: names}
}

var errOtherHistory = errors.New("the fetching node has an earlier metadata log than this controller")

// checkEarlierHistory returns an error if a fetch proves that this new cluster has replaced an earlier one. The caller must
// not answer the fetch, because the answer would make the sender stop. This node stops once its own log is committed.
func (n *Node) checkEarlierHistory(ctx context.Context, req *kmsg.FetchRequest) error {
	proof, ok := historyProofField.Get(&req.UnknownTags)
	// The controllers make up a new cluster id unless the settings have one. Otherwise another id is a mistake of the sender.
	isForThisCluster := proof.NamesReceiver || req.ClusterID != nil && *req.ClusterID == n.opts.ClusterID
	if !ok || !isForThisCluster || !n.opts.Quorum.Controller || n.log.LocalStartOffset() > 0 {
		return nil
	}
	isCommitted := n.Status().Committed > 0 // Before the reads, because a leader can replace an uncommitted batch.
	first := n.readHeaderAt(0)
	if first == nil || proof.TimestampMs >= first.MaxTimestamp() || time.Since(time.UnixMilli(first.MaxTimestamp())) > newClusterAge {
		return nil
	}
	// A batch of this log can be older than the first one, too, if the clocks of the controllers differ.
	if own := n.readHeaderAt(proof.Offset); own != nil && own.MaxTimestamp() == proof.TimestampMs {
		return nil
	}
	if !isCommitted {
		return errOtherHistory
	}
	format := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
	conflict := fmt.Errorf("this cluster began on empty disks at %s, but node %d has its metadata from %s: the logs cannot belong to the same quorum. "+
		"Start the controllers with their earlier disks. To keep the new cluster instead, move the data directories of that node away",
		format(first.MaxTimestamp()), max(req.ReplicaID, req.ReplicaState.ID), format(proof.TimestampMs))
	return firstError(n.runOnEventLoop(ctx, func() { n.stopForConflict(conflict) }), ErrStopped)
}

// readHeaderAt returns the header of the batch that has an offset, or nil if it cannot be read.
func (n *Node) readHeaderAt(offset int64) batch.Batch {
	if offset < n.log.LocalStartOffset() || offset >= n.log.EndOffset() {
		return nil
	}
	for b, err := range n.log.Batches(offset, offset+1) {
		if err == nil {
			return slices.Clone(b[:batch.HeaderLen])
		}
	}
	return nil
}
