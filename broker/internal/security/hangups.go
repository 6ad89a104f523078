package security

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/peer"
)

const (
	// hangUpGrace is how long a node may close new connections before that is reported.
	hangUpGrace = 2 * time.Second
	// hangUpMemory is the pause after which a closed connection no longer counts as a repetition.
	hangUpMemory = 30 * time.Second
)

// hangUps tells a node that is starting or stopping from a node with other TLS or SASL settings. Both close a
// connection during its handshake without giving a reason, but only the second keeps doing so. The zero value is ready,
// and its methods may be called concurrently.
type hangUps struct {
	mu     sync.Mutex
	series map[peer.Endpoint]hangUpSeries
}

type hangUpSeries struct{ first, last time.Time }

// isWorthReporting records that a handshake failed with err, and reports whether an operator should hear of it.
func (h *hangUps) isWorthReporting(now time.Time, at peer.Endpoint, err error) bool {
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) && !peer.IsReset(err) {
		return true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.series == nil {
		h.series = map[peer.Endpoint]hangUpSeries{}
	}
	s := h.series[at]
	if now.Sub(s.last) > hangUpMemory {
		s.first = now
	}
	s.last = now
	h.series[at] = s
	return now.Sub(s.first) >= hangUpGrace
}
