package oauthlogin

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// requestPause is the minimum time between token requests. It protects the identity provider from
	// nodes that repeat a failing login.
	requestPause = time.Second
	// requestTimeout limits a token request. It is shorter than the 10 s timeout for setting up a
	// connection. So if the identity provider is slow, the token request fails first, and the error
	// names the real cause.
	requestTimeout = 8 * time.Second
	// renewalTimeout limits a token request while the old token is still valid. It must be short,
	// because a controller waits for this request when it logs in to another controller. After 2 s
	// without contact between them, an election starts.
	renewalTimeout = time.Second
)

// tokenCache lets all connections share one token. It is safe for concurrent use.
type tokenCache struct {
	request  func(context.Context) (string, error)
	rejected atomic.Bool
	// state is a channel used as a lock: a caller receives the only value, uses it and sends it back.
	// Unlike with a mutex, other callers can stop waiting when their context ends.
	state chan tokenCacheState
}

type tokenCacheState struct {
	token            string
	renewAt, expires time.Time
	lastRequest      time.Time // When the last request ended.
	lastErr          error
}

func newTokenCache(request func(context.Context) (string, error)) *tokenCache {
	c := &tokenCache{request: request, state: make(chan tokenCacheState, 1)}
	c.state <- tokenCacheState{}
	return c
}

// markTokenRejected records that a broker rejected the token, so that the cache renews the token
// early. A broker can reject an unexpired token if the identity provider has withdrawn the key that
// signed it.
func (c *tokenCache) markTokenRejected() { c.rejected.Store(true) }

// getOrRenewToken returns the cached token. Like Kafka, it renews the token after 80% of the token's
// lifetime. If the renewal fails, it keeps returning the old token until that token expires.
func (c *tokenCache) getOrRenewToken(ctx context.Context) (string, error) {
	var s tokenCacheState
	select {
	case s = <-c.state:
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
	// Request the token in a goroutine that continues even if ctx ends. If the identity provider is
	// too slow for this login, the next login then finds the token in the cache.
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.renewIfNeeded(context.WithoutCancel(ctx), &s)
		c.state <- s
	}()
	select {
	case <-done:
	case <-ctx.Done():
		return "", fmt.Errorf("waiting for a token from the identity provider: %w", context.Cause(ctx))
	}
	if s.lastErr != nil && !time.Now().Before(s.expires) {
		return "", s.lastErr
	}
	return s.token, nil
}

// renewIfNeeded requests a new token if the cached token is old or was rejected.
func (c *tokenCache) renewIfNeeded(ctx context.Context, s *tokenCacheState) {
	now := time.Now()
	if c.rejected.Swap(false) {
		s.renewAt, s.expires = now, now
	}
	if !now.Before(s.renewAt) && now.Sub(s.lastRequest) >= requestPause {
		timeout := requestTimeout
		if now.Before(s.expires) {
			timeout = renewalTimeout
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		token, err := c.request(ctx)
		if s.lastRequest, s.lastErr = time.Now(), err; err == nil {
			s.token, s.expires = token, tokenExpiryTime(token)
			s.renewAt = now.Add(s.expires.Sub(now) / 5 * 4)
		}
	}
}

// tokenExpiryTime returns the claim "exp" of a JSON Web Token, or a time in the past if there is none.
func tokenExpiryTime(token string) time.Time {
	_, rest, _ := strings.Cut(token, ".")
	payload, _, _ := strings.Cut(rest, ".")
	var claims struct{ Exp float64 }
	if text, err := base64.RawURLEncoding.DecodeString(payload); err != nil || json.Unmarshal(text, &claims) != nil {
		return time.Time{}
	}
	return time.Unix(int64(claims.Exp), 0)
}
