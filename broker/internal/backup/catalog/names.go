package catalog

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// These folders of the store have the objects of the backup.
const (
	PointsFolder = "backup/cuts/"
	PacksFolder  = "backup/packs/"
)

// Stamp orders the objects of a backup. A pack has the stamp of the first restore point that may need it, or an older one.
type Stamp struct {
	Generation int32 // See controller.Restored.
	// Ms rises from restore point to restore point. It is usually a Unix time, but it stays ahead after a clock was. See Listing.Times.
	Ms int64
}

// Compare orders stamps by generation, then by time.
func (s Stamp) Compare(o Stamp) int {
	return cmp.Or(cmp.Compare(s.Generation, o.Generation), cmp.Compare(s.Ms, o.Ms))
}

const stampTime = "20060102T150405.000Z"

// String returns a text whose order is that of Compare.
func (s Stamp) String() string {
	return fmt.Sprintf("%04d-%s", s.Generation, time.UnixMilli(s.Ms).UTC().Format(stampTime))
}

var stampPattern = regexp.MustCompile(`^(\d{4})-(\d{8}T\d{6}\.\d{3}Z)-(.+)$`)

// parseStamp splits the name of a restore point or a pack.
func parseStamp(name string) (s Stamp, rest string, ok bool) {
	m := stampPattern.FindStringSubmatch(name)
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

// Name identifies a restore point, and says what a listing must know about it.
type Name struct {
	Stamp
	Node int32 // Has led the round.
	// Whole is true if the restore point has no torn transaction, and no group that is ahead of its records.
	Consistent bool
	// Full is true if the object needs no other restore point. Otherwise its parent is the previous restore point of the same node.
	Full bool
	// Keep is Daily or Weekly for a whole, full restore point that outlives the retention.
	Keep Keep
	// AheadMs is how far the stamp is ahead of the clock of Node. It is 0 for less than a second.
	AheadMs int64
}

// Keep says how long a restore point stays.
type Keep string

// The kinds of restore points that stay longer. A weekly restore point is a daily one, too.
const (
	Daily  Keep = "daily"
	Weekly Keep = "weekly"
)

// String returns a name such as 0000-20260102T030405.678Z-1-whole-full.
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

// Noted returns the time of the restore point by the clock of Node, which may be wrong; see Listing.Times.
func (n Name) Noted() time.Time { return time.UnixMilli(n.Ms - n.AheadMs) }

// Key returns the key of the restore point's object.
func (n Name) Key() string { return PointsFolder + n.String() }

// ParseName is the reverse of Name.String.
func ParseName(text string) (Name, bool) {
	stamp, rest, ok := parseStamp(text)
	node, _, _ := strings.Cut(rest, "-")
	id, _ := strconv.ParseInt(node, 10, 32) // The comparison below finds all errors.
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

// A Restore is an object among the restore points. It says that a restore has begun a generation, and so stops the
// backup of older ones.
type Restore struct {
	Generation int32
	From       Name
	// Node is the node that has finished the restore, or -1 for the object that marks its beginning.
	Node int32
}

// Key returns the key of the object. It follows all restore points of older generations.
func (r Restore) Key() string {
	key := fmt.Sprintf("%s%04d-restore=%v", PointsFolder, r.Generation, r.From)
	if r.Node >= 0 {
		key += fmt.Sprintf("=%d", r.Node)
	}
	return key
}

func parseRestore(key string) (Restore, bool) {
	parts := append(strings.Split(strings.TrimPrefix(key, PointsFolder), "="), "-1", "")
	generation, _ := strconv.ParseInt(strings.TrimSuffix(parts[0], "-restore"), 10, 32) // The comparison below finds all errors.
	from, _ := ParseName(parts[1])
	node, _ := strconv.ParseInt(parts[2], 10, 32)
	r := Restore{int32(generation), from, int32(node)}
	return r, r.Key() == key && 0 <= generation && generation <= 9999
}

// Listing is the content of PointsFolder, oldest first.
type Listing struct {
	Points   []Name
	Restores []Restore
	// Stored tells when each restore point was stored, by the store's clock. A copy of the store has the time of the copy.
	Stored map[Name]time.Time
}

// ParseListing parses sorted keys. It ignores objects of others.
func ParseListing(keys []string) (l Listing) {
	for _, key := range keys {
		if n, ok := ParseName(strings.TrimPrefix(key, PointsFolder)); ok {
			l.Points = append(l.Points, n)
		} else if r, ok := parseRestore(key); ok {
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

// Newest returns the newest restore point that fits.
func (l Listing) Newest(fits func(Name) bool) (Name, bool) {
	for i := len(l.Points) - 1; i >= 0; i-- {
		if fits(l.Points[i]) {
			return l.Points[i], true
		}
	}
	return Name{}, false
}

// ChainEnds returns the restore points on which no other builds, oldest first. Their chains have all restore points.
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

// Chain returns the objects that make up a restore point: a full restore point, the changes after it, and last the cut itself.
// If objects are missing, Object.Apply notices it.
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

// RestoreNote is the content of the object of a Restore. Release 0.1.0 left the object empty, which stands for the zero value.
type RestoreNote struct {
	ClusterID string // Of the restored cluster.
	StartOver bool   // The restore has abandoned an earlier one.
}

// Encode returns one line with the fields and their checksum.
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
