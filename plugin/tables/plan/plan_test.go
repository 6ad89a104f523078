package plan

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
)

// The simulation in broker/internal/tests/tablestest has the races. These tests have the boundaries and the sizes.

const minute, hour, day = 60_000, 60 * 60_000, 24 * 60 * 60_000

var noRetention = Policy{Retention: -1}

func at(now int64) Moment { return Moment{Now: now, SnapshotID: 1<<62 + now, Rules: DefaultRules()} }

func newTable() *Table {
	id := Identity{ID: "0123abcd-0000-4000-8000-000000000000", Name: "orders", Topic: "orders", Place: "s3://a-bucket/with/a/prefix"}
	return &Create(id, 0, map[int32]position.End{}, iceberg.Schema{JSON: []byte(`{"schema-id":0}`)}, 1, at(0)).Table
}

func newFile(h *Head, o Origin, bytes int64) iceberg.DataFile {
	return iceberg.DataFile{Path: h.URL(h.DataKey(o, [32]byte{})), Rows: 1, Bytes: bytes}
}

// appendRow adds a file with one row of partition 0.
func appendRow(t *testing.T, table *Table, now int64) *Table {
	r := Range{To: position.End{Offset: 1}}
	if end, ok := table.Ends[0]; ok {
		r = Range{From: &end, To: position.End{Offset: end.Offset + 1}}
	}
	c, err := table.Append(map[int32]Range{0: r}, []iceberg.DataFile{newFile(table.Head, Origin{Born: now}, 1000)}, columns.ModeRaw, at(now))
	if err != nil {
		t.Fatal(err)
	}
	return &c.Table
}

func neverCorrupt(string) bool { return false }

// TestTrap23MonthOfOneRecordASecond has three brokers that each commit once a minute.
func TestTrap23MonthOfOneRecordASecond(t *testing.T) {
	slow.Test(t)
	const rowBytes, footerBytes = 50, 2000
	rules, h := DefaultRules(), newTable().Head
	for name, p := range map[string]Policy{"no retention": noRetention, "a retention of a year": {Retention: 365 * day}} {
		var entries []iceberg.Entry
		var mostFiles int
		var rows, mergedRows int64
		for i := range int64(30 * 24 * 60 * 3) {
			now := i * minute / 3
			f := newFile(h, Origin{Born: now}, footerBytes+20*rowBytes)
			f.Rows, rows = 20, rows+20
			entries = append(entries, iceberg.Entry{File: f})
			mostFiles = max(mostFiles, len(entries))
			for i%int64(rules.Appends) == 0 {
				inputs, origin := ChooseMerge(entries, neverCorrupt, now, p, rules)
				if inputs == nil {
					break
				}
				merged := newFile(h, origin, 0)
				merged.Rows = 0
				for _, in := range inputs {
					merged.Rows += in.Rows
					entries = slices.DeleteFunc(entries, func(e iceberg.Entry) bool { return e.File.Path == in.Path })
				}
				merged.Bytes, mergedRows = footerBytes+merged.Rows*rowBytes, mergedRows+merged.Rows
				entries = append(entries, iceberg.Entry{File: merged})
			}
		}
		t.Logf("%s: at most %d files; merges wrote each row %.2f times", name, mostFiles, float64(mergedRows)/float64(rows))
		if mostFiles >= 200 || mergedRows > 3*rows {
			t.Error("want under 200 files, and at most 3 times")
		}
	}

	// The metadata forgets all that is older than a day, so it is as large after 26 hours as after a month.
	table, largest := newTable(), int64(0)
	for now := int64(0); now < 26*hour; {
		table = appendRow(t, table, now)
		table.Manifests, largest = nil, max(largest, table.Metadata.Bytes)
		if now += minute / 3; now < 25*hour { // Each quarter of an hour keeps only its first snapshot anyway.
			now += 14*minute + 2*minute/3
		}
	}
	t.Logf("%d snapshots in %d bytes", len(table.Content.Snapshots), largest)
	if n := len(table.Content.Snapshots); n < 120 || n > 130 || largest > 100_000 || table.Content.Snapshots[0].TimestampMillis < 2*hour-minute {
		t.Error("want about 130 snapshots of the last day, in at most 100 kB")
	}
}

func TestChooseMerge(t *testing.T) {
	const mib = 1 << 20
	h := newTable().Head
	files := func(count, level int, bytes int64) (entries []iceberg.Entry) {
		for i := range count {
			entries = append(entries, iceberg.Entry{File: newFile(h, Origin{Level: level, Born: day + int64(i)}, bytes)})
		}
		return entries
	}
	for name, c := range map[string]struct {
		entries []iceberg.Entry
		now     int64
		policy  Policy
		want    int
	}{
		"31 small files wait":                       {files(31, 0, 1), day, noRetention, 0},
		"32 are merged":                             {files(32, 0, 1), day, noRetention, 32},
		"levels do not mix":                         {append(files(31, 0, 1), files(47, 1, 1)...), day, noRetention, 0},
		"a merge ends before 128 MiB":               {files(5, 0, 30*mib), day, noRetention, 4},
		"large files are never merged":              {files(40, 0, 64*mib), day, noRetention, 0},
		"a quarter of the retention is still going": {files(2, 0, 1), 2*day - 1, Policy{Retention: 4 * day}, 0},
		"a quarter of the retention has passed":     {append(files(1, 0, 1), files(1, 2, 1)...), 2 * day, Policy{Retention: 4 * day}, 2},
	} {
		if got, _ := ChooseMerge(c.entries, neverCorrupt, c.now, c.policy, DefaultRules()); len(got) != c.want {
			t.Errorf("%s: %d files, want %d", name, len(got), c.want)
		}
	}
}

func TestFloorRefusesOlderFiles(t *testing.T) {
	before := newTable().Head
	marked := before.Mark(hour, hour, noRetention, DefaultRules())
	for writer, want := range map[*Head]error{before: ErrTooLate, marked: nil} {
		if err := marked.CheckAppend(nil, []iceberg.DataFile{newFile(writer, Origin{}, 1)}); !errors.Is(err, want) {
			t.Errorf("a file of the serial %d gives %v, want %v", writer.Serial, err, want)
		}
	}
}

func TestGarbage(t *testing.T) {
	before := newTable().Head
	h := before.Mark(hour, hour, noRetention, DefaultRules())
	old := before.DataKey(Origin{}, [32]byte{1})
	for key, want := range map[string]bool{
		old:                             true,
		h.DataKey(Origin{}, [32]byte{}): false,
		before.Metadata.Key:             false,
		h.HintKey():                     false,
		h.Copies(nil)[0].Key:            false,
		h.Folder() + "/data/notes.txt":  false,
		"other" + old:                   false,
		h.Folder() + "/metadata/v0.metadata.json":                true,
		strings.Replace(old, "/data/", "/data/../../x/data/", 1): false,
		strings.Replace(old, "/0000-", "/0001-", 1):              false,
	} {
		if got := h.IsGarbage(key, h.Marks[0], map[string]bool{before.Metadata.Key: true}); got != want {
			t.Errorf("%s: %v, want %v", key, got, want)
		}
	}
}

func TestProducersThatInventSchemasDoNotBloatTheMetadata(t *testing.T) {
	table := newTable()
	for i := range int32(20) {
		c, err := table.Widen(iceberg.Schema{ID: i + 1, JSON: []byte(`"` + strings.Repeat("x", 100_000) + `"`)}, 1, at(0))
		if err != nil {
			t.Fatal(err)
		}
		table = appendRow(t, &c.Table, int64(i))
	}
	if table.Metadata.Bytes > 700_000 {
		t.Errorf("the metadata has %d bytes", table.Metadata.Bytes)
	}
}

func TestEndBeforeAFork(t *testing.T) {
	// The table begins at 5, and has a gap from 30 to 40.
	end := position.End{Epoch: -1}.Advance(5, -1).Advance(10, 1).Advance(20, 3).Advance(30, 5).Advance(40, -1).Advance(50, 7)
	for name, c := range map[string]struct {
		end                  position.End
		lastEpoch, wantEpoch int32
		lastEnd, want        int64
	}{
		"in the last epoch":        {end, 7, 7, 45, 45},
		"several epochs back":      {end, 1, 1, 25, 10},
		"an epoch that it lacks":   {end, 4, 3, 25, 20},
		"in a gap":                 {end, -1, 5, 35, 30},
		"before its first record":  {end, 0, -1, 3, 3},
		"in runs that are kept":    {shrink(end, 1024), 5, 5, 25, 25},
		"in runs that it has lost": {shrink(end, 1024), 3, -1, 25, 5},
	} {
		if got := c.end.Before(c.lastEpoch, c.lastEnd); got.Offset != c.want || got.Epoch != c.wantEpoch {
			t.Errorf("%s: %+v, want the offset %d and the epoch %d", name, got, c.want, c.wantEpoch)
		}
	}
}

func TestHeadComesBack(t *testing.T) {
	h := appendRow(t, newTable(), 5).Mark(hour, hour, noRetention, DefaultRules()).Drop(hour, 7)
	got, err := DecodeHead(h.Encode())
	if diff := cmp.Diff(h, got); err != nil || diff != "" {
		t.Error(err, diff)
	}
	for old, forged := range map[string]string{`"format":1`: `"format":2`, `"orders"`: `"a/b"`, `0123abcd`: `../../..`} {
		if _, err := DecodeHead([]byte(strings.ReplaceAll(string(h.Encode()), old, forged))); err == nil {
			t.Errorf("%s is accepted", forged)
		}
	}
}

func TestRowsWithoutATimeCountFromTheirOwnCommit(t *testing.T) {
	h, rules := newTable().Head, Rules{FileBytes: 100, FanIn: []int{2}}
	_, origin := ChooseMerge([]iceberg.Entry{
		{File: newFile(h, Origin{Born: day, Span: 3 * day}, 1)}, {File: newFile(h, Origin{Born: 2 * day}, 1)},
	}, neverCorrupt, 5*day, noRetention, rules)
	merged, p := newFile(h, origin, 2), Policy{Retention: day}
	if p.IsExpired(merged, 5*day) || !p.IsExpired(merged, 5*day+1) {
		t.Errorf("%s does not expire a day after its newest row", merged.Path)
	}
}
