package skew

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/tagged/clocks"
)

const day = 24 * time.Hour

// machine has a true time, a wall clock that may be wrong, and a process.
type machine struct {
	now, began time.Time
	wrongBy    time.Duration
	*State
}

func newMachine(wrongBy time.Duration) *machine {
	m := &machine{now: time.Unix(1_800_000_000, 0), wrongBy: wrongBy}
	m.began, m.State = m.now, New(m.wall())
	return m
}

func (m *machine) wall() time.Time { return m.now.Add(m.wrongBy) }

func (m *machine) pass(d time.Duration) {
	m.now = m.now.Add(d)
	m.Observe(m.wall(), m.now.Sub(m.began))
}

func (m *machine) setWrongBy(d time.Duration) {
	m.wrongBy = d
	m.pass(0)
}

func (m *machine) restart(wrongBy time.Duration) {
	stored := m.Jumps()
	m.wrongBy, m.began = wrongBy, m.now
	m.State = New(m.wall())
	m.Restore(stored)
}

// hear compares the clock with those of other nodes, which are wrong by the given durations.
func (m *machine) hear(wrongBy ...time.Duration) {
	var o clocks.Others
	for _, d := range wrongBy {
		o.Add(m.now.Add(d).UnixMilli())
	}
	m.Compare(o)
}

func (m *machine) isOlder(t time.Time, age time.Duration) bool { return m.Trusted(age).Sub(t) > age }

// Each case writes a timestamp by its own clock, and has it expire after the wanted number of days, with a retention of 7.
func TestWhenATimestampExpires(t *testing.T) {
	for name, tc := range map[string]struct {
		wrongBy time.Duration
		then    func(*machine)
		want    int
	}{
		"one node":                  {0, func(m *machine) { m.hear() }, 8},
		"the others agree":          {0, func(m *machine) { m.hear(time.Second, -time.Second) }, 8},
		"another clock is behind":   {0, func(m *machine) { m.hear(0, -30*day) }, 8},
		"another clock is ahead":    {0, func(m *machine) { m.hear(0, 30*day) }, 8},
		"the only other is behind":  {0, func(m *machine) { m.hear(-2 * day) }, 10},
		"a jump":                    {0, func(m *machine) { m.hear(); m.setWrongBy(30 * day) }, 8},
		"a jump that is taken back": {0, func(m *machine) { m.hear(); m.setWrongBy(30 * day); m.setWrongBy(0) }, 8},
		"a jump and a restart":      {0, func(m *machine) { m.setWrongBy(30 * day); m.restart(30 * day); m.hear() }, 8},
		"a restart ends a jump":     {0, func(m *machine) { m.setWrongBy(30 * day); m.restart(0); m.hear() }, 8},
		"ahead at the start":        {0, func(m *machine) { m.restart(30 * day); m.hear(0, 0) }, 8},
		"and then the others stop":  {0, func(m *machine) { m.restart(30 * day); m.hear(0); m.Compare(clocks.Others{IsIncomplete: true}) }, 8},
		"and no other has started":  {0, func(m *machine) { m.restart(30 * day); m.Compare(clocks.Others{IsIncomplete: true}) }, 8},
		"behind at the write":       {-30 * day, func(m *machine) { m.hear(); m.setWrongBy(0) }, 8},
		"and a restart corrects it": {-30 * day, func(m *machine) { m.hear(0, 0); m.restart(0); m.hear(0, 0) }, 8},
		"a long shutdown":           {0, func(m *machine) { m.now = m.now.Add(30 * day); m.restart(0); m.hear(0) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(tc.wrongBy)
			written, days := m.wall(), 0
			for tc.then(m); !m.isOlder(written, 7*day) && days < 100; days++ {
				m.pass(day)
			}
			if days != tc.want {
				t.Errorf("it expires after %d days, want %d", days, tc.want)
			}
		})
	}
}

func TestLatestCorrectsAClockThatWasBehind(t *testing.T) {
	m := newMachine(-30 * day)
	written, want := m.wall(), m.now
	m.pass(time.Hour)
	if m.hear(0, 0); !m.Latest(written).Equal(want) || m.Lead() != -30*day {
		t.Errorf("while the clock is behind by %v, the write was at %v, want %v", -m.Lead(), m.Latest(written), want)
	}
	if m.setWrongBy(0); !m.Latest(written).Equal(want) || m.Lead() != 0 {
		t.Errorf("after the correction, with a lead of %v, the write was at %v, want %v", m.Lead(), m.Latest(written), want)
	}
}

// However the clock jumps while the process runs, none of its readings expires early, and a steady clock ends each delay.
func TestJumpsExpireNothingEarly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m, age := newMachine(0), time.Duration(rapid.IntRange(1, 200).Draw(t, "age"))*time.Hour
		m.hear()
		type write struct{ reading, at time.Time }
		var writes []write
		for range rapid.IntRange(1, 4*maxJumps).Draw(t, "steps") {
			writes = append(writes, write{m.wall(), m.now})
			m.pass(time.Duration(rapid.IntRange(0, 5).Draw(t, "hours")) * time.Hour)
			m.setWrongBy(m.wrongBy + time.Duration(rapid.IntRange(-20, 100).Draw(t, "jump"))*time.Hour)
			for _, w := range writes {
				if m.isOlder(w.reading, age) && m.now.Sub(w.at) <= age {
					t.Fatalf("a reading has expired after %v", m.now.Sub(w.at))
				}
			}
		}
		if m.pass(age + time.Second); !m.Trusted(age).Equal(m.wall()) || len(m.Jumps()) > maxJumps {
			t.Fatalf("a delay of %v remains, with %d jumps", m.wall().Sub(m.Trusted(age)), len(m.Jumps()))
		}
	})
}
