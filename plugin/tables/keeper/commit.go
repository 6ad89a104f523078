package keeper

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

const (
	// storeTries lets a job survive a brief failure of the object store. After a longer outage the job fails, and a new one starts over.
	storeTries = 3
	storePause = 100 * time.Millisecond
	// maxConflicts is how often a job tries a commit that fails because another broker has changed the table first.
	maxConflicts = 50
)

var errConflict = errors.New("other brokers change the table all the time")

// ErrNotPublished means that a commit has succeeded, but query engines that use no catalog do not see it yet. Call Publish to fix that.
var ErrNotPublished = errors.New("version-hint.text is not up to date")

func (k *Keeper) retry(ctx context.Context, call func() error) error {
	for tries := 1; ; tries++ {
		err := call()
		if err == nil || tries == storeTries || objectstore.IsFinal(err) || k.Sleep(ctx, storePause) != nil {
			return Blame(CauseStore, err)
		}
	}
}

func (k *Keeper) now() int64 { return k.Now().UnixMilli() }

func (k *Keeper) moment() plan.Moment {
	m := plan.Moment{Now: k.now(), SnapshotID: int64(k.Random()>>1) | 1, Rules: k.Rules, Backup: k.Backup}
	if k.ClockLeadMillis != nil {
		m.ClockLead = k.ClockLeadMillis()
	}
	return m
}

// head returns the current state of a table. It fails if the table is dropped, or is not in this broker's object store.
func (k *Keeper) head(ctx context.Context, id string) (*plan.Head, error) {
	h, err := k.headInAnyPlace(ctx, id)
	if err != nil {
		return nil, err
	}
	return h, k.CheckPlace(h)
}

// headInAnyPlace returns the current state of a table, even if its files are in another object store. Use it for work that touches no file.
func (k *Keeper) headInAnyPlace(ctx context.Context, id string) (*plan.Head, error) {
	heads, err := k.Journal.Read(ctx)
	switch h := heads[id]; {
	case err != nil:
		return nil, Blame(CauseJournal, err)
	case h == nil || h.Dropped != nil:
		return nil, plan.ErrDropped
	default:
		return h, nil
	}
}

// CheckPlace returns an error unless the table's files are in the object store that this broker's moldau.tables.url names.
func (k *Keeper) CheckPlace(h *plan.Head) error {
	if h.Place != k.Place {
		return blamef(CauseStore, "the table is in %s, but moldau.tables.url of this broker names %s; a table cannot move, so set the URL back", h.Place, k.Place)
	}
	return nil
}

// replace stores next as the table's state if the stored state is still old. Otherwise it returns errConflict.
func (k *Keeper) replace(ctx context.Context, old, next *plan.Head) error {
	return Blame(CauseJournal, k.Journal.Write(ctx, old.ID, next, func(heads plan.Heads) error {
		if !old.Is(heads[old.ID]) {
			return errConflict
		}
		return nil
	}))
}

// untilNoConflict calls try with the table's current state, and repeats that if another broker has changed the table in the meantime.
func (k *Keeper) untilNoConflict(ctx context.Context, id string, try func(*plan.Head) error) error {
	for conflicts := 1; ; conflicts++ {
		began := k.Now()
		h, err := k.headInAnyPlace(ctx, id)
		if err == nil {
			err = try(h)
		}
		if !errors.Is(err, errConflict) || conflicts == maxConflicts {
			return err
		}
		// Wait for a random time, so that the brokers whose commits have failed do not collide again.
		longest := min(max(k.Now().Sub(began), time.Millisecond)*time.Duration(conflicts), 5*time.Second)
		if err := k.Sleep(ctx, time.Duration(k.Random()%uint64(longest))); err != nil {
			return err
		}
	}
}

// changeHead commits a change that affects only the table's state in the journal, and writes no file to the object store.
func (k *Keeper) changeHead(ctx context.Context, id string, change func(*plan.Head) (*plan.Head, error)) error {
	return k.untilNoConflict(ctx, id, func(h *plan.Head) error {
		next, err := change(h)
		if err != nil {
			return err
		}
		return k.replace(ctx, h, next)
	})
}

// commit applies a change to a table. It uploads the new metadata files, and then stores the table's new state. A non-nil result means
// that the change is committed, even with an error. With a nil result the outcome is unknown, so the caller must not delete the files.
func (k *Keeper) commit(ctx context.Context, id string, change func(*plan.Table, plan.Moment) (*plan.Commit, error)) (*plan.Commit, error) {
	return k.commitAsOwner(ctx, id, func(t *plan.Table, m plan.Moment) (*plan.Commit, error) {
		if t.Head.Backup == claimedElsewhere { // Another cluster has claimed the table since this job began.
			return nil, k.CheckAdoption(t.Head)
		}
		return change(t, m)
	})
}

// commitAsOwner is like commit, but also commits if another cluster has taken the table over.
func (k *Keeper) commitAsOwner(ctx context.Context, id string, change func(*plan.Table, plan.Moment) (*plan.Commit, error)) (*plan.Commit, error) {
	var c *plan.Commit
	err := k.untilNoConflict(ctx, id, func(h *plan.Head) error {
		if err := k.CheckPlace(h); err != nil {
			return err
		}
		t, err := k.load(ctx, h)
		if err == nil {
			c, err = change(t, k.moment())
		}
		if err == nil {
			err = k.put(ctx, c.Objects)
		}
		if err != nil {
			return err
		}
		return k.replace(ctx, h, c.Head)
	})
	if err != nil {
		return nil, err
	}
	return c, k.publish(ctx, c.Head, c.Objects[len(c.Objects)-1].Data)
}

func (k *Keeper) put(ctx context.Context, objects []plan.Object) error {
	for _, o := range objects {
		if err := k.retry(ctx, func() error { return objectstore.PutBytes(ctx, k.Store, o.Key, o.Data) }); err != nil {
			return err
		}
	}
	return nil
}

func (k *Keeper) putCopies(ctx context.Context, copies []plan.Object) error {
	if err := k.MayPublish(); err != nil {
		return err
	}
	return k.put(ctx, copies)
}

// Publish stores version-hint.text and vN.metadata.json again, so that query engines without a catalog see the latest commit.
func (k *Keeper) Publish(ctx context.Context, id string) error {
	h, err := k.head(ctx, id)
	if err == nil {
		err = k.checkUnclaimed(ctx, h)
	}
	if err == nil {
		err = k.publish(ctx, h, nil)
	}
	return ignoreRefusal(err)
}

// IsPublished reports whether version-hint.text in the object store names h.Version. It returns false if it cannot read the file.
func (k *Keeper) IsPublished(ctx context.Context, h *plan.Head) bool {
	// Ignore an error. The caller then calls Publish, which reports it.
	hint, _ := objectstore.GetAll(ctx, k.Store, h.HintKey())
	version, err := strconv.ParseInt(string(hint), 10, 64)
	return err == nil && version == h.Version
}

// ErrNewerVersion means that the cluster has lost a table's latest commits, and cannot continue from the older state, whose files are deleted.
var ErrNewerVersion = errors.New("has a newer version than this cluster knows")

// OvertakeCopies raises the table's version above that of every vN.metadata.json in the object store. The store has a
// higher version only if the cluster has lost commits, so usually there is nothing to do.
func (k *Keeper) OvertakeCopies(ctx context.Context, h *plan.Head) error {
	last, err := k.newestVersion(ctx, h)
	if err != nil || last == h.Version {
		return err
	}
	if err := k.checkUnclaimed(ctx, h); err != nil { // The later versions may belong to another cluster that owns the table.
		return err
	}
	_, err = k.commit(ctx, h.ID, func(t *plan.Table, m plan.Moment) (*plan.Commit, error) { return t.Overtake(last, m) })
	if errors.Is(err, objectstore.ErrNotFound) {
		return fmt.Errorf("%w; %s %w, which can be read by that path, and which a drop does not delete", err, h.Location(), ErrNewerVersion)
	}
	return ignoreRefusal(err)
}

// newestVersion returns the highest N of the table's vN.metadata.json files in the object store, but at least h.Version.
func (k *Keeper) newestVersion(ctx context.Context, h *plan.Head) (int64, error) {
	last := h.Version
	if h.Generation != k.Generation {
		// This cluster was restored, and is about to take the table over. That step raises the version above all of the old cluster's.
		return last, nil
	}
	// List the files instead of trying the next version, because the version numbers may have gaps.
	err := k.listPages(ctx, h.CopyPrefix(), func(page []objectstore.Object) error {
		last = max(last, h.NewestCopy(keysOf(page)))
		return nil
	})
	return last, err
}

// publish stores vN.metadata.json and version-hint.text for query engines without a catalog. If metadata is nil, it loads h's metadata.json.
func (k *Keeper) publish(ctx context.Context, h *plan.Head, metadata []byte) (err error) {
	for range storeTries {
		if metadata == nil {
			metadata, err = k.MetadataText(ctx, h)
		}
		if err == nil {
			err = k.putCopies(ctx, h.Copies(metadata))
		}
		if err != nil {
			return fmt.Errorf("%w: %w", ErrNotPublished, err)
		}
		// We may just have overwritten the version-hint.text of a later commit. So if there is a later commit, publish that one again.
		newest, err := k.head(ctx, h.ID)
		if err != nil && !isRefusal(err) {
			return fmt.Errorf("%w: %w", ErrNotPublished, err)
		}
		if err != nil || newest.Version <= h.Version {
			return nil
		}
		h, metadata = newest, nil
	}
	return nil // The table is busy, so the next commit will publish soon.
}

// CheckOwner returns an error if the table h belongs to another topic than s. Two topics can map to one table name. h may be nil.
func CheckOwner(h *plan.Head, s *Source) error {
	switch {
	case h == nil || h.TopicID == s.TopicID.String():
		return nil
	case h.Topic == s.Topic:
		return blamef(CauseName, "the table %s belongs to an earlier topic of this name; a user with ALTER on the cluster can copy what is needed of it, and run: moldau tables drop %s", h.Name, h.Topic)
	}
	// Do not name the other topic, because the user who sees this error may have no permission on it.
	return blamef(CauseName, "the name %s is taken by the table of another topic", h.Name)
}

// confirm gets the topic's current settings from the controller, and returns an error unless isSame accepts them. isSame
// gets nil if the topic's table is turned off.
func (k *Keeper) confirm(ctx context.Context, topic string, isSame func(*Source) bool) error {
	switch s, err := k.Confirm(ctx, topic); {
	case err != nil:
		return blamef(CauseJournal, "this broker cannot confirm the topic's settings with the controller: %w", err)
	case !isSame(s):
		return blamef(CauseJournal, "this broker had old settings of the topic")
	}
	return nil
}

// open returns the state of a topic's table. It creates a missing table, and takes a table over after a restore from a backup.
func (k *Keeper) open(ctx context.Context, s *Source) (*plan.Head, error) {
	heads, err := k.Journal.Read(ctx)
	if err != nil {
		return nil, Blame(CauseJournal, err)
	}
	h := heads.Named(plan.NameOf(s.Topic))
	if h == nil || h.Settings != s.settings() { // Either the settings have changed, or this broker's metadata is outdated.
		if err := k.confirm(ctx, s.Topic, s.makesSameRows); err != nil {
			return nil, err
		}
	}
	if h == nil && s.LacksStarts {
		return nil, plan.ErrDropped
	}
	if h == nil {
		return k.create(ctx, s, heads)
	}
	if err := errors.Join(CheckOwner(h, s), k.CheckPlace(h)); err != nil {
		return h, err
	}
	if err := k.checkUnclaimed(ctx, h); err != nil || h.Generation == k.Generation {
		return h, err
	}
	c, err := k.commit(ctx, h.ID, k.takeOver)
	if err != nil {
		return nil, err
	}
	return c.Head, nil
}

func (k *Keeper) create(ctx context.Context, s *Source, heads plan.Heads) (*plan.Head, error) {
	a, b := k.Random(), k.Random()
	id := plan.Identity{
		ID:   fmt.Sprintf("%08x-%04x-4%03x-8%03x-%012x", a>>32, a>>16&0xffff, a&0xfff, b>>52, b&(1<<48-1)),
		Name: plan.NameOf(s.Topic), Topic: s.Topic, TopicID: s.TopicID.String(), Place: k.Place,
	}
	check := func(heads plan.Heads) error { return heads.CheckCreate(id, s.MetadataOffset) }
	if err := check(heads); err != nil {
		return nil, err
	}
	forgotten, err := k.findForgotten(ctx, id, heads)
	if err != nil {
		return nil, err
	}
	first := columns.NewSchema(s.Mode)
	c := plan.Create(id, k.Generation, s.Starts, toIceberg(first), first.LastColumnID(), k.moment())
	c.Head.Forgotten = forgotten
	if err := k.put(ctx, c.Objects); err != nil {
		return nil, err
	}
	var isLost bool
	err = k.Journal.Write(ctx, id.ID, c.Head, func(heads plan.Heads) error {
		other := heads.Named(id.Name)
		isLost = other != nil && heads[id.ID] == nil
		return check(heads)
	})
	if isLost {
		// Another broker has created the table first, under another id and in another folder. No cleanup will ever visit our
		// folder, so delete the metadata file that we have uploaded.
		// Ignore an error, because it only leaves an unused file of 2 kB.
		_ = k.Store.Delete(ctx, c.Metadata.Key)
	}
	if err != nil {
		return nil, Blame(CauseJournal, err)
	}
	// Write version-hint.text now. Normally the first append does that, but a topic whose records are all deleted may never get one.
	if len(s.Starts) > 0 {
		return c.Head, k.publish(ctx, c.Head, nil)
	}
	return c.Head, nil
}

// startTimeout is how long FindStarts waits for a leader. Records that retention deletes during the wait are not reported as missed.
const startTimeout = 10 * time.Second

// FindStarts returns where a table that is turned on now begins to read each partition whose leader answers. If retention or
// compaction removes an unread record after this call, the table reports it as missed (plan.Gap).
func (k *Keeper) FindStarts(ctx context.Context, s *Source, leaders []checkedread.Leader) map[int32]position.End {
	ends, isSilent := map[int32]position.End{}, map[int32]bool{}
	for _, l := range leaders {
		if isSilent[l.Broker] {
			continue
		}
		first, err := k.findStart(ctx, s, l)
		if _, isAnswer := errors.AsType[*kerr.Error](err); err != nil {
			isSilent[l.Broker] = !isAnswer
		} else {
			ends[l.Partition] = first
		}
	}
	return ends
}

func (k *Keeper) findStart(ctx context.Context, s *Source, l checkedread.Leader) (position.End, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	first := position.End{Epoch: -1, ReadEpoch: l.Epoch}
	// Offset -1 is below any log start, so the response has the log start offset and no records.
	f, err := k.reader(s, l).FetchAt(ctx, -1, checkedread.Peek)
	if err != nil {
		return first, err
	}
	if f.Start > 0 {
		first = first.Skip(f.Start)
	}
	first.Baseline, err = k.Log.Baseline(ctx, s, l)
	return first, err
}

func toIceberg(s *columns.Schema) iceberg.Schema {
	text, err := s.MarshalJSON()
	if err != nil {
		panic(fmt.Sprintf("BUG: a schema cannot be encoded: %v", err))
	}
	return iceberg.Schema{ID: s.ID, JSON: text}
}

// Resume carries out `moldau tables resume`, which has two uses. If the table has stopped because another cluster may use it, Resume
// takes it over. Otherwise it restarts a table that has diverged from its topic; see plan.Table.Resume. The client sets
// q.OnlyTakeOver for the first use, so that a repeated request cannot cause the second.
func (k *Keeper) Resume(ctx context.Context, q tablestate.Request) error {
	h, err := k.head(ctx, q.TableID)
	switch {
	case err != nil:
	case k.CheckAdoption(h) != nil:
		err = k.claim(ctx, h)
	case !q.OnlyTakeOver:
		if err = k.checkUnclaimed(ctx, h); err == nil {
			_, err = k.commit(ctx, h.ID, func(t *plan.Table, m plan.Moment) (*plan.Commit, error) {
				if t.HasUnplacedFork() && !q.FromStart {
					return nil, blamef(CauseDiverged, "the fork of a partition is not found yet; see: moldau tables resume %s", h.Topic)
				}
				return t.Resume(m)
			})
		}
	}
	return ignoreRefusal(err)
}

// Drop marks a table as dropped, and Upkeep deletes its files later. So Drop works even if the object store is down.
// metadataOffset must be an offset in the cluster's metadata log at which the topic's table is turned off.
func (k *Keeper) Drop(ctx context.Context, q tablestate.Request, metadataOffset int64) error {
	return ignoreRefusal(k.changeHead(ctx, q.TableID, func(h *plan.Head) (*plan.Head, error) {
		next := h.Drop(k.now(), metadataOffset)
		next.Dropped.IsDisowned = q.KeepsFiles
		return next, nil
	}))
}
