package registry

import (
	"context"
	"errors"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/service/registry/state"
)

// isFinal reports whether an error is an answer for the client. Every other error may pass.
func isFinal(err error) bool {
	_, ok := errors.AsType[*state.Error](err)
	return ok
}

// untilAnswer calls try until it succeeds, fails with a final error, or ctx is done.
func untilAnswer(ctx context.Context, try func() error) (reason error) {
	_ = retry.Policy{Pause: retry.Doubling(time.Millisecond, maxPause), IsFinal: isFinal}.Do(ctx, func() error {
		err := try()
		tooLate := err != nil && !isFinal(err) && ctx.Err() != nil
		if reason == nil || !tooLate { // The end of the time is not the reason.
			reason = err
		}
		return err
	})
	return reason
}

// explain turns an error that did not pass in time into an answer. It returns nil and final errors as they are.
func (t *topic) explain(code int, consequence string, err error) error {
	if err == nil || isFinal(err) {
		return err
	}
	return state.Errorf(code, "The topic %s is not available: %v. %s.", t.name, err, consequence)
}
