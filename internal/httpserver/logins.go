package httpserver

import (
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/slots"
)

const (
	// Two logins at a time, of which each failure takes 200 ms, allow ten wrong passwords a second. That also
	// bounds the time spent on hashing, the lines in the log, and the failures that are remembered.
	maxConcurrentLogins = 2
	failedLoginDelay    = 200 * time.Millisecond
	// One address may fail maxFailures times for one user in failureWindow.
	maxFailures   = 10
	failureWindow = 10 * time.Second
)

// ErrTooManyLogins means that the credentials were not checked, because many logins have just failed.
var ErrTooManyLogins = errors.New("too many logins have failed; correct the credentials and wait ten seconds")

// Logins slows down the guessing of passwords. Any goroutine may use it.
type Logins struct {
	log    *slog.Logger
	checks *slots.Pool

	mu struct {
		sync.Mutex

		failures map[loginKey]loginFailures
	}
}

// loginKey is a hash of an address and a user, because a client chooses the length of the name.
type loginKey [sha256.Size]byte

func keyOf(address, user string) loginKey {
	return sha256.Sum256([]byte(slots.ClientOf(address) + " " + user))
}

type loginFailures struct {
	count int
	until time.Time
}

// NewLogins returns the throttle of one listener or service, which the log calls by this name.
func NewLogins(name string, log *slog.Logger) *Logins {
	l := &Logins{log: log.With(slog.String("listener", name)), checks: slots.NewPool(maxConcurrentLogins)}
	l.mu.failures = map[loginKey]loginFailures{}
	return l
}

// IsBlocked reports whether a user has just failed too often at the client's HOST:PORT. A caller that remembers
// good credentials asks this first, or a client could go on guessing until it meets the remembered ones.
func (l *Logins) IsBlocked(address, user string) bool {
	key := keyOf(address, user)
	l.mu.Lock()
	defer l.mu.Unlock()
	failed := l.mu.failures[key]
	return failed.count >= maxFailures && time.Now().Before(failed.until)
}

// Try calls check when it is the client's turn, and returns its error. It returns ErrTooManyLogins instead if the
// user is blocked, or if ctx ends first. user is empty for credentials without a name, which are never blocked.
func (l *Logins) Try(ctx context.Context, address, user string, check func() error) error {
	err := ErrTooManyLogins
	if l.IsBlocked(address, user) {
		return err
	}
	l.checks.Run(ctx, slots.ClientOf(address), func() {
		if l.IsBlocked(address, user) { // Other requests may have failed while this one waited.
			return
		}
		if err = check(); err == nil {
			return
		}
		if user != "" {
			l.countFailure(keyOf(address, user))
		}
		// Leave out the name, because people sometimes type their password there.
		l.log.Info("an HTTP login failed", slog.String("client", address), slog.Any("err", err))
		<-time.After(failedLoginDelay) // Also if the client has left, or it would not have to wait.
	})
	return err
}

func (l *Logins) countFailure(key loginKey) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.mu.failures, func(_ loginKey, f loginFailures) bool { return !now.Before(f.until) })
	failed, known := l.mu.failures[key]
	if !known {
		failed.until = now.Add(failureWindow)
	}
	failed.count++
	l.mu.failures[key] = failed
}
