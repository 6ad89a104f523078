package kraft

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// MetadataTopic is the topic whose only partition, 0, is the metadata log.
const MetadataTopic = "__cluster_metadata"

// MetadataTopicID is the id of MetadataTopic, the same in every cluster.
var MetadataTopicID = kafkaid.ID{15: 1}

// MaxFetchBytes is the maximum number of bytes that a node requests in one fetch. Kafka uses the same
// value.
const MaxFetchBytes = 8 << 20

// MessageCodec converts between this package's messages and Kafka protocol messages. It is safe for
// concurrent use.
type MessageCodec struct {
	ClusterID string
	// Listener is the name of the listener that nodes use to connect to the controllers.
	Listener string
}

// MalformedMessageError says why a message cannot be used.
type MalformedMessageError struct{ Reason string }

func (e *MalformedMessageError) Error() string {
	return "unusable message about the metadata quorum: " + e.Reason
}

// EncodeRequest converts r to a Kafka protocol request. The caller sets the request version.
func (w MessageCodec) EncodeRequest(r Request) kmsg.Request {
	cluster := &w.ClusterID
	switch r := r.(type) {
	case *VoteRequest:
		p := kmsg.NewVoteRequestTopicPartition()
		p.CandidateEpoch, p.CandidateID, p.CandidateDirectoryID = r.Epoch, r.Candidate.ID, r.Candidate.DirectoryID
		p.VoterDirectoryID, p.LastOffsetEpoch, p.LastOffset, p.PreVote = r.Voter.DirectoryID, r.LastEpoch, r.End, r.PreVote
		out := kmsg.NewPtrVoteRequest()
		out.ClusterID, out.VoterID = cluster, r.Voter.ID
		out.Topics = []kmsg.VoteRequestTopic{{Topic: MetadataTopic, Partitions: []kmsg.VoteRequestTopicPartition{p}}}
		return out
	case *BeginQuorumEpochRequest:
		p := kmsg.NewBeginQuorumEpochRequestTopicPartition()
		p.VoterDirectoryID, p.LeaderID, p.LeaderEpoch = r.Voter.DirectoryID, r.Leader, r.Epoch
		out := kmsg.NewPtrBeginQuorumEpochRequest()
		out.ClusterID, out.VoterID = cluster, r.Voter.ID
		out.Topics = []kmsg.BeginQuorumEpochRequestTopic{{Topic: MetadataTopic, Partitions: []kmsg.BeginQuorumEpochRequestTopicPartition{p}}}
		if at := r.LeaderEndpoint; at != (Endpoint{}) {
			out.LeaderEndpoints = []kmsg.BeginQuorumEpochRequestLeaderEndpoint{{Name: w.Listener, Host: at.Host, Port: at.Port}}
		}
		return out
	case *EndQuorumEpochRequest:
		p := kmsg.NewEndQuorumEpochRequestTopicPartition()
		p.LeaderID, p.LeaderEpoch = r.Leader, r.Epoch
		for _, s := range r.Successors {
			p.PreferredSuccessors = append(p.PreferredSuccessors, s.ID)
			p.PreferredCandidates = append(p.PreferredCandidates, kmsg.EndQuorumEpochRequestTopicPartitionPreferredCandidate{
				CandidateID: s.ID, CandidateDirectoryID: s.DirectoryID,
			})
		}
		out := kmsg.NewPtrEndQuorumEpochRequest()
		out.ClusterID = cluster
		out.Topics = []kmsg.EndQuorumEpochRequestTopic{{Topic: MetadataTopic, Partitions: []kmsg.EndQuorumEpochRequestTopicPartition{p}}}
		if at := r.LeaderEndpoint; at != (Endpoint{}) {
			out.LeaderEndpoints = []kmsg.EndQuorumEpochRequestLeaderEndpoint{{Name: w.Listener, Host: at.Host, Port: at.Port}}
		}
		return out
	case *FetchRequest:
		p := kmsg.NewFetchRequestTopicPartition()
		p.CurrentLeaderEpoch, p.FetchOffset, p.LastFetchedEpoch = r.Epoch, r.Offset, r.LastEpoch
		p.ReplicaDirectoryID, p.HighWatermark, p.PartitionMaxBytes = r.Replica.DirectoryID, r.HighWatermark, MaxFetchBytes
		out := kmsg.NewPtrFetchRequest()
		out.ClusterID, out.ReplicaID, out.ReplicaState.ID = cluster, r.Replica.ID, r.Replica.ID
		out.MaxWaitMillis, out.MaxBytes = int32(r.MaxWait.Milliseconds()), MaxFetchBytes
		out.Topics = []kmsg.FetchRequestTopic{{Topic: MetadataTopic, TopicID: MetadataTopicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		return out
	case *FetchSnapshotRequest:
		p := kmsg.NewFetchSnapshotRequestTopicPartition()
		p.CurrentLeaderEpoch, p.Position, p.ReplicaDirectoryID = r.Epoch, r.Position, r.Replica.DirectoryID
		p.SnapshotID.EndOffset, p.SnapshotID.Epoch = r.Snapshot.End, r.Snapshot.Epoch
		out := kmsg.NewPtrFetchSnapshotRequest()
		out.ClusterID, out.ReplicaID, out.MaxBytes = cluster, r.Replica.ID, MaxFetchBytes
		out.Topics = []kmsg.FetchSnapshotRequestTopic{{Topic: MetadataTopic, Partitions: []kmsg.FetchSnapshotRequestTopicPartition{p}}}
		return out
	}
	panic(fmt.Sprintf("BUG: the metadata quorum has no request %T", r))
}

// DecodeRequest decodes a request from another node. If the request is not meant for this
// quorum, r is nil and refusal is the error response to send.
func (w MessageCodec) DecodeRequest(req kmsg.Request) (r Request, refusal kmsg.Response) {
	switch req := req.(type) {
	case *kmsg.VoteRequest:
		if code := w.checkClusterAndTopic(req.ClusterID, len(req.Topics) == 1 && req.Topics[0].Topic == MetadataTopic && len(req.Topics[0].Partitions) == 1); code != 0 {
			resp := req.ResponseKind().(*kmsg.VoteResponse)
			resp.ErrorCode = code
			return nil, resp
		}
		p := req.Topics[0].Partitions[0]
		return &VoteRequest{
			Candidate: ReplicaKey{p.CandidateID, p.CandidateDirectoryID}, Voter: ReplicaKey{req.VoterID, p.VoterDirectoryID},
			Epoch: p.CandidateEpoch, PreVote: p.PreVote, LastEpoch: p.LastOffsetEpoch, End: p.LastOffset,
		}, nil
	case *kmsg.BeginQuorumEpochRequest:
		if code := w.checkClusterAndTopic(req.ClusterID, len(req.Topics) == 1 && req.Topics[0].Topic == MetadataTopic && len(req.Topics[0].Partitions) == 1); code != 0 {
			resp := req.ResponseKind().(*kmsg.BeginQuorumEpochResponse)
			resp.ErrorCode = code
			return nil, resp
		}
		p := req.Topics[0].Partitions[0]
		out := &BeginQuorumEpochRequest{Leader: p.LeaderID, Epoch: p.LeaderEpoch, Voter: ReplicaKey{req.VoterID, p.VoterDirectoryID}}
		for _, e := range req.LeaderEndpoints {
			if e.Name == w.Listener {
				out.LeaderEndpoint = Endpoint{e.Host, e.Port}
			}
		}
		return out, nil
	case *kmsg.EndQuorumEpochRequest:
		if code := w.checkClusterAndTopic(req.ClusterID, len(req.Topics) == 1 && req.Topics[0].Topic == MetadataTopic && len(req.Topics[0].Partitions) == 1); code != 0 {
			resp := req.ResponseKind().(*kmsg.EndQuorumEpochResponse)
			resp.ErrorCode = code
			return nil, resp
		}
		p := req.Topics[0].Partitions[0]
		out := &EndQuorumEpochRequest{Leader: p.LeaderID, Epoch: p.LeaderEpoch}
		for _, c := range p.PreferredCandidates {
			out.Successors = append(out.Successors, ReplicaKey{c.CandidateID, c.CandidateDirectoryID})
		}
		if len(p.PreferredCandidates) == 0 { // Request version 0 lacks this field.
			for _, id := range p.PreferredSuccessors {
				out.Successors = append(out.Successors, ReplicaKey{ID: id})
			}
		}
		for _, e := range req.LeaderEndpoints {
			if e.Name == w.Listener {
				out.LeaderEndpoint = Endpoint{e.Host, e.Port}
			}
		}
		return out, nil
	case *kmsg.FetchRequest:
		return w.decodeFetchRequest(req)
	case *kmsg.FetchSnapshotRequest:
		if code := w.checkClusterAndTopic(req.ClusterID, len(req.Topics) == 1 && req.Topics[0].Topic == MetadataTopic && len(req.Topics[0].Partitions) == 1); code != 0 {
			resp := req.ResponseKind().(*kmsg.FetchSnapshotResponse)
			resp.ErrorCode = code
			return nil, resp
		}
		p := req.Topics[0].Partitions[0]
		return &FetchSnapshotRequest{
			Replica: ReplicaKey{req.ReplicaID, p.ReplicaDirectoryID}, Epoch: p.CurrentLeaderEpoch,
			Snapshot: SnapshotID{p.SnapshotID.EndOffset, p.SnapshotID.Epoch}, Position: p.Position,
		}, nil
	}
	panic(fmt.Sprintf("BUG: %T is no request of the metadata quorum", req))
}

func (w MessageCodec) decodeFetchRequest(req *kmsg.FetchRequest) (r Request, refusal kmsg.Response) {
	ok := len(req.Topics) == 1 && len(req.Topics[0].Partitions) == 1 &&
		(req.Version >= 13 && req.Topics[0].TopicID == MetadataTopicID || req.Version < 13 && req.Topics[0].Topic == MetadataTopic)
	if code := w.checkClusterAndTopic(req.ClusterID, ok); code != 0 {
		resp := req.ResponseKind().(*kmsg.FetchResponse)
		resp.ErrorCode = code
		return nil, resp
	}
	p := req.Topics[0].Partitions[0]
	id := req.ReplicaState.ID
	if req.Version < 15 {
		id = req.ReplicaID
	}
	return &FetchRequest{
		Replica: ReplicaKey{id, p.ReplicaDirectoryID}, Epoch: p.CurrentLeaderEpoch, Offset: p.FetchOffset, LastEpoch: p.LastFetchedEpoch,
		HighWatermark: p.HighWatermark, MaxWait: time.Duration(req.MaxWaitMillis) * time.Millisecond,
	}, nil
}

// checkClusterAndTopic returns an error code if a request has the wrong cluster id or is not for
// the metadata partition. Otherwise it returns 0.
func (w MessageCodec) checkClusterAndTopic(clusterID *string, isMetadata bool) int16 {
	switch {
	case clusterID != nil && *clusterID != w.ClusterID:
		return kerr.InconsistentClusterID.Code
	case !isMetadata:
		return kerr.InvalidRequest.Code
	}
	return 0
}

// EncodeResponse converts r to the Kafka protocol response for req. The caller must add the
// records to a FetchResponse, and the snapshot bytes and size to a FetchSnapshotResponse.
func (w MessageCodec) EncodeResponse(req kmsg.Request, r Response) kmsg.Response {
	h := r.header()
	code := int16(0)
	if h.Err != nil {
		code = h.Err.Code
	}
	reachable := h.LeaderID >= 0 && h.LeaderEndpoint != Endpoint{}
	switch r := r.(type) {
	case *VoteResponse:
		out := req.ResponseKind().(*kmsg.VoteResponse)
		out.Topics = []kmsg.VoteResponseTopic{{Topic: MetadataTopic, Partitions: []kmsg.VoteResponseTopicPartition{{
			ErrorCode: code, LeaderID: h.LeaderID, LeaderEpoch: h.Epoch, VoteGranted: r.Granted,
		}}}}
		if reachable && out.Version >= 1 {
			out.NodeEndpoints = []kmsg.VoteResponseNodeEndpoint{{NodeID: h.LeaderID, Host: h.LeaderEndpoint.Host, Port: h.LeaderEndpoint.Port}}
		}
		return out
	case *BeginQuorumEpochResponse:
		out := req.ResponseKind().(*kmsg.BeginQuorumEpochResponse)
		out.Topics = []kmsg.BeginQuorumEpochResponseTopic{{Topic: MetadataTopic, Partitions: []kmsg.BeginQuorumEpochResponseTopicPartition{{
			ErrorCode: code, LeaderID: h.LeaderID, LeaderEpoch: h.Epoch,
		}}}}
		if reachable && out.Version >= 1 {
			out.NodeEndpoints = []kmsg.BeginQuorumEpochResponseNodeEndpoint{{NodeID: h.LeaderID, Host: h.LeaderEndpoint.Host, Port: h.LeaderEndpoint.Port}}
		}
		return out
	case *EndQuorumEpochResponse:
		out := req.ResponseKind().(*kmsg.EndQuorumEpochResponse)
		out.Topics = []kmsg.EndQuorumEpochResponseTopic{{Topic: MetadataTopic, Partitions: []kmsg.EndQuorumEpochResponseTopicPartition{{
			ErrorCode: code, LeaderID: h.LeaderID, LeaderEpoch: h.Epoch,
		}}}}
		if reachable && out.Version >= 1 {
			out.NodeEndpoints = []kmsg.EndQuorumEpochResponseNodeEndpoint{{NodeID: h.LeaderID, Host: h.LeaderEndpoint.Host, Port: h.LeaderEndpoint.Port}}
		}
		return out
	case *FetchResponse:
		p := kmsg.NewFetchResponseTopicPartition()
		p.ErrorCode, p.HighWatermark, p.LogStartOffset = code, r.HighWatermark, r.LogStart
		p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = h.LeaderID, h.Epoch
		if d := r.Diverging; d != nil {
			p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = d.Epoch, d.End
		}
		if s := r.Snapshot; s != nil {
			p.SnapshotID.Epoch, p.SnapshotID.EndOffset = s.Epoch, s.End
		}
		out := req.ResponseKind().(*kmsg.FetchResponse)
		out.Topics = []kmsg.FetchResponseTopic{{Topic: MetadataTopic, TopicID: MetadataTopicID, Partitions: []kmsg.FetchResponseTopicPartition{p}}}
		if reachable && out.Version >= 17 {
			out.Brokers = []kmsg.FetchResponseBroker{{NodeID: h.LeaderID, Host: h.LeaderEndpoint.Host, Port: int32(h.LeaderEndpoint.Port)}}
		}
		return out
	case *FetchSnapshotResponse:
		p := kmsg.NewFetchSnapshotResponseTopicPartition()
		p.ErrorCode, p.Position, p.Size = code, r.Position, r.Size
		p.SnapshotID.EndOffset, p.SnapshotID.Epoch = r.Snapshot.End, r.Snapshot.Epoch
		p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = h.LeaderID, h.Epoch
		out := req.ResponseKind().(*kmsg.FetchSnapshotResponse)
		out.Topics = []kmsg.FetchSnapshotResponseTopic{{Topic: MetadataTopic, Partitions: []kmsg.FetchSnapshotResponseTopicPartition{p}}}
		if reachable && out.Version >= 1 {
			out.NodeEndpoints = []kmsg.FetchSnapshotResponseNodeEndpoint{{NodeID: h.LeaderID, Host: h.LeaderEndpoint.Host, Port: h.LeaderEndpoint.Port}}
		}
		return out
	}
	panic(fmt.Sprintf("BUG: the metadata quorum has no response %T", r))
}

// errNoPartition means that a successful response does not contain exactly the one requested
// partition.
var errNoPartition error = &MalformedMessageError{"it is not about " + MetadataTopic + "-0"}

// DecodeResponse decodes a response from another node. For a FetchResponse, the caller must
// parse the records and set Batches.
func (w MessageCodec) DecodeResponse(resp kmsg.Response) (Response, error) {
	switch resp := resp.(type) {
	case *kmsg.VoteResponse:
		if resp.ErrorCode != 0 {
			return &VoteResponse{ResponseHeader: errorResponseHeader(resp.ErrorCode)}, nil
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return nil, errNoPartition
		}
		p := resp.Topics[0].Partitions[0]
		h := newResponseHeader(p.ErrorCode, p.LeaderID, p.LeaderEpoch)
		for _, e := range resp.NodeEndpoints {
			h.maybeSetLeaderEndpoint(e.NodeID, e.Host, int32(e.Port))
		}
		return &VoteResponse{h, p.VoteGranted}, nil
	case *kmsg.BeginQuorumEpochResponse:
		if resp.ErrorCode != 0 {
			return &BeginQuorumEpochResponse{errorResponseHeader(resp.ErrorCode)}, nil
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return nil, errNoPartition
		}
		p := resp.Topics[0].Partitions[0]
		h := newResponseHeader(p.ErrorCode, p.LeaderID, p.LeaderEpoch)
		for _, e := range resp.NodeEndpoints {
			h.maybeSetLeaderEndpoint(e.NodeID, e.Host, int32(e.Port))
		}
		return &BeginQuorumEpochResponse{h}, nil
	case *kmsg.EndQuorumEpochResponse:
		if resp.ErrorCode != 0 {
			return &EndQuorumEpochResponse{errorResponseHeader(resp.ErrorCode)}, nil
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return nil, errNoPartition
		}
		p := resp.Topics[0].Partitions[0]
		h := newResponseHeader(p.ErrorCode, p.LeaderID, p.LeaderEpoch)
		for _, e := range resp.NodeEndpoints {
			h.maybeSetLeaderEndpoint(e.NodeID, e.Host, int32(e.Port))
		}
		return &EndQuorumEpochResponse{h}, nil
	case *kmsg.FetchResponse:
		return decodeFetchResponse(resp)
	case *kmsg.FetchSnapshotResponse:
		if resp.ErrorCode != 0 {
			return &FetchSnapshotResponse{ResponseHeader: errorResponseHeader(resp.ErrorCode)}, nil
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return nil, errNoPartition
		}
		p := &resp.Topics[0].Partitions[0]
		h := newResponseHeader(p.ErrorCode, p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch)
		for _, e := range resp.NodeEndpoints {
			h.maybeSetLeaderEndpoint(e.NodeID, e.Host, int32(e.Port))
		}
		return &FetchSnapshotResponse{
			ResponseHeader: h, Snapshot: SnapshotID{p.SnapshotID.EndOffset, p.SnapshotID.Epoch},
			Size: p.Size, Position: p.Position, Bytes: int64(len(p.Bytes)),
		}, nil
	}
	return nil, errors.New("not a response of the metadata quorum")
}

func decodeFetchResponse(resp *kmsg.FetchResponse) (Response, error) {
	if resp.ErrorCode != 0 {
		return &FetchResponse{ResponseHeader: errorResponseHeader(resp.ErrorCode), HighWatermark: -1}, nil
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, errNoPartition
	}
	p := &resp.Topics[0].Partitions[0]
	h := newResponseHeader(p.ErrorCode, p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch)
	for _, b := range resp.Brokers {
		h.maybeSetLeaderEndpoint(b.NodeID, b.Host, b.Port)
	}
	out := &FetchResponse{ResponseHeader: h, HighWatermark: p.HighWatermark, LogStart: p.LogStartOffset}
	if d := p.DivergingEpoch; d.Epoch >= 0 {
		if d.EndOffset < 0 {
			return nil, &MalformedMessageError{fmt.Sprintf("the logs diverge in epoch %d at offset %d", d.Epoch, d.EndOffset)}
		}
		out.Diverging = &EpochEndOffset{d.Epoch, d.EndOffset}
	}
	if s := p.SnapshotID; s.Epoch >= 0 || s.EndOffset >= 0 {
		if s.Epoch < 0 || s.EndOffset <= 0 {
			return nil, &MalformedMessageError{fmt.Sprintf("there is no snapshot with epoch %d and end offset %d", s.Epoch, s.EndOffset)}
		}
		out.Snapshot = &SnapshotID{s.EndOffset, s.Epoch}
	}
	return out, nil
}

// errorResponseHeader returns the header for a response that has only an error code, without leader or
// epoch.
func errorResponseHeader(code int16) ResponseHeader { return newResponseHeader(code, -1, -1) }

func newResponseHeader(code int16, leaderID, epoch int32) ResponseHeader {
	return ResponseHeader{Err: kerr.TypedErrorForCode(code), LeaderID: leaderID, Epoch: epoch}
}

// maybeSetLeaderEndpoint stores host and port as the leader's endpoint if id is the leader's node id.
func (h *ResponseHeader) maybeSetLeaderEndpoint(id int32, host string, port int32) {
	if id == h.LeaderID && id >= 0 && port > 0 && port < 1<<16 {
		h.LeaderEndpoint = Endpoint{host, uint16(port)}
	}
}
