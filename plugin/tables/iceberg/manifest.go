package iceberg

import (
	"maps"
	"strconv"

	"github.com/moldau-broker/moldau/internal/rows/datafile"
)

// DataFile describes a Parquet file.
type DataFile struct {
	// Path is the full URL of the file.
	Path         string
	Rows, Bytes  int64
	Columns      []Column
	SplitOffsets []int64
}

// Column has the statistics of one column in a Parquet file. Query engines use them to skip files that cannot match a filter.
type Column = datafile.Column

// Status says whether the snapshot that wrote a manifest has added a data file, deleted it, or kept it.
type Status int8

// These numbers are defined by the Iceberg specification.
const (
	Existing Status = iota
	Added
	Deleted
)

// Entry describes one data file in a manifest.
type Entry struct {
	Status Status
	// SnapshotID is the id of the snapshot that added the file. If Status is Deleted, it is the id of the snapshot that deleted it.
	SnapshotID int64
	// SequenceNumber is the sequence number of the snapshot that added the file.
	SequenceNumber int64
	File           DataFile
}

func statistic(name string, id, keyID int, valueType string) string {
	key, value := strconv.Itoa(keyID), strconv.Itoa(keyID+1)
	return `{"name":"` + name + `","field-id":` + strconv.Itoa(id) + `,"default":null,"type":["null",{"type":"array","logicalType":"map","items":` +
		`{"type":"record","name":"k` + key + `_v` + value + `","fields":[{"name":"key","type":"int","field-id":` + key + `},` +
		`{"name":"value","type":"` + valueType + `","field-id":` + value + `}]}}]},`
}

func entrySchema() string {
	return `{"type":"record","name":"manifest_entry","fields":[{"name":"status","type":"int","field-id":0},` +
		`{"name":"snapshot_id","type":["null","long"],"default":null,"field-id":1},` +
		`{"name":"sequence_number","type":["null","long"],"default":null,"field-id":3},` +
		`{"name":"file_sequence_number","type":["null","long"],"default":null,"field-id":4},` +
		`{"name":"data_file","field-id":2,"type":{"type":"record","name":"r2","fields":[{"name":"content","type":"int","field-id":134},` +
		`{"name":"file_path","type":"string","field-id":100},{"name":"file_format","type":"string","field-id":101},` +
		`{"name":"partition","type":{"type":"record","name":"r102","fields":[]},"field-id":102},` +
		`{"name":"record_count","type":"long","field-id":103},{"name":"file_size_in_bytes","type":"long","field-id":104},` +
		statistic("column_sizes", 108, 117, "long") + statistic("value_counts", 109, 119, "long") +
		statistic("null_value_counts", 110, 121, "long") + statistic("nan_value_counts", 137, 138, "long") +
		statistic("lower_bounds", 125, 126, "bytes") + statistic("upper_bounds", 128, 129, "bytes") +
		`{"name":"split_offsets","type":["null",{"type":"array","items":"long","element-id":133}],"default":null,"field-id":132}]}}]}`
}

// notNull is the index of the second branch in an Avro union ["null", T]. It precedes each optional value that is present.
const notNull = 1

// EncodeManifest returns a manifest file with the given entries. schema must have all columns of the entries' data files.
func EncodeManifest(schema Schema, entries []Entry) []byte {
	var e encoder
	for _, entry := range entries {
		f := entry.File
		e.long(int64(entry.Status))
		for _, n := range []int64{entry.SnapshotID, entry.SequenceNumber, entry.SequenceNumber} {
			e.long(notNull)
			e.long(n)
		}
		// The field "content" is 0 for a file of rows, as opposed to a file of deletions.
		e.long(0)
		e.string(f.Path)
		e.string("PARQUET")
		e.long(f.Rows)
		e.long(f.Bytes)
		e.columns(f.Columns)
		var offsets encoder
		for _, offset := range f.SplitOffsets {
			offsets.long(offset)
		}
		e.long(notNull)
		e.array(len(f.SplitOffsets), offsets)
	}
	return encodeContainer(entrySchema(), map[string]string{
		"schema": string(schema.JSON), "schema-id": strconv.Itoa(int(schema.ID)), "partition-spec": "[]", "partition-spec-id": "0", "content": "data",
	}, len(entries), e)
}

// columns writes the six statistics of a manifest entry, such as sizes and lower bounds. Each is a map from column id to value.
func (e *encoder) columns(columns []Column) {
	var items [6]encoder
	var counts [6]int
	for _, c := range columns {
		add := func(i int) *encoder {
			counts[i]++
			items[i].long(int64(c.ID))
			return &items[i]
		}
		add(0).long(c.Bytes)
		add(1).long(c.Values)
		add(2).long(c.Nulls)
		if c.IsFloat {
			add(3).long(c.NaNs)
		}
		if c.Lower != nil {
			add(4).string(string(c.Lower))
		}
		if c.Upper != nil {
			add(5).string(string(c.Upper))
		}
	}
	for i := range items {
		e.long(notNull)
		e.array(counts[i], items[i])
	}
}

// DecodeManifest reads the result of EncodeManifest. Column.Lower and Column.Upper of the entries share memory with file.
func DecodeManifest(file []byte) (entries []Entry, err error) {
	_, err = decodeContainer(file, entrySchema(), func(d *decoder) {
		e := Entry{Status: Status(d.long())}
		d.require(e.Status >= Existing && e.Status <= Deleted)
		for _, n := range []*int64{&e.SnapshotID, &e.SequenceNumber, &e.SequenceNumber} {
			d.require(d.long() == notNull)
			*n = d.long()
		}
		d.require(d.long() == 0)
		e.File.Path = string(d.bytes())
		d.require(string(d.bytes()) == "PARQUET")
		e.File.Rows, e.File.Bytes, e.File.Columns = d.long(), d.long(), d.columns()
		d.require(d.long() == notNull)
		d.array(func() { e.File.SplitOffsets = append(e.File.SplitOffsets, d.long()) })
		entries = append(entries, e)
	})
	return entries, err
}

func (d *decoder) columns() (columns []Column) {
	d.require(d.long() == notNull)
	d.array(func() { columns = append(columns, Column{ID: int32(d.long()), Bytes: d.long()}) })
	for _, read := range []func(*Column){
		func(c *Column) { c.Values = d.long() },
		func(c *Column) { c.Nulls = d.long() },
		func(c *Column) { c.IsFloat, c.NaNs = true, d.long() },
		func(c *Column) { c.Lower = d.bytes() },
		func(c *Column) { c.Upper = d.bytes() },
	} {
		rest := columns // All maps list the columns in the same order.
		d.require(d.long() == notNull)
		d.array(func() {
			for id := int32(d.long()); len(rest) > 0 && rest[0].ID != id; {
				rest = rest[1:]
			}
			if d.require(len(rest) > 0); d.err == nil {
				read(&rest[0])
			}
		})
	}
	return columns
}

// Manifest describes one manifest file in a manifest list.
type Manifest struct {
	// Path is the full URL of the file.
	Path  string
	Bytes int64
	// SnapshotID and SequenceNumber are those of the snapshot that has written the manifest.
	SnapshotID, SequenceNumber int64
	// MinSequenceNumber is the lowest sequence number among the manifest's data files that are not deleted.
	MinSequenceNumber int64
	// Files and Rows count the manifest's files and their rows. The index is the entries' Status, such as Added.
	Files, Rows [3]int64
}

// Summarize returns the item of a manifest list for a new manifest with the given entries. by is the snapshot that has written it.
func Summarize(path string, bytes int64, by *Snapshot, entries []Entry) Manifest {
	m := Manifest{Path: path, Bytes: bytes, SnapshotID: by.ID, SequenceNumber: by.SequenceNumber, MinSequenceNumber: by.SequenceNumber}
	for _, e := range entries {
		m.Files[e.Status]++
		m.Rows[e.Status] += e.File.Rows
		if e.Status != Deleted {
			m.MinSequenceNumber = min(m.MinSequenceNumber, e.SequenceNumber)
		}
	}
	return m
}

const listSchema = `{"type":"record","name":"manifest_file","fields":[{"name":"manifest_path","type":"string","field-id":500},` +
	`{"name":"manifest_length","type":"long","field-id":501},{"name":"partition_spec_id","type":"int","field-id":502},` +
	`{"name":"content","type":"int","field-id":517},{"name":"sequence_number","type":"long","field-id":515},` +
	`{"name":"min_sequence_number","type":"long","field-id":516},{"name":"added_snapshot_id","type":"long","field-id":503},` +
	`{"name":"added_files_count","type":"int","field-id":504},{"name":"existing_files_count","type":"int","field-id":505},` +
	`{"name":"deleted_files_count","type":"int","field-id":506},{"name":"added_rows_count","type":"long","field-id":512},` +
	`{"name":"existing_rows_count","type":"long","field-id":513},{"name":"deleted_rows_count","type":"long","field-id":514},` +
	`{"name":"partitions","default":null,"field-id":507,"type":["null",{"type":"array","element-id":508,"items":{"type":"record","name":"r508","fields":[` +
	`{"name":"contains_null","type":"boolean","field-id":509},{"name":"contains_nan","type":["null","boolean"],"default":null,"field-id":518},` +
	`{"name":"lower_bound","type":["null","bytes"],"default":null,"field-id":510},` +
	`{"name":"upper_bound","type":["null","bytes"],"default":null,"field-id":511}]}}]}]}`

// numbers returns pointers to the fields of listSchema from manifest_length to deleted_rows_count.
func (m *Manifest) numbers() []*int64 {
	var specID, content int64
	return []*int64{
		&m.Bytes, &specID, &content, &m.SequenceNumber, &m.MinSequenceNumber, &m.SnapshotID,
		&m.Files[Added], &m.Files[Existing], &m.Files[Deleted], &m.Rows[Added], &m.Rows[Existing], &m.Rows[Deleted],
	}
}

// EncodeList returns the manifest list of a snapshot. It adds notes to the file's Avro header, where query engines ignore them.
func EncodeList(of *Snapshot, manifests []Manifest, notes map[string]string) []byte {
	var e encoder
	for _, m := range manifests {
		e.string(m.Path)
		for _, n := range m.numbers() {
			e.long(*n)
		}
		e.long(notNull)
		e.array(0, nil)
	}
	header := map[string]string{
		"snapshot-id": strconv.FormatInt(of.ID, 10), "sequence-number": strconv.FormatInt(of.SequenceNumber, 10), "parent-snapshot-id": "null",
	}
	if of.ParentID != 0 {
		header["parent-snapshot-id"] = strconv.FormatInt(of.ParentID, 10)
	}
	maps.Copy(header, notes)
	return encodeContainer(listSchema, header, len(manifests), e)
}

// DecodeList reads the result of EncodeList. header is the file's Avro header, which includes the notes passed to EncodeList.
func DecodeList(file []byte) (manifests []Manifest, header map[string][]byte, err error) {
	header, err = decodeContainer(file, listSchema, func(d *decoder) {
		m := Manifest{Path: string(d.bytes())}
		for _, n := range m.numbers() {
			*n = d.long()
		}
		d.require(d.long() == notNull)
		// The list of partition summaries must be empty, because our tables are not partitioned.
		d.array(func() { d.require(false) })
		manifests = append(manifests, m)
	})
	return manifests, header, err
}
