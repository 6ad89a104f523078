package control

import (
	"context"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// AskVoters returns the reports of the voters with the given ids, as far as they answer in time and have reports.
func (p *Prober) AskVoters(ctx context.Context, voters []metadata.VoterNode, ids []int32) nodestate.Reports {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	listener, reports := p.settings.Quorum.Listener, nodestate.Reports{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, v := range voters {
		i := slices.IndexFunc(v.Endpoints, func(e metadata.VoterEndpoint) bool { return e.Name == listener })
		if i < 0 || !slices.Contains(ids, v.ID) {
			continue
		}
		asking.Go(func() {
			c := peer.NewClient(p.peers, peer.Endpoint{Listener: listener, Host: v.Endpoints[i].Host, Port: int(v.Endpoints[i].Port)})
			defer c.Close()
			req := nodestate.NewRequest(nodestate.Request{})
			req.Version, req.EndpointType = 1, 2 // 2 means controller endpoints (KIP-919).
			resp, err := c.Do(ctx, req)
			if err != nil {
				return // The quorum's leader tells whether this voter is silent.
			}
			if troubles, ok := nodestate.Get(resp.(*kmsg.DescribeClusterResponse))[v.ID]; ok {
				mu.Lock()
				defer mu.Unlock()
				reports[v.ID] = troubles
			}
		})
	}
	asking.Wait()
	return reports
}
