package state

import "testing"

func TestTxnWatchAdmits(t *testing.T) {
	open := OpenTxn{ProducerID: 1, Epoch: 5, First: 10}
	for name, tc := range map[string]struct {
		append                TxnAppend
		sound, outcomeUnknown bool
	}{
		"a batch of the transaction":    {TxnAppend{Epoch: 5}, true, false},
		"a batch of the next one":       {TxnAppend{Epoch: 6}, false, false},
		"its commit":                    {TxnAppend{Epoch: 6, Marker: true, Commit: true}, true, false},
		"the commit of the next one":    {TxnAppend{Epoch: 7, Marker: true, Commit: true}, false, false},
		"the abort of a later one":      {TxnAppend{Epoch: 7, Marker: true}, true, false},
		"an abort with its epoch":       {TxnAppend{Epoch: 5, Marker: true}, true, true},
		"a commit with its epoch":       {TxnAppend{Epoch: 5, Marker: true, Commit: true}, true, false},
		"what the log refuses for good": {TxnAppend{Epoch: 4}, true, true},
	} {
		var sound, outcomeUnknown TxnWatch
		outcomeUnknown.MarkOutcomeUnknown(open)
		if a, b := sound.Admit(open, tc.append), outcomeUnknown.Admit(open, tc.append); a != tc.sound || b != tc.outcomeUnknown {
			t.Errorf("%s: admitted %v, and after a loss %v", name, a, b)
		}
		if due := sound.Due([]OpenTxn{open}, false); (len(due) == 0) != tc.sound {
			t.Errorf("%s: due are %v", name, due)
		}
	}
}

func TestTxnWatchAsksAboutOldTransactions(t *testing.T) {
	var w TxnWatch
	first, second := OpenTxn{ProducerID: 1, First: 10}, OpenTxn{ProducerID: 1, First: 12}
	for i, step := range []struct {
		open          OpenTxn
		periodic, due bool
	}{
		{first, true, false}, {first, false, false}, {first, true, true}, {second, false, false}, {second, true, false}, {second, true, true},
	} {
		if due := w.Due([]OpenTxn{step.open}, step.periodic); (len(due) > 0) != step.due {
			t.Errorf("step %d: due are %v", i, due)
		}
	}
}

func TestOldAnswerSettlesNoNewUnknownOutcome(t *testing.T) {
	var w TxnWatch
	open := OpenTxn{ProducerID: 1, First: 10}
	w.MarkOutcomeUnknown(open)
	if w.Trust(WatchedTxn{OpenTxn: open}); w.Admit(open, TxnAppend{Marker: true, Commit: true}) {
		t.Error("a commit is admitted, although the coordinator was not told of the loss")
	}
	if w.Trust(w.Due([]OpenTxn{open}, false)[0]); !w.Admit(open, TxnAppend{Marker: true, Commit: true}) {
		t.Error("a commit is refused, although the coordinator was told")
	}
}
