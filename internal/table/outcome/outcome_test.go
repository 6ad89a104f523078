package outcome

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

// header is a batch with one offset.
type header struct {
	offset, producer  int64
	isMarker, isEmpty bool
}

func (h header) BaseOffset() int64  { return h.offset }
func (h header) NextOffset() int64  { return h.offset + 1 }
func (h header) RecordCount() int32 { return map[bool]int32{false: 1}[h.isEmpty] }
func (h header) ProducerID() int64  { return h.producer }
func (h header) IsControl() bool    { return h.isMarker }

func TestAdvance(t *testing.T) {
	batches := []header{{10, 1, false, false}, {11, 1, true, false}, {12, 1, false, false}, {15, 2, false, false}, {16, 3, false, true}}
	listed := []Aborted{{1, 12}, {1, 10}, {9, 4}, {2, 15}}
	for name, c := range map[string]struct {
		to   int64
		want Open
	}{
		"nothing was read":             {10, Open{}},
		"before a marker":              {11, Open{Aborted: []Aborted{{9, 4}, {1, 10}}}},
		"behind a marker":              {12, Open{Aborted: []Aborted{{9, 4}}}},
		"in the next transaction":      {13, Open{Aborted: []Aborted{{9, 4}, {1, 12}}}},
		"behind offsets that miss":     {16, Open{Since: 15, Aborted: []Aborted{{9, 4}, {1, 12}, {2, 15}}}},
		"behind an emptied batch":      {17, Open{Since: 17, Aborted: []Aborted{{9, 4}, {1, 12}, {2, 15}}}},
		"among offsets that miss, too": {14, Open{Since: 14, Aborted: []Aborted{{9, 4}, {1, 12}}}},
	} {
		if diff := cmp.Diff(c.want, Advance(Open{}, 10, c.to, batches, listed)); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

func TestCompare(t *testing.T) {
	o := Open{Aborted: []Aborted{{1, 3}, {2, 5}}}
	for name, c := range map[string]struct {
		open                      Open
		listed, aborted, unlisted []Aborted
	}{
		"the same, and a later one":            {o, []Aborted{{2, 5}, {1, 3}, {3, 10}}, nil, nil},
		"a replica knows less of a beginning":  {o, []Aborted{{1, 4}, {2, 5}}, nil, nil},
		"a committed one is aborted":           {o, []Aborted{{1, 3}, {2, 5}, {3, 9}}, []Aborted{{3, 9}}, nil},
		"only a producer's next one is listed": {o, []Aborted{{1, 3}, {2, 12}}, nil, []Aborted{{2, 5}}},
		"one was forgotten":                    {o.Keep(1), []Aborted{{1, 3}, {2, 5}, {3, 4}}, []Aborted{{3, 4}}, nil},
	} {
		aborted, unlisted := c.open.Compare(10, c.listed, nil)
		if diff := cmp.Diff([][]Aborted{c.aborted, c.unlisted}, [][]Aborted{aborted, unlisted}); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

func TestGuessIsNoOtherOutcome(t *testing.T) {
	aborted, _ := Open{}.Compare(10, []Aborted{{1, 3}, {2, 5}}, []int64{3})
	if len(aborted) != 1 || aborted[0].First != 5 {
		t.Errorf("aborted now: %v, want only the one from offset 5", aborted)
	}
}

func TestDoubt(t *testing.T) {
	listed := []Aborted{{1, 2}, {2, 3}, {3, 6}, {4, 7}}
	o := Begin(5)
	o.Aborted = listed[:1]
	if got, from := o.Doubt(10, listed, []int64{7}); !cmp.Equal(got, []Aborted{{2, 3}, {4, 7}}) || from != 5 {
		t.Errorf("it doubts %v from offset %d", got, from)
	}
	if got, from := o.Keep(0).Doubt(10, listed, nil); got != nil || from != 10 {
		t.Errorf("a reader that has forgotten a transaction doubts %v from offset %d", got, from)
	}
}
