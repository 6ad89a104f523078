package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// commandTimeout is below the ten seconds that clients wait for a response.
	commandTimeout = 8 * time.Second
	flushWait      = 4 * time.Second
	// journalPatience is how long a status request waits for the tables' current state. After that, it uses this broker's cached state.
	journalPatience = 2 * time.Second
	// slowJob is how long an append job may run before `moldau tables status` reports the table as slow.
	slowJob = 2 * time.Minute
)

// refusal marks an error as permanent, so that the client does not retry its request.
type refusal struct{ error }

func refusef(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

// Serve implements host.Tables.
func (s *service) Serve(ctx context.Context, q tablestate.Request, principal string, may func(kmsg.ACLOperation, string) bool) (r tablestate.Reply) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	defer context.AfterFunc(s.life, cancel)()
	err := errors.New("the broker is busy with other commands for tables")
	s.commands.Run(ctx, principal, func() { r, err = s.serve(ctx, q, principal, may) })
	if err != nil {
		if _, stall := s.store.stall(); stall != nil && ctx.Err() != nil { // The stalled store used up the time, so it is the real cause.
			err = stall
		}
		_, isFinal := errors.AsType[refusal](err)
		return tablestate.Reply{Error: err.Error(), IsTemporary: !isFinal}
	}
	return r
}

func (s *service) serve(ctx context.Context, q tablestate.Request, principal string, may rights) (r tablestate.Reply, err error) {
	needed := []kmsg.ACLOperation{kmsg.ACLOperationRead}
	switch q.Action {
	case tablestate.Status, tablestate.Flush, tablestate.Check:
	// A preview shows the topic's schemas. So it needs the same permission as turning a table on, which would show them too.
	case tablestate.Resume, tablestate.Preview:
		needed = append(needed, kmsg.ACLOperationAlterConfigs)
	case tablestate.Drop:
		needed = append(needed, kmsg.ACLOperationDelete, kmsg.ACLOperationAlterConfigs)
	default:
		return r, refusef("this release does not know the action %.40q", q.Action)
	}
	if q.Topic == "" && q.Action != tablestate.Status {
		return r, refusef("the request names no topic")
	}
	// Old metadata matters only if there are ACLs, because a permission may have been revoked since.
	if s.node.Authorizer() != nil && s.mayHaveOldMetadata(ctx) {
		return r, errIsolated
	}
	for _, op := range needed {
		if q.Topic != "" && !may(op, q.Topic) {
			return r, refusef("%s needs %s permission on the topic %s", principal, op, q.Topic)
		}
	}
	switch q.Action {
	case tablestate.Preview:
		err = errors.New("the broker is busy with other previews")
		s.previews.Run(ctx, principal, func() { r.Preview, err = s.preview(ctx, q) })
		return r, err
	case tablestate.Check:
		if err := s.checkFiles(ctx, q.Topic); err != nil {
			return r, err
		}
	case tablestate.Flush:
		s.flush(ctx, q.Topic)
	case tablestate.Resume, tablestate.Drop:
		if err := s.change(ctx, q, may); err != nil || q.OnlyCheck {
			return r, err
		}
		s.log.Info("a table was changed", slog.String("action", string(q.Action)), slog.String("topic", q.Topic), slog.String("principal", principal))
	case tablestate.Status:
	}
	r.Tables, err = s.status(ctx, q.Topic, may)
	for i := range r.Tables {
		if r.URL = s.node.Settings(config.TablesURL); q.Action == tablestate.Flush {
			s.confirmHint(ctx, &r.Tables[i])
		}
	}
	return r, err
}

// checkFiles checks that the object store has all files of a topic's table. Looking at the errors of past jobs is not
// enough, because each broker knows only those of its own jobs, and forgets them at a restart.
func (s *service) checkFiles(ctx context.Context, topic string) error {
	heads, err := s.readHeads(ctx)
	h := heads.Named(plan.NameOf(topic))
	if err != nil || h == nil || h.Topic != topic || !s.hasTopic(h) {
		return cmp.Or(err, fmt.Errorf("the topic %s has no table", topic))
	}
	if err = s.keeper.CheckFiles(ctx, h.ID); keeper.LacksFiles(err) {
		return refusal{err}
	}
	return err
}

// confirmHint makes sure that version-hint.text names the table's latest commit, because the broker that made the commit may have died
// or stalled before it wrote that file. If this fails, confirmHint clears t.Confirmed, so that `moldau tables flush` keeps waiting.
func (s *service) confirmHint(ctx context.Context, t *tablestate.Table) {
	h := s.journal.known()[t.ID]
	if h == nil || len(t.Confirmed) == 0 || !s.mayPublish(h) || s.keeper.IsPublished(ctx, h) {
		return
	}
	err := ctx.Err()
	if err == nil {
		err = s.keeper.Publish(ctx, h.ID)
	}
	if err != nil {
		if ctx.Err() != nil {
			// Blame the object store for the timeout, because reading the table's state has just succeeded.
			_, stall := s.store.stall()
			err = cmp.Or(stall, fmt.Errorf("the store %s did not respond in time", s.store.place))
		}
		t.Confirmed, t.Cause, t.Trouble = nil, cmp.Or(t.Cause, string(keeper.CauseStore)), cmp.Or(t.Trouble, err.Error())
	}
}

func (s *service) mayPublish(h *plan.Head) bool {
	return h.Generation == s.keeper.Generation && s.checkAdoption(h) == nil && s.checkMayWrite() == nil
}

// readHeads returns the current state of each table. If it cannot read that in time, it returns the cached state, if any, with the error.
func (s *service) readHeads(ctx context.Context) (plan.Heads, error) {
	ctx, cancel := context.WithTimeout(ctx, journalPatience)
	defer cancel()
	heads, err := s.journal.Read(ctx)
	if err != nil {
		return s.journal.known(), keeper.Blame(keeper.CauseJournal, err)
	}
	return heads, nil
}

func (s *service) flush(ctx context.Context, name string) {
	s.mu.Lock()
	s.refreshLocked()
	f := s.mu.feeds[name]
	if f == nil || len(f.topic.Leaders) == 0 {
		s.mu.Unlock()
		return
	}
	if f.flushed == nil {
		f.flushed = make(chan struct{})
	}
	if f.isRunning {
		f.hurry()
	}
	flushed := f.flushed
	s.mu.Unlock()
	s.wakeUp()
	ctx, cancel := context.WithTimeout(ctx, flushWait)
	defer cancel()
	select {
	case <-flushed:
	case <-ctx.Done():
	}
}

func (s *service) change(ctx context.Context, q tablestate.Request, may rights) error {
	if err := s.checkMayWrite(); err != nil {
		return refusal{err}
	}
	heads, err := s.journal.Read(ctx)
	if err != nil {
		return err
	}
	h := heads[q.TableID]
	if h == nil || h.Topic != q.Topic || !s.appliesTo(h, may) {
		return refusef("the topic %s has no such table", q.Topic)
	}
	if now := heads.Named(h.Name); h.Dropped != nil && (q.Action == tablestate.Resume || now != nil && now.TopicID == h.TopicID) {
		return refusef("that table of %s is dropped already, so a broker has an old view; see: moldau tables status %[1]s", q.Topic)
	}
	if q.Action == tablestate.Resume && s.checkAdoption(h) != nil && !may(kmsg.ACLOperationAlter, "") {
		return refusef("taking over a table from another cluster requires ALTER permission on the cluster")
	}
	if q.OnlyCheck {
		return nil
	}
	if q.Action == tablestate.Resume {
		if err = s.keeper.Resume(ctx, q); keeper.LacksFiles(err) {
			return refusal{err}
		}
		return err
	}
	m := s.node.Metadata()
	if t := s.readTopic(m, q.Topic); t != nil && keeper.CheckOwner(h, &t.Source) == nil {
		return fmt.Errorf("the topic %s still has %s=%s, so its table would be made again", q.Topic, config.Table, t.Mode)
	}
	defer s.wakeUp()
	return s.keeper.Drop(ctx, q, m.Offset())
}

func (s *service) preview(ctx context.Context, q tablestate.Request) (*tablestate.Sample, error) {
	heads, err := s.journal.Read(ctx)
	if err != nil {
		return nil, err
	}
	m, name := s.node.Metadata(), plan.NameOf(q.Topic)
	mode, err := columns.ParseMode(cmp.Or(q.Mode, presentMode(m, q.Topic, heads.Named(name)), string(columns.ModeSchema)))
	if err != nil {
		return nil, refusal{err}
	}
	source, ok := s.readSource(m, q.Topic, mode)
	if !ok {
		return nil, fmt.Errorf("there is no topic %s", q.Topic)
	}
	if err := keeper.CheckOwner(heads.Named(name), &source); err != nil {
		return nil, refusal{err}
	}
	if _, err := s.keeper.Store.List(ctx, name+"-", "", 1); err != nil && !errors.Is(err, objectstore.ErrNotFound) {
		return nil, refusef("the store of %s does not work: %w", config.TablesURL, err)
	}
	sample, err := s.keeper.Preview(ctx, &source, heads.Named(name))
	if keeper.CauseOf(err) == keeper.CauseRegistry {
		return nil, refusal{err}
	}
	return sample, err
}

// presentMode returns the topic's moldau.table, or the mode of the last append if the table is off, or else "". h is the table, or nil.
func presentMode(m host.Metadata, topic string, h *plan.Head) string {
	if t, ok := m.Topic(topic); ok && config.AsksForTable(t.Settings(config.Table)) {
		return t.Settings(config.Table)
	}
	return keeper.LastMode(h)
}

// An entry pairs a table with its topic, for the status. head is nil until the table is created, and topic is nil if the table is turned off.
type entry struct {
	head  *plan.Head
	topic *topic
	// lag is how far the table was behind its topic when the last append job ended.
	lag keeper.Lag
	err error
	// failingSince is when the jobs began to fail.
	failingSince time.Time
	// mayLackFiles means that files of the table may be missing, so the topic may have the only copy of some rows.
	mayLackFiles bool
}

// entries returns this broker's view of each table whose topic isWanted accepts, including tables that are turned on but not created yet.
func (s *service) entries(heads plan.Heads, isWanted func(topic string) bool) (entries []entry) {
	s.mu.Lock()
	s.refreshLocked()
	fed := map[string]bool{}
	silentSince, stall := s.store.stall()
	note := func(e *entry, j *job) {
		if e.mayLackFiles = e.mayLackFiles || keeper.LacksFiles(j.err); e.err == nil && j.err != nil || errors.Is(j.err, keeper.ErrNewerVersion) {
			e.err, e.failingSince = j.err, j.failingSince
		}
	}
	feed := func(e *entry, f *feed) {
		e.topic, e.lag, fed[f.topic.Topic] = f.topic, f.lag, true
		switch note(e, &f.job); {
		case e.err != nil || !f.isRunning:
		case stall != nil && time.Since(f.startedAt) >= storeSilence:
			e.err, e.failingSince = stall, silentSince
		case time.Since(f.startedAt) > slowJob:
			e.failingSince = f.startedAt
			e.err = keeper.Blame(keeper.CauseSlow, fmt.Errorf("its job has not ended for %v; the store or the disk is slow, or the broker is short of CPU",
				time.Since(f.startedAt).Round(time.Second)))
		}
	}
	for _, h := range heads {
		if h.Dropped != nil {
			continue
		}
		e := entry{head: h}
		if f := s.mu.feeds[h.Topic]; f != nil && keeper.CheckOwner(h, &f.topic.Source) == nil {
			feed(&e, f)
		}
		if c := s.mu.chores[h.ID]; c != nil {
			note(&e, c)
			// A maintenance job that must still publish the table has not yet checked that its files exist.
			e.mayLackFiles = e.mayLackFiles || c.isUnpublished
		}
		entries = append(entries, e)
	}
	for name, f := range s.mu.feeds {
		if !fed[name] {
			entries = append(entries, entry{})
			feed(&entries[len(entries)-1], f)
		}
	}
	s.mu.Unlock()

	entries = slices.DeleteFunc(entries, func(e entry) bool { return !isWanted(e.topicName()) })
	for i, e := range entries {
		if err := s.checkAdoption(e.head); err != nil || keeper.CauseOf(e.err) == keeper.CauseCopy && (!errors.Is(e.err, errClone) || !s.clones.hasClone.Load()) {
			entries[i].err = err
		}
		if e.head == nil {
			continue
		}
		if url := s.keeper.CorruptFile(e.head); url != "" {
			corrupt := keeper.Blame(keeper.CauseStore, fmt.Errorf("%s is corrupt or missing; run: moldau tables verify %s", url, e.head.Topic))
			entries[i].err, entries[i].mayLackFiles = cmp.Or(entries[i].err, corrupt), true
		}
	}
	return entries
}

func (e entry) topicName() string {
	if e.head != nil {
		return e.head.Topic
	}
	return e.topic.Topic
}

func (s *service) status(ctx context.Context, asked string, may rights) (tables []tablestate.Table, _ error) {
	heads, journalErr := s.readHeads(ctx)
	if heads == nil {
		return nil, journalErr
	}
	for _, e := range s.entries(heads, func(topic string) bool { return asked == topic || asked == "" && may(kmsg.ACLOperationRead, topic) }) {
		if e.head != nil && !s.appliesTo(e.head, may) {
			continue
		}
		t := tablestate.Table{Name: plan.NameOf(e.topicName()), Topic: e.topicName(), Mode: config.TableOff}
		if h := e.head; h != nil {
			t.ID, t.Location, t.Serial, t.UpdatedAt, t.IsTopicDeleted = h.ID, h.Location(), h.Serial, h.UpdatedAt, !s.hasTopic(h)
			t.Rows, t.ErrorRows, t.Files, t.Bytes, t.GapOffsets = h.Totals.Rows, h.Totals.ErrorRows, h.Totals.Files, h.Totals.Bytes, h.Totals.GapOffsets
			t.PartialRows, t.Warnings = h.Losses.Rows, h.Losses.Describe()
			if asked != "" {
				t.Head = h.Encode()
			}
		}
		if e.topic != nil {
			named := e.head
			if named == nil {
				named = heads.Named(t.Name)
			}
			lag, err := s.poll(ctx, e.topic, named)
			if cause := keeper.CauseOf(e.err); cause == keeper.CauseName || cause == keeper.CauseDiverged && (named == nil || named.Diverged == nil) {
				// Drop the last job's error, because the poll above has just checked the same condition again.
				e.err = nil
			}
			t.Mode, t.LagOffsets, t.LagSeconds, e.err = string(e.topic.Mode), lag.Offsets, lagSeconds(lag), cmp.Or(e.err, err, e.topic.leaderless)
			// If the table's state could not be read, confirm nothing. The cached state may belong to a table that was dropped
			// since.
			if asked != "" && !e.mayLackFiles && journalErr == nil {
				t.Confirmed = lag.Confirmed
			}
		}
		if e.head != nil && e.head.Diverged != nil {
			// Report that the table has diverged from its topic, even if the table is turned off or the topic is deleted.
			e.err = cmp.Or(e.err, keeper.ExplainDivergence(t.Topic))
		}
		if err := cmp.Or(e.err, journalErr); err != nil {
			t.Cause, t.Trouble = string(cmp.Or(keeper.CauseOf(err), keeper.CauseSlow)), err.Error()
		}
		tables = append(tables, t)
	}
	return tables, nil
}

func lagSeconds(lag keeper.Lag) float64 {
	if lag.Oldest.IsZero() {
		return 0
	}
	return max(time.Since(lag.Oldest).Seconds(), 0)
}
