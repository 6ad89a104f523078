package integration

import (
	"flag"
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

// Against names the kind of broker that NewBroker returns.
var Against = flag.String("against", "moldau", "the broker under test: moldau, built from this tree, or apache, the control")

// ReadyIn is the time limit for a broker to start. Apache Kafka needs about 5 s on two idle
// cores.
const ReadyIn = 2 * time.Minute

var portsTried atomic.Int32

// FindFreeAddr returns a free loopback address. Each call returns a different port. The port is below
// the ephemeral port range, so no outgoing connection can take it while a broker restarts.
func FindFreeAddr(t testing.TB) string {
	t.Helper()
	const firstPort, ports = 25_000, 4000
	for range ports {
		port := firstPort + (os.Getpid()*97+int(portsTried.Add(1)))%ports
		// Nothing listens on the port until the broker starts. So a UDP port stands for it, and keeps the tests of other processes away.
		lock, err := net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", port-ports))
		if err != nil {
			continue
		}
		addr := fmt.Sprint("127.0.0.1:", port)
		if l, err := net.Listen("tcp", addr); err == nil {
			_ = l.Close()
			t.Cleanup(func() { _ = lock.Close() })
			return addr
		}
		_ = lock.Close()
	}
	t.Fatal("no free port")
	return ""
}

// FindFreePort returns the port of an address from FindFreeAddr.
func FindFreePort(t testing.TB) string {
	t.Helper()
	_, port, _ := net.SplitHostPort(FindFreeAddr(t))
	return port
}

// NewBroker returns a stopped broker of the kind that -against names.
func NewBroker(t *testing.T) Broker {
	t.Helper()
	switch *Against {
	case "moldau":
		return NewMoldauBroker(t, "--set", "group.initial.rebalance.delay.ms=0")
	case "apache":
		return NewApacheBroker(t)
	default:
		t.Fatalf("-against %s: use moldau or apache", *Against)
		return nil
	}
}

// SkipUnlessMoldau skips the test if -against selects a broker other than Moldau.
func SkipUnlessMoldau(t *testing.T) {
	t.Helper()
	if *Against != "moldau" {
		t.Skipf("SKIP binary: -against %s", *Against)
	}
}
