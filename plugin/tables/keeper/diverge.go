package keeper

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

// Diverge stops the table with the given id, and records the offset at which each partition in forked has diverged from the table.
// It returns the error of ExplainDivergence if it has recorded a divergence, and nil if no partition has diverged.
//
// Retention soon deletes the records that show that offset, so Diverge must not wait. It therefore works even if the object store is
// down or the table has already stopped.
func (k *Keeper) Diverge(ctx context.Context, s *Source, id string, forked []checkedread.Leader) error {
	h, err := k.headInAnyPlace(ctx, id)
	var cursors []*cursor
	for i := 0; i < len(forked) && h != nil; i++ {
		c := newCursor(h, forked[i])
		f, fetchErr := k.reader(s, c.Leader).Fetch(ctx, c.To, checkedread.OneBatch)
		if err = cmp.Or(err, c.explain(fetchErr)); fetchErr == nil && f.Fork != nil && c.From != nil {
			c.fork, cursors = f.Fork, append(cursors, c)
		}
	}
	if len(cursors) > 0 {
		err = k.storeForks(ctx, s, id, cursors)
	}
	if errors.Is(err, plan.ErrDiverged) {
		return ExplainDivergence(s.Topic)
	}
	return ignoreRefusal(err)
}

// DivergeBeyond stops a table whose topic has lost partitions; see plan.Head.DivergeBeyond. count returns the number of
// partitions. It must ask the controller, because this broker may not know a new partition yet.
func (k *Keeper) DivergeBeyond(ctx context.Context, id string, count func() (int, error)) error {
	err := k.changeHead(ctx, id, func(h *plan.Head) (*plan.Head, error) {
		// Count after reading the table's state. Otherwise a partition that was added in between would seem to be lost.
		partitions, err := count()
		if err != nil {
			return nil, Blame(CauseJournal, err)
		}
		return h.DivergeBeyond(partitions)
	})
	return ignoreRefusal(err)
}

// ExplainDivergence returns the error for a table that has stopped because its topic has lost records that are already rows.
func ExplainDivergence(topic string) error {
	return blamef(CauseDiverged, "%w, after an unclean election, a power failure or corruption; see: moldau tables resume %s", plan.ErrDiverged, topic)
}

// storeForks finds the offsets at which the cursors' partitions have diverged from the table, and records them in the
// table's state. If that succeeds, it returns plan.ErrDiverged. hasDiverged must be true for at least one cursor.
func (k *Keeper) storeForks(ctx context.Context, s *Source, id string, cursors []*cursor) (trouble error) {
	var forks []plan.Fork
	for _, c := range cursors {
		if !c.hasDiverged() {
			continue
		}
		common, err := k.reader(s, c.Leader).FindCommon(ctx, *c.From, c.fork)
		trouble = cmp.Or(trouble, c.explain(err))
		if errors.Is(err, kerr.NotLeaderForPartition) || errors.Is(err, kerr.FencedLeaderEpoch) {
			// This broker no longer leads the partition, so leave the search to the new leader.
			continue
		}
		if err != nil {
			// The search has failed. Stop the table anyway, with offset 0 as a safe lower bound, and let a later call search again.
			common = c.From.Rewind(0)
			common.Denied = c.From
		}
		forks = append(forks, plan.Fork{Partition: c.Partition, LeaderEpoch: c.Epoch, From: *c.From, Common: common})
	}
	if len(forks) == 0 {
		return trouble
	}
	hadDiverged := false
	err := k.changeHead(ctx, id, func(h *plan.Head) (*plan.Head, error) {
		hadDiverged = h.Diverged != nil
		return h.Diverge(forks)
	})
	if trouble != nil && (err == nil || hadDiverged && errors.Is(err, plan.ErrTaken)) {
		// The table has stopped, but the offset at which it has diverged is still unknown.
		return blamef(CauseDiverged, "%v; where the two differ is not known yet: %v", ExplainDivergence(s.Topic), trouble)
	}
	if errors.Is(err, plan.ErrTaken) {
		return blamef(CauseLog, "this broker seems to be the leader of partition %d no more", forks[0].Partition)
	}
	return cmp.Or(err, plan.ErrDiverged)
}
