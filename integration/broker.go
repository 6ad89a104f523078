package integration

import (
	"context"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"
)

// Broker is a Moldau or Apache Kafka broker that runs as a separate process. It keeps its address and
// its data directory across restarts. A method fails the test if its operation fails. Call the
// methods only from the test's goroutine.
type Broker interface {
	// Addr returns the HOST:PORT for clients.
	Addr() string
	// Dir returns the data directory, Kafka's log.dirs.
	Dir() string
	// Start starts a stopped broker and waits until clients can connect.
	Start(t testing.TB)
	// Stop sends SIGTERM and waits until the process ends.
	Stop(t testing.TB)
	// Kill sends SIGKILL and waits until the process ends.
	Kill(t testing.TB)
}

// readyIn is the time limit for a broker to start. Apache Kafka needs about 5 s on two idle
// cores.
const readyIn = 2 * time.Minute

// waitUntil polls the function ok every few milliseconds until it returns true. If ctx ends first,
// waitUntil returns an error that describes the expected condition.
func waitUntil(ctx context.Context, what string, ok func() bool) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", what, context.Cause(ctx))
		case <-tick.C:
		}
	}
	return nil
}

var portsTried atomic.Int32

// findFreeAddr returns a free loopback address. Each call returns a different port. The port is below
// the ephemeral port range, so no outgoing connection can take it while a broker restarts.
func findFreeAddr(t testing.TB) string {
	t.Helper()
	const firstPort, ports = 25_000, 4000
	for range ports {
		addr := fmt.Sprint("127.0.0.1:", firstPort+(os.Getpid()*97+int(portsTried.Add(1)))%ports)
		if l, err := net.Listen("tcp", addr); err == nil {
			_ = l.Close()
			return addr
		}
	}
	t.Fatal("no free port")
	return ""
}
