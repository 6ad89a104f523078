package securitytest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/scram"
)

func (c *conn) countTokens() int {
	c.t.Helper()
	return len(c.expect(&kmsg.DescribeDelegationTokenRequest{Version: 3}, nil).(*kmsg.DescribeDelegationTokenResponse).TokenDetails)
}

func TestTokenActsForItsOwnerUntilRevoked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		cfg := bed.singleNodeConfig(aclSettings)
		n := bed.start(cfg)
		bed.connectAs("admin").createWorkloadACLs()
		token := bed.connectAs("alice").createToken()
		n.stop()
		bed.start(cfg)

		holder := bed.connect(saslAddress, nil).mustLogIn(tokenLogin(token))
		holder.checkUser("alice")
		bed.runWorkload(saslAddress, nil, tokenLogin(token))
		forged := &kmsg.CreateDelegationTokenResponse{TokenID: token.TokenID, HMAC: scram.DelegationTokenHMAC("", token.TokenID)}
		checkError(t, "login with a forged token", bed.connect(saslAddress, nil).logIn(tokenLogin(forged)), kerr.SaslAuthenticationFailed)

		renew := &kmsg.RenewDelegationTokenRequest{Version: 2, HMAC: token.HMAC}
		revoke := &kmsg.ExpireDelegationTokenRequest{Version: 2, HMAC: token.HMAC, ExpiryPeriodMillis: -1}
		anonymous := bed.connect(tlsAddress, bed.clientTLS())
		for _, req := range []kmsg.Request{createTokenRequest(), renew, revoke, &kmsg.DescribeDelegationTokenRequest{}} {
			holder.expect(req, kerr.DelegationTokenRequestNotAllowed)
			anonymous.expect(req, kerr.DelegationTokenRequestNotAllowed)
		}
		alice, bob := bed.connectAs("alice"), bed.connectAs("bob")
		bob.expect(renew, kerr.DelegationTokenOwnerMismatch)
		bob.expect(revoke, kerr.DelegationTokenOwnerMismatch)
		forAdmin := &kmsg.CreateDelegationTokenRequest{Version: 3, OwnerPrincipalType: new("User"), OwnerPrincipalName: new("admin")}
		bob.expect(forAdmin, kerr.DelegationTokenAuthorizationFailed)
		checkEqual(t, "tokens that bob sees", bob.countTokens(), 0)
		checkEqual(t, "tokens that alice sees", alice.countTokens(), 1)

		alice.applyChange(revoke)
		checkError(t, "login with a revoked token", bed.connect(saslAddress, nil).logIn(tokenLogin(token)), kerr.SaslAuthenticationFailed)
	})
}

func TestTokenExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, settings{
			"delegation.token.expiry.time.ms": "10000", "delegation.token.max.lifetime.ms": "15000",
			"delegation.token.expiry.check.interval.ms": "30000",
		})
		alice := bed.connectAs("alice")
		token := alice.createToken()
		checkEqual(t, "first lifetime in ms", token.ExpiryTimestamp-token.IssueTimestamp, 10_000)

		time.Sleep(8 * time.Second)
		renew := &kmsg.RenewDelegationTokenRequest{Version: 2, HMAC: token.HMAC, RenewTimeMillis: -1}
		renewed := alice.applyChange(renew).(*kmsg.RenewDelegationTokenResponse)
		checkEqual(t, "renewed lifetime in ms", renewed.ExpiryTimestamp-token.IssueTimestamp, 15_000)

		time.Sleep(4 * time.Second)
		holder := bed.connect(saslAddress, nil).mustLogIn(tokenLogin(token))
		holder.expect(metadataRequest(topic), nil)

		time.Sleep(4 * time.Second)
		holder.expectDisconnect(metadataRequest(topic))
		checkError(t, "login with an expired token", bed.connect(saslAddress, nil).logIn(tokenLogin(token)), kerr.SaslAuthenticationFailed)
		alice.expect(renew, kerr.DelegationTokenExpired)

		time.Sleep(30 * time.Second)
		checkEqual(t, "tokens after the expiry check", alice.countTokens(), 0)
	})
}
