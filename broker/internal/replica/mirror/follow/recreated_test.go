package follow

import (
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

func TestWhichRecordsNeedNoAnchor(t *testing.T) {
	const end = 5_000_000
	for name, c := range map[string]struct {
		unobserved time.Duration
		tail       []byte
		start      int64
		appends    bool
	}{
		"no log is filled so fast":     {time.Second, nil, 0, true},
		"one may be":                   {2 * time.Second, nil, 0, false},
		"the last answer had its head": {time.Hour, newBatch(end)[:30], 0, true},
		"it had another":               {time.Hour, newBatch(end + 1)[:30], 0, false},
		"the anchor is deleted":        {time.Hour, nil, end, true},
	} {
		now, p, log := time.Unix(1, 0), New(false), Log{End: end, Last: newBatch(end - 1)}
		if p.OnResponse(now, log, Response{HighWatermark: end, Records: slices.Concat(newBatch(end-1), c.tail)}); !p.continues(log) {
			t.Fatalf("%s: %v", name, p.stop)
		}
		eff := p.OnResponse(now, log, Response{HighWatermark: end + 1, LogStart: c.start, Records: newBatch(end), Unobserved: c.unobserved})
		if eff.Append != nil != c.appends {
			t.Errorf("%s: it appends %d bytes", name, len(eff.Append))
		}
	}
}

func TestEmptyLogIsMadeAgain(t *testing.T) {
	now, p, log := time.Unix(1, 0), New(false), Log{Start: 5, End: 5}
	p.OnResponse(now, log, Response{HighWatermark: 5, LogStart: 5})
	for range 3 {
		p.SetHistory(now, log, mirrorstate.History{})
		if p.OnResponse(now, log, Response{HighWatermark: 6, Records: newBatch(5), Unobserved: time.Second}).Append != nil {
			t.Fatal("it appends the new topic")
		}
	}
}
