package plan

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path"
	"strconv"
	"strings"
)

// The files of a table, below its folder:
//
//	data/STAMP-LEVEL-BORN-SPAN-HASH.parquet
//	metadata/STAMP-HASH.KIND
//	metadata/vN.metadata.json, metadata/version-hint.text    copies for readers without a catalog; we never read them
//
// The journal names the metadata.json, which names the other files. So the hashes prove each byte that we read back.

// The ends of the names of the files in the folder metadata.
const (
	kindMetadata = ".metadata.json"
	kindList     = ".list.avro"
	kindAdded    = ".added.avro"  // The manifest of an append.
	kindOpen     = ".open.avro"   // The manifest with the small files, which upkeep writes again and again.
	kindSealed   = ".sealed.avro" // A full manifest of large files. Only retention changes it.
)

// hashBytes of SHA-256 are in a name.
const hashBytes = 16

// A Stamp says which head the writer of a file knew. It is the start of the file's name.
type Stamp struct {
	Generation int32
	Serial     int64
}

// Stamp returns the stamp for files that are to be committed on this head, or on a later one.
func (h *Head) Stamp() Stamp { return Stamp{h.Generation, h.Serial} }

func (s Stamp) String() string { return fmt.Sprintf("%04d-%012d", s.Generation, s.Serial) }

// StampOf returns the stamp of a key or a URL. ok is false for a name that this package has not made.
func StampOf(key string) (s Stamp, ok bool) {
	parts := strings.Split(path.Base(key), "-")
	if len(parts) != 3 && len(parts) != 6 || len(hashOf(key)) != 2*hashBytes {
		return s, false
	}
	generation, err1 := strconv.ParseUint(parts[0], 10, 31)
	serial, err2 := strconv.ParseUint(parts[1], 10, 63)
	return Stamp{int32(generation), int64(serial)}, err1 == nil && err2 == nil
}

func hashOf(key string) string {
	hash, _, _ := strings.Cut(key[strings.LastIndexByte(key, '-')+1:], ".")
	return hash
}

// HasHash reports whether a key or a URL is the name of the content with this SHA-256.
func HasHash(key string, sum [sha256.Size]byte) bool {
	return hashOf(key) == hex.EncodeToString(sum[:hashBytes])
}

// Origin is what the name of a data file tells about its rows.
type Origin struct {
	Level int   // How often they were merged.
	Born  int64 // When the oldest came into the table.
	Span  int64 // How much later the newest came.
}

// DataKey returns the key for a Parquet file with this SHA-256.
func (h *Head) DataKey(o Origin, sum [sha256.Size]byte) string {
	return fmt.Sprintf("%s/data/%v-%d-%d-%d-%x.parquet", h.Folder(), h.Stamp(), o.Level, max(o.Born, 0), o.Span, sum[:hashBytes])
}

func originOf(key string) (o Origin) {
	if parts := strings.Split(path.Base(key), "-"); len(parts) == 6 { // The hash has proved the name, so its numbers are numbers.
		o.Level, _ = strconv.Atoi(parts[2])
		o.Born, _ = strconv.ParseInt(parts[3], 10, 64)
		o.Span, _ = strconv.ParseInt(parts[4], 10, 64)
	}
	return o
}

// An Object is a file to store.
type Object struct {
	Key  string
	Data []byte
}

func (h *Head) newObject(kind string, data []byte) Object {
	sum := sha256.Sum256(data)
	return Object{fmt.Sprintf("%s/metadata/%v-%x%s", h.Folder(), h.Stamp(), sum[:hashBytes], kind), data}
}

// Copies returns the files for readers without a catalog, in the order in which they must be stored.
func (h *Head) Copies(metadata []byte) []Object {
	return []Object{{h.CopyKey(h.Version), metadata}, {h.HintKey(), strconv.AppendInt(nil, h.Version, 10)}}
}

// CopyKey returns the key of a vN.metadata.json.
func (h *Head) CopyKey(version int64) string {
	return h.CopyPrefix() + strconv.FormatInt(version, 10) + kindMetadata
}

// CopyPrefix begins the key of each vN.metadata.json.
func (h *Head) CopyPrefix() string { return h.Folder() + "/metadata/v" }

// NewestCopy returns the highest N among the keys, or 0. It leaves out those of a restored cluster, which are far ahead.
func (h *Head) NewestCopy(keys []string) (newest int64) {
	for _, key := range keys {
		if version, ok := versionOfCopy(key); ok && h.Owns(key) && version < h.Version+versionGap/2 {
			newest = max(newest, version)
		}
	}
	return newest
}

// HintKey returns the key of the file that has the newest version.
func (h *Head) HintKey() string { return h.Folder() + "/metadata/version-hint.text" }

// NamesakeWithHint returns a head that knows only its folder, if a key is the HintKey of a table with this name.
func (id Identity) NamesakeWithHint(key string) (_ *Head, ok bool) {
	folder, _, _ := strings.Cut(key, "/")
	if !folderPattern.MatchString(folder) {
		return nil, false
	}
	h := &Head{Name: id.Name, ID: folder[len(folder)-8:]}
	return h, h.HintKey() == key
}

// OwnerKey returns the key of the file that has Head.Backup, once an operator has let that change.
func (h *Head) OwnerKey() string { return h.Folder() + "/metadata/moldau-owner.text" }

func versionOfCopy(key string) (version int64, ok bool) {
	text, ok := strings.CutPrefix(strings.TrimSuffix(path.Base(key), kindMetadata), "v")
	version, err := strconv.ParseInt(text, 10, 64)
	return version, ok && err == nil && strings.HasSuffix(key, "/metadata/v"+text+kindMetadata)
}
