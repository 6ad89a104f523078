package quota

import (
	"strconv"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

func TestReportedAccountsAreBoundedAndExpire(t *testing.T) {
	const name = metadata.QuotaProducerBytes
	w := SamplingWindow{Samples: 11, Period: time.Second}
	m := NewManager(w, w)
	m.limits.Store(&limits{{quota: name, client: entitySelector{kind: eachName}}: 100})
	now := time.Unix(1000, 0)
	for i := range 2 * maxReportedAccounts {
		m.RecordUsage(now, name, ClientIdentity{ID: strconv.Itoa(i)}, 1)
	}
	if n := len(m.UsageByEntity(now)); n != maxReportedAccounts {
		t.Errorf("%d accounts are reported, want %d", n, maxReportedAccounts)
	}

	now = now.Add(time.Minute)
	for range 2 { // The second request is throttled for 10 s.
		m.RecordUsage(now, name, ClientIdentity{User: "ann", ID: "shop"}, 1000)
	}
	got := m.UsageByEntity(now)
	if want := (Usage{Rate: 200, MeanThrottleSeconds: 5}); len(got) != 1 || got[Entity{name, ClientIdentity{ID: "shop"}}] != want {
		t.Errorf("got %v, want only %v for the client id", got, want)
	}
}
