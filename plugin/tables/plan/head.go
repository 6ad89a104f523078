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

// format must rise if an older release would corrupt a table by rewriting a head.
const format = 1

// Head is the immutable state of a table. It is enough to decide that no work is due, so an idle table makes no request
// to the store. All times are Unix milliseconds.
type Head struct {
	Format int `json:"format"`
	Identity

	// Serial rises with each change. Version rises with each metadata.json, and is the N of vN.metadata.json.
	Serial   int64 `json:"serial"`
	Version  int64 `json:"version"`
	Metadata Ref   `json:"metadata"`
	// Generation is the generation of the cluster that wrote the head; each restore raises it. FirstVersion is the
	// table's first version in that generation, or 0.
	Generation   int32 `json:"generation,omitzero"`
	FirstVersion int64 `json:"first_version,omitzero"`
	// Backup identifies that cluster's backup store, through which a restore would fence it.
	Backup    string `json:"backup,omitzero"`
	UpdatedAt int64  `json:"updated_at"` // When the metadata.json was written.

	// Settings has the mode and the schema context of the last append.
	Settings string `json:"settings,omitzero"`
	// Ends has the position of each partition. A missing partition begins at offset 0.
	Ends   map[int32]position.End `json:"ends"`
	Modes  []columns.Mode         `json:"modes,omitempty"` // All modes that have produced rows.
	Totals Totals                 `json:"totals"`
	Losses columns.Losses         `json:"losses,omitzero"` // Counts all rows ever appended whose columns lack a part of their record.
	Gaps   []Gap                  `json:"gaps,omitempty"`  // The forks and the newest other gaps; see maxGaps.
	// Diverged lists the partitions that have lost records which are already rows. Each value is the position up to
	// which the table and the log agree, including the outcomes of transactions. It is nil unless the table has stopped.
	Diverged map[int32]position.End `json:"shared_ends,omitempty"`
	Dropped  *Drop                  `json:"dropped,omitempty"`
	// Forgotten lists the folders of earlier tables of this topic that the journal did not know when this table was created.
	Forgotten []string `json:"forgotten,omitempty"`

	Unmerged     int   `json:"unmerged,omitzero"`      // The number of appended manifests since the last merge.
	MergeIsDue   bool  `json:"merge_is_due,omitzero"`  // Upkeep has left a merge for its next step.
	HasHistory   bool  `json:"has_history,omitzero"`   // There is more than one snapshot.
	FirstToGo    int64 `json:"first_to_go,omitzero"`   // The oldest file's newest timestamp, or lower. It tells when retention is due.
	RetainedAt   int64 `json:"retained_at,omitzero"`   // When retention last checked all files.
	MarkedAt     int64 `json:"marked_at"`              // The time of the last mark, or of the creation.
	MarkedSerial int64 `json:"marked_serial,omitzero"` // Equals Serial if only marks and sweeps have happened since the last mark.

	// Floors has, for each generation, the lowest serial that a newly committed file's name may have. See Mark.
	Floors map[int32]int64 `json:"floors,omitempty"`
	Marks  []Mark          `json:"marks,omitempty"` // The oldest first.
}

// Identity is what never changes in a table's life.
type Identity struct {
	ID      string `json:"id"` // Iceberg's table-uuid, and the key in the journal.
	Name    string `json:"name"`
	Topic   string `json:"topic"`
	TopicID string `json:"topic_id"`
	// Place is the URL of the store, without parameters and without a slash at its end.
	Place string `json:"place"`
}

// Ref names a file of the table.
type Ref struct {
	Key   string `json:"key"` // In the store.
	Bytes int64  `json:"bytes"`
}

// Totals counts what the current snapshot has, and what the table has lost.
type Totals struct {
	Rows        int64 `json:"rows"`
	ErrorRows   int64 `json:"error_rows,omitzero"`
	Files       int64 `json:"files"`
	Bytes       int64 `json:"bytes"`
	GapOffsets  int64 `json:"gap_offsets,omitzero"`
	ExpiredRows int64 `json:"expired_rows,omitzero"`
	// ExpiredUpTo is the time of the newest row that the table's retention has removed.
	ExpiredUpTo int64 `json:"expired_up_to,omitzero"`
}

// maxGaps limits the size of a head. It leaves room for a fork in each partition, as after a power failure.
// Totals.GapOffsets still counts the dropped gaps.
func (h *Head) maxGaps() int { return 100 + len(h.Ends) }

// A Gap is a range of offsets in which the table and the topic differ.
type Gap struct {
	Partition int32 `json:"partition"`
	Start     int64 `json:"start"`
	End       int64 `json:"end"`
	At        int64 `json:"at"`
	// IsFork means that the table has rows that the topic has lost, so an offset may have two rows. Otherwise the
	// topic has deleted or lost the records before the table read them.
	IsFork bool `json:"is_fork,omitzero"`
	// Compacted, if it is not 0, is how many of the offsets compaction has emptied before the table read them. The table has
	// the records of the others.
	Compacted int64 `json:"compacted,omitzero"`
}

// Offsets returns how many offsets of the gap have no row.
func (g Gap) Offsets() int64 { return cmp.Or(g.Compacted, g.End-g.Start) }

// Join returns a later gap of the same partition and kind, extended back to the start of g. g may be the zero value.
func (g Gap) Join(later Gap) Gap {
	if g.End > g.Start {
		later.Start, later.Compacted = g.Start, g.Compacted+later.Compacted
	}
	return later
}

// Drop says that a table is gone for its readers, and that its files are to be deleted.
type Drop struct {
	At int64 `json:"at"`
	// MetadataOffset is an offset of the cluster's metadata at which the table was off. A broker with older metadata
	// must not create the table again.
	MetadataOffset int64 `json:"metadata_offset"`
	// StoreAt is a reading of the store's clock after the drop, or 0. Only a cluster with a backup sets it.
	StoreAt int64 `json:"store_at,omitzero"`
	// Generation is the generation of the cluster that set StoreAt.
	Generation int32 `json:"generation,omitzero"`
	// EmptiedAt is when the files were deleted, or 0. A second pass follows, for uploads that were under way.
	EmptiedAt int64 `json:"emptied_at,omitzero"`
	// IsDisowned means that the files are kept, because they may belong to another cluster or to a newer head that was lost.
	IsDisowned bool `json:"is_disowned,omitzero"`
}

// Heads are all tables of a cluster by their ids, also the dropped ones whose files are not gone yet.
type Heads map[string]*Head

// Named returns the table with a name, or nil. Dropped tables have no name.
func (hs Heads) Named(name string) *Head {
	for _, h := range hs {
		if h.Name == name && h.Dropped == nil {
			return h
		}
	}
	return nil
}

// CheckCreate returns ErrTaken if the name is in use, and ErrDropped if the table was dropped after the caller's metadata offset.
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

// Folder returns the folder of all files in the store. It has a part of the id, so that a table of the same name never
// meets the files of an earlier one, or those of another cluster.
func (id Identity) Folder() string { return id.FolderPrefix() + id.ID[:8] }

// FolderPrefix returns the prefix that the folders of all tables with this name share.
func (id Identity) FolderPrefix() string {
	return id.Name[:min(len(id.Name), 200)] + "-" // File systems allow 255 bytes.
}

// Location returns the URL of the folder.
func (id Identity) Location() string { return id.Place + "/" + id.Folder() }

// URL returns the URL of a key.
func (id Identity) URL(key string) string { return id.Place + "/" + key }

// Key returns the key of a file's URL.
func (id Identity) Key(url string) string { return strings.TrimPrefix(url, id.Place+"/") }

// Is reports whether two heads are the same state of a table. Either may be nil.
func (h *Head) Is(other *Head) bool {
	return h == other || h != nil && other != nil && h.Serial == other.Serial && h.Generation == other.Generation && h.Metadata == other.Metadata
}

// Shared returns the position up to which the table is known to match a partition. If a fork has only a lower bound, it
// returns the position that the leader rejected, so that the next poll searches for the fork again.
func (h *Head) Shared(partition int32) (end position.End, ok bool) {
	if end, ok = h.Diverged[partition]; !ok {
		end, ok = h.Ends[partition]
	} else if end.Denied != nil {
		end = *end.Denied
	}
	return end, ok
}

// next returns a copy that may be changed.
func (h *Head) next() *Head {
	n := *h
	n.Serial++
	n.Ends, n.Floors, n.Gaps, n.Marks = maps.Clone(h.Ends), maps.Clone(h.Floors), slices.Clone(h.Gaps), slices.Clone(h.Marks)
	n.Losses.Causes = slices.Clone(h.Losses.Causes)
	return &n
}

// Encode returns the value of the record in the journal.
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

// EndsProperty has the ends as JSON, such as {"0":120,"1":98}. It is a property of the table, and a note in each
// snapshot's manifest list. GapsProperty has Head.Gaps.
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
		"gc.enabled": "false", // Spark's procedures then refuse to delete files.
	}
	if len(h.Gaps) > 0 {
		p[GapsProperty], p["moldau.gaps.offsets"] = string(mustEncode(h.Gaps)), strconv.FormatInt(h.Totals.GapOffsets, 10)
	}
	return p
}
