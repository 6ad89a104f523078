package server

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/retry"
)

// loginTimeout is how long a client of a SASL listener may stay connected without being
// authenticated. Kafka has no such limit. It has only the idle timeout, which every request resets.
const loginTimeout = time.Minute

var (
	errLoginTimeout   = errors.New("the client did not finish its SASL authentication within a minute")
	errConnectionRate = errors.New("the address opens connections too fast (quota connection_creation_rate)")
)

// updateAuthTimer starts or stops the timer that closes a connection which is not authenticated.
func (c *conn) updateAuthTimer() {
	switch {
	case c.info.Authenticated:
		c.stopAuthTimer()
	case c.loginTimer == nil:
		c.loginTimer = time.AfterFunc(loginTimeout, func() { c.abort(&clientCausedError{"authentication", errLoginTimeout}) })
	}
}

func (c *conn) stopAuthTimer() {
	if c.loginTimer != nil {
		c.loginTimer.Stop()
		c.loginTimer = nil
	}
}

// maxLoginTurns is how many requests of unauthenticated clients may wait in Go's run queue at the
// same time (see yieldCPUIfUnauthenticated). Together they need about 1 ms of CPU time. A lower limit
// would make logins very slow on a busy broker.
const maxLoginTurns = 16

// yieldCPUIfUnauthenticated yields the CPU to other goroutines if the client is not authenticated
// yet. Without this, a burst of logins would delay the requests of other clients. The semaphore
// loginTurns limits how many logins wait in Go's run queue. It is held only during the yield, so a
// slow client or handler cannot block other logins.
func (c *conn) yieldCPUIfUnauthenticated() {
	if !c.info.Authenticated {
		c.server.loginTurns <- struct{}{}
		runtime.Gosched()
		<-c.server.loginTurns
	}
}

// serveRawSASLMessage serves a SASL message that has a size but no request header. Clients send
// these after version 0 of SaslHandshake.
func (c *conn) serveRawSASLMessage() error {
	message, err := c.in.ReadHeaderlessFrame(c.server.cfg.Limits.Unauthenticated)
	if err != nil {
		return err
	}
	c.yieldCPUIfUnauthenticated()
	return c.writeOrBufferResponse(c.info.ServeRawSASLMessage(c.life, message), false)
}

// checkConnectionRate returns an error if the client's IP address has exceeded its quota for new
// connections (KIP-612). Before it returns the error, it waits for the throttle time, so that the
// client does not reconnect at once.
func (c *conn) checkConnectionRate(ctx context.Context) error {
	quotas := c.server.cfg.Quotas
	if !quotas.HasQuotas() {
		return nil
	}
	throttle := quotas.RecordConnection(time.Now(), c.info.IP())
	if throttle == 0 {
		return nil
	}
	_ = retry.Sleep(ctx, throttle)
	return &clientCausedError{"rate", errConnectionRate}
}

// countLoginFailure updates the listener's statistics, and calls OnLoginFailure, if the connection has ended over its login.
func (c *conn) countLoginFailure(peer *clientCausedError) {
	stats := c.server.cfg.Metrics.statsForListener(c.listener.Name)
	switch {
	case errors.Is(peer.err, rpc.ErrSessionExpired):
		stats.ExpiredSessions.Add(1)
	case peer.reason == "authentication" && c.info.Principal != "":
		stats.FailedRelogins.Add(1)
	case peer.reason == "authentication", peer.reason == "handshake":
		stats.FailedLogins.Add(1)
	}
	if notify := c.server.cfg.OnLoginFailure; notify != nil && (peer.reason == "authentication" || peer.reason == "handshake") {
		notify(&c.info, peer.err)
	}
}
