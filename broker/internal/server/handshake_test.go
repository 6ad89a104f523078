package server

import (
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// startWithHandshake starts a server with a simplified handshake in place of TLS. In that handshake,
// the server reads a byte, calls compute, writes the result and reads another byte.
func startWithHandshake(t *testing.T, compute func(hello byte) []byte) *testServer {
	return startServer(t, echo, func(c *Config) {
		c.Listeners[0].Upgrade = func(ctx context.Context, nc net.Conn) (net.Conn, string, error) {
			defer context.AfterFunc(ctx, func() { nc.Close() })()
			message := make([]byte, 1)
			_, err := nc.Read(message)
			if err == nil {
				_, err = nc.Write(compute(message[0]))
			}
			if err == nil {
				_, err = nc.Read(message)
			}
			return nc, "", err
		}
	})
}

func TestOverloadFinishesStartedHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithHandshake(t, func(hello byte) []byte {
			time.Sleep(maxHandshakeWait * 2 / 5)
			return []byte{hello}
		})
		slots := cap(r.handshakes.slots)
		var served atomic.Int64
		var clients sync.WaitGroup
		for range 10 * slots {
			c := r.dial()
			c.send([]byte{0})
			clients.Go(func() {
				if _, err := c.Read(make([]byte, 1)); err != nil {
					return
				}
				c.Write(append([]byte{0}, requestFrame(kmsg.Metadata, 1, "")...))
				if _, err := c.Read(make([]byte, 1)); err == nil {
					served.Add(1)
				}
			})
		}
		clients.Wait()
		synctest.Wait()
		// Each CPU slot begins three handshakes within maxHandshakeWait. One more handshake succeeds
		// because it already holds the entry semaphore when that time ends.
		if got := int(served.Load()); got != 3*slots+1 {
			t.Errorf("%d clients were served with %d slots, want %d", got, slots, 3*slots+1)
		}
		if !strings.Contains(r.log.String(), errHandshakeOverload.Error()) {
			t.Errorf("the log does not explain why the other clients failed:\n%s", r.log)
		}
	})
}

func TestStalledHandshakeHoldsNoSlot(t *testing.T) {
	for name, hello := range map[string]string{
		"the client sends nothing":            "",
		"the client does not finish":          "s",
		"the client does not read the answer": "l",
		"the handshake panics":                "p",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startWithHandshake(t, func(hello byte) []byte {
					switch hello {
					case 'p':
						panic("planted by the test")
					case 'l':
						return make([]byte, 1<<20)
					}
					return []byte{hello}
				})
				io.WriteString(r.dial(), hello)
				synctest.Wait()
				if held := len(r.handshakes.slots) + len(r.handshakes.entry); held != 0 {
					t.Errorf("%d slots are held", held)
				}
			})
		})
	}
}
