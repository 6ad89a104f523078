package kraft

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// ReplicaKey identifies a node and its disk. A node whose disk was replaced has a new directory id,
// so it counts as a different replica.
type ReplicaKey struct {
	ID int32 // Kafka's node.id; -1 is none.
	// DirectoryID is the id of the node's metadata log directory. It is zero if it is unknown, which
	// is the case for the static voters of kraft.version 0.
	DirectoryID kafkaid.ID
}

// noReplica is the ReplicaKey value that means "no replica".
var noReplica = ReplicaKey{ID: -1}

// Endpoint is the address of a controller listener. The zero value means that the address is
// unknown.
type Endpoint struct {
	Host string
	Port uint16
}

// Peer is a node to which requests are sent.
type Peer struct {
	// ID is the node id. The node ids of bootstrap servers are unknown, so they get the placeholder
	// ids -2, -3 and so on.
	ID int32
	Endpoint
}

// Request is a message to another node: *VoteRequest, *BeginQuorumEpochRequest,
// *EndQuorumEpochRequest, *FetchRequest or *FetchSnapshotRequest. A Request is never
// changed once it is made.
type Request interface{ isRequest() }

// VoteRequest asks a voter for its vote. If PreVote is true, it only asks whether the voter
// would grant the vote.
type VoteRequest struct {
	Candidate ReplicaKey
	Voter     ReplicaKey // The recipient of the request.
	Epoch     int32
	PreVote   bool
	// LastEpoch and End describe the candidate's log: the epoch of its last record,
	// and the offset after it.
	LastEpoch int32
	End       int64
}

// BeginQuorumEpochRequest announces the leader of a new epoch to a voter.
type BeginQuorumEpochRequest struct {
	Leader         int32
	Epoch          int32
	Voter          ReplicaKey // The recipient of the request.
	LeaderEndpoint Endpoint
}

// EndQuorumEpochRequest tells a voter that Leader no longer leads in Epoch.
type EndQuorumEpochRequest struct {
	Leader int32
	Epoch  int32
	// Successors lists the other voters by descending log end offset. The first voter in the list
	// starts an election immediately.
	Successors []ReplicaKey
	// LeaderEndpoint is the leader's address. Neither this package nor Apache Kafka 4.2 sets it when
	// sending the request.
	LeaderEndpoint Endpoint
}

// FetchRequest asks the leader for the records starting at Offset. It also acknowledges that
// the sender has all records below Offset.
type FetchRequest struct {
	Replica   ReplicaKey
	Epoch     int32 // The epoch of the quorum that the sender knows.
	Offset    int64
	LastEpoch int32 // The epoch of the sender's last record; 0 if it has none.
	// HighWatermark is the sender's high watermark. It is -1 if unknown, and math.MaxInt64 if
	// the request does not include it.
	HighWatermark int64
	// MaxWait is how long the leader may delay the response if it has nothing new to send.
	MaxWait time.Duration
}

// FetchSnapshotRequest asks for bytes of a snapshot, from Position on.
type FetchSnapshotRequest struct {
	Replica  ReplicaKey
	Epoch    int32
	Snapshot SnapshotID
	Position int64
}

func (*VoteRequest) isRequest()             {}
func (*BeginQuorumEpochRequest) isRequest() {}
func (*EndQuorumEpochRequest) isRequest()   {}
func (*FetchRequest) isRequest()            {}
func (*FetchSnapshotRequest) isRequest()    {}

// Response is the answer to a Request: *VoteResponse, *BeginQuorumEpochResponse,
// *EndQuorumEpochResponse, *FetchResponse or *FetchSnapshotResponse.
type Response interface {
	header() *ResponseHeader
}

// ResponseHeader holds the fields common to all responses: an error, and the leader that the
// sender knows.
type ResponseHeader struct {
	Err      *kerr.Error // Nil on success.
	LeaderID int32       // -1 if unknown.
	Epoch    int32
	// LeaderEndpoint is zero if it is unknown, or if the version of the response has
	// no field for it.
	LeaderEndpoint Endpoint
}

func (h *ResponseHeader) header() *ResponseHeader { return h }

// ErrorFromResponse returns the error of a response; nil if it has none.
func ErrorFromResponse(r Response) *kerr.Error { return r.header().Err }

// VoteResponse answers a VoteRequest.
type VoteResponse struct {
	ResponseHeader
	Granted bool
}

// BeginQuorumEpochResponse answers a BeginQuorumEpochRequest.
type BeginQuorumEpochResponse struct{ ResponseHeader }

// EndQuorumEpochResponse answers an EndQuorumEpochRequest.
type EndQuorumEpochResponse struct{ ResponseHeader }

// FetchResponse answers a FetchRequest. It holds records, an error, a diverging epoch, or the id of
// a snapshot that the follower must fetch first.
type FetchResponse struct {
	ResponseHeader
	HighWatermark int64 // -1: the leader does not know it yet.
	LogStart      int64
	// Diverging is nil if the follower's log matches the leader's log. Otherwise the follower must
	// truncate its log. Diverging then holds the leader's largest epoch that is less than or equal to
	// the follower's last epoch, and the end offset of that epoch.
	Diverging *EpochEndOffset
	// Snapshot is the snapshot that the follower has to fetch first; nil if none.
	Snapshot *SnapshotID
	// Batches describes the fetched records. On a follower, the caller fills it in with
	// SummarizeBatches before passing the response to Step. On a leader it stays empty, and
	// OutboundResponse.Read tells the caller which records to add.
	Batches []BatchSummary
}

// FetchSnapshotResponse answers a FetchSnapshotRequest with some bytes of a snapshot.
type FetchSnapshotResponse struct {
	ResponseHeader
	Snapshot SnapshotID
	Size     int64 // Size of the whole snapshot, in bytes.
	Position int64 // Byte position of this chunk within the snapshot.
	Bytes    int64 // How many bytes the response has.
}
