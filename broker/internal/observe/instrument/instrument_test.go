package instrument

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"
)

var periodStart = time.Unix(1000*periodSeconds, 0)

func TestQuantilesAreCloseToExactValues(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		values := rapid.SliceOfN(rapid.Int64Range(0, int64(15*time.Minute)), 1, 200).Draw(t, "values")
		var d RollingHistogram
		for _, v := range values {
			d.Observe(periodStart, time.Duration(v))
		}
		slices.Sort(values)
		q := rapid.Float64Range(0.01, 1).Draw(t, "q")
		exact := time.Duration(values[int(math.Ceil(q*float64(len(values))))-1])
		if got := d.Snapshot(periodStart).QuantileSeconds(q); got < exact.Seconds() || got > (exact+max(exact/8, time.Microsecond)).Seconds() {
			t.Errorf("got %v s, the exact value is %v", got, exact)
		}
	})
}

func TestOldValuesExpire(t *testing.T) {
	for name, tc := range map[string]struct {
		after time.Duration
		rate  float64
	}{
		"in the same period":          {10 * time.Second, 600.0 / 40},
		"in the next period":          {50 * time.Second, 600.0 / 50},
		"after two periods":           {time.Minute, 0},
		"read with an earlier time":   {-time.Second, 600.0 / 30},
		"after the clock was changed": {-time.Hour, 0},
	} {
		var r RateMeter
		var d RollingHistogram
		r.Add(periodStart, 600)
		d.Observe(periodStart, time.Hour)
		now := periodStart.Add(tc.after)
		if rate, longest := r.PerSecond(now), d.Snapshot(now).MaxSeconds(); rate != tc.rate || (longest == 3600) != (tc.rate > 0) {
			t.Errorf("%s: the rate is %v, want %v; the maximum is %v", name, rate, tc.rate, longest)
		}
	}
}

func TestErrorsAreCountedOnAllLevelsOfAResponse(t *testing.T) {
	var r RequestMetrics
	for key := range int16(kmsg.MaxKey + 1) {
		if resp := kmsg.ResponseForKey(key); resp != nil {
			r.CountResponseErrors(resp)
		}
	}
	r.CountResponseErrors(&kmsg.MetadataResponse{ErrorCode: 7, Topics: []kmsg.MetadataResponseTopic{
		{ErrorCode: 5}, {Partitions: []kmsg.MetadataResponseTopicPartition{{}, {ErrorCode: 5}}},
	}})
	if diff := cmp.Diff(map[APIKeyAndErrorCode]int64{{3, 7}: 1, {3, 5}: 2}, r.ErrorCounts()); diff != "" {
		t.Error(diff)
	}
}

// BenchmarkMeasureRequest measures the cost of the request metrics, which a broker collects if it has
// an admin listener.
func BenchmarkMeasureRequest(b *testing.B) {
	var r RequestMetrics
	received := time.Now()
	b.ReportAllocs()
	for b.Loop() {
		timing := RequestTiming{HandlerBegan: r.TimeSinceIfEnabled(received), HandlerEnded: r.TimeSinceIfEnabled(received), WriteBegan: r.TimeSinceIfEnabled(received), WaitMeasured: true}
		r.Observe(0, received, timing.WriteBegan, timing)
	}
}
