package plan

import "testing"

func TestLaterGapsDoNotPushAForkOut(t *testing.T) {
	h := &Head{Gaps: []Gap{{End: 2, IsFork: true}}}
	const maxGaps = 100
	for p := range int32(2 * maxGaps) {
		h.addGap(Gap{Partition: p, End: 1})
	}
	if len(h.Gaps) != maxGaps || !h.Gaps[0].IsFork || h.Gaps[maxGaps-1].Partition != 2*maxGaps-1 {
		t.Errorf("the gaps are %v", h.Gaps)
	}
}
