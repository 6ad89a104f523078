package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path"
	"slices"
	"strconv"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

// UndoOptions holds the options of Undo. Generation is the number that the restore to be reverted gave to its cluster.
type UndoOptions struct {
	Generation int32
	// Apply makes Undo revert the restore. If it is false, Undo only prints what it would do.
	Apply bool
	// DialFunc connects to the brokers of the restored cluster, to see whether they run. Default: the real network.
	DialFunc func(ctx context.Context, network, address string) (net.Conn, error)
}

// quarantineFolder is the key prefix to which Undo moves the restore points and other metadata objects of the restored cluster.
const quarantineFolder = "undone/objects/"

// Undo reverts the newest restore, so that the previous cluster can use the store again. It bars the restored cluster from the store, and
// moves that cluster's restore points and tiered storage metadata to quarantineFolder. If Undo is interrupted, the next call resumes.
func Undo(ctx context.Context, store objectstore.Store, o UndoOptions, out io.Writer) error {
	s, err := openSource(ctx, store)
	if err != nil {
		return err
	}
	undone, err := s.listUndone(ctx)
	if err != nil {
		return err
	}
	hasBegun := slices.Contains(undone, o.Generation)
	if !hasBegun {
		if err := s.checkCanUndo(o.Generation); err != nil {
			return err
		}
	}
	manifests, err := s.listManifests(ctx, o.Generation)
	if err != nil {
		return err
	}
	points, marks := s.keysOfGeneration(o.Generation)
	fmt.Fprintf(out, "Generation %d has %s and %s, which will be moved to %s.\n", o.Generation, units.Count(len(points), "restore point"), units.Count(len(manifests), "tiered storage metadata object"), quarantineFolder)
	fmt.Fprintln(out, "LOST: everything written to the restored cluster. Its nodes can never use the store again.")
	s.listDeletedRecords(ctx, manifests, o.Generation, out)
	s.warnOfUnprotectedRecords(o.Generation, out)
	s.describeNextOwner(o.Generation, out)
	if !o.Apply {
		fmt.Fprintln(out, "\nNothing was changed. To undo the restore, stop its nodes, and run this command again with --apply.")
		return nil
	}
	if !hasBegun {
		sign, err := search{source: s, dial: o.DialFunc, out: out}.findSignOfLife(ctx, o.Generation)
		if sign != "" {
			return fmt.Errorf("generation %d %w: %s. Nothing was changed. Stop its nodes first", o.Generation, ErrStillRuns, sign)
		} else if err != nil {
			return err
		}
	}
	if err := s.Retry(ctx, func() error { return objectstore.PutBytes(ctx, store, objectstore.UndoneKey(o.Generation), nil) }); err != nil {
		return err
	}
	// Move the restore markers last, because they keep a new restore from starting before the undo has finished.
	for _, keys := range [][]string{manifests, {remote.GenerationKey(o.Generation)}, points, marks} {
		if err := forEach(ctx, keys, parallel, s.quarantine); err != nil {
			return fmt.Errorf("the undo is not finished: %w; run the same command again to continue", err)
		}
	}
	fmt.Fprintf(out, "Generation %d has been undone. Move the data directories of its nodes away.\n", o.Generation)
	return nil
}

func (s *source) checkCanUndo(generation int32) error {
	switch newest := s.listing.Generation(); {
	case newest == 0:
		return errors.New("no restore has taken over this store")
	case generation != newest:
		return fmt.Errorf("the store belongs to generation %d, and only that one can be undone now", newest)
	case !slices.ContainsFunc(s.listing.Points, func(n catalog.Name) bool { return n.Generation < generation }):
		return fmt.Errorf("all restore points from before generation %d have expired, so it has the only backup and "+
			"cannot be undone; give the older cluster another prefix in moldau.remote.url", generation)
	}
	return nil
}

func (s *source) describeNextOwner(undone int32, out io.Writer) {
	rest := catalog.Listing{
		Points:   slices.DeleteFunc(slices.Clone(s.listing.Points), func(n catalog.Name) bool { return n.Generation == undone }),
		Restores: slices.DeleteFunc(slices.Clone(s.listing.Restores), func(r catalog.RestoreMarker) bool { return r.Generation == undone }),
	}
	switch owner := rest.Generation(); {
	case owner == 0:
		fmt.Fprintln(out, "The store returns to the original cluster, which resumes its backup within a minute.")
	case owner < undone:
		points, _ := s.keysOfGeneration(owner)
		fmt.Fprintf(out, "The store returns to generation %d, which has %s. If that cluster is running, it "+
			"resumes its backup within a minute. An older cluster resumes only after: moldau restore undo %[1]d\n", owner, units.Count(len(points), "restore point"))
	}
}

// warnOfUnprotectedRecords warns that the restored cluster may have deleted tiered records that the older cluster needs after the
// undo. Such records are safe only while the older cluster's last restore points exist. If its newest remaining restore point is a
// daily or weekly one, the later ones may have expired.
//
// listDeletedRecords reports such losses exactly, but it misses a topic that was deleted as a whole.
func (s *source) warnOfUnprotectedRecords(undone int32, out io.Writer) {
	if last, _ := s.listing.Newest(func(n catalog.Name) bool { return n.Generation < undone }); last.Keep != "" {
		fmt.Fprintf(out, "WARNING: the last restore points of the older cluster may have expired, because its newest is "+
			"the %s one from %s. If the restored cluster has deleted a tiered topic, the older one may have LOST its "+
			"tiered records, too. Read the oldest records of its tiered topics before you abandon the restored cluster.\n",
			last.Keep, formatTime(s.times[last]))
	}
}

func (s *source) listUndone(ctx context.Context) (generations []int32, err error) {
	keys, err := s.listKeys(ctx, objectstore.UndoneFolder)
	for _, key := range keys {
		if n, err := strconv.ParseUint(path.Base(key), 10, 16); err == nil {
			generations = append(generations, int32(n))
		}
	}
	return generations, err
}

func (s *source) listKeys(ctx context.Context, prefix string) (keys []string, err error) {
	objects, err := s.ListObjects(ctx, prefix, "")
	for _, o := range objects {
		keys = append(keys, o.Key)
	}
	return keys, err
}

func (s *source) keysOfGeneration(generation int32) (points, marks []string) {
	for _, n := range s.listing.Points {
		if n.Generation == generation {
			points = append(points, n.Key())
		}
	}
	for _, r := range s.listing.Restores {
		if r.Generation == generation {
			marks = append(marks, r.Key())
		}
	}
	return points, marks
}

// listManifests returns the keys of the tiered storage metadata (manifests and claims) that the cluster of the given
// generation has written. It lists the folders of all topics, because a topic may be in no restore point.
func (s *source) listManifests(ctx context.Context, generation int32) ([]string, error) {
	keys, err := s.listKeys(ctx, remote.TopicsFolder)
	return slices.DeleteFunc(keys, func(key string) bool {
		// Parse only the file name, so that copies of a manifest in other folders match too.
		v, ok := manifest.ParseVersion(manifest.Folder + path.Base(key))
		return !ok || v.Generation != generation
	}), err
}

func partitionPrefix(key string) string { return path.Dir(path.Dir(key)) + "/" }

// listDeletedRecords prints the tiered offsets that the older cluster still expects, but that the restored cluster has
// deleted. generation is the restored cluster's generation, and manifests holds the keys of its tiered storage metadata.
func (s *source) listDeletedRecords(ctx context.Context, manifests []string, generation int32, out io.Writer) {
	var prefixes []string
	for _, key := range manifests {
		prefixes = append(prefixes, partitionPrefix(key))
	}
	report := newProgress(out, "", 0)
	_ = forEach(ctx, slices.Compact(prefixes), parallel, func(ctx context.Context, prefix string) error {
		var newer, older *manifest.Manifest
		err := s.Retry(ctx, func() (err error) {
			if newer, err = (remote.Folder{Store: s.Store, Prefix: prefix}).NewestManifest(ctx); err == nil {
				older, err = remote.Folder{Store: s.Store, Prefix: prefix, Generation: func() int32 { return generation - 1 }}.NewestManifest(ctx)
			}
			if errors.Is(err, remote.ErrNoManifest) {
				return nil
			}
			return err
		})
		if err != nil { // Only warn, because a corrupt manifest may be the reason for the undo.
			report.printf("WARNING: a list of tiered records cannot be read: %v\n", err)
		} else if older != nil && min(newer.Deleted, older.End) > older.Start {
			report.printf("LOST: the offsets %d to %d in %s, because the restored cluster has deleted them.\n", older.Start, min(newer.Deleted, older.End)-1, prefix)
		}
		return nil
	})
}

func (s *source) quarantine(ctx context.Context, key string) error {
	return s.Retry(ctx, func() error {
		switch err := objectstore.CopyObject(ctx, s.Store, key, quarantineFolder+key); {
		case errors.Is(err, objectstore.ErrNotFound):
			return nil // An earlier try has moved it.
		case errors.Is(err, objectstore.ErrCorrupt): // It cannot be decrypted.
			return fmt.Errorf("%w; delete that object", err)
		case err != nil:
			return err
		}
		return s.Store.Delete(ctx, key)
	})
}
