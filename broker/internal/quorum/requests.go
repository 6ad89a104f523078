package quorum

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/quorum/kraft"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// versions are the newest versions in which requests are sent. A Vote below version 2
// cannot say that it is a pre-vote.
var versions = map[kmsg.Key]int16{
	kmsg.Vote: 2, kmsg.BeginQuorumEpoch: 1, kmsg.EndQuorumEpoch: 1, kmsg.Fetch: 18, kmsg.FetchSnapshot: 1,
}

// preVoteVersion is the first version of Vote that knows pre-votes (KIP-996).
const preVoteVersion = 2

// link is the connection to one other node.
type link struct {
	client *peer.Client
	to     kraft.Endpoint
	cancel context.CancelFunc // Ends the last request.
}

func (l *link) close() {
	l.cancel()
	l.client.Close()
}

// linkTo returns the link to a node. If the node has moved, or if it still has a request
// whose response no longer matters, the connection is a new one. It runs on the loop.
func (n *Node) linkTo(p kraft.Peer) (*link, context.Context) {
	l := n.links[p.ID]
	if l != nil && l.to != p.Endpoint {
		n.background.Go(l.close)
		l = nil
	}
	if l == nil {
		at := peer.Endpoint{Listener: n.opts.Quorum.Listener, Host: p.Host, Port: int(p.Port)}
		l = &link{client: peer.NewClient(n.opts.Peers, at), to: p.Endpoint, cancel: func() {}}
		n.links[p.ID] = l
	}
	l.cancel()
	var ctx context.Context
	ctx, l.cancel = context.WithCancel(context.Background())
	return l, ctx
}

// send sends a request, and steps the state with the response when it comes.
func (n *Node) send(s kraft.Send) {
	l, ctx := n.linkTo(s.To)
	n.background.Go(func() {
		resp, in, err := n.exchange(ctx, l.client, s.Request)
		if err != nil {
			n.opts.Logger.Debug("a controller did not answer", slog.Int("node", int(s.To.ID)), slog.Any("err", err))
		}
		n.postToLoop(func() {
			n.checkCluster(s.To, resp)
			n.step(kraft.Answered{ID: s.ID, Response: resp, Refused: errors.Is(err, syscall.ECONNREFUSED)}, in)
		})
	})
}

// A ForeignClusterError says that all controllers that this node knows belong to another
// cluster.
type ForeignClusterError struct {
	At        kraft.Endpoint // One of them.
	ClusterID string         // This node's.
	Dir       string
}

func (e *ForeignClusterError) Error() string {
	return fmt.Sprintf("the controller at %s:%d belongs to another cluster than this node, whose cluster id is %s (%s): "+
		"correct controller.quorum.voters or controller.quorum.bootstrap.servers, or give this node an empty data directory",
		e.At.Host, e.At.Port, e.ClusterID, e.Dir)
}

// checkCluster warns of a controller of another cluster. If there is no other, and none has
// been seen since the start, the node stops: it would wait for ever.
func (n *Node) checkCluster(from kraft.Peer, resp kraft.Response) {
	if resp == nil || n.foreign == nil {
		return
	}
	if kraft.ErrorOf(resp) != kerr.InconsistentClusterID {
		n.foreign = nil // This one is of our cluster.
		return
	}
	err := &ForeignClusterError{At: from.Endpoint, ClusterID: n.opts.ClusterID, Dir: n.log.Dir()}
	if !n.foreign[from.Endpoint] {
		n.opts.Logger.Error("a controller was ignored", slog.Any("err", err))
	}
	n.foreign[from.Endpoint] = true
	if len(n.foreign) >= n.countOtherNodes() && n.failed == nil {
		n.failed = err
	}
}

// exchange sends a request and reads the response. Without a usable one resp is nil.
func (n *Node) exchange(ctx context.Context, c *peer.Client, r kraft.Request) (resp kraft.Response, in eventPayload, err error) {
	req := n.wire.EncodeRequest(r)
	req.SetVersion(versions[kmsg.Key(req.Key())])
	oldest := int16(0)
	if v, ok := r.(*kraft.VoteRequest); ok && v.PreVote {
		oldest = preVoteVersion
	}
	raw, err := c.DoSince(ctx, req, oldest)
	if _, ok := errors.AsType[*peer.VersionError](err); ok && oldest > 0 {
		return &kraft.VoteResponse{ResponseHeader: kraft.ResponseHeader{Err: kerr.UnsupportedVersion, LeaderID: -1, Epoch: -1}}, in, err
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
			in.records, resp.Batches, err = wholeBatches(f.Topics[0].Partitions[0].RecordBatches)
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

// wholeBatches returns the batches that records begin with, without the last one if it is
// incomplete, as Kafka may send it.
func wholeBatches(records []byte) (whole []byte, summary []kraft.Batch, err error) {
	var all []batch.Batch
	size := 0
	for rest := records; len(rest) > 0; {
		b, next, err := batch.Next(rest)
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
	summary, err = kraft.Summarize(all)
	return records[:size], summary, err
}

// Handle answers a request of another node: Vote, BeginQuorumEpoch, EndQuorumEpoch, Fetch
// of the metadata log, or FetchSnapshot. A fetch may wait for new records. It also answers an
// operator's AddRaftVoter and RemoveRaftVoter.
func (n *Node) Handle(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	switch req := req.(type) {
	case *kmsg.AddRaftVoterRequest:
		return n.addVoter(ctx, req), nil
	case *kmsg.RemoveRaftVoterRequest:
		return n.removeVoter(ctx, req), nil
	}
	r, refusal := n.wire.DecodeRequest(req)
	if r == nil {
		return refusal, nil
	}
	reply := make(chan kraft.Answer, 1)
	var ticket kraft.Ticket
	if err := n.runOnLoop(ctx, func() {
		n.lastTicket++
		ticket = n.lastTicket
		n.tickets[ticket] = reply
		n.step(kraft.Received{Ticket: ticket, Request: r}, eventPayload{})
	}); err != nil {
		return nil, err
	}
	select {
	case a := <-reply:
		return n.buildResponse(req, a)
	case <-n.stopped:
		return nil, ErrStopped
	case <-ctx.Done():
		n.postToLoop(func() { delete(n.tickets, ticket) })
		return nil, context.Cause(ctx)
	}
}

// buildResponse makes the response to a request, with the records or the bytes that the state
// does not know.
func (n *Node) buildResponse(req kmsg.Request, a kraft.Answer) (kmsg.Response, error) {
	resp := n.wire.EncodeResponse(req, a.Response)
	switch r := resp.(type) {
	case *kmsg.FetchResponse:
		if a.Read == (kraft.Range{}) {
			break
		}
		records, err := n.records(a.Read, int(req.(*kmsg.FetchRequest).MaxBytes))
		if err != nil {
			return nil, err
		}
		r.Topics[0].Partitions[0].RecordBatches = records
	case *kmsg.FetchSnapshotResponse:
		if a.Response.(*kraft.FetchSnapshotResponse).Err == nil {
			n.addSnapshotBytes(&r.Topics[0].Partitions[0], int(req.(*kmsg.FetchSnapshotRequest).MaxBytes))
		}
	}
	return resp, nil
}

// records reads whole batches of the log: at least one, and then up to maxBytes.
func (n *Node) records(r kraft.Range, maxBytes int) ([]byte, error) {
	maxBytes = min(maxBytes, kraft.MaxFetchBytes)
	var out []byte
	for b, err := range n.log.Batches(r.From, r.To) {
		if err != nil {
			return nil, err
		}
		if len(out) > 0 && len(out)+len(b) > maxBytes {
			break
		}
		out = append(out, b...)
	}
	return out, nil
}
