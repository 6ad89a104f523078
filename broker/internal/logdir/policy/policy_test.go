package policy

import (
	"math"
	"testing"
	"time"
)

func TestLocate(t *testing.T) {
	both, first := []bool{true, true}, []bool{true, false}
	for name, tc := range map[string]struct {
		e    Evidence
		want Verdict
	}{
		"the log is where the metadata says":          {Evidence{Online: first, Named: 0, Logs: []int{0}}, Verdict{Open, 0, false}},
		"the metadata chooses among two logs":         {Evidence{Online: both, Named: 1, Logs: []int{0, 1}}, Verdict{Open, 1, false}},
		"the named disk has no log":                   {Evidence{Online: first, Named: 0}, Verdict{Create, 0, false}},
		"the named disk is offline":                   {Evidence{Online: first, Named: 1, Logs: []int{0}}, Verdict{Hold, None, false}},
		"an offline disk may have the named id":       {Evidence{Online: first, Named: None, Logs: []int{0}}, Verdict{Hold, None, false}},
		"an offline disk may have the unassigned log": {Evidence{Online: first, Named: None, Unassigned: true}, Verdict{Hold, None, false}},
		"an offline disk may have the reported log":   {Evidence{Online: first, Named: None, Reported: true}, Verdict{Hold, None, false}},
		"a reported log goes on copying":              {Evidence{Online: first, Named: None, Reported: true, Logs: []int{0}}, Verdict{Open, 0, true}},
		"the named disk was replaced":                 {Evidence{Online: both, Named: None}, Verdict{Create, None, true}},
		"a new replica":                               {Evidence{Online: both, Named: None, Unassigned: true}, Verdict{Create, None, false}},
		"an unassigned replica after a new disk":      {Evidence{Online: both, Named: None, Unassigned: true, DirsChanged: true}, Verdict{Create, None, true}},
		"an unassigned log":                           {Evidence{Online: both, Named: None, Unassigned: true, Logs: []int{1}}, Verdict{Open, 1, false}},
		"a log was moved by hand":                     {Evidence{Online: both, Named: None, Logs: []int{1}, CleanlyLeft: true}, Verdict{Open, 1, false}},
		"a log is elsewhere after a crash":            {Evidence{Online: both, Named: 0, Logs: []int{1}}, Verdict{Open, 1, true}},
		"two logs of one of several replicas":         {Evidence{Online: both, Named: None, Unassigned: true, Logs: []int{0, 1}}, Verdict{Open, 0, true}},
		"two logs of the only replica":                {Evidence{Online: both, Named: None, Logs: []int{0, 1}, Alone: true}, Verdict{Refuse, None, false}},
		"a move was announced":                        {Evidence{Online: both, Named: 1, Logs: []int{0}, Futures: []int{1}}, Verdict{Open, 0, false}},
		"a move comes from an offline disk":           {Evidence{Online: first, Named: 0, Futures: []int{0}}, Verdict{Hold, None, false}},
		"a move was given up at a stop":               {Evidence{Online: first, Named: 0, Awaited: true}, Verdict{Hold, None, false}},
		"no disk has the awaited log":                 {Evidence{Online: both, Named: 0, Awaited: true}, Verdict{Create, 0, false}},
		"the disk of the awaited log was replaced":    {Evidence{Online: both, Named: 0, Awaited: true, DirsChanged: true}, Verdict{Create, 0, true}},
		"only a move is left":                         {Evidence{Online: both, Named: 1, Futures: []int{0, 1}}, Verdict{Promote, 1, true}},
	} {
		if got := Locate(tc.e); got != tc.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}

func TestPlace(t *testing.T) {
	dir := func(logs int, usable int64) Candidate {
		return Candidate{Online: true, Logs: logs, UsableBytes: usable}
	}
	full, cordoned := Candidate{Online: true, Full: true, UsableBytes: 99}, Candidate{Online: true, Cordoned: true, UsableBytes: 999}
	for name, tc := range map[string]struct {
		dirs []Candidate
		want int
	}{
		"equal disks take turns":                 {[]Candidate{dir(3, 101), dir(2, 100)}, 1},
		"an emptier disk takes more":             {[]Candidate{dir(1, 100), dir(5, 900)}, 1},
		"an unknown size leaves only the counts": {[]Candidate{dir(5, 900), dir(1, -1)}, 1},
		"full and cordoned ones come last":       {[]Candidate{cordoned, full, dir(9, 100)}, 2},
		"a full one comes before a cordoned one": {[]Candidate{cordoned, full}, 1},
		"an offline one never comes":             {[]Candidate{{}, cordoned}, 1},
		"all are offline":                        {[]Candidate{{}, {}}, None},
	} {
		if got := Place(tc.dirs); got != tc.want {
			t.Errorf("%s: got %d, want %d", name, got, tc.want)
		}
	}
}

func TestSpaceKeepsItsReserve(t *testing.T) {
	s := Space{Setting: AutoReserve}
	for i, step := range []struct {
		total, usable int64
		usedUp        bool
		room          int64
	}{
		{8000, 401, false, 1},
		{8000, 401, true, 0},
		{8000, 499, false, 0},
		{8000, 500, false, 100},
		{8000, 400, false, 0},
		{10 << 40, 1 << 30, false, 768 << 20}, // A large disk that is 99.99 % used.
		{0, 0, false, math.MaxInt64},          // A file system without sizes.
	} {
		if s.Observe(time.Time{}, step.total, step.usable, step.usedUp); s.RoomBytes() != step.room || s.IsFull() != (step.room == 0) {
			t.Errorf("step %d: room for %d bytes, full %v; want %d", i, s.RoomBytes(), s.IsFull(), step.room)
		}
	}
}

func TestTimeUntilFull(t *testing.T) {
	s, at := Space{Setting: 1000}, time.Unix(0, 0)
	for minute := range int64(121) { // The disk fills by 10 bytes a minute, but only in the second hour.
		s.Observe(at.Add(time.Duration(minute)*time.Minute), 9000, 2800-10*max(minute-60, 0), false)
		if _, ok := s.TimeUntilFull(); ok != (minute > 60) {
			t.Fatalf("in minute %d there is a forecast: %v", minute, ok)
		}
	}
	if left, _ := s.TimeUntilFull(); left != 2*time.Hour {
		t.Errorf("full in %v, want 2h", left)
	}
}

func TestDiskWithFewInodesIsFull(t *testing.T) {
	for _, tc := range []struct {
		inodes, free int64
		full         bool
	}{{0, 0, false}, {30, 0, true}, {4000, 100, false}, {4000, 99, true}, {1 << 30, 1024, false}, {1 << 30, 1023, true}} {
		s := Space{Setting: AutoReserve}
		s.ObserveInodes(tc.inodes, tc.free)
		s.Observe(time.Time{}, 1<<40, 1<<39, false)
		if s.IsFull() != tc.full || (s.RoomBytes() == 0) != tc.full {
			t.Errorf("%+v: full is %v, with room for %d bytes", tc, s.IsFull(), s.RoomBytes())
		}
	}
}

func TestDiskThatRefusesALargeBatchIsFull(t *testing.T) {
	s := Space{Setting: 400}
	for i, step := range []struct {
		usable, refused int64
		full            bool
	}{
		{600, 0, false},
		{600, 150, false}, // Smaller writes have used up the room, and retention has freed it again.
		{600, 250, true},
		{600, 0, true},
		{650, 0, false},
		{650, 5000, true},
		{800, 0, false}, // A batch that may never fit does not keep the disk full.
	} {
		s.ObserveRefusal(step.refused)
		if s.Observe(time.Time{}, 2000, step.usable, step.refused > 0); s.IsFull() != step.full {
			t.Errorf("step %d: full is %v, want %v", i, s.IsFull(), step.full)
		}
	}
}
