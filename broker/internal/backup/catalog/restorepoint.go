// Package catalog tracks which offsets of each partition are in the backup, and decides what to upload and what to
// delete. It does no I/O.
//
// A pack is an object that holds record batches of many partitions. An [Extent] is one partition's part of a pack. A
// [RestorePoint] is an object that lists the extents of all partitions at one moment, with the cluster metadata.
// docs/internals/format/backup.md describes the formats.
//
// Begin with restorepoint.go, then catalog.go. upkeep.go merges small extents, and sweep.go deletes expired objects.
package catalog

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore/corruption"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// ID names a partition. A topic that is created again has another id.
type ID struct {
	Topic kafkaid.ID
	Index int32
}

// MarshalText returns the topic id as Kafka prints it, a slash and the index.
func (id ID) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%s/%d", id.Topic.String(), id.Index), nil
}

// UnmarshalText is the reverse of MarshalText.
func (id *ID) UnmarshalText(text []byte) error {
	topic, index, _ := bytes.Cut(text, []byte("/"))
	var ok bool
	if id.Topic, ok = kafkaid.Parse(string(topic)); !ok {
		return fmt.Errorf("%q is no partition", text)
	}
	return json.Unmarshal(index, &id.Index)
}

// Compare orders ids by topic, then by index.
func (id ID) Compare(other ID) int {
	return cmp.Or(bytes.Compare(id.Topic[:], other.Topic[:]), cmp.Compare(id.Index, other.Index))
}

// An Extent locates one partition's batches, from the offset Base up to End, inside a pack: a stored object with batches of many partitions.
type Extent struct {
	// Base is the first offset. If it was the log start offset, it may lie inside the first batch.
	Base     int64  `json:"base"`
	End      int64  `json:"end"`
	Epoch    int32  `json:"epoch"`         // The leader epoch of the offset End-1.
	Pack     string `json:"pack,omitzero"` // Empty if the offset range has no batch, as after compaction.
	Position int64  `json:"position"`
	Size     int64  `json:"size"`
	CRC      uint32 `json:"crc"` // CRC-32C of all the bytes. A batch's own CRC does not cover its offset and epoch.
	// NewestMs is the highest timestamp of the batches. It is 0 if they have none.
	NewestMs int64 `json:"newest_ms,omitzero"`
}

// Checksum returns the value of Extent.CRC.
func Checksum(data []byte) uint32 { return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)) }

// SizeOf returns the total size of the extents in bytes.
func SizeOf(extents []Extent) (n int64) {
	for _, e := range extents {
		n += e.Size
	}
	return n
}

// Partition describes one partition in a restore point. It is immutable.
//
// Invariants: each extent begins where the previous one ends, and the first extent contains Start.
type Partition struct {
	// Start is the first offset that the backup holds. LogStart is Kafka's log start offset. If LogStart is lower, tiered storage
	// has the records from LogStart up to Start.
	Start    int64 `json:"start"`
	LogStart int64 `json:"log_start"`
	// HighWatermark is the latest high watermark that the partition's leader reported. In a consistent restore point it equals End().
	HighWatermark int64 `json:"high_watermark"`
	LeaderEpoch   int32 `json:"leader_epoch"`
	// Unfinished is true until the upload of this partition has caught up with the high watermark for the first time.
	Unfinished bool `json:"unfinished,omitzero"`
	// NeedsLater is true if the backup may have no value at all for some keys. Compaction may have removed their old values before
	// the upload, and the newer records with those keys are not uploaded yet.
	NeedsLater bool `json:"needs_later,omitzero"`
	// Tiered is true if tiered storage holds, or may soon hold, the records below Start.
	// TieredEpoch is then the leader epoch of the offset Start-1, or -1 if unknown. A restore accepts only tiered records that match
	// this epoch, because an unclean election may have put other records at the same offsets.
	Tiered      bool  `json:"tiered,omitzero"`
	TieredEpoch int32 `json:"tiered_epoch,omitzero"`
	// LeftOut is true if the settings exclude the topic from the backup. A restore then creates an empty log that begins at HighWatermark.
	LeftOut bool     `json:"left_out,omitzero"`
	Extents []Extent `json:"extents,omitempty"`
	// HasGaps is true if compaction had removed records from the extents, even if the topic is no longer compacted.
	HasGaps bool `json:"has_gaps,omitzero"`
	// OpenTxns lists the open transactions that begin below LogStart. The backup may have none of their records.
	OpenTxns []OpenTxn `json:"open_txns,omitempty"`
}

// OpenTxn is a transaction without a marker in one partition.
type OpenTxn struct {
	ProducerID int64 `json:"producer_id"`
	Epoch      int16 `json:"epoch"` // The producer's epoch.
	First      int64 `json:"first"` // The offset of its first record.
}

// End returns the offset after the last one in the backup.
func (p Partition) End() int64 { return endOf(p.Extents, p.Start) }

func endOf(extents []Extent, start int64) int64 {
	if len(extents) == 0 {
		return start
	}
	return extents[len(extents)-1].End
}

func (p Partition) equal(o Partition) bool {
	return p.Start == o.Start && p.LogStart == o.LogStart && p.HighWatermark == o.HighWatermark && p.LeaderEpoch == o.LeaderEpoch &&
		p.Unfinished == o.Unfinished && p.Tiered == o.Tiered && p.TieredEpoch == o.TieredEpoch && p.LeftOut == o.LeftOut &&
		p.NeedsLater == o.NeedsLater && p.HasGaps == o.HasGaps && slices.Equal(p.Extents, o.Extents) && slices.Equal(p.OpenTxns, o.OpenTxns)
}

// Metadata is a snapshot of the metadata log.
type Metadata struct {
	Offset  int64                `json:"offset"`
	Records [][]byte             `json:"records"`
	Voters  []metadata.VoterNode `json:"voters,omitempty"` // Set only for a dynamic quorum (KIP-853).
}

// RestorePoint is the state of a cluster at one moment. It is immutable.
type RestorePoint struct {
	Name      Name
	Time      time.Time // When the brokers read the offsets. The clock may have been wrong; see Listing.Times.
	Age       Age
	Retention Retention
	// IntervalMs is moldau.backup.interval.ms.
	IntervalMs int64
	// Trouble says why the restore point is inconsistent. It is empty for a consistent one.
	Trouble    string
	Metadata   *Metadata
	Partitions map[ID]Partition
	// Pending names the packs (objects with batches) of unfinished uploads. They must not be deleted, because a later restore point may use them.
	Pending []string
}

// SameAs reports whether a restore of both restore points would give the same cluster.
func (c *RestorePoint) SameAs(o *RestorePoint) bool {
	return c.Metadata == o.Metadata && maps.EqualFunc(c.Partitions, o.Partitions, Partition.equal)
}

// Packs returns how many bytes the restore point uses of each pack, keyed by the pack's name.
func (c *RestorePoint) Packs() map[string]int64 {
	live := map[string]int64{}
	for _, p := range c.Partitions {
		for _, e := range p.Extents {
			live[e.Pack] += e.Size
		}
	}
	delete(live, "")
	return live
}

// formatVersion must be raised whenever the format changes. Version 2 adds has_gaps and open_txns.
const formatVersion = 2

// Object is the stored form of a restore point. It is either full, or a diff that holds only the changes since Parent.
type Object struct {
	Version    int           `json:"version"`
	Name       string        `json:"name"`
	Parent     string        `json:"parent,omitzero"`
	Time       time.Time     `json:"time"`
	Age        Age           `json:"age,omitzero"`
	Retention  Retention     `json:"retention,omitzero"`
	IntervalMs int64         `json:"interval_ms,omitzero"`
	Trouble    string        `json:"trouble,omitzero"`
	Metadata   *Metadata     `json:"metadata,omitzero"`
	Partitions map[ID]change `json:"partitions"`
	Removed    []ID          `json:"removed,omitempty"`
	Pending    []string      `json:"pending,omitempty"`
}

// A change is one partition's entry in a stored restore point. To save space, it does not repeat the extents (ranges of batches)
// that the parent restore point lists. For example, Keep = [1, 3] means: take the parent's extents 1 and 2, and then append the
// Extents of the change.
type change struct {
	Partition
	Keep [2]int `json:"keep,omitzero"`
}

// Encode returns the bytes to store for c: a diff against parent, or all of c if parent is nil. parent must be nil exactly if c.Name.Full is true.
func (c *RestorePoint) Encode(parent *RestorePoint) []byte {
	o := Object{
		Version: formatVersion, Name: c.Name.String(), Time: c.Time.UTC(), Trouble: c.Trouble, Partitions: map[ID]change{}, Pending: c.Pending,
		Age: c.Age, Retention: c.Retention, IntervalMs: c.IntervalMs,
	}
	if parent == nil {
		parent = new(RestorePoint)
	} else {
		o.Parent = parent.Name.String()
	}
	if c.Metadata != parent.Metadata {
		o.Metadata = c.Metadata
	}
	for id, p := range c.Partitions {
		if old, ok := parent.Partitions[id]; !ok || !p.equal(old) {
			o.Partitions[id] = diff(old.Extents, p)
		}
	}
	for id := range parent.Partitions {
		if _, ok := c.Partitions[id]; !ok {
			o.Removed = append(o.Removed, id)
		}
	}
	slices.SortFunc(o.Removed, ID.Compare)
	stored, needs := o.compress(gzip.BestSpeed)
	// CheckSize rejects an object that expands too much as a zip bomb. If that would happen, compress less.
	if needs > memoryFor(int64(len(stored))) {
		stored, _ = o.compress(gzip.HuffmanOnly)
	}
	return stored
}

// compress returns o as gzipped JSON, and CheckSize's estimate of the bytes of memory needed to decode it.
func (o *Object) compress(level int) (stored []byte, needs int64) {
	var out bytes.Buffer
	zip, _ := gzip.NewWriterLevel(&out, level) // It fails only for an invalid level.
	m := memoryMeter{left: math.MaxInt64}
	if err := errors.Join(json.NewEncoder(io.MultiWriter(zip, &m)).Encode(o), zip.Close()); err != nil {
		panic(fmt.Sprintf("BUG: restore point %v cannot be encoded: %v", o.Name, err))
	}
	return out.Bytes(), math.MaxInt64 - m.left
}

func diff(old []Extent, p Partition) change {
	if len(p.Extents) == 0 {
		return change{Partition: p}
	}
	from, n := slices.Index(old, p.Extents[0]), 0
	if from < 0 {
		return change{Partition: p}
	}
	for from+n < len(old) && n < len(p.Extents) && old[from+n] == p.Extents[n] {
		n++
	}
	p.Extents = p.Extents[n:]
	return change{p, [2]int{from, from + n}}
}

// ErrCorrupt means that an object's bytes differ from those that were stored.
var ErrCorrupt = corruption.Err

// ErrNewerFormat means that a newer release has written a restore point.
var ErrNewerFormat = errors.New("a newer release of Moldau wrote it; use that release")

// Decode checks and parses the object of the named restore point.
func Decode(name Name, data []byte) (*Object, error) {
	size, err := CheckSize(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name.Key(), err)
	}
	text := make([]byte, size)
	zip, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		_, err = io.ReadFull(zip, text)
	}
	var o Object
	if err == nil {
		err = json.Unmarshal(text, &o)
	}
	if err == nil {
		err = o.check()
	}
	switch {
	case o.Version > formatVersion:
		return nil, fmt.Errorf("%s: %w", name.Key(), ErrNewerFormat)
	case err != nil:
		return nil, fmt.Errorf("%s: %w: %.300s", name.Key(), ErrCorrupt, err.Error())
	case o.Name != name.String() || name.Full != (o.Parent == "") || name.Consistent != (o.Trouble == "") || name.Full && o.Metadata == nil:
		return nil, fmt.Errorf("%s: %w: its content does not match its name", name.Key(), ErrCorrupt)
	}
	o.Trouble, o.Parent = printable(o.Trouble), printable(o.Parent)
	return &o, nil
}

// Apply returns the restore point that a decoded object describes. parent is nil for a full object. Apply reuses the
// parent's memory, so the caller must not use parent again.
func (o *Object) Apply(parent *RestorePoint) (*RestorePoint, error) {
	name, _ := ParseName(o.Name)
	if name.Full {
		parent = &RestorePoint{Partitions: map[ID]Partition{}}
	} else if parent == nil || parent.Name.String() != o.Parent {
		return nil, fmt.Errorf("%s: %w: it needs %s%s, which is missing", name.Key(), ErrCorrupt, PointsFolder, o.Parent)
	}
	c := &RestorePoint{Name: name, Time: o.Time, Trouble: o.Trouble, Metadata: cmp.Or(o.Metadata, parent.Metadata), Partitions: parent.Partitions, Pending: o.Pending}
	c.Age, c.Retention, c.IntervalMs = o.Age, o.Retention, o.IntervalMs
	for _, id := range o.Removed {
		delete(c.Partitions, id)
	}
	for id, ch := range o.Partitions {
		old := c.Partitions[id].Extents
		if ch.Keep[0] < 0 || ch.Keep[0] > ch.Keep[1] || ch.Keep[1] > len(old) {
			return nil, fmt.Errorf("%s: %w: it does not match its parent", name.Key(), ErrCorrupt)
		}
		ch.Extents = append(old[ch.Keep[0]:ch.Keep[1]], ch.Extents...)
		if !ch.isValid() {
			return nil, fmt.Errorf("%s: %w: the extents of a partition have a gap", name.Key(), ErrCorrupt)
		}
		c.Partitions[id] = ch.Partition
	}
	return c, nil
}

func (p Partition) isValid() bool {
	for i, e := range p.Extents {
		if e.End <= e.Base || e.Size < 0 || i == 0 && (e.Base > p.Start || e.End <= p.Start) || i > 0 && e.Base != p.Extents[i-1].End {
			return false
		}
	}
	return p.LogStart >= 0 && p.LogStart <= p.Start
}
