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
func (p *Prober) AskVoters(ctx context.Context, voters []metadata.VoterNode, ids []int32) nodestate.Answer {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	reports := nodestate.NewAnswer()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, v := range voters {
		at, ok := VoterEndpoint(v, p.settings.Quorum.Listener)
		if !ok || !slices.Contains(ids, v.ID) {
			continue
		}
		asking.Go(func() {
			c := peer.NewClient(p.peers, at)
			defer c.Close()
			req := nodestate.NewRequest(nodestate.Request{})
			req.Version, req.EndpointType = 1, 2 // 2 means controller endpoints (KIP-919).
			resp, err := c.Do(ctx, req)
			if err != nil {
				return // The quorum's leader tells whether this voter is silent.
			}
			answer := nodestate.GetAnswer(resp.(*kmsg.DescribeClusterResponse))
			if _, ok := answer.Reports[v.ID]; ok {
				mu.Lock()
				defer mu.Unlock()
				reports.Add(answer)
			}
		})
	}
	asking.Wait()
	return reports
}

// VoterEndpoint returns the address of one listener of a voter, or false if the voter has no such listener.
func VoterEndpoint(v metadata.VoterNode, listener string) (peer.Endpoint, bool) {
	for _, e := range v.Endpoints {
		if e.Name == listener {
			return peer.Endpoint{Listener: listener, Host: e.Host, Port: int(e.Port)}, true
		}
	}
	return peer.Endpoint{}, false
}
