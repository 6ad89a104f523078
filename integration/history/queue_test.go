package history

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// redeliveryHistory is a share group history without anomalies, in which one record is delivered twice. One
// member gets the record at second 1 and releases it at second 5. Another member gets it at second 13
// and accepts it. A record lock lasts ten seconds.
type redeliveryHistory struct {
	*ShareGroupHistory
	first, second *RecordDelivery
}

func newRedeliveryHistory() redeliveryHistory {
	record := Record{Partition: "p", Offset: 7, Value: "v"}
	session := func(start time.Duration, count int, ack AcknowledgementType) *ShareSession {
		return &ShareSession{ConfirmedUntil: time.Hour, Deliveries: []RecordDelivery{{
			Record: record, Count: count, FetchSent: start, FetchAnswered: start + time.Second,
			Ack: ack, AckOutcome: Committed, AckSent: start + 5*time.Second, AckAnswered: start + 6*time.Second,
		}}}
	}
	first, second := session(0, 1, Release), session(12*time.Second, 2, Accept)
	h := &ShareGroupHistory{LockDuration: 10 * time.Second, DeliveryLimit: 5, Produced: []Record{record}, Sessions: []*ShareSession{first, second}}
	return redeliveryHistory{h, &first.Deliveries[0], &second.Deliveries[0]}
}

func (r redeliveryHistory) redeliverAt(at time.Duration) redeliveryHistory {
	r.second.FetchSent, r.second.FetchAnswered = at, at
	return r
}

// acceptDuringSecondFetch makes the first member accept the record while the second member's fetch waits.
func (r redeliveryHistory) acceptDuringSecondFetch(at time.Duration) {
	r.first.Ack, r.first.AckSent, r.first.AckAnswered = Accept, at, at+time.Second
	r.second.FetchSent, r.second.FetchAnswered = at-time.Second, at+time.Second/2
}

func TestFindQueueAnomalies(t *testing.T) {
	const early, late = 4 * time.Second, 9 * time.Second // Before and after the first acknowledgement.
	for name, tc := range map[string]struct {
		plant func(redeliveryHistory)
		want  string
	}{
		"nothing is planted":                   {func(redeliveryHistory) {}, ""},
		"nobody gets the record":               {func(r redeliveryHistory) { r.Sessions = nil }, "never-delivered"},
		"a released record does not return":    {func(r redeliveryHistory) { r.second.Ack = Release }, "unfinished"},
		"the last accept is refused":           {func(r redeliveryHistory) { r.second.AckOutcome = Aborted }, "unfinished"},
		"the last accept gets no answer":       {func(r redeliveryHistory) { r.second.AckOutcome = Unknown }, ""},
		"the record reaches the limit":         {func(r redeliveryHistory) { r.second.Ack, r.second.Count = Ignore, 5 }, ""},
		"the record exceeds the limit":         {func(r redeliveryHistory) { r.second.Count = 6 }, "count-out-of-range"},
		"the count starts at zero":             {func(r redeliveryHistory) { r.first.Count = 0 }, "count-out-of-range"},
		"a release is forgotten":               {func(r redeliveryHistory) { r.second.Count = 1 }, "count-not-raised"},
		"an acquisition is forgotten":          {func(r redeliveryHistory) { r.first.Ack, r.second.Count = Ignore, 1 }, ""},
		"the value changes":                    {func(r redeliveryHistory) { r.first.Value = "w" }, "wrong-value"},
		"an accepted record returns":           {func(r redeliveryHistory) { r.first.Ack = Accept }, "finished-redelivered"},
		"a waiting fetch gets it after accept": {func(r redeliveryHistory) { r.acceptDuringSecondFetch(early) }, "finished-redelivered"},
		"the lock expires during an accept":    {func(r redeliveryHistory) { r.acceptDuringSecondFetch(late) }, ""},
		"a new leader forgets a reject":        {func(r redeliveryHistory) { r.first.Ack, r.Sessions[1].LeaderEpoch = Reject, 1 }, "finished-redelivered"},
		"a deposed leader misses an accept":    {func(r redeliveryHistory) { r.first.Ack, r.Sessions[0].LeaderEpoch = Accept, 1 }, ""},
		"an accept without an answer is lost":  {func(r redeliveryHistory) { r.first.Ack, r.first.AckOutcome = Accept, Unknown }, ""},
		"two members have the record":          {func(r redeliveryHistory) { r.redeliverAt(early) }, "double-lock"},
		"a release ends the lock":              {func(r redeliveryHistory) { r.redeliverAt(r.first.AckSent) }, ""},
		"a new leader ends the lock":           {func(r redeliveryHistory) { r.redeliverAt(early).Sessions[1].LeaderEpoch = 1 }, ""},
		"the end of the session ends the lock": {func(r redeliveryHistory) { r.redeliverAt(early).Sessions[0].ConfirmedUntil = early }, ""},
		"the lock expires early":               {func(r redeliveryHistory) { r.redeliverAt(late).first.Ack = Ignore }, "double-lock"},
		"a renewal has no effect":              {func(r redeliveryHistory) { r.first.Ack = Renew }, "double-lock"},
		"a renewal is refused":                 {func(r redeliveryHistory) { r.first.Ack, r.first.AckOutcome = Renew, Aborted }, ""},
	} {
		r := newRedeliveryHistory()
		tc.plant(r)
		for range 2 { // The order of the sessions must not matter.
			var got []string
			for _, anomaly := range FindShareGroupAnomalies(r.ShareGroupHistory) {
				got = append(got, anomaly.Name)
			}
			if strings.Join(got, " ") != tc.want {
				t.Errorf("%s: found %q, want %q", name, got, tc.want)
			}
			slices.Reverse(r.Sessions)
		}
	}
}
