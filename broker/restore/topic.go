package restore

import (
	"context"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Topic reads one topic of a restore point. Its methods are safe for concurrent use, except for GroupOffsets.
type Topic struct {
	ID           kafkaid.ID
	RestorePoint string
	Time         time.Time
	Consistent   bool
	Partitions   int32
	Replicas     int16
	Settings     map[string]string // The settings that are set on the topic itself, without the defaults.
	WasMirror    bool
	// Offsets is the number of offsets in all partitions. There may be fewer records, because of compaction and transactions.
	Offsets int64
	// Losses has a message for each partition whose oldest records are missing from tiered storage.
	Losses []string

	name   string
	source *source
	logs   []catalog.Partition
	tiered []tieredPart // The tiered records, by partition.
	point  catalog.Name
	small  smallExtents
	// commits is __consumer_offsets in the same restore point, or nil. Only GroupOffsets reads it.
	commits *Topic
}

// OpenTopic opens the named topic in the newest restore point that matches c and contains the topic, so it also finds deleted topics.
// If several topics have had this name, c must have a time or name a restore point; otherwise OpenTopic prints those topics and fails.
func OpenTopic(ctx context.Context, store objectstore.Store, c Choice, name string, out io.Writer) (*Topic, error) {
	s, err := openSource(ctx, store)
	if err != nil {
		return nil, err
	}
	chosen, err := s.choose(c)
	if err == nil && c.RestorePoint == "" {
		chosen, err = s.chooseLifetime(ctx, c, name, out)
	}
	if err != nil {
		return nil, err
	}
	point, im, err := s.load(ctx, chosen)
	if err != nil {
		return nil, err
	}
	t, ok := im.Topic(name)
	if !ok || isLeftOut(point, t) {
		return nil, fmt.Errorf("the restore point %v has no topic %s, or excludes it; see moldau backup list --topic %[2]s", chosen, name)
	}
	found := s.newTopic(point, im, t)
	if offsets, ok := im.Topic(offsetsTopic); ok {
		found.commits = s.newTopic(point, im, offsets)
	}
	return found, found.openManifests(ctx)
}

// newTopic returns a reader for the topic t in a restore point. Call openManifests before reading records.
func (s *source) newTopic(point *catalog.RestorePoint, im *controller.Image, t *controller.Topic) *Topic {
	found := &Topic{
		RestorePoint: point.Name.String(), Time: s.times[point.Name], Consistent: point.Name.Consistent, Partitions: int32(len(t.Partitions)),
		Replicas: int16(len(t.Partitions[0].Replicas) - len(t.Partitions[0].Adding)), Settings: maps.Clone(im.ResourceConfig(controller.KindTopic, t.Name)),
		ID: t.ID, name: t.Name, source: s, point: point.Name,
	}
	found.WasMirror = found.Settings[config.Mirror] != ""
	delete(found.Settings, config.Mirror) // The restored topic must accept writes, which a mirror does not.
	for _, p := range t.Partitions {
		log := point.Partitions[idOf(t, p)]
		found.logs, found.Offsets = append(found.logs, log), found.Offsets+log.End()-log.LogStart
	}
	return found
}

// Range returns the first offset of a partition, and the one after its last.
func (t *Topic) Range(partition int32) (start, end int64) {
	return t.logs[partition].LogStart, t.logs[partition].End()
}

// openManifests locates the tiered records. It runs only once, so that every read of a partition begins at the same offset.
func (t *Topic) openManifests(ctx context.Context) error {
	for i := range t.Partitions {
		log := &t.logs[i]
		part, err := t.source.openTiered(ctx, t.point.Generation, catalog.ID{Topic: t.ID, Index: i}, *log)
		if err != nil {
			return err
		}
		if t.tiered = append(t.tiered, part); part.start > log.LogStart {
			t.Losses = append(t.Losses, describeLoss(t.name, i, log.LogStart, part.start))
			t.Offsets, log.LogStart = t.Offsets-(part.start-log.LogStart), part.start
		}
	}
	return nil
}

// batches yields the batches of a partition in order, from tiered storage and then from the backup. It skips those before the given offset.
func (t *Topic) batches(ctx context.Context, partition int32, from int64) iter.Seq2[batch.Batch, error] {
	return func(yield func(batch.Batch, error) bool) {
		log, more := t.logs[partition], true
		visit := func(data []byte) bool {
			for more && len(data) > 0 {
				b, rest, err := batch.ParseStored(data)
				if data = rest; err != nil {
					yield(nil, err)
					more = false
				} else if b.NextOffset() > from {
					from, more = b.NextOffset(), yield(b, nil)
				}
			}
			return more
		}
		if from < log.Start {
			err := t.tiered[partition].forEachBlock(ctx, from, visit)
			if err != nil {
				yield(nil, err)
			}
			if err != nil || !more {
				return
			}
		}
		extents := slices.DeleteFunc(slices.Clone(log.Extents), func(e catalog.Extent) bool { return e.End <= from })
		for data, err := range t.small.readerFor(ctx, t.source, t.logs, int(partition)).ReadExtents(ctx, extents) {
			if err != nil {
				yield(nil, err)
			}
			if err != nil || !visit(data) {
				return
			}
		}
	}
}

// uncommitted scans a partition, starting at the given offset, and returns the first offset of each aborted or unfinished transaction.
func (t *Topic) uncommitted(ctx context.Context, partition int32, from int64) (map[int64]bool, error) {
	firsts, open := map[int64]bool{}, map[int64]int64{}
	for b, err := range t.batches(ctx, partition, from) {
		if err != nil {
			return nil, err
		}
		first, isOpen := open[b.ProducerID()]
		if b.IsControl() {
			if delete(open, b.ProducerID()); isOpen && isCommit(b) {
				delete(firsts, first)
			}
		} else if b.IsTransactional() && !isOpen {
			open[b.ProducerID()], firsts[b.BaseOffset()] = b.BaseOffset(), true
		}
	}
	return firsts, nil
}

func isCommit(marker batch.Batch) bool {
	records := marker.Records(1 << 10)
	defer records.Close()
	if !records.Next() {
		return false // Compaction empties a marker only when its transaction has no records left.
	}
	kind, ok := batch.ParseControlType(records.Record().Key)
	return ok && kind == batch.ControlCommit
}

// ForEachRecord calls visit for each record of a partition that a read_committed consumer would get after a restore,
// in order, until visit returns an error. A record is valid until visit returns.
func (t *Topic) ForEachRecord(ctx context.Context, partition int32, visit func(offset, timestampMs int64, r *batch.Record) error) error {
	start := t.logs[partition].LogStart
	var uncommitted map[int64]bool // Computed at the first transactional batch, because it needs a second pass.
	skipped := map[int64]bool{}    // For each producer with an open transaction, whether to skip its batches.
	for b, err := range t.batches(ctx, partition, start) {
		if err == nil && b.IsTransactional() && uncommitted == nil {
			uncommitted, err = t.uncommitted(ctx, partition, max(b.BaseOffset(), start))
		}
		if err != nil {
			return err
		}
		if b.IsControl() {
			delete(skipped, b.ProducerID())
			continue
		}
		if b.IsTransactional() {
			if _, open := skipped[b.ProducerID()]; !open {
				skipped[b.ProducerID()] = uncommitted[b.BaseOffset()]
			}
			if skipped[b.ProducerID()] {
				continue
			}
		}
		if err := visitRecords(b, start, visit); err != nil {
			return err
		}
	}
	return nil
}

func visitRecords(b batch.Batch, start int64, visit func(int64, int64, *batch.Record) error) error {
	records := b.Records(1 << 30)
	defer records.Close()
	for records.Next() {
		if records.Offset() >= start {
			if err := visit(records.Offset(), records.Timestamp(), records.Record()); err != nil {
				return err
			}
		}
	}
	return records.Err()
}
