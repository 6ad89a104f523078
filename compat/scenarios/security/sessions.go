package security

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var sessionScenarios = []scenario.Scenario{
	{ID: "security.reauth.same-user", Level: scenario.Core, Rule: "A client whose session has a lifetime can authenticate again on the same connection.", Sources: []string{"KIP-368"}, Run: testReauthenticate},
	{ID: "security.reauth.other-user", Level: scenario.Core, Rule: "Re-authentication as another user fails and closes the connection.", Sources: []string{"KIP-368"}, Run: testReauthenticateAsOtherUser},
	{ID: "security.reauth.other-mechanism", Level: scenario.Detail, Rule: "Re-authentication with another mechanism closes the connection without an error code.", Sources: []string{"KIP-368"}, Run: testReauthenticateWithOtherMechanism},
	{ID: "security.reauth.changed-password", Level: scenario.Core, Rule: "Re-authentication fails if the password has changed since the first authentication.", Sources: []string{"KIP-368"}, Run: testReauthenticateWithOldPassword},
	{ID: "security.reauth.expired-session", Level: scenario.Core, Rule: "The session of a delegation token ends with the token, and the next request closes the connection.", Sources: []string{"KIP-368"}, Slow: true, Run: testExpiredSessionClosesConnection},
}

// openExpiringSASLSession logs in and returns the connection. It skips the scenario if the session
// never expires, which means that connections.max.reauth.ms is not set.
func openExpiringSASLSession(t *scenario.T, l scenario.Login) *scenario.Conn {
	c := t.DialWithoutLogin(clientID)
	resp, err := c.LogIn(t.Context(), l, t.NewestAPIVersion(kmsg.SASLAuthenticate, 2))
	requireErrorIs(t, "the first login", err, nil)
	if resp.SessionLifetimeMillis == 0 {
		t.Skipf("connections.max.reauth.ms is not set")
	}
	return c
}

func testReauthenticate(t *scenario.T) {
	for _, l := range []scenario.Login{t.AdminLogin(), newUser(t).Login} {
		c := openExpiringSASLSession(t, l)
		resp, err := c.LogIn(t.Context(), l, 1)
		requireErrorIs(t, "the second login", err, nil)
		scenario.RequireEqual(t, "the new session has a lifetime", resp.SessionLifetimeMillis > 0, true)
		requireMetadataResponse(t, c)
	}
}

func testReauthenticateAsOtherUser(t *scenario.T) {
	requireLoginRejected(t, openExpiringSASLSession(t, newUser(t).Login), newUser(t).Login)
}

func testReauthenticateWithOtherMechanism(t *scenario.T) {
	l := newUser(t).Login
	c := openExpiringSASLSession(t, l)
	l.Mechanism = scenario.SCRAM512
	createUser(t, l)
	t.CheckDetails(func() { requireErrorIs(t, "the second login", tryLogIn(t, c, l), scenario.ErrClosed) })
	requireMetadataRequestClosesConn(t, c)
}

func testReauthenticateWithOldPassword(t *scenario.T) {
	old := newUser(t).Login
	c := openExpiringSASLSession(t, old)
	createUser(t, copyWithRandomPassword(old))
	requireLoginRejected(t, c, old)
}

func testExpiredSessionClosesConnection(t *scenario.T) {
	owner := newUser(t)
	openExpiringSASLSession(t, owner.Login)
	// On a busy machine, a token can expire before its first use. In that case, try again with a
	// token that has twice the lifetime.
	for lifetime := time.Second; ; lifetime *= 2 {
		token := createToken(t, owner, &kmsg.CreateDelegationTokenRequest{MaxLifetimeMillis: lifetime.Milliseconds()})
		t.Sleep(lifetime / 4) // The new token may reach the broker some time after the response.
		if c := t.DialWithoutLogin(clientID); isLoginAccepted(t, c, newLoginFromToken(token)) && canRequestMetadata(t, c) {
			t.WaitUntil("the end of the session", func() bool { return !canRequestMetadata(t, c) })
			return
		}
	}
}
