package plan

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

func TestWarningEndsWhenItsCorrectionIsCopied(t *testing.T) {
	var d FailoverWarnings
	expect := func(when string, atSource, here int) {
		t.Helper()
		if a, b := d.Names(Orphan, AtSource), d.Names(Orphan, Here); len(a) != atSource || len(b) != here || len(d.Stored()) != here {
			t.Fatalf("%s: the source shows %v, and %v count here", when, a, b)
		}
	}
	partial := func(number int) *Round {
		return &Round{Number: number, Incomplete: errors.New("a coordinator is down")}
	}
	d.NoteNames(&Round{Number: 1}, Orphan, []string{"g"})
	d.NoteNames(partial(2), Orphan, nil)
	d.NoteNames(&Round{Number: 3}, Strayed, nil)
	d.OnEnded(&Round{Number: 3})
	expect("no look could tell", 1, 1)
	d.NoteNames(&Round{Number: 5}, Orphan, nil)
	d.OnEnded(&Round{Number: 4})
	d.OnEnded(partial(6))
	expect("it is mended at the source", 0, 1)
	if next := LoadFailoverWarnings(d.Stored()); !slices.Equal(next.Names(Orphan, AtSource), []string{"g"}) {
		t.Errorf("the next coordinator has %v", next)
	}
	d.OnEnded(&Round{Number: 7})
	expect("the mend is here", 0, 0)
}

func TestManyWarningsOfOneKindCrowdOutNoOther(t *testing.T) {
	slow.Test(t)
	var d FailoverWarnings
	var names []string
	for i := range 100_000 {
		names = append(names, fmt.Sprint("group-", i))
	}
	d.NoteNames(&Round{Number: 1}, Orphan, names)
	d.NoteNames(&Round{Number: 1}, Uncopied, []string{"t"})
	if stored := d.Stored(); len(stored) > 1000 || stored[len(stored)-1].Name != "t" {
		t.Errorf("%d doubts are stored, and the last one is %v", len(stored), stored[len(stored)-1])
	}
}
