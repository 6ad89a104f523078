package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

type failure struct {
	reason mirrorstate.Reason
	detail string
}

func (f failure) Error() string { return f.detail }

// pastFailure outlives a response without new records, because a source may serve the batch that is compared, and fail at the next.
type pastFailure struct {
	failure

	at          time.Time
	end         int64 // Of the local log.
	hasRecurred bool  // It has followed such a response.
}

func (f pastFailure) holdsAt(now time.Time, end int64) bool {
	return end == f.end && now.Sub(f.at) < 2*time.Second
}

var errRedirected = failure{mirrorstate.Unreachable, "the source sends the mirror to a follower; let its replica.selector.class choose the leader for a client without a rack"}

// retryPause returns how long a partition waits before it tries again, after the given number of failures in a row. The first 30
// waits are short, so that copying resumes soon after a leader election. A failure that needs an operator gets only three short
// waits.
func (f failure) retryPause(failures int) time.Duration {
	if failures > 30 || f.reason.NeedsOperator() && failures > 3 {
		return 2 * time.Second
	}
	return retry.Doubling(10*time.Millisecond, 150*time.Millisecond)(failures)
}

func classify(err error) failure {
	if known, ok := errors.AsType[failure](err); ok {
		return known
	}
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return failure{mirrorstate.Denied, "the login at the source needs the right Read on the topic"}
	case errors.Is(err, kerr.SaslAuthenticationFailed), errors.Is(err, kerr.UnsupportedSaslMechanism):
		return failure{mirrorstate.Denied, err.Error()}
	case errors.Is(err, kerr.CorruptMessage):
		return failure{mirrorstate.Corrupt, "the source cannot read its own records"}
	}
	return failure{mirrorstate.Unreachable, err.Error()}
}

func checkCluster(address string, id *string, want string) error {
	if got := *cmp.Or(id, new("")); got != want {
		return failure{mirrorstate.OtherCluster, fmt.Sprintf("%s belongs to the cluster %.64q, and the mirror to %q", address, got, want)}
	}
	return nil
}
