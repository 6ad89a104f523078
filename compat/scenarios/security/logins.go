package security

import (
	"crypto/rand"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

const clientID = "moldau-compat"

func sendSASLHandshake(t *scenario.T, c *scenario.Conn, mechanism string) *kmsg.SASLHandshakeResponse {
	return scenario.RoundTripOnConn[*kmsg.SASLHandshakeResponse](t, c, 1, &kmsg.SASLHandshakeRequest{Mechanism: mechanism})
}

// dialAndHandshake opens a connection and sends SaslHandshake, so that the caller can send the first
// SASL message. It skips the scenario if the mechanism is not enabled.
func dialAndHandshake(t *scenario.T, mechanism string) *scenario.Conn {
	c := t.DialWithoutLogin(clientID)
	code := sendSASLHandshake(t, c, mechanism).ErrorCode
	if code == kerr.UnsupportedSaslMechanism.Code {
		t.SkipNotOffered("%s is not enabled", mechanism)
	}
	t.RequireNoErrorCode("SaslHandshake", code)
	return c
}

func sendSASLAuthenticate(t *scenario.T, c *scenario.Conn, message []byte) *kmsg.SASLAuthenticateResponse {
	return roundTrip[*kmsg.SASLAuthenticateResponse](t, c, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: message})
}

func tryLogIn(t *scenario.T, c *scenario.Conn, l scenario.Login) error {
	_, err := c.LogIn(t.Context(), l, t.NewestAPIVersion(kmsg.SASLAuthenticate, 2))
	return err
}

// isLoginAccepted logs in and reports whether the broker accepts the credentials. It skips the scenario
// if the mechanism is not enabled.
func isLoginAccepted(t *scenario.T, c *scenario.Conn, l scenario.Login) bool {
	err := tryLogIn(t, c, l)
	if errors.Is(err, kerr.UnsupportedSaslMechanism) {
		t.SkipNotOffered("%s is not enabled", l.Mechanism)
	}
	if err != nil {
		requireErrorIs(t, "login of "+l.User, err, kerr.SaslAuthenticationFailed)
	}
	return err == nil
}

// dialUntilLoginSucceeds returns an authenticated connection. It retries the login, because new
// credentials may reach the broker some time after the request that created them has succeeded.
func dialUntilLoginSucceeds(t *scenario.T, l scenario.Login) (c *scenario.Conn) {
	t.WaitUntil("a login of "+l.User, func() bool {
		c = t.DialWithoutLogin(clientID)
		return isLoginAccepted(t, c, l)
	})
	return c
}

// dialUntilLoginFails waits until the broker rejects credentials that were valid before.
func dialUntilLoginFails(t *scenario.T, l scenario.Login) {
	t.WaitUntil("a failed login of "+l.User, func() bool { return !isLoginAccepted(t, t.DialWithoutLogin(clientID), l) })
}

// requireLoginRejected checks that a login fails and that the broker serves no request afterwards.
func requireLoginRejected(t *scenario.T, c *scenario.Conn, l scenario.Login) {
	scenario.RequireEqual(t, "the login of "+l.User+" is accepted", isLoginAccepted(t, c, l), false)
	requireMetadataRequestClosesConn(t, c)
}

// canRequestMetadata reports whether the broker answers a Metadata request instead of closing the connection.
func canRequestMetadata(t *scenario.T, c *scenario.Conn) bool {
	req := scenario.NewMetadataRequest()
	req.Version = t.NewestAPIVersion(kmsg.Metadata, 9)
	_, err := c.RoundTrip(req)
	if err != nil {
		requireErrorIs(t, "Metadata", err, scenario.ErrClosed)
	}
	return err == nil
}

func requireMetadataResponse(t *scenario.T, c *scenario.Conn) {
	scenario.RequireEqual(t, "Metadata is answered", canRequestMetadata(t, c), true)
}

func requireMetadataRequestClosesConn(t *scenario.T, c *scenario.Conn) {
	scenario.RequireEqual(t, "Metadata is answered", canRequestMetadata(t, c), false)
}

func copyWithRandomPassword(l scenario.Login) scenario.Login {
	l.Password = rand.Text()
	return l
}
