package quota

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// maxReportedAccounts limits the number of series in the quota metrics, because clients can use any
// number of client ids.
const maxReportedAccounts = 1000

// Entity identifies the clients that share a quota. User is empty if the quota is not counted per
// user. ID is empty if the quota is not counted per client id.
type Entity struct {
	Quota string // Such as producer_byte_rate.
	ClientIdentity
}

// Usage holds a client's measured rate and mean throttle time in the current quota window.
type Usage struct {
	Rate                float64 // In the unit of the quota.
	MeanThrottleSeconds float64 // Averaged over the requests.
}

// entityThrottleMetrics holds the request rate and throttle time of the clients that share a quota. Only
// the metrics use it.
type entityThrottleMetrics struct {
	account                   Entity
	requests, throttleSeconds sampledRate
}

// enableUsageMetricsLocked adds the usage of a tracker to the metrics, unless they already show
// maxReportedAccounts trackers. It skips connection quotas and controller mutation quotas, because
// Kafka's dashboards do not show them.
func (m *Manager) enableUsageMetricsLocked(a *usageTracker, key limitKey) {
	if m.mu.reported < maxReportedAccounts && key.quota != metadata.QuotaConnections && key.quota != metadata.QuotaMutations {
		m.mu.reported++
		a.report = &entityThrottleMetrics{account: Entity{key.quota, ClientIdentity{instrument.SanitizeLabelValue(key.user.name), instrument.SanitizeLabelValue(key.client.name)}}}
	}
}

func (r *entityThrottleMetrics) countRequest(w SamplingWindow, now time.Time, throttle time.Duration) {
	if r != nil {
		r.requests.add(w, now, 1)
		r.throttleSeconds.add(w, now, throttle.Seconds())
	}
}

// UsageByEntity returns the quota usage of each entity (a user, a client id or both) that sent a
// request in the current quota window.
func (m *Manager) UsageByEntity(now time.Time) map[Entity]Usage {
	m.mu.Lock()
	defer m.mu.Unlock()
	usage := map[Entity]Usage{}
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
