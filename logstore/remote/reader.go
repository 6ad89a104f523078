package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Reader reads one partition from the bucket, and never waits. If it lacks bytes, it starts a load and returns
// ErrLoading, and after Patience an *UnavailableError. Any goroutine may call it.
//
// Each method takes a range of offsets. Its end must be known to be in the bucket or deleted, as the local start
// offset is. If the manifest in memory may be older than that knowledge, the Reader loads it again.
type Reader struct {
	folder  Folder
	cache   *Cache
	wake    func()
	corrupt atomic.Pointer[manifest.Entry] // The last segment in which a load has found corruption.

	mu struct {
		sync.Mutex

		manifest *manifest.Manifest
		// asOf is the offset below which the manifest counts. Above it, a new leader may still truncate the manifest.
		asOf int64
		// loads counts the manifests that were loaded. It is part of the key of the next load.
		loads    int64
		loadedAt time.Time
		intact   map[listedAux]bool // What checkAuxes has read, from the log start on.
	}
}

// readAhead is how many blocks a sequential reader gets in advance: 160 MB/s if a request takes 50 ms.
const readAhead = 8

// NewReader returns a Reader. It makes no request. wake is called, without a lock, when a load has ended.
func NewReader(f Folder, c *Cache, wake func()) *Reader {
	return &Reader{folder: f, cache: c, wake: wake}
}

// SetManifest gives the Reader the manifest that the leader has just confirmed. With nil, the Reader forgets its manifest.
func (r *Reader) SetManifest(l *manifest.Manifest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.manifest = l; l != nil {
		r.mu.asOf = l.End
	}
	r.mu.loads++
}

// manifestFor returns a manifest that knows all offsets below end.
func (r *Reader) manifestFor(end int64) (*manifest.Manifest, error) {
	r.mu.Lock()
	l, asOf, loads := r.mu.manifest, r.mu.asOf, r.mu.loads
	r.mu.Unlock()
	if l != nil && end <= asOf {
		return l, nil
	}
	type listed struct {
		manifest *manifest.Manifest
		asOf     int64
	}
	got, err := get(r.cache, itemKey{r, r.folder.Prefix + manifest.Folder, loads}, 0, func(ctx context.Context) (listed, int64, error) {
		l, err := r.folder.agreeingManifest(ctx, end)
		return listed{l, end}, 0, err
	})
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	if r.mu.loads == loads {
		r.mu.manifest, r.mu.asOf, r.mu.loadedAt = got.manifest, got.asOf, r.cache.opt.Now()
		r.mu.loads++
	}
	r.mu.Unlock()
	return r.manifestFor(end)
}

// afterMiss forgets the manifest if an object of it is gone, because a newer manifest may no longer name that object.
func (r *Reader) afterMiss(l *manifest.Manifest, end int64, err error) error {
	if _, missing := errors.AsType[*missingError](err); missing {
		r.mu.Lock()
		stale := r.mu.manifest == l && r.cache.opt.Now().Sub(r.mu.loadedAt) >= 10*retryAfter
		r.mu.Unlock()
		if stale {
			r.SetManifest(nil)
			_, _ = r.manifestFor(end) // It starts the load.
		}
	}
	return err
}

// explainGap returns the error for offsets that have left a disk, and that a manifest has no entry for. Nobody may skip
// them, unless they are deleted. A newer manifest may have them, so it looks for one like any load that has failed.
func (r *Reader) explainGap(l *manifest.Manifest, from, end int64) error {
	if from < l.Start {
		return &logstore.OffsetOutOfRangeError{Want: from, Start: l.Start, End: end}
	}
	_, err := get(r.cache, itemKey{r, l.Version.Key(), end}, 0, func(ctx context.Context) (bool, int64, error) {
		newest, err := r.folder.NewestManifest(ctx)
		if err == nil && newest.Version == l.Version {
			err = fmt.Errorf("%s: %w", r.folder.Prefix, &manifest.MissingError{From: from, End: end})
		}
		return true, 0, err
	})
	if err != nil {
		return err
	}
	r.SetManifest(nil)
	_, _ = r.manifestFor(end) // It starts the load.
	return ErrLoading
}

// requireEnd is for a search that has found nothing. That proves nothing if the manifest ends before the range does.
func (r *Reader) requireEnd(l *manifest.Manifest, from, end int64) error {
	if from = max(from, l.Start, l.End); from < end {
		return r.explainGap(l, from, end)
	}
	return nil
}

// entryAt returns the first entry that ends above offset, and whose newest timestamp is at least sinceMs.
func (r *Reader) entryAt(l *manifest.Manifest, offset, sinceMs int64) (e manifest.Entry, ok bool, err error) {
	first := func(entries []manifest.Entry) (manifest.Entry, bool) {
		for _, e := range manifest.Above(entries, offset) {
			if e.MaxTimestampMs >= sinceMs {
				return e, true
			}
		}
		return manifest.Entry{}, false
	}
	for {
		page, paged := first(l.Pages)
		if !paged {
			e, ok = first(l.Entries)
			return e, ok, nil
		}
		entries, err := r.page(page)
		if e, ok = first(entries); ok || err != nil {
			return e, ok, err
		}
		offset = page.End
	}
}

// anyTime is below each timestamp of an entry or a block.
const anyTime = -1

// entryBytes is the size of an entry in memory.
const entryBytes = 56

func (r *Reader) page(page manifest.Entry) ([]manifest.Entry, error) {
	return get(r.cache, itemKey{r, page.PageKey(), 0}, manifest.PageEntries*entryBytes, func(ctx context.Context) ([]manifest.Entry, int64, error) {
		entries, err := r.folder.Page(ctx, page)
		return entries, manifest.PageEntries * entryBytes, err
	})
}

// auxLoad returns the arguments for get and prefetch.
func (r *Reader) auxLoad(e manifest.Entry) (*Cache, itemKey, int64, func(context.Context) (*manifest.Aux, int64, error)) {
	return r.cache, itemKey{r, e.AuxKey(), 0}, 32 * (1 + e.SizeBytes/manifest.BlockBytes), func(ctx context.Context) (*manifest.Aux, int64, error) {
		aux, err := r.folder.Aux(ctx, e)
		if err != nil {
			return nil, 0, r.noteCorruption(e, err)
		}
		aux.Producers = nil // Reads do not need them, and they may be large.
		return aux, int64(256 + 32*(len(aux.Blocks)+len(aux.Aborted))), nil
	}
}

// blockLoad returns the arguments for get and prefetch.
func (r *Reader) blockLoad(e manifest.Entry, b manifest.Block) (*Cache, itemKey, int64, func(context.Context) ([]byte, int64, error)) {
	return r.cache, itemKey{r, e.LogKey(), b.Position}, int64(b.SizeBytes), func(ctx context.Context) ([]byte, int64, error) {
		data, err := r.folder.Block(ctx, e, b)
		return data, int64(len(data)), r.noteCorruption(e, err)
	}
}

func blockAt(aux *manifest.Aux, offset int64) int {
	return sort.Search(len(aux.Blocks), func(i int) bool { return aux.Blocks[i].End > offset })
}

// Records is the result of Reader.Read.
type Records struct {
	// Batches are whole batches. They are shared, so the caller must not change them.
	Batches []byte
	// Aborted lists the aborted transactions that overlap the batches. It is not nil.
	Aborted []producer.AbortedTxn
	// End is the offset after the batches, and UploadEpoch the leader epoch in which they were uploaded.
	End         int64
	UploadEpoch int32
	// Gap is true if the log had no batch in the range when it was uploaded. The caller goes on at the end of the range.
	Gap bool
}

// Read is like logstore.Log.Read: it returns at most maxBytes of batches, beginning with the one that holds the
// offset "from", or with the next. They are from one block, and begin below end. If the manifest says that "from" is
// deleted, the error is a *logstore.OffsetOutOfRangeError.
func (r *Reader) Read(from, end int64, maxBytes int, minOne bool) (Records, error) {
	l, err := r.manifestFor(end)
	if err != nil {
		return Records{}, err
	}
	if from < l.Deleted {
		return Records{}, &logstore.OffsetOutOfRangeError{Want: from, Start: l.Deleted, End: end}
	}
	e, ok, err := r.entryAt(l, from, anyTime)
	switch {
	case err != nil:
		return Records{}, r.afterMiss(l, end, err)
	case !ok:
		return Records{}, r.explainGap(l, from, end)
	case e.Base > from:
		return Records{}, r.explainGap(l, from, min(e.Base, end))
	}
	aux, err := get(r.auxLoad(e))
	if err != nil {
		return Records{}, r.afterMiss(l, end, err)
	}
	i := blockAt(aux, from)
	if i == len(aux.Blocks) { // The Aux was checked against an earlier manifest.
		return Records{}, &UnavailableError{fmt.Errorf("%s%s: %w: it ends before offset %d", r.folder.Prefix, e.AuxKey(), manifest.ErrCorrupt, from)}
	}
	data, err := get(r.blockLoad(e, aux.Blocks[i]))
	if r.isSequential(l, e, aux, i) {
		r.loadAhead(l, e, aux, i, end)
	}
	if err != nil {
		return Records{}, r.afterMiss(l, end, err)
	}
	out, next := Records{Aborted: []producer.AbortedTxn{}}, from
	begin, n := 0, 0
	for rest := data; len(rest) > 0; {
		b, after, err := batch.ParseStoredHeader(rest)
		if err != nil { // The checksum was right, so the writer of the object was wrong.
			return Records{}, &UnavailableError{fmt.Errorf("%s%s: %w", r.folder.Prefix, e.LogKey(), err)}
		}
		if rest = after; b.NextOffset() <= from {
			begin += b.Size()
			continue
		}
		if b.BaseOffset() >= min(e.End, end) {
			if n == 0 && e.End < end { // Only a gap was left of the entry.
				return r.Read(e.End, end, maxBytes, minOne)
			}
			out.Gap = n == 0
			break
		}
		if n+b.Size() > maxBytes && (n > 0 || !minOne) {
			break
		}
		n, next = n+b.Size(), b.NextOffset()
	}
	if out.Batches = data[begin : begin+n : begin+n]; n > 0 {
		r.cache.markRead(itemKey{r, e.LogKey(), aux.Blocks[i].Position})
	}
	for _, a := range aux.Aborted {
		if a.Last >= from && a.First < next {
			out.Aborted = append(out.Aborted, a)
		}
	}
	out.Aborted, out.End, out.UploadEpoch = append(out.Aborted, l.LateAbortsIn(from, next)...), next, e.ID.Epoch
	return out, nil
}

// isSequential reports whether somebody has lately wanted the block before the i-th block of e.
func (r *Reader) isSequential(l *manifest.Manifest, e manifest.Entry, aux *manifest.Aux, i int) bool {
	if i > 0 {
		return r.cache.has(itemKey{r, e.LogKey(), aux.Blocks[i-1].Position})
	}
	if page, paged := l.PageAt(e.Base - 1); paged && !r.cache.has(itemKey{r, page.PageKey(), 0}) {
		return false
	}
	before, ok, _ := r.entryAt(l, e.Base-1, anyTime) // Without its page, it was not read.
	return ok && before.End == e.Base && r.cache.has(itemKey{r, before.AuxKey(), 0})
}

// loadAhead starts the loads that follow the i-th block of e. It asks for the Aux of the next segments early, so
// that small segments are loaded in parallel, too.
func (r *Reader) loadAhead(l *manifest.Manifest, e manifest.Entry, aux *manifest.Aux, i int, end int64) {
	for left := readAhead; ; i = -1 {
		if aux == nil {
			left -= int(1 + (e.SizeBytes-1)/manifest.BlockBytes)
		}
		for i++; aux != nil && i < len(aux.Blocks) && left > 0; i, left = i+1, left-1 {
			if i > 0 && aux.Blocks[i-1].End >= end {
				return
			}
			prefetch(r.blockLoad(e, aux.Blocks[i]))
		}
		var ok bool
		if left < 0 || aux != nil && i < len(aux.Blocks) || e.End >= end {
			return
		}
		if e, ok, _ = r.entryAt(l, e.End, anyTime); !ok { // A page that is loading ends the look ahead.
			return
		}
		aux, _ = prefetch(r.auxLoad(e))
	}
}

// OffsetByTime finds the first record in [from, end) whose timestamp is at or after tsMs, which is 0 or more.
func (r *Reader) OffsetByTime(from, end, tsMs int64) (found logstore.TimestampAndOffset, ok bool, err error) {
	l, err := r.manifestFor(end)
	if err != nil {
		return found, false, err
	}
	for from = max(from, l.Deleted); from < end; {
		var e manifest.Entry
		if e, ok, err = r.entryAt(l, from, tsMs); err != nil {
			return found, false, r.afterMiss(l, end, err)
		}
		if !ok || e.Base >= end {
			return found, false, r.requireEnd(l, from, end)
		}
		if found, ok, err = r.searchEntry(e, from, tsMs); ok || err != nil {
			return found, ok && found.Offset < end, r.afterMiss(l, end, err)
		}
		from = e.End
	}
	return found, false, nil
}

func (r *Reader) searchEntry(e manifest.Entry, from, tsMs int64) (found logstore.TimestampAndOffset, ok bool, err error) {
	aux, err := get(r.auxLoad(e))
	if err != nil {
		return found, false, err
	}
	for _, block := range aux.Blocks[blockAt(aux, from):] {
		if block.MaxTimestampMs < tsMs {
			continue
		}
		data, err := get(r.blockLoad(e, block))
		if err != nil {
			return found, false, err
		}
		r.cache.markRead(itemKey{r, e.LogKey(), block.Position})
		if found, ok, err = searchBatches(data, from, tsMs); err != nil {
			return found, false, &UnavailableError{fmt.Errorf("%s%s: %w", r.folder.Prefix, e.LogKey(), err)}
		}
		if ok {
			return found, found.Offset < e.End, nil
		}
	}
	return found, false, nil
}

func searchBatches(data []byte, from, tsMs int64) (found logstore.TimestampAndOffset, ok bool, err error) {
	for len(data) > 0 && !ok && err == nil {
		var b batch.Batch
		if b, data, err = batch.ParseStored(data); err != nil || b.MaxTimestamp() < tsMs || b.NextOffset() <= from {
			continue
		}
		s := b.NewRecordScanner()
		for correct := b.NewOffsetCorrector(); !ok && s.Next(io.Discard); {
			found = logstore.TimestampAndOffset{Offset: min(correct(s.Offset()), b.LastOffset()), TimestampMs: s.Timestamp(), Epoch: b.LeaderEpoch()}
			ok = found.Offset >= from && found.TimestampMs >= tsMs
		}
		err = s.Err()
		s.Close()
	}
	return found, ok, err
}

// MaxTimestamp returns the newest timestamp of the segments that overlap [from, end), or -1.
func (r *Reader) MaxTimestamp(from, end int64) (int64, error) {
	l, err := r.manifestFor(end)
	if err != nil {
		return -1, err
	}
	newest := int64(-1)
	for from = max(from, l.Deleted); ; {
		e, ok, err := r.entryAt(l, from, max(newest+1, newestWithin(l, from, end)))
		if err != nil {
			return -1, r.afterMiss(l, end, err)
		}
		if !ok || e.Base >= end {
			return newest, r.requireEnd(l, from, end)
		}
		newest, from = e.MaxTimestampMs, e.End
	}
}

// newestWithin returns the newest timestamp of the pages and entries that lie wholly in [from, end). With it, a search
// for the newest timestamp need not load each page.
func newestWithin(l *manifest.Manifest, from, end int64) int64 {
	newest := int64(-1)
	for _, list := range [][]manifest.Entry{l.Pages, l.Entries} {
		for _, e := range manifest.Above(list, from) {
			if e.Base >= from && e.End <= end {
				newest = max(newest, e.MaxTimestampMs)
			}
		}
	}
	return newest
}
