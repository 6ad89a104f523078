package plan

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/rows/columns"
)

// format is the version of a Head's JSON. Raise it if an older release would corrupt a table by reading and rewriting the new JSON.
const format = 1

// Head is the state of a table after one change. It is immutable, and is stored as one record in the topic __moldau_tables (the
// journal). It shows whether work is due, so an idle table needs no request to the object store. All times are Unix milliseconds.
type Head struct {
	Format int `json:"format"`
	Identity

	// Serial rises with each change of the head. Version rises only with each new Iceberg metadata.json, and is the N of vN.metadata.json.
	Serial   int64 `json:"serial"`
	Version  int64 `json:"version"`
	Metadata Ref   `json:"metadata"`
	// Generation identifies the cluster that wrote this Head: each restore from a backup gives the restored cluster a higher number.
	// FirstVersion is the first Version that this cluster generation wrote, or 0 if it created the table.
	Generation   int32 `json:"generation,omitzero"`
	FirstVersion int64 `json:"first_version,omitzero"`
	// Backup is the id of the writing cluster's backup store, or "". A restore uses that store to tell the old cluster to stop.
	Backup string `json:"backup,omitzero"`
	// UpdatedAt is when the current metadata.json was written.
	UpdatedAt int64 `json:"updated_at"`

	// Settings has the topic's moldau.table and moldau.table.schema.context at the last append, with a space between them.
	Settings string `json:"settings,omitzero"`
	// Ends says, by partition, how far the table has read the topic. For a partition without an entry, reading begins at offset 0.
	Ends map[int32]position.End `json:"ends"`
	// Modes lists each value of moldau.table with which rows were ever added.
	Modes  []columns.Mode `json:"modes,omitempty"`
	Totals Totals         `json:"totals"`
	Losses columns.Losses `json:"losses,omitzero"` // Counts all rows ever appended whose columns lack a part of their record.
	// Gaps lists offset ranges in which the table and its topic differ. Old entries are dropped beyond maxGaps.
	Gaps []Gap `json:"gaps,omitempty"`
	// Diverged is nil unless the table has stopped because partitions have lost records that are already rows. For each such
	// partition, it has the position up to which the table and the log agree, also on which transactions were committed.
	Diverged map[int32]position.End `json:"shared_ends,omitempty"`
	Dropped  *Drop                  `json:"dropped,omitempty"`
	// Forgotten lists folders in the object store with earlier tables of this topic, which the cluster no longer knew when it created this one.
	Forgotten []string `json:"forgotten,omitempty"`

	Unmerged int `json:"unmerged,omitzero"` // The number of appended manifests since the last merge.
	// MergeIsDue means that the last maintenance step has left files or manifests that the next one should merge.
	MergeIsDue bool `json:"merge_is_due,omitzero"`
	// HasHistory means that the table has Iceberg snapshots besides the current one, which must expire later.
	HasHistory bool `json:"has_history,omitzero"`
	// FirstToGo is a lower bound for the newest timestamp in each data file. A file expires when its newest row does, so retention
	// has nothing to do until this time is older than the table's retention.
	FirstToGo int64 `json:"first_to_go,omitzero"`
	// RetainedAt is when retention last checked all files for expired rows.
	RetainedAt int64 `json:"retained_at,omitzero"`
	// MarkedAt is when the newest Mark was added, or else when the table was created.
	MarkedAt int64 `json:"marked_at"`
	// MarkedSerial equals Serial if no file can have become unused since the newest Mark, so that no further Mark is needed.
	MarkedSerial int64 `json:"marked_serial,omitzero"`

	// Floors keeps a slow writer from committing a file that may already be deleted as unused; see Mark. Each file's name contains
	// the Generation and the Serial that its writer knew. A commit rejects the file if that Serial is below the entry for that
	// Generation.
	Floors map[int32]int64 `json:"floors,omitempty"`
	// Marks is ordered from old to new.
	Marks []Mark `json:"marks,omitempty"`
}

// Identity is what never changes in a table's life.
type Identity struct {
	// ID is Iceberg's table-uuid. It is also the key of the table's records in __moldau_tables.
	ID      string `json:"id"`
	Name    string `json:"name"`
	Topic   string `json:"topic"`
	TopicID string `json:"topic_id"`
	// Place is the URL of the object store, without parameters and without a slash at its end.
	Place string `json:"place"`
}

// Ref names a file of the table.
type Ref struct {
	// Key is the file's key in the object store.
	Key   string `json:"key"`
	Bytes int64  `json:"bytes"`
}

// Totals counts the content of the table's current Iceberg snapshot, the offsets that the table has missed, and the rows that have expired.
type Totals struct {
	Rows        int64 `json:"rows"`
	ErrorRows   int64 `json:"error_rows,omitzero"`
	Files       int64 `json:"files"`
	Bytes       int64 `json:"bytes"`
	GapOffsets  int64 `json:"gap_offsets,omitzero"`
	ExpiredRows int64 `json:"expired_rows,omitzero"`
	// ExpiredUpTo is the timestamp, in Unix milliseconds, of the newest row that the table's retention has removed.
	ExpiredUpTo int64 `json:"expired_up_to,omitzero"`
}

// maxGaps limits the length of Head.Gaps. The limit grows with the partitions, because a power failure can add an entry
// for each of them. Totals.GapOffsets still counts the missed offsets of the entries that were removed.
func (h *Head) maxGaps() int { return 100 + len(h.Ends) }

// A Gap is a range of offsets in which the table and the topic differ.
type Gap struct {
	Partition int32 `json:"partition"`
	Start     int64 `json:"start"`
	End       int64 `json:"end"`
	At        int64 `json:"at"`
	// IsFork means that the topic has lost records after they became rows. It reuses their offsets, so an offset may have two
	// rows. If IsFork is false, the topic has deleted or lost the records before the table read them.
	IsFork bool `json:"is_fork,omitzero"`
	// Compacted, if it is not 0, counts the records in the range that log compaction removed before the table read them. The
	// table has read the rest of the range.
	Compacted int64 `json:"compacted,omitzero"`
}

// Offsets returns how many offsets of the gap have no row.
func (g Gap) Offsets() int64 { return cmp.Or(g.Compacted, g.End-g.Start) }

// Join returns one gap from the start of g to the end of later. Both must be of the same partition and kind. If g is empty, it returns later.
func (g Gap) Join(later Gap) Gap {
	if g.End > g.Start {
		later.Start, later.Compacted = g.Start, g.Compacted+later.Compacted
	}
	return later
}

// Drop records that a user has dropped a table. Queries no longer find the table, and the brokers delete its files later.
type Drop struct {
	At int64 `json:"at"`
	// MetadataOffset is an offset in the cluster's metadata log at which the topic's table was turned off. A broker with older
	// metadata still sees the table as turned on, and must not create it again.
	MetadataOffset int64 `json:"metadata_offset"`
	// StoreAt is a time after the drop, by the object store's clock, or 0. Only a cluster with a backup sets it, to delay the deletion.
	StoreAt int64 `json:"store_at,omitzero"`
	// Generation is that of the cluster that set StoreAt. A restore from a backup gives a cluster a higher generation.
	Generation int32 `json:"generation,omitzero"`
	// EmptiedAt is when the table's files were deleted, or 0. A second deletion follows later, for uploads that were still running.
	EmptiedAt int64 `json:"emptied_at,omitzero"`
	// IsDisowned means that the files are not deleted, because they may belong to another cluster, or to commits that this one has lost.
	IsDisowned bool `json:"is_disowned,omitzero"`
}

// Heads has the state of each table of a cluster, by table id. It includes dropped tables until their files are deleted.
type Heads map[string]*Head

// Named returns the table with the given name, or nil. It ignores dropped tables.
func (hs Heads) Named(name string) *Head {
	for _, h := range hs {
		if h.Name == name && h.Dropped == nil {
			return h
		}
	}
	return nil
}

// CheckCreate returns ErrTaken if a table has id.Name. It returns ErrDropped if the caller's cluster metadata predates a drop of the topic's table.
func (hs Heads) CheckCreate(id Identity, metadataOffset int64) error {
	if hs.Named(id.Name) != nil {
		return ErrTaken
	}
	for _, h := range hs {
		if h.Dropped != nil && h.TopicID == id.TopicID && metadataOffset < h.Dropped.MetadataOffset {
			return ErrDropped
		}
	}
	return nil
}

// NameOf returns the name of a topic's table.
func NameOf(topic string) string {
	return strings.NewReplacer(".", "_", "-", "_").Replace(strings.ToLower(topic))
}

// Folder returns the table's folder in the object store. The name includes a part of the table's id, so that the table
// shares no folder with an earlier table of the same name, or with a table of another cluster.
func (id Identity) Folder() string { return id.FolderPrefix() + id.ID[:8] }

// FolderPrefix returns the prefix that the folders of all tables with this name share.
func (id Identity) FolderPrefix() string {
	// Shorten a long name, because file systems allow only 255 bytes for the name of a folder.
	return id.Name[:min(len(id.Name), 200)] + "-"
}

// Location returns the URL of the table's folder in the object store.
func (id Identity) Location() string { return id.Place + "/" + id.Folder() }

// URL returns the full URL of the file with the given key in the object store.
func (id Identity) URL(key string) string { return id.Place + "/" + key }

// Key returns a file's key in the object store, given the file's full URL.
func (id Identity) Key(url string) string { return strings.TrimPrefix(url, id.Place+"/") }

// Is reports whether two heads are the same state of a table. Either may be nil.
func (h *Head) Is(other *Head) bool {
	return h == other || h != nil && other != nil && h.Serial == other.Serial && h.Generation == other.Generation && h.Metadata == other.Metadata
}

// Shared returns the position up to which the table is known to match a partition's log. If the two have diverged at an offset that is
// not found yet, it returns the position that the leader rejected. A fetch from there is rejected again, which restarts the search.
func (h *Head) Shared(partition int32) (end position.End, ok bool) {
	if end, ok = h.Diverged[partition]; !ok {
		end, ok = h.Ends[partition]
	} else if end.Denied != nil {
		end = *end.Denied
	}
	return end, ok
}

func (h *Head) next() *Head {
	n := *h
	n.Serial++
	n.Ends, n.Floors, n.Gaps, n.Marks = maps.Clone(h.Ends), maps.Clone(h.Floors), slices.Clone(h.Gaps), slices.Clone(h.Marks)
	n.Losses.Causes = slices.Clone(h.Losses.Causes)
	return &n
}

// Encode returns the head as JSON, which is the value of the table's record in the topic __moldau_tables.
func (h *Head) Encode() []byte { return mustEncode(h) }

func mustEncode(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("BUG: %T cannot be encoded: %v", v, err))
	}
	return text
}

// DecodeHead reads the result of Head.Encode.
func DecodeHead(text []byte) (*Head, error) {
	h := new(Head)
	switch err := json.Unmarshal(text, h); {
	case err != nil:
		return nil, err
	case h.Format != format:
		return nil, fmt.Errorf("it has the format %d, and this release knows only %d", h.Format, format)
	case len(h.ID) != 36 || h.Name != NameOf(h.Topic) || !folderPattern.MatchString(h.Folder()) || h.Ends == nil:
		return nil, errors.New("it does not describe a table")
	}
	return h, nil
}

var folderPattern = regexp.MustCompile(`^\w+-[0-9a-f]{8}$`)

// These are names of Iceberg table properties. EndsProperty has the next offset to read in each partition, such as
// {"0":120,"1":98}, and is also in the header of each manifest list. GapsProperty has Head.Gaps as JSON.
const (
	EndsProperty    = "moldau.ends"
	GapsProperty    = "moldau.gaps"
	TopicIDProperty = "moldau.topic.id"
)

func (h *Head) endsText() string {
	offsets := map[int32]int64{}
	for p, end := range h.Ends {
		offsets[p] = end.Offset
	}
	return string(mustEncode(offsets))
}

func (h *Head) properties() map[string]string {
	p := map[string]string{
		"moldau.topic": h.Topic, TopicIDProperty: h.TopicID, EndsProperty: h.endsText(),
		// This keeps Spark's maintenance procedures from deleting the table's files.
		"gc.enabled": "false",
	}
	if len(h.Gaps) > 0 {
		p[GapsProperty], p["moldau.gaps.offsets"] = string(mustEncode(h.Gaps)), strconv.FormatInt(h.Totals.GapOffsets, 10)
	}
	return p
}
