package controller

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

func withTokens(cfg *Config) {
	cfg.Tokens = DelegationTokenConfig{Secret: "secret", MaxLifetime: 1500 * time.Millisecond, RenewPeriod: time.Second, CheckInterval: 2 * time.Second}
}

// createToken lets User:requester create a token for User:owner.
func (c *cluster) createToken(lifetimeMs int64, renewerType string) *kmsg.CreateDelegationTokenResponse {
	return mustSendClientRequest[*kmsg.CreateDelegationTokenResponse](c, ClientRequest{Principal: "User:requester", Body: &kmsg.CreateDelegationTokenRequest{
		Version: 3, OwnerPrincipalType: new("User"), OwnerPrincipalName: new("owner"), MaxLifetimeMillis: lifetimeMs,
		Renewers: []kmsg.CreateDelegationTokenRequestRenewer{{PrincipalType: renewerType, PrincipalName: "renewer"}},
	}})
}

func TestCreateToken(t *testing.T) {
	c := newCluster(t, 0, withTokens)
	for requestedMs, lifetimeMs := range map[int64]int64{-1: 1500, 0: 1500, 1: 1, 1200: 1200, math.MaxInt64: 1500} {
		got, now := c.createToken(requestedMs, "User"), c.Now().UnixMilli()
		stored, _ := c.image().DelegationToken(got.TokenID)
		want := &metadata.DelegationTokenRecord{
			TokenID: got.TokenID, Owner: "User:owner", Requester: "User:requester", Renewers: []string{"User:renewer"},
			IssueTimestamp: now, ExpirationTimestamp: now + min(lifetimeMs, 1000), MaxTimestamp: now + lifetimeMs,
		}
		if diff := cmp.Diff(want, stored); diff != "" || got.ExpiryTimestamp != want.ExpirationTimestamp || !bytes.Equal(got.HMAC, scram.DelegationTokenHMAC("secret", got.TokenID)) {
			t.Errorf("lifetime %d: response %+v (-want +stored)\n%s", requestedMs, got, diff)
		}
	}
	for want, got := range map[*kerr.Error]*kmsg.CreateDelegationTokenResponse{
		kerr.InvalidPrincipalType:        c.createToken(-1, "Group"),
		kerr.DelegationTokenAuthDisabled: newCluster(t, 0).createToken(-1, "User"),
		kerr.UnsupportedVersion:          newCluster(t, 0, withTokens, func(cfg *Config) { cfg.Bootstrap = BootstrapRecords(metadata.Level36IV1) }).createToken(-1, "User"),
	} {
		if got.ErrorCode != want.Code || len(got.HMAC) > 0 {
			t.Errorf("got %+v, want %s", got, want.Message)
		}
	}
}

// TestRenewAndExpireToken checks who may renew or expire a delegation token, and the resulting expiry
// time. All times are milliseconds since the creation of the token. The token initially expires at
// 1000, and its maximum lifetime ends at 1500.
func TestRenewAndExpireToken(t *testing.T) {
	const removed = -1
	mismatch, expired := kerr.DelegationTokenOwnerMismatch.Code, kerr.DelegationTokenExpired.Code
	for name, tc := range map[string]struct {
		user, action   string
		atMs, periodMs int64
		code           int16
		expiryMs       int64
	}{
		"the owner renews by the default":    {"owner", "renew", 100, -1, 0, 1100},
		"a renewer shortens the time":        {"renewer", "renew", 100, 5, 0, 105},
		"a renewal is at most the default":   {"owner", "renew", 100, math.MaxInt64, 0, 1100},
		"a renewal at the last moment":       {"owner", "renew", 1000, -1, 0, 1500},
		"a renewal is too late":              {"owner", "renew", 1001, -1, expired, 1000},
		"the requester may not renew":        {"requester", "renew", 100, -1, mismatch, 1000},
		"a stranger may not remove":          {"stranger", "expire", 100, -1, mismatch, 1000},
		"a period of zero ends now":          {"renewer", "expire", 100, 0, 0, 100},
		"a long period does not overflow":    {"owner", "expire", 100, math.MaxInt64, 0, 1500},
		"an expired token stays expired":     {"owner", "expire", 1001, 100, expired, 1000},
		"the owner removes an expired token": {"owner", "expire", 1001, -1, 0, removed},
		"the timer removes an expired token": {"owner", "renew", 2001, -1, kerr.DelegationTokenNotFound.Code, removed},
	} {
		c := newCluster(t, 0, withTokens)
		c.createToken(-1, "User") // The HMAC must select one of two tokens.
		token := c.createToken(-1, "User")
		c.Failover()
		original, _ := c.image().DelegationToken(token.TokenID)
		c.AdvanceClock(time.Duration(tc.atMs) * time.Millisecond)
		req, expiryMs := ClientRequest{Principal: "User:" + tc.user}, int64(removed)
		var code int16
		if tc.action == "renew" {
			req.Body = &kmsg.RenewDelegationTokenRequest{HMAC: token.HMAC, RenewTimeMillis: tc.periodMs}
			code = mustSendClientRequest[*kmsg.RenewDelegationTokenResponse](c, req).ErrorCode
		} else {
			req.Body = &kmsg.ExpireDelegationTokenRequest{HMAC: token.HMAC, ExpiryPeriodMillis: tc.periodMs}
			code = mustSendClientRequest[*kmsg.ExpireDelegationTokenResponse](c, req).ErrorCode
		}
		if stored, ok := c.image().DelegationToken(token.TokenID); ok {
			expiryMs = stored.ExpirationTimestamp - token.IssueTimestamp
		}
		if code != tc.code || expiryMs != tc.expiryMs {
			t.Errorf("%s: code %d and expiry at %d, want %d and %d", name, code, expiryMs, tc.code, tc.expiryMs)
		}
		if original.ExpirationTimestamp != token.ExpiryTimestamp {
			t.Errorf("%s: an old image changed", name)
		}
	}
}

func TestTokensOfOneRequesterAreBounded(t *testing.T) {
	c := newCluster(t, 0, withTokens)
	renewers := slices.Repeat([]kmsg.CreateDelegationTokenRequestRenewer{{PrincipalType: "User", PrincipalName: strings.Repeat("a", 30_000)}}, 10)
	create := func(principal string) int16 {
		return mustSendClientRequest[*kmsg.CreateDelegationTokenResponse](c, ClientRequest{
			Principal: principal, Body: &kmsg.CreateDelegationTokenRequest{Version: 3, Renewers: renewers},
		}).ErrorCode
	}
	created := 0
	for created < 20 && create("User:a") == 0 {
		created++
	}
	if own, other := create("User:a"), create("User:b"); created != 13 || own != kerr.PolicyViolation.Code || other != 0 {
		t.Errorf("%d tokens of 300 kB, then the codes %d and %d; want 13, POLICY_VIOLATION and 0 for another user", created, own, other)
	}
}
