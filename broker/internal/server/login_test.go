package server

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

func TestOnlyLoginsWaitForTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var handled atomic.Int64
		r := startServer(t, func(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
			handled.Add(1)
			call.Conn.Authenticated = true
			return echo(ctx, call)
		}, func(c *Config) { c.Listeners[0].Protocol = "SASL_PLAINTEXT" })
		authenticated, newcomer := r.dial(), r.dial()
		authenticated.wantOpen()
		for range maxLoginTurns {
			r.loginTurns <- struct{}{}
		}
		newcomer.send(requestFrame(kmsg.SASLHandshake, 1, "login"))
		authenticated.wantOpen()
		synctest.Wait()
		if got := handled.Load(); got != 2 {
			t.Errorf("%d requests were handled, want only the 2 of the first client", got)
		}
		<-r.loginTurns
		newcomer.wantResponse(1, "login")
	})
}
