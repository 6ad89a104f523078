package history

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestBrokenPromises(t *testing.T) {
	at := func(offset int64, value string) Record { return Record{Partition: "t-0", Offset: offset, Value: value} }
	promises := CollectPromises(&History{Ops: []ClientOperation{
		{Outcome: Committed, Sends: []Record{at(0, "a"), {Partition: "t-1", Offset: 9, Value: "elsewhere"}}},
		{Outcome: Aborted, Sends: []Record{at(1, "aborted")}},
		{Outcome: Committed, Sends: []Record{at(2, "b")}},
		{Outcome: Unknown, Sends: []Record{at(3, "unknown")}},
	}})
	if end := promises.End("t-0"); end != 3 {
		t.Errorf("the end is %d, want 3", end)
	}
	for name, tc := range map[string]struct {
		served []Record
		want   []string
	}{
		"all acknowledged records":              {served: []Record{at(0, "a"), at(2, "b")}},
		"also a record with an unknown outcome": {served: []Record{at(0, "a"), at(2, "b"), at(3, "unknown")}},
		"a hole":                                {[]Record{at(2, "b")}, []string{"lost-write"}},
		"a record at another offset":            {[]Record{at(0, "a"), at(3, "b")}, []string{"lost-write"}},
		"an aborted record":                     {[]Record{at(0, "a"), at(1, "aborted"), at(2, "b")}, []string{"G1a"}},
	} {
		var got []string
		for _, a := range promises.FindBroken("t-0", tc.served) {
			got = append(got, a.Name)
		}
		if diff := cmp.Diff(tc.want, got); diff != "" {
			t.Errorf("%s:\n%s", name, diff)
		}
	}
}

func TestLostTombstone(t *testing.T) {
	tombstone := []Record{{Partition: "t-0", Offset: 4}}
	promises := CollectPromises(&History{Ops: []ClientOperation{{Outcome: Committed, Sends: tombstone}}})
	if served, lost := promises.FindBroken("t-0", tombstone), promises.FindBroken("t-0", nil); len(served) != 0 || len(lost) != 1 {
		t.Errorf("with the tombstone: %v; without it: %v; want only one anomaly without it", served, lost)
	}
}
