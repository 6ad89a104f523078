//go:build mixed

package mixed

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/moldau-broker/moldau/integration"
)

// responseTimeout limits the wait for one response. It is shorter than the limit of other waits,
// because a test continues after a missing response.
const responseTimeout = 30 * time.Second

var (
	errClosed     = errors.New("closed")
	errNoResponse = errors.New("no response")
)

// rawConn is a raw connection to a broker. Unlike a client, it sends only the requests that the test
// gives it, and never retries.
type rawConn struct {
	net.Conn
	t          *testing.T
	transcript []string // A summary of the broker's response to each step of a login.
}

// dial connects with TLS unless config is nil. The first request does the TLS handshake.
func dial(t *testing.T, addr string, config *tls.Config) *rawConn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	if config != nil {
		conn = tls.Client(conn, config)
	}
	t.Cleanup(func() { conn.Close() })
	return &rawConn{Conn: conn, t: t}
}

// exchangeFrame sends a frame that begins with its size, and returns the content of the next frame.
func (w *rawConn) exchangeFrame(frame []byte) (reply []byte, err error) {
	size := kbin.Reader{Src: make([]byte, 4)}
	if err = w.SetDeadline(time.Now().Add(responseTimeout)); err == nil {
		_, err = w.Write(frame)
	}
	if err == nil {
		_, err = io.ReadFull(w, size.Src)
	}
	if err == nil {
		reply = make([]byte, min(size.Uint32(), 1<<20)) // A TLS alert looks like a huge size.
		_, err = io.ReadFull(w, reply)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, errNoResponse
	case err != nil:
		return nil, errClosed
	}
	return reply, nil
}

func (w *rawConn) roundTrip(req kmsg.Request) (kmsg.Response, error) {
	reply, err := w.exchangeFrame(integration.EncodeRequest(req))
	if err != nil {
		return nil, err
	}
	resp, in := req.ResponseKind(), kbin.Reader{Src: reply}
	in.Int32() // The correlation id.
	if req.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
		kmsg.SkipTags(&in)
	}
	return resp, resp.ReadFrom(in.Src)
}

// sendAndRecord sends a request and adds a summary of the response to the transcript. It returns the SASL
// bytes of the response, if there are any.
func (w *rawConn) sendAndRecord(req kmsg.Request) (message []byte, err error) {
	resp, err := w.roundTrip(req)
	line := summarizeResponse(resp, err)
	switch resp := resp.(type) {
	case *kmsg.ApiVersionsResponse:
		line = fmt.Sprint("code ", resp.ErrorCode)
	case *kmsg.SASLHandshakeResponse:
		err = kerr.ErrorForCode(resp.ErrorCode)
		line += fmt.Sprint(slices.Sorted(slices.Values(resp.SupportedMechanisms)))
	case *kmsg.SASLAuthenticateResponse:
		message, err = resp.SASLAuthBytes, kerr.ErrorForCode(resp.ErrorCode)
		switch text := resp.ErrorMessage; {
		case resp.SessionLifetimeMillis != 0:
			line += " for " + (time.Duration(resp.SessionLifetimeMillis) * time.Millisecond).Round(time.Hour).String()
		case text != nil:
			line += *text
		}
	}
	w.transcript = append(w.transcript, kmsg.NameForKey(req.Key())+" "+line)
	return message, err
}

func handshakeRequest(mechanism string) kmsg.Request {
	return &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism}
}

func authenticateRequest(message string) kmsg.Request {
	return &kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(message)}
}

func (w *rawConn) logIn(m sasl.Mechanism) error {
	if _, err := w.sendAndRecord(handshakeRequest(m.Name())); err != nil {
		return err
	}
	return w.runMechanism(m, func(message []byte) ([]byte, error) { return w.sendAndRecord(authenticateRequest(string(message))) })
}

// logInRaw uses version 0 of SaslHandshake, after which SASL messages have no request header.
func (w *rawConn) logInRaw(m sasl.Mechanism) error {
	if _, err := w.sendAndRecord(&kmsg.SASLHandshakeRequest{Mechanism: m.Name()}); err != nil {
		return err
	}
	return w.runMechanism(m, func(message []byte) ([]byte, error) { return w.exchangeFrame(kbin.AppendBytes(nil, message)) })
}

func (w *rawConn) runMechanism(m sasl.Mechanism, send func([]byte) ([]byte, error)) error {
	session, message, err := m.Authenticate(w.t.Context(), "")
	for done := false; err == nil && !done; {
		if message, err = send(message); err == nil {
			done, message, err = session.Challenge(message)
		}
	}
	return err
}

// askPrincipal returns the summary of a response that names the connection's principal. It requests a
// delegation token with an invalid renewer, because the error response names the principal and the
// request changes nothing.
func (w *rawConn) askPrincipal() string {
	return summarizeResponse(w.roundTrip(newRequest(kmsg.CreateDelegationToken, fields{"Version": 2, "PrincipalType": "Group"})))
}
