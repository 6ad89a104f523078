package tables

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"time"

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
type journalState struct {
	heads plan.Heads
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
	f := journal.NewFollower[journalState](life, topic, &replayer{log: node.Logger, heads: plan.Heads{}, unreadable: map[string]error{}})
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
		return []journal.Record{r}, check(v.State.heads)
	})
	if err != nil {
		return fmt.Errorf("writing the topic %s: %w", config.TablesTopic, err)
	}
	return nil
}

// replayer implements journal.Machine. It builds the state of each table from the records of the topic __moldau_tables.
type replayer struct {
	log   *slog.Logger
	heads plan.Heads
	// unreadable has an error for each table id whose newest record cannot be decoded.
	unreadable map[string]error
	published  journalState // The cached result of Publish. Each change resets it.
}

func (r *replayer) Apply(offset, _ int64, in *batch.Record) {
	id := string(in.Key)
	r.published = journalState{}
	delete(r.unreadable, id)
	if in.Value == nil {
		delete(r.heads, id)
		return
	}
	h, err := plan.DecodeHead(in.Value)
	if err == nil && h.ID != id {
		err = fmt.Errorf("it has the key of another table than %s", h.ID)
	}
	if err != nil {
		r.unreadable[id] = fmt.Errorf("the record at offset %d of the topic %s cannot be read: %w; was a newer release here?", offset, config.TablesTopic, err)
		return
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
}

func (r *replayer) Publish() journalState {
	if r.published.heads == nil {
		r.published.heads = maps.Clone(r.heads)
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
		r.heads, r.unreadable, r.published = plan.Heads{}, map[string]error{}, journalState{}
	case journal.Corrupt:
		r.log.Error("the table journal has a corrupt batch; a table may continue from an earlier state",
			slog.String("topic", config.TablesTopic), slog.Int64("offset", e.Offset), slog.Any("err", e.Err), runbook.TableStopped.Attr())
	case journal.Started, journal.Trimmed, journal.Failed, journal.Unavailable: // The jobs report the errors that affect them.
	}
}
