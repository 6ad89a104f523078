package manifest

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// Rival writers and a faulty store are the subject of broker/internal/tests/bucketsim.

// bucket is a store without faults. Each segment in it has ten offsets and ten bytes.
type bucket map[string][]byte

// newBucket returns a bucket with a manifest of generation 0, whose records all have the leader epoch 0.
func newBucket(segments int, change func(*Manifest)) bucket {
	b, l := bucket{}, &Manifest{Version: Version{Number: 1}}
	for i := range int64(segments) {
		e := Entry{Base: 10 * i, End: 10*i + 10, SizeBytes: 10, ID: ObjectID{Random: uint64(i)}}
		if page := l.Append(e, []Epoch{{}}); page != nil {
			b[l.Pages[len(l.Pages)-1].PageKey()] = EncodePage(page)
		}
		b[e.LogKey()], b[e.AuxKey()] = nil, nil
	}
	change(l)
	b[l.Version.Key()] = l.Encode()
	return b
}

// run performs tasks until the writer has none. It counts the deletions of segments.
func (b bucket) run(w *Writer, nowMs int64, f Facts) (deleted int) {
	for t := w.Next(nowMs, f); t.Kind != None; t = w.Next(nowMs, f) {
		r := Result{Data: b[t.Key], Entry: Entry{Base: t.From, End: t.From + 10, SizeBytes: 10, ID: t.ID}}
		switch t.Kind {
		case Put:
			b[t.Key] = t.Data
		case List:
			r.Keys = slices.DeleteFunc(slices.Collect(maps.Keys(b)), func(key string) bool { return key <= t.After || !strings.HasPrefix(key, t.Key) })
			slices.Sort(r.Keys)
		default:
			for _, key := range t.Keys {
				if delete(b, key); strings.HasSuffix(key, ".log") {
					deleted++
				}
			}
		}
		w.Done(nowMs, r)
	}
	return deleted
}

func (b bucket) segments() (n int) {
	for key := range b {
		if strings.HasSuffix(key, ".log") {
			n++
		}
	}
	return n
}

func TestFirstManifest(t *testing.T) {
	const now, delay = 1000, 100
	type outcome struct {
		Start, End        int64
		Segments, Notices int // Segments counts objects.
	}
	for name, c := range map[string]struct {
		segments   int
		trims      []Trim
		generation int32
		facts      Facts
		want       outcome
	}{
		"a clean election keeps all":             {5, nil, 0, Facts{LocalStart: 30, End: 60, Epochs: []Epoch{{0, 0}, {1, 55}}}, outcome{0, 50, 5, 0}},
		"an unclean one cuts within a segment":   {5, nil, 0, Facts{LocalStart: 30, End: 60, Epochs: []Epoch{{0, 0}, {1, 35}}}, outcome{0, 35, 5, 1}},
		"an unclean one cuts within a page":      {1300, nil, 0, Facts{LocalStart: 30, End: 35, Epochs: []Epoch{{0, 0}}}, outcome{0, 35, 1300, 1}},
		"an empty leader deletes no object":      {5, nil, 0, Facts{}, outcome{0, 0, 5, 1}},
		"a lost log start comes from the ledger": {5, []Trim{{20, now}}, 0, Facts{StartIsGuess: true, LocalStart: 50, End: 50}, outcome{20, 50, 5, 0}},
		"a gap before the disk confirms nothing": {5, nil, 0, Facts{LocalStart: 51, End: 70}, outcome{0, 0, 5, 0}},
		"nor does a cut that would leave a gap":  {5, nil, 0, Facts{LocalStart: 50, End: 70, Epochs: []Epoch{{0, 0}, {1, 35}}}, outcome{0, 0, 5, 0}},
		"a gap below the log start is no loss":   {5, nil, 0, Facts{Start: 55, LocalStart: 55, End: 70}, outcome{55, 50, 5, 0}},
		"a restore drops what is on disk":        {5, nil, 1, Facts{LocalStart: 25, End: 45}, outcome{0, 30, 5, 0}},
		"a restore undoes a later deletion":      {5, []Trim{{10, 0}, {40, now}}, 1, Facts{LocalStart: 30, End: 45}, outcome{0, 30, 5, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBucket(c.segments, func(l *Manifest) {
				for _, trim := range c.trims {
					l.Start, l.Trims = trim.Start, c.trims
				}
			})
			w := NewWriter(Term{c.generation, 1}, rand.New(rand.NewPCG(1, 1)))
			c.facts.RetentionBytes, c.facts.DeleteDelayMs = -1, delay
			b.run(w, now, c.facts)
			if diff := cmp.Diff(c.want, outcome{w.Start(now, c.facts), w.End(), b.segments(), len(w.TakeNotices())}); diff != "" {
				t.Fatal(diff)
			}
			// Later, only what is below the log start goes.
			if b.run(w, now+10*delay, c.facts); b.segments() != c.segments-int(c.want.Start/10) {
				t.Errorf("%d objects are left", b.segments())
			}
		})
	}
}

// The partition was added after the restore point, and again after the restore. Both logs begin with the leader epoch 0.
func TestRestoredLogWithoutTieredRecordsAdoptsNone(t *testing.T) {
	for _, start := range []int64{0, 1, 10, 15} {
		b, w := newBucket(5, func(*Manifest) {}), NewWriter(Term{Generation: 1}, rand.New(rand.NewPCG(1, 1)))
		f := Facts{Start: start, LocalStart: start, End: 60, Epochs: []Epoch{{0, 0}}, RetentionBytes: -1}
		if b.run(w, 1000, f); w.Confirmed() == nil || w.End() > start || w.Start(1000, f) != start {
			t.Errorf("a log that starts at %d has the ledger %+v", start, w.Confirmed())
		}
		if b.run(w, 2000, f); b.segments() != 5-int(start/10) { // The later restore points of the old cluster need the others.
			t.Errorf("a log that starts at %d leaves %d segments", start, b.segments())
		}
	}
}

// The bucket was copied while brokers ran: first the segments, and later a manifest that names newer ones, too.
func TestManifestCountsOnlyAsFarAsItsSegmentsAreThere(t *testing.T) {
	for name, c := range map[string]struct {
		segments, copied int
		facts            Facts
		wantEnd          int64 // 0 if the writer must stall.
	}{
		"they have left the disk":        {5, 3, Facts{LocalStart: 50}, 0},
		"one has left the disk":          {5, 3, Facts{LocalStart: 40}, 0},
		"the log start is not known":     {1, 0, Facts{LocalStart: 10, StartIsGuess: true}, 0},
		"the disk still has them":        {5, 3, Facts{LocalStart: 30}, 30},
		"some of them are in a page":     {1300, 1000, Facts{LocalStart: 30}, 10_000},
		"the operator has given them up": {5, 3, Facts{Start: 45, LocalStart: 45}, 45},
	} {
		t.Run(name, func(t *testing.T) {
			b, w := newBucket(c.segments, func(*Manifest) {}), NewWriter(Term{Epoch: 1}, rand.New(rand.NewPCG(1, 1)))
			whole, f := maps.Clone(b), c.facts
			for i := c.copied; i < c.segments; i++ {
				e := Entry{Base: 10 * int64(i), ID: ObjectID{Random: uint64(i)}}
				if delete(b, e.AuxKey()); i > c.copied {
					delete(b, e.LogKey())
				}
			}
			f.End, f.RetentionBytes, f.DeleteDelayMs = 10*int64(c.segments), -1, 100
			b.run(w, 1000, f)
			if _, stalls := errors.AsType[*MissingError](w.Err()); w.End() != c.wantEnd || stalls != (c.wantEnd == 0) {
				t.Fatalf("the ledger ends at %d, and the error is %v", w.End(), w.Err())
			}
			if c.wantEnd == 0 {
				maps.Copy(b, whole)
				if b.run(w, 2000, f); w.End() != f.End || w.Err() != nil {
					t.Errorf("with all objects, the ledger ends at %d, and the error is %v", w.End(), w.Err())
				}
			}
		})
	}
}

func TestGuessedStartWaitsForAManifestThatIsAway(t *testing.T) {
	w := NewWriter(Term{Epoch: 1}, rand.New(rand.NewPCG(1, 1)))
	b, f := bucket{}, Facts{StartIsGuess: true, LocalStart: 50, End: 50, RetentionBytes: -1}
	b.run(w, 1000, f)
	if _, stalls := errors.AsType[*MissingError](w.Err()); !stalls {
		t.Errorf("the error is %v", w.Err())
	}
	maps.Copy(b, newBucket(5, func(*Manifest) {}))
	if b.run(w, 2000, f); w.Err() != nil || w.current.Start != 0 || b.segments() != 5 {
		t.Errorf("the ledger is %+v, with %d segments: %v", w.current, b.segments(), w.Err())
	}
}

func TestBucketThatGoesBackUnderALeaderIsReported(t *testing.T) {
	b, w := bucket{}, NewWriter(Term{}, rand.New(rand.NewPCG(1, 1)))
	upload := func(b bucket, end int64) int {
		b.run(w, end, Facts{End: end, Ready: end, RetentionBytes: -1})
		return len(w.TakeNotices())
	}
	first := upload(b, 10)
	snapshot := maps.Clone(b)
	if second, third := upload(b, 20), upload(snapshot, 30); first+second != 0 || third != 1 {
		t.Errorf("the uploads have %d, %d and %d notices", first, second, third)
	}
}

// The new leader has written beyond the manifest's log start before it reads the manifest.
func TestDeletionBeforeAnUncleanElectionSparesNewRecords(t *testing.T) {
	for _, segments := range []int{0, 5} {
		w := NewWriter(Term{0, 1}, rand.New(rand.NewPCG(1, 1)))
		f := Facts{End: 60, Epochs: []Epoch{{0, 0}, {1, 10}}, RetentionBytes: -1}
		b := newBucket(segments, func(l *Manifest) { l.Start, l.Epochs = 20, []Epoch{{0, 20}}[:min(segments, 1)] })
		if b.run(w, 1000, f); w.Start(1000, f) != 10 {
			t.Errorf("with %d segments, the log starts at %d", segments, w.Start(1000, f))
		}
	}
}

// A million segments expire at once. The next leader must find nothing of them (Aiven's plugin, issue 557).
func TestAMillionSegmentsExpire(t *testing.T) {
	slow.Test(t)
	const segments, kept = 1_000_000, 10
	b, l := bucket{}, &Manifest{Version: Version{Number: 1}}
	for i := range int64(segments) {
		if page := l.Append(Entry{Base: 10 * i, End: 10*i + 10, SizeBytes: 10, ID: ObjectID{Random: uint64(i)}}, nil); page != nil {
			b[l.Pages[len(l.Pages)-1].PageKey()] = EncodePage(page)
		}
	}
	last := l.Entries[len(l.Entries)-1]
	b[l.Version.Key()], b[last.LogKey()], b[last.AuxKey()] = l.Encode(), nil, nil
	f := Facts{LocalStart: l.End, End: l.End, RetentionBytes: 10 * kept}
	w, deleted := NewWriter(Term{Epoch: 1}, rand.New(rand.NewPCG(1, 1))), 0
	for now := range int64(segments/PageEntries + 10) { // A round passes one page.
		f.Start = w.Start(now, f)
		deleted += b.run(w, now, f)
	}
	if size := len(w.Confirmed().Encode()); deleted != segments-kept || size > 1000 || len(b) != 4 {
		t.Errorf("%d segments are deleted, the ledger has %d bytes, and the bucket has %d objects", deleted, size, len(b))
	}
}

// The metadata must not grow with the segments that have expired (Aiven's plugin, issue 557).
func TestExpiredSegmentsLeaveNothing(t *testing.T) {
	slow.Test(t)
	b, w := bucket{}, NewWriter(Term{}, rand.New(rand.NewPCG(1, 1)))
	f := Facts{RetentionBytes: 100, DeleteDelayMs: 5}
	for now := range int64(3000) {
		f.End, f.Ready, f.Epochs = f.End+10, f.End+10, []Epoch{{int32(now), f.End}}
		f.Start = w.Start(now, f)
		f.LocalStart = max(f.Start, w.End())
		b.run(w, now, f)
	}
	if size := len(w.Confirmed().Encode()); size > 1500 || len(b) != 2 || w.End() != 30_000 {
		t.Errorf("the ledger has %d bytes and ends at %d, and the bucket has %d ledgers and claims", size, w.End(), len(b))
	}
}

// The leader of epoch 1 was elected with the offsets below fork, and has written ten more. The leader of epoch 0 returns.
func TestLeaderRecallsTheQuarantinedManifest(t *testing.T) {
	for name, c := range map[string]struct {
		segments           int
		fork, expired      int64 // The other leader has deleted the records below expired.
		epochs             []Epoch
		wantStart, wantEnd int64 // Both are 0 if the writer must stall.
	}{
		"the fork is between segments":         {5, 20, 0, []Epoch{{0, 0}}, 0, 50},
		"it is within a segment":               {5, 25, 0, []Epoch{{0, 0}}, 0, 50},
		"it is within a page":                  {2400, 25, 0, []Epoch{{0, 0}}, 0, 24_000},
		"the other leader had nothing":         {5, 0, 10, []Epoch{{0, 0}}, 0, 50},
		"shared records have expired":          {5, 25, 10, []Epoch{{0, 0}}, 10, 50},
		"a shared page has expired":            {2400, 22_000, 11_000, []Epoch{{0, 0}}, 11_000, 24_000},
		"only the other's records are gone":    {5, 20, 30, []Epoch{{0, 0}}, 20, 50},
		"the segment of the fork is gone":      {5, 25, 35, []Epoch{{0, 0}}, 0, 0},
		"the log has a third history":          {5, 20, 0, []Epoch{{0, 0}, {2, 40}}, 0, 0},
		"it has one only on the disk":          {5, 20, 0, []Epoch{{0, 0}, {2, 48}}, 0, 48},
		"the log does not know its old epochs": {5, 20, 0, []Epoch{{2, 48}}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			b, other := newBucket(c.segments, func(*Manifest) {}), NewWriter(Term{Epoch: 1}, rand.New(rand.NewPCG(1, 1)))
			f := Facts{End: c.fork + 10, Ready: c.fork + 10, Epochs: []Epoch{{0, 0}, {1, c.fork}}, RetentionBytes: -1}
			b.run(other, 1000, f)
			f.Start, f.LocalStart = c.expired, f.End
			b.run(other, 2000, f)

			w := NewWriter(Term{Epoch: 3}, rand.New(rand.NewPCG(2, 2)))
			f = Facts{LocalStart: 10*int64(c.segments) - 5, End: 10 * int64(c.segments), Epochs: c.epochs, RetentionBytes: -1}
			b.run(w, 3000, f)
			if _, stalls := errors.AsType[*MissingError](w.Err()); w.Start(3000, f) != c.wantStart || w.End() != c.wantEnd || stalls != (c.wantEnd == 0) {
				t.Fatalf("the ledger has the offsets %d to %d, and the error is %v", w.Start(3000, f), w.End(), w.Err())
			}
			if _, isKept := b[other.Confirmed().Version.QuarantineKey(TruncatedFolder)]; isKept != (c.wantEnd > 0) {
				t.Errorf("the other leader's ledger is set aside: %v", isKept)
			}
			for offset := c.wantStart; offset < c.wantEnd; offset += 10 {
				e := Entry{Base: offset, ID: ObjectID{Random: uint64(offset / 10)}}
				if _, ok := b[e.LogKey()]; !ok {
					t.Fatalf("%s is deleted", e.LogKey())
				}
			}
		})
	}
}
