package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	tick = 500 * time.Millisecond
	// minGap is the least time between two append jobs of a topic if a client asks for a flush, so that it cannot cause unlimited commits.
	minGap = 500 * time.Millisecond
	// patience is how long a table's jobs may keep failing before the broker logs that. A leader change is over by then.
	patience = 30 * time.Second
	// maxRefusals is how many commits in a row may be rejected before the status reports a problem. A leader change causes one or two.
	maxRefusals = 10
)

// topic is an immutable view of a topic whose table is turned on.
type topic struct {
	// The field Leaders of the Source has only the partitions that this broker leads.
	keeper.Source

	partitions int
	interval   time.Duration
	// topicRetention is the topic's retention.ms. It is negative if records never expire.
	topicRetention int64
	leaderless     error // An error that names a partition without a leader, or nil.
}

// readTopic returns the named topic as m describes it. It returns nil if the topic does not exist or its table is turned off.
func (s *service) readTopic(m host.Metadata, name string) *topic {
	t, ok := m.Topic(name)
	if !ok {
		return nil
	}
	mode, err := columns.ParseMode(t.Settings(config.Table))
	if err != nil {
		return nil
	}
	source, _ := s.readSource(m, name, mode)
	out := &topic{Source: source, partitions: len(t.Partitions), interval: t.Settings.DurationFromMillis(config.TableInterval), topicRetention: t.Settings.Int(config.RetentionMs)}
	for i, l := range t.Partitions {
		if l.Broker < 0 && out.leaderless == nil {
			out.leaderless = keeper.Blame(keeper.CauseLog, fmt.Errorf("partition %d has no leader; run: moldau cluster", i))
		}
	}
	if t.Settings(config.CleanupPolicy) == "compact" {
		out.topicRetention = -1
	}
	return out
}

func (s *service) readSource(m host.Metadata, name string, mode columns.Mode) (keeper.Source, bool) {
	t, ok := m.Topic(name)
	source := keeper.Source{Topic: name, TopicID: t.ID, Mode: mode, MetadataOffset: m.Offset()}
	if ok {
		source.Configure(t.Settings)
		source.Retention = max(t.Settings.Int(config.TableRetention), -1)
	}
	for i, l := range t.Partitions {
		switch leader := (checkedread.Leader{Partition: int32(i), Broker: l.Broker, Epoch: l.Epoch}); {
		case l.Broker == s.node.ID:
			source.Leaders = append(source.Leaders, leader)
		case l.Broker >= 0:
			source.Others = append(source.Others, leader)
		}
	}
	return source, ok
}

func (t *topic) source() *keeper.Source {
	if t == nil {
		return nil
	}
	return &t.Source
}

// leadsMoreThan reports whether this broker leads a partition in t that it did not lead in before, an older view of the same topic.
func (t *topic) leadsMoreThan(before *topic) bool {
	return !slices.Equal(t.Leaders, before.Leaders) && slices.ContainsFunc(t.Leaders, func(l checkedread.Leader) bool {
		return !slices.ContainsFunc(before.Leaders, func(old checkedread.Leader) bool { return old.Partition == l.Partition })
	})
}

// job is the state of a repeated task for one table: either its appends or its maintenance. service.mu guards it.
type job struct {
	isRunning bool
	startedAt time.Time
	// isUnpublished means that version-hint.text may not name the table's latest commit, so the next run must write that file.
	isUnpublished bool

	// err is the error of the last run, or nil.
	err          error
	failures     int
	failingSince time.Time
	isLogged     bool
	retryAt      time.Time
}

// feed is this broker's state for appending the records of one topic to its table.
type feed struct {
	job
	topic *topic

	// starts has the answers of the leaders for a new table, until they are stored; see plan.Starts. Only the running job uses it.
	starts map[int32]position.End
	// version is the highest plan.Head.Version that a job has seen; a lower one shows that commits were lost. It is 0 before
	// the first append, and -1 after checkVersion has failed. Only the running job uses it.
	version int64

	// hasInherited means that this broker has become the leader of a partition. The previous leader may have died after
	// a commit, before it updated version-hint.text.
	hasInherited bool

	// isPolling means that pollForForks is running for this topic.
	isPolling bool
	polledAt  time.Time // When the last poll or job began.

	took    time.Duration
	hasMore bool
	// refusals counts the consecutive jobs whose commit was rejected, usually because another broker committed first.
	refusals int
	lag      keeper.Lag
	// agelessSince has, for each position in lag.Ageless, when unread records were first seen there.
	agelessSince map[tablestate.End]time.Time
	// flushed is closed when the next append job ends. It is nil unless a flush request waits for that.
	flushed chan struct{}
	// hurry moves the running job ahead of other tables' jobs while it waits for a slot. A flush request calls it.
	hurry func()
}

// setLag stores a new measurement of the table's lag. If the oldest unread batch is still in tiered storage, the previous
// lag.Oldest stays. If unread records have no known timestamp, their age counts from the first measurement that found them.
func (f *feed) setLag(lag keeper.Lag) {
	if was := f.lag.Oldest; lag.IsUndated && !was.IsZero() && (lag.Oldest.IsZero() || was.Before(lag.Oldest)) {
		lag.Oldest = was
	}
	since := map[tablestate.End]time.Time{}
	for _, end := range lag.Ageless {
		if since[end] = cmp.Or(f.agelessSince[end], time.Now()); lag.Oldest.IsZero() || since[end].Before(lag.Oldest) {
			lag.Oldest = since[end]
		}
	}
	f.lag, f.agelessSince = lag, since
}

func (f *feed) isDue(now time.Time) bool {
	switch since := now.Sub(f.startedAt); {
	case f.isRunning || len(f.topic.Leaders) == 0:
		return false
	case f.flushed != nil && since >= minGap:
		return true
	case f.err != nil:
		return !now.Before(f.retryAt)
	default:
		// Start the next job early by the duration of the last one (f.took). A record that has just missed one job is committed only
		// when the next one ends, and that should be within the topic's commit interval.
		return f.hasMore || since >= max(f.topic.interval-f.took, f.topic.interval/2)
	}
}

func (s *service) schedule() {
	for ticks := time.Tick(tick); ; {
		s.watchContact()
		s.startDueJobs()
		select {
		case <-ticks:
		case <-s.wake:
		case <-s.life.Done():
			return
		}
	}
}

func (s *service) wakeUp() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// refreshLocked updates s.mu.feeds from the newest cluster metadata, so that each topic whose table is on has an entry. It returns the metadata.
func (s *service) refreshLocked() host.Metadata {
	m := s.node.Metadata()
	if m.Offset() == s.mu.metadataOffset {
		return m
	}
	before := s.mu.feeds
	s.mu.metadataOffset, s.mu.feeds = m.Offset(), map[string]*feed{}
	for _, name := range m.TopicsWith(config.Table) {
		t, f := s.readTopic(m, name), before[name]
		if t == nil {
			continue
		}
		// If this broker leads no partition of the topic any more, forget its errors. The new leaders report their own.
		if f == nil || f.topic.TopicID != t.TopicID || len(t.Leaders) == 0 {
			f = new(feed)
		}
		f.hasInherited = f.hasInherited || f.topic != nil && t.leadsMoreThan(f.topic)
		f.topic, s.mu.feeds[name] = t, f
	}
	for name, f := range before {
		if s.mu.feeds[name] != f && (f.isRunning || f.isUnpublished) {
			s.mu.ended = append(s.mu.ended, f)
		}
	}
	return m
}

// firstUnread returns the first offset of a partition that its table has not read, or math.MaxInt64 if the table is not turned on.
// Compaction waits at this offset. Every replica knows it, even after a restart, because every broker reads the topic __moldau_tables.
func (s *service) firstUnread(topic string, partition int32) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refreshLocked()
	f := s.mu.feeds[topic]
	if f == nil {
		return math.MaxInt64
	}
	h := s.journal.known().Named(plan.NameOf(topic))
	if h == nil || keeper.CheckOwner(h, &f.topic.Source) != nil { // The journal is not read yet, or the table is not made yet.
		return 0
	}
	if fork, hasDiverged := h.Diverged[partition]; hasDiverged {
		return fork.Offset
	}
	return h.Ends[partition].Offset
}

func (s *service) startDueJobs() {
	now, heads := time.Now(), s.journal.known()
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.refreshLocked()
	for _, f := range s.mu.feeds {
		if f.isDue(now) {
			t, flushed, publish := f.topic, f.flushed, f.isUnpublished
			f.isRunning, f.startedAt, f.polledAt, f.flushed = true, now, now, nil
			urgent := make(chan struct{})
			if f.hurry = sync.OnceFunc(func() { close(urgent) }); flushed != nil {
				f.hurry()
			}
			s.running.Go(func() { s.runFeed(f, t, publish, urgent, flushed) })
		} else if t := f.topic; f.isRunning && !f.isPolling && now.Sub(f.polledAt) >= t.interval {
			f.isPolling, f.polledAt = true, now
			s.running.Go(func() { s.pollForForks(f, t) })
		}
	}
	s.mu.ended = slices.DeleteFunc(s.mu.ended, func(f *feed) bool { return s.handOverLocked(f, heads.Named(plan.NameOf(f.topic.Topic))) })
	for id := range s.mu.chores {
		if heads[id] == nil {
			delete(s.mu.chores, id)
		}
	}
	for id, h := range heads {
		c, p := s.mu.chores[id], s.policyLocked(h)
		if c != nil && (c.isRunning || now.Before(c.retryAt)) || h.Dropped == nil && s.keeper.CheckAdoption(h) != nil {
			continue
		}
		if hints := s.foreignHints.Load(); hints > s.mu.republished[id] && h.Generation == s.keeper.Generation && !s.isDrill && s.keepsUp(m, h) {
			c = cmp.Or(c, new(job))
			c.isUnpublished, s.mu.republished[id] = true, hints
		}
		publish := c != nil && c.isUnpublished
		if !publish && (s.isDrill || len(h.Due(now.UnixMilli(), p, s.keeper.Rules)) == 0 || !s.keepsUp(m, h)) {
			delete(s.mu.chores, id)
			continue
		}
		c = cmp.Or(c, new(job))
		c.isRunning, c.startedAt, s.mu.chores[id] = true, now, c
		s.running.Go(func() { s.runUpkeep(c, h, publish) })
	}
}

// handOverLocked winds up f, the append state of a topic for which no more append jobs will start. If the last job has failed to
// write version-hint.text, it passes that task to the maintenance job of the table h, which may be nil. It returns true if the
// caller can forget f, and false if it must call again because a job still runs.
func (s *service) handOverLocked(f *feed, h *plan.Head) bool {
	if f.isRunning || !f.isUnpublished || h == nil {
		return !f.isRunning
	}
	c := cmp.Or(s.mu.chores[h.ID], new(job))
	if !c.isRunning {
		c.isUnpublished, s.mu.chores[h.ID] = true, c
	}
	return !c.isRunning
}

func (s *service) policyLocked(h *plan.Head) plan.Policy {
	p := plan.Policy{Generation: s.keeper.Generation, HasBackup: s.keeper.Backup != "", Retention: -1, ClockLead: s.clockLeadMillis()}
	p.BackupReach, p.OldestRestorePoint = s.backupReach()
	p.KeepsFiles = !s.isAlone() && s.keeper.CheckAdoption(h) == nil
	if f := s.mu.feeds[h.Topic]; f != nil {
		p.Retention = f.topic.RetentionOf(h)
	}
	return p
}

func (s *service) confirm(ctx context.Context, name string) (*keeper.Source, error) {
	m, err := s.node.ConfirmedMetadata(ctx)
	if err != nil {
		return nil, err
	}
	return s.readTopic(m, name).source(), nil
}

// keepsUp reports whether this broker does a table's maintenance. That is the task of the leader of the topic's partition
// 0. If there is no such leader, it is the task of the leader of __moldau_tables.
func (s *service) keepsUp(m host.Metadata, h *plan.Head) bool {
	t, ok := m.Topic(h.Topic)
	if !ok || t.Partitions[0].Broker < 0 {
		t, ok = m.Topic(config.TablesTopic)
	}
	return ok && t.Partitions[0].Broker == s.node.ID
}

func (s *service) poll(ctx context.Context, t *topic, h *plan.Head) (lag keeper.Lag, err error) {
	if err := keeper.CheckOwner(h, &t.Source); err != nil {
		return lag, err
	}
	err = s.polls.run(ctx, func() (err error) {
		lag, err = s.keeper.Poll(ctx, &t.Source, h)
		return err
	})
	if stop := s.checkAdoption(h); stop != nil {
		lag.HasWork, err = false, stop
	} else if s.clones.hasClone.Load() {
		lag.HasWork, err = false, errClone
	} else if h != nil && h.Diverged != nil {
		lag.HasWork, err = false, keeper.ExplainDivergence(t.Topic)
	}
	return lag, err
}

// diverge records where logs have diverged from the table. It changes no file, so it need not check whether another cluster owns the table.
func (s *service) diverge(ctx context.Context, source *keeper.Source, h *plan.Head, forked []checkedread.Leader) error {
	if s.isDrill {
		return s.checkMayWrite()
	}
	return s.polls.run(ctx, func() error { return s.keeper.Diverge(ctx, source, h.ID, forked) })
}

// pollForForks checks whether a log has diverged from the table while an append job is slow, for example because the object
// store hangs. The check cannot wait for the job, because retention soon deletes the records that show the divergence.
func (s *service) pollForForks(f *feed, t *topic) {
	if h := s.journal.known().Named(plan.NameOf(t.Topic)); h != nil {
		if lag, _ := s.poll(s.life, t, h); len(lag.Forked) > 0 {
			// Ignore the error, because the next append job reports the divergence.
			_ = s.diverge(s.life, &t.Source, h, lag.Forked)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f.isPolling = false
}

// checkAdoption returns an error if another cluster may use the table h, which may be nil. In a read-only test restore it
// returns nil, because checkMayWrite already reports that such a cluster must not write.
func (s *service) checkAdoption(h *plan.Head) error {
	if h == nil || s.isDrill {
		return nil
	}
	return s.keeper.CheckAdoption(h)
}

// sourceOf describes the topic for an append job. It fails if the table does not exist yet, and its starts are not all stored.
func (s *service) sourceOf(ctx context.Context, f *feed, t *topic) (_ *keeper.Source, err error) {
	source := t.Source
	source.Starts, err = s.storeStarts(ctx, f, t)
	source.LacksStarts = source.Starts == nil
	newest := &t.Source
	source.Newest = func() *keeper.Source {
		if m := s.node.Metadata(); newest != nil && m.Offset() != newest.MetadataOffset {
			newest = s.readTopic(m, t.Topic).source()
		}
		return newest
	}
	return &source, err
}

func (s *service) runFeed(f *feed, t *topic, publish bool, urgent, flushed chan struct{}) {
	ctx, name := s.life, plan.NameOf(t.Topic)
	source, unstarted := s.sourceOf(ctx, f, t)
	s.mu.Lock()
	checkHint := f.hasInherited
	f.hasInherited = false
	s.mu.Unlock()
	var unread error
	if s.journal.known() == nil || flushed != nil || checkHint {
		// Refresh the cached states of the tables. If that fails, Append fails in the same way and reports it.
		_, unread = s.journal.Read(ctx)
	}
	h := s.journal.known().Named(name)
	lag, err := s.poll(ctx, t, h)
	if unstarted != nil && h == nil {
		lag.HasWork, err = false, unstarted
	}
	if keeper.CheckOwner(h, source) != nil {
		// The table with this name belongs to another topic.
		// Ignore it, because an error about its files would reveal their location to this topic's users.
		h = nil
	}
	s.mu.Lock()
	// If the tables' states could not be read, check version-hint.text again next time.
	// The cached state may lack the previous leader's last commit.
	f.hasInherited = f.hasInherited || checkHint && unread != nil
	f.setLag(lag) // Show the lag now, because the job may wait for long.
	isBehind := f.hasMore || lag.IsUndated
	s.mu.Unlock()
	// Record a divergence at once, because the append job may have to wait for a slot.
	if len(lag.Forked) > 0 && h != nil {
		if stop := s.diverge(ctx, source, h, lag.Forked); keeper.CauseOf(stop) == keeper.CauseDiverged && keeper.CauseOf(err) != keeper.CauseCopy {
			lag.HasWork, err = false, stop
		}
	}

	// Check version-hint.text in an append slot. That limits the requests if this broker has just become the leader for a thousand tables.
	if checkHint && !publish && h != nil && s.mayPublish(h) {
		_ = s.runAppend(ctx, false, urgent, func() error { publish = !s.keeper.IsPublished(ctx, h); return nil })
	}
	if source.IsCold = lag.IsUndated; isBehind {
		source.Queue = s.behindThreads.run
	}
	var result keeper.Appended
	var took time.Duration
	if publish = publish && h != nil; lag.HasWork || publish || f.version < 0 {
		err = s.runAppend(ctx, isBehind, urgent, func() (err error) {
			began := time.Now()
			if err := s.checkMayWrite(); err != nil {
				return err
			}
			var unpublished error
			if publish {
				unpublished = s.keeper.Publish(ctx, h.ID)
			}
			unchecked := s.checkVersion(ctx, f, h)
			if publish = unpublished != nil; lag.HasWork {
				result, err = s.keeper.Append(ctx, source)
			}
			took = time.Since(began)
			return cmp.Or(err, unpublished, unchecked)
		})
		if h = s.journal.known().Named(name); h != nil && f.version > 0 {
			f.version = max(f.version, h.Version)
		}
		// Measure the lag again. Ignore an error, because the next run polls again and reports it.
		lag, _ = s.poll(ctx, t, h)
	}
	s.metrics.countAppend(result)
	for _, g := range result.Gaps {
		s.log.Warn("a table has a gap, because its topic has deleted, compacted or lost records first", slog.String("topic", t.Topic),
			slog.Int("partition", int(g.Partition)), slog.Int64("from", g.Start), slog.Int64("to", g.End),
			slog.Int64("offsets", g.Offsets()), runbook.TableStopped.Attr())
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	f.setLag(lag)
	f.took, f.hasMore = took, result.HasMore
	if result.Refusal == nil {
		f.refusals = 0
	} else if f.refusals++; f.refusals > maxRefusals {
		err = cmp.Or(err, keeper.Blame(keeper.CauseJournal, fmt.Errorf("the last %d jobs were thrown away: %w", f.refusals, result.Refusal)))
	}
	s.finishLocked(&f.job, t.Topic, err, publish, min(t.interval, patience))
	// If the job has added rows and more records wait, run the next job at once, even after an error, so that one failing partition
	// does not slow the others. If it has added nothing, another commit may have come first, so wait for the scheduler's next tick.
	if result.HasMore && result.Bytes > 0 {
		f.retryAt = time.Time{}
		s.wakeUp()
	}
	if flushed != nil {
		close(flushed)
	}
}

func (s *service) runAppend(ctx context.Context, isBehind bool, urgent <-chan struct{}, job func() error) error {
	if !isBehind {
		return s.appends.runOrOvertake(ctx, urgent, job)
	}
	return s.behindAppends.runOrOvertake(ctx, urgent, func() error { return s.appends.runOrOvertake(ctx, urgent, job) })
}

// checkVersion raises the table's version if the object store has a higher one, which happens if the cluster has lost
// commits. It looks at the store only before the first append of f, and whenever h.Version has fallen. h may be nil.
func (s *service) checkVersion(ctx context.Context, f *feed, h *plan.Head) error {
	if h == nil {
		f.version = 0
		return nil
	}
	if f.version <= 0 || h.Version < f.version {
		f.version = -1
		if err := s.keeper.OvertakeCopies(ctx, h); err != nil {
			return err
		}
	}
	f.version = h.Version
	return nil
}

// checkPartitions stops a table whose topic has lost partitions. It runs after each start of the broker, even if the table is turned off.
func (s *service) checkPartitions(ctx context.Context, h *plan.Head) error {
	count := func(m host.Metadata) int {
		if t, ok := m.Topic(h.Topic); ok && keeper.CheckOwner(h, &keeper.Source{Topic: h.Topic, TopicID: t.ID}) == nil {
			return len(t.Partitions)
		}
		return math.MaxInt32
	}
	if stopped, _ := h.DivergeBeyond(count(s.node.Metadata())); stopped == nil || h.Dropped != nil {
		return nil
	}
	return s.keeper.DivergeBeyond(ctx, h.ID, func() (int, error) {
		m, err := s.node.ConfirmedMetadata(ctx)
		if err != nil {
			return 0, err
		}
		return count(m), nil
	})
}

func (s *service) runUpkeep(c *job, h *plan.Head, publish bool) {
	ctx := s.life
	err := s.upkeeps.run(ctx, func() error {
		if err := s.checkMayWrite(); err != nil {
			return err
		}
		var unpublished error
		if publish {
			// Another process may have overwritten version-hint.text. It may also have deleted files or written later versions, so check for both.
			unpublished = cmp.Or(s.checkPartitions(ctx, h), s.keeper.OvertakeCopies(ctx, h), s.keeper.Publish(ctx, h.ID), s.keeper.CheckFiles(ctx, h.ID))
			publish = unpublished != nil
		}
		s.mu.Lock()
		// Record the result before the maintenance below. A flush waits for it, and must not wait for a long merge too.
		c.isUnpublished = publish
		s.refreshLocked() // The job may have waited for long, and the retention may be longer now.
		p := s.policyLocked(h)
		s.mu.Unlock()
		result, err := s.keeper.Upkeep(ctx, h.ID, p)
		s.metrics.countUpkeep(result)
		if result.WhyFilesStay != "" {
			s.log.Warn("the files of a dropped table stay; delete its folder if nobody needs them",
				slog.String("topic", h.Topic), slog.String("path", h.Location()), slog.String("reason", result.WhyFilesStay))
		}
		return cmp.Or(unpublished, err)
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finishLocked(c, h.Topic, err, publish, 5*time.Minute)
}

// finishLocked records the result of a job. wasUnpublished means that version-hint.text was outdated, and may still be.
func (s *service) finishLocked(j *job, topic string, err error, wasUnpublished bool, maxPause time.Duration) {
	j.isRunning, j.err = false, err
	j.isUnpublished = err != nil && (wasUnpublished || errors.Is(err, keeper.ErrNotPublished))
	if err == nil {
		if j.isLogged {
			s.log.Info("a table resumed", slog.String("topic", topic))
		}
		j.failures, j.isLogged = 0, false
		return
	}
	if j.failures++; j.failures == 1 {
		j.failingSince = time.Now()
	}
	j.retryAt = time.Now().Add(retry.Doubling(time.Second, maxPause)(j.failures))
	cause := keeper.CauseOf(err)
	attrs := []slog.Attr{slog.String("topic", topic), slog.String("cause", string(cause)), slog.Any("err", err)}
	switch {
	case j.isLogged || s.life.Err() != nil:
	case cause == keeper.CauseDiverged || cause == keeper.CauseName || cause == keeper.CauseCopy:
		j.isLogged = true
		s.log.LogAttrs(s.life, slog.LevelError, "a table has stopped", append(attrs, runbook.TableStopped.Attr())...)
	case time.Since(j.failingSince) >= patience:
		j.isLogged = true
		s.log.LogAttrs(s.life, slog.LevelWarn, "a table waits", append(attrs, runbook.TableStopped.Attr())...)
	}
}
