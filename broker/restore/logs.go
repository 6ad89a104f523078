package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/security/userlist"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/compact"
	producerstate "github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// write fills the data directories. Its final write is the meta.properties of the first directory, because that file lets the node start.
func (r *nodeRestore) write(ctx context.Context, p *plan) error {
	done := newProgress(r.out, "restored", p.sizeBytes)
	w := &logWriter{nodeRestore: r, plan: p, progress: done}
	if err := w.writeLogs(ctx); err != nil {
		return err
	}
	done.finish()
	if n := w.aborted.Load(); n > 0 {
		fmt.Fprintf(r.out, "Aborted the open transactions by writing %s.\n", units.Count(n, "marker"))
	}
	path := filepath.Join(r.settings.Dir, datadir.MetadataDir)
	if err := r.fs.RemoveAll(path); err != nil { // An interrupted restore may have left a partial metadata log.
		return err
	}
	before := quorum.LogScan{Highest: r.point.Metadata.Offset + int64(r.gaps())*offsetGap, Epoch: r.generation * epochGap}
	// If this controller may have voted before, write no metadata log. It must then catch up with the others before it votes again.
	if !r.mayHaveVoted {
		if _, err := quorum.ReplaceLog(r.fs, path, before, p.voters, slices.Values(p.records)); err != nil {
			return err
		}
	}
	if err := userlist.MarkRestored(r.fs, r.settings.Dir); err != nil {
		return err
	}
	if err := r.mark(ctx, r.settings.NodeID); err != nil {
		return err
	}
	for _, d := range slices.Backward(p.dirs) {
		store, err := logstore.Open(logstore.Options{Dir: d.path, FS: r.fs})
		if err != nil {
			return err
		}
		err = store.WriteMetaProperties(logstore.MetaProperties{ClusterID: r.newID, NodeID: r.settings.NodeID, DirectoryID: d.id})
		if err := errors.Join(err, store.Close(p.brokerEpoch)); err != nil {
			return err
		}
	}
	return errors.Join(r.fs.Remove(r.unfinishedPath()), r.fs.SyncDir(r.settings.Dir))
}

type logWriter struct {
	*nodeRestore
	plan     *plan
	progress *progress
	aborted  atomic.Int64
}

func (w *logWriter) configOf(topic string) logstore.Config {
	live := settings.Live{Settings: w.settings}
	return live.TopicConfigs(w.plan.image)(topic).Log
}

const workers = 4

// writeLogs writes all replicas. It marks the directories as cleanly shut down, so that the controller trusts the replicas.
func (w *logWriter) writeLogs(ctx context.Context) (err error) {
	stores := map[*directory]*logstore.Store{}
	defer func() {
		for _, store := range stores {
			err = errors.Join(err, store.Close(w.plan.brokerEpoch))
		}
	}()
	for _, d := range w.plan.dirs {
		if stores[d], err = logstore.Open(logstore.Options{Dir: d.path, FS: w.fs}); err != nil {
			delete(stores, d)
			return err
		}
		if err := w.loadStore(ctx, d, stores[d]); err != nil {
			return err
		}
	}
	logs, missing := make([]*logstore.Log, len(w.plan.replicas)), make([][]catalog.Extent, len(w.plan.replicas))
	all := make([]int, len(logs))
	for i := range all {
		all[i] = i
	}
	err = w.forEachLog(ctx, all, func(ctx context.Context, i int, p replica) (err error) {
		logs[i], missing[i], err = w.openLog(ctx, stores[p.dir], p)
		return err
	})
	if err == nil {
		err = w.appendExtents(ctx, logs, missing)
	}
	if err != nil {
		return err
	}
	return w.forEachLog(ctx, all, func(_ context.Context, i int, p replica) error { return w.endLog(logs[i], p) })
}

func (w *logWriter) forEachLog(ctx context.Context, indexes []int, do func(context.Context, int, replica) error) error {
	return forEach(ctx, indexes, workers, func(ctx context.Context, i int) error {
		p := w.plan.replicas[i]
		if err := do(ctx, i, p); err != nil {
			return fmt.Errorf("%s-%d: %w", p.topic.Name, p.index, err)
		}
		return nil
	})
}

// appendExtents appends missing[i] to each logs[i]. It fills all logs together, so that it downloads an object with many partitions only once.
func (w *logWriter) appendExtents(ctx context.Context, logs []*logstore.Log, missing [][]catalog.Extent) error {
	for window := range w.ReadLogs(ctx, missing) {
		byLog := map[int][]backup.Piece{}
		for _, piece := range window {
			byLog[piece.Log] = append(byLog[piece.Log], piece)
		}
		err := w.forEachLog(ctx, slices.Sorted(maps.Keys(byLog)), func(ctx context.Context, i int, p replica) error {
			for _, piece := range byLog[i] {
				if err := cmp.Or(ctx.Err(), w.appendPiece(logs[i], p, piece)); err != nil {
					return err
				}
				w.progress.add(piece.Size)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

var errLostRecords = errors.New("records cannot be read")

const corruptionAdvice = "Or add --skip-corrupt, which discards the records of those partitions up to the " +
	"corruption. If the corruption is in new records, an older restore point (--at) loses less; after a restore " +
	"has begun, that needs empty directories and --start-over"

// appendPiece appends a downloaded range of batches to a log. If the range is missing or corrupt and SkipCorrupt is set, appendPiece
// empties the log, which then continues after the range. The earlier records must go too, because the lost batches could hold a
// tombstone or an abort marker for them.
func (w *logWriter) appendPiece(log *logstore.Log, p replica, piece backup.Piece) error {
	switch {
	case piece.Err == nil:
		return appendBatches(log, piece.Data)
	case classifyObjectError(piece.Err) == "":
		return piece.Err
	case !w.SkipCorrupt:
		return fmt.Errorf("%w: %w", errLostRecords, piece.Err)
	}
	w.progress.printf("LOST: the offsets %d to %d of %s-%d, because %s%s is %s.\n", p.LogStart, piece.End-1, p.topic.Name, p.index,
		catalog.PacksFolder, piece.Pack, classifyObjectError(piece.Err))
	return log.TruncateFully(piece.End)
}

// loadStore opens the logs that an interrupted restore has left.
func (w *logWriter) loadStore(ctx context.Context, d *directory, store *logstore.Store) error {
	err := store.Load(ctx, func(topic string, _ int32, _ kafkaid.ID) (logstore.Config, logstore.PartitionDirAction) {
		return w.configOf(topic), logstore.KeepLog
	})
	if err != nil {
		return err
	}
	missing := d.sizeBytes
	for _, log := range store.Logs() {
		// Empty a log that cannot be trusted, so that it is restored from the start. That is a corrupt log, or a compacted log after
		// an unclean stop. In a compacted log, batches that were lost in the crash would look like gaps from compaction.
		if _, clean := store.WasCleanShutdown(); !clean && log.Config().Compact || log.Corruption() != nil {
			err = errors.Join(err, log.TruncateFully(0))
		}
		missing -= log.Size()
	}
	if _, usable, unknown := vfs.DiskUsage(w.fs, d.path); unknown == nil && usable < missing {
		return fmt.Errorf("%s needs %s more, and has only %s free", d.path, units.FormatBytes(missing), units.FormatBytes(usable))
	}
	return err
}

// openLog opens or creates the log of a replica. The result missing lists the ranges of batches that the caller must still append.
func (w *logWriter) openLog(ctx context.Context, store *logstore.Store, p replica) (_ *logstore.Log, missing []catalog.Extent, err error) {
	log, ok := store.Log(p.topic.Name, p.index)
	if !ok {
		if log, err = store.CreateLog(p.topic.Name, p.index, p.topic.ID, w.configOf(p.topic.Name)); err != nil {
			return nil, nil, err
		}
	}
	if err := errors.Join(log.SetTopicID(p.topic.ID), log.CreateFiles(), w.claim(ctx, p)); err != nil {
		return nil, nil, err
	}
	if log.EndOffset() <= p.Start {
		if err := w.beginLog(ctx, log, p); err != nil {
			return nil, nil, err
		}
	}
	// Tell the log that its gaps come from compaction. Otherwise it would report them as lost records once the topic is not compacted.
	if p.HasGaps {
		if err := log.InheritHorizon(compact.Horizon{Values: p.End(), Deletions: p.End()}); err != nil {
			return nil, nil, err
		}
	}
	missing = slices.DeleteFunc(slices.Clone(p.Extents), func(e catalog.Extent) bool { return e.End <= log.EndOffset() })
	w.progress.add(catalog.SizeOf(p.Extents) - catalog.SizeOf(missing))
	return log, missing, nil
}

// appendBatches appends the batches of data that the log lacks, and may modify data. It appends in small groups,
// because a log rolls its segment only between appends.
func appendBatches(log *logstore.Log, data []byte) error {
	limit := int(min(log.Config().SegmentBytes/2, 1<<20))
	for b, rest, err := batch.ParseFirstBatch(data); err == nil; b, rest, err = batch.ParseFirstBatch(rest) {
		// Keep the log cleaner from removing the batch's tombstones at once, because the backup may still have the values that they
		// delete.
		b.ClearDeleteHorizon()
	}
	for len(data) > 0 {
		first, rest, err := batch.ParseFirstBatch(data)
		if err != nil {
			return err
		}
		if first.NextOffset() > log.EndOffset() {
			for first.BaseOffset() >= log.EndOffset() {
				b, after, err := batch.ParseFirstBatch(rest)
				if err != nil || len(data)-len(after) > limit || b.LastOffset()-first.BaseOffset() > 1<<30 {
					break
				}
				rest = after
			}
			if err := log.AppendAsFollower(time.Now(), data[:len(data)-len(rest)]); err != nil {
				return err
			}
		}
		data = rest
	}
	return nil
}

// endLog aborts the open transactions and moves the high watermark to the log's end. All replicas of the partition
// get the same bytes, because the appended batches depend only on the restore point.
func (w *logWriter) endLog(log *logstore.Log, p replica) error {
	// If the last offsets have no batch, as after compaction, append an empty batch, so that the log ends where it did before, because
	// groups may have committed offsets up to there.
	if log.EndOffset() < p.End() {
		epoch := p.TieredEpoch
		if n := len(p.Extents); n > 0 {
			epoch = p.Extents[n-1].Epoch
		}
		fields := batch.DefaultHeaderFields(p.End()-1, max(epoch, log.LastEpoch()))
		if err := log.AppendAsFollower(time.Now(), batch.NewEmptyBatch(fields, 0, batch.NoTimestamp)); err != nil {
			return err
		}
	}
	producers := log.ProducerStates()
	// Also abort the transactions whose records are all deleted, because a mirror may have those records and wait for the marker.
	// A producer that the log knows has a later batch or its marker in the log.
	for _, txn := range p.OpenTxns {
		if !log.KnowsProducer(txn.ProducerID) && txn.ProducerID >= 0 && txn.Epoch >= 0 {
			producers = append(producers, producerstate.SnapshotEntry{ProducerID: txn.ProducerID, Epoch: txn.Epoch, TxnFirst: txn.First})
		}
	}
	for _, producer := range producers {
		// Leave a mirrored transaction open: the mirror will copy its marker from the source, or a promotion will abort it.
		if producer.TxnFirst < 0 || batch.IsMirroredProducer(producer.ProducerID) {
			continue
		}
		fields := batch.DefaultHeaderFields(log.EndOffset(), p.epoch)
		fields.ProducerID, fields.ProducerEpoch = producer.ProducerID, producer.Epoch
		// Give the marker the time of the producer's last batch. The restore point's time may come from a wrong clock, which would
		// affect retention.
		at := max(producer.TimestampMs, 0)
		if err := log.AppendAsFollower(time.Now(), batch.NewEndTxnMarker(fields, false, max(producer.CoordinatorEpoch, 0), at)); err != nil {
			return err
		}
		w.aborted.Add(1)
	}
	log.SetHighWatermark(log.EndOffset())
	// An earlier attempt at this restore may have been killed before it had stored the log start offset.
	if log.LocalStartOffset() < p.LogStart {
		return log.AdvanceStartOffset(p.LogStart)
	}
	return nil
}

func forEach[T any](ctx context.Context, items []T, n int, do func(context.Context, T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var running sync.WaitGroup
	for range n {
		running.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(items)) && ctx.Err() == nil; i = next.Add(1) - 1 {
				if err := do(ctx, items[i]); err != nil {
					cancel(err)
				}
			}
		})
	}
	running.Wait()
	return context.Cause(ctx)
}

// progress prints the status of a long operation every five seconds. It is safe for concurrent use.
type progress struct {
	out   io.Writer
	verb  string
	total int64
	began time.Time

	mu struct {
		sync.Mutex
		done    int64
		printed time.Duration
	}
}

func newProgress(out io.Writer, verb string, totalBytes int64) *progress {
	return &progress{out: out, verb: verb, total: totalBytes, began: time.Now()}
}

func (p *progress) add(bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.done += bytes
	if took := time.Since(p.began); took-p.mu.printed >= 5*time.Second {
		p.mu.printed = took
		fmt.Fprintf(p.out, "  %s %s of %s in %v\n", p.verb, units.FormatBytes(p.mu.done), units.FormatBytes(p.total), took.Round(time.Second))
	}
}

func (p *progress) printf(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(p.out, format, args...)
}

func (p *progress) finish() {
	fmt.Fprintf(p.out, "  %s %s in %v\n", p.verb, units.FormatBytes(p.total), time.Since(p.began).Round(10*time.Millisecond))
}
