package manifest

import (
	"cmp"
	"fmt"
	"math"
	"strings"
)

// The keys in this file are relative to the folder of a partition. No object is ever written with two contents.
const (
	// Folder holds the manifests and the claims.
	Folder = "ledger/"
	// TruncatedFolder holds the last manifest from before each unclean election that truncated it. While
	// it is not empty, the segments that were truncated stay in the bucket.
	TruncatedFolder = "cut/"
	// OffFolder holds the last manifest from before tiering was switched off, until no restore point of a backup needs its segments.
	OffFolder = "off/"
	// PageFolder holds the pages.
	PageFolder = "pages/"
)

// Term orders the writers of a partition. Both numbers are 0 or more.
type Term struct {
	// Generation is 0 for a new cluster. Each restore raises it.
	Generation int32
	Epoch      int32 // The leader epoch.
}

// Compare returns -1, 0 or 1, as cmp.Compare does.
func (t Term) Compare(o Term) int {
	return cmp.Or(cmp.Compare(t.Generation, o.Generation), cmp.Compare(t.Epoch, o.Epoch))
}

// Version names a manifest or a claim.
type Version struct {
	Term
	// Number is 0 for the claim, which is an empty object. It rises with each manifest of the term.
	Number int64
}

// Handover returns the version under which a restore stores the manifest that its cluster goes on from. It is below
// that of every leader of the generation, whose numbers begin with the time.
func Handover(generation int32) Version { return Version{Term{Generation: generation}, 1} }

// IsClaim reports whether v names a claim.
func (v Version) IsClaim() bool { return v.Number == 0 }

// Key returns the object's key. Its numbers are inverted, so that a listing begins with the newest version.
func (v Version) Key() string {
	return fmt.Sprintf("%s%08x-%08x-%016x", Folder, math.MaxInt32-v.Generation, math.MaxInt32-v.Epoch, math.MaxInt64-v.Number)
}

// QuarantineKey returns the key of the manifest's copy in TruncatedFolder or OffFolder.
func (v Version) QuarantineKey(folder string) string { return folder + v.Key()[len(Folder):] }

// ParseVersion is the reverse of Version.Key. ok is false for any other key.
func ParseVersion(key string) (v Version, ok bool) {
	if _, err := fmt.Sscanf(key, Folder+"%08x-%08x-%016x", &v.Generation, &v.Epoch, &v.Number); err != nil {
		return Version{}, false
	}
	v = Version{Term{math.MaxInt32 - v.Generation, math.MaxInt32 - v.Epoch}, math.MaxInt64 - v.Number}
	return v, v.Generation >= 0 && v.Epoch >= 0 && v.Number >= 0 && v.Key() == key
}

// ObjectID makes the keys of a segment or a page unique, and tells who wrote it.
type ObjectID struct {
	Term
	Random uint64
}

// A dot follows the base offset, because kafka-dump-log reads the offset from the name up to the first dot.
const stemFormat = "%020d.%d-%d-%016x"

const logSuffix, auxSuffix = ".log", ".aux"

func (e Entry) stem() string {
	return fmt.Sprintf(stemFormat, e.Base, e.ID.Generation, e.ID.Epoch, e.ID.Random)
}

// LogKey returns the key of a segment's batches.
func (e Entry) LogKey() string { return e.stem() + logSuffix }

// AuxKey returns the key of a segment's Aux.
func (e Entry) AuxKey() string { return e.stem() + auxSuffix }

// PageKey returns the key of a page.
func (e Entry) PageKey() string { return PageFolder + e.stem() }

// ParseObjectID returns the id in a LogKey, an AuxKey or a PageKey. ok is false for any other key.
func ParseObjectID(key string) (id ObjectID, ok bool) {
	var e Entry
	if _, err := fmt.Sscanf(strings.TrimPrefix(key, PageFolder), "%d.%d-%d-%x", &e.Base, &e.ID.Generation, &e.ID.Epoch, &e.ID.Random); err != nil {
		return ObjectID{}, false
	}
	return e.ID, key == e.LogKey() || key == e.AuxKey() || key == e.PageKey()
}

// Newest returns the highest version of a manifest in a listing of Folder. ok is false if there are only claims.
func Newest(keys []string) (newest Version, ok bool) { return NewestUpTo(keys, math.MaxInt32) }

// NewestUpTo is like Newest, but leaves out the generations above the given one.
func NewestUpTo(keys []string, generation int32) (newest Version, ok bool) {
	for _, key := range keys {
		if v, valid := ParseVersion(key); valid && !v.IsClaim() && v.Generation <= generation {
			return v, true
		}
	}
	return Version{}, false
}
