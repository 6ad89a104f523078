package share

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Nobody tells a leader that an administrator has reset or deleted a group, and the open session of a former member keeps
// the old window in memory. The state epoch is no sure fence, because a group that is created again counts from the
// start. So the leader looks at the stored state when a member begins to fetch, and before it writes after a pause.

// stateTrustTime is the pause after which a write needs a check. A busy partition needs none, because one of its writes
// fails while the state is deleted.
const stateTrustTime = time.Second

var errStateReplaced = &coordinatorError{forClient: errNotLeader, message: "the stored state was reset, deleted or lost", stale: true}

// knownState is what a leader knows about the stored state from its last read or write.
type knownState struct {
	at         time.Duration
	start      int64
	hasBatches bool // A state that was just initialized has none.
}

// checkStoredState returns an error unless the stored state is the one that the window was loaded from.
func (p *sharePartition) checkStoredState(leaderEpoch int32) error {
	g, m := p.group, p.group.manager
	stored := m.cfg.Store.ReadStates(m.lifetime, &kmsg.ReadShareGroupStateRequest{GroupID: g.id, Topics: []kmsg.ReadShareGroupStateRequestTopic{{
		TopicID: p.id.TopicID, Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{Partition: p.id.Partition, LeaderEpoch: leaderEpoch}},
	}}}).Topics[0].Partitions[0]
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case p.evicted != nil:
		return p.evicted
	case stored.ErrorCode != 0:
		p.needsCheck = true
		return coordinatorErrorFromCode(stored.ErrorCode, stored.ErrorMessage)
	case stored.StateEpoch != p.stateEpoch, stored.StartOffset < p.known.start, stored.StartOffset > p.window.StartOffset(),
		p.known.hasBatches && len(stored.StateBatches) == 0:
		return errStateReplaced
	}
	p.known.at = m.now()
	return nil
}
