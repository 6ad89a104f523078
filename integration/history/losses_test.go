package history

import "testing"

func TestALossExcusesOnlyItsRecords(t *testing.T) {
	a, other := Record{Partition: "p", Value: "a"}, Record{Partition: "p", Offset: 1, Value: "a"}
	for name, tc := range map[string]struct {
		outcome    OperationOutcome
		loss       Loss
		log, final []Record
		want       int // Anomalies.
	}{
		"no disk holds the record":             {Committed, Loss{Destroyed: []Record{a}}, nil, nil, 0},
		"another copy of it was destroyed":     {Committed, Loss{Destroyed: []Record{other}}, nil, nil, 1},
		"its commit was destroyed":             {Committed, Loss{Undecided: []Record{a}}, []Record{a}, nil, 0},
		"it is gone with its commit":           {Committed, Loss{Undecided: []Record{a}}, nil, nil, 1},
		"an aborted record is never committed": {Aborted, Loss{Undecided: []Record{a}}, []Record{a}, []Record{a}, 1},
	} {
		h := &History{
			Ops: []ClientOperation{{Outcome: tc.outcome, Sends: []Record{a}}}, Losses: []Loss{tc.loss},
			Logs: map[Partition][]Record{"p": tc.log}, Final: map[Partition][]Record{"p": tc.final},
		}
		if got := FindAnomalies(h); len(got) != tc.want {
			t.Errorf("%s: got %v, want %d anomalies", name, got, tc.want)
		}
	}
}
