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

// ownTxnCheck tracks the search of a log's tiered segments for a transaction that a local producer left open before the topic became a
// mirror. Each leader searches once, before it copies; see replica.MirrorLog.CheckNoForgottenOwnTxn.
type ownTxnCheck struct {
	hasBegun, runs bool
	err            error // replica.ErrTxnAtCorruption if the search has found such a transaction, and otherwise nil.
}

// awaitsOwnTxnCheckLocked starts the search of the tiered segments for a local producer's open transaction, if it is needed, and reports
// whether it is running. The search runs in the background, so that it does not block the other partitions on the same connection.
func (p *partition) awaitsOwnTxnCheckLocked(ctx context.Context) bool {
	c := &p.mu.ownTxn
	if c.hasBegun && c.err == nil {
		return c.runs
	}
	// If no search is needed, clear any earlier error, because the tiered records that caused it have been deleted.
	if !p.log.MayHaveForgottenOwnTxn() {
		c.err = nil
	} else if !c.hasBegun {
		c.runs = true
		p.router.running.Go(func() { p.askForOwnTxn(ctx) })
	}
	c.hasBegun = true
	return c.runs
}

func (p *partition) askForOwnTxn(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, bucketCheckTimeout) // The timeout includes the wait for a slot, so that the waits do not add up.
	defer cancel()
	p.router.bucketSlots <- struct{}{}
	err := p.log.CheckNoForgottenOwnTxn(limited)
	<-p.router.bucketSlots
	// Keep copying during an outage of the bucket, because `moldau mirror verify` also finds a local producer's open transaction.
	if err != nil && !errors.Is(err, replica.ErrTxnAtCorruption) {
		if ctx.Err() == nil {
			p.f.warn.Warn(ctx, "a mirror goes on although its bucket has not told the open transactions; if the sides have changed, run moldau mirror verify",
				p.logAttrs(slog.Any("err", err))...)
		}
		err = nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	// If the search was canceled because its connection has closed, clear hasBegun, so that the search is repeated.
	p.mu.ownTxn = ownTxnCheck{hasBegun: ctx.Err() == nil, err: err}
}
