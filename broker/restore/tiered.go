package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// A restore point holds only the records that were on the brokers' disks. Older records stay in tiered storage, and the
// restored leader takes over their manifest, which lists the tiered segments.

// tieredPart is the range of a partition's offsets that a restore takes from tiered storage, because the backup itself begins after them.
type tieredPart struct {
	*source
	folder     remote.Folder
	start, end int64 // They are equal if the range is empty.
	manifest   *manifest.Manifest
}

// openTiered finds the records of p that tiered storage still has, and the manifest that lists their segments. p is a
// partition of a restore point, and generation is the generation of that restore point.
func (s *source) openTiered(ctx context.Context, generation int32, id catalog.ID, p catalog.Partition) (t tieredPart, err error) {
	t = tieredPart{source: s, folder: remote.FolderOf(s.Store, id.Topic, id.Index), start: p.Start, end: p.Start}
	if p.LogStart == p.Start {
		return t, nil
	}
	h := remote.History{Start: p.LogStart, End: p.Start, Epoch: p.TieredEpoch, MaxEpoch: p.LeaderEpoch}
	if !p.Tiered {
		if h, err = t.historyOfFirstRelease(ctx, h); err != nil {
			return t, err
		}
	}
	own := t.folder
	own.Generation = func() int32 { return generation }
	err = s.Retry(ctx, func() (err error) {
		if t.manifest, t.start, err = own.ManifestOf(ctx, h); errors.Is(err, remote.ErrNoManifest) {
			return nil
		}
		return err
	})
	return t, err
}

// hasLeaderClaimed reports whether a partition leader in the restored cluster of the given generation has written
// tiered storage metadata for any partition of point. Such metadata proves that the restored cluster has run.
func (s *source) hasLeaderClaimed(ctx context.Context, point *catalog.RestorePoint, generation int32) (bool, error) {
	var claimed atomic.Bool
	err := forEach(ctx, slices.Collect(maps.Keys(point.Partitions)), parallel, func(ctx context.Context, id catalog.ID) error {
		prefix := remote.FolderOf(s.Store, id.Topic, id.Index).Prefix
		objects, err := s.ListObjects(ctx, prefix+manifest.Folder, "")
		// A manifest with epoch 0 was written by the restore itself, so it does not prove that the cluster has run.
		for _, o := range objects {
			if v, ok := manifest.ParseVersion(strings.TrimPrefix(o.Key, prefix)); ok && v.Generation == generation && v.Epoch > 0 {
				claimed.Store(true)
			}
		}
		return err
	})
	return claimed.Load(), err
}

func describeLoss(topic string, partition int32, from, start int64) string {
	return fmt.Sprintf("LOST: the offsets %d to %d of %s-%d, because these tiered records are no longer in the store.", from, start-1, topic, partition)
}

// listTieredLosses prints and returns a line for each partition of point whose oldest records are no longer in tiered
// storage. It reads only the lists of segments (manifests), because the segments may be terabytes. If the parameter missing
// is not nil, it also checks that each listed segment exists with the right size, and records the failures in that parameter.
func (s *source) listTieredLosses(ctx context.Context, point *catalog.RestorePoint, im *controller.Image, out io.Writer, missing *findings) (losses []string, err error) {
	type item struct {
		id          catalog.ID
		topic, loss string
	}
	var items []*item
	for t := range im.Topics() {
		for _, p := range t.Partitions {
			items = append(items, &item{id: idOf(t, p), topic: t.Name})
		}
	}
	err = forEach(ctx, items, parallel, func(ctx context.Context, i *item) error {
		p := point.Partitions[i.id]
		t, err := s.openTiered(ctx, point.Name.Generation, i.id, p)
		if err == nil && t.start > p.LogStart {
			i.loss = describeLoss(i.topic, i.id.Index, p.LogStart, t.start)
		}
		if err != nil || missing == nil || t.start == t.end {
			return err
		}
		return t.findMissing(ctx, fmt.Sprintf("%s-%d", i.topic, i.id.Index), missing)
	})
	for _, i := range items {
		if i.loss != "" {
			losses = append(losses, i.loss)
			fmt.Fprintln(out, i.loss)
		}
	}
	return losses, err
}

// entries returns the manifest entries of the tiered segments in t that hold the given offset or later ones.
func (t tieredPart) entries(ctx context.Context, from int64) (entries []manifest.Entry, err error) {
	err = t.Retry(ctx, func() error {
		entries = nil
		for e, err := range t.folder.Entries(ctx, t.manifest, max(from, t.start)) {
			if err != nil || e.Base >= t.end {
				return err
			}
			entries = append(entries, e)
		}
		return nil
	})
	return entries, err
}

// forEachBlock passes the tiered batches to visit, block by block, until visit returns false. It begins with the block of the given offset.
func (t tieredPart) forEachBlock(ctx context.Context, from int64, visit func([]byte) bool) error {
	entries, err := t.entries(ctx, from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		var aux *manifest.Aux
		if err := t.Retry(ctx, func() (err error) { aux, err = t.folder.Aux(ctx, e); return err }); err != nil {
			return err
		}
		for _, b := range aux.Blocks {
			var data []byte
			if b.End <= from {
				continue
			}
			if err := t.Retry(ctx, func() (err error) { data, err = t.folder.Block(ctx, e, b); return err }); err != nil {
				return err
			}
			if !visit(batchesBelow(data, min(e.End, t.end))) {
				return nil
			}
		}
	}
	return nil
}

func batchesBelow(data []byte, end int64) []byte {
	for rest := data; ; {
		h, after, err := batch.ParseStoredHeader(rest)
		if err != nil || h.BaseOffset() >= end {
			return data[:len(data)-len(rest)]
		}
		rest = after
	}
}

// beginLog prepares a log so that the batches of the backup, which begin at p.Start, can be appended. Earlier records are tiered or deleted.
func (w *logWriter) beginLog(ctx context.Context, log *logstore.Log, p replica) error {
	if p.Start == 0 {
		return nil
	}
	t, err := w.openTiered(ctx, w.point.Name.Generation, catalog.ID{Topic: p.topic.ID, Index: p.index}, p.Partition)
	if err != nil {
		return err
	}
	if loss := describeLoss(p.topic.Name, p.index, p.LogStart, t.start); t.start > p.LogStart && !slices.Contains(w.previewed, loss) {
		w.progress.printf("%s\n", loss) // The old cluster has deleted more since the preview.
	}
	from, err := t.diskStart(ctx, p.LeaderEpoch)
	if err == nil && from < t.end {
		if err = w.copyTiered(ctx, log, p, t, from); err == nil {
			return nil
		}
	}
	if log.Err() == nil && w.maySkip(ctx, err) {
		w.progress.printf("WARNING: the tiered records of %s-%d may have aborts from after the restore point: %v\n", p.topic.Name, p.index, err)
	} else if err != nil {
		return fmt.Errorf("copying the last tiered records: %w; if an object cannot be read any more, add --skip-corrupt", err)
	}
	return w.beginAfter(ctx, log, p, t)
}

// maySkip reports whether the restore may continue although reading a tiered object failed with err. One bad object must not block the cluster.
func (w *logWriter) maySkip(ctx context.Context, err error) bool {
	return classifyObjectError(err) != "" || err != nil && w.SkipCorrupt && ctx.Err() == nil
}

// diskStart returns the first offset that the restore writes to the local log. That is normally t.end, the end of the tiered
// records. pointEpoch is the partition's leader epoch in the restore point.
//
// If a leader with a higher epoch uploaded the last tiered segment, that segment may list aborts from after the restore point. The
// restored leader must then upload it again, so diskStart returns the segment's first offset. If a transaction is still open at
// t.end, diskStart goes further back, to the segment in which that transaction begins.
func (t tieredPart) diskStart(ctx context.Context, pointEpoch int32) (int64, error) {
	if t.manifest == nil {
		return t.end, nil
	}
	first := t.end - 1
	entries, err := t.entries(ctx, first)
	if err != nil || len(entries) == 0 || entries[0].ID.Epoch <= pointEpoch {
		return t.end, err
	}
	open, err := t.folder.OpenTxnsAt(ctx, t.manifest, t.end, t.Retry)
	if err != nil {
		return t.end, err
	}
	for _, p := range open {
		first = min(first, p.TxnFirst)
	}
	if entries, err = t.entries(ctx, first); err != nil || len(entries) == 0 {
		return t.end, err
	}
	return max(entries[0].Base, t.start), nil
}

// measureTiered returns how many bytes of tiered segments the restore copies to the disk, for each of this node's replicas in im. It
// leaves out a partition whose manifest cannot be read, because the preview reports that.
func (r *nodeRestore) measureTiered(ctx context.Context, im *controller.Image) map[catalog.ID]int64 {
	var ids []catalog.ID
	for t := range im.Topics() {
		for _, p := range t.Partitions {
			if slices.Contains(p.Replicas, r.settings.NodeID) {
				ids = append(ids, idOf(t, p))
			}
		}
	}
	var mu sync.Mutex
	sizes := map[catalog.ID]int64{}
	_ = forEach(ctx, ids, parallel, func(ctx context.Context, id catalog.ID) error {
		p := r.point.Partitions[id]
		t, err := r.openTiered(ctx, r.point.Name.Generation, id, p)
		from := t.end
		if err == nil {
			from, err = t.diskStart(ctx, p.LeaderEpoch)
		}
		var entries []manifest.Entry
		if err == nil && from < t.end {
			entries, err = t.entries(ctx, from)
		}
		mu.Lock()
		defer mu.Unlock()
		for _, e := range entries {
			sizes[id] += e.SizeBytes
		}
		if classifyObjectError(err) != "" {
			return nil
		}
		return err // The store is down, so do not wait for each of the other partitions.
	})
	return sizes
}

// copyTiered empties the local log, and fills it with the records in tiered storage between the given offset and t.end.
func (w *logWriter) copyTiered(ctx context.Context, log *logstore.Log, p replica, t tieredPart, from int64) error {
	below := t
	below.end, below.manifest = from, t.manifest.Clone()
	err := w.beginAfter(ctx, log, p, below)
	if err != nil {
		return err
	}
	readErr := t.forEachBlock(ctx, from, func(data []byte) bool {
		err = appendBatches(log, data)
		w.progress.add(int64(len(data)))
		return err == nil
	})
	return errors.Join(err, readErr)
}

// beginAfter empties the local log, and makes it continue at the end of the tiered records.
func (w *logWriter) beginAfter(ctx context.Context, log *logstore.Log, p replica, t tieredPart) error {
	if t.start == t.end {
		return log.TruncateFully(t.end)
	}
	// Restore the state only of producers with an open transaction, because endLog may have to abort that transaction.
	// All other producers are fenced or begin a new sequence.
	open, err := t.folder.OpenTxnsAt(ctx, t.manifest, t.end, w.Retry)
	if w.maySkip(ctx, err) {
		w.progress.printf("WARNING: the restore cannot tell which transactions of %s-%d are open at offset %d: %v\n", p.topic.Name, p.index, t.end, err)
	} else if err != nil {
		return fmt.Errorf("finding the open transactions of %s-%d: %w; if that object cannot be read any more, add --skip-corrupt", p.topic.Name, p.index, err)
	}
	open = t.reopenLateAborts(open)
	// Store the list of tiered segments (the manifest) that the restored leader must use. Otherwise it would adopt the newest one,
	// which may come from another restore.
	if !w.ReadOnly {
		t.manifest.Version = manifest.Handover(w.generation)
		if err := w.Retry(ctx, func() error { return t.folder.PutManifest(ctx, t.manifest) }); err != nil {
			return err
		}
	}
	return log.ContinueFromBucket(t.start, t.end, remote.EpochsForLog(t.manifest.Epochs), producer.EncodeSnapshot(open))
}

// reopenLateAborts treats a transaction as still open if its abort marker lies after the tiered records, because that abort may have
// happened after the restore point. It removes such aborts from t.manifest, adds their transactions to the list open, and returns
// that list.
//
// For example, t.end is 100, and the manifest says that a transaction from offset 90 was aborted at offset 120. The transaction now
// counts as open. If the restored log has the marker at offset 120, its leader records the abort again.
func (t tieredPart) reopenLateAborts(open []producer.SnapshotEntry) []producer.SnapshotEntry {
	for _, a := range t.manifest.TakeLateAbortsFrom(t.end) {
		if i := slices.IndexFunc(open, func(p producer.SnapshotEntry) bool { return p.ProducerID == a.ProducerID }); i >= 0 {
			open[i].TxnFirst = min(open[i].TxnFirst, a.First)
		} else if a.First < t.end {
			open = append(open, producer.SnapshotEntry{ProducerID: a.ProducerID, TxnFirst: a.First, LastSequence: -1, LastOffset: -1, CoordinatorEpoch: -1})
		}
	}
	return open
}

// claim fences the old cluster, so that it can no longer upload or delete the partition's tiered segments.
func (w *logWriter) claim(ctx context.Context, p replica) error {
	if w.ReadOnly || p.LogStart == p.Start {
		return nil
	}
	folder := remote.FolderOf(w.source.Store, p.topic.ID, p.index)
	return w.Retry(ctx, func() error { return folder.Claim(ctx, manifest.Term{Generation: w.generation}) })
}
