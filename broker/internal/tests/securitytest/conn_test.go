package securitytest

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/moldau-broker/moldau/internal/testkit"
)

// patience is how long a client waits. It is longer than the broker's login timeout.
const patience = 2 * time.Minute

// conn is one client connection to a broker. Unlike a real client, it never retries, reconnects or
// obeys a throttle time.
type conn struct {
	net.Conn
	t               testing.TB
	sessionLifetime time.Duration // The lifetime that the broker granted at the last login.
}

// dialer returns a function that opens connections. They use TLS unless config is nil.
func (bed *testbed) dialer(config *tls.Config) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		socket, err := bed.dial(ctx, network, address)
		if err != nil || config == nil {
			return socket, err
		}
		forHost := config.Clone()
		forHost.ServerName, _, _ = strings.Cut(address, ":")
		return tls.Client(socket, forHost), nil
	}
}

// connect opens a connection. The TLS handshake happens with the first request.
func (bed *testbed) connect(address string, config *tls.Config) *conn {
	bed.t.Helper()
	socket, err := bed.dialer(config)(bed.t.Context(), "tcp", address)
	requireNoError(bed.t, err)
	bed.t.Cleanup(func() { socket.Close() })
	return &conn{Conn: socket, t: bed.t}
}

// connectAs logs in at the SASL_PLAINTEXT listener of a single node.
func (bed *testbed) connectAs(user string) *conn {
	bed.t.Helper()
	return bed.connect(saslAddress, nil).mustLogIn(userLogin(user))
}

// exchangeFrames sends a frame, and returns the broker's next frame without its size.
func (c *conn) exchangeFrames(frame []byte) ([]byte, error) {
	if err := c.SetDeadline(time.Now().Add(patience)); err != nil {
		return nil, err
	}
	if _, err := c.Write(frame); err != nil {
		return nil, err
	}
	return testkit.ReadFrame(c)
}

// roundTrip sends req in the API version that is set in req, and returns the response, or nil without one.
func (c *conn) roundTrip(req kmsg.Request) (kmsg.Response, error) {
	if err := c.SetDeadline(time.Now().Add(patience)); err != nil {
		return nil, err
	}
	resp, body, err := testkit.RoundTrip(c, req)
	if body == nil {
		return nil, err
	}
	return resp, err
}

// send sends a request and returns the response. It does not check the error codes in the response.
func (c *conn) send(req kmsg.Request) kmsg.Response {
	c.t.Helper()
	resp, err := c.roundTrip(req)
	requireNoError(c.t, err)
	return resp
}

// expect sends a request and checks that the first error code in the response is want. If want is
// nil, the response must have no error.
func (c *conn) expect(req kmsg.Request, want error) kmsg.Response {
	c.t.Helper()
	resp := c.send(req)
	checkError(c.t, kmsg.NameForKey(req.Key()), firstError(c.t, resp), want)
	return resp
}

// expectDisconnect sends a request, and checks that the broker closes the connection at once without
// a response.
func (c *conn) expectDisconnect(req kmsg.Request) {
	c.t.Helper()
	began := time.Now()
	if resp, err := c.roundTrip(req); resp != nil || time.Since(began) > time.Second {
		c.t.Errorf("%s version %d: got %s and error %v after %v, want a closed connection",
			kmsg.NameForKey(req.Key()), req.GetVersion(), formatJSON(c.t, resp), err, time.Since(began))
	}
}

// awaitClose waits until the broker closes the connection.
func (c *conn) awaitClose() {
	c.t.Helper()
	requireNoError(c.t, c.SetDeadline(time.Now().Add(patience)))
	if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Error("the broker keeps the connection open")
	}
}

func (c *conn) logIn(login sasl.Mechanism) error { return c.logInWithHandshake(login, 1) }

func (c *conn) mustLogIn(login sasl.Mechanism) *conn {
	c.t.Helper()
	requireNoError(c.t, c.logIn(login))
	return c
}

// logInWithHandshake logs in with the given version of SaslHandshake.
func (c *conn) logInWithHandshake(login sasl.Mechanism, version int16) error {
	resp, err := c.roundTrip(&kmsg.SASLHandshakeRequest{Version: version, Mechanism: login.Name()})
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.(*kmsg.SASLHandshakeResponse).ErrorCode); err != nil {
		return err
	}
	session, message, err := login.Authenticate(c.t.Context(), "")
	for done := false; err == nil && !done; {
		if message, err = c.exchangeSASLMessages(message, version); err == nil {
			done, message, err = session.Challenge(message)
		}
	}
	return err
}

func (c *conn) exchangeSASLMessages(message []byte, handshakeVersion int16) ([]byte, error) {
	if handshakeVersion == 0 {
		return c.exchangeFrames(kbin.AppendBytes(nil, message))
	}
	resp, err := c.roundTrip(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: message})
	if err != nil {
		return nil, err
	}
	r := resp.(*kmsg.SASLAuthenticateResponse)
	if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
		return nil, fmt.Errorf("%w: %s", err, formatJSON(c.t, r))
	}
	c.sessionLifetime = time.Duration(r.SessionLifetimeMillis) * time.Millisecond
	return r.SASLAuthBytes, nil
}

// checkUser checks the user name that the broker has assigned to the connection. It sends
// CreateDelegationToken, because that response names the user even if the request fails.
func (c *conn) checkUser(want string) {
	c.t.Helper()
	checkEqual(c.t, "user", c.send(createTokenRequest()).(*kmsg.CreateDelegationTokenResponse).PrincipalName, want)
}

func formatJSON(t testing.TB, resp kmsg.Response) string {
	text, err := json.Marshal(resp)
	checkError(t, "JSON", err, nil)
	return string(text)
}

var errorCodeField = regexp.MustCompile(`"ErrorCode":(-?[1-9]\d*)`)

// firstError returns the first error code at any depth of a response, or nil.
func firstError(t testing.TB, resp kmsg.Response) error {
	match := errorCodeField.FindStringSubmatch(formatJSON(t, resp))
	if match == nil {
		return nil
	}
	code, err := strconv.ParseInt(match[1], 10, 16)
	requireNoError(t, err)
	return kerr.ErrorForCode(int16(code))
}
