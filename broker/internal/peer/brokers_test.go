package peer

import (
	"errors"
	"testing"
)

// TestClosedBrokersOpenNoConnection checks that no inter-broker connection can be opened
// after the shutdown. A slow metrics scrape can still run then, and its connection would stay open.
func TestClosedBrokersOpenNoConnection(t *testing.T) {
	clients := NewBrokers(Options{}, "PLAINTEXT", nil)
	clients.Close()
	if _, err := clients.clientForBroker(brokerConnectionKey{2, noShard}, Endpoint{}); !errors.Is(err, ErrClosed) {
		t.Errorf("got %v, want %v", err, ErrClosed)
	}
}
