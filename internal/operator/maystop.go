package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator/placement"
)

// WhyNotStop returns what would stop working if some nodes went down now. It returns nothing if they may
// stop. If forGood is set, they must also have no replica and no vote. If wait is set, it asks again until
// they may stop, and returns the last answer when ctx ends.
func WhyNotStop(ctx context.Context, cl *client.Client, ids []int32, forGood, wait bool) (reasons []string, err error) {
	for {
		switch s, failure := Observe(ctx, cl); {
		case failure == nil:
			if reasons, err = s.whyNotStop(ids, forGood); len(reasons) == 0 {
				return nil, err
			}
		case errors.Is(failure, ErrNoQuorum):
			reasons, err = []string{failure.Error()}, nil
		case isFinal(failure):
			return nil, failure
		case reasons == nil:
			err = failure
		}
		if !wait || sleep(ctx, time.Second) != nil {
			return reasons, err
		}
	}
}

func (s *State) whyNotStop(ids []int32, forGood bool) (reasons []string, _ error) {
	if err := s.checkNodesExist(ids...); err != nil && !forGood {
		return nil, err
	}
	isVoter := slices.ContainsFunc(ids, s.quorum.isVoter)
	switch {
	case isVoter && forGood:
		reasons = append(reasons, "the quorum would keep a voter that is gone; run `moldau cluster remove` first")
	case isVoter && !s.hasMajority(s.quorum.voters, ids...):
		reasons = append(reasons, fmt.Sprintf("no majority of the %d voters would be left", len(s.quorum.voters)))
	}
	for _, p := range s.Partitions {
		others := placement.Without(p.ISR, ids...)
		stops := len(others) < len(p.ISR)
		others = slices.DeleteFunc(others, func(id int32) bool { return !s.broker(id).Up })
		switch needed := min(p.MinISR, len(p.Replicas)); {
		case forGood && (stops || len(placement.Without(p.Replicas, ids...)) < len(p.Replicas)):
			reasons = append(reasons, fmt.Sprintf("%s would lose a replica; run `moldau cluster drain` first", &p))
		case stops && len(others) == 0:
			reasons = append(reasons, fmt.Sprintf("%s would have no leader", &p))
		case stops && len(others) < needed:
			reasons = append(reasons, fmt.Sprintf("%s would have %d replicas in sync, and min.insync.replicas asks for %d", &p, len(others), needed))
		}
	}
	return reasons, nil
}
