package bucketsim

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

var seeds = flag.Uint64("bucket.seeds", 100, "how many seeds to play")

const deleteDelayMs = 3000

// world is a bucket, the committed log of a partition, and its leaders.
type world struct {
	rand    *rand.Rand
	nowMs   int64
	objects map[string][]byte
	leaders []*leader
	late    []func() // Calls that have failed, and will still take effect.
	faults  float64  // The share of calls that fail.

	end    int64
	epochs []manifest.Epoch
	// start is the highest log start offset that any leader has had. trims tells when it rose.
	start int64
	trims []manifest.Trim
	// evicted is the highest end that any leader has confirmed. Replicas may have deleted all below it.
	evicted        int64
	retentionBytes int64

	changes int64 // Of the objects.
	checked [3]int64
	counts  map[string]int
}

type leader struct {
	*manifest.Writer

	start, localStart, end int64
	epochs                 []manifest.Epoch
	weight                 int
	task                   manifest.Task
	steps                  []func() // What is left of the task.
}

type violation struct{ invariant, detail string }

func fail(invariant, format string, args ...any) {
	panic(violation{invariant, fmt.Sprintf(format, args...)})
}

func TestSeeds(t *testing.T) {
	slow.Test(t)
	counts := map[string]int{}
	for seed := uint64(1); seed <= *seeds; seed++ {
		if v := play(seed, counts); v != nil {
			t.Fatalf("seed %d violates %s: %s", seed, v.invariant, v.detail)
		}
	}
	for _, what := range []string{"fenced", "late call", "orphan", "expired", "page", "deleted page", "old copy"} {
		if t.Logf("%8d %s", counts[what], what); counts[what] == 0 {
			t.Errorf("never happened: %s", what)
		}
	}
}

func play(seed uint64, counts map[string]int) (found *violation) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case violation:
			found = &r
		default:
			found = &violation{"no panic", fmt.Sprint(r)}
		}
	}()
	w := &world{rand: rand.New(rand.NewPCG(seed, 0)), nowMs: 1_000_000, objects: map[string][]byte{}, counts: counts}
	w.faults, w.retentionBytes = []float64{0, 0.02, 0.1}[w.rand.IntN(3)], []int64{-1, 30, 100}[w.rand.IntN(3)]
	if seed%50 == 0 {
		w.fillAlmostAPage()
		w.retentionBytes = []int64{30, -1}[seed/50%2]
	}
	w.elect()
	var old map[string][]byte
	for i := range 600 {
		if w.step(); i == 300 {
			old = maps.Clone(w.objects)
		}
	}
	w.heal()
	w.startOnOldCopy(old)
	return nil
}

// fillAlmostAPage begins with a long history, so that the run writes a page, and retention may delete it.
func (w *world) fillAlmostAPage() {
	l := &manifest.Manifest{Version: manifest.Version{Number: 1}}
	w.epochs = []manifest.Epoch{{}}
	for range manifest.PageEntries + manifest.KeptEntries - 1 {
		e := manifest.Entry{Base: w.end, End: w.end + 1, SizeBytes: 1, ID: manifest.ObjectID{Random: w.rand.Uint64()}}
		l.Append(e, w.epochs)
		w.objects[e.LogKey()], w.objects[e.AuxKey()], w.end = nil, nil, e.End
	}
	w.objects[l.Version.Key()], w.evicted = l.Encode(), w.end
}

func (w *world) elect() {
	term := manifest.Term{Epoch: int32(len(w.leaders) + 1)}
	if n := len(w.epochs); n > 0 && w.epochs[n-1].Start == w.end {
		w.epochs = w.epochs[:n-1]
	}
	w.epochs = append(w.epochs, manifest.Epoch{Epoch: term.Epoch, Start: w.end})
	start := w.rand.Int64N(w.start + 1) // A follower may lag behind the log start.
	w.leaders = append(w.leaders, &leader{
		Writer: manifest.NewWriter(term, w.rand), start: start, localStart: max(start, w.rand.Int64N(w.evicted+1)),
		end: w.end, epochs: slices.Clone(w.epochs), weight: []int{1, 1, 5, 20}[w.rand.IntN(4)],
	})
}

func (w *world) step() {
	w.nowMs += w.rand.Int64N(100)
	newest := w.leaders[len(w.leaders)-1]
	switch n := w.rand.IntN(100); {
	case n < 3:
		w.elect()
	case n < 20:
		w.end += 1 + w.rand.Int64N(9)
		newest.end = w.end
	case n < 22 && len(w.late) > 0:
		w.counts["late call"]++
		w.late[0]()
		w.late = w.late[1:]
	default:
		w.advance(w.pickLeader())
	}
	if state := [...]int64{w.changes, w.start, w.evicted}; state != w.checked {
		w.checked = state
		w.check()
	}
}

func (w *world) pickLeader() *leader {
	rivals := w.leaders[max(0, len(w.leaders)-4):]
	for {
		if l := rivals[w.rand.IntN(len(rivals))]; w.rand.IntN(20) < l.weight {
			return l
		}
	}
}

// advance lets a leader take one step. A call takes effect in one step, and its result arrives in a later one.
func (w *world) advance(l *leader) {
	if len(l.steps) > 0 {
		step := l.steps[0]
		l.steps = l.steps[1:]
		step()
		return
	}
	f := manifest.Facts{
		Start: l.start, LocalStart: l.localStart, End: l.end, Epochs: l.epochs, Ready: l.end, BytesAbove: l.end - max(l.End(), l.localStart),
		RetentionBytes: w.retentionBytes, DeleteDelayMs: deleteDelayMs,
	}
	if start := min(l.Start(w.nowMs, f), l.end); start > l.start {
		if start > w.start {
			if w.retentionBytes < 0 || w.end-start < w.retentionBytes {
				fail("retention", "the log start rises to %d, and the log ends at %d", start, w.end)
			}
			w.start, w.trims = start, append(w.trims, manifest.Trim{Start: start, AtMs: w.nowMs})
		}
		l.start, l.localStart = start, max(l.localStart, start)
	}
	if l.task = l.Next(w.nowMs, f); l.task.Kind != manifest.None {
		w.begin(l)
	}
}

func (w *world) begin(l *leader) {
	var r manifest.Result
	call := func(changes bool, apply func()) {
		l.steps = append(l.steps, func() {
			switch {
			case r.Err != nil:
			case w.rand.Float64() >= w.faults:
				apply()
			case changes && w.rand.IntN(2) == 0:
				w.late = append(w.late, apply)
				fallthrough
			default:
				r.Err = errors.New("503")
			}
		})
	}
	switch t := l.task; t.Kind {
	case manifest.Put:
		call(true, func() { w.put(t.Key, t.Data) })
	case manifest.Get:
		call(false, func() {
			if r.Data = w.objects[t.Key]; r.Data == nil {
				r.Err = errors.New("404")
			}
		})
	case manifest.List:
		call(false, func() { r.Keys = w.list(t.Key, t.After) })
	case manifest.Delete:
		for _, key := range t.Keys {
			call(true, func() { w.delete(key) })
		}
	case manifest.Upload:
		r.Entry = manifest.Entry{Base: t.From, End: min(t.To, t.From+1+w.rand.Int64N(20)), ID: t.ID}
		r.Entry.SizeBytes = r.Entry.End - t.From
		call(true, func() { w.put(r.Entry.LogKey(), nil) })
		call(true, func() { w.put(r.Entry.AuxKey(), nil) })
	case manifest.None:
	}
	l.steps = append(l.steps, func() {
		l.Done(w.nowMs, r)
		if _, fenced := errors.AsType[*manifest.FencedError](l.Err()); fenced {
			w.counts["fenced"]++
		}
		// A deposed leader has a shorter log than a later manifest only if it has missed a claim.
		if notices := l.TakeNotices(); len(notices) > 0 && l.end >= w.evicted && l.localStart > w.start {
			fail("no loss", "%v", notices)
		}
		w.evicted = max(w.evicted, l.End())
	})
}

func (w *world) put(key string, data []byte) {
	if old, ok := w.objects[key]; ok && !slices.Equal(old, data) {
		fail("one content", "%s is overwritten", key)
	}
	if strings.HasPrefix(key, manifest.PageFolder) {
		w.counts["page"]++
	}
	w.objects[key] = data
	w.changes++
}

func (w *world) list(prefix, after string) (keys []string) {
	for key := range w.objects {
		if key > after && strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func (w *world) delete(key string) {
	if _, exists := w.objects[key]; !exists {
		return
	}
	l, entries := w.newest()
	id, _ := manifest.ParseObjectID(key)
	switch i := slices.IndexFunc(entries, func(e manifest.Entry) bool { return e.ID == id && e.LogKey() == key }); {
	case i >= 0:
		w.counts["expired"]++
		e := entries[i]
		if at := slices.IndexFunc(w.trims, func(t manifest.Trim) bool { return t.Start >= e.End }); e.End > l.Start || at < 0 || w.nowMs-w.trims[at].AtMs < deleteDelayMs {
			fail("delayed deletion", "%s is deleted, and the log starts at %d", key, l.Start)
		}
	case strings.HasSuffix(key, ".log"):
		w.counts["orphan"]++
	case strings.HasPrefix(key, manifest.PageFolder):
		w.counts["deleted page"]++
	}
	delete(w.objects, key)
	w.changes++
}

// newest returns the manifest that a reader would use, with the entries of its pages.
func (w *world) newest() (*manifest.Manifest, []manifest.Entry) {
	v, ok := manifest.Newest(w.list(manifest.Folder, ""))
	if !ok {
		return new(manifest.Manifest), nil
	}
	l, err := manifest.Decode(v, w.objects[v.Key()])
	var entries []manifest.Entry
	for _, page := range l.Pages {
		more, pageErr := manifest.DecodePage(page, w.objects[page.PageKey()])
		entries, err = append(entries, more...), errors.Join(err, pageErr)
	}
	if err != nil {
		fail("sound ledger", "%v", err)
	}
	return l, manifest.Above(append(entries, l.Entries...), l.Deleted)
}

// check verifies that a reader finds all records that have left a disk.
func (w *world) check() {
	if len(w.objects) > 500 && w.rand.IntN(20) > 0 {
		return // It would take too long.
	}
	l, entries := w.newest()
	if l.Start > w.start {
		fail("no loss", "the ledger starts at %d, and the log at %d", l.Start, w.start)
	}
	next := w.start
	for _, e := range manifest.Above(entries, w.start) {
		_, hasLog := w.objects[e.LogKey()]
		if _, hasAux := w.objects[e.AuxKey()]; !hasLog || !hasAux {
			fail("named objects exist", "%s lacks an object", e.LogKey())
		}
		if e.Base <= next {
			next = e.End
		}
	}
	if next < w.evicted {
		fail("no loss", "the ledger %+v lacks offset %d, and replicas may have deleted all below %d", l.Version, next, w.evicted)
	}
}

// heal lets one last leader work without faults. Afterwards, the bucket must have all records and nothing else.
func (w *world) heal() {
	w.faults = 0
	for _, l := range w.leaders {
		for len(l.steps) > 0 {
			w.advance(l)
		}
	}
	for _, apply := range w.late {
		apply()
	}
	w.elect()
	last := w.leaders[len(w.leaders)-1]
	last.start, last.localStart = w.start, max(last.localStart, w.start)
	for idle, steps := 0, 0; idle < 4; steps++ {
		if w.advance(last); last.task.Kind != manifest.None {
			idle = 0
		} else {
			idle, w.nowMs = idle+1, w.nowMs+deleteDelayMs
		}
		if steps > 20_000 {
			fail("progress", "the last leader does not come to an end")
		}
	}
	w.check()
	l, entries := w.newest()
	if w.end > w.start && last.End() != w.end || last.Err() != nil {
		fail("progress", "the bucket ends at %d, and the log at %d: %v", last.End(), w.end, last.Err())
	}
	want := map[string]bool{l.Version.Key(): true, manifest.Version{Term: l.Version.Term}.Key(): true}
	for _, e := range manifest.Above(entries, l.Start) {
		want[e.LogKey()], want[e.AuxKey()] = true, true
	}
	for _, page := range l.Pages {
		want[page.PageKey()] = true
	}
	for _, key := range slices.Sorted(maps.Keys(w.objects)) {
		if !want[key] {
			fail("no leak", "%s is left", key)
		}
	}
}

// startOnOldCopy gives the next leader an old copy of the bucket. It must not go on there if the copy lacks records.
func (w *world) startOnOldCopy(objects map[string][]byte) {
	w.objects = objects
	w.elect()
	last := w.leaders[len(w.leaders)-1]
	if old, _ := w.newest(); max(old.End, old.Start, last.start) >= last.localStart {
		return
	}
	for range 30 {
		w.advance(last)
	}
	if _, missing := errors.AsType[*manifest.MissingError](last.Err()); !missing || last.Confirmed() != nil {
		fail("no loss", "a leader whose disk begins at %d goes on in an old copy of the bucket: %v", last.localStart, last.Err())
	}
	w.counts["old copy"]++
}
