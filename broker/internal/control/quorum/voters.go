package quorum

import (
	"cmp"
	"context"
	"errors"
	"strings"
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
	resp.ErrorCode, resp.ErrorMessage = toErrorCodeAndMessage(n.changeVoters(ctx, req.ClusterID, wait, func() ([]metadata.ControlRecord, error) {
		return asControlRecords(n.state.BuildAddVoterRecord(time.Now(), v))
	}))
	return resp
}

// removeVoter serves RemoveRaftVoter (KIP-853).
func (n *Node) removeVoter(ctx context.Context, req *kmsg.RemoveRaftVoterRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.RemoveRaftVoterResponse)
	resp.ErrorCode, resp.ErrorMessage = toErrorCodeAndMessage(n.changeVoters(ctx, req.ClusterID, true, func() ([]metadata.ControlRecord, error) {
		return asControlRecords(n.state.BuildRemoveVoterRecord(time.Now(), kraft.ReplicaKey{ID: req.VoterID, DirectoryID: req.VoterDirectoryID}))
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
	resp.ErrorCode, _ = toErrorCodeAndMessage(n.changeVoters(ctx, req.ClusterID, false, func() ([]metadata.ControlRecord, error) {
		return asControlRecords(n.state.UpdateVoter(req.CurrentLeaderEpoch, v))
	}))
	st := n.Status()
	resp.CurrentLeader = kmsg.UpdateRaftVoterResponseCurrentLeader{
		LeaderID: st.LeaderID, LeaderEpoch: st.Epoch, Host: st.Leader.Host, Port: int32(st.Leader.Port),
	}
	return resp
}

// RaiseKRaftVersion raises kraft.version to 1 and waits for the commit. With validateOnly, it only returns the
// error that the change would get. See kraft.StateMachine.BuildUpgradeRecords for the errors.
func (n *Node) RaiseKRaftVersion(ctx context.Context, validateOnly bool) error {
	return n.changeVoters(ctx, nil, !validateOnly, func() ([]metadata.ControlRecord, error) {
		records, err := n.state.BuildUpgradeRecords()
		if validateOnly {
			return nil, err
		}
		return records, err
	})
}

func asControlRecords(voters *metadata.VotersRecord, err error) ([]metadata.ControlRecord, error) {
	if voters == nil {
		return nil, err
	}
	return []metadata.ControlRecord{voters}, err
}

// changeVoters runs the decide callback on the event loop and appends the records that it returns
// to the log. If wait is true, changeVoters blocks until the whole log is committed or this node loses
// leadership.
func (n *Node) changeVoters(ctx context.Context, clusterID *string, wait bool, decide func() ([]metadata.ControlRecord, error)) error {
	if clusterID != nil && *clusterID != n.opts.ClusterID {
		return kerr.InconsistentClusterID
	}
	var end int64
	var epoch int32
	var refusal error
	err := n.runOnEventLoop(ctx, func() {
		var records []metadata.ControlRecord
		records, refusal = decide()
		base := n.state.LogEndOffset()
		end, epoch = base+int64(len(records)), n.state.Epoch()
		if len(records) > 0 {
			n.leadership.votersEnd = end
			refusal = n.appendAsLeader(buildControlBatch(time.Now().UnixMilli(), base, epoch, records...))
		}
	})
	if err := cmp.Or(err, refusal); err != nil || !wait {
		return err
	}
	st, err := n.WaitForStatus(ctx, func(st Status) bool { return st.Committed >= end || st.Role != kraft.Leader || st.Epoch != epoch })
	if err == nil && (st.Committed < end || n.log.EpochForOffset(end-1) != epoch) {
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
	return known.Code, new(strings.TrimSuffix(err.Error(), ": "+known.Error())) // The client knows the code.
}
