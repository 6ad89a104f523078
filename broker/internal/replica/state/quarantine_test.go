package state

import "testing"

// epochsTwoAndFive is a log with epoch 2 up to offset 20, and epoch 5 up to offset 30.
type epochsTwoAndFive struct{ oneEpoch }

func (epochsTwoAndFive) LastEpoch() int32 { return 5 }

func (epochsTwoAndFive) EndOffsetForEpoch(epoch int32) (int32, int64) {
	switch {
	case epoch < 2:
		return epoch, 0
	case epoch < 5:
		return 2, 20
	case epoch == 5:
		return 5, 30
	}
	return -1, -1
}

func TestMayTruncateCommitted(t *testing.T) {
	for name, tc := range map[string]struct {
		unclean int32
		kind    TruncationKind
		offset  int64
		want    bool
	}{
		"below the high watermark":                {0, To, 9, true},
		"at the high watermark":                   {0, To, 10, false},
		"the unclean leader wrote the first":      {2, To, 10, false},
		"the last record before an unclean epoch": {5, To, 19, true},
		"the first record of an unclean epoch":    {5, To, 20, false},
		"an unclean epoch after all records":      {9, To, 29, true},
		"no record is cut":                        {9, To, 30, false},
		"the leader ends below the start":         {0, Fully, 1, true},
		"the leader has deleted all these":        {9, Fully, 40, false},
		"the bucket has these":                    {9, ToBucket, 20, false},
	} {
		s := New(1, Config{}, epochsTwoAndFive{}, InitialLogOffsets{Start: 5, End: 30, HighWatermark: 10})
		s.known.LastUncleanEpoch = tc.unclean
		var eff Effects
		if s.requestTruncation(tc.kind, tc.offset, &eff); s.MayTruncateCommitted(eff.Truncate) != tc.want {
			t.Errorf("%s: want %v", name, tc.want)
		}
	}
}
