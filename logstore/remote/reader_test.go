package remote

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// madeUpStore pretends to hold a long partition. Each block is one batch with one record.
type madeUpStore struct {
	*objectstore.Mem // Has the manifest and its pages.

	blocks  int64 // Of a segment.
	block   batch.Batch
	latency time.Duration
	gets    atomic.Int64
}

func newMadeUpStore(tb testing.TB, segments, blocks int64, latency time.Duration) *madeUpStore {
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, 0))
	b.Append(1, nil, make([]byte, manifest.BlockBytes-100))
	s := &madeUpStore{Mem: objectstore.NewMem(), blocks: blocks, block: b.Build(), latency: latency}
	f, l := Folder{Store: s.Mem}, &manifest.Manifest{Version: manifest.Version{Number: 1}}
	var err error
	for i := range segments {
		if page := l.Append(s.entry(i*blocks), nil); page != nil {
			err = errors.Join(err, f.put(tb.Context(), l.Pages[len(l.Pages)-1].PageKey(), manifest.EncodePage(page)))
		}
	}
	if err := errors.Join(err, f.PutManifest(tb.Context(), l)); err != nil {
		tb.Fatal(err)
	}
	return s
}

func (s *madeUpStore) entry(base int64) manifest.Entry {
	return manifest.Entry{Base: base, End: base + s.blocks, SizeBytes: s.blocks * int64(len(s.block)), ID: manifest.ObjectID{Random: uint64(base)}}
}

func (s *madeUpStore) blockAt(offset int64) []byte {
	b := batch.Batch(bytes.Clone(s.block))
	b.SetBaseOffset(offset)
	return b
}

func (s *madeUpStore) Get(ctx context.Context, key string, position, length int64) ([]byte, error) {
	s.gets.Add(1)
	<-time.After(s.latency)
	digits, _, _ := strings.Cut(key, ".")
	base, err := strconv.ParseInt(digits, 10, 64)
	size := int64(len(s.block))
	switch {
	case err != nil:
		return s.Mem.Get(ctx, key, position, length)
	case strings.HasSuffix(key, ".log"):
		return s.blockAt(base + position/size), nil
	}
	aux, b := &manifest.Aux{Entry: s.entry(base)}, batch.Batch(bytes.Clone(s.block))
	for i := range s.blocks {
		b.SetBaseOffset(base + i)
		aux.Blocks = append(aux.Blocks, manifest.Block{End: base + i + 1, Position: i * size, SizeBytes: int32(size), CRC: manifest.Checksum(b)})
	}
	return aux.Encode(), nil
}

// waitingReader is a Reader with the default limits of a broker.
type waitingReader struct {
	*Reader
	news chan struct{}
}

func newWaitingReader(tb testing.TB, f Folder) waitingReader {
	var loads sync.WaitGroup
	tb.Cleanup(loads.Wait)
	cache := NewCache(CacheOptions{Now: time.Now, Start: func(load func(context.Context)) { loads.Go(func() { load(context.Background()) }) }})
	cache.SetLimits(64<<20, 10)
	news := make(chan struct{}, 1)
	return waitingReader{NewReader(f, cache, func() {
		select {
		case news <- struct{}{}:
		default:
		}
	}), news}
}

func (r waitingReader) mustRead(tb testing.TB, offset, end int64) []byte {
	for {
		got, err := r.Read(offset, end, math.MaxInt32, true)
		if err == nil {
			return got.Batches
		}
		select {
		case <-r.news:
		case <-time.After(Patience):
			tb.Fatalf("offset %d: %v", offset, err)
		}
	}
}

// The segments are small, because that is the hard case for the manifest.
func TestFirstByteOfATebibyteTakesFourReads(t *testing.T) {
	const segments, blocks = 1 << 16, 16
	synctest.Test(t, func(t *testing.T) {
		s := newMadeUpStore(t, segments, blocks, 50*time.Millisecond)
		for _, offset := range []int64{0, 16 * manifest.PageEntries, 777_777, segments*blocks - 1} {
			s.gets.Store(0)
			r := newWaitingReader(t, Folder{Store: s})
			got := r.mustRead(t, offset, segments*blocks)
			if synctest.Wait(); !bytes.Equal(got, s.blockAt(offset)) || s.gets.Load() > 4 {
				t.Errorf("offset %d took %d reads, and begins with %x", offset, s.gets.Load(), got[:8])
			}
		}
	})
}

func TestSequentialReaderGetsBlocksAhead(t *testing.T) {
	for name, blocks := range map[string]int64{"large segments": 50, "small segments": 1} {
		synctest.Test(t, func(t *testing.T) {
			s := newMadeUpStore(t, 100/blocks, blocks, 50*time.Millisecond)
			r, began := newWaitingReader(t, Folder{Store: s}), time.Now()
			for offset := range int64(100) {
				r.mustRead(t, offset, 100)
			}
			// One block after the other would take 100 round trips, and twice that with small segments.
			if trips, gets := time.Since(began)/s.latency, s.gets.Load(); int64(trips) > 20+15/blocks || gets != 1+100+100/blocks {
				t.Errorf("%s: %d round trips and %d reads", name, trips, gets)
			}
			if bytes, _ := r.cache.Usage(); bytes > (32+readAhead+2)<<20 { // Half of the cache, and what was ahead.
				t.Errorf("%s: the cache has %d bytes", name, bytes)
			}
		})
	}
}

// A follower may load the manifest just before an unclean leader cuts it.
func TestManifestCountsOnlyBelowTheLocalStartOfItsLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMadeUpStore(t, 3, 1, 0)
		f := Folder{Store: s}
		r := newWaitingReader(t, f)
		r.mustRead(t, 0, 1)
		cut, err := f.NewestManifest(t.Context())
		cut.Truncate(1, nil)
		cut.Version.Epoch++
		if err := errors.Join(err, f.PutManifest(t.Context(), cut)); err != nil {
			t.Fatal(err)
		}
		for err = ErrLoading; errors.Is(err, ErrLoading); time.Sleep(time.Second) {
			_, err = r.Read(1, 3, math.MaxInt32, true)
		}
		if got, ok := errors.AsType[*manifest.MissingError](err); !ok || *got != (manifest.MissingError{From: 1, End: 3}) {
			t.Errorf("a read of records that were cut off ends with %v", err)
		}
	})
}

// BenchmarkColdRead reads one partition from a store that takes 50 ms for each request.
func BenchmarkColdRead(b *testing.B) {
	const end = 1 << 20
	s := newMadeUpStore(b, end/256, 256, 50*time.Millisecond)
	r, offset := newWaitingReader(b, Folder{Store: s}), int64(0)
	b.SetBytes(int64(len(s.block)))
	for b.Loop() {
		r.mustRead(b, offset, end)
		offset++
	}
}

func newLog(tb testing.TB, disk vfs.FS, segmentBytes int64) *logstore.Log {
	s, err := logstore.Open(logstore.Options{FS: disk, Dir: "/data"})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { s.CloseWithoutFlush() })
	l, err := s.CreateLog("t", 0, kafkaid.ID{1}, logstore.Config{SegmentBytes: segmentBytes})
	if err != nil {
		tb.Fatal(err)
	}
	return l
}

func appendBatches(tb testing.TB, l *logstore.Log, sizes ...int) (all []byte) {
	for _, size := range sizes {
		builder := batch.NewBuilder(batch.DefaultHeaderFields(l.EndOffset(), 0))
		builder.Append(time.Now().UnixMilli(), nil, make([]byte, size))
		b := builder.Build()
		if err := l.AppendAsFollower(time.Now(), b); err != nil {
			tb.Fatal(err)
		}
		all = append(all, b...)
	}
	return all
}

func TestUploadedSegmentReadsBackWhole(t *testing.T) {
	old, err := os.ReadFile("../testdata/old-formats/00000000000000000000.log")
	l, f := newLog(t, vfs.NewMemFS(), 5<<20), Folder{Store: objectstore.NewMem()}
	if err := errors.Join(err, l.AppendAsFollower(time.Now(), old)); err != nil {
		t.Fatal(err)
	}
	want := slices.Concat(old, appendBatches(t, l, 10, 600<<10, 600<<10, 2<<20, 10))
	end := l.EndOffset()
	appendBatches(t, l, 4<<20)
	e, err := f.Upload(t.Context(), l, 0, end, manifest.ObjectID{}, time.Now())
	if err := errors.Join(err, f.PutManifest(t.Context(), &manifest.Manifest{Version: manifest.Version{Number: 1}, End: end, Entries: []manifest.Entry{e}})); err != nil {
		t.Fatal(err)
	}
	var got []byte
	r, blocks := newWaitingReader(t, f), 0
	for offset := int64(0); offset < end; blocks++ {
		data := r.mustRead(t, offset, end)
		got = append(got, data...)
		for b, rest, err := batch.ParseStoredHeader(data); err == nil; b, rest, err = batch.ParseStoredHeader(rest) {
			offset = b.NextOffset()
		}
	}
	if !bytes.Equal(got, want) || blocks != 4 {
		t.Errorf("read %d bytes in %d blocks, want %d in 4", len(got), blocks, len(want))
	}
}

// harmingStore calls harm before it reads a segment.
type harmingStore struct {
	objectstore.Store
	harm func()
}

func (s harmingStore) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	s.harm()
	return s.Store.Put(ctx, key, body, size)
}

func TestCorruptSegmentIsNotUploaded(t *testing.T) {
	for _, during := range []bool{false, true} {
		disk, store := vfs.NewMemFS(), objectstore.NewMem()
		l := newLog(t, disk, 1000)
		appendBatches(t, l, 300, 300, 900)
		harm := func() {
			file, _ := disk.OpenFile("/data/t-0/00000000000000000000.log", os.O_RDWR, 0)
			file.WriteAt([]byte{1}, 500)
			file.Close()
		}
		if !during {
			harm()
		}
		_, err := Folder{Store: harmingStore{store, harm}}.Upload(t.Context(), l, 0, 2, manifest.ObjectID{}, time.Now())
		if _, found := errors.AsType[*logstore.CorruptRangeError](err); err == nil || found == during || len(store.Keys()) > 0 {
			t.Errorf("with damage during the upload %v: got %v and the objects %v", during, err, store.Keys())
		}
	}
}

// No checksum covers the offset and the leader epoch of a batch.
func TestFlippedHeaderIsNotUploaded(t *testing.T) {
	for name, flip := range map[string]struct{ at, bit byte }{"a higher offset": {7, 2}, "a lower offset": {7, 1}, "the epoch": {12, 4}} {
		disk, store := vfs.NewMemFS(), objectstore.NewMem()
		l := newLog(t, disk, 1000)
		all := appendBatches(t, l, 300, 300, 900, 900, 900, 900)
		at := batch.Batch(all).Size() + int(flip.at)
		file, _ := disk.OpenFile("/data/t-0/00000000000000000000.log", os.O_RDWR, 0)
		file.WriteAt([]byte{all[at] ^ flip.bit}, int64(at))
		file.Close()
		_, err := Folder{Store: store}.Upload(t.Context(), l, 0, 5, manifest.ObjectID{}, time.Now())
		if _, found := errors.AsType[*logstore.CorruptRangeError](err); !found || len(store.Keys()) > 0 {
			t.Errorf("with %s: got %v and the objects %v", name, err, store.Keys())
		}
	}
}

// BenchmarkUpload measures the broker's own work for a segment: two reads and the checksums.
func BenchmarkUpload(b *testing.B) {
	l := newLog(b, vfs.NewMemFS(), 64<<20)
	for l.SegmentCount() == 1 {
		appendBatches(b, l, 16<<10)
	}
	b.SetBytes(64 << 20)
	for b.Loop() {
		if _, err := (Folder{Store: objectstore.NewMem()}).Upload(b.Context(), l, 0, l.ActiveBaseOffset(), manifest.ObjectID{}, time.Now()); err != nil {
			b.Fatal(err)
		}
	}
}
