package control

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// quorumPatience is how long a node waits for its controllers before it logs a warning, and between warnings.
const quorumPatience = 5 * time.Second

// keepWarningNoQuorum calls warnNoQuorum regularly until stop is called.
func (p *Plane) keepWarningNoQuorum() (stop func()) {
	done := make(chan struct{})
	p.loops.Go(func() {
		for {
			select {
			case <-time.After(quorumPatience):
				p.warnNoQuorum()
			case <-done:
				return
			}
		}
	})
	return func() { close(done) }
}

// warnNoQuorum logs why startup is still waiting for the controller quorum.
func (p *Plane) warnNoQuorum() {
	st, others := p.Quorum.Status(), slog.Any("controllers", p.settings.OtherControllers())
	switch {
	case p.settings.IsSingleNode(): // A single node is just replaying a long log.
	case st.CatchingUp && (st.Epoch > 0 || p.dir.Findings.LostRecords):
		p.log.Warn("this controller started with a missing or truncated metadata log and cannot vote until it has copied "+
			"the log, except for a controller that has all of its lost records: start the other controllers. If a "+
			"majority is permanently lost, stop this node and copy the directory of the metadata log from the most "+
			"recent controller",
			others, slog.String("metadata_log", p.metadataLog.Dir()))
	case st.End == 0 && p.settings.Roles.Controller:
		p.log.Warn("no leader of the metadata quorum has been reached yet, and this controller has no metadata. A new cluster needs all of "+
			"its controllers for the first startup, because a missing one may have the data of an existing cluster", others)
	case p.hasMoved(st):
		addresses := map[int32][]metadata.VoterEndpoint{}
		for _, v := range st.Voters {
			addresses[v.ID] = v.Endpoints
		}
		p.log.Warn("no leader of the metadata quorum was reached yet, and the metadata log has another address for this controller: "+
			"voters ask each other for votes only at the addresses in the log. Make a majority reachable there, and change one address at a time",
			slog.Any("voters_in_log", addresses))
	default:
		p.log.Warn("no leader of the metadata quorum has been reached yet: a majority of the controllers must be running and able to reach each other", others)
	}
}

// hasMoved reports whether the voter set has other addresses for this node than its settings.
func (p *Plane) hasMoved(st quorum.Status) bool {
	own := p.settings.KRaft(p.dir.Meta.DirectoryID).VoterEntry()
	return st.KRaftVersion > 0 && slices.ContainsFunc(st.Voters, func(v metadata.VoterNode) bool {
		return v.ID == own.ID && !slices.Equal(v.Endpoints, own.Endpoints)
	})
}

// checkVotersMatchQuorum checks this controller against the voters of the quorum. In a static quorum,
// it returns an error if the leader has a different voter list. In a dynamic quorum, it logs an error
// if the voter set lists this node with another directory id. It must be called after the first
// metadata image is available.
func (p *Plane) checkVotersMatchQuorum(ctx context.Context) error {
	st := p.Quorum.Status()
	if !p.settings.Roles.Controller {
		return nil
	}
	if st.KRaftVersion == 0 && len(st.Voters) == 0 {
		p.log.Warn("this controller cannot become a voter yet, because the cluster has the fixed voters of controller.quorum.voters: " +
			"run kafka-features upgrade --feature kraft.version=1")
		return nil
	}
	if st.KRaftVersion == 0 {
		return p.checkStaticVoters(ctx)
	}
	if static := p.settings.Quorum.Voters; len(static) > len(st.Voters) {
		p.log.Warn("controller.quorum.voters has no effect, because the metadata log names the voters: "+
			"set controller.quorum.bootstrap.servers instead, and add the others with kafka-metadata-quorum add-controller",
			slog.Any("voters", p.VoterIDs()))
	} else if len(static) > 1 {
		p.log.Warn("controller.quorum.voters has no effect, because the metadata log names the voters: set controller.quorum.bootstrap.servers instead",
			slog.Any("voters", p.VoterIDs()))
	}
	for _, v := range st.Voters {
		if v.ID == p.dir.Meta.NodeID && v.DirectoryID != p.dir.Meta.DirectoryID && !p.settings.Quorum.AutoJoin {
			p.log.Error("this controller has a new disk and does not vote: run moldau cluster replace, or kafka-metadata-quorum remove-controller "+
				"with the old directory id, then add-controller",
				slog.Int("node_id", int(v.ID)), slog.String("old_directory_id", v.DirectoryID.String()), runbook.NodeLostData.Attr())
		}
	}
	return nil
}

// checkStaticVoters returns an error if the leader is configured with different voters than
// this node. Different voter lists can form two majorities, which would elect two leaders.
func (p *Plane) checkStaticVoters(ctx context.Context) error {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	backoff := peer.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}
	for !p.Controller.IsActive() {
		try, cancel := context.WithTimeout(ctx, p.settings.Metadata.RequestTimeout)
		resp, err := p.Controller.remote.DoWithoutRetry(try, req)
		cancel()
		if err == nil {
			// If the leader's voters are not static, this node has only not read the rise of kraft.version yet.
			if leader, theirs, dynamic := leaderAndVotersFromResponse(resp.(*kmsg.DescribeQuorumResponse)); dynamic || slices.Equal(theirs, p.VoterIDs()) {
				return nil
			} else if theirs != nil {
				return &settings.Error{
					Name: "controller.quorum.voters", Value: p.settings.Static["controller.quorum.voters"],
					Mend: fmt.Sprintf("the active controller %d has the voters %v; give all controllers the same list", leader, theirs),
				}
			}
		}
		if err := retry.Sleep(ctx, backoff.Next()); err != nil {
			return err
		}
	}
	return nil
}

// leaderAndVotersFromResponse returns the leader and the sorted voter ids. The ids are nil if the
// response has an error. dynamic is true if the voters have directory ids, as with kraft.version 1.
func leaderAndVotersFromResponse(resp *kmsg.DescribeQuorumResponse) (leader int32, ids []int32, dynamic bool) {
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		return -1, nil, false
	}
	p := resp.Topics[0].Partitions[0]
	for _, v := range p.CurrentVoters {
		ids, dynamic = append(ids, v.ReplicaID), v.ReplicaDirectoryID != (kafkaid.ID{})
	}
	slices.Sort(ids)
	return p.LeaderID, ids, dynamic
}

// secondClusterInterval is how often the only voter asks the other controllers for their cluster.
const secondClusterInterval = 5 * time.Second

// isOnlyVoterAmongOthers reports whether this node is the only voter, although its settings name other controllers.
func (p *Plane) isOnlyVoterAmongOthers() bool {
	return !p.settings.IsSingleNode() && slices.Equal(p.VoterIDs(), []int32{p.dir.Meta.NodeID})
}

// watchForSecondCluster stops the node if a second cluster appears after the start. It returns
// when the quorum has another voter, or when ctx is done.
func (p *Plane) watchForSecondCluster(ctx context.Context) {
	for p.isOnlyVoterAmongOthers() {
		if retry.Sleep(ctx, secondClusterInterval) != nil {
			return
		}
		// Look at the voters again, because a voter that was added in the meantime may lead by now.
		if err := p.prober.CheckNoSecondCluster(ctx, p.dir.Meta.ClusterID); err != nil && p.isOnlyVoterAmongOthers() {
			p.fail(err)
			return
		}
	}
}
