package oauth

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/internal/fileurl"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/textfile"
)

const (
	// minFetchInterval is the shortest time between two fetches of the keys. It protects the
	// identity provider from clients that send many unknown key ids.
	minFetchInterval = time.Second
	// retryInterval is the time between attempts to refresh the keys after a request to the identity
	// provider has failed.
	retryInterval  = 10 * time.Second
	fetchTimeout   = 5 * time.Second
	maxKeySetBytes = 1 << 20
)

// KeySet caches the public keys of an identity provider (JWKS, RFC 7517). It fetches the keys on
// first use, when the cache is too old, and when a token names an unknown key. If a fetch fails, the
// cached keys stay valid. A KeySet is safe for concurrent use.
type KeySet struct {
	url     *url.URL
	client  *http.Client
	maxAge  time.Duration
	log     *slog.Logger
	turn    chan struct{} // Holds a value while a goroutine fetches.
	started atomic.Int64  // The number of fetches that have begun.
	cached  atomic.Pointer[cachedSigningKeys]
	skipped map[string]bool // The text of each key that the last fetch has skipped. The holder of turn owns it.
}

// cachedSigningKeys holds the signing keys loaded from the JWKS endpoint, and the time at which they
// become stale. It is immutable.
type cachedSigningKeys struct {
	keys               []signingKey
	fetchedAt, staleAt time.Time
}

// NewKeySet returns an empty cache for an http, https or file URL. maxAge is Kafka's
// sasl.oauthbearer.jwks.endpoint.refresh.ms.
func NewKeySet(at *url.URL, client *http.Client, maxAge time.Duration, log *slog.Logger) *KeySet {
	s := &KeySet{url: at, client: client, maxAge: maxAge, log: log, turn: make(chan struct{}, 1)}
	s.cached.Store(new(cachedSigningKeys))
	return s
}

// findByKeyID returns the keys with the given id, or all keys if the id is empty.
func (f *cachedSigningKeys) findByKeyID(id string) []signingKey {
	if id == "" {
		return f.keys
	}
	return slices.DeleteFunc(slices.Clone(f.keys), func(k signingKey) bool { return k.KeyID != id })
}

// keysForID returns the keys that may have signed a token with the given key id.
func (s *KeySet) keysForID(ctx context.Context, id string) []signingKey {
	started, cached := s.started.Load(), s.cached.Load()
	if keys := cached.findByKeyID(id); len(keys) > 0 && time.Now().Before(cached.staleAt) {
		return keys
	}
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil
	}
	// Another goroutine may have fetched the keys while this call waited. Use that result if the
	// fetch started after this call began, or if the fetch found the wanted key.
	if newest := s.cached.Load(); s.started.Load() > started || newest != cached && len(newest.findByKeyID(id)) > 0 {
		return newest.findByKeyID(id)
	}
	if retry.Sleep(ctx, time.Until(s.cached.Load().fetchedAt.Add(minFetchInterval))) != nil {
		return nil
	}
	s.refresh(context.WithoutCancel(ctx)) // Other clients need the result even if this one disconnects.
	return s.cached.Load().findByKeyID(id)
}

func (s *KeySet) refresh(ctx context.Context) {
	s.started.Add(1)
	keys, err := s.fetch(ctx)
	lifetime := s.maxAge
	if err != nil {
		keys, lifetime = s.cached.Load().keys, retryInterval
		s.log.Error("the identity provider's keys were not fetched; check sasl.oauthbearer.jwks.endpoint.url",
			slog.String("url", s.url.Redacted()), slog.Int("cached_keys", len(keys)), slog.Any("err", err), runbook.WrongSetting.Attr())
	}
	now := time.Now()
	s.cached.Store(&cachedSigningKeys{keys: keys, fetchedAt: now, staleAt: now.Add(lifetime)})
}

func (s *KeySet) fetch(ctx context.Context) ([]signingKey, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	body, err := s.openURL(ctx)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	text, err := textfile.ReadAll(body, "the key set", maxKeySetBytes)
	if err != nil {
		return nil, err
	}
	var document struct{ Keys []json.RawMessage }
	if err := json.NewDecoder(bytes.NewReader(text)).Decode(&document); err != nil {
		return nil, err
	}
	if document.Keys == nil {
		return nil, errors.New(`the document has no member "keys"`)
	}
	return s.parseKeys(document.Keys), nil
}

// parseKeys returns the usable keys, as RFC 7517 demands. It logs each other key once.
func (s *KeySet) parseKeys(texts []json.RawMessage) (keys []signingKey) {
	skipped := map[string]bool{}
	for _, text := range texts {
		key, err := parseSigningKey(text)
		if err == nil {
			keys = append(keys, key)
			continue
		}
		level := slog.LevelWarn
		if errors.Is(err, errNotForSignatures) {
			level = slog.LevelInfo // Most providers publish such a key.
		}
		if skipped[string(text)] = true; !s.skipped[string(text)] {
			s.log.Log(context.Background(), level, "a key of the identity provider was skipped, so tokens that it signs are rejected",
				slog.String("url", s.url.Redacted()), slog.String("key_id", key.KeyID), slog.Any("err", err))
		}
	}
	s.skipped = skipped
	return keys
}

func (s *KeySet) openURL(ctx context.Context) (io.ReadCloser, error) {
	if s.url.Scheme == "file" {
		return os.Open(fileurl.Path(cmp.Or(s.url.Path, s.url.Opaque)))
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url.String(), nil)
	if err != nil {
		return nil, err
	}
	resp, err := s.client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		resp.Body.Close()
		return nil, fmt.Errorf("the response is %s", resp.Status)
	}
	return resp.Body, nil
}
