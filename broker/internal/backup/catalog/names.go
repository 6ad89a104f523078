package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/pattern"
)

// The key prefixes of restore points and packs in the store.
const (
	PointsFolder = "backup/cuts/"
	PacksFolder  = "backup/packs/"
)

// A Stamp is the start of the name of a restore point or a pack (an object with record batches), and puts these
// objects in order. The stamp of a pack is never newer than the stamp of a restore point that uses the pack.
type Stamp struct {
	Generation int32 // 0 for the original cluster. Each restore begins a higher generation.
	// Ms is the Unix time in milliseconds, or the previous Ms plus 1 if the clock is behind. So it increases with each restore point.
	Ms int64
}

// Compare orders stamps by generation, then by time.
func (s Stamp) Compare(o Stamp) int {
	return cmp.Or(cmp.Compare(s.Generation, o.Generation), cmp.Compare(s.Ms, o.Ms))
}

const stampTime = "20060102T150405.000Z"

// String formats the stamp so that the texts sort in the same order as Compare sorts the stamps.
func (s Stamp) String() string {
	return fmt.Sprintf("%04d-%s", s.Generation, time.UnixMilli(s.Ms).UTC().Format(stampTime))
}

var stampPattern = pattern.CompileOnUse(`^(\d{4})-(\d{8}T\d{6}\.\d{3}Z)-(.+)$`)

func parseStamp(name string) (s Stamp, rest string, ok bool) {
	m := stampPattern().FindStringSubmatch(name)
	if m == nil {
		return s, "", false
	}
	generation, _ := strconv.Atoi(m[1]) // Four digits.
	at, err := time.Parse(stampTime, m[2])
	return Stamp{int32(generation), at.UnixMilli()}, m[3], err == nil
}

// PackName returns the name of a pack. The parameter unique must differ for each pack of a node.
func PackName(s Stamp, node int32, unique uint64) string {
	return fmt.Sprintf("%v-%d-%016x", s, node, unique)
}

// Name identifies a restore point. It includes the main properties, so that a listing shows them without reading objects.
type Name struct {
	Stamp
	Node int32 // The broker that stored the restore point.
	// Consistent is true if no transaction has only some of its markers, and no group offset is beyond its partition's end.
	Consistent bool
	// Full is true if the stored object describes the whole cluster. It is false for a diff, which holds only the changes since the
	// previous restore point of the same broker.
	Full bool
	// Keep is Daily or Weekly if the restore point has a longer retention. It is then consistent and full.
	Keep Keep
	// AheadMs is how far Stamp.Ms is ahead of the broker's clock, or 0 if by less than a second. Stamps never decrease, so they run
	// ahead after a clock was set back. Ms minus AheadMs is what the clock showed.
	AheadMs int64
}

// Keep is the retention class of a restore point. It is empty for the ordinary retention.
type Keep string

// The longer retention classes. A weekly restore point also counts as a daily one.
const (
	Daily  Keep = "daily"
	Weekly Keep = "weekly"
)

// String returns a name such as 0000-20260102T030405.678Z-1-whole-full. In stored names, "whole" means consistent, and
// "loose" means inconsistent.
func (n Name) String() string {
	whole, full := "loose", "diff"
	if n.Consistent {
		whole = "whole"
	}
	if n.Full {
		full = "full"
	}
	text := fmt.Sprintf("%v-%d-%s-%s", n.Stamp, n.Node, whole, full)
	if n.Keep != "" {
		text += "-" + string(n.Keep)
	}
	if n.AheadMs > 0 {
		text += "-" + n.Noted().UTC().Format(stampTime)
	}
	return text
}

// Noted returns when the restore point was taken, by the clock of its broker. Listing.Times corrects wrong clocks.
func (n Name) Noted() time.Time { return time.UnixMilli(n.Ms - n.AheadMs) }

// Key returns the key of the restore point's object.
func (n Name) Key() string { return PointsFolder + n.String() }

// ParseName is the reverse of Name.String.
func ParseName(text string) (Name, bool) {
	stamp, rest, ok := parseStamp(text)
	node, _, _ := strings.Cut(rest, "-")
	id, _ := strconv.ParseInt(node, 10, 32) // Encoding the result again, below, detects all errors.
	n := Name{Stamp: stamp, Node: int32(id), Consistent: strings.Contains(rest, "-whole-"), Full: strings.Contains(rest, "-full")}
	for _, keep := range []Keep{Daily, Weekly} {
		if strings.Contains(rest, "-whole-full-"+string(keep)) {
			n.Keep = keep
		}
	}
	if at, err := time.Parse(stampTime, rest[strings.LastIndex(rest, "-")+1:]); err == nil {
		n.AheadMs = n.Ms - at.UnixMilli()
	}
	return n, ok && n.String() == text
}

// A RestoreMarker is an object in PointsFolder that records that a restore has begun a new generation. A cluster of an
// older generation stops its backup when it sees the marker.
type RestoreMarker struct {
	Generation int32
	From       Name
	// Node is the id of a node that has finished the restore, or -1 in the marker that records its beginning.
	Node int32
}

// Key returns the marker's key, which sorts after all restore points of older generations.
func (r RestoreMarker) Key() string {
	key := fmt.Sprintf("%s%04d-restore=%v", PointsFolder, r.Generation, r.From)
	if r.Node >= 0 {
		key += fmt.Sprintf("=%d", r.Node)
	}
	return key
}

func parseRestoreMarker(key string) (RestoreMarker, bool) {
	parts := append(strings.Split(strings.TrimPrefix(key, PointsFolder), "="), "-1", "")
	generation, _ := strconv.ParseInt(strings.TrimSuffix(parts[0], "-restore"), 10, 32) // Encoding the result again, below, detects all errors.
	from, _ := ParseName(parts[1])
	node, _ := strconv.ParseInt(parts[2], 10, 32)
	r := RestoreMarker{int32(generation), from, int32(node)}
	return r, r.Key() == key && 0 <= generation && generation <= 9999
}

// Listing is the content of PointsFolder, oldest first.
type Listing struct {
	Points   []Name
	Restores []RestoreMarker
	// Stored holds each restore point's modification time in the store. Copying the store resets these times.
	Stored map[Name]time.Time
}

// ParseListing parses sorted keys. It ignores keys that name neither a restore point nor a restore marker.
func ParseListing(keys []string) (l Listing) {
	for _, key := range keys {
		if n, ok := ParseName(strings.TrimPrefix(key, PointsFolder)); ok {
			l.Points = append(l.Points, n)
		} else if r, ok := parseRestoreMarker(key); ok {
			l.Restores = append(l.Restores, r)
		}
	}
	return l
}

// Generation returns the highest generation in the listing, or 0.
func (l Listing) Generation() (g int32) {
	if n := len(l.Points); n > 0 {
		g = l.Points[n-1].Generation
	}
	if n := len(l.Restores); n > 0 {
		g = max(g, l.Restores[n-1].Generation)
	}
	return g
}

// Newest returns the newest restore point for which fits returns true.
func (l Listing) Newest(fits func(Name) bool) (Name, bool) {
	for i := len(l.Points) - 1; i >= 0; i-- {
		if fits(l.Points[i]) {
			return l.Points[i], true
		}
	}
	return Name{}, false
}

// Last returns the newest restore point of any kind.
func (l Listing) Last() (Name, bool) { return l.Newest(func(Name) bool { return true }) }

// ChainEnds returns the last restore point of each chain, oldest first. A chain is a full restore point and the diffs that build on it.
func (l Listing) ChainEnds() (ends []Name) {
	open := map[[2]int32]bool{}
	for _, n := range slices.Backward(l.Points) {
		writer := [2]int32{n.Generation, n.Node}
		if !open[writer] {
			ends = append(ends, n)
		}
		open[writer] = !n.Full
	}
	slices.Reverse(ends)
	return ends
}

// Chain returns the names of the objects needed to load point: the full restore point that it builds on, then each
// diff up to point itself. Chain does not detect that an object is missing from the listing; Object.Apply does.
func (l Listing) Chain(point Name) []Name {
	var chain []Name
	for _, n := range l.Points {
		if n.Generation != point.Generation || n.Node != point.Node || n.Ms > point.Ms {
			continue
		}
		if n.Full {
			chain = chain[:0]
		}
		chain = append(chain, n)
	}
	return chain
}

// RestoreNote is the content of a RestoreMarker. Release 0.1.0 stored an empty object, which decodes to the zero value.
type RestoreNote struct {
	ClusterID string // The new cluster id.
	StartOver bool   // The restore ran with --start-over.
}

// Encode returns the stored form of the note: one line of text with the two fields and a checksum.
func (n RestoreNote) Encode() []byte {
	fields := fmt.Appendf(nil, "%s %t", n.ClusterID, n.StartOver)
	return fmt.Appendf(fields, " %08x\n", Checksum(fields))
}

// DecodeRestoreNote is the reverse of RestoreNote.Encode.
func DecodeRestoreNote(text []byte) (n RestoreNote, ok bool) {
	id, rest, _ := strings.Cut(string(text), " ")
	n = RestoreNote{id, strings.HasPrefix(rest, "true")}
	return n, len(text) == 0 || string(n.Encode()) == string(text)
}
