// Package manifest describes what a bucket holds of one partition, and decides how that changes. It is pure.
//
// A [Manifest] lists the uploaded segments. Each change is a new object, and the one with the highest
// [Version] counts. An [Aux] belongs to each segment. names.go has the keys of all objects, and
// docs/internals/format/bucket.md has their bytes.
//
// The [Writer] is the leader's part: claims, uploads, retention and deletions. Begin with writer.go.
package manifest

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
)

// Manifest lists the segments of a partition in the bucket. Treat it as immutable, and change only a Clone.
//
// Invariants: the entries of the pages and then Entries are in the order of their offsets, and do not overlap.
// The objects of each entry that ends above Start exist. Between two entries there is a gap only if
// it is below Start.
type Manifest struct {
	Version Version
	// Start is the log start offset. Entries below it stay until their objects are deleted; see Trims.
	Start int64
	// End is the end of the newest entry, also after that entry is deleted. It is 0 if there was none.
	End int64
	// Deleted is the offset up to which the objects are deleted. The first page may still list them.
	Deleted int64
	// Epochs are the leader epochs of the offsets from Deleted to End.
	Epochs []Epoch
	// Trims tell when Start rose, oldest first. A trim is removed when the objects below it are deleted.
	Trims []Trim
	// Pages sum up the older entries. Each is an object with PageEntries entries.
	Pages []Entry
	// Entries are the newest entries.
	Entries []Entry
	// LateAborts correct the Aux of some entries. There are none without an unclean election.
	LateAborts []LateAbort
}

// A manifest keeps at least KeptEntries entries itself, and moves older ones to pages of PageEntries entries. So a
// change writes less than 80 KB, plus 56 bytes for each page.
const (
	KeptEntries = 256
	PageEntries = 1024
)

// Entry describes a segment in the bucket, or a page of such entries.
type Entry struct {
	// Base and End are the offsets that the entry stands for. The object may have more: its first batch may
	// begin below Base, and after an unclean election it may go on beyond End.
	Base, End int64
	SizeBytes int64 // Of the batches.
	// MaxTimestampMs is the newest timestamp of a record, or -1.
	MaxTimestampMs int64
	// WrittenMs is not before the last write to the segment, and not after its upload.
	WrittenMs int64
	ID        ObjectID
}

// Epoch is a leader epoch and the offset of its first record.
type Epoch struct {
	Epoch int32
	Start int64
}

// Trim records that the log start offset rose to Start, not later than AtMs.
type Trim struct{ Start, AtMs int64 }

// Clone returns a copy that shares nothing.
func (l *Manifest) Clone() *Manifest {
	c := *l
	c.Epochs, c.Trims, c.Pages, c.Entries = slices.Clone(l.Epochs), slices.Clone(l.Trims), slices.Clone(l.Pages), slices.Clone(l.Entries)
	c.LateAborts = slices.Clone(l.LateAborts)
	return &c
}

// Above returns the entries that end above offset. The first of them holds the offset, or follows it.
func Above(entries []Entry, offset int64) []Entry {
	return entries[sort.Search(len(entries), func(i int) bool { return entries[i].End > offset }):]
}

// PageAt returns the page that has the first entry that ends above offset. ok is false if no page has it.
func (l *Manifest) PageAt(offset int64) (page Entry, ok bool) {
	if pages := Above(l.Pages, offset); len(pages) > 0 {
		return pages[0], true
	}
	return Entry{}, false
}

// SizeBytes returns the size of the segments that end above Start. It counts a page wholly if one of its
// segments does.
func (l *Manifest) SizeBytes() int64 {
	return sumBytes(Above(l.Pages, l.Start)) + sumBytes(Above(l.Entries, l.Start))
}

// SegmentCount counts the segments of SizeBytes.
func (l *Manifest) SegmentCount() int {
	return len(Above(l.Pages, l.Start))*PageEntries + len(Above(l.Entries, l.Start))
}

func sumBytes(entries []Entry) (n int64) {
	for _, e := range entries {
		n += e.SizeBytes
	}
	return n
}

// Truncate removes the offsets from end on. An entry that holds both sides gets shorter, and keeps its object. If
// PageAt(end) returns a page, the caller must pass that page's entries.
func (l *Manifest) Truncate(end int64, page []Entry) {
	if end >= l.End {
		return
	}
	if above := Above(l.Pages, end); len(above) > 0 {
		l.Pages, l.Entries = l.Pages[:len(l.Pages)-len(above)], slices.Clone(Above(page, l.Deleted))
	}
	l.Entries = slices.DeleteFunc(l.Entries, func(e Entry) bool { return e.Base >= end })
	if n := len(l.Entries); n > 0 {
		l.Entries[n-1].End = min(l.Entries[n-1].End, end)
	}
	l.Epochs = slices.DeleteFunc(l.Epochs, func(e Epoch) bool { return e.Start >= end })
	l.keepLateAborts(l.Deleted, end)
	l.End = end
}

// EpochAt returns the leader epoch of an offset, or -1 if the list begins later.
func EpochAt(epochs []Epoch, offset int64) int32 {
	if i := sort.Search(len(epochs), func(i int) bool { return epochs[i].Start > offset }); i > 0 {
		return epochs[i-1].Epoch
	}
	return -1
}

// DivergesAt returns the first offset at which the manifest differs from a log with these epochs and this end. It
// returns l.End if they agree as far as both know their epochs.
func (l *Manifest) DivergesAt(epochs []Epoch, logEnd int64) int64 {
	at := min(l.End, logEnd)
	starts := slices.Concat(l.Epochs, epochs) // Only where an epoch begins can they begin to differ.
	slices.SortFunc(starts, func(a, b Epoch) int { return cmp.Compare(b.Start, a.Start) })
	for _, e := range starts {
		switch ours, theirs := EpochAt(l.Epochs, e.Start), EpochAt(epochs, e.Start); {
		case e.Start >= at, ours < 0, theirs < 0 && ours <= epochAfterGap(epochs, e.Start):
		case ours == theirs:
			// Then all earlier records are the same. The epochs may not be: a replica has never seen those of records that were given up.
			return at
		default:
			at = e.Start
		}
	}
	return at
}

// epochAfterGap returns the epoch that follows the entry with the epoch -1 which covers offset, or math.MaxInt32. The log has no
// higher epoch at that offset, because epochs never fall.
func epochAfterGap(epochs []Epoch, offset int64) int32 {
	if i := slices.IndexFunc(epochs, func(e Epoch) bool { return e.Start > offset }); i > 0 {
		return epochs[i].Epoch
	}
	return math.MaxInt32
}

// firstLaterOffset returns the offset from which on a log with these epochs was written after the manifest, or math.MaxInt64.
func (l *Manifest) firstLaterOffset(epochs []Epoch) int64 {
	newest := max(l.Version.Epoch, EpochAt(l.Epochs, l.End))
	if i := slices.IndexFunc(epochs, func(e Epoch) bool { return e.Epoch > newest }); i >= 0 {
		return epochs[i].Start
	}
	return math.MaxInt64
}

// Append adds the newest entry. epochs are those of the log that it comes from. If the manifest moves entries to a
// new page, Append returns them, and the caller must store them under the key of the last page.
func (l *Manifest) Append(e Entry, epochs []Epoch) (page []Entry) {
	if e.Base < l.End || e.End <= e.Base {
		panic(fmt.Sprintf("BUG: entry from %d to %d for a ledger that ends at %d", e.Base, e.End, l.End))
	}
	for _, next := range slices.Concat([]Epoch{{EpochAt(epochs, e.Base), e.Base}}, epochs) {
		if next.Start >= e.Base && next.Start < e.End && next.Epoch > EpochAt(l.Epochs, next.Start) {
			l.Epochs = append(l.Epochs, next)
		}
	}
	l.Entries, l.End = append(l.Entries, e), e.End
	if len(l.Entries) < KeptEntries+PageEntries {
		return nil
	}
	page, l.Entries = l.Entries[:PageEntries], l.Entries[PageEntries:]
	sum := Entry{Base: page[0].Base, End: page[PageEntries-1].End, SizeBytes: sumBytes(page), MaxTimestampMs: -1, WrittenMs: e.WrittenMs, ID: e.ID}
	for _, p := range page {
		sum.MaxTimestampMs = max(sum.MaxTimestampMs, p.MaxTimestampMs)
	}
	l.Pages = append(l.Pages, sum)
	return page
}

// dropBelow forgets the entries whose objects are deleted. It returns the pages that it no longer names.
func (l *Manifest) dropBelow(offset int64) (pages []Entry) {
	kept := Above(l.Pages, offset)
	pages = l.Pages[:len(l.Pages)-len(kept)]
	l.Pages, l.Entries, l.Deleted = kept, Above(l.Entries, offset), offset
	l.Trims = slices.DeleteFunc(l.Trims, func(t Trim) bool { return t.Start <= offset })
	l.keepLateAborts(offset, l.End)
	for len(l.Epochs) > 1 && l.Epochs[1].Start <= offset {
		l.Epochs = l.Epochs[1:]
	}
	return pages
}
