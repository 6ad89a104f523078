package control

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

var (
	_ api.Metadata   = (*Plane)(nil)
	_ api.Quorum     = (*Plane)(nil)
	_ api.Controller = (*Controller)(nil)
)

// Image returns the newest metadata image, or nil if this node has not read the metadata yet.
func (p *Plane) Image() *controller.Image { return p.images.Newest() }

// HandleRequest serves a request of another member of the quorum, or one that changes the voters.
func (p *Plane) HandleRequest(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return p.Quorum.HandleRequest(ctx, req)
}

// RaiseKRaftVersion implements api.Quorum.
func (p *Plane) RaiseKRaftVersion(ctx context.Context, validateOnly bool) error {
	return p.Quorum.RaiseKRaftVersion(ctx, validateOnly)
}

// Features returns the supported and finalized feature levels for an ApiVersions
// response.
func (p *Plane) Features() api.Features {
	f := api.Features{Epoch: -1, Supported: advertisedFeatureRanges()}
	if im := p.images.Newest(); im != nil { // Nil if another controller asks before metadata is loaded.
		f.Epoch, f.Finalized = im.Offset-1, im.FeatureLevels()
		f.Finalized[metadata.FeatureKRaftVersion] = p.Quorum.Status().KRaftVersion
	}
	return f
}

// advertisedFeatureRanges returns the supported levels of each feature. Callers must not change the map.
var advertisedFeatureRanges = sync.OnceValue(func() map[string]api.FeatureLevelRange {
	ranges := map[string]api.FeatureLevelRange{}
	for name, levels := range controller.SupportedFeatures() {
		ranges[name] = api.FeatureLevelRange{Min: levels.Min, Max: levels.Max}
	}
	return ranges
})

// Describe returns the quorum's state for DescribeQuorum.
func (p *Plane) Describe(ctx context.Context) (api.QuorumState, error) {
	st, voters, observers, err := p.Quorum.DescribeQuorum(ctx)
	if err != nil {
		return api.QuorumState{}, err
	}
	q := api.QuorumState{LeaderID: st.LeaderID, Epoch: st.Epoch, HighWatermark: st.Committed}
	for i, r := range voters {
		v := toQuorumReplica(r)
		for _, ep := range st.Voters[i].Endpoints {
			v.Endpoints = append(v.Endpoints, api.QuorumEndpoint{Name: ep.Name, Host: ep.Host, Port: ep.Port})
		}
		q.Voters = append(q.Voters, v)
	}
	for _, r := range observers {
		q.Observers = append(q.Observers, toQuorumReplica(r))
	}
	return q, nil
}

func toQuorumReplica(p kraft.ReplicaProgress) api.QuorumReplica {
	return api.QuorumReplica{
		ID: p.Replica.ID, DirectoryID: p.Replica.DirectoryID, LogEndOffset: p.End, FetchedAt: p.FetchedAt, CaughtUpAt: p.CaughtUpAt,
	}
}
