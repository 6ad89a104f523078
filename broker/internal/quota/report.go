package quota

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/instrument"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// maxReportedAccounts bounds the number of series, because clients can invent client ids.
const maxReportedAccounts = 1000

// Account identifies the clients that share a quota. User or ID is empty if the quota does not
// depend on it.
type Account struct {
	Quota string // Such as producer_byte_rate.
	Client
}

// Usage describes an account in the current quota window.
type Usage struct {
	Rate                float64 // In the unit of the quota.
	MeanThrottleSeconds float64 // For each request.
}

// accountReport holds what only the metrics need to know about an account.
type accountReport struct {
	account                   Account
	requests, throttleSeconds sampledRate
}

// startReportLocked includes an account in the metrics, if they have room and Kafka's dashboards show
// its quota.
func (m *Manager) startReportLocked(a *quotaUsage, key limitKey) {
	if m.mu.reported < maxReportedAccounts && key.quota != metadata.QuotaConnections && key.quota != metadata.QuotaMutations {
		m.mu.reported++
		a.report = &accountReport{account: Account{key.quota, Client{instrument.LabelValue(key.user.name), instrument.LabelValue(key.client.name)}}}
	}
}

func (r *accountReport) countRequest(w SamplingWindow, now time.Time, throttle time.Duration) {
	if r != nil {
		r.requests.add(w, now, 1)
		r.throttleSeconds.add(w, now, throttle.Seconds())
	}
}

// UsageByAccount returns the usage of the accounts that had a request in the current quota window.
func (m *Manager) UsageByAccount(now time.Time) map[Account]Usage {
	m.mu.Lock()
	defer m.mu.Unlock()
	usage := map[Account]Usage{}
	for _, a := range m.mu.accounts {
		if a.report == nil {
			continue
		}
		if requests, _ := a.report.requests.sum(m.window, now); requests > 0 {
			used, elapsed := a.rate.sum(m.window, now)
			throttled, _ := a.report.throttleSeconds.sum(m.window, now)
			usage[a.report.account] = Usage{used / elapsed.Seconds(), throttled / requests}
		}
	}
	return usage
}
