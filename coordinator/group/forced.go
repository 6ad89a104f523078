package group

import "github.com/moldau-broker/moldau/coordinator"

// ForcedRebalance is the input with which a test makes all members of a classic group join again. The coordinator
// replies with nil. It ignores a group that is already rebalancing.
type ForcedRebalance struct{ Group string }

func (s *Shard) forceRebalance(t coordinator.RequestID, in ForcedRebalance) {
	if g := s.groups[in.Group]; g != nil && g.isClassic() && g.state == stable {
		s.markChanged(g.id)
		s.rebalanceAfterChange(g, nil, "a test forced it")
	}
	s.queueReply(t, nil)
}
