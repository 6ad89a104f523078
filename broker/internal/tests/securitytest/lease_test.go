package securitytest

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/control/lease"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// mutedConn drops what is written to it while isMuted is true.
type mutedConn struct {
	net.Conn

	isMuted *atomic.Bool
}

func (c mutedConn) Write(p []byte) (int, error) {
	if c.isMuted.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// TestBrokerWithoutControllers lets a broker lose its only controller. It may trust its users for a limited time, and for
// as long as the controller is known to be stopped.
func TestBrokerWithoutControllers(t *testing.T) {
	slow.Test(t)
	for name, isCutOff := range map[string]bool{"the broker is cut off": true, "the controller is stopped": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bed, isMuted := newTestbed(t), new(atomic.Bool)
				configOf := func(id int) broker.Config {
					cfg := bed.clusterNodeConfig(id)
					cfg.Settings["controller.quorum.voters"], cfg.Settings["moldau.users"] = "1@host-1:9093", formatUsers("node", "admin", "alice")
					cfg.Settings["listener.security.protocol.map"] = "BROKER:SASL_SSL,CONTROLLER:PLAINTEXT"
					cfg.Settings["super.users"] += ";User:ANONYMOUS"
					cfg.Settings["controller.quorum.retry.backoff.ms"] = "1000"
					return cfg
				}
				second := configOf(2)
				second.Settings["process.roles"], second.Settings["listeners"] = "broker", "BROKER://:9092"
				second.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
					c, err := bed.dial(ctx, network, address)
					if err == nil && strings.HasSuffix(address, ":9093") {
						c = mutedConn{c, isMuted}
					}
					return c, err
				}
				first := bed.start(configOf(1))
				bed.start(second)
				open := bed.connectToBroker(2, "alice")
				if isMuted.Store(isCutOff); !isCutOff {
					first.stop()
				}
				time.Sleep(lease.Term - time.Minute)
				open.send(kmsg.NewPtrMetadataRequest())
				time.Sleep(2 * time.Minute)
				if isCutOff {
					open.expectDisconnect(kmsg.NewPtrMetadataRequest())
					if bed.connect("host-2:9092", bed.clientTLS()).logIn(userLogin("alice")) == nil {
						t.Error("a stored user has logged in")
					}
					bed.connectToBroker(2, "node").send(kmsg.NewPtrMetadataRequest())
					isMuted.Store(false)
					time.Sleep(30 * time.Second)
				}
				bed.connectToBroker(2, "alice").send(kmsg.NewPtrMetadataRequest())
			})
		})
	}
}
