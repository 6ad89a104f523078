package remote

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

// History names the tiered records of a log at some earlier time. After an unclean election or on a new disk, the newest
// manifest may have other records at the same offsets.
type History struct {
	Start, End int64
	// Epoch is the leader epoch of the offset End-1, or -1 if that is not known. Two logs with the same epoch at an
	// offset have the same records up to there.
	Epoch int32
	// MaxEpoch is the leader epoch of that time. It counts only if Epoch, or that of a manifest, is not known.
	MaxEpoch int32
}

// startIn returns the first offset from which a manifest has the records, or h.End if it has none of them.
func (h History) startIn(l *manifest.Manifest) int64 {
	epoch, from := manifest.EpochAt(l.Epochs, h.End-1), max(h.Start, l.Deleted)
	left := manifest.Above(slices.Concat(l.Pages, l.Entries), from) // They begin later if tiering was off for a time.
	if l.End < h.End || len(left) == 0 || epoch > h.MaxEpoch || min(epoch, h.Epoch) >= 0 && epoch != h.Epoch {
		return h.End
	}
	return min(max(from, left[0].Base), h.End)
}

// ManifestOf returns the manifest that has the most of a history's records, and the first offset that it has. That is the
// newest manifest of Folder.Generation, or one that was quarantined. The error is ErrNoManifest if none has any.
//
// The manifest begins at that offset: it lacks the deletions that were decided later, and have not happened yet. It may have
// later aborts; see Manifest.TakeLateAbortsFrom.
func (f Folder) ManifestOf(ctx context.Context, h History) (best *manifest.Manifest, start int64, err error) {
	start = h.End
	consider := func(l *manifest.Manifest) {
		if at := h.startIn(l); at < start {
			best, start, h.Epoch = l, at, manifest.EpochAt(l.Epochs, h.End-1)
		}
	}
	switch newest, err := f.newestManifest(ctx); { // First, because a writer stores the copy before the next manifest.
	case err == nil:
		consider(newest)
	case !errors.Is(err, ErrNoManifest):
		return nil, 0, err
	}
	for _, folder := range []string{manifest.TruncatedFolder, manifest.OffFolder} {
		if start <= h.Start {
			break
		}
		if err := f.forEachQuarantined(ctx, folder, consider); err != nil {
			return nil, 0, err
		}
	}
	if best == nil {
		return nil, h.End, f.describe("", ErrNoManifest)
	}
	best.Start, best.Trims = start, nil
	return best, start, nil
}

// agreeingManifest returns the newest manifest as far as it agrees with Folder.Epochs below end. After an unclean election,
// it has other records at the same offsets until the leader has corrected it.
func (f Folder) agreeingManifest(ctx context.Context, end int64) (*manifest.Manifest, error) {
	l, err := f.NewestManifest(ctx)
	if err != nil || f.Epochs == nil {
		return l, err
	}
	fork := l.DivergesAt(f.Epochs(), math.MaxInt64) // A common epoch beyond end proves all earlier records equal.
	if fork >= min(l.End, end) {
		return l, nil
	}
	var entries []manifest.Entry
	if page, ok := l.PageAt(fork); ok {
		if entries, err = f.Page(ctx, page); err != nil {
			return nil, err
		}
	}
	l.Truncate(fork, entries)
	l.Start, l.Deleted = min(l.Start, fork), min(l.Deleted, fork) // The other history has not deleted our records.
	return l, nil
}

// forEachQuarantined visits the manifests in TruncatedFolder or OffFolder, newest first.
func (f Folder) forEachQuarantined(ctx context.Context, folder string, visit func(*manifest.Manifest)) error {
	keys, err := f.list(ctx, folder, "")
	if err != nil {
		return err
	}
	for _, key := range keys {
		v, ok := manifest.ParseVersion(manifest.Folder + key[len(folder):])
		if !ok || f.Generation != nil && v.Generation > f.Generation() {
			continue
		}
		switch l, err := getDecoded(ctx, f, key, func(data []byte) (*manifest.Manifest, error) { return manifest.Decode(v, data) }); {
		case err == nil:
			visit(l)
		case !errors.Is(err, objectstore.ErrNotFound):
			return err
		}
	}
	return nil
}
