package controller

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// DelegationTokenConfig configures delegation tokens (KIP-48). If Secret is set, the durations must be positive.
type DelegationTokenConfig struct {
	Secret        string        // Empty disables tokens. Kafka's delegation.token.secret.key.
	MaxLifetime   time.Duration // Kafka's delegation.token.max.lifetime.ms.
	RenewPeriod   time.Duration // Kafka's delegation.token.expiry.time.ms.
	CheckInterval time.Duration // Kafka's delegation.token.expiry.check.interval.ms.
}

// These limits keep one user from filling the memory of all nodes with tokens. Kafka has none.
const (
	maxTokensPerRequester = 5000
	// maxTokenBytesPerRequester counts the names of owners, requesters and renewers.
	maxTokenBytesPerRequester = 4 << 20
)

// tokenExpiryTimerKey is the key of the timer that removes expired tokens.
type tokenExpiryTimerKey struct{}

// DelegationTokenOwner returns the principal that will own a new token (KIP-373).
func DelegationTokenOwner(req *kmsg.CreateDelegationTokenRequest, requester string) string {
	switch {
	case req.OwnerPrincipalName == nil || *req.OwnerPrincipalName == "":
		return requester
	case req.OwnerPrincipalType == nil:
		return ":" + *req.OwnerPrincipalName
	}
	return *req.OwnerPrincipalType + ":" + *req.OwnerPrincipalName
}

// NewCreateDelegationTokenResponse returns a CreateDelegationToken response in which only the error code, the token
// owner and the requester are set.
func NewCreateDelegationTokenResponse(req *kmsg.CreateDelegationTokenRequest, requester string, code int16) *kmsg.CreateDelegationTokenResponse {
	resp := req.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
	resp.ErrorCode = code
	resp.PrincipalType, resp.PrincipalName, _ = strings.Cut(DelegationTokenOwner(req, requester), ":")
	resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName, _ = strings.Cut(requester, ":")
	return resp
}

func (s *Shard) createDelegationToken(st *handlerContext, req *kmsg.CreateDelegationTokenRequest) ([]metadata.Record, *kmsg.CreateDelegationTokenResponse) {
	resp := NewCreateDelegationTokenResponse(req, st.principal, s.checkDelegationTokensEnabled())
	now, id := st.Now.UnixMilli(), newUUID(st.Rand)
	t := &metadata.DelegationTokenRecord{
		TokenID: id.String(), Owner: DelegationTokenOwner(req, st.principal), Requester: st.principal,
		IssueTimestamp: now, MaxTimestamp: now + clampTokenPeriodMs(req.MaxLifetimeMillis, s.cfg.Tokens.MaxLifetime),
	}
	t.ExpirationTimestamp = min(t.MaxTimestamp, now+s.cfg.Tokens.RenewPeriod.Milliseconds())
	for _, r := range req.Renewers {
		t.Renewers = append(t.Renewers, r.PrincipalType+":"+r.PrincipalName)
	}
	for _, principal := range append([]string{t.Owner, t.Requester}, t.Renewers...) {
		if !strings.HasPrefix(principal, "User:") {
			resp.ErrorCode = kerr.InvalidPrincipalType.Code
		}
		resp.ErrorCode = cmp.Or(resp.ErrorCode, checkMetadataStringLengths(principal).code())
	}
	if resp.ErrorCode == 0 && !s.hasRoomForToken(t) {
		resp.ErrorCode = kerr.PolicyViolation.Code
	}
	if resp.ErrorCode != 0 {
		return nil, resp
	}
	resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = now, t.ExpirationTimestamp, t.MaxTimestamp
	resp.TokenID, resp.HMAC = t.TokenID, scram.DelegationTokenHMAC(s.cfg.Tokens.Secret, t.TokenID)
	s.tokenIDsByHMAC()[sha256.Sum256(resp.HMAC)] = t.TokenID
	return []metadata.Record{t}, resp
}

func (s *Shard) hasRoomForToken(fresh *metadata.DelegationTokenRecord) bool {
	count, size := 1, tokenBytes(fresh)
	for t := range btreeValues(s.tokens) {
		if t.Requester == fresh.Requester {
			count, size = count+1, size+tokenBytes(t)
		}
	}
	return count <= maxTokensPerRequester && size <= maxTokenBytesPerRequester
}

func tokenBytes(t *metadata.DelegationTokenRecord) int {
	const stringHeaderBytes = 16
	size := len(t.Owner) + len(t.Requester)
	for _, renewer := range t.Renewers {
		size += stringHeaderBytes + len(renewer)
	}
	return size
}

// removeTokensOfUsers returns the records that remove the tokens which the users own or have requested.
// A requester knows the secret of a token, too.
func (s *Shard) removeTokensOfUsers(users map[string]bool) (recs []metadata.Record) {
	for t := range btreeValues(s.tokens) {
		if users[strings.TrimPrefix(t.Owner, "User:")] || users[strings.TrimPrefix(t.Requester, "User:")] {
			recs = append(recs, &metadata.RemoveDelegationTokenRecord{TokenID: t.TokenID})
		}
	}
	return recs
}

// clampTokenPeriodMs returns the requested period in milliseconds, but at most the limit. If the
// requested period is zero or negative, it returns the limit.
func clampTokenPeriodMs(requestedMs int64, limit time.Duration) int64 {
	if requestedMs <= 0 {
		return limit.Milliseconds()
	}
	return min(requestedMs, limit.Milliseconds())
}

func (s *Shard) renewDelegationToken(st *handlerContext, req *kmsg.RenewDelegationTokenRequest) ([]metadata.Record, *kmsg.RenewDelegationTokenResponse) {
	resp := req.ResponseKind().(*kmsg.RenewDelegationTokenResponse)
	t, code := s.findDelegationToken(req.HMAC)
	switch now := st.Now.UnixMilli(); {
	case code != 0:
		resp.ErrorCode = code
	case t.ExpirationTimestamp < now:
		resp.ErrorCode = kerr.DelegationTokenExpired.Code
	case !canRenewToken(&t, st.principal):
		resp.ErrorCode = kerr.DelegationTokenOwnerMismatch.Code
	default:
		t.ExpirationTimestamp = min(t.MaxTimestamp, now+clampTokenPeriodMs(req.RenewTimeMillis, s.cfg.Tokens.RenewPeriod))
		resp.ExpiryTimestamp = t.ExpirationTimestamp
		return []metadata.Record{&t}, resp
	}
	return nil, resp
}

// expireDelegationToken handles ExpireDelegationToken. It sets the token's expiry time, or removes the token
// if ExpiryPeriodMillis is negative.
func (s *Shard) expireDelegationToken(st *handlerContext, req *kmsg.ExpireDelegationTokenRequest) ([]metadata.Record, *kmsg.ExpireDelegationTokenResponse) {
	resp := req.ResponseKind().(*kmsg.ExpireDelegationTokenResponse)
	t, code := s.findDelegationToken(req.HMAC)
	switch now := st.Now.UnixMilli(); {
	case code != 0:
		resp.ErrorCode = code
	case !canRenewToken(&t, st.principal):
		resp.ErrorCode = kerr.DelegationTokenOwnerMismatch.Code
	case req.ExpiryPeriodMillis < 0:
		resp.ExpiryTimestamp = now
		return []metadata.Record{&metadata.RemoveDelegationTokenRecord{TokenID: t.TokenID}}, resp
	case t.ExpirationTimestamp < now:
		resp.ErrorCode = kerr.DelegationTokenExpired.Code
	default:
		t.ExpirationTimestamp = now + min(t.MaxTimestamp-now, req.ExpiryPeriodMillis)
		resp.ExpiryTimestamp = t.ExpirationTimestamp
		return []metadata.Record{&t}, resp
	}
	return nil, resp
}

func canRenewToken(t *metadata.DelegationTokenRecord, principal string) bool {
	return t.Owner == principal || slices.Contains(t.Renewers, principal)
}

// checkDelegationTokensEnabled returns 0 if delegation tokens are enabled. Otherwise it returns the
// error code with which every token request must fail.
func (s *Shard) checkDelegationTokensEnabled() int16 {
	switch {
	case s.cfg.Tokens.Secret == "":
		return kerr.DelegationTokenAuthDisabled.Code
	case !s.level.SupportsDelegationTokens():
		return kerr.UnsupportedVersion.Code
	}
	return 0
}

// findDelegationToken returns a copy of the token with the given HMAC, or an error code.
func (s *Shard) findDelegationToken(mac []byte) (metadata.DelegationTokenRecord, int16) {
	if code := s.checkDelegationTokensEnabled(); code != 0 {
		return metadata.DelegationTokenRecord{}, code
	}
	if t, ok := s.tokens.Get(s.tokenIDsByHMAC()[sha256.Sum256(mac)]); ok {
		return *t, 0
	}
	return metadata.DelegationTokenRecord{}, kerr.DelegationTokenNotFound.Code
}

// tokenIDsByHMAC returns a map from the SHA-256 hash of a token's HMAC to the token id. The map may
// include removed tokens. The keys are hashed to prevent timing attacks: the duration of a lookup
// reveals nothing about an HMAC.
func (s *Shard) tokenIDsByHMAC() map[[sha256.Size]byte]string {
	if s.tokenIDs == nil {
		s.tokenIDs = map[[sha256.Size]byte]string{}
		for t := range btreeValues(s.tokens) {
			s.tokenIDs[sha256.Sum256(scram.DelegationTokenHMAC(s.cfg.Tokens.Secret, t.TokenID))] = t.TokenID
		}
	}
	return s.tokenIDs
}

// removeExpiredTokens returns the records that remove expired tokens, and schedules the next check.
func (s *Shard) removeExpiredTokens(st *handlerContext) []metadata.Record {
	var recs []metadata.Record
	next := st.Now.Add(s.cfg.Tokens.CheckInterval)
	for t := range btreeValues(s.tokens) {
		if len(recs) == maxRecords {
			next = st.Now
			break
		}
		if t.ExpirationTimestamp < st.Now.UnixMilli() {
			recs = append(recs, &metadata.RemoveDelegationTokenRecord{TokenID: t.TokenID})
		}
	}
	s.tokenIDs = nil // The next request builds the index without the removed tokens.
	st.setTimer(tokenExpiryTimerKey{}, next)
	return recs
}
