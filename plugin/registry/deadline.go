package registry

import (
	"context"
	"sync"
	"time"
)

// lazyTimeout is like the result of context.WithTimeout, but starts its timer at the first use. A look-up of a known
// schema waits for nothing, and so needs no timer. Any goroutine may use it.
type lazyTimeout struct {
	ctx      context.Context // The parent, until once has run.
	deadline time.Time
	once     sync.Once
	stop     context.CancelFunc
}

func newLazyTimeout(parent context.Context, timeout time.Duration) *lazyTimeout {
	return &lazyTimeout{ctx: parent, deadline: time.Now().Add(timeout)}
}

func (l *lazyTimeout) started() context.Context {
	l.once.Do(func() { l.ctx, l.stop = context.WithDeadline(l.ctx, l.deadline) })
	return l.ctx
}

// release ends the context if it was used. The caller must not use it afterwards.
func (l *lazyTimeout) release() {
	if l.once.Do(func() {}); l.stop != nil {
		l.stop()
	}
}

func (l *lazyTimeout) Deadline() (time.Time, bool) { return l.started().Deadline() }
func (l *lazyTimeout) Done() <-chan struct{}       { return l.started().Done() }
func (l *lazyTimeout) Err() error                  { return l.started().Err() }
func (l *lazyTimeout) Value(key any) any           { return l.started().Value(key) }
