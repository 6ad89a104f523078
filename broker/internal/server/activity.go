package server

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
)

// ListenerStats measures the connections of one listener. It is safe for concurrent use.
type ListenerStats struct {
	Opened, Closed instrument.RateMeter
	// BlockedNanos is the total time during which connection limits kept the listener from accepting
	// connections.
	BlockedNanos atomic.Int64
	// These count the connections that ended with a failed TLS handshake or first SASL login, with
	// a failed later login, and with a request after the end of their SASL session.
	FailedLogins, FailedRelogins, ExpiredSessions atomic.Int64

	mu struct {
		sync.Mutex

		software map[ClientSoftware]int // Has at most one entry for each open connection.
	}
}

// ClientSoftware is the library that a client names in ApiVersions (KIP-511). Both fields are
// empty before that request.
type ClientSoftware struct{ Name, Version string }

// ConnectionsBySoftware returns the number of open connections of each client library.
func (a *ListenerStats) ConnectionsBySoftware() map[ClientSoftware]int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.mu.software)
}

func (a *ListenerStats) adjustConnectionCount(software ClientSoftware, n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.software == nil {
		a.mu.software = map[ClientSoftware]int{}
	}
	if a.mu.software[software] += n; a.mu.software[software] == 0 {
		delete(a.mu.software, software)
	}
}

// StatsByListener returns the statistics of each started listener, keyed by listener name.
func (m *Metrics) StatsByListener() map[string]*ListenerStats {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.mu.listeners)
}

func (m *Metrics) statsForListener(name string) *ListenerStats {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.listeners[name] == nil {
		m.mu.listeners[name] = new(ListenerStats)
	}
	return m.mu.listeners[name]
}

func (c *conn) clientSoftware() ClientSoftware {
	return ClientSoftware{c.info.SoftwareName, c.info.SoftwareVersion}
}

// updateClientSoftwareCounts updates the connection counts per client library if this client has just
// reported a different library name or version.
func (c *conn) updateClientSoftwareCounts(before ClientSoftware) {
	if after := c.clientSoftware(); after != before {
		activity := c.server.cfg.Metrics.statsForListener(c.listener.Name)
		activity.adjustConnectionCount(before, -1)
		activity.adjustConnectionCount(after, 1)
	}
}
