package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Import describes the copy of a partition from another broker into a folder. The result is what a leader would have
// uploaded: the same batches, with their leader epochs, aborted transactions and producers.
type Import struct {
	// Fetch returns batches from the one that holds the offset on, also those of aborted transactions. The last may be
	// cut short. It returns at least one batch, or an error.
	Fetch func(ctx context.Context, offset int64) ([]byte, error)
	// EpochEnd answers as OffsetForLeaderEpoch does. It is called only if the epoch changes in a gap between batches.
	EpochEnd func(ctx context.Context, epoch int32) (found int32, end int64, err error)
	// LeaderEpoch is that of the broker. It must not be the epoch of a leader that writes to the folder itself.
	LeaderEpoch int32
	// Start is the log start offset. The copy ends with the batch that reaches End, which must not be above the last
	// stable offset. The markers of its transactions are below HighWatermark.
	Start, End, HighWatermark int64
	// An object ends before it exceeds SegmentBytes, or its timestamps span SegmentAge. It is built in memory.
	SegmentBytes int
	SegmentAge   time.Duration
	// ProducerExpiry is producer.id.expiration.ms.
	ProducerExpiry time.Duration
	// OnConfirmed is told of each object that a confirmed manifest names. skipped counts its offsets that the broker
	// did not have, as after compaction.
	OnConfirmed func(e manifest.Entry, skipped int64)
}

// Import makes the folder's manifest reach o.End. It goes on where the manifest ends, and deletes no
// segment. It stops at the first error, and may be called again then.
func (f Folder) Import(ctx context.Context, o Import) error {
	w := manifest.NewWriter(manifest.Term{Epoch: o.LeaderEpoch}, rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())))
	// Deletions are left to the first leader. So two imports at once cannot delete each other's objects.
	facts := manifest.Facts{Start: o.Start, LocalStart: o.Start, End: math.MaxInt64, Ready: o.End, RetentionBytes: -1, DeleteDelayMs: math.MaxInt64}
	m := &importer{Import: o, folder: f, ends: map[int64]producer.CompletedTxn{}}
	var stored *importedSegment
	for {
		// If retention has passed an earlier import, its epochs would be wrong for the offsets in between.
		facts.Purge = w.Confirmed() != nil && 0 < w.Confirmed().End && w.Confirmed().End <= o.Start
		task := w.Next(time.Now().UnixMilli(), facts)
		if task.Kind == manifest.None {
			return nil
		}
		var r manifest.Result
		if task.Kind != manifest.Upload {
			r = f.Do(ctx, task, nil, time.Now())
		} else if stored, r.Err = m.copySegment(ctx, w.Confirmed(), task); r.Err == nil {
			r.Entry, facts.Epochs = stored.Entry, stored.epochs
		}
		if w.Done(time.Now().UnixMilli(), r); w.Err() != nil {
			return w.Err()
		}
		if stored != nil && w.End() == stored.Entry.End {
			o.OnConfirmed(stored.Entry, stored.skipped)
			stored = nil
		}
	}
}

// importer is the state of Folder.Import.
type importer struct {
	Import

	folder    Folder
	batches   batchStream
	epoch     int32                  // Of the last batch, or -1.
	producers *producer.StateManager // At batches.next. It is nil before the first segment.
	// ends has the transactions whose markers a look ahead has found, by their first offset.
	ends map[int64]producer.CompletedTxn
}

type importedSegment struct {
	manifest.Aux

	data    []byte
	epochs  []manifest.Epoch
	skipped int64
}

func (m *importer) copySegment(ctx context.Context, l *manifest.Manifest, task manifest.Task) (*importedSegment, error) {
	if m.producers == nil {
		if err := m.resume(ctx, l, task.From); err != nil {
			return nil, err
		}
	}
	s, err := m.readSegment(ctx)
	if err != nil {
		return nil, err
	}
	s.Entry = manifest.Entry{Base: task.From, SizeBytes: int64(len(s.data)), MaxTimestampMs: -1, WrittenMs: time.Now().UnixMilli(), ID: task.ID}
	span := logstore.NewMemorySpan(s.data, task.From)
	defer span.Release()
	if err := indexBlocks(ctx, span, math.MaxInt64, &s.Aux, func(batch.Batch) {}); err != nil {
		return nil, fmt.Errorf("the records from offset %d on: %w", task.From, err)
	}
	m.producers.RemoveTxnsBelowHighWatermark(s.Entry.End)
	m.producers.ExpireIdleProducers(time.Now().UnixMilli())
	s.Producers = m.producers.EncodeSnapshot()
	if err := m.addLaterAborts(ctx, s); err != nil {
		return nil, err
	}
	return s, m.folder.putSegment(ctx, &s.Aux, bytes.NewReader(s.data))
}

// resume takes the producers from the manifest's last segment, unless retention has passed it.
func (m *importer) resume(ctx context.Context, l *manifest.Manifest, from int64) error {
	m.batches, m.producers = batchStream{fetch: m.Fetch, next: from}, producer.New(m.ProducerExpiry)
	if m.epoch = -1; l.End <= m.Start {
		return nil
	}
	m.epoch = manifest.EpochAt(l.Epochs, l.End-1)
	for e, err := range m.folder.Entries(ctx, l, l.End-1) {
		if err != nil {
			return err
		}
		aux, err := m.folder.Aux(ctx, e)
		if err != nil {
			return err
		}
		entries, err := producer.DecodeSnapshot(aux.Producers)
		if err != nil {
			return m.folder.describe(e.AuxKey(), err)
		}
		m.producers.LoadSnapshot(entries, l.End)
	}
	// Two logs are equal up to a batch that has the same offset and epoch in both.
	last := batchStream{fetch: m.Fetch, next: l.End - 1}
	h, _, err := last.peek(ctx)
	if err == nil && (h.NextOffset() != l.End || h.LeaderEpoch() != m.epoch) {
		return fmt.Errorf("the broker has other records before offset %d than an earlier import has copied, as after an unclean election; "+
			"delete the objects below %s, and import again", l.End, m.folder.Prefix)
	}
	return err
}

// readSegment reads the batches of the next object, and applies them to the producers.
func (m *importer) readSegment(ctx context.Context) (*importedSegment, error) {
	s, firstMs := new(importedSegment), int64(-1)
	for m.batches.next < m.End {
		h, raw, err := m.batches.peek(ctx)
		if err != nil {
			return nil, err
		}
		if len(s.data) > 0 && (len(s.data)+len(raw) > m.SegmentBytes || firstMs >= 0 && h.MaxTimestamp()-firstMs > m.SegmentAge.Milliseconds()) {
			break
		}
		if firstMs < 0 {
			firstMs = h.MaxTimestamp()
		}
		if err := m.addEpochs(ctx, s, h); err != nil {
			return nil, err
		}
		done, err := applyBatch(m.producers, h)
		if err != nil {
			return nil, err
		}
		if done != nil {
			if delete(m.ends, done.First); done.Aborted {
				s.Aborted = append(s.Aborted, done.ToAbortedTxn())
			}
		}
		s.data, s.skipped = append(s.data, raw...), s.skipped+max(h.BaseOffset()-m.batches.next, 0)
		m.batches.skip(h, raw)
	}
	return s, nil
}

// addEpochs adds the epochs that begin with the batch, or in the gap before it. They must be those of the replicas' files,
// because a leader truncates a manifest where they differ.
func (m *importer) addEpochs(ctx context.Context, s *importedSegment, h batch.Batch) (err error) {
	at := len(s.epochs)
	for epoch := h.LeaderEpoch(); epoch > m.epoch; {
		before, start := m.epoch, h.BaseOffset()
		if start > m.batches.next && m.epoch >= 0 {
			if before, start, err = m.EpochEnd(ctx, epoch-1); err != nil {
				return err
			}
			if before >= epoch || start < m.batches.next || start > h.BaseOffset() {
				return fmt.Errorf("the broker says that epoch %d begins at offset %d, but its batches have a gap from %d to %d", epoch, start, m.batches.next, h.BaseOffset())
			}
		}
		s.epochs, epoch = slices.Insert(s.epochs, at, manifest.Epoch{Epoch: epoch, Start: start}), before
	}
	m.epoch = max(m.epoch, h.LeaderEpoch())
	return nil
}

func applyBatch(producers *producer.StateManager, h batch.Batch) (*producer.CompletedTxn, error) {
	marker, err := producer.ParseTxnMarker(h)
	if err != nil {
		return nil, err
	}
	return producers.ApplyBatch(h, marker), nil
}

// addLaterAborts adds the transactions that are open at the segment's end, and are aborted afterwards. It reads on until
// it has seen their markers. The lists in the broker's fetch responses would not tell where these are.
func (m *importer) addLaterAborts(ctx context.Context, s *importedSegment) error {
	open := slices.DeleteFunc(m.producers.ListProducers(), func(p producer.SnapshotEntry) bool { return p.TxnFirst < 0 })
	ahead, producers := m.batches, producer.New(m.ProducerExpiry)
	producers.LoadSnapshot(open, ahead.next)
	for _, p := range open {
		for _, known := m.ends[p.TxnFirst]; !known; _, known = m.ends[p.TxnFirst] {
			if ahead.next >= m.HighWatermark {
				return fmt.Errorf("the transaction of producer %d from offset %d has no marker; end it with kafka-transactions abort", p.ProducerID, p.TxnFirst)
			}
			h, raw, err := ahead.peek(ctx)
			if err == nil {
				err = h.CheckCRC()
			}
			if err != nil {
				return err
			}
			done, err := applyBatch(producers, h)
			if err != nil {
				return err
			}
			if done != nil && done.First < s.Entry.End {
				m.ends[done.First] = *done
			}
			ahead.skip(h, raw)
			producers.RemoveTxnsBelowHighWatermark(ahead.next)
		}
		if done := m.ends[p.TxnFirst]; done.Aborted {
			s.Aborted = append(s.Aborted, done.ToAbortedTxn())
		}
	}
	return nil
}

// batchStream reads a partition batch by batch. A copy of it reads on by itself.
type batchStream struct {
	fetch func(context.Context, int64) ([]byte, error)
	next  int64  // The offset after the last batch that was skipped.
	rest  []byte // Of the last fetch.
}

// peek returns the next batch. h differs from raw only for a message in a format from before Kafka 0.11.
func (s *batchStream) peek(ctx context.Context) (h batch.Batch, raw []byte, err error) {
	for fetched := false; ; {
		h, after, err := batch.ParseStoredHeader(s.rest)
		switch {
		case err == nil && h.NextOffset() > s.next:
			return h, s.rest[:len(s.rest)-len(after)], nil
		case err == nil:
			s.rest = after
		case fetched:
			return nil, nil, errors.Join(fmt.Errorf("the broker has sent no valid batch for offset %d", s.next), err)
		default: // A broker cuts the last batch of a response short.
			if s.rest, err = s.fetch(ctx, s.next); err != nil {
				return nil, nil, fmt.Errorf("fetching offset %d: %w", s.next, err)
			}
			fetched = true
		}
	}
}

func (s *batchStream) skip(h batch.Batch, raw []byte) {
	s.next, s.rest = h.NextOffset(), s.rest[len(raw):]
}
