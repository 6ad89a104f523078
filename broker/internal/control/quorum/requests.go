package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// versions holds the highest version that this node sends for each API. Vote needs version 2
// to support pre-votes.
var versions = map[kmsg.Key]int16{
	kmsg.Vote: 2, kmsg.BeginQuorumEpoch: 1, kmsg.EndQuorumEpoch: 1, kmsg.Fetch: 18, kmsg.FetchSnapshot: 1,
}

// preVoteVersion is the first version of Vote that supports pre-votes (KIP-996).
const preVoteVersion = 2

// peerConnection is the connection to one other node.
type peerConnection struct {
	client *peer.Client
	to     kraft.Endpoint
	cancel context.CancelFunc // Cancels the most recent request.
}

func (l *peerConnection) close() {
	l.cancel()
	l.client.Close()
}

// preparePeerConnection returns the connection to a node and a context for the next request. It cancels the
// previous request to that node, and replaces the connection if the node's address has changed. It
// runs on the event loop.
func (n *Node) preparePeerConnection(p kraft.Peer) (*peerConnection, context.Context) {
	l := n.links[p.ID]
	if l != nil && l.to != p.Endpoint {
		n.background.Go(l.close)
		l = nil
	}
	if l == nil {
		at := peer.Endpoint{Listener: n.opts.Quorum.Listener, Host: p.Host, Port: int(p.Port)}
		l = &peerConnection{client: peer.NewClient(n.opts.Peers, at), to: p.Endpoint, cancel: func() {}}
		n.links[p.ID] = l
	}
	l.cancel()
	var ctx context.Context
	ctx, l.cancel = context.WithCancel(context.Background())
	return l, ctx
}

// sendRaftRequest sends a request in the background and passes the response to the KRaft state machine.
func (n *Node) sendRaftRequest(s kraft.OutboundRequest) {
	l, ctx := n.preparePeerConnection(s.To)
	req := n.wire.EncodeRequest(s.Request)
	if proof := n.proveHistory(s); proof != nil {
		historyProofField.Put(&req.(*kmsg.FetchRequest).UnknownTags, *proof)
	}
	n.background.Go(func() {
		sentAt := time.Now()
		resp, in, err := n.roundTrip(ctx, l.client, req)
		var conflict error
		if answer, ok := resp.(*kraft.FetchResponse); ok {
			if conflict, err = n.compareLogs(ctx, l.client, s.To.ID, s.Request.(*kraft.FetchRequest), answer); err != nil {
				resp = nil
			}
		}
		if answer, ok := resp.(*kraft.FetchResponse); !ok || answer.Err != nil {
			n.hasComparedLogs.Store(false) // The next answer may come from another leader, with another log.
		}
		if err != nil {
			n.opts.Logger.Debug("a controller did not respond", slog.Int("node", int(s.To.ID)), slog.Any("err", err))
		}
		n.recordSuccessfulFetch(resp)
		n.noteOutcome(s.To.Endpoint, sentAt, resp, peer.IsRefused(err))
		var theirs string
		if resp != nil && kraft.ErrorFromResponse(resp) == kerr.InconsistentClusterID {
			theirs = askClusterID(ctx, l.client)
		}
		n.postToEventLoop(func() {
			if conflict != nil {
				n.stopForConflict(conflict)
			}
			n.checkClusterID(s.To, resp, theirs)
			n.stepStateMachine(kraft.OutboundRequestCompleted{ID: s.ID, Response: resp, Refused: peer.IsRefused(err)}, in)
		})
	})
}

// recordSuccessfulFetch records the time of the last successful fetch, which HasLiveLeader uses. It
// does nothing unless resp is a Fetch or FetchSnapshot response without an error. resp may be nil.
func (n *Node) recordSuccessfulFetch(resp kraft.Response) {
	switch resp.(type) {
	case *kraft.FetchResponse, *kraft.FetchSnapshotResponse:
		if kraft.ErrorFromResponse(resp) == nil { // Nodes that do not lead answer with an error.
			n.mu.Lock()
			n.mu.fetchedAt = time.Now()
			n.mu.Unlock()
		}
	}
}

// ClusterIDMismatchError means that every known controller has a different cluster id than this
// node.
type ClusterIDMismatchError struct {
	At        kraft.Endpoint // The address of one of those controllers.
	ClusterID string         // This node's cluster id.
	Dir       string
	Theirs    string // The cluster id of that controller; empty if it does not tell.
}

func (e *ClusterIDMismatchError) Error() string {
	them := lineage.Member{Name: fmt.Sprintf("the controller at %s:%d", e.At.Host, e.At.Port), ClusterID: e.Theirs}
	if mix := lineage.CheckNoMix(lineage.Member{Name: "this node", ClusterID: e.ClusterID}, them); mix != nil {
		return mix.Error()
	}
	var ifRestored string
	if e.Theirs == "" { // It may have stopped for the same reason, just before the question.
		ifRestored = ". If one of the two comes from a restore, move nothing yet: generations never mix. " +
			"Start that controller, and then this node, which will tell how to keep either of them"
	}
	return fmt.Sprintf("the controller at %s:%d belongs to another cluster than this node, whose cluster id is %s (%s): %s%s",
		e.At.Host, e.At.Port, e.ClusterID, e.Dir, lineage.OtherClusterAdvice, ifRestored)
}

// askClusterID returns the cluster id of a controller, or "" if it does not tell.
func askClusterID(ctx context.Context, c *peer.Client) string {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.Version, req.EndpointType = 1, 2 // 2 means controller endpoints (KIP-919).
	resp, err := c.Do(ctx, req)
	if err != nil {
		return ""
	}
	return resp.(*kmsg.DescribeClusterResponse).ClusterID
}

// checkClusterID logs an error if a controller responds with INCONSISTENT_CLUSTER_ID. If all known
// controllers return this error, it stops the node, which would otherwise wait for a leader forever.
// It never stops a node to which a controller of its own cluster has responded.
func (n *Node) checkClusterID(from kraft.Peer, resp kraft.Response, theirs string) {
	if resp == nil {
		return
	}
	if kraft.ErrorFromResponse(resp) != kerr.InconsistentClusterID {
		n.hasMetOwn = true
		delete(n.foreign, from.Endpoint)
		return
	}
	known, wasForeign := n.foreign[from.Endpoint]
	err := &ClusterIDMismatchError{At: from.Endpoint, ClusterID: n.opts.ClusterID, Dir: n.log.Dir(), Theirs: cmp.Or(theirs, known)}
	if !wasForeign || known != err.Theirs {
		n.opts.Logger.Error("a controller was ignored", slog.Any("err", err), runbook.WrongSetting.Attr())
	}
	n.foreign[from.Endpoint] = err.Theirs
	if !n.hasMetOwn && len(n.foreign) >= n.countKnownPeers() && n.failed == nil {
		n.failed = err
	}
}

// roundTrip sends a request and reads the response. resp is nil if no usable response arrived.
func (n *Node) roundTrip(ctx context.Context, c *peer.Client, req kmsg.Request) (resp kraft.Response, in fetchResponsePayload, err error) {
	req.SetVersion(versions[kmsg.Key(req.Key())])
	oldest := int16(0)
	if v, ok := req.(*kmsg.VoteRequest); ok && v.Topics[0].Partitions[0].PreVote {
		oldest = preVoteVersion
	}
	raw, err := c.DoWithMinVersion(ctx, req, oldest)
	if _, ok := errors.AsType[*peer.UnsupportedVersionError](err); ok && oldest > 0 {
		return &kraft.VoteResponse{Err: kerr.UnsupportedVersion, LeaderID: -1, Epoch: -1}, in, err
	}
	if err != nil {
		return nil, in, err
	}
	if resp, err = n.wire.DecodeResponse(raw); err != nil {
		return nil, in, err
	}
	switch resp := resp.(type) {
	case *kraft.FetchResponse:
		if f := raw.(*kmsg.FetchResponse); len(f.Topics) > 0 {
			in.records, resp.Batches, err = parseCompleteBatches(f.Topics[0].Partitions[0].RecordBatches)
		}
	case *kraft.FetchSnapshotResponse:
		if f := raw.(*kmsg.FetchSnapshotResponse); len(f.Topics) > 0 {
			in.snapshot, in.position = f.Topics[0].Partitions[0].Bytes, resp.Position
		}
	}
	if err != nil {
		return nil, in, err
	}
	return resp, in, nil
}

// parseCompleteBatches returns the complete batches in records. It drops a truncated last batch, which
// Kafka may send.
func parseCompleteBatches(records []byte) (whole []byte, summary []kraft.BatchSummary, err error) {
	var all []batch.Batch
	size := 0
	for rest := records; len(rest) > 0; {
		b, next, err := batch.ParseFirstBatch(rest)
		if errors.Is(err, io.ErrUnexpectedEOF) {
			break
		}
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			return nil, nil, err
		}
		all, rest = append(all, b), next
		size += len(b)
	}
	summary, err = kraft.SummarizeBatches(all)
	return records[:size], summary, err
}

// HandleRequest answers the requests of the Raft protocol: Vote, BeginQuorumEpoch, EndQuorumEpoch,
// Fetch of the metadata log, and FetchSnapshot. A Fetch may wait for new records. HandleRequest also
// answers the requests that change the voter set: AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter.
func (n *Node) HandleRequest(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	switch req := req.(type) {
	case *kmsg.AddRaftVoterRequest:
		return n.addVoter(ctx, req), nil
	case *kmsg.RemoveRaftVoterRequest:
		return n.removeVoter(ctx, req), nil
	case *kmsg.UpdateRaftVoterRequest:
		return n.updateVoter(ctx, req), nil
	case *kmsg.FetchRequest:
		if err := n.checkEarlierHistory(ctx, req); err != nil {
			return nil, err
		}
	}
	r, refusal := n.wire.DecodeRequest(req)
	if r == nil {
		return refusal, nil
	}
	if answer, records := n.answerRestore(r); answer != nil {
		return n.buildResponse(req, answer, records), nil
	}
	reply := make(chan kraft.OutboundResponse, 1)
	var ticket kraft.RequestID
	if err := n.runOnEventLoop(ctx, func() {
		n.lastTicket++
		ticket = n.lastTicket
		n.tickets[ticket] = reply
		n.stepStateMachine(kraft.RequestReceived{Ticket: ticket, Request: r}, fetchResponsePayload{})
	}); err != nil {
		return nil, err
	}
	select {
	case a := <-reply:
		return n.readAndBuildResponse(ctx, req, a)
	case <-n.stopped:
		return nil, ErrStopped
	case <-ctx.Done():
		n.postToEventLoop(func() { delete(n.tickets, ticket) })
		return nil, context.Cause(ctx)
	}
}

// readAndBuildResponse reads the records for the state machine's answer, and builds the Kafka response.
func (n *Node) readAndBuildResponse(ctx context.Context, req kmsg.Request, a kraft.OutboundResponse) (kmsg.Response, error) {
	if a.Read == (kraft.OffsetRange{}) {
		return n.buildResponse(req, a.Response, nil), nil
	}
	records, err := n.readRecords(a.Read, int(req.(*kmsg.FetchRequest).MaxBytes))
	if err != nil {
		return nil, firstError(n.onReadFailed(ctx, a.Read.From, false), err)
	}
	return n.buildResponse(req, a.Response, records), nil
}

// buildResponse encodes an answer with the records or the snapshot bytes, which the state machine does not hold.
func (n *Node) buildResponse(req kmsg.Request, answer kraft.Response, records []byte) kmsg.Response {
	resp := n.wire.EncodeResponse(req, answer)
	switch r := resp.(type) {
	case *kmsg.FetchResponse:
		if len(records) > 0 {
			r.Topics[0].Partitions[0].RecordBatches = records
		}
	case *kmsg.FetchSnapshotResponse:
		if kraft.ErrorFromResponse(answer) == nil {
			n.addSnapshotChunkToResponse(&r.Topics[0].Partitions[0], int(req.(*kmsg.FetchSnapshotRequest).MaxBytes))
		}
	}
	return resp
}

// readRecords reads complete batches from the log, up to maxBytes. It returns the first batch even
// if that batch is larger. After an error, it returns the batches before it.
func (n *Node) readRecords(r kraft.OffsetRange, maxBytes int) ([]byte, error) {
	maxBytes = min(maxBytes, kraft.MaxFetchBytes)
	var out []byte
	for b, err := range n.batches(r.From, r.To, true) {
		if err != nil {
			return out, err
		}
		if len(out) > 0 && len(out)+len(b) > maxBytes {
			break
		}
		out = append(out, b...)
	}
	return out, nil
}
