package journal

import (
	"context"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
)

// UntilAnswer calls try until it succeeds, fails with a final error, or ctx is done.
func UntilAnswer(ctx context.Context, try func() error) (reason error) {
	_ = retry.Policy{Pause: retry.Doubling(time.Millisecond, maxPause), IsFinal: IsFinal}.Do(ctx, func() error {
		err := try()
		tooLate := err != nil && !IsFinal(err) && ctx.Err() != nil
		if reason == nil || !tooLate { // The end of the time is not the reason.
			reason = err
		}
		return err
	})
	return reason
}
