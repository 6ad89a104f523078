package zookeeper

import (
	"errors"
	"net"
	"testing"
)

// TestSilentServerGetsMoreTimeOnlyInARow has a server that accepts connections and never answers.
func TestSilentServerGetsMoreTimeOnlyInARow(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	m := &Meeting{servers: []string{l.Addr().String()}, state: state{Token: "known"}}
	if err := m.connect(t.Context()); !errors.Is(err, errNoSession) || m.silences != 1 {
		t.Fatalf("after %d silences: %v", m.silences, err)
	}
	l.Close()
	if err := m.connect(t.Context()); err == nil || m.silences != 0 {
		t.Fatalf("a server that restarts has %d silences: %v", m.silences, err)
	}
}
