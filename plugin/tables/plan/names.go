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

// The suffixes of the files in the folder metadata.
const (
	kindMetadata = ".metadata.json"
	kindList     = ".list.avro"
	kindAdded    = ".added.avro"  // The manifest of an append.
	kindOpen     = ".open.avro"   // The manifest with the small files, which upkeep writes again and again.
	kindSealed   = ".sealed.avro" // A full manifest of large files. Only retention changes it.
)

// hashBytes is how many bytes of the SHA-256 a name contains.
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
	Level int   // How often the rows were merged.
	Born  int64 // When the oldest row was committed.
	Span  int64 // How much later the newest row was committed.
}

// DataKey returns the key for a Parquet file with this SHA-256.
func (h *Head) DataKey(o Origin, sum [sha256.Size]byte) string {
	return fmt.Sprintf("%s/data/%v-%d-%d-%d-%x.parquet", h.Folder(), h.Stamp(), o.Level, max(o.Born, 0), o.Span, sum[:hashBytes])
}

func originOf(key string) (o Origin) {
	if parts := strings.Split(path.Base(key), "-"); len(parts) == 6 { // The name comes from a verified manifest, so its numbers are valid.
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

// NewestCopy returns the highest N among keys of vN.metadata.json files, or 0. It ignores the far higher versions of a
// restored cluster.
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

// NamesakeWithHint reports whether a key is the HintKey of any table with this name. The returned head is only good for
// building keys in that folder.
func (id Identity) NamesakeWithHint(key string) (_ *Head, ok bool) {
	folder, _, _ := strings.Cut(key, "/")
	if !folderPattern.MatchString(folder) {
		return nil, false
	}
	h := &Head{Name: id.Name, ID: folder[len(folder)-8:]}
	return h, h.HintKey() == key
}

// OwnerKey returns the key of the owner file. It holds the Head.Backup of the cluster to which an operator has given the table.
func (h *Head) OwnerKey() string { return h.Folder() + "/metadata/moldau-owner.text" }

func versionOfCopy(key string) (version int64, ok bool) {
	text, ok := strings.CutPrefix(strings.TrimSuffix(path.Base(key), kindMetadata), "v")
	version, err := strconv.ParseInt(text, 10, 64)
	return version, ok && err == nil && strings.HasSuffix(key, "/metadata/v"+text+kindMetadata)
}
