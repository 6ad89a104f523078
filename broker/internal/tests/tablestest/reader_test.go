package tablestest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

const place = "s3://lake/kafka"

// reader reads tables without package keeper.
type reader struct{ store objectstore.Store }

func keyOf(url string) string { return strings.TrimPrefix(url, place+"/") }

func (r reader) get(url string) ([]byte, error) {
	data, err := objectstore.GetAll(context.Background(), r.store, keyOf(url))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", url, err)
	}
	return data, nil
}

func (r reader) metadata(url string) (*iceberg.Metadata, error) {
	text, err := r.get(url)
	if err != nil {
		return nil, err
	}
	return iceberg.DecodeMetadata(text)
}

// byPath follows version-hint.text.
func (r reader) byPath(location string) (*iceberg.Metadata, error) {
	hint, err := r.get(location + "/metadata/version-hint.text")
	if err != nil {
		return nil, err
	}
	version, err := strconv.Atoi(string(hint))
	path := func(version int) string { return fmt.Sprintf("%s/metadata/v%d.metadata.json", location, version) }
	for err == nil { // As Iceberg's HadoopTables does.
		if _, missing := r.get(path(version + 1)); missing != nil {
			return r.metadata(path(version))
		}
		version++
	}
	return nil, err
}

// contents is what a snapshot names.
type contents struct {
	manifests []iceberg.Manifest
	entries   [][]iceberg.Entry // By manifest.
	files     []iceberg.DataFile
	ends      map[int32]int64
}

func (r reader) snapshot(s *iceberg.Snapshot) (c contents, _ error) {
	if s == nil {
		return c, nil
	}
	list, err := r.get(s.ManifestList)
	if err != nil {
		return c, err
	}
	manifests, header, err := iceberg.DecodeList(list)
	if err = cmp.Or(err, json.Unmarshal(header[plan.EndsProperty], &c.ends)); err != nil {
		return c, err
	}
	for _, m := range manifests {
		data, err := r.get(m.Path)
		if err != nil {
			return c, err
		}
		entries, err := iceberg.DecodeManifest(data)
		if err != nil {
			return c, err
		}
		c.manifests, c.entries = append(c.manifests, m), append(c.entries, entries)
		for _, e := range entries {
			if e.Status != iceberg.Deleted {
				c.files = append(c.files, e.File)
			}
		}
	}
	return c, nil
}

func schemaOf(m *iceberg.Metadata) (*columns.Schema, error) {
	s := new(columns.Schema)
	return s, s.UnmarshalJSON(m.Schema().JSON)
}

// rows returns the rows of some files, sorted by partition and offset.
func (r reader) rows(s *columns.Schema, files ...iceberg.DataFile) (rows []columns.Row, _ error) {
	for _, f := range files {
		data, err := r.get(f.Path)
		if err != nil {
			return nil, err
		}
		for b, err := range datafile.Read(datafile.File{ReaderAt: bytes.NewReader(data), Size: f.Bytes}, s) {
			if err != nil {
				return nil, err
			}
			rows = slices.AppendSeq(rows, b.Rows())
		}
	}
	slices.SortFunc(rows, compareRows)
	return rows, nil
}

func compareRows(a, b columns.Row) int {
	return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset), cmp.Compare(a.Digest, b.Digest))
}
