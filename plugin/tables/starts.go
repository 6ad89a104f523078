package tables

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/parallel"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

// hasTable reports whether heads has a table of the topic t that is not dropped.
func hasTable(heads plan.Heads, t *topic) bool {
	h := heads.Named(plan.NameOf(t.Topic))
	return h != nil && keeper.CheckOwner(h, &t.Source) == nil
}

// storeStarts finds and stores where the table of t begins, and returns plan.Starts.Ends. It returns nil only if the table exists. It
// waits for no job slot and needs no object store, because records may be deleted in the meantime.
//
// It fails if a partition's leader does not answer. Without that partition's start, the table could not tell a record that it has
// missed from one that was deleted before it was turned on.
func (s *service) storeStarts(ctx context.Context, f *feed, t *topic) (map[int32]position.End, error) {
	if s.journal.known() == nil {
		if _, err := s.journal.Read(ctx); err != nil {
			return nil, keeper.Blame(keeper.CauseJournal, err)
		}
	}
	if hasTable(s.journal.known(), t) || s.isDrill {
		f.starts = nil
		return nil, nil
	}
	for deadline := time.Now().Add(patience); ; {
		s.askForStarts(ctx, f, t)
		m := s.node.Metadata()
		starts, err := s.journal.addStarts(ctx, m, t, f.starts)
		if err != nil {
			return nil, keeper.Blame(keeper.CauseJournal, err)
		}
		if f.starts = nil; starts == nil {
			return nil, nil
		} else if len(starts.Unknown) == 0 {
			return starts.Ends, nil
		}
		now := s.readTopic(m, t.Topic)
		if now == nil || now.TopicID != t.TopicID || time.Now().After(deadline) || retry.Sleep(ctx, tick/5) != nil {
			silent := fmt.Errorf("the leader of partition %d does not say where the new table begins; run: moldau cluster", starts.Unknown[0])
			return nil, cmp.Or(t.leaderless, keeper.Blame(keeper.CauseLog, silent))
		}
		t = now
	}
}

// askForStarts adds the starts that are neither stored nor in f.starts to f.starts. It asks the leaders in parallel, because clients
// keep deleting records while one leader hangs.
func (s *service) askForStarts(ctx context.Context, f *feed, t *topic) {
	stored, byBroker := s.journal.knownStarts(t.TopicID.String()), map[int32][]checkedread.Leader{}
	for _, l := range slices.Concat(t.Leaders, t.Others) {
		if _, has := f.starts[l.Partition]; !has && (stored == nil || stored.IsUnknown(l.Partition)) {
			byBroker[l.Broker] = append(byBroker[l.Broker], l)
		}
	}
	if f.starts == nil {
		f.starts = map[int32]position.End{}
	}
	ask := func(leaders []checkedread.Leader) map[int32]position.End {
		return s.keeper.FindStarts(ctx, &t.Source, leaders)
	}
	for _, found := range parallel.Map(slices.Collect(maps.Values(byBroker)), len(byBroker), ask) {
		maps.Copy(f.starts, found)
	}
}
