package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/plugin/internal/journal"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// journalTimeout limits a read or write of the topic __moldau_tables. It is long enough for the election of a new leader.
const journalTimeout = 20 * time.Second

// journalState is the content of the topic __moldau_tables. A record's key is a table's id, and its value is that table's state (plan.Head).
// A table that is not created yet has a record with its plan.Starts instead.
type journalState struct {
	heads  plan.Heads
	starts map[string]*plan.Starts // By topic id.
	// err is set while the state of some table cannot be decoded. That table's name and topic are unknown, so no table may change.
	err error
}

// headJournal implements keeper.Journal. It stores the state of each table in the topic __moldau_tables.
type headJournal struct {
	follower *journal.Follower[journalState]
	writer   *journal.Writer[journalState]
}

func newHeadJournal(life context.Context, node host.Node) *headJournal {
	topic := &journal.Topic{Name: config.TablesTopic, Cluster: journal.ClusterOf(node)}
	f := journal.NewFollower[journalState](life, topic, &replayer{log: node.Logger, heads: plan.Heads{}, starts: map[string]*plan.Starts{}, unreadable: map[string]error{}})
	return &headJournal{f, journal.NewWriter(f, journal.WriterOptions{})}
}

// known returns this broker's cached state of each table, and sends no request. The result may be outdated, and is nil before the first read.
func (j *headJournal) known() plan.Heads {
	if v := j.follower.Newest(); v != nil {
		return v.State.heads
	}
	return nil
}

func (j *headJournal) Read(ctx context.Context) (plan.Heads, error) {
	ctx, cancel := context.WithTimeout(ctx, journalTimeout)
	defer cancel()
	var v *journal.View[journalState]
	err := journal.UntilAnswer(ctx, func() (err error) {
		v, err = j.follower.CatchUp(ctx)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("reading the topic %s: %w", config.TablesTopic, err)
	}
	return v.State.heads, v.State.err
}

func (j *headJournal) Write(ctx context.Context, id string, next *plan.Head, check func(plan.Heads) error) error {
	ctx, cancel := context.WithTimeout(ctx, journalTimeout)
	defer cancel()
	r := journal.Record{Key: []byte(id)}
	if next != nil {
		r.Value = next.Encode()
	}
	err := j.writer.Write(ctx, func(v *journal.View[journalState]) ([]journal.Record, error) {
		if v.State.err != nil {
			return nil, v.State.err
		}
		records := []journal.Record{r}
		if next != nil && next.Dropped == nil && v.State.starts[next.TopicID] != nil { // The table has its starts now.
			records = append(records, journal.Record{Key: []byte(plan.StartsKeyPrefix + next.TopicID)})
		}
		return records, check(v.State.heads)
	})
	if err != nil {
		return fmt.Errorf("writing the topic %s: %w", config.TablesTopic, err)
	}
	return nil
}

// knownStarts returns this broker's cached starts for the table of a topic, or nil.
func (j *headJournal) knownStarts(topicID string) *plan.Starts {
	if v := j.follower.Newest(); v != nil {
		return v.State.starts[topicID]
	}
	return nil
}

// addStarts adds the answers of t's leaders to the stored starts of its table, and returns the result. It returns nil if the
// table exists. It also removes the starts of the topics that m shows to be deleted.
func (j *headJournal) addStarts(ctx context.Context, m host.Metadata, t *topic, answers map[int32]position.End) (starts *plan.Starts, _ error) {
	if _, err := j.Read(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, journalTimeout)
	defer cancel()
	id := plan.Identity{Name: plan.NameOf(t.Topic), TopicID: t.TopicID.String()}
	err := j.writer.Write(ctx, func(v *journal.View[journalState]) ([]journal.Record, error) {
		// If this broker's metadata is older than a drop of the table, the table is not turned on.
		if starts = nil; hasTable(v.State.heads, t) || errors.Is(v.State.heads.CheckCreate(id, t.MetadataOffset), plan.ErrDropped) {
			return nil, nil
		}
		stored := v.State.starts[id.TopicID]
		starts = cmp.Or(stored, plan.NewStarts(t.Topic, t.partitions, t.MetadataOffset)).With(answers)
		if stored != nil && len(stored.Unknown) == len(starts.Unknown) {
			return nil, nil
		}
		records := []journal.Record{{Key: []byte(plan.StartsKeyPrefix + id.TopicID), Value: starts.Encode()}}
		for _, topicID := range slices.Sorted(maps.Keys(v.State.starts)) {
			other := v.State.starts[topicID]
			if now, exists := m.Topic(other.Topic); other.MetadataOffset <= m.Offset() && (!exists || now.ID.String() != topicID) && topicID != id.TopicID {
				records = append(records, journal.Record{Key: []byte(plan.StartsKeyPrefix + topicID)})
			}
		}
		return records, v.State.err
	})
	if err != nil {
		return nil, fmt.Errorf("writing the topic %s: %w", config.TablesTopic, err)
	}
	return starts, nil
}

// replayer implements journal.Machine. It builds the state of each table from the records of the topic __moldau_tables.
type replayer struct {
	log    *slog.Logger
	heads  plan.Heads
	starts map[string]*plan.Starts
	// unreadable has an error for each table id whose newest record cannot be decoded.
	unreadable map[string]error
	published  journalState // The cached result of Publish. Each change resets it.
}

func (r *replayer) Apply(offset, _ int64, in *batch.Record) {
	id := string(in.Key)
	r.published = journalState{}
	delete(r.unreadable, id)
	var err error
	if topicID, isStarts := strings.CutPrefix(id, plan.StartsKeyPrefix); isStarts {
		err = r.applyStarts(topicID, in.Value)
	} else {
		err = r.applyHead(id, in.Value)
	}
	if err != nil {
		r.unreadable[id] = fmt.Errorf("the record at offset %d of the topic %s cannot be read: %w; was a newer release here?", offset, config.TablesTopic, err)
	}
}

func (r *replayer) applyStarts(topicID string, value []byte) error {
	if delete(r.starts, topicID); value == nil {
		return nil
	}
	starts, err := plan.DecodeStarts(value)
	if err == nil {
		r.starts[topicID] = starts
	}
	return err
}

func (r *replayer) applyHead(id string, value []byte) error {
	if value == nil {
		delete(r.heads, id)
		return nil
	}
	h, err := plan.DecodeHead(value)
	if err != nil {
		return err
	}
	if h.ID != id {
		return fmt.Errorf("it has the key of another table than %s", h.ID)
	}
	if r.heads[id] == nil && h.Dropped == nil {
		if old := r.heads.Named(h.Name); old != nil {
			// Two tables have one name, so the journal has lost a record.
			// Forget the older table but keep its files, because nobody may have dropped it.
			r.log.Error("the journal of the tables lacks the end of a table whose name a newer one has; if you have dropped it, delete its folder",
				slog.String("table", h.Name), slog.String("folder", old.Location()), runbook.TableStopped.Attr())
			delete(r.heads, old.ID)
		}
		for _, folder := range h.Forgotten {
			r.log.Warn("a table may lack rows of an earlier table of its topic, which this cluster does not know",
				slog.String("table", h.Name), slog.String("folder", h.URL(folder)), runbook.TableStopped.Attr())
		}
	}
	r.heads[id] = h
	return nil
}

func (r *replayer) Publish() journalState {
	if r.published.heads == nil {
		r.published.heads, r.published.starts = maps.Clone(r.heads), maps.Clone(r.starts)
		for _, err := range r.unreadable {
			r.published.err = err
		}
	}
	return r.published
}

func (r *replayer) Notice(e journal.Event) {
	switch e.Kind {
	case journal.Deleted, journal.Diverged, journal.Absent:
		if e.Kind != journal.Absent {
			r.log.Error("the table journal has lost records; each table continues from the state that is left, or begins again in a new folder",
				slog.String("topic", config.TablesTopic), runbook.TableStopped.Attr())
		}
		r.heads, r.starts, r.unreadable, r.published = plan.Heads{}, map[string]*plan.Starts{}, map[string]error{}, journalState{}
	case journal.Corrupt:
		r.log.Error("the table journal has a corrupt batch; a table may continue from an earlier state",
			slog.String("topic", config.TablesTopic), slog.Int64("offset", e.Offset), slog.Any("err", e.Err), runbook.TableStopped.Attr())
	case journal.Started, journal.Trimmed, journal.Failed, journal.Unavailable: // The jobs report the errors that affect them.
	}
}
