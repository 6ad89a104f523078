package position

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

func (h header) IsTransactional() bool { return h.producer >= 0 }

func TestAdvance(t *testing.T) {
	batches := []header{{10, 1, false, false}, {11, 1, true, false}, {12, 1, false, false}, {15, 2, false, false}, {16, 3, false, true}}
	listed := []Txn{{1, 12}, {1, 10}, {9, 4}, {2, 15}}
	for name, c := range map[string]struct {
		to   int64
		want Open
	}{
		"nothing was read":             {10, Open{}},
		"before a marker":              {11, Open{Aborted: []Txn{{9, 4}, {1, 10}}}},
		"behind a marker":              {12, Open{Aborted: []Txn{{9, 4}}}},
		"in the next transaction":      {13, Open{Aborted: []Txn{{9, 4}, {1, 12}}}},
		"behind offsets that miss":     {16, Open{Since: 15, Aborted: []Txn{{9, 4}, {1, 12}, {2, 15}}}},
		"behind an emptied batch":      {17, Open{Since: 17, Aborted: []Txn{{9, 4}, {1, 12}, {2, 15}}}},
		"among offsets that miss, too": {14, Open{Since: 14, Aborted: []Txn{{9, 4}, {1, 12}}}},
	} {
		if diff := cmp.Diff(c.want, Advance(Open{}, 10, c.to, batches, listed, Seen{})); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

func TestCompare(t *testing.T) {
	o := Open{Aborted: []Txn{{1, 3}, {2, 5}}}
	for name, c := range map[string]struct {
		open                      Open
		listed, aborted, unlisted []Txn
	}{
		"the same, and a later one":             {o, []Txn{{2, 5}, {1, 3}, {3, 10}}, nil, nil},
		"a replica knows less of a beginning":   {o, []Txn{{1, 4}, {2, 5}}, nil, nil},
		"a committed one is aborted":            {o, []Txn{{1, 3}, {2, 5}, {3, 9}}, []Txn{{3, 9}}, nil},
		"only a producer's next one is listed":  {o, []Txn{{1, 3}, {2, 12}}, nil, []Txn{{2, 5}}},
		"one with rows before a gap is aborted": {Open{Committed: []Txn{{3, 2}}}.Skip(6), []Txn{{3, 1}, {4, 1}}, []Txn{{3, 1}}, nil},
		"a replica knows less of that":          {Open{Committed: []Txn{{3, 2}}}, []Txn{{3, 4}}, []Txn{{3, 2}}, nil},
		"one was forgotten":                     {o.Keep(1), []Txn{{1, 3}, {2, 5}, {3, 4}}, []Txn{{3, 4}}, nil},
	} {
		aborted, unlisted := c.open.Compare(10, c.listed)
		if diff := cmp.Diff([][]Txn{c.aborted, c.unlisted}, [][]Txn{aborted, unlisted}); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

func TestAbortThatOneLeaderHasForgottenIsNoForkAtTheNext(t *testing.T) {
	o := Advance(Open{Aborted: []Txn{{1, 3}}}, 10, 11, []header{{10, -1, false, false}}, nil, Seen{})
	if aborted, _ := o.Compare(11, []Txn{{1, 3}}); aborted != nil {
		t.Errorf("%v has become an abort", aborted)
	}
}

func TestAdvanceKeepsCommitted(t *testing.T) {
	batches := []header{{10, 1, false, false}, {11, 2, false, false}, {12, -1, false, false}, {13, 1, false, false}, {14, 7, true, false}, {15, 3, false, false}}
	before, seen := Open{Committed: []Txn{{7, 4}}, Seen: Seen{1, 15}}, Seen{2, 16}
	for to, want := range map[int64]Open{
		14: {Aborted: []Txn{{2, 11}}, Committed: []Txn{{7, 4}, {1, 10}}, Seen: seen},
		15: {Aborted: []Txn{{2, 11}}, Committed: []Txn{{1, 10}}, Seen: seen},
		16: {Aborted: []Txn{{2, 11}}},
	} {
		if diff := cmp.Diff(want, Advance(before, 10, to, batches, []Txn{{2, 11}}, seen)); diff != "" {
			t.Errorf("at %d: %s", to, diff)
		}
	}
}
