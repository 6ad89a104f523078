package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote"
)

// This file chooses a restored node's generation, the number that each restore raises to fence the old cluster, and
// records it in the store. The package comment has an example, and docs/internals/adr/0025-generations.md has the rules.

// idOfGeneration returns the cluster id that the restored cluster gets if this restore uses the given generation number.
func (r *nodeRestore) idOfGeneration(generation int32) string {
	return lineage.NewID(r.clusterID, generation, r.ReadOnly, fmt.Sprint(r.point.Name, r.Brokers))
}

// readNote reads the object (restore marker) with which a restore began the given generation. It returns the zero value if l lists none.
func (s *source) readNote(ctx context.Context, l catalog.Listing, generation int32) (note catalog.RestoreNote, err error) {
	i := slices.IndexFunc(l.Restores, func(r catalog.RestoreMarker) bool { return r.Generation == generation && r.Node < 0 })
	if i < 0 {
		return note, nil
	}
	key := l.Restores[i].Key()
	err = s.Retry(ctx, func() error {
		text, err := objectstore.GetAll(ctx, s.Store, key)
		var ok bool
		if note, ok = catalog.DecodeRestoreNote(text); err == nil && !ok {
			return fmt.Errorf("%s: %w; delete it, and restore all nodes with --start-over", key, catalog.ErrCorrupt)
		}
		return err
	})
	return note, err
}

// lastRestore describes the restore that began the store's newest generation.
type lastRestore struct {
	generation int32
	from       catalog.Name
	hasRun     bool
	hadNode    bool // This node was already restored in that restore's cluster, or has joined it with empty disks.
	isOurs     bool // The current restore is part of that same restore, so this node takes the same generation.
}

func (r *nodeRestore) findLastRestore(ctx context.Context) (last lastRestore, err error) {
	last.generation = r.listing.Generation()
	for _, other := range r.listing.Restores {
		if other.Generation == last.generation {
			last.from, last.hadNode = other.From, last.hadNode || other.Node == r.settings.NodeID
		}
	}
	newest, hasPoint := r.listing.Newest(func(n catalog.Name) bool { return n.Generation == last.generation })
	if last.hasRun = hasPoint; last.from != r.point.Name {
		return last, nil
	}
	switch {
	// The restored cluster has stored no restore point, but it may have run with its backup off. Tiered storage would show that.
	case !hasPoint && last.hadNode:
		last.hasRun, err = r.hasLeaderClaimed(ctx, r.point, last.generation)
	case hasPoint && !last.hadNode:
		last.hadNode, err = r.hasJoinedEmpty(ctx, newest)
	}
	if err != nil || last.hadNode {
		return last, err
	}
	note, err := r.readNote(ctx, r.listing, last.generation)
	// The last restore is the same as this one if it gives the same cluster id. But --start-over asks for a new restore. With that
	// flag, join the last restore only if another node began it with --start-over too, and its cluster has not run yet.
	last.isOurs = note.ClusterID == r.idOfGeneration(last.generation) && (!r.StartOver || note.StartOver && !last.hasRun)
	return last, err
}

// hasJoinedEmpty reports whether this node has joined a restored cluster by starting with empty disks. The parameter name is a
// restore point of that cluster. Call it only for a node that has not finished a restore.
//
// The proof is that the node has registered itself in that restore point's metadata. A restore also writes registrations for
// brokers, so those do not count. They are recognized by their incarnation id.
func (r *nodeRestore) hasJoinedEmpty(ctx context.Context, name catalog.Name) (bool, error) {
	_, im, err := r.load(ctx, name)
	if err != nil {
		return false, err
	}
	_, isController := im.Controller(r.settings.NodeID)
	b, isBroker := im.Broker(r.settings.NodeID)
	if isBroker {
		return b.Incarnation != controller.RestoredIncarnation(), nil
	}
	return isController, nil
}

// chooseGeneration sets r.generation and r.newID. If other nodes have begun the same restore, it uses their generation, or else a new one.
func (r *nodeRestore) chooseGeneration(ctx context.Context) (err error) {
	// A read-only restore cannot record its generation in the store, so each node derives the same number from the restore point.
	if r.ReadOnly {
		r.generation = r.point.Name.Generation + 1
	} else if r.generation, err = r.chooseWritingGeneration(ctx); err != nil {
		return err
	}
	if r.generation > lineage.MaxGeneration {
		return fmt.Errorf("the store has had all %d generations", lineage.MaxGeneration)
	}
	r.newID = r.idOfGeneration(r.generation)
	return nil
}

func (r *nodeRestore) chooseWritingGeneration(ctx context.Context) (int32, error) {
	undone, err := r.listUndone(ctx)
	if err != nil {
		return 0, err
	}
	newest := r.listing.Generation()
	if slices.Contains(undone, newest) {
		return 0, fmt.Errorf("the undo of generation %d is not finished; run moldau restore undo %[1]d --apply", newest)
	}
	next := slices.Max(append(undone, newest)) + 1
	if a := r.resumed; a != nil {
		if a.Generation < newest || slices.Contains(undone, a.Generation) {
			return 0, errors.New("this restore was undone, or another has begun since; move the data directories away, and restore again")
		}
		r.mayHaveVoted = a.MayHaveVoted
		return a.Generation, nil
	}
	last, err := r.findLastRestore(ctx)
	samePoint := last.from == r.point.Name
	switch {
	case err != nil:
		return 0, err
	// Refuse, because a startup script that repeats its restore command would otherwise roll a live cluster back.
	case samePoint && last.hasRun && last.hadNode && !r.StartOver:
		return 0, fmt.Errorf("node %d was restored from this restore point before, or was started without it, and that "+
			"cluster has run since. %s "+
			"If all nodes are lost, choose a newer restore point, or add --start-over", r.settings.NodeID, lostNodesAdvice)
	case r.isAlone():
	case last.isOurs:
		// The restored cluster has run, so a controller may have voted in its elections even if the metadata does not list it.
		r.mayHaveVoted = last.hasRun && r.settings.Roles.Controller
		return newest, nil
	case r.StartOver || last.hasRun || newest == 0:
	// Refuse, because the node may have voted in a controller election since. Restored again, it could vote twice in one epoch.
	case samePoint && last.hadNode:
		return 0, fmt.Errorf("node %d was restored from this restore point before. If only this node has lost its disk, "+
			"start it empty after the others. Otherwise move the directories of all nodes away, and restore them with "+
			"--start-over, this one first", r.settings.NodeID)
	default:
		return 0, fmt.Errorf("a restore from the restore point %v has begun, and all nodes must use the same restore "+
			"point and the same --brokers; use those, or add --start-over and move away the directories of all nodes that it "+
			"has filled", last.from)
	}
	return next, nil
}

// mark stores a restore marker, the object that stops the old cluster's backup and tells the other nodes about this
// restore. The marker says that the given node has finished or, if node is -1, that the restore has begun.
func (r *nodeRestore) mark(ctx context.Context, node int32) error {
	if r.ReadOnly {
		return nil
	}
	note, err := r.checkNoRival(ctx)
	if err != nil {
		return err
	}
	if note.ClusterID == "" {
		note = catalog.RestoreNote{ClusterID: r.newID, StartOver: r.StartOver}
	}
	own := catalog.RestoreMarker{Generation: r.generation, From: r.point.Name, Node: node}
	if err := r.Retry(ctx, func() error { return objectstore.PutBytes(ctx, r.source.Store, own.Key(), note.Encode()) }); err != nil {
		return fmt.Errorf("%w; a restore must write to the store, unless it has --read-only", err)
	}
	r.hasTakenOver = true
	if err := r.Retry(ctx, func() error { return remote.RaiseGeneration(ctx, r.source.Store, r.generation) }); err != nil {
		return err
	}
	_, err = r.checkNoRival(ctx)
	return err
}

// checkNoRival fails if another restore or an undo has begun since this restore chose its generation. Otherwise it
// returns the content of that generation's restore marker.
func (r *nodeRestore) checkNoRival(ctx context.Context) (note catalog.RestoreNote, err error) {
	undone, err := r.listUndone(ctx)
	if err != nil {
		return note, err
	}
	if slices.Contains(undone, r.generation) {
		return note, fmt.Errorf("generation %d was undone meanwhile; move the data directories away, and run moldau restore undo %[1]d --apply once more", r.generation)
	}
	now, err := r.List(ctx, "")
	if err != nil {
		return note, err
	}
	note, err = r.readNote(ctx, now, r.generation)
	isOther := err == nil && note.ClusterID != "" && note.ClusterID != r.newID
	for _, other := range now.Restores {
		if other.Generation > r.generation || other.Generation == r.generation && (other.From != r.point.Name || isOther) {
			return note, fmt.Errorf("a restore from the restore point %v has begun at the same time; choose one restore "+
				"point and one list of brokers, and restore all nodes with --start-over", other.From)
		}
	}
	return note, err
}
