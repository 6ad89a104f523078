package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Do performs a task of a manifest.Writer. log is the source of uploads.
func (f Folder) Do(ctx context.Context, t manifest.Task, log *logstore.Log, now time.Time) (r manifest.Result) {
	switch t.Kind {
	case manifest.Put:
		r.Err = f.put(ctx, t.Key, t.Data)
	case manifest.Get:
		r.Data, r.Err = getDecoded(ctx, f, t.Key, func(data []byte) ([]byte, error) { return data, nil })
	case manifest.List:
		r.Keys, r.Err = f.list(ctx, t.Key, t.After)
	case manifest.Delete:
		for _, key := range t.Keys {
			if r.Err = f.describe(key, f.Store.Delete(ctx, f.Prefix+key)); r.Err != nil {
				break
			}
		}
	case manifest.Upload:
		if r.Err = f.checkNotTakenOver(ctx, t.ID.Term); r.Err == nil && t.Lost != nil {
			r.Entry, r.Err = f.uploadLoss(ctx, log, t, now)
		} else if r.Err == nil {
			r.Entry, r.Err = f.Upload(ctx, log, t.From, t.To, t.ID, now)
		}
	case manifest.None:
	}
	return r
}

// checkNotTakenOver keeps the records of an older generation on its disks. A restore claims only the partitions whose
// tiered records its restore point has.
func (f Folder) checkNotTakenOver(ctx context.Context, ours manifest.Term) error {
	newest, err := NewestGeneration(ctx, f.Store)
	if err == nil && newest > ours.Generation {
		return &manifest.FencedError{Ours: ours, Theirs: manifest.Term{Generation: newest}}
	}
	return err
}

// proofBytes is how much of each segment Upload reads back. The store has checked the rest by its MD5.
const proofBytes = 4096

// Upload stores the batches from the offset "from" to the end of their segment, with their Aux. upTo is the base
// offset of a later segment, and must not be above the last stable offset. If the batches are corrupt, the error
// is a *logstore.CorruptRangeError, and the log knows of the corrupt range.
func (f Folder) Upload(ctx context.Context, log *logstore.Log, from, upTo int64, id manifest.ObjectID, now time.Time) (manifest.Entry, error) {
	// The Aux tells the outcome of each transaction for good, and the markers may be in the active segment.
	if err := log.FlushCommitted(); err != nil {
		return manifest.Entry{}, err
	}
	span, aux, err := f.readSegment(ctx, log, from, upTo, now)
	defer span.Release()
	if err != nil {
		return manifest.Entry{}, err
	}
	aux.Entry.ID = id
	return aux.Entry, f.putSegment(ctx, aux, &checkedBody{span: span, blocks: aux.Blocks, at: -1})
}

// uploadLoss stores a segment without records, which stands for lost offsets before the first one on disk.
func (f Folder) uploadLoss(ctx context.Context, log *logstore.Log, t manifest.Task, now time.Time) (manifest.Entry, error) {
	span := logstore.NewMemorySpan(batch.NewEmptyBatch(batch.DefaultHeaderFields(t.To-1, *t.Lost), 0, batch.NoTimestamp), t.From)
	defer span.Release()
	view := log.View()
	written := view.WriteTime(t.To, now).UnixMilli()
	view.Release()
	aux := &manifest.Aux{Entry: manifest.Entry{Base: t.From, SizeBytes: int64(span.Len()), MaxTimestampMs: -1, WrittenMs: written, ID: t.ID}}
	err := indexBlocks(ctx, span, t.To, aux, func(batch.Batch) {})
	if err == nil {
		aux.Producers, err = log.ProducerSnapshotAt(t.To)
	}
	if err == nil && (log.LocalStartOffset() != t.To || log.HasLostProducers()) {
		err = logstore.ErrStale
	}
	if err != nil {
		return manifest.Entry{}, err
	}
	return aux.Entry, f.putSegment(ctx, aux, &checkedBody{span: span, blocks: aux.Blocks, at: -1})
}

// readSegment takes all that an upload needs from one view of the log. The caller releases the span, also after an error.
func (f Folder) readSegment(ctx context.Context, log *logstore.Log, from, upTo int64, now time.Time) (span logstore.BatchSpan, aux *manifest.Aux, err error) {
	view := log.View()
	defer view.Release()
	wasSound := log.Corruption() == nil
	if span, err = view.Read(logstore.ReadRequest{From: from, UpTo: logstore.ToSegment(upTo), MaxBytes: math.MaxInt32, MinOne: true}); err != nil {
		return span, nil, err
	}
	if corrupt := log.Corruption(); wasSound && corrupt != nil { // The read has found it, and has ended before it.
		return span, nil, corrupt
	}
	aux = &manifest.Aux{Entry: manifest.Entry{Base: from, SizeBytes: int64(span.Len()), MaxTimestampMs: -1, WrittenMs: view.WriteTime(from, now).UnixMilli()}}
	// No checksum covers the offset and the leader epoch of a batch, and the upload may become the only copy.
	isOdd := false
	err = indexBlocks(ctx, span, upTo, aux, func(b batch.Batch) {
		isOdd = isOdd || b.BaseOffset() != aux.Entry.End || b.LeaderEpoch() != log.EpochForOffset(b.BaseOffset())
	})
	if ctx.Err() != nil {
		return span, nil, ctx.Err()
	}
	if err != nil || isOdd {
		// The log must find the corruption itself, so that another replica takes over or the corrupt range is skipped.
		if log.Corruption() == nil {
			_, failed := log.Scrub(from, logstore.ScrubOptions{Pace: func(int) error { return ctx.Err() }})
			err = errors.Join(err, failed)
		}
		if corrupt := log.Corruption(); corrupt != nil {
			return span, nil, corrupt
		}
	}
	if err != nil {
		return span, nil, fmt.Errorf("%s from offset %d: %w", log.Dir(), from, err)
	}
	end := aux.Entry.End
	if aux.Aborted, err = view.AbortedTxns(from, end); err != nil {
		return span, nil, err
	}
	if aux.Producers, err = log.ProducerSnapshotAt(end); err == nil && (log.LocalStartOffset() >= end || log.HasLostProducers()) {
		err = logstore.ErrStale // The snapshot is incomplete. A view does not keep the snapshots of a segment that retention removes.
	}
	return span, aux, err
}

func (f Folder) putSegment(ctx context.Context, aux *manifest.Aux, body io.ReaderAt) error {
	e := aux.Entry
	if err := f.Store.Put(ctx, f.Prefix+e.LogKey(), body, e.SizeBytes); err != nil {
		return f.describe(e.LogKey(), err)
	}
	if err := f.put(ctx, e.AuxKey(), aux.Encode()); err != nil {
		return err
	}
	return f.describe(e.LogKey(), f.readBack(ctx, e, body))
}

// readBack proves that the segment can be read. Credentials may have only the right to write.
func (f Folder) readBack(ctx context.Context, e manifest.Entry, body io.ReaderAt) error {
	want := make([]byte, min(proofBytes, e.SizeBytes))
	at := e.SizeBytes - int64(len(want))
	if _, err := body.ReadAt(want, at); err != nil {
		return err
	}
	got, err := f.Store.Get(ctx, f.Prefix+e.LogKey(), at, objectstore.ToEnd)
	if err == nil && !bytes.Equal(got, want) {
		return errors.New("the store returns other bytes than it was given")
	}
	return err
}

// indexBlocks checks the batches of a span, and fills in the blocks, the end and the newest timestamp of aux.
// visit gets each batch before the end passes it.
func indexBlocks(ctx context.Context, span logstore.BatchSpan, upTo int64, aux *manifest.Aux, visit func(batch.Batch)) error {
	var buf []byte
	e := &aux.Entry
	e.End = e.Base
	for at := int64(0); at < e.SizeBytes && ctx.Err() == nil; {
		left := e.SizeBytes - at
		n := min(left, manifest.BlockBytes)
		for again := true; again; { // Twice if the first batch is larger than a block.
			buf = slices.Grow(buf[:0], int(n))[:n]
			if _, err := span.ReadAt(buf, at); err != nil {
				return err
			}
			if again = n < left && int64(batch.Batch(buf).Size()) > n; again {
				n = min(int64(batch.Batch(buf).Size()), left)
			}
		}
		block := manifest.Block{Position: at, MaxTimestampMs: -1}
		for rest := buf; len(rest) > 0; {
			b, after, err := batch.ParseStoredHeader(rest)
			if err != nil && block.SizeBytes > 0 {
				break // The next block begins with this batch.
			}
			if err == nil {
				err = b.CheckCRC()
			}
			if err != nil {
				return err
			}
			if isFirst := at == 0 && block.SizeBytes == 0; b.NextOffset() <= e.End || b.BaseOffset() < e.End && !isFirst || b.NextOffset() > upTo {
				return fmt.Errorf("a batch with offset %d follows offset %d", b.BaseOffset(), e.End)
			}
			visit(b)
			e.End, rest = b.NextOffset(), after
			block.SizeBytes += int32(b.Size())
			block.MaxTimestampMs = max(block.MaxTimestampMs, b.MaxTimestamp())
		}
		block.End, block.CRC = e.End, manifest.Checksum(buf[:block.SizeBytes])
		aux.Blocks, e.MaxTimestampMs = append(aux.Blocks, block), max(e.MaxTimestampMs, block.MaxTimestampMs)
		at += int64(block.SizeBytes)
	}
	if ctx.Err() == nil && len(aux.Blocks) == 0 {
		return errors.New("the closed segments have no readable batch")
	}
	return ctx.Err()
}

// checkedBody reads a span, and fails if the file no longer has the bytes that indexBlocks has checked.
type checkedBody struct {
	span   logstore.BatchSpan
	blocks []manifest.Block

	mu  sync.Mutex // Held while the file is read, because all readers share buf.
	at  int        // The block in buf, or -1.
	buf []byte
}

// ReadAt implements io.ReaderAt.
func (c *checkedBody) ReadAt(p []byte, off int64) (n int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for n < len(p) {
		if off >= int64(c.span.Len()) {
			return n, io.EOF
		}
		i := sort.Search(len(c.blocks), func(i int) bool { return c.blocks[i].Position > off }) - 1
		b := c.blocks[i]
		if i != c.at {
			c.at, c.buf = -1, slices.Grow(c.buf[:0], int(b.SizeBytes))[:b.SizeBytes]
			if _, err := c.span.ReadAt(c.buf, b.Position); err != nil || manifest.Checksum(c.buf) != b.CRC {
				return n, errors.Join(errors.New("the segment has changed during its upload"), err)
			}
			c.at = i
		}
		copied := copy(p[n:], c.buf[off-b.Position:])
		n, off = n+copied, off+int64(copied)
	}
	return n, nil
}
