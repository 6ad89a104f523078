package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator/placement"
	"github.com/moldau-broker/moldau/internal/retry"
)

// WhyNotStop returns what would stop working if some nodes went down now. It returns nothing if they may
// stop. If forGood is set, they must also have no replica and no vote. If wait is set, it asks again until
// they may stop, and returns the last answer when ctx ends.
func WhyNotStop(ctx context.Context, cl *client.Client, ids []int32, forGood, wait bool) (reasons []string, err error) {
	for {
		s, failure := Observe(ctx, cl)
		var h *client.Health
		if failure == nil {
			h, failure = cl.Health(ctx)
		}
		switch {
		case failure == nil && h.NoQuorum:
			reasons, err = []string{ErrNoQuorum.Error()}, nil
		case failure == nil:
			if reasons, err = s.whyNotStop(h, ids, forGood); len(reasons) == 0 {
				return nil, err
			}
		case errors.Is(failure, ErrNoQuorum):
			reasons, err = []string{failure.Error()}, nil
		case isFinal(failure):
			return nil, failure
		case reasons == nil:
			err = failure
		}
		if !wait || retry.Sleep(ctx, time.Second) != nil {
			return reasons, err
		}
	}
}

// whyNotStop does not count on the nodes that h knows to be unfit.
func (s *State) whyNotStop(h *client.Health, ids []int32, forGood bool) (reasons []string, _ error) {
	if err := s.checkNodesExist(ids...); err != nil && !forGood {
		return nil, err
	}
	noVote, noReplica := findUnfit(h, client.NodeStatus.WhyNoVote, ids), findUnfit(h, client.NodeStatus.WhyNoReplica, ids)
	isVoter := slices.ContainsFunc(ids, s.quorum.isVoter)
	switch {
	case isVoter && forGood:
		reasons = append(reasons, "the quorum would keep a voter that is gone; run `moldau cluster remove` first")
	case isVoter && !s.hasMajority(s.quorum.voters, slices.AppendSeq(slices.Clone(ids), maps.Keys(noVote))...):
		var because string
		for _, v := range s.quorum.voters {
			because = cmp.Or(because, noVote[v.id])
		}
		reasons = append(reasons, fmt.Sprintf("no majority of the %d voters would be left%s", len(s.quorum.voters), because))
	}
	for _, p := range s.Partitions {
		others := placement.Without(p.ISR, ids...)
		stops := len(others) < len(p.ISR)
		var because string
		for _, id := range others {
			because = cmp.Or(because, noReplica[id])
		}
		others = slices.DeleteFunc(others, func(id int32) bool { return !s.broker(id).Up || noReplica[id] != "" })
		switch needed := min(p.MinISR, len(p.Replicas)); {
		case forGood && (stops || len(placement.Without(p.Replicas, ids...)) < len(p.Replicas)):
			reasons = append(reasons, fmt.Sprintf("%s would lose a replica; run `moldau cluster drain` first", &p))
		case stops && len(others) == 0:
			reasons = append(reasons, fmt.Sprintf("%s would have no leader%s", &p, because))
		case stops && len(others) < needed:
			reasons = append(reasons, fmt.Sprintf("%s would have %d replicas in sync, and min.insync.replicas asks for %d%s", &p, len(others), needed, because))
		}
	}
	return reasons, nil
}

// findUnfit returns the end of a sentence for each node that stays, but is unfit.
func findUnfit(h *client.Health, why func(client.NodeStatus) string, stopping []int32) map[int32]string {
	unfit := map[int32]string{}
	for _, n := range h.Nodes {
		if reason := why(n); reason != "" && !slices.Contains(stopping, n.ID) {
			unfit[n.ID] = ", because " + reason
		}
	}
	return unfit
}
