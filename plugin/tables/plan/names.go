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
//	metadata/vN.metadata.json, metadata/version-hint.text    copies for readers without a catalog
//
// A table's Head names its metadata.json, which leads to the other files. HASH is a hash of the content, so a broker can verify each file it reads.

// These suffixes end the names of the files in a table's metadata folder.
const (
	kindMetadata = ".metadata.json"
	kindList     = ".list.avro"
	// kindAdded is the manifest that lists the files of one append.
	kindAdded = ".added.avro"
	// kindOpen is the manifest that lists the small data files. Each merge replaces it.
	kindOpen = ".open.avro"
	// kindSealed is a full manifest of large data files. Only retention replaces it.
	kindSealed = ".sealed.avro"
)

const hashBytes = 16

// A Stamp begins a file's name. It identifies the newest state of the table (Head) that the broker knew when it wrote the file.
type Stamp struct {
	Generation int32
	Serial     int64
}

// Stamp returns the prefix for the names of the files that a broker writes while h is the newest state of the table that it knows.
func (h *Head) Stamp() Stamp { return Stamp{h.Generation, h.Serial} }

func (s Stamp) String() string { return fmt.Sprintf("%04d-%012d", s.Generation, s.Serial) }

// StampOf parses the Stamp at the start of a file's name, given the file's key or URL. ok is false if the name has another form.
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

// HasHash reports whether the hash in a file's name matches sum, the SHA-256 of the file's content. key may also be a URL.
func HasHash(key string, sum [sha256.Size]byte) bool {
	return hashOf(key) == hex.EncodeToString(sum[:hashBytes])
}

// Origin is what the name of a data file tells about its rows.
type Origin struct {
	// Level is how many merges the file's rows have been through.
	Level int
	// Born is when the file's oldest row was committed, in Unix milliseconds.
	Born int64
	// Span is how many milliseconds after Born the file's newest row was committed.
	Span int64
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

// Copies returns vN.metadata.json and version-hint.text, which query engines read if they use no catalog. Store them in this order.
func (h *Head) Copies(metadata []byte) []Object {
	return []Object{{h.CopyKey(h.Version), metadata}, {h.HintKey(), strconv.AppendInt(nil, h.Version, 10)}}
}

// CopyKey returns the key of vN.metadata.json, with version as N. That file is a copy of the metadata for query engines without a catalog.
func (h *Head) CopyKey(version int64) string {
	return h.CopyPrefix() + strconv.FormatInt(version, 10) + kindMetadata
}

// CopyPrefix returns the prefix that the keys of all the table's vN.metadata.json files share.
func (h *Head) CopyPrefix() string { return h.Folder() + "/metadata/v" }

// NewestCopy returns the highest N among the table's vN.metadata.json files in keys, or 0. It ignores an N far above
// h.Version, because such a file comes from a cluster that was restored from this one's backup; see versionGap.
func (h *Head) NewestCopy(keys []string) (newest int64) {
	for _, key := range keys {
		if version, ok := versionOfCopy(key); ok && h.Owns(key) && version < h.Version+versionGap/2 {
			newest = max(newest, version)
		}
	}
	return newest
}

// HintKey returns the key of version-hint.text, which tells query engines without a catalog the N of the newest vN.metadata.json.
func (h *Head) HintKey() string { return h.Folder() + "/metadata/version-hint.text" }

// NamesakeWithHint reports whether key is the version-hint.text of some table with the name id.Name. If so, it returns an
// incomplete Head of that table, which is only good for building the keys of other files in its folder.
func (id Identity) NamesakeWithHint(key string) (_ *Head, ok bool) {
	folder, _, _ := strings.Cut(key, "/")
	if !folderPattern.MatchString(folder) {
		return nil, false
	}
	h := &Head{Name: id.Name, ID: folder[len(folder)-8:]}
	return h, h.HintKey() == key
}

// OwnerKey returns the key of the owner file. It has the backup store id of the cluster that has taken the table over at an operator's request.
func (h *Head) OwnerKey() string { return h.Folder() + "/metadata/moldau-owner.text" }

func versionOfCopy(key string) (version int64, ok bool) {
	text, ok := strings.CutPrefix(strings.TrimSuffix(path.Base(key), kindMetadata), "v")
	version, err := strconv.ParseInt(text, 10, 64)
	return version, ok && err == nil && strings.HasSuffix(key, "/metadata/v"+text+kindMetadata)
}
