package remote

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote/ledger"
)

// History names the tiered records of a log at some earlier time. After an unclean election or on a new disk, the newest
// ledger may have other records at the same offsets.
type History struct {
	Start, End int64
	// Epoch is the leader epoch of the offset End-1, or -1 if that is not known. Two logs with the same epoch at an
	// offset have the same records up to there.
	Epoch int32
	// MaxEpoch is the leader epoch of that time. It counts only if Epoch, or that of a ledger, is not known.
	MaxEpoch int32
}

// startIn returns the first offset from which a ledger has the records, or h.End if it has none of them.
func (h History) startIn(l *ledger.Ledger) int64 {
	epoch, from := ledger.EpochAt(l.Epochs, h.End-1), max(h.Start, l.Deleted)
	left := ledger.Above(slices.Concat(l.Pages, l.Entries), from) // They begin later if tiering was off for a time.
	if l.End < h.End || len(left) == 0 || epoch > h.MaxEpoch || min(epoch, h.Epoch) >= 0 && epoch != h.Epoch {
		return h.End
	}
	return min(max(from, left[0].Base), h.End)
}

// LedgerOf returns the ledger that has the most of a history's records, and the first offset that it has. That is the
// newest ledger of Folder.Generation, or one that was set aside. The error is ErrNoLedger if none has any.
//
// The ledger begins at that offset: it lacks the deletions that were decided later, and have not happened yet. It may have
// later aborts; see Ledger.TakeLateAbortsFrom.
func (f Folder) LedgerOf(ctx context.Context, h History) (best *ledger.Ledger, start int64, err error) {
	start = h.End
	consider := func(l *ledger.Ledger) {
		if at := h.startIn(l); at < start {
			best, start, h.Epoch = l, at, ledger.EpochAt(l.Epochs, h.End-1)
		}
	}
	switch newest, err := f.newestLedger(ctx); { // First, because a writer stores the copy before the next ledger.
	case err == nil:
		consider(newest)
	case !errors.Is(err, ErrNoLedger):
		return nil, 0, err
	}
	for _, folder := range []string{ledger.CutFolder, ledger.OffFolder} {
		if start <= h.Start {
			break
		}
		if err := f.forEachAside(ctx, folder, consider); err != nil {
			return nil, 0, err
		}
	}
	if best == nil {
		return nil, h.End, f.describe("", ErrNoLedger)
	}
	best.Start, best.Trims = start, nil
	return best, start, nil
}

// agreeingLedger returns the newest ledger as far as it agrees with Folder.Epochs below end. After an unclean election,
// it has other records at the same offsets until the leader has corrected it.
func (f Folder) agreeingLedger(ctx context.Context, end int64) (*ledger.Ledger, error) {
	l, err := f.NewestLedger(ctx)
	if err != nil || f.Epochs == nil {
		return l, err
	}
	fork := l.DivergesAt(f.Epochs(), math.MaxInt64) // A common epoch beyond end proves all earlier records equal.
	if fork >= min(l.End, end) {
		return l, nil
	}
	var entries []ledger.Entry
	if page, ok := l.PageAt(fork); ok {
		if entries, err = f.Page(ctx, page); err != nil {
			return nil, err
		}
	}
	l.Cut(fork, entries)
	l.Start, l.Deleted = min(l.Start, fork), min(l.Deleted, fork) // The other history has not deleted our records.
	return l, nil
}

// forEachAside visits the ledgers in CutFolder or OffFolder, newest first.
func (f Folder) forEachAside(ctx context.Context, folder string, visit func(*ledger.Ledger)) error {
	keys, err := f.list(ctx, folder, "")
	if err != nil {
		return err
	}
	for _, key := range keys {
		v, ok := ledger.ParseVersion(ledger.Folder + key[len(folder):])
		if !ok || f.Generation != nil && v.Generation > f.Generation() {
			continue
		}
		switch l, err := getDecoded(ctx, f, key, func(data []byte) (*ledger.Ledger, error) { return ledger.Decode(v, data) }); {
		case err == nil:
			visit(l)
		case !errors.Is(err, objectstore.ErrNotFound):
			return err
		}
	}
	return nil
}
