package security

import (
	"bytes"
	"crypto/rand"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var mechanismScenarios = []scenario.Scenario{
	{ID: "security.plain.login", Level: scenario.Core, Rule: "A successful PLAIN authentication returns bytes that are empty and not null, in every version.", Sources: []string{"PlainSaslServer.java"}, Run: testSASLPlainLogin},
	{ID: "security.plain.rejected", Level: scenario.Core, Rule: "PLAIN rejects a wrong password and an unknown user, and closes the connection.", Sources: []string{"PlainSaslServer.java"}, Run: testPlainRejectsBadCredentials},
	{ID: "security.sasl.malformed-message", Level: scenario.Detail, Rule: "A malformed message of PLAIN or SCRAM gets SASL_AUTHENTICATION_FAILED and closes the connection.", Sources: []string{"SaslServerAuthenticator.java"}, Run: testMalformedSASLMessage},
	{ID: "security.sasl.authorization-id", Level: scenario.Core, Rule: "A client may name its own user as authorization id, but no other user.", Sources: []string{"SaslServerAuthenticator.java"}, Run: testSASLAuthorizationID},
	{ID: "security.scram.wrong-password", Level: scenario.Core, Rule: "A wrong SCRAM proof gets SASL_AUTHENTICATION_FAILED, and no further request is served.", Sources: []string{"ScramSaslServer.java"}, Run: testSCRAMWrongPassword},
	{ID: "security.scram.unknown-user", Level: scenario.Detail, Rule: "The first SCRAM message of an unknown user gets SASL_AUTHENTICATION_FAILED.", Sources: []string{"ScramSaslServer.java"}, Run: testSCRAMUnknownUser},
	{ID: "security.scram.replay", Level: scenario.Core, Rule: "The messages of a successful SCRAM authentication do not work on another connection.", Sources: []string{"ScramSaslServer.java"}, Run: testRejectsReplayedSCRAMLogin},
	{ID: "security.scram.escaped-name", Level: scenario.Core, Rule: "A user whose name has a comma and an equals sign can authenticate with SCRAM.", Sources: []string{"ScramSaslServer.java", "RFC 5802"}, Run: testSCRAMEscapedUsername},
}

// plainAdminLoginOrSkip returns the super user's login, and skips the scenario if that login does not use
// PLAIN. A scenario cannot create its own PLAIN user, because Kafka has no API for that.
func plainAdminLoginOrSkip(t *scenario.T) scenario.Login {
	if t.AdminLogin().Mechanism != scenario.Plain {
		t.Skipf("no user for PLAIN was given")
	}
	return t.AdminLogin()
}

func testSASLPlainLogin(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.SASLAuthenticate, 0, 2, func(v int16) {
		_, message, err := plainAdminLoginOrSkip(t).StartSASLExchange(t.Context())
		requireErrorIs(t, "the first message", err, nil)
		c := dialAndHandshake(t, scenario.Plain)
		t.SendRequest(c, v, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: message})
		frame, err := c.ReadFrame()
		requireErrorIs(t, "SaslAuthenticate", err, nil)
		body, resp := frame[4:], &kmsg.SASLAuthenticateResponse{Version: v}
		if resp.IsFlexible() {
			body = bytes.TrimPrefix(body, []byte{0}) // The header has no tagged fields.
		}
		requireErrorIs(t, "decode the response", resp.ReadFrom(body), nil)
		t.RequireNoErrorCode("SaslAuthenticate", resp.ErrorCode)
		// SASLAuthBytes must be empty and not null, because Java's client fails on null. Compare the
		// encoded bytes, because kmsg decodes null as empty.
		resp.SASLAuthBytes = []byte{}
		scenario.RequireEqualLists(t, "the encoded response", body, resp.AppendTo(nil))
		requireMetadataResponse(t, c)
	})
}

// requireSASLMessageRejected sends a SASL message and checks that the broker fails the login and
// closes the connection. It returns the broker's error message.
func requireSASLMessageRejected(t *scenario.T, c *scenario.Conn, message []byte) string {
	resp := sendSASLAuthenticate(t, c, message)
	t.RequireErrorCode("SaslAuthenticate", resp.ErrorCode, kerr.SaslAuthenticationFailed)
	t.RequireConnClosed(c)
	return scenario.ValueOrDefault(resp.ErrorMessage, "")
}

func testPlainRejectsBadCredentials(t *scenario.T) {
	errorFor := func(name string) string {
		return requireSASLMessageRejected(t, dialAndHandshake(t, scenario.Plain), []byte("\x00"+name+"\x00"+rand.Text()))
	}
	scenario.CheckDetail(t, "the message for an unknown user", errorFor(t.UniqueName("u")), errorFor(plainAdminLoginOrSkip(t).User))
}

func testMalformedSASLMessage(t *scenario.T) {
	for _, mechanism := range []string{scenario.Plain, scenario.SCRAM256} {
		t.SetFailurePrefix(mechanism)
		requireSASLMessageRejected(t, dialAndHandshake(t, mechanism), []byte("hello"))
	}
}

func testSASLAuthorizationID(t *scenario.T) {
	logins := []scenario.Login{t.AdminLogin(), newUser(t).Login}
	for i, l := range logins {
		l.AuthorizationID = l.User
		requireErrorIs(t, "login of "+l.User, tryLogIn(t, t.DialWithoutLogin(clientID), l), nil)
		l.AuthorizationID = logins[1-i].User
		requireLoginRejected(t, t.DialWithoutLogin(clientID), l)
	}
}

func testSCRAMWrongPassword(t *scenario.T) {
	requireLoginRejected(t, t.DialWithoutLogin(clientID), copyWithRandomPassword(newUser(t).Login))
}

func testSCRAMUnknownUser(t *scenario.T) {
	l := newRandomSCRAMLogin(t)
	requireLoginRejected(t, t.DialWithoutLogin(clientID), l)
	first := sendSASLAuthenticate(t, dialAndHandshake(t, l.Mechanism), []byte("n,,n="+l.User+",r=nonce"))
	t.RequireErrorCode("the first message", first.ErrorCode, kerr.SaslAuthenticationFailed)
}

func testRejectsReplayedSCRAMLogin(t *scenario.T) {
	u := newUser(t)
	session, first, err := u.StartSASLExchange(t.Context())
	requireErrorIs(t, "the first message", err, nil)
	c := dialAndHandshake(t, u.Mechanism)
	_, final, err := session.Challenge(sendSASLAuthenticate(t, c, first).SASLAuthBytes)
	requireErrorIs(t, "the broker's challenge", err, nil)
	t.RequireNoErrorCode("the final message", sendSASLAuthenticate(t, c, final).ErrorCode)

	attacker := dialAndHandshake(t, u.Mechanism)
	t.RequireNoErrorCode("the replayed first message", sendSASLAuthenticate(t, attacker, first).ErrorCode)
	requireSASLMessageRejected(t, attacker, final)
}

func testSCRAMEscapedUsername(t *scenario.T) {
	l := newRandomSCRAMLogin(t)
	l.User += ",a=b"
	requireMetadataResponse(t, createUser(t, l).conn)
}
