// Package ratelog limits the rate of warnings that clients can cause.
package ratelog

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// Warnings about clients are rate limited, because a misconfigured client reconnects forever
// and would flood the log.
const (
	warnBurst = 10          // Maximum number of warnings in a burst.
	warnEvery = time.Second // Interval between warnings after the burst.
)

// Logger logs warnings about clients, with a rate limit. Any goroutine may use it.
type Logger struct {
	log *slog.Logger

	mu struct {
		sync.Mutex

		spent      time.Time // When the full burst is available again.
		suppressed int
	}
}

// New returns a Logger that writes to log.
func New(log *slog.Logger) *Logger { return &Logger{log: log} }

// Warn logs a warning, or drops it if the rate limit is exceeded. The next logged warning reports
// how many were dropped.
func (w *Logger) Warn(ctx context.Context, msg string, attrs ...slog.Attr) {
	suppressed, ok := w.checkRateLimit(time.Now())
	if !ok {
		return
	}
	if suppressed > 0 {
		attrs = append(attrs, slog.Int("suppressed", suppressed))
	}
	w.log.LogAttrs(ctx, slog.LevelWarn, msg, attrs...) //nolint:sloglint // The callers' messages are literals.
}

// checkRateLimit reports whether a line may be written now, and how many lines were suppressed
// since the last one.
func (w *Logger) checkRateLimit(now time.Time) (suppressed int, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.spent.Before(now) {
		w.mu.spent = now
	}
	if w.mu.spent.Sub(now) > (warnBurst-1)*warnEvery {
		w.mu.suppressed++
		return 0, false
	}
	w.mu.spent = w.mu.spent.Add(warnEvery)
	suppressed, w.mu.suppressed = w.mu.suppressed, 0
	return suppressed, true
}
