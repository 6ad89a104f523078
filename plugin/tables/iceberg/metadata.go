// Package iceberg writes the files that make Parquet files an Apache Iceberg table of format 2: metadata.json
// (metadata.go), manifest lists and manifests (manifest.go). The source is https://iceberg.apache.org/spec.
//
// It supports only tables without partitions, sort orders and delete files. It decodes only files that it has written, and
// returns an error for others. docs/internals/adr/0036-tables.md says why the project does not use apache/iceberg-go.
package iceberg

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// Metadata is the content of a metadata.json.
type Metadata struct {
	UUID string `json:"table-uuid"`
	// Location is the URL of the table's folder, without a slash at its end.
	Location           string `json:"location"`
	LastSequenceNumber int64  `json:"last-sequence-number"`
	LastUpdatedMillis  int64  `json:"last-updated-ms"`
	LastColumnID       int32  `json:"last-column-id"`
	// Schemas has the schemas that the snapshots use. The last one is the table's current schema.
	Schemas    []Schema          `json:"schemas"`
	Properties map[string]string `json:"properties"`
	// Snapshots is ordered from old to new. The last one is the table's current snapshot.
	Snapshots []Snapshot `json:"snapshots"`
}

// Schema is an entry of "schemas" in a metadata.json. This package reads only its id, and keeps the rest as raw JSON.
type Schema struct {
	ID   int32
	JSON []byte
}

// MarshalJSON implements json.Marshaler.
func (s Schema) MarshalJSON() ([]byte, error) { return s.JSON, nil }

// UnmarshalJSON implements json.Unmarshaler.
func (s *Schema) UnmarshalJSON(text []byte) error {
	var id struct {
		ID int32 `json:"schema-id"`
	}
	err := json.Unmarshal(text, &id)
	s.ID, s.JSON = id.ID, slices.Clone(text)
	return err
}

// Snapshot is the set of a table's files at one moment.
type Snapshot struct {
	ID              int64 `json:"snapshot-id"`
	ParentID        int64 `json:"parent-snapshot-id,omitzero"`
	SequenceNumber  int64 `json:"sequence-number"`
	TimestampMillis int64 `json:"timestamp-ms"`
	// ManifestList is the full URL of the file.
	ManifestList string            `json:"manifest-list"`
	Summary      map[string]string `json:"summary"`
	SchemaID     int32             `json:"schema-id"`
}

// Schema returns the current schema.
func (m *Metadata) Schema() Schema { return m.Schemas[len(m.Schemas)-1] }

// Current returns the current snapshot, or nil if the table has never had a file.
func (m *Metadata) Current() *Snapshot {
	if len(m.Snapshots) == 0 {
		return nil
	}
	return &m.Snapshots[len(m.Snapshots)-1]
}

// Encode returns the metadata.json. Each Schema must have valid JSON.
func (m *Metadata) Encode() []byte {
	type logEntry struct {
		SnapshotID      int64 `json:"snapshot-id"`
		TimestampMillis int64 `json:"timestamp-ms"`
	}
	whole := struct {
		FormatVersion int `json:"format-version"`
		Metadata
		CurrentSchemaID   int32           `json:"current-schema-id"`
		CurrentSnapshotID int64           `json:"current-snapshot-id"`
		Refs              map[string]any  `json:"refs"`
		SnapshotLog       []logEntry      `json:"snapshot-log"`
		MetadataLog       [0]int          `json:"metadata-log"`
		Specs             json.RawMessage `json:"partition-specs"`
		DefaultSpecID     int             `json:"default-spec-id"`
		LastPartitionID   int             `json:"last-partition-id"`
		SortOrders        json.RawMessage `json:"sort-orders"`
		DefaultOrderID    int             `json:"default-sort-order-id"`
	}{
		FormatVersion: 2, Metadata: *m, CurrentSchemaID: m.Schema().ID, CurrentSnapshotID: -1, Refs: map[string]any{}, SnapshotLog: []logEntry{},
		Specs: json.RawMessage(`[{"spec-id":0,"fields":[]}]`), SortOrders: json.RawMessage(`[{"order-id":0,"fields":[]}]`),
		// Iceberg numbers partition fields from 1000 on, so 999 means that there is none.
		LastPartitionID: 999,
	}
	if s := m.Current(); s != nil {
		whole.CurrentSnapshotID, whole.Refs["main"] = s.ID, map[string]any{"snapshot-id": s.ID, "type": "branch"}
	} else {
		// Encode an empty list, because query engines reject a JSON null here.
		whole.Snapshots = []Snapshot{}
	}
	for i, s := range m.Snapshots {
		// Query engines look up the snapshot for a given time in the snapshot log; DuckDB does so in each transaction. If the
		// snapshot of that time has expired, they must get the next one that is kept, because the previous one lacks rows. So
		// backdate a snapshot whose parent has expired. For example, of snapshots at the times 10, 20 and 30, the second has
		// expired. The third is then logged at time 11.
		since := s.TimestampMillis
		if i == 0 && s.ParentID != 0 {
			// Date the oldest kept snapshot to the beginning of time. A query for an earlier time would otherwise see an empty table.
			since = 1
		} else if i > 0 && s.ParentID != m.Snapshots[i-1].ID {
			since = min(since, m.Snapshots[i-1].TimestampMillis+1)
		}
		whole.SnapshotLog = append(whole.SnapshotLog, logEntry{s.ID, since})
	}
	text, err := json.Marshal(whole)
	if err != nil {
		panic(fmt.Sprintf("BUG: the metadata of %s cannot be encoded: %v", m.Location, err))
	}
	return text
}

// DecodeMetadata reads the result of Metadata.Encode.
func DecodeMetadata(text []byte) (*Metadata, error) {
	m := new(Metadata)
	if err := json.Unmarshal(text, m); err != nil {
		return nil, err
	}
	if len(m.Schemas) == 0 {
		return nil, errors.New("the metadata has no schema")
	}
	return m, nil
}
