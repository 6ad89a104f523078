package broker

import (
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
)

// quorumPatience is how long a node waits for its controllers before it logs a warning, and between warnings.
const quorumPatience = 5 * time.Second

// keepWarningNoQuorum calls warnNoQuorum regularly until stop is called.
func (r *runningNode) keepWarningNoQuorum() (stop func()) {
	done := make(chan struct{})
	r.quorum.Go(func() {
		for {
			select {
			case <-time.After(quorumPatience):
				r.warnNoQuorum()
			case <-done:
				return
			}
		}
	})
	return func() { close(done) }
}

// warnNoQuorum logs why startup is still waiting for the controller quorum.
func (r *runningNode) warnNoQuorum() {
	st, others := r.control.node.Status(), slog.Any("controllers", r.settings.otherControllerEndpoints())
	switch {
	case r.settings.isSingleNode(): // A single node is just replaying a long log.
	case st.CatchingUp && (st.Epoch > 0 || r.findings.LostRecords):
		r.log.Warn("this controller started with a missing or shortened metadata log and cannot vote until it has copied the log: start the other controllers. "+
			"If a majority is lost for good, stop this node and copy the directory of the metadata log from the most recent controller",
			others, slog.String("metadata_log", r.control.metadataLog.Dir()))
	default:
		r.log.Warn("no leader of the metadata quorum was reached yet: a majority of the controllers must run and reach each other", others)
	}
}

// checkNoDuplicateVoterRunning returns an error if a controller already answers at this node's address
// in controller.quorum.voters. In that case two nodes have the same node.id.
func (r *runningNode) checkNoDuplicateVoterRunning(ctx context.Context) error {
	s := r.settings
	for _, v := range s.quorum.Voters {
		if v.ID != s.nodeID || s.isSingleNode() {
			continue
		}
		at := peer.Endpoint{Listener: s.controllerListener(), Host: v.Host, Port: v.Port}
		if _, taken := r.fetchControllerIdentity(ctx, at); taken {
			return &SettingError{"node.id", s.values("node.id"), "the controller with this id already runs at " + at.Address() + "; give each node an id of its own"}
		}
	}
	return nil
}

// anyOtherControllerHasMetadata reports whether another controller answers and has metadata records.
func (r *runningNode) anyOtherControllerHasMetadata(ctx context.Context) bool {
	_, answers := r.fetchControllerIdentities(ctx)
	for _, a := range answers {
		if a.HasLog {
			return true
		}
	}
	return false
}

// checkVotersMatchQuorum checks this controller against the voters of the quorum. In a static quorum,
// it returns an error if the leader has a different voter list. In a dynamic quorum, it logs an error
// if the voter set lists this node with another directory id. It must be called after the first
// metadata image is available.
func (r *runningNode) checkVotersMatchQuorum(ctx context.Context) error {
	st := r.control.node.Status()
	if !r.settings.roles.Controller {
		return nil
	}
	if st.KRaftVersion == 0 {
		return r.checkStaticVoters(ctx)
	}
	if static := r.settings.quorum.Voters; len(static) > len(st.Voters) {
		r.log.Warn("controller.quorum.voters has no effect, because the metadata log names the voters: "+
			"set controller.quorum.bootstrap.servers instead, and add the others with kafka-metadata-quorum add-controller",
			slog.Any("voters", r.control.voterIDs()))
	}
	for _, v := range st.Voters {
		if v.ID == r.meta.NodeID && v.DirectoryID != r.meta.DirectoryID {
			r.log.Error("this controller has a new disk and does not vote: run kafka-metadata-quorum remove-controller "+
				"with the old directory id, then add-controller",
				slog.Int("node_id", int(v.ID)), slog.String("old_directory_id", base64.RawURLEncoding.EncodeToString(v.DirectoryID[:])))
		}
	}
	return nil
}

// checkStaticVoters returns an error if the leader is configured with different voters than
// this node. Different voter lists can form two majorities, which would elect two leaders.
func (r *runningNode) checkStaticVoters(ctx context.Context) error {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	backoff := peer.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}
	for !r.control.isActiveController() {
		try, cancel := context.WithTimeout(ctx, r.settings.values.DurationFromMillis("controller.quorum.request.timeout.ms"))
		resp, err := r.control.remote.DoWithoutRetry(try, req)
		cancel()
		if err == nil {
			if leader, theirs := leaderAndVotersFromResponse(resp.(*kmsg.DescribeQuorumResponse)); slices.Equal(theirs, r.control.voterIDs()) {
				return nil
			} else if theirs != nil {
				return &SettingError{
					"controller.quorum.voters", r.settings.values("controller.quorum.voters"),
					fmt.Sprintf("the active controller %d has the voters %v; give all controllers the same list", leader, theirs),
				}
			}
		}
		select {
		case <-time.After(backoff.Next()):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// leaderAndVotersFromResponse returns the leader and the sorted voter ids. The ids are nil if the
// response has an error.
func leaderAndVotersFromResponse(resp *kmsg.DescribeQuorumResponse) (leader int32, ids []int32) {
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		return -1, nil
	}
	p := resp.Topics[0].Partitions[0]
	for _, v := range p.CurrentVoters {
		ids = append(ids, v.ReplicaID)
	}
	slices.Sort(ids)
	return p.LeaderID, ids
}
