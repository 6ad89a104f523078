package oauth

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// fakeIdentityProvider is a fake identity provider. It serves its key set as an http.RoundTripper, without a
// network.
type fakeIdentityProvider struct {
	status, fetches int
	keys            []any
}

func newFakeIdentityProvider(keys ...any) *fakeIdentityProvider {
	return &fakeIdentityProvider{status: http.StatusOK, keys: keys}
}

func (p *fakeIdentityProvider) RoundTrip(*http.Request) (*http.Response, error) {
	p.fetches++
	body, err := json.Marshal(map[string]any{"keys": p.keys})
	return &http.Response{StatusCode: p.status, Body: io.NopCloser(bytes.NewReader(body))}, err
}

func (p *fakeIdentityProvider) newValidator() *TokenValidator {
	keys := NewKeySet(&url.URL{Scheme: "https", Host: "provider.example"}, &http.Client{Transport: p}, time.Hour, slog.New(slog.DiscardHandler))
	return &TokenValidator{Keys: keys, Issuer: "issuer", Audiences: []string{"other", "kafka"}, UserClaim: "sub", ClockSkew: 30 * time.Second}
}

func TestKeyRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeIdentityProvider()
		v, both := p.newValidator(), []any{firstKey.Public(), secondKey.Public()}
		for _, step := range []struct {
			name      string
			wait      time.Duration
			status    int
			published []any
			signer    jose.JSONWebKey
			want      string
			fetches   int
		}{
			{"the provider fails at first", 0, 503, both, firstKey, "no key", 1},
			{"the provider recovers", 0, 200, both[:1], firstKey, "user alice", 1},
			{"a new key works at once", 0, 200, both, secondKey, "user alice", 1},
			{"keys are cached", time.Hour - 1, 200, both, firstKey, "user alice", 0},
			{"old keys outlive a failure", 1, 503, nil, firstKey, "user alice", 1},
			{"a failed fetch is not repeated at once", 0, 503, nil, firstKey, "user alice", 0},
			{"old keys outlive a wrong document", retryInterval, 200, nil, firstKey, "user alice", 1},
			{"a key is withdrawn", retryInterval, 200, both[1:], firstKey, "no key", 1},
			{"all keys are withdrawn", time.Hour, 200, both[:0], secondKey, "no key", 1},
		} {
			time.Sleep(step.wait)
			*p = fakeIdentityProvider{status: step.status, keys: step.published}
			checkValidation(t, v, step.name, signToken(step.signer, nil), step.want)
			if p.fetches != step.fetches {
				t.Errorf("%s: %d fetches, want %d", step.name, p.fetches, step.fetches)
			}
		}
	})
}

func TestUnknownKeyIDsShareOneFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeIdentityProvider(firstKey.Public())
		v, valid, unknown, start := p.newValidator(), signToken(firstKey, nil), signToken(secondKey, nil), time.Now()
		checkValidation(t, v, "the first token", valid, "user alice")
		var clients sync.WaitGroup
		for range 20 {
			clients.Go(func() { checkValidation(t, v, "an unknown key", unknown, "no key") })
		}
		synctest.Wait()
		checkValidation(t, v, "a known key", valid, "user alice")
		if waited := time.Since(start); waited != 0 {
			t.Errorf("a client with a known key waited %v", waited)
		}
		clients.Wait()
		if p.fetches != 2 || time.Since(start) != minFetchInterval {
			t.Errorf("%d fetches in %v, want 2 in %v", p.fetches, time.Since(start), minFetchInterval)
		}
	})
}
