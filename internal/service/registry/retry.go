package registry

import (
	"context"
	"errors"
	"time"

	"github.com/moldau-broker/moldau/internal/service/registry/state"
)

// isFinal reports whether an error is an answer for the client. Every other error may pass.
func isFinal(err error) bool {
	_, ok := errors.AsType[*state.Error](err)
	return ok
}

// retry calls try until it succeeds, fails with a final error, or ctx is done.
func retry(ctx context.Context, try func() error) error {
	var reason error
	for pause := time.Millisecond; ; pause = min(2*pause, maxPause) {
		err := try()
		if err == nil || isFinal(err) {
			return err
		}
		if reason == nil || ctx.Err() == nil { // The end of the time is not the reason.
			reason = err
		}
		if !sleep(ctx, pause) {
			return reason
		}
	}
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// explain turns an error that did not pass in time into an answer. It returns nil and final errors as they are.
func (t *topic) explain(code int, consequence string, err error) error {
	if err == nil || isFinal(err) {
		return err
	}
	return state.Errorf(code, "The topic %s is not available: %v. %s.", t.name, err, consequence)
}
