package recovery

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Loader opens the segments of one log. Set the exported fields, call Open, and then Recover. Only one goroutine may use it.
type Loader struct {
	FS                 vfs.FS
	Dir                *segment.Dir
	Logger             *slog.Logger
	Now                time.Time
	IndexIntervalBytes int64

	// Listing is that of Dir. Open keeps it up to date.
	Listing Listing
	// Seals are those in the journal, by base offset. Open changes them.
	Seals map[int64]segment.Seal
	// Replacement is a change of closed segments that a crash may have interrupted, or nil.
	Replacement *Replacement
	// WasChanged reports whether another program has written to a segment's files. It may be nil.
	WasChanged func(base int64) bool

	Start, RecoveryPoint, HighWatermark, Compacted int64 // From the checkpoints; 0 if they are unknown.
	// FirstEpochStart is the offset at which Kafka's files say that the log begins, or math.MaxInt64. It shows a missing
	// first segment in a log without seals.
	FirstEpochStart int64

	IsClean           bool // The last shutdown was clean.
	MayHaveLostWrites bool // The machine may have lost its power.
	MayBeCompacted    bool
	HasLostSeals      bool // Moldau has written the log last, and its journal is gone.
	// NeedsReindex reports whether the indexes of a segment without a seal must be derived again. It may be nil.
	NeedsReindex func(*segment.Segment) bool
	// AllowsNoCorruption makes any invalid batch end the log. It is for the metadata log, whose owner keeps copies itself.
	AllowsNoCorruption bool
	// Rules has what the journal has announced about batches behind the seals. Recover sets the other fields.
	Rules segment.Rules

	// Keep copies bytes that are about to be removed, and returns the path of the copy or "".
	Keep func(*segment.Segment, segment.CorruptRange) string
	// OnKept is told the name of a whole file that was quarantined.
	OnKept func(name string)
	// Drop durably removes the given segments from the end of the log.
	Drop func([]*segment.Segment) error
	// OnLostEnd is called before corrupt bytes are removed from the end of the log, and if nothing confirms that end.
	OnLostEnd func()

	// DroppedEnd is set by Open. It is above the base offsets of the segments whose files were awaiting their deletion, or 0.
	DroppedEnd int64

	// mayBeReplaced reports whether an interrupted compaction or deletion explains why a data file is missing. It may be nil.
	mayBeReplaced func(base int64) bool
}

// Scanned is a segment whose batches Recover has read. Its indexes must be built again.
type Scanned struct {
	*segment.Segment

	Txns segment.TxnSeal // From its seal; not compared with the file yet.
}

// Recover checks the segments that Open has returned. It returns those that remain in the log, and those among them that it has read.
func (ld *Loader) Recover(segs []*segment.Segment) (_ []*segment.Segment, scanned []Scanned, _ error) {
	tornFrom := ld.tornFrom()
	for i := 0; i < len(segs); i++ {
		seg, rules := segs[i], ld.rulesFor(segs, i, tornFrom)
		isUnfinished, reason, err := ld.check(segs, i, rules)
		if err != nil {
			return nil, nil, err
		}
		if !isUnfinished && reason == nil {
			continue
		}
		if reason != nil {
			ld.Logger.Warn("segment was changed or its indexes are corrupt; scanning it and rebuilding the indexes",
				slog.String("path", seg.DataFilePath()), slog.Any("reason", reason))
		}
		seal := ld.sealOf(seg.BaseOffset())
		promised := seal.Synced
		if seal.Written.Offset <= tornFrom {
			promised = seal.Written
		}
		end, err := seg.Recover(promised, seal.Synced, rules)
		if err != nil {
			return nil, nil, err
		}
		// An adoption believes a durable transaction index, unless that of a missing file would be needed, too.
		if errors.Is(reason, errInvalidEnd) && end.Reason == "" && !slices.ContainsFunc(seg.CorruptRanges(), func(h segment.CorruptRange) bool { return h.SizeBytes == 0 }) {
			seal.Txns = seg.KnownTxns(rules.End)
		}
		scanned = append(scanned, Scanned{seg, seal.Txns})
		if end.Reason != "" {
			return segs[:i+1], scanned, ld.truncate(segs[i:], end)
		}
	}
	if n := len(segs); n > 1 && ld.isUnconfirmed(segs, n-1) {
		if end, _ := segs[n-2].ScanForEndOffset(); end < segs[n-1].BaseOffset() { // The sums have it.
			return segs[:n-1], scanned[:len(scanned)-1], ld.Drop(segs[n-1:])
		}
	}
	return segs, scanned, nil
}

// isUnconfirmed reports whether only the name of an empty file, segs[i], says that a sealed log has reached its offset. If that is
// not so, the log would look the longest, and no follower could reach its end.
func (ld *Loader) isUnconfirmed(segs []*segment.Segment, i int) bool {
	_, isSealed := ld.Seals[segs[i].BaseOffset()]
	_, followsSeal := ld.Seals[segs[i-1].BaseOffset()]
	return i+1 == len(segs) && segs[i].Size() == 0 && !isSealed && followsSeal && segs[i].BaseOffset() > max(ld.Start, ld.RecoveryPoint)
}

// sealOf returns a seal that promises nothing if the segment has none.
func (ld *Loader) sealOf(base int64) segment.Seal {
	if seal, ok := ld.Seals[base]; ok {
		return seal
	}
	origin := segment.Mark{Offset: base}
	return segment.Seal{Written: origin, Synced: origin, Txns: segment.TxnSeal{End: base}}
}

// tornFrom returns the value of segment.Rules.TornFrom.
func (ld *Loader) tornFrom() int64 {
	if ld.AllowsNoCorruption {
		return 0
	} else if !ld.MayHaveLostWrites {
		return math.MaxInt64
	}
	from := ld.RecoveryPoint
	for _, seal := range ld.Seals {
		if seal.Synced.Position > 0 {
			from = max(from, seal.Synced.Offset)
		}
	}
	return from
}

func (ld *Loader) rulesFor(segs []*segment.Segment, i int, tornFrom int64) segment.Rules {
	rules := ld.Rules
	rules.End, rules.TornFrom, rules.IgnoresNext = math.MaxInt64, tornFrom, ld.AllowsNoCorruption
	if i+1 == len(segs) {
		if !rules.IsAnnounced {
			rules.RefutesGap = ld.refutesGap
		}
		return rules
	}
	next := segs[i+1]
	seal, isSealed := ld.Seals[segs[i].BaseOffset()]
	_, isNextSealed := ld.Seals[next.BaseOffset()]
	rules.End = next.BaseOffset()
	rules.IsLoss = func(end int64) (bool, error) {
		switch {
		case next.BaseOffset() <= ld.Start:
			return false, nil
		case isSealed && end < seal.Written.Offset:
			return true, nil
		case isSealed && isNextSealed, ld.compactionExplains(end, next.BaseOffset(), tornFrom), ld.isUnconfirmed(segs, i+1):
			return false, nil
		}
		isWide, err := next.IsBeyondReachOf(end)
		return !isWide, err
	}
	return rules
}

var errInvalidEnd = errors.New("its last batches are invalid or missing")

// check decides whether segs[i] must be read: because a crash has left it unfinished, or for a reason that is worth a warning.
// Otherwise the segment is ready for use.
func (ld *Loader) check(segs []*segment.Segment, i int, rules segment.Rules) (isUnfinished bool, reason, err error) {
	seg, isLast := segs[i], i+1 == len(segs)
	seal, isSealed := ld.Seals[seg.BaseOffset()]
	switch {
	case isSealed && !seal.IsFinal, !isSealed && !ld.IsClean && (isLast || segs[i+1].BaseOffset() > ld.RecoveryPoint):
		return true, nil, nil
	case ld.WasChanged != nil && ld.WasChanged(seg.BaseOffset()):
		return false, errors.New("a file changed while the broker was stopped"), nil
	case isSealed:
		reason = seg.Trust(seal)
		if _, isRefused := errors.AsType[syscall.Errno](reason); isRefused && !errors.Is(reason, syscall.EIO) {
			return false, nil, reason
		}
		if reason != nil && !ld.IsClean && seg.Size() >= seal.Written.Position && (isLast || segs[i+1].BaseOffset() > ld.RecoveryPoint) {
			return true, nil, nil // It was the active segment at an earlier shutdown, and has grown since.
		}
		if reason == nil && !isLast && ld.MayHaveLostWrites { // Later appends may be lost with the seal that covered them.
			isUnfinished, err = endsEarly(seal.Written.Offset, rules)
		}
		return isUnfinished, reason, err
	}
	if ld.NeedsReindex != nil && ld.NeedsReindex(seg) {
		return true, nil, nil
	}
	if reason = seg.SanityCheckIndexes(isLast || !ld.IsClean); reason != nil {
		return false, reason, nil
	}
	if rules.RefutesGap != nil { // HasValidEnd may not see the batch before the last one, so it leaves the decision to a scan.
		rules.RefutesGap = func(_ int64, last batch.Batch) bool { return last.NextOffset() > ld.confirmedEnd() }
	}
	isValid, err := seg.HasValidEnd(rules)
	if err != nil || !isValid {
		return false, errInvalidEnd, err
	}
	seg.TrustUnsealed()
	return seg.Size() == 0 && !ld.AllowsNoCorruption, nil, nil
}

func endsEarly(end int64, rules segment.Rules) (bool, error) {
	if end >= rules.End {
		return false, nil
	}
	return rules.IsLoss(end)
}

// truncate makes the first of the segments the last one of the log, and removes its invalid end.
func (ld *Loader) truncate(segs []*segment.Segment, end segment.InvalidEnd) error {
	seg, later := segs[0], segs[1:]
	ld.Logger.Warn("log truncated at the first invalid batch", slog.String("dir", ld.Dir.Path()),
		slog.Int64("cut_bytes", end.SizeBytes), slog.Int("segments_removed", len(later)), slog.String("reason", end.Reason))
	if !ld.AllowsNoCorruption {
		if !end.IsTorn && !ld.IsClean && !ld.MayHaveLostWrites {
			ld.OnLostEnd()
		}
		if err := ld.keepEnd(segs, end); err != nil {
			return err
		}
	}
	// The newest go first. Otherwise a power failure could leave a gap, which would look like the work of compaction.
	if err := ld.Drop(later); err != nil {
		return err
	}
	return seg.TruncateInvalidEnd()
}

// keepEnd keeps what truncate removes. It was not known to be synced, but it may be old, and the invalid bytes may be a bad sector.
func (ld *Loader) keepEnd(segs []*segment.Segment, end segment.InvalidEnd) error {
	hasBatches, err := segs[0].HasBatchesIn(end.CorruptRange)
	if err != nil {
		return err
	}
	if hasBatches || !end.IsTorn && !ld.MayHaveLostWrites {
		ld.logKept(ld.Keep(segs[0], end.CorruptRange))
	}
	for i := len(segs) - 1; i > 0; i-- {
		if segs[i].Size() > 0 {
			if err := ld.quarantineSegment(segs[i].BaseOffset()); err != nil {
				return fmt.Errorf("keep a segment behind the end of the log: %w", err)
			}
		}
	}
	return nil
}

func (ld *Loader) logKept(path string) {
	if path != "" {
		ld.Logger.Warn("bytes that were removed from the log are kept for a day", slog.String("path", path))
	}
}
