package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// source is a partition of another broker, with all that an import must find out about it.
type source struct {
	batches []batch.Batch
	epochs  []manifest.Epoch
	aborted []producer.AbortedTxn
	states  map[int64][]byte // The producer snapshot at the end of each batch.
	end     int64
	gaps    int64
}

// drawSource returns the overlapping transactions of four producers, with elections and gaps. All are ended.
func drawSource(rng *rand.Rand) *source {
	s, state := &source{epochs: []manifest.Epoch{{}}, states: map[int64][]byte{}}, producer.New(time.Hour)
	add := func(id int64, ends bool) {
		h := batch.DefaultHeaderFields(s.end, s.epochs[len(s.epochs)-1].Epoch)
		h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.Transactional = id, 0, int32(s.end), true
		builder := batch.NewBuilder(h)
		builder.Append(time.Now().UnixMilli(), nil, []byte("one"))
		builder.Append(time.Now().UnixMilli(), nil, []byte("two"))
		b := builder.Build()
		if ends {
			b = batch.NewEndTxnMarker(h, rng.IntN(2) == 0, 0, time.Now().UnixMilli())
		}
		if done, _ := applyBatch(state, b); done != nil && done.Aborted {
			s.aborted = append(s.aborted, done.ToAbortedTxn())
		}
		s.batches, s.end, s.states[b.NextOffset()] = append(s.batches, b), b.NextOffset(), state.EncodeSnapshot()
	}
	for i := range 120 {
		for i > 0 && i < 60 && rng.IntN(6) == 0 {
			if last := s.epochs[len(s.epochs)-1]; rng.IntN(2) == 0 && last.Start < s.end {
				s.epochs = append(s.epochs, manifest.Epoch{Epoch: last.Epoch + 2, Start: s.end})
			} else {
				s.end, s.gaps = s.end+3, s.gaps+3
			}
		}
		add(rng.Int64N(4), rng.IntN(5) == 0)
	}
	for id := range int64(4) {
		add(id, true)
	}
	return s
}

// options copy all but the last batches. A fetch cuts its last batch short.
func (s *source) options() Import {
	return Import{
		Fetch: func(_ context.Context, offset int64) (data []byte, _ error) {
			for _, b := range s.batches {
				if b.NextOffset() > offset {
					data = append(data, b...)
				}
			}
			return data[:min(len(data), 400)], nil
		},
		EpochEnd: func(_ context.Context, epoch int32) (int32, int64, error) {
			i := slices.IndexFunc(s.epochs, func(e manifest.Epoch) bool { return e.Epoch > epoch })
			return s.epochs[i-1].Epoch, s.epochs[i].Start, nil
		},
		LeaderEpoch: 100, End: s.batches[99].NextOffset(), HighWatermark: s.end, SegmentBytes: 500, SegmentAge: time.Hour, ProducerExpiry: time.Hour,
		OnConfirmed: func(manifest.Entry, int64) {},
	}
}

func (s *source) compare(t *testing.T, f Folder, o Import) {
	t.Helper()
	l, err := f.NewestManifest(t.Context())
	if err != nil || l.Start != o.Start || l.End != o.End || l.DivergesAt(s.epochs, s.end) != l.End || len(l.Epochs) == 0 {
		t.Fatalf("%v: the ledger is %+v, want the offsets from %d to %d and the epochs %v", err, l, o.Start, o.End, s.epochs)
	}
	for _, e := range manifest.Above(l.Entries, l.Start) {
		aux, err := f.Aux(t.Context(), e)
		if err != nil {
			t.Fatal(err)
		}
		var want []byte
		for _, b := range s.batches {
			if b.NextOffset() > e.Base && b.BaseOffset() < e.End {
				want = append(want, b...)
			}
		}
		if got, err := f.Block(t.Context(), e, aux.Blocks[0]); err != nil || !slices.Equal(got, want) || len(got) > o.SegmentBytes {
			t.Fatalf("the segment %+v has other bytes: %v", e, err)
		}
		if o.Start > 0 {
			continue // The producers of deleted records are unknown.
		}
		aborted := slices.DeleteFunc(slices.Clone(s.aborted), func(a producer.AbortedTxn) bool { return a.Last < e.Base || a.First >= e.End })
		if diff := cmp.Diff(aborted, aux.Aborted, cmpopts.EquateEmpty(), cmpopts.SortSlices(func(a, b producer.AbortedTxn) bool { return a.First < b.First })); diff != "" {
			t.Fatalf("the aborted transactions of %+v:\n%s", e, diff)
		}
		if !slices.Equal(aux.Producers, s.states[e.End]) {
			t.Fatalf("the producers at offset %d differ", e.End)
		}
	}
}

// breakingStore fails its n-th Put, before or after it has stored the object.
type breakingStore struct {
	objectstore.Store
	left int
}

var errBroken = errors.New("broken")

func (b *breakingStore) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	if b.left--; b.left == 0 {
		return errBroken
	}
	err := b.Store.Put(ctx, key, body, size)
	if b.left == 1 && len(key)%2 == 0 {
		return errBroken
	}
	return err
}

func TestImportGoesOnAfterEachInterruption(t *testing.T) {
	slow.Test(t)
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 0))
		s, store := drawSource(rng), objectstore.NewMem()
		o, interruptions := s.options(), 0
		for ; ; interruptions++ {
			err := Folder{Store: &breakingStore{store, 1 + rng.IntN(20)}}.Import(t.Context(), o)
			if err == nil {
				break
			}
			if !errors.Is(err, errBroken) {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		if s.compare(t, Folder{Store: store}, o); interruptions == 0 {
			t.Errorf("seed %d has no interruption", seed)
		}
	}
}

func TestImportCountsGaps(t *testing.T) {
	s := drawSource(rand.New(rand.NewPCG(1, 0)))
	o, skipped := s.options(), int64(0)
	o.OnConfirmed = func(_ manifest.Entry, n int64) { skipped += n }
	if err := (Folder{Store: objectstore.NewMem()}).Import(t.Context(), o); err != nil || skipped != s.gaps || skipped == 0 {
		t.Errorf("%d offsets were skipped, want %d: %v", skipped, s.gaps, err)
	}
}

func TestSecondImport(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*source, *Import, Folder)
		want   string
	}{
		"more was tiered":                {change: func(*source, *Import, Folder) {}},
		"records were deleted":           {change: func(s *source, o *Import, _ Folder) { o.Start = s.batches[20].LastOffset() }},
		"retention has passed the first": {change: func(s *source, o *Import, _ Folder) { o.Start = s.batches[70].LastOffset() }},
		"an unclean election":            {change: func(s *source, _ *Import, _ Folder) { s.batches[49].SetLeaderEpoch(99) }, want: "other records before offset"},
		"a damaged batch":                {change: func(s *source, _ *Import, _ Folder) { s.batches[90][batch.HeaderLen+9] ^= 1 }, want: "is corrupt"},
		"a transaction without an end":   {change: func(_ *source, o *Import, _ Folder) { o.HighWatermark = o.End }, want: "has no marker"},
		"Moldau has led since":           {change: func(_ *source, _ *Import, f Folder) { f.Claim(t.Context(), manifest.Term{Epoch: 101}) }, want: "has claimed"},
	} {
		t.Run(name, func(t *testing.T) {
			s, f := drawSource(rand.New(rand.NewPCG(2, 0))), Folder{Store: objectstore.NewMem()}
			first, second := s.options(), s.options()
			first.End = s.batches[49].NextOffset()
			if err := f.Import(t.Context(), first); err != nil {
				t.Fatal(err)
			}
			c.change(s, &second, f)
			switch err := f.Import(t.Context(), second); {
			case c.want == "" && err == nil:
				s.compare(t, f, second)
			case c.want == "" || !strings.Contains(fmt.Sprint(err), c.want):
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
