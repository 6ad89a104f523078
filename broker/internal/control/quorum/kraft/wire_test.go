package kraft

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

var (
	testWire = MessageCodec{ClusterID: "cluster", Listener: testListener}
	one, two = ReplicaKey{1, kafkaid.ID{1, 1}}, ReplicaKey{2, kafkaid.ID{2, 2}}
	atOne    = Endpoint{"one", 9093}

	allRequests = []Request{
		&VoteRequest{Candidate: one, Voter: two, Epoch: 7, PreVote: true, LastEpoch: 6, End: 1 << 40},
		&BeginQuorumEpochRequest{Leader: 1, Epoch: 7, Voter: two, LeaderEndpoint: atOne},
		&EndQuorumEpochRequest{Leader: 1, Epoch: 7, Successors: []ReplicaKey{two, one}, LeaderEndpoint: atOne},
		&FetchRequest{Replica: two, Epoch: 7, Offset: 1 << 40, LastEpoch: 6, HighWatermark: 12, MaxWait: 500 * time.Millisecond},
		&FetchSnapshotRequest{Replica: two, Epoch: 7, Snapshot: SnapshotID{1 << 40, 6}, Position: 1 << 33},
	}
)

// TestRequestsOnTheWire checks that each request is unchanged after encoding and decoding in its
// newest version, and that a node of another cluster rejects it.
func TestRequestsOnTheWire(t *testing.T) {
	for _, sent := range allRequests {
		t.Run(fmt.Sprintf("%T", sent), func(t *testing.T) {
			req := testWire.EncodeRequest(sent)
			req.SetVersion(req.MaxVersion())
			received := kmsg.RequestForKey(req.Key())
			received.SetVersion(req.MaxVersion())
			if err := received.ReadFrom(req.AppendTo(nil)); err != nil {
				t.Fatal(err)
			}
			got, refusal := testWire.DecodeRequest(received)
			if refusal != nil {
				t.Fatalf("refused: %+v", refusal)
			}
			if diff := cmp.Diff(sent, got); diff != "" {
				t.Error(diff)
			}
			if r, refusal := (MessageCodec{ClusterID: "another"}).DecodeRequest(received); r != nil || refusal == nil {
				t.Errorf("another cluster takes the request: %+v", r)
			}
		})
	}
}

// TestResponsesOnTheWire checks that each response is unchanged after encoding and decoding in its
// newest version.
func TestResponsesOnTheWire(t *testing.T) {
	ok := ResponseHeader{LeaderID: 1, Epoch: 7, LeaderEndpoint: atOne}
	fenced := ResponseHeader{Err: kerr.FencedLeaderEpoch, LeaderID: -1, Epoch: 9}
	for request, responses := range map[int][]Response{
		0: {&VoteResponse{ok, true}, &VoteResponse{fenced, false}},
		1: {&BeginQuorumEpochResponse{ok}, &BeginQuorumEpochResponse{fenced}},
		2: {&EndQuorumEpochResponse{ok}, &EndQuorumEpochResponse{fenced}},
		3: {
			&FetchResponse{ResponseHeader: ok, HighWatermark: 5, LogStart: 2},
			&FetchResponse{ResponseHeader: ok, HighWatermark: -1, Diverging: &EpochEndOffset{0, 3}},
			&FetchResponse{ResponseHeader: ok, HighWatermark: -1, Snapshot: &SnapshotID{100, 3}},
			&FetchResponse{ResponseHeader: fenced, HighWatermark: -1},
		},
		4: {&FetchSnapshotResponse{ResponseHeader: ok, Snapshot: SnapshotID{100, 3}, Position: 7}, &FetchSnapshotResponse{ResponseHeader: fenced}},
	} {
		req := testWire.EncodeRequest(allRequests[request])
		req.SetVersion(req.MaxVersion())
		for _, sent := range responses {
			resp := testWire.EncodeResponse(req, sent)
			received := req.ResponseKind()
			if err := received.ReadFrom(resp.AppendTo(nil)); err != nil {
				t.Fatal(err)
			}
			got, err := testWire.DecodeResponse(received)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(sent, got); diff != "" {
				t.Errorf("%T: %s", sent, diff)
			}
		}
	}
}
