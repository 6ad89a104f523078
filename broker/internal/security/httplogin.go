package security

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/security/sasl"
	"github.com/moldau-broker/moldau/protocol"
)

const (
	// loginLifetime is how long credentials count without a new check, which takes milliseconds for a password.
	// A password in the metadata log ends sooner if it is changed.
	loginLifetime = 30 * time.Second
	// One host may fail maxLoginFailures times for one user in failureWindow.
	maxLoginFailures = 10
	failureWindow    = 10 * time.Second
	// maxLoginEntries bounds the memory of the logins and of the failures.
	maxLoginEntries = 10_000
)

// ErrTooManyLogins means that the credentials were not checked, because the client has just failed many times.
var ErrTooManyLogins = errors.New("too many logins have failed; correct the credentials and wait ten seconds")

// HTTPLogin authenticates HTTP requests as a Kafka listener authenticates connections. Basic authentication
// takes the passwords of PLAIN and SCRAM, and Bearer the tokens of OAUTHBEARER. Without SASL, a client
// certificate gives the principal. Any goroutine may use it.
type HTTPLogin struct {
	manager  *Manager
	listener string
	secret   string // Keeps the hashes of credentials from being useful outside this process.

	mu struct {
		sync.Mutex

		logins   map[[sha256.Size]byte]httpSession
		failures map[[sha256.Size]byte]loginFailures
	}
}

type httpSession struct {
	*sasl.Identity
	until time.Time
}

type loginFailures struct {
	count int
	until time.Time
}

// NewHTTPLogin returns the login of a listener that accepts connections.
func (n *Manager) NewHTTPLogin(listener string) *HTTPLogin {
	l := &HTTPLogin{manager: n, listener: listener, secret: rand.Text()}
	l.mu.logins, l.mu.failures = map[[sha256.Size]byte]httpSession{}, map[[sha256.Size]byte]loginFailures{}
	return l
}

// ServerTLSConfig returns a configuration that always has the current certificate of a listener, or nil if the
// listener does not use TLS.
func (n *Manager) ServerTLSConfig(listener string) *tls.Config {
	l := n.listener(listener).tls
	if l == nil {
		return nil
	}
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return l.current.Load().server, nil }}
}

// Authenticate returns the principal of a request. An error does not tell whether a user exists.
func (l *HTTPLogin) Authenticate(r *http.Request) (principal string, err error) {
	c := l.manager.SASLConfig(l.listener)
	if c == nil {
		if t := l.manager.listener(l.listener).tls; t != nil && r.TLS != nil {
			return t.principalOf(r.TLS.PeerCertificates)
		}
		return protocol.AnonymousPrincipal, nil
	}
	header := r.Header.Get("Authorization")
	if header == "" {
		return "", errors.New("log in with the credentials of a Kafka user")
	}
	user, _, _ := r.BasicAuth()
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	now, credentials, client := time.Now(), sha256.Sum256([]byte(l.secret+header)), sha256.Sum256([]byte(host+" "+user))
	l.mu.Lock()
	known, failed := l.mu.logins[credentials], l.mu.failures[client]
	l.mu.Unlock()
	// This comes first, or a client could go on guessing while the right password is in the cache. Tokens cannot be guessed.
	if user != "" && failed.count >= maxLoginFailures && now.Before(failed.until) {
		return "", ErrTooManyLogins
	}
	if now.Before(known.until) && !known.IsRevoked() {
		return "User:" + known.User, nil
	}
	id, err := verifyHTTPCredentials(r.Context(), now, c, r)
	l.remember(now, credentials, client, id)
	if err != nil {
		l.manager.warnings.Warn(r.Context(), "an HTTP login failed", slog.String("client", r.RemoteAddr), slog.Any("err", err))
		return "", errors.New("the credentials are not correct")
	}
	return "User:" + id.User, nil
}

// remember stores a login, or counts a failure if id is nil.
func (l *HTTPLogin) remember(now time.Time, credentials, client [sha256.Size]byte, id *sasl.Identity) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.logins) >= maxLoginEntries {
		clear(l.mu.logins)
	}
	if len(l.mu.failures) >= maxLoginEntries {
		clear(l.mu.failures)
	}
	if id == nil {
		failed := l.mu.failures[client]
		if !now.Before(failed.until) {
			failed = loginFailures{until: now.Add(failureWindow)}
		}
		failed.count++
		l.mu.failures[client] = failed
		return
	}
	until := now.Add(loginLifetime)
	if !id.Expires.IsZero() && id.Expires.Before(until) {
		until = id.Expires
	}
	l.mu.logins[credentials] = httpSession{id, until}
}

func verifyHTTPCredentials(ctx context.Context, now time.Time, c *sasl.Config, r *http.Request) (id *sasl.Identity, err error) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	user, password, isBasic := r.BasicAuth()
	err = fmt.Errorf("the listener has no mechanism for these credentials, only %s", strings.Join(c.MechanismNames(), ", "))
	for _, m := range c.Mechanisms {
		switch {
		case m.CheckPassword != nil && isBasic && user != "" && password != "":
			id, err = m.CheckPassword(ctx, user, password)
		case m.CheckToken != nil && strings.EqualFold(scheme, "Bearer"):
			id = new(sasl.Identity)
			id.User, id.Expires, err = m.CheckToken(ctx, now, strings.TrimSpace(token))
		}
		if err == nil {
			return id, nil
		}
	}
	return nil, err
}
