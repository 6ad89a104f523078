package keeper

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
	// storeTries lets a job survive a brief failure of the store. After a longer outage, a new job starts over.
	storeTries = 3
	storePause = 100 * time.Millisecond
	// maxConflicts ends a job that never wins. Each conflict means that another broker has committed.
	maxConflicts = 50
)

var errConflict = errors.New("other brokers change the table all the time")

// ErrNotPublished means that a commit has succeeded, but readers without a catalog do not see it yet. Call Publish to fix that.
var ErrNotPublished = errors.New("version-hint.text is not up to date")

// retry calls the store, up to storeTries times.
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
	return plan.Moment{Now: k.now(), SnapshotID: int64(k.Random()>>1) | 1, Rules: k.Rules, Backup: k.Backup}
}

// head returns the present head of a table, if this broker may change it.
func (k *Keeper) head(ctx context.Context, id string) (*plan.Head, error) {
	h, err := k.headInAnyPlace(ctx, id)
	if err != nil {
		return nil, err
	}
	return h, k.CheckPlace(h)
}

// headInAnyPlace is like head, but accepts a table in another store. Use it for work that touches no file.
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

// CheckPlace returns an error unless a table is in this broker's store.
func (k *Keeper) CheckPlace(h *plan.Head) error {
	if h.Place != k.Place {
		return blamef(CauseStore, "the table is in %s, but moldau.tables.url of this broker names %s; a table cannot move, so set the URL back", h.Place, k.Place)
	}
	return nil
}

// replace stores a head if the journal still has the old one. Otherwise the error is errConflict.
func (k *Keeper) replace(ctx context.Context, old, next *plan.Head) error {
	return Blame(CauseJournal, k.Journal.Write(ctx, old.ID, next, func(heads plan.Heads) error {
		if !old.Is(heads[old.ID]) {
			return errConflict
		}
		return nil
	}))
}

// untilNoConflict calls try with the present head, and again whenever another broker has come first.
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
		// Wait for a random time, so that the losing brokers do not collide again.
		longest := min(max(k.Now().Sub(began), time.Millisecond)*time.Duration(conflicts), 5*time.Second)
		if err := k.Sleep(ctx, time.Duration(k.Random()%uint64(longest))); err != nil {
			return err
		}
	}
}

// changeHead makes a change that needs no file.
func (k *Keeper) changeHead(ctx context.Context, id string, change func(*plan.Head) (*plan.Head, error)) error {
	return k.untilNoConflict(ctx, id, func(h *plan.Head) error {
		next, err := change(h)
		if err != nil {
			return err
		}
		return k.replace(ctx, h, next)
	})
}

// commit applies a change to a table. It stores all files first, and the head last. A non-nil result means that the
// change is committed. After an error the outcome is unknown, so the caller must not delete the files.
func (k *Keeper) commit(ctx context.Context, id string, change func(*plan.Table, plan.Moment) (*plan.Commit, error)) (*plan.Commit, error) {
	return k.commitAsOwner(ctx, id, func(t *plan.Table, m plan.Moment) (*plan.Commit, error) {
		if t.Head.Backup == claimedElsewhere { // Another cluster has claimed the table since this job began.
			return nil, k.CheckAdoption(t.Head)
		}
		return change(t, m)
	})
}

// commitAsOwner is like commit, but ignores another cluster's claim.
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

// Publish stores version-hint.text and vN.metadata.json again, for readers without a catalog.
func (k *Keeper) Publish(ctx context.Context, id string) error {
	h, err := k.head(ctx, id)
	if err == nil {
		err = k.checkUnclaimed(ctx, h)
	}
	if err == nil {
		err = k.publish(ctx, h, nil)
	}
	if isRefusal(err) {
		return nil
	}
	return err
}

// IsPublished reports whether version-hint.text is known to name this head's version.
func (k *Keeper) IsPublished(ctx context.Context, h *plan.Head) bool {
	hint, _ := objectstore.GetAll(ctx, k.Store, h.HintKey()) // Publish reports a store that is down.
	version, err := strconv.ParseInt(string(hint), 10, 64)
	return err == nil && version == h.Version
}

// ErrNewerVersion means that the journal has gone back to a head whose files a later version has already deleted.
var ErrNewerVersion = errors.New("has a newer version than this cluster knows")

// OvertakeCopies commits a version above all vN.metadata.json files in the store, if the journal has lost their commits.
// Usually it finds nothing to do.
func (k *Keeper) OvertakeCopies(ctx context.Context, h *plan.Head) error {
	last, err := k.newestVersion(ctx, h)
	if err != nil || last == h.Version {
		return err
	}
	if err := k.checkUnclaimed(ctx, h); err != nil { // The later versions may belong to another cluster that owns the table.
		return err
	}
	_, err = k.commit(ctx, h.ID, func(t *plan.Table, m plan.Moment) (*plan.Commit, error) { return t.Overtake(last, m) })
	if isRefusal(err) {
		return nil
	} else if errors.Is(err, objectstore.ErrNotFound) {
		return fmt.Errorf("%w; %s %w, which can be read by that path, and which a drop does not delete", err, h.Location(), ErrNewerVersion)
	}
	return err
}

// newestVersion returns the head's version, or the highest N of a later vN.metadata.json in the store.
func (k *Keeper) newestVersion(ctx context.Context, h *plan.Head) (int64, error) {
	last := h.Version
	if h.Generation != k.Generation { // The table will be adopted next, which raises its version far enough.
		return last, nil
	}
	err := k.eachPageOf(ctx, h.CopyPrefix(), func(keys []string) error { // List them, because the numbers may have gaps.
		last = max(last, h.NewestCopy(keys))
		return nil
	})
	return last, err
}

// publish stores the files for readers without a catalog. metadata is the head's metadata.json, or nil to load it.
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
		// A later commit may have stored its hint first, and we may just have overwritten it. Then publish the later one.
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

// CheckOwner returns an error if the table that has the topic's name belongs to another topic. h may be nil.
func CheckOwner(h *plan.Head, s *Source) error {
	switch {
	case h == nil || h.TopicID == s.TopicID.String():
		return nil
	case h.Topic == s.Topic:
		return blamef(CauseName, "the table %s belongs to an earlier topic of this name; a user with ALTER on the cluster can copy what is needed of it, and run: moldau tables drop %s", h.Name, h.Topic)
	}
	// Leave the other topic out, because the reader may have no right on it.
	return blamef(CauseName, "the name %s is taken by the table of another topic", h.Name)
}

// confirm returns an error unless the topic's settings, as the controller has them now, pass a check. The check gets nil
// if the table is off.
func (k *Keeper) confirm(ctx context.Context, topic string, isSame func(*Source) bool) error {
	switch s, err := k.Confirm(ctx, topic); {
	case err != nil:
		return blamef(CauseJournal, "this broker cannot confirm the topic's settings with the controller: %w", err)
	case !isSame(s):
		return blamef(CauseJournal, "this broker had old settings of the topic")
	}
	return nil
}

// open returns the head of a topic's table, which it creates or adopts if necessary.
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
		// Another broker has created the table, so our head can never be stored. No sweep will visit our folder, so
		// delete its file now.
		_ = k.Store.Delete(ctx, c.Metadata.Key) // At worst 2 kB stay.
	}
	if err != nil {
		return nil, Blame(CauseJournal, err)
	}
	if len(s.Starts) > 0 { // These partitions may never get an append, which would publish the table.
		return c.Head, k.publish(ctx, c.Head, nil)
	}
	return c.Head, nil
}

// startTimeout is how long FindStarts waits for a leader. Records that retention deletes meanwhile do not count as a gap.
const startTimeout = 10 * time.Second

// FindStarts returns the first ends of a table that is turned on now. Records that a partition deletes or compacts after
// this call count as a gap if the table has not read them. For a partition that is missing from the result, all records
// that it has ever removed count.
//
// answered lists the partitions that need not be asked again.
func (k *Keeper) FindStarts(ctx context.Context, s *Source) (_ map[int32]position.End, answered []int32) {
	ends, isSilent := map[int32]position.End{}, map[int32]bool{}
	for _, l := range slices.Concat(s.Leaders, s.Others) {
		if isSilent[l.Broker] {
			continue
		}
		first, err := k.findStart(ctx, s, l)
		if _, isAnswer := errors.AsType[*kerr.Error](err); err != nil {
			isSilent[l.Broker] = !isAnswer
		} else {
			answered = append(answered, l.Partition)
		}
		if first.Offset > 0 || first.Baseline != (position.Baseline{}) {
			ends[l.Partition] = first
		}
	}
	return ends, answered
}

// findStart may return a partial result together with an error.
func (k *Keeper) findStart(ctx context.Context, s *Source, l checkedread.Leader) (position.End, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	first := position.End{Epoch: -1, ReadEpoch: l.Epoch}
	f, err := k.reader(s, l).FetchAt(ctx, -1, checkedread.Peek) // Offset -1 is below any log start, so only the start is returned.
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

// Resume takes over a table that CheckAdoption rejects, or else resumes one that has diverged; see plan.Table.Resume.
// With OnlyTakeOver it does only the former, so that a repeated request has no further effect.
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
	if isRefusal(err) {
		return nil
	}
	return err
}

// Drop hides a table from its readers, and lets upkeep delete its files. It needs no store. The table must be turned off
// in the cluster's metadata at metadataOffset.
func (k *Keeper) Drop(ctx context.Context, q tablestate.Request, metadataOffset int64) error {
	for {
		heads, err := k.Journal.Read(ctx)
		if h := heads[q.TableID]; err == nil && h != nil && h.Dropped == nil {
			next := h.Drop(k.now(), metadataOffset)
			next.Dropped.IsDisowned = q.KeepsFiles
			err = k.replace(ctx, h, next)
		}
		if !errors.Is(err, errConflict) {
			return Blame(CauseJournal, err)
		}
	}
}
