package group

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

// txnCommit sends a TxnOffsetCommit request of producer 7 for partition t/0 of group "g", and returns
// the error code of the first partition. If change is not nil, it modifies the request first.
func txnCommit(t *testing.T, m *coordtest.ShardSimulator, change func(*kmsg.TxnOffsetCommitRequest)) int16 {
	t.Helper()
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.Version, req.Group, req.ProducerID, req.ProducerEpoch, req.Generation = 5, "g", 7, 1, -1
	rp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	rp.Offset = 10
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{rp}}}
	if change != nil {
		change(req)
	}
	r, ok := m.SubmitAndGetReply(ClientRequest{Body: req, Guard: 99})
	if !ok || r.Err != nil {
		t.Fatalf("answered %v: %v", ok, r.Err)
	}
	return r.Body.(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
}

// fetchTestOffset fetches the committed offset of partition t/0 in group "g" twice: with RequireStable and
// without it.
func fetchTestOffset(t *testing.T, m *coordtest.ShardSimulator) (stable, any string) {
	t.Helper()
	var out []string
	for _, requireStable := range []bool{true, false} {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Version, req.RequireStable = 8, requireStable
		req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "g", Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}}}}
		r, _ := m.SubmitAndGetReply(ClientRequest{Body: req})
		p := r.Body.(*kmsg.OffsetFetchResponse).Groups[0].Topics[0].Partitions[0]
		out = append(out, strings.TrimSpace(fmt.Sprintf("%d %s", p.Offset, errorName(p.ErrorCode))))
	}
	return out[0], out[1]
}

// TestTxnCommit checks that an offset in a transaction becomes visible only when the commit marker of
// its producer arrives, both with and without failovers.
func TestTxnCommit(t *testing.T) {
	for _, commit := range []bool{true, false} {
		for _, failover := range []bool{true, false} {
			t.Run(fmt.Sprintf("commit=%v failover=%v", commit, failover), func(t *testing.T) {
				m := coordtest.NewShardSimulator(newScriptRunner().NewShard, 1)
				if code := txnCommit(t, m, nil); code != 0 {
					t.Fatalf("code %d", code)
				}
				if failover {
					m.Failover()
				}
				if stable, any := fetchTestOffset(t, m); stable != "-1 UNSTABLE_OFFSET_COMMIT" || any != "-1" {
					t.Errorf("open: stable %q, any %q", stable, any)
				}
				m.SubmitInput(coordinator.TxnMarker{ProducerID: 8, Epoch: 1, Commit: !commit}) // Another producer.
				m.SubmitInput(coordinator.TxnMarker{ProducerID: 7, Epoch: 2, Commit: commit})
				if failover {
					m.Failover()
				}
				want := "-1"
				if commit {
					want = "10"
				}
				if stable, any := fetchTestOffset(t, m); stable != want || any != want {
					t.Errorf("ended: stable %q, any %q, want %q", stable, any, want)
				}
			})
		}
	}
}

func TestTxnCommitIsRefused(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*kmsg.TxnOffsetCommitRequest)
		want   *kerr.Error
	}{
		"no group, but a generation": {func(r *kmsg.TxnOffsetCommitRequest) { r.Group, r.Generation = "none", 3 }, kerr.IllegalGeneration},
		"metadata too long": {func(r *kmsg.TxnOffsetCommitRequest) {
			r.Topics[0].Partitions[0].Metadata = kmsg.StringPtr(strings.Repeat("m", 11))
		}, kerr.OffsetMetadataTooLarge},
		"a member that is none":    {func(r *kmsg.TxnOffsetCommitRequest) { r.MemberID, r.Generation = "nobody", 1 }, kerr.UnknownMemberID},
		"an instance that is none": {func(r *kmsg.TxnOffsetCommitRequest) { r.InstanceID = kmsg.StringPtr("i") }, kerr.UnknownMemberID},
		"another generation":       {func(r *kmsg.TxnOffsetCommitRequest) { r.MemberID, r.Generation = "member", 9 }, kerr.IllegalGeneration},
		"the member":               {func(r *kmsg.TxnOffsetCommitRequest) { r.MemberID, r.Generation = "member", 1 }, nil},
		"nobody in particular":     {nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			m := coordtest.NewShardSimulator(newScriptRunner().NewShard, 1)
			member := joinAsOnlyMember(m)
			code := txnCommit(t, m, func(r *kmsg.TxnOffsetCommitRequest) {
				if tc.change != nil {
					tc.change(r)
				}
				if r.MemberID == "member" {
					r.MemberID = member
				}
			})
			if want := tc.want; want == nil && code != 0 || want != nil && code != want.Code {
				t.Errorf("code %d, want %v", code, want)
			}
			if stable, _ := fetchTestOffset(t, m); (code == 0) != strings.Contains(stable, "UNSTABLE") {
				t.Errorf("code %d, and the offset is %q", code, stable)
			}
		})
	}
}

// joinAsOnlyMember creates the group "g" with one member, in generation 1, and returns the member id.
func joinAsOnlyMember(m *coordtest.ShardSimulator) (member string) {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.ProtocolType = 3, "g", "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 10_000, 60_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: encodeSubscription("t")}}
	ticket := m.SubmitInput(ClientRequest{ClientID: "c", Body: req})
	m.AdvanceClock(DefaultConfig().InitialRebalanceDelay)
	return m.Replies[ticket].Body.(*kmsg.JoinGroupResponse).MemberID
}

// TestTxnCommitRefusedByLog checks that the shard passes the error on to its caller if the log
// rejects a transactional commit, for example because the producer is fenced.
func TestTxnCommitRefusedByLog(t *testing.T) {
	m := coordtest.NewShardSimulator(newScriptRunner().NewShard, 1)
	fenced := errors.New("producer was fenced")
	m.Log.FailNextAppend(&coordinator.AppendRejectedError{Err: fenced})
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.Group, req.Generation = "g", -1
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)}}
	if r, _ := m.SubmitAndGetReply(ClientRequest{Body: req}); !errors.Is(r.Err, fenced) {
		t.Errorf("answered %v, %v", r.Body, r.Err)
	}
}

// TestTxnCommitOfTooMuchMetadata checks that an offset that is rejected for too much metadata does
// not stay pending, and that the other offsets of the request are committed (KAFKA-16371).
func TestTxnCommitOfTooMuchMetadata(t *testing.T) {
	cfg := DefaultConfig()
	b := newTestShard(t, &cfg)
	bad := txnCommit(t, b.ShardSimulator, func(r *kmsg.TxnOffsetCommitRequest) {
		good := r.Topics[0].Partitions[0]
		good.Partition = 1
		r.Topics[0].Partitions[0].Metadata = new(strings.Repeat("m", 10_000))
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, good)
	})
	if bad != kerr.OffsetMetadataTooLarge.Code {
		t.Errorf("code %d", bad)
	}
	b.expectReply("fetch g t/0 t/1 stable:=yes", `offsets t/0=-1 epoch=-1 "" t/1=-1 epoch=-1 ""UNSTABLE_OFFSET_COMMIT`)
	b.SubmitInput(coordinator.TxnMarker{ProducerID: 7, Epoch: 1, Commit: true})
	b.expectReply("fetch g t/0 t/1 stable:=yes", `offsets t/0=-1 epoch=-1 "" t/1=10 epoch=-1 ""`)
}

// TestTxnCommitUnwritten checks a transactional commit whose only offset is rejected. Without a
// generation, the request still creates the group. With a generation, it does not.
func TestTxnCommitUnwritten(t *testing.T) {
	for _, generation := range []int32{-1, 1} {
		m := coordtest.NewShardSimulator(newScriptRunner().NewShard, 1)
		txnCommit(t, m, func(req *kmsg.TxnOffsetCommitRequest) {
			req.Generation = generation
			req.Topics[0].Partitions[0].Metadata = new("more than ten")
		})
		req := kmsg.NewPtrDeleteGroupsRequest()
		req.Groups = []string{"g"}
		r, _ := m.SubmitAndGetReply(ClientRequest{Body: req})
		want := int16(0)
		if generation >= 0 {
			want = kerr.GroupIDNotFound.Code
		}
		if code := r.Body.(*kmsg.DeleteGroupsResponse).Groups[0].ErrorCode; code != want {
			t.Errorf("generation %d: delete says %s, want %s", generation, errorName(code), errorName(want))
		}
	}
}
