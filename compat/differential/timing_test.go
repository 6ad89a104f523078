package differential

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestTimingIsCompared(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		req         kmsg.Request
		here, there time.Duration
		differs     bool
	}{
		"only one fetch waits":        {&kmsg.FetchRequest{MaxWaitMillis: 1000}, 1001 * ms, 16 * ms, true},
		"only one fetch does not":     {&kmsg.FetchRequest{MaxWaitMillis: 1000}, 899 * ms, 900 * ms, true},
		"both fetches wait":           {&kmsg.FetchRequest{MaxWaitMillis: 1000}, 999 * ms, 1400 * ms, false},
		"one broker is only slower":   {&kmsg.FetchRequest{MaxWaitMillis: 1000}, ms, 700 * ms, false},
		"a fetch that must not wait":  {&kmsg.FetchRequest{}, ms, time.Second, false},
		"a produce with its timeout":  {&kmsg.ProduceRequest{TimeoutMillis: 1000}, time.Second, ms, true},
		"a request without a timeout": {&kmsg.MetadataRequest{}, time.Second, ms, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestCaseRun("", "", "p-", 0, 0, nil)
			w.lines = make([]TranscriptEntry, 1)
			d := w.compareResponses(RequestStep{API: kmsg.Key(c.req.Key())}, [2]requestResult{
				{sent: c.req, response: c.req.ResponseKind(), took: c.here},
				{sent: c.req, response: c.req.ResponseKind(), took: c.there},
			}, 0, false)
			if (d != nil) != c.differs || d != nil && d.Path != "."+timingField {
				t.Errorf("the difference is %v", d)
			}
		})
	}
}

func TestOnlyAnOffsetAboveTheLastStableExplainsAWait(t *testing.T) {
	for name, c := range map[string]struct {
		offset    int64
		isolation int8
		known     bool
	}{
		"above it":         {2, 1, true},
		"at it":            {1, 1, false},
		"read_uncommitted": {2, 0, false},
	} {
		d := &ResponseDifference{
			API: kmsg.Fetch, Path: "." + timingField, Here: waitedForTimeout, There: answeredEarly, Lines: make([]TranscriptEntry, 1),
			sent: &kmsg.FetchRequest{IsolationLevel: c.isolation, Topics: []kmsg.FetchRequestTopic{
				{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: c.offset}}},
			}},
			answers: [2]kmsg.Response{nil, &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{
				{Topic: "t", Partitions: []kmsg.FetchResponseTopicPartition{{HighWatermark: 3, LastStableOffset: 1}}},
			}}},
		}
		if isKnown := findKnownDifference(d) != nil; isKnown != c.known {
			t.Errorf("%s: known is %t", name, isKnown)
		}
	}
}
