// Package testkit has the helpers that tests in any package of this module share: Poll waits for a condition, LogBuffer
// collects a log, and RoundTrip talks to a broker without a client library. Tests that need whole brokers use
// broker/brokertest or broker/internal/harness/testcluster.
package testkit

import (
	"strings"
	"sync"
	"time"
)

// Poll calls check until it returns nil, with a pause of interval between two calls. If the limit passes first, Poll
// returns the last error.
func Poll(limit, interval time.Duration, check func() error) error {
	for began := time.Now(); ; <-time.After(interval) {
		if err := check(); err == nil || time.Since(began) >= limit {
			return err
		}
	}
}

// LogBuffer collects log output. It is safe for concurrent use.
type LogBuffer struct {
	mu struct {
		sync.Mutex
		text strings.Builder
	}
}

// Write implements io.Writer.
func (b *LogBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.text.Write(p)
}

// String returns the output since the last Reset.
func (b *LogBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.text.String()
}

// Reset discards the output so far.
func (b *LogBuffer) Reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.text.Reset()
}
