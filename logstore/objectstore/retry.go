package objectstore

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"
)

// The pause of Retry doubles from the first value to the last. The last one is short, because it
// delays the recovery after an outage.
const (
	firstPause = 100 * time.Millisecond
	lastPause  = 5 * time.Second
)

// Retry repeats call until it succeeds, fails with [ErrNotFound] or [ErrRange], or ctx ends. It returns
// the last error of call. It passes each error after which it tries again to report, which may be nil.
func Retry(ctx context.Context, report func(error), call func() error) error {
	for pause := firstPause; ; pause = min(2*pause, lastPause) {
		err := call()
		if err == nil || errors.Is(err, ErrNotFound) || errors.Is(err, ErrRange) || ctx.Err() != nil {
			return err
		}
		if report != nil {
			report(err)
		}
		if Sleep(ctx, pause/2+rand.N(pause/2)) != nil { //nolint:forbidigo // The jitter must differ between nodes.
			return err
		}
	}
}

// Sleep is the pause between two calls to a store. It returns the error of ctx if that ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
