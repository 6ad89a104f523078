package security

import (
	"bytes"
	"encoding/base64"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var tokenScenarios = []scenario.Scenario{
	{ID: "security.tokens.login", Level: scenario.Core, Rule: "A client authenticates with a delegation token and its HMAC, and then has the permissions of the token's owner.", Sources: []string{"KIP-48"}, Run: testTokenLogin},
	{ID: "security.tokens.no-token-from-token", Level: scenario.Core, Rule: "A client that has authenticated with a token cannot create or renew tokens.", Sources: []string{"KIP-48"}, Run: testTokenLoginCannotCreateTokens},
	{ID: "security.tokens.renew", Level: scenario.Core, Rule: "The owner and the renewers can renew a token up to its maximum lifetime, and other users cannot.", Sources: []string{"KIP-48"}, Run: testRenewToken},
	{ID: "security.tokens.expire", Level: scenario.Core, Rule: "ExpireDelegationToken with a negative period removes the token.", Sources: []string{"KIP-48"}, Run: testExpireToken},
	{ID: "security.tokens.describe", Level: scenario.Core, Rule: "DescribeDelegationToken returns a token to its owner, but not to a user without permissions.", Sources: []string{"KIP-48"}, Run: testDescribeTokens},
}

const hourMs = 3_600_000

type delegationToken = kmsg.CreateDelegationTokenResponse

// createToken creates a token. It skips the scenario if tokens are disabled.
func createToken(t *scenario.T, owner user, req *kmsg.CreateDelegationTokenRequest) *delegationToken {
	token := roundTrip[*delegationToken](t, owner.conn, req)
	if token.ErrorCode == kerr.DelegationTokenAuthDisabled.Code {
		t.SkipNotOffered("delegation.token.secret.key is not set")
	}
	t.RequireNoErrorCode("CreateDelegationToken", token.ErrorCode)
	t.Cleanup(func() { expireTokenNow(t, dialUntilLoginSucceeds(t, owner.Login), token) })
	return token
}

// createTokenAndLogIn creates a delegation token with a maximum lifetime of one hour, and logs in
// with the token.
func createTokenAndLogIn(t *scenario.T, owner user, renewers ...user) (token *delegationToken, holder user) {
	req := &kmsg.CreateDelegationTokenRequest{MaxLifetimeMillis: hourMs}
	for _, u := range renewers {
		req.Renewers = append(req.Renewers, kmsg.CreateDelegationTokenRequestRenewer{PrincipalType: "User", PrincipalName: u.User})
	}
	token = createToken(t, owner, req)
	l := newLoginFromToken(token)
	return token, user{l, dialUntilLoginSucceeds(t, l)}
}

func newLoginFromToken(token *delegationToken) scenario.Login {
	return scenario.Login{Mechanism: scenario.SCRAM256, User: token.TokenID, Password: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}
}

func renewToken(t *scenario.T, u user, token *delegationToken) *kmsg.RenewDelegationTokenResponse {
	return roundTrip[*kmsg.RenewDelegationTokenResponse](t, u.conn, &kmsg.RenewDelegationTokenRequest{HMAC: token.HMAC, RenewTimeMillis: 2 * hourMs})
}

func expireTokenNow(t *scenario.T, c *scenario.Conn, token *delegationToken) int16 {
	return roundTrip[*kmsg.ExpireDelegationTokenResponse](t, c, &kmsg.ExpireDelegationTokenRequest{HMAC: token.HMAC, ExpiryPeriodMillis: -1}).ErrorCode
}

func testTokenLogin(t *scenario.T) {
	owner, topic := newUserWithoutACLs(t), t.CreateUniqueTopic(1)
	_, holder := createTokenAndLogIn(t, owner)
	t.RequireErrorCode("without an ACL", describeTopicAsUser(t, holder, topic).ErrorCode, kerr.TopicAuthorizationFailed)
	createACLs(t, owner.newAllowTopicACL(kmsg.ACLOperationDescribe, topic))
	t.RequireNoErrorCode("with an ACL for the owner", describeTopicAsUser(t, holder, topic).ErrorCode)
	requireLoginRejected(t, t.DialWithoutLogin(clientID), copyWithRandomPassword(holder.Login))
	holder.IsToken = false
	requireLoginRejected(t, t.DialWithoutLogin(clientID), holder.Login)
}

func testTokenLoginCannotCreateTokens(t *scenario.T) {
	token, holder := createTokenAndLogIn(t, newUser(t))
	created := roundTrip[*delegationToken](t, holder.conn, kmsg.NewPtrCreateDelegationTokenRequest())
	t.RequireErrorCode("create", created.ErrorCode, kerr.DelegationTokenRequestNotAllowed)
	t.RequireErrorCode("renew", renewToken(t, holder, token).ErrorCode, kerr.DelegationTokenRequestNotAllowed)
}

func testRenewToken(t *scenario.T) {
	owner, renewer := newUser(t), newUser(t)
	token, _ := createTokenAndLogIn(t, owner, renewer)
	scenario.RequireEqual(t, "maximum lifetime in ms", token.MaxTimestamp-token.IssueTimestamp, hourMs)
	t.RequireErrorCode("another user renews", renewToken(t, newUser(t), token).ErrorCode, kerr.DelegationTokenOwnerMismatch)
	for _, u := range []user{owner, renewer} {
		resp := renewToken(t, u, token)
		t.RequireNoErrorCode(u.User+" renews", resp.ErrorCode)
		scenario.RequireEqual(t, "expiry time", resp.ExpiryTimestamp, token.MaxTimestamp)
	}
}

func testExpireToken(t *scenario.T) {
	owner := newUser(t)
	token, holder := createTokenAndLogIn(t, owner)
	t.RequireErrorCode("another user removes", expireTokenNow(t, newUser(t).conn, token), kerr.DelegationTokenOwnerMismatch)
	t.RequireNoErrorCode("the owner removes", expireTokenNow(t, owner.conn, token))
	dialUntilLoginFails(t, holder.Login)
	t.RequireErrorCode("renew", renewToken(t, owner, token).ErrorCode, kerr.DelegationTokenNotFound)
}

func testDescribeTokens(t *scenario.T) {
	describe := func(u user) []kmsg.DescribeDelegationTokenResponseTokenDetail {
		resp := roundTrip[*kmsg.DescribeDelegationTokenResponse](t, u.conn, kmsg.NewPtrDescribeDelegationTokenRequest())
		t.RequireNoErrorCode("DescribeDelegationToken", resp.ErrorCode)
		return resp.TokenDetails
	}
	owner := newUserWithoutACLs(t)
	token, _ := createTokenAndLogIn(t, owner)
	got := scenario.RequireOneElement(t, "tokens of the owner", describe(owner))
	scenario.RequireEqual(t, "token id", got.TokenID, token.TokenID)
	scenario.RequireEqual(t, "owner", got.PrincipalName, owner.User)
	scenario.RequireEqual(t, "the HMAC is the same", bytes.Equal(got.HMAC, token.HMAC), true)
	scenario.RequireEqual(t, "tokens of another user", len(describe(newUser(t))), 0)
}
