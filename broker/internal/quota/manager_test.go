package quota

import (
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

var (
	testStart   = time.Unix(1_000_000, 0)
	kafkaWindow = SamplingWindow{Samples: 11, Period: time.Second} // A new client may use 10 seconds of its quota in one burst.
	alice       = ClientIdentity{User: "alice", ID: "app"}
)

// quotaRecord returns a quota record for an entity such as "user=a client-id". An entity type without
// "=name" stands for the default entity of that type.
func quotaRecord(entity, name string, value float64) *metadata.ClientQuotaRecord {
	r := &metadata.ClientQuotaRecord{Name: name, Value: value}
	for i, part := range strings.Fields(entity) {
		kind, entityName, named := strings.Cut(part, "=")
		r.Entity = append(r.Entity, metadata.QuotaEntity{Type: kind})
		if named {
			r.Entity[i].Name = &entityName
		}
	}
	return r
}

func newTestManager(w SamplingWindow, quotas ...*metadata.ClientQuotaRecord) *Manager {
	m := NewManager(w, w)
	m.SetQuotas(slices.Values(quotas))
	return m
}

// TestPrecedenceAndSharing adds quotas at the levels of KIP-55, from the lowest precedence to the
// highest. It checks that the highest level applies, and which clients share its quota.
func TestPrecedenceAndSharing(t *testing.T) {
	sameUser, sameID := ClientIdentity{"alice", "other"}, ClientIdentity{"bob", "app"}
	var quotas []*metadata.ClientQuotaRecord
	for i, level := range []struct {
		entity     string
		sharedWith ClientIdentity
	}{
		{"client-id", sameID},
		{"client-id=app", sameID},
		{"user", sameUser},
		{"user client-id", ClientIdentity{}},
		{"client-id=app user", ClientIdentity{}},
		{"user=alice", sameUser},
		{"user=alice client-id", ClientIdentity{}},
		{"user=alice client-id=app", ClientIdentity{}},
	} {
		quotas = append(quotas, quotaRecord(level.entity, metadata.QuotaConsumerBytes, float64(i+1)))
		for _, other := range []ClientIdentity{sameUser, sameID} {
			m, want := newTestManager(kafkaWindow, quotas...), 10*(i+1)
			m.RecordUsage(testStart, metadata.QuotaProducerBytes, alice, 5)
			m.RecordUsage(testStart, metadata.QuotaConsumerBytes, other, 1)
			if other == level.sharedWith {
				want--
			}
			if got := m.RemainingFetchBytes(testStart, alice); got != want {
				t.Errorf("%s, after %v fetched a byte: %d bytes are left, want %d", level.entity, other, got, want)
			}
		}
	}
}

// TestThrottleTime checks that the throttle time follows Kafka's formula, (rate - quota) / quota *
// window. The quota is 100 bytes a second.
func TestThrottleTime(t *testing.T) {
	for name, tc := range map[string]struct {
		amount      float64
		later, want time.Duration
	}{
		"exactly the quota":                 {1000, 0, 0},
		"more than the quota":               {1500, 0, 5 * time.Second},
		"a part of a period counts":         {1500, 500 * time.Millisecond, 4500 * time.Millisecond},
		"whole periods were counted before": {1500, 10 * time.Second, 5 * time.Second},
		"usage leaves the window":           {1500, 11 * time.Second, 0},
		"the time fits into a response":     {1e18, 0, math.MaxInt32 * time.Millisecond},
	} {
		m := newTestManager(kafkaWindow, quotaRecord("user", metadata.QuotaProducerBytes, 100))
		m.RecordUsage(testStart, metadata.QuotaProducerBytes, alice, tc.amount)
		if got := m.RecordUsage(testStart.Add(tc.later), metadata.QuotaProducerBytes, alice, 0); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

func TestUsageOutlivesChangesOfQuotas(t *testing.T) {
	m := newTestManager(kafkaWindow, quotaRecord("user", metadata.QuotaConsumerBytes, 100))
	m.RecordUsage(testStart, metadata.QuotaConsumerBytes, alice, 1500)
	for limit, want := range map[float64]int{100: 0, 200: 500, math.MaxInt64: math.MaxInt32} {
		m.SetQuotas(slices.Values([]*metadata.ClientQuotaRecord{quotaRecord("user=alice", metadata.QuotaConsumerBytes, limit)}))
		if got := m.RemainingFetchBytes(testStart, alice); got != want {
			t.Errorf("quota %v: %d bytes are left, want %d", limit, got, want)
		}
	}
	m.SetQuotas(slices.Values([]*metadata.ClientQuotaRecord{}))
	if m.HasQuotas() {
		t.Error("a quota is left after all are removed")
	}
}

func TestRequestTime(t *testing.T) {
	for busy, want := range map[time.Duration]time.Duration{5 * time.Second: 0, 5250 * time.Millisecond: 500 * time.Millisecond, time.Hour: time.Second} {
		m := newTestManager(kafkaWindow, quotaRecord("user", metadata.QuotaRequestPercent, 50))
		if got := m.RecordRequestTime(testStart, alice, busy); got != want {
			t.Errorf("busy for %v: throttled for %v, want %v", busy, got, want)
		}
	}
}

// TestMutations checks the token bucket that limits partition mutations (KIP-599). The bucket holds
// 22 tokens and gains 2 tokens a second.
func TestMutations(t *testing.T) {
	m := newTestManager(kafkaWindow, quotaRecord("user", metadata.QuotaMutations, 2))
	for _, step := range []struct {
		name       string
		at         time.Duration
		partitions int
		strict     bool
		want       time.Duration
	}{
		{"one large request passes", 0, 122, true, 0},
		{"the next one is rejected", 0, 10, true, 50 * time.Second},
		{"the debt outlives the window, and rejections are free", 30 * time.Second, 10, true, 20 * time.Second},
		{"an old client is charged", 30 * time.Second, 10, false, 25 * time.Second},
		{"the debt is paid", 55 * time.Second, 1, true, 0},
		{"an idle client saves only one window", time.Hour, 24, false, time.Second},
	} {
		if got := m.RecordPartitionMutations(testStart.Add(step.at), alice, step.partitions, step.strict); got != step.want {
			t.Errorf("%s: got %v, want %v", step.name, got, step.want)
		}
	}
}

func TestConnections(t *testing.T) {
	countAccepted := func(m *Manager, ip string, interval time.Duration) (n int) {
		for i := range 100 {
			if m.RecordConnection(testStart.Add(time.Duration(i)*interval), netip.MustParseAddr(ip)) == 0 {
				n++
			}
		}
		return n
	}
	m := newTestManager(kafkaWindow, quotaRecord("ip", metadata.QuotaConnections, 1), quotaRecord("ip=0:0:0:0:0:0:0:1", metadata.QuotaConnections, 2))
	for ip, want := range map[string]int{"10.0.0.1": 10, "10.0.0.2": 10, "::1": 20} {
		if got := countAccepted(m, ip, 0); got != want {
			t.Errorf("%s: %d connections at once, want %d", ip, got, want)
		}
	}
	m = newTestManager(SamplingWindow{Samples: 1, Period: time.Second}, quotaRecord("ip", metadata.QuotaConnections, 100))
	if got := countAccepted(m, "::1", 100*time.Millisecond); got < 50 {
		t.Errorf("with quota.window.num=1, %d of 100 connections pass at a tenth of the quota", got)
	}
}

func TestAccountsAreBounded(t *testing.T) {
	m := newTestManager(kafkaWindow, quotaRecord("user client-id", metadata.QuotaProducerBytes, 1))
	var throttle time.Duration
	for i := range maxAccounts + 20 {
		throttle = m.RecordUsage(testStart, metadata.QuotaProducerBytes, ClientIdentity{"mallory", strconv.Itoa(i)}, 1)
	}
	if n := len(m.mu.accounts); n > maxAccounts+1 || throttle == 0 {
		t.Errorf("%d accounts, and the last client id is throttled for %v", n, throttle)
	}
	if got := m.RecordUsage(testStart, metadata.QuotaProducerBytes, alice, 1); got != 0 {
		t.Errorf("another user is throttled for %v", got)
	}
	m.RecordUsage(testStart.Add(time.Minute), metadata.QuotaProducerBytes, alice, 1)
	if n := len(m.mu.accounts); n != 1 {
		t.Errorf("%d accounts for one active client", n)
	}
}
