package scenario

import (
	"context"
	"errors"
	"time"
)

// errTimeLimit is the cause with which a watchdog ends its context.
var errTimeLimit = errors.New("the time limit has passed")

// totalLimitFactor bounds the duration of a scenario that makes progress but never ends, as a multiple of its limit.
const totalLimitFactor = 10

// watchdog ends a context when a scenario makes no progress. It measures each wait and not the whole scenario,
// because the suite tests what a broker responds, not how fast.
type watchdog struct {
	limit time.Duration
	timer *time.Timer
}

// startWatchdog gives t a new context and a watchdog for it. The returned function releases both.
func (t *T) startWatchdog(ctx context.Context, limit time.Duration) (stop func()) {
	limit = t.target.scale(limit)
	ctx, stopTotal := context.WithTimeoutCause(ctx, totalLimitFactor*limit, errTimeLimit)
	ctx, cancel := context.WithCancelCause(ctx)
	w := &watchdog{limit: limit, timer: time.AfterFunc(limit, func() { cancel(errTimeLimit) })}
	t.ctx, t.watchdog = ctx, w
	return func() {
		w.pause()
		cancel(nil)
		stopTotal()
	}
}

func (w *watchdog) restart() { w.timer.Reset(w.limit) }

func (w *watchdog) pause() { w.timer.Stop() }
