package catalog

import (
	"bytes"
	"compress/gzip"
	"flag"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

var update = flag.Bool("update", false, "write testdata/cuts.json")

var (
	partition = ID{Topic: kafkaid.ID{1}, Index: 2}
	noon      = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
)

// TestFormat holds the format of restore points, which later releases must still read.
func TestFormat(t *testing.T) {
	a, b, c := Extent{0, 5, 1, "p", 0, 70, 7, 0}, Extent{5, 9, 1, "q", 10, 80, 8, 0}, Extent{9, 12, 2, "r", 0, 90, 9, 0}
	full := &RestorePoint{
		Name: Name{Stamp: Stamp{1, noon.UnixMilli()}, Node: 3, Consistent: true, Full: true}, Time: noon, Metadata: &Metadata{Offset: 40, Records: [][]byte{{1, 2}}},
		Partitions: map[ID]Partition{partition: {HighWatermark: 9, LeaderEpoch: 1, Extents: []Extent{a, b}}, {}: {}},
	}
	next := &RestorePoint{
		Name: Name{Stamp: Stamp{1, noon.UnixMilli() + 1}, Node: 3}, Time: noon, Trouble: "why", Metadata: full.Metadata, Pending: []string{"s"},
		Partitions: map[ID]Partition{partition: {Start: 6, LogStart: 1, HighWatermark: 20, LeaderEpoch: 2, Unfinished: true, Extents: []Extent{b, c}}},
	}
	var text bytes.Buffer
	var parent, read *RestorePoint
	for _, point := range []*RestorePoint{full, next} {
		data := point.Encode(parent)
		zip, _ := gzip.NewReader(bytes.NewReader(data))
		io.Copy(&text, zip)
		o, err := Decode(point.Name, data)
		if err == nil {
			read, err = o.Apply(read)
		}
		if diff := cmp.Diff(point, read, cmpopts.EquateEmpty()); err != nil || diff != "" {
			t.Fatal(err, diff)
		}
		parent = point
	}
	if *update {
		os.WriteFile("testdata/cuts.json", text.Bytes(), 0o644)
	}
	if want, _ := os.ReadFile("testdata/cuts.json"); text.String() != string(want) {
		t.Errorf("the format has changed:\n%s", &text)
	}
}

// round runs a round of one partition, whose job gets one extent and the given state of the cleaner.
func round(c *Catalog, at time.Time, n Note, after Cleaning) (Job, *RestorePoint) {
	n.ID = partition
	c.Observe(at, []Expected{{ID: partition, Topic: "t", Leader: 1, LeaderEpoch: n.LeaderEpoch}}, map[ID]*Note{partition: &n}, "")
	var job Job
	for _, job = range c.Jobs()[1] {
		c.Apply(Result{Job: job, Extents: []Extent{{Base: job.From, End: job.To, Pack: "p", Size: 100}}, Cleaning: after, HasGaps: after.Below > job.From})
	}
	return job, c.RestorePoint()
}

func TestWhereAnUploadGoesOn(t *testing.T) {
	for name, tc := range map[string]struct {
		note Note
		from int64
	}{
		"the log has grown":               {Note{End: 30, Epochs: []EpochStart{{0, 0}}}, 20},
		"a new leader has all records":    {Note{LeaderEpoch: 1, End: 30, Epochs: []EpochStart{{0, 0}, {1, 20}}}, 20},
		"a new leader has other records":  {Note{LeaderEpoch: 1, End: 30, Epochs: []EpochStart{{0, 0}, {1, 19}}}, 10},
		"a new leader has fewer records":  {Note{LeaderEpoch: 1, End: 15, Epochs: []EpochStart{{0, 0}, {1, 15}}}, 10},
		"retention has passed the backup": {Note{Start: 25, LogStart: 25, End: 30, Epochs: []EpochStart{{0, 25}}}, 25},
	} {
		c := New(nil)
		for _, end := range []int64{10, 20} {
			round(c, noon, Note{End: end, Epochs: []EpochStart{{0, 0}}}, Cleaning{})
		}
		if job, point := round(c, noon, tc.note, Cleaning{}); job.From != tc.from || point.Trouble != "" {
			t.Errorf("%s: the job is %+v, the restore point %+v", name, job, point)
		}
	}
}

func TestCompactionDuringTheBackup(t *testing.T) {
	for name, tc := range map[string]struct {
		epoch int32
		after Cleaning // The first round has ended at 10, and the second ends at 20.
		whole bool
		end   int64
	}{
		"the cleaner has not reached the new records": {1, Cleaning{1, 10, 2, 10}, true, 20},
		"the cleaner has removed only values":         {0, Cleaning{1, 20, 0, 0}, true, 20},
		"only older tombstones are gone":              {0, Cleaning{1, 20, 2, 10}, true, 20},
		"a tombstone may be gone":                     {0, Cleaning{1, 20, 2, 11}, false, 0},
		"a tombstone is being removed":                {0, Cleaning{1, 20, -1, 11}, false, 0},
		"another leader may have removed one earlier": {1, Cleaning{0, 20, 0, 0}, false, 0},
		"a newer record may have replaced one":        {0, Cleaning{1, 21, 0, 0}, false, 20},
	} {
		c := New(nil)
		round(c, noon, Note{End: 10, Compaction: &Compaction{}}, Cleaning{})
		_, point := round(c, noon, Note{LeaderEpoch: tc.epoch, Stable: 20, End: 20, Compaction: &Compaction{}}, tc.after)
		if (point.Trouble == "") != tc.whole || point.Partitions[partition].End() != tc.end {
			t.Errorf("%s: the restore point is %+v", name, point)
		}
	}
}

func TestCleanerMustNotPassWhatTheRestorePointHasDecided(t *testing.T) {
	for name, tc := range map[string]struct {
		before *Compaction
		after  Cleaning // A transaction is open from 15 on, and the restore point ends at 20.
		whole  bool
		end    int64
	}{
		"the cleaner has not run":                     {&Compaction{}, Cleaning{0, 18, 0, 0}, true, 20},
		"the cleaner stays below the transaction":     {&Compaction{}, Cleaning{1, 15, 0, 0}, true, 20},
		"the cleaner may have seen its commit":        {&Compaction{}, Cleaning{1, 16, 0, 0}, false, 20},
		"the topic is not compacted":                  {nil, Cleaning{}, true, 20},
		"the topic has become compacted":              {nil, Cleaning{1, 21, 0, 0}, false, 20},
		"its first tombstones have expired meanwhile": {nil, Cleaning{2, 15, 1, 15}, false, 0},
	} {
		c := New(nil)
		round(c, noon, Note{Stable: 10, End: 10, Compaction: tc.before}, Cleaning{})
		_, point := round(c, noon, Note{Stable: 15, End: 20, Compaction: tc.before}, tc.after)
		if (point.Trouble == "") != tc.whole || point.Partitions[partition].End() != tc.end {
			t.Errorf("%s: the restore point is %+v", name, point)
		}
	}
}

func TestLogWithOtherBatchesIsCopiedAgain(t *testing.T) {
	c := New(nil)
	round(c, noon, Note{End: 10}, Cleaning{})
	c.Observe(noon, []Expected{{ID: partition, Leader: 1}}, map[ID]*Note{partition: {ID: partition, End: 20}}, "")
	c.Apply(Result{Job: c.Jobs()[1][0], Extents: []Extent{{Base: 10, End: 20, Pack: "p", Size: 100}}, Overlaps: true})
	if job, point := round(c, noon, Note{End: 20}, Cleaning{}); job.To != 20 || job.From != 0 || point.Trouble != "" {
		t.Errorf("the job is %+v, the restore point %+v", job, point)
	}
}

func TestMergeKeepsWhatTheDiskHasLost(t *testing.T) {
	for size, want := range map[int64]int{3200: 1, 3100: 32} {
		c := New(nil)
		for end := range int64(32) {
			round(c, noon, Note{End: end + 1}, Cleaning{})
		}
		c.Apply(Result{Job: c.Upkeep(DefaultLimits)[1][0], Extents: []Extent{{End: 32, Pack: "merged", Size: size}}})
		if got := len(c.RestorePoint().Partitions[partition].Extents); got != want || len(c.Upkeep(DefaultLimits)) > 0 {
			t.Errorf("a merge to %d bytes leaves %d extents, or is due again", size, got)
		}
	}
}

func TestSweepKeepsTheLastConsistentRestorePoint(t *testing.T) {
	name := func(ms int64, whole, full bool) Name {
		return Name{Stamp: Stamp{0, ms}, Node: 1, Consistent: whole, Full: full}
	}
	l := Listing{Points: []Name{name(10, true, true), name(20, true, true), name(30, true, false), name(40, false, false), name(50, false, true), name(60, false, true)}}
	s := NewSweep(l, Expire(l, l.Points[5], 1000, Retention{Ms: 10}, func(Name) *RestorePoint { return new(RestorePoint) }))
	if want := []Name{l.Points[0]}; !slices.Equal(s.Expired, want) {
		t.Errorf("expired are %v, want %v", s.Expired, want)
	}
	pack := func(ms int64) string { return PackName(Stamp{0, ms}, 1, 0) }
	s.Keep(&RestorePoint{Partitions: map[ID]Partition{partition: {Extents: []Extent{{Pack: pack(9)}}}}, Pending: []string{pack(8)}})
	for ms, garbage := range map[int64]bool{8: false, 9: false, 10: true, 20: false, 30: false, 19: true, 40: false, 59: false, 60: false, 61: false} {
		if s.IsGarbage(pack(ms)) != garbage {
			t.Errorf("the pack of %d is garbage: %v", ms, !garbage)
		}
	}
}

func TestRestorePointCallsOnlyUploadedRecordsTiered(t *testing.T) {
	type starts struct{ log, local int64 }
	for name, tc := range map[string]struct{ before, now, want starts }{
		"a new leader has more on its disk":           {starts{5, 10}, starts{5, 5}, starts{5, 10}},
		"deleted records return in the bucket":        {starts{5, 10}, starts{0, 5}, starts{0, 10}},
		"deleted records return on the disk":          {starts{10, 10}, starts{0, 0}, starts{0, 0}},
		"they return between two parts of the bucket": {starts{5, 10}, starts{0, 4}, starts{0, 4}},
	} {
		c := New(nil)
		round(c, noon, Note{Tiered: true, LogStart: tc.before.log, Start: tc.before.local, End: 20}, Cleaning{})
		_, point := round(c, noon, Note{LeaderEpoch: 1, Tiered: true, LogStart: tc.now.log, Start: tc.now.local, End: 20}, Cleaning{})
		if p := point.Partitions[partition]; (starts{p.LogStart, p.Start}) != tc.want || point.Trouble != "" {
			t.Errorf("%s: the restore point is %+v", name, point)
		}
	}
}

// The copy ends at 10. The cleaner may have removed values from it for later records, which the next leader lacks.
func TestCopyWithGapsDoesNotOutliveTheRecordsBehindIt(t *testing.T) {
	note := func(epoch int32, end int64) Note {
		return Note{ID: partition, LeaderEpoch: epoch, Stable: end, End: end, Compaction: &Compaction{}}
	}
	upTo10 := func(job Job, gaps bool) Result {
		return Result{Job: job, Extents: []Extent{{End: 10, Pack: "q", Size: 1}}, Cleaning: Cleaning{Count: 1, Below: 20}, HasGaps: gaps}
	}
	stopEarly := func(c *Catalog, gaps bool) {
		c.Observe(noon, []Expected{{ID: partition, Leader: 1}}, map[ID]*Note{partition: new(note(0, 20))}, "")
		c.Apply(upTo10(c.Jobs()[1][0], gaps))
	}
	rebase := func(c *Catalog, end int64) {
		round(c, noon, note(0, end), Cleaning{})
		c.Apply(upTo10(c.Upkeep(Limits{PackBytes: 1})[1][0], true))
	}
	for name, tc := range map[string]struct {
		before func(*Catalog)
		epoch  int32
		from   int64
	}{
		"the upload has stopped early":             {func(c *Catalog) { stopEarly(c, true) }, 1, 0},
		"it has met no gap":                        {func(c *Catalog) { stopEarly(c, false) }, 1, 10},
		"the leader stays":                         {func(c *Catalog) { stopEarly(c, true) }, 0, 10},
		"the cleaner has passed the restore point": {func(c *Catalog) { round(c, noon, note(0, 10), Cleaning{Count: 1, Below: 11}) }, 1, 0},
		"the cleaner has stayed below it":          {func(c *Catalog) { round(c, noon, note(0, 10), Cleaning{Count: 1, Below: 10}) }, 1, 10},
		"the cleaner has passed a rebase":          {func(c *Catalog) { rebase(c, 10) }, 1, 0},
		"a later round has caught up":              {func(c *Catalog) { rebase(c, 10); round(c, noon, note(0, 20), Cleaning{}) }, 1, 20},
		"a later round has found no more":          {func(c *Catalog) { rebase(c, 10); round(c, noon, note(0, 10), Cleaning{}) }, 1, 10},
		"the store has lost the later pack": {func(c *Catalog) {
			rebase(c, 10)
			round(c, noon, note(0, 20), Cleaning{})
			c.DropLost(Inventory{Sizes: map[string]int64{"q": 1}, Stored: c.Packs()})
		}, 1, 0},
	} {
		c := New(nil)
		tc.before(c)
		for i, c := range []*Catalog{c, New(c.RestorePoint())} {
			if job, _ := round(c, noon, note(tc.epoch, 30), Cleaning{}); job.From != tc.from {
				t.Errorf("%s: after %d restarts, the upload goes on at %d, want %d", name, i, job.From, tc.from)
			}
		}
	}
	c := New(nil)
	rebase(c, 15)
	round(c, noon, note(1, 30), Cleaning{})
	if job := c.Upkeep(Limits{PackBytes: 1})[1][0]; job.From != 0 {
		t.Errorf("a rebase goes on at %d with another leader", job.From)
	}
}

// A power cut can take a purge back, together with the commit and the results of the group that has asked for it.
func TestRestorePointHasRecordsWhoseDeletionWasUndone(t *testing.T) {
	c := New(nil)
	round(c, noon, Note{LogStart: 10, Start: 10, End: 20}, Cleaning{})
	_, point := round(c, noon, Note{LeaderEpoch: 1, End: 20}, Cleaning{})
	if p := point.Partitions[partition]; p.Start != 0 || p.End() != 20 || point.Trouble != "" {
		t.Errorf("the restore point is %+v", point)
	}
}

func TestOnlyReturnedRecordsAreUploadedAgain(t *testing.T) {
	for name, tc := range map[string]struct {
		next   Note
		wantTo int64
	}{
		"the same leader":          {Note{LeaderEpoch: 1, End: 30}, 20},
		"they are deleted again":   {Note{LeaderEpoch: 1, LogStart: 10, Start: 10, End: 30}, 20},
		"more are deleted":         {Note{LeaderEpoch: 1, LogStart: 25, Start: 25, End: 30}, 30},
		"another leader":           {Note{LeaderEpoch: 2, End: 30}, 30},
		"the log is compacted now": {Note{LeaderEpoch: 1, End: 30, Compaction: &Compaction{}}, 30},
	} {
		c := New(nil)
		round(c, noon, Note{LogStart: 10, Start: 10, End: 20}, Cleaning{})
		round(c, noon, Note{LogStart: 10, Start: 10, End: 30}, Cleaning{})
		// This round uploads nothing.
		c.Observe(noon, []Expected{{ID: partition, Leader: 1, LeaderEpoch: 1}}, map[ID]*Note{partition: {LeaderEpoch: 1, End: 30}}, "")
		if !c.Packs()["p"] {
			t.Errorf("%s: the pack of the later records may be deleted", name)
		}
		job, point := round(c, noon, tc.next, Cleaning{})
		if p := point.Partitions[partition]; job.To != tc.wantTo || p.Start != tc.next.Start || p.End() != 30 || point.Trouble != "" {
			t.Errorf("%s: the job is %+v, and the restore point %+v", name, job, point)
		}
	}
}
