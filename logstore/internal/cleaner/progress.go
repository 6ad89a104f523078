package cleaner

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/logstore/compact"
)

// Progress is the cleaner's state of one log. Any goroutine may use it, but only the holder of the log's lock may change
// the offsets.
type Progress struct {
	compacted atomic.Int64
	// confirmed is at most compacted. It is lower while only the cleaner's checkpoint says that the log is compacted beyond it.
	// That file has no checksum, and with an offset that is too high the cleaner removes tombstones and leaves their values.
	confirmed atomic.Int64
	hold      atomic.Pointer[func(time.Time) compact.Hold]
	// removals goes up before and after compaction replaces segments from which it has removed deletions.
	removals  atomic.Uint32
	gaveUp    atomic.Bool
	isRunning atomic.Bool
}

// Compacted returns the offset up to which the log is compacted, or 0.
func (p *Progress) Compacted() int64 { return p.compacted.Load() }

// Confirmed returns the offset from which the next round reads keys. It is at most Compacted.
func (p *Progress) Confirmed() int64 { return p.confirmed.Load() }

// Restore takes the offset from the cleaner's checkpoint.
func (p *Progress) Restore(offset int64) { p.compacted.Store(offset) }

// Confirm takes the offset from the journal, after Restore.
func (p *Progress) Confirm(offset int64) { p.confirmed.Store(min(offset, p.compacted.Load())) }

// Advance takes the result of a round.
func (p *Progress) Advance(offset int64) {
	p.compacted.Store(offset)
	p.confirmed.Store(offset)
}

// Rewind marks all records from an offset on as not yet compacted.
func (p *Progress) Rewind(offset int64) {
	p.confirmed.Store(min(p.confirmed.Load(), offset))
	p.compacted.Store(min(p.compacted.Load(), offset))
}

// Revisit runs a function that brings in the batches of another replica from an offset on. They may have old values that this
// cleaner had removed, so the next round reads the keys from there again. They may also lack deletions that this log had.
func (p *Progress) Revisit(offset int64, change func() error) error {
	p.confirmed.Store(min(p.confirmed.Load(), offset))
	p.removals.Add(1)
	defer p.removals.Add(1)
	return change()
}

// SetHold makes the cleaner ask hold before it plans a round.
func (p *Progress) SetHold(hold func(now time.Time) compact.Hold) { p.hold.Store(&hold) }

func (p *Progress) currentHold(now time.Time) compact.Hold {
	if hold := p.hold.Load(); hold != nil {
		return (*hold)(now)
	}
	return compact.Hold{End: math.MaxInt64}
}

// Removals returns the value of compact.Horizon.Removals.
func (p *Progress) Removals() int64 {
	if n := int64(p.removals.Load()); n%2 == 0 {
		return n
	}
	return compact.RemovalInProgress
}

// IsRunning reports whether a round is at work on the log.
func (p *Progress) IsRunning() bool { return p.isRunning.Load() }

// HasGivenUp reports whether the cleaner skips the log, because it has met a batch that it cannot read.
func (p *Progress) HasGivenUp() bool { return p.gaveUp.Load() }

// Retry lets the cleaner work on a log again that it has given up.
func (p *Progress) Retry() { p.gaveUp.Store(false) }
