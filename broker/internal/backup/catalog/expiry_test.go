package catalog

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestNamesWithAKindOrATime(t *testing.T) {
	for text, valid := range map[string]bool{
		"0000-20260102T120000.000Z-1-whole-full-daily":                       true,
		"0000-20260102T120000.000Z-1-whole-full-weekly-20251202T120000.000Z": true,
		"0000-20260102T120000.000Z-1-loose-diff-20251202T120000.000Z":        true,
		"0000-20260102T120000.000Z-1-whole-diff-daily":                       false,
		"0000-20260102T120000.000Z-1-loose-full-daily":                       false,
		"0000-20260102T120000.000Z-1-whole-full-20260202T120000.000Z":        false,
	} {
		if _, ok := ParseName(text); ok != valid {
			t.Errorf("%s is a name: %v", text, ok)
		}
	}
}

func TestTimesOfRestorePoints(t *testing.T) {
	const month, now, expired = 43200, 100, -1 // All times are in minutes.
	for name, tc := range map[string]struct{ noted, stored, want []int64 }{
		"all clocks are right":                        {[]int64{10, 20, 30}, []int64{10, 20, 30}, []int64{10, 20, 30}},
		"a broker was ahead":                          {[]int64{10, month, month, 40}, []int64{10, 20, 30, 40}, []int64{10, 20, 30, 40}},
		"a broker is still ahead":                     {[]int64{10, month, month}, []int64{10, 20, 30}, []int64{10, 20, 30}},
		"a broker was a little ahead":                 {[]int64{10, 50, 60, 40}, []int64{10, 20, 30, 40}, []int64{10, 20, 30, 40}},
		"a broker was behind for most restore points": {[]int64{10, -month, -month, -month}, []int64{10, 20, 30, 40}, []int64{10, 20, 30, 40}},
		"the restore points before have expired":      {[]int64{10, -month, -month, 40}, []int64{expired, 20, 30, 40}, []int64{20, 30, 40}},
		"the store was wrong":                         {[]int64{10, 20, 30, 40}, []int64{10, month, -month, 40}, []int64{10, 20, 30, 40}},
		"the store is a copy":                         {[]int64{10, 20, 30, 95}, []int64{90, 90, 90, 95}, []int64{10, 20, 30, 95}},
		"a copy has a wrong time":                     {[]int64{10, 20, -month, 40}, []int64{90, 90, 90, 90}, []int64{10, 20, 40, 40}},
		"both were ahead":                             {[]int64{10, month, month, 40}, []int64{10, month, month, 40}, []int64{10, 40, 40, 40}},
		"both were behind":                            {[]int64{10, 20, -month, 40}, []int64{10, 20, -month, 40}, []int64{10, 20, 40, 40}},
		"both are still behind":                       {[]int64{10, 20, -month}, []int64{10, 20, -month}, []int64{10, 20, now}},
		"the reader is behind":                        {[]int64{10, 120, 130}, []int64{10, 120, 130}, []int64{10, 120, 130}},
	} {
		at := func(minutes int64) time.Time { return noon.Add(time.Duration(minutes) * time.Minute) }
		l, stamp := Listing{Stored: map[Name]time.Time{}}, int64(0)
		for i, noted := range tc.noted {
			stamp = max(stamp+1, at(noted).UnixMilli())
			n := Name{Ms: stamp, AheadMs: stamp - at(noted).UnixMilli()}
			if tc.stored[i] != expired {
				l.Points, l.Stored[n] = append(l.Points, n), at(tc.stored[i])
			}
		}
		var got []int64
		for _, n := range l.Points {
			got = append(got, int64(l.Times(at(now))[n].Sub(noon)/time.Minute))
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: the times are %v, want %v", name, got, tc.want)
		}
	}
}

func TestWhichRestorePointsExpire(t *testing.T) {
	type full struct {
		generation int32
		ranMs      int64 // -1 for a corrupt restore point.
		keep       Keep
	}
	stored := Retention{Ms: 500, DailyMs: 950}
	for name, tc := range map[string]struct {
		points  []full // The backup has run for 1000 ms, and keeps restore points for 100 ms, daily ones for 300 and weekly ones for 700.
		expired []int
	}{
		"the last old restore point stays":                   {[]full{{0, 0, ""}, {0, 899, ""}, {0, 950, ""}}, []int{0}},
		"a restore point at the boundary is not old":         {[]full{{0, 0, ""}, {0, 900, ""}}, nil},
		"daily and weekly restore points stay":               {[]full{{0, 299, Weekly}, {0, 300, Weekly}, {0, 699, Daily}, {0, 700, Daily}, {0, 750, ""}, {0, 800, ""}}, []int{0, 2, 4}},
		"a rival's low age expires no earlier restore point": {[]full{{0, 0, ""}, {0, 950, ""}, {0, 0, ""}}, nil},
		"a damaged restore point expires with a later one":   {[]full{{0, -1, ""}, {0, -1, Daily}, {0, 0, ""}, {0, -1, ""}}, []int{0}},
		"a young generation deletes nothing":                 {[]full{{0, 0, ""}, {0, 10, ""}, {1, 950, ""}}, nil},
		"an old generation keeps its own retention":          {[]full{{0, 0, Daily}, {0, 50, Daily}, {0, 60, ""}, {0, 499, ""}, {0, 500, ""}, {1, 800, ""}}, []int{0, 2}},
		"an old generation goes at last":                     {[]full{{0, 0, ""}, {1, 499, ""}}, []int{0}},
	} {
		var l Listing
		for i, c := range tc.points {
			l.Points = append(l.Points, Name{Stamp: Stamp{c.generation, int64(i + 1)}, Consistent: true, Full: true, Keep: c.keep})
		}
		e := Expire(l, l.Points[len(l.Points)-1], 1000, Retention{100, 300, 700}, func(n Name) *RestorePoint {
			if ran := tc.points[n.Ms-1].ranMs; ran >= 0 {
				return &RestorePoint{Age: Age{RanMs: ran}, Retention: stored}
			}
			return nil
		})
		var got []int
		for _, n := range slices.Backward(NewSweep(l, e).Expired) {
			got = append(got, int(n.Ms-1))
		}
		if !slices.Equal(got, tc.expired) {
			t.Errorf("%s: the restore points %v expire, want %v", name, got, tc.expired)
		}
	}
}

func TestWhenDailyAndWeeklyRestorePointsAreDue(t *testing.T) {
	var age Age
	var got []string
	for _, ranMs := range []int64{0, 9, 13, 19, 20, 55, 59, 60, 71, 79} {
		var keep Keep
		age.RanMs = ranMs
		if keep, age = age.Due(Retention{DailyMs: 1, WeeklyMs: 1}, 10); keep != "" {
			got = append(got, fmt.Sprint(keep, " ", ranMs))
		}
	}
	if diff := cmp.Diff([]string{"weekly 0", "daily 13", "daily 20", "daily 55", "daily 60", "weekly 71"}, got); diff != "" {
		t.Error(diff)
	}
}

func TestRestorePointThatNeedsMoreTieredRecordsIsNotCovered(t *testing.T) {
	point := func(p Partition) *RestorePoint { return &RestorePoint{Partitions: map[ID]Partition{partition: p}} }
	for name, tc := range map[string]struct {
		full   *RestorePoint
		covers bool
	}{
		"the start has stayed":   {point(Partition{Tiered: true, LogStart: 5}), true},
		"the start has fallen":   {point(Partition{Tiered: true, LogStart: 6}), false},
		"the topic is new":       {new(RestorePoint), false},
		"tiering is switched on": {point(Partition{}), false},
	} {
		if tc.full.Covers(point(Partition{Tiered: true, LogStart: 5})) != tc.covers {
			t.Errorf("%s: the later restore point is covered: %v", name, !tc.covers)
		}
	}
}
