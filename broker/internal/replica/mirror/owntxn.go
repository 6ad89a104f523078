package mirror

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
)

const (
	maxBucketChecks    = 16
	bucketCheckTimeout = 30 * time.Second
)

// ownTxnCheck is the state of replica.MirrorLog.CheckNoForgottenOwnTxn, which comes before the first anchor of a leader.
type ownTxnCheck struct {
	hasBegun, runs bool
	err            error // Nil or replica.ErrTxnAtDamage.
}

// awaitsOwnTxnCheckLocked begins the check if it is due. It runs in the background, because the lane has other partitions.
func (p *partition) awaitsOwnTxnCheckLocked(ctx context.Context) bool {
	c := &p.mu.ownTxn
	if c.hasBegun && c.err == nil {
		return c.runs
	}
	if !p.log.MayHaveForgottenOwnTxn() { // Also after the log has begun again behind its tiered records.
		c.err = nil
	} else if !c.hasBegun {
		c.runs = true
		p.router.running.Go(func() { p.askForOwnTxn(ctx) })
	}
	c.hasBegun = true
	return c.runs
}

func (p *partition) askForOwnTxn(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, bucketCheckTimeout) // With the wait for a slot, or a bucket that hangs would hold the last for hours.
	defer cancel()
	p.router.bucketSlots <- struct{}{}
	err := p.log.CheckNoForgottenOwnTxn(limited)
	<-p.router.bucketSlots
	// An outage of the bucket must not stop the copy. A comparison finds such a transaction, too.
	if err != nil && !errors.Is(err, replica.ErrTxnAtDamage) {
		if ctx.Err() == nil {
			p.f.warn.Warn(ctx, "a mirror goes on although its bucket has not told the open transactions; if the sides have changed, run moldau mirror verify",
				p.logAttrs(slog.Any("err", err))...)
		}
		err = nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.ownTxn = ownTxnCheck{hasBegun: ctx.Err() == nil, err: err} // If the lane has ended, the next one asks again.
}
