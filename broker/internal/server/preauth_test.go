package server

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// startSASLServer starts a server on which the request of wantOpen authenticates a client.
func startSASLServer(t *testing.T, change func(*Config)) *testServer {
	return startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
		call.Conn.Authenticated = call.Conn.Authenticated || call.Key == int16(kmsg.Metadata)
		return echo(ctx, call)
	}, func(c *Config) {
		c.Listeners[0].Protocol = "SASL_PLAINTEXT"
		if change != nil {
			change(c)
		}
	})
}

// readForever is a TLS handshake that never ends.
func readForever(ctx context.Context, nc net.Conn) (net.Conn, string, error) {
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	for buf := make([]byte, 64<<10); ; {
		if _, err := nc.Read(buf); err != nil {
			return nil, "", err
		}
	}
}

func TestUnauthenticatedConnectionsShareOneBudget(t *testing.T) {
	slow.Test(t)
	announcement := binary.BigEndian.AppendUint32(nil, 65000)
	oneAddress := func(int) string { return "10.0.0.1" }
	for name, tc := range map[string]struct {
		sent        []byte
		address     func(i int) string
		change      func(*Config)
		count, most int // How many connections are opened, and how many may stay.
	}{
		"idle connections":    {nil, oneAddress, nil, 4200, 4096},
		"unfinished requests": {append(announcement, 0, 18, 0, 3), oneAddress, nil, 600, 512},
		"many addresses": {
			append(announcement, 0, 18, 0, 3), func(i int) string { return fmt.Sprintf("10.0.%d.%d", i/200, i%200) }, nil, 600, 512,
		},
		"unfinished TLS handshakes": {
			make([]byte, 60000), oneAddress,
			func(c *Config) { c.Listeners[0].Protocol, c.Listeners[0].Upgrade = "SSL", readForever }, 600, 512,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startSASLServer(t, tc.change)
				for i := range tc.count {
					r.dialFrom(tc.address(i)).Write(tc.sent)
					synctest.Wait()
				}
				if n := r.ConnectionCount(); n > tc.most || n < tc.most*3/4 {
					t.Errorf("%d connections are open, want nearly %d", n, tc.most)
				}
				if tc.change == nil {
					r.dialFrom(tc.address(0)).wantOpen()
				}
				time.Sleep(2 * loginTimeout)
				b := r.preAuth
				b.mu.Lock()
				defer b.mu.Unlock()
				if b.mu.bytes != 0 || len(b.mu.byAddress) != 0 || b.mu.entries.Len() != 0 {
					t.Errorf("%d bytes are still charged", b.mu.bytes)
				}
			})
		})
	}
}

func TestFloodEvictsOnlyItsOwnConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startSASLServer(t, nil)
		user, slowUser := r.dialFrom("10.0.0.1"), r.dialFrom("10.0.0.2")
		user.wantOpen()
		unfinished := requestFrame(kmsg.ApiVersions, 1, strings.Repeat("x", 70<<10))[:100]
		first := r.dialFrom("10.0.0.1")
		for c, i := first, 0; i < 600; c, i = r.dialFrom("10.0.0.1"), i+1 {
			c.send(unfinished)
			synctest.Wait()
		}
		began := time.Now()
		first.wantClosed()
		user.wantOpen()
		slowUser.wantOpen()
		if took := time.Since(began); took != 0 {
			t.Errorf("that took %v", took)
		}
	})
}

func TestUnauthenticatedConnectionsMakeRoom(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Config)
		idle   int
		wait   time.Duration
	}{
		"max.connections":      {func(c *Config) { c.MaxConnections = 3 }, 2, authGrace},
		"above the fair share": {func(c *Config) { c.MaxConnections = 21 }, 20, authGraceAboveShare},
		"of one listener": {
			func(c *Config) { c.PerListener = map[string]ListenerLimits{c.Listeners[0].Name: {MaxConnections: 3}} }, 2, authGrace,
		},
		"of a controller without SASL": {func(c *Config) {
			c.Listeners[0].Protocol, c.Listeners[0].Controller, c.MaxConnections = "PLAINTEXT", true, 3
		}, 2, authGrace},
		"between brokers without SASL": {func(c *Config) {
			c.Listeners[0].Protocol, c.Listeners[0].InterBroker, c.MaxConnections, c.MaxWithInterBroker = "PLAINTEXT", true, 1, 3
		}, 2, authGrace},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startSASLServer(t, tc.change)
				user := r.dial()
				user.wantOpen()
				for range tc.idle {
					r.dial()
					synctest.Wait()
				}
				began := time.Now()
				r.dial().wantOpen()
				synctest.Wait()
				if took, n := time.Since(began), r.ConnectionCount(); took != tc.wait || n != tc.idle+1 {
					t.Errorf("the new client has waited for %v, and %d connections are open", took, n)
				}
				user.wantOpen()
			})
		})
	}
}

// TestUnauthenticatedConnectionsMakeRoomAtTheirAddress checks that a user behind the same NAT as an attacker gets in.
func TestUnauthenticatedConnectionsMakeRoomAtTheirAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startSASLServer(t, func(c *Config) { c.MaxConnectionsPerIP = 1 })
		other, idle := r.dialFrom("10.0.0.2"), r.dial()
		r.dial().wantClosed() // The first one is still in its grace period.
		time.Sleep(authGrace)
		r.dial().wantOpen()
		idle.wantClosed()
		r.dial().wantClosed()
		other.wantOpen()
	})
}

// TestLastPlaceIsKeptWhileNobodyWaits checks that a full listener alone is no reason to evict a slow client.
func TestLastPlaceIsKeptWhileNobodyWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lagging := startSASLServer(t, func(c *Config) { c.MaxConnections = 1 }).dial()
		time.Sleep(10 * authGrace)
		lagging.wantOpen()
	})
}
