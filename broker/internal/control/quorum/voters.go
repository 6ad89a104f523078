package quorum

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// addVoter serves AddRaftVoter (KIP-853).
func (n *Node) addVoter(ctx context.Context, req *kmsg.AddRaftVoterRequest) kmsg.Response {
	v := metadata.VoterNode{ID: req.VoterID, DirectoryID: req.VoterDirectoryID}
	for _, l := range req.Listeners {
		v.Endpoints = append(v.Endpoints, metadata.VoterEndpoint{Name: l.Name, Host: l.Host, Port: l.Port})
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(req.TimeoutMillis)*time.Millisecond)
	defer cancel()
	wait := req.Version == 0 || req.AckWhenCommitted // A node that adds itself needs the response before the commit: it fetches only afterwards.
	resp := req.ResponseKind().(*kmsg.AddRaftVoterResponse)
	resp.ErrorCode, resp.ErrorMessage = toErrorCodeAndMessage(n.changeVoters(ctx, req.ClusterID, wait, func() (*metadata.VotersRecord, error) {
		return n.state.BuildAddVoterRecord(time.Now(), v)
	}))
	return resp
}

// removeVoter serves RemoveRaftVoter (KIP-853).
func (n *Node) removeVoter(ctx context.Context, req *kmsg.RemoveRaftVoterRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.RemoveRaftVoterResponse)
	resp.ErrorCode, resp.ErrorMessage = toErrorCodeAndMessage(n.changeVoters(ctx, req.ClusterID, true, func() (*metadata.VotersRecord, error) {
		return n.state.BuildRemoveVoterRecord(kraft.ReplicaKey{ID: req.VoterID, DirectoryID: req.VoterDirectoryID})
	}))
	return resp
}

// updateVoter handles UpdateRaftVoter (KIP-853). It responds without waiting for the change to be
// committed. An Apache Kafka voter does not fetch until it has the response, so waiting could block
// the commit.
func (n *Node) updateVoter(ctx context.Context, req *kmsg.UpdateRaftVoterRequest) kmsg.Response {
	v := metadata.VoterNode{
		ID: req.VoterID, DirectoryID: req.VoterDirectoryID,
		MinKRaftVersion: req.KRaftVersionFeature.MinSupportedVersion, MaxKRaftVersion: req.KRaftVersionFeature.MaxSupportedVersion,
	}
	for _, l := range req.Listeners {
		v.Endpoints = append(v.Endpoints, metadata.VoterEndpoint{Name: l.Name, Host: l.Host, Port: l.Port})
	}
	resp := req.ResponseKind().(*kmsg.UpdateRaftVoterResponse)
	resp.ErrorCode, _ = toErrorCodeAndMessage(n.changeVoters(ctx, req.ClusterID, false, func() (*metadata.VotersRecord, error) {
		return n.state.BuildUpdateVoterRecord(req.CurrentLeaderEpoch, v)
	}))
	st := n.Status()
	resp.CurrentLeader = kmsg.UpdateRaftVoterResponseCurrentLeader{
		LeaderID: st.LeaderID, LeaderEpoch: st.Epoch, Host: st.Leader.Host, Port: int32(st.Leader.Port),
	}
	return resp
}

// changeVoters runs the decide callback on the event loop and appends the voter set that it returns
// to the log. If wait is true, changeVoters blocks until the record is committed or this node loses
// leadership.
func (n *Node) changeVoters(ctx context.Context, clusterID *string, wait bool, decide func() (*metadata.VotersRecord, error)) error {
	if clusterID != nil && *clusterID != n.opts.ClusterID {
		return kerr.InconsistentClusterID
	}
	var b kraft.BatchSummary
	var refusal error
	err := n.runOnEventLoop(ctx, func() {
		b = kraft.BatchSummary{Base: n.state.LogEndOffset(), Next: n.state.LogEndOffset() + 1, Epoch: n.state.Epoch()}
		if b.Voters, refusal = decide(); b.Voters != nil {
			n.leadership.votersEnd = b.Next
			refusal = n.appendAsLeader(buildControlBatch(time.Now().UnixMilli(), b.Base, b.Epoch, b.Voters), b.Voters)
		}
	})
	if err := cmp.Or(err, refusal); err != nil || !wait {
		return err
	}
	st, err := n.WaitForStatus(ctx, func(st Status) bool { return st.Committed >= b.Next || st.Leadership == nil })
	if err == nil && (st.Committed < b.Next || n.log.EpochForOffset(b.Base) != b.Epoch) {
		return kerr.NotLeaderForPartition
	}
	return err
}

// toErrorCodeAndMessage converts err to the error code and message of an AddRaftVoter or
// RemoveRaftVoter response.
func toErrorCodeAndMessage(err error) (int16, *string) {
	if err == nil {
		return 0, nil
	}
	known, ok := errors.AsType[*kerr.Error](err)
	if !ok {
		known = kerr.RequestTimedOut
	}
	return known.Code, new(err.Error())
}
