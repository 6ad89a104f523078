// Package datafile writes the rows of a table as Parquet files, reads its own files again, and merges them.
//
// A [columns.Batch] is one row group, and each of its columns is one page: levels in the encoding RLE, values in the
// encoding PLAIN, and zstd over both. So a [Writer] holds no rows, and the caller alone decides how much memory rows
// take. The structures of the format and their encoding come from parquet-go. Its writer and reader are not used; see
// docs/internals/adr/0035-rows.md. The tests read all files with that reader.
//
// Start reading at [Writer.Write]. page.go has a page in both directions, and bounds.go what lets readers skip a file.
package datafile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/moldau-broker/moldau/internal/rows/columns"
)

const (
	magic = "PAR1"
	// schemaKey names the table's schema in the footer, as in the files of Iceberg's own writer.
	schemaKey = "iceberg.schema"
	// maxGroups is the most row groups that Parquet can number.
	maxGroups = math.MaxInt16
	// fullFooterBytes is where a file should end. Its footer takes several times as much memory while it is encoded.
	fullFooterBytes = 4 << 20
	// chunkFooterBytes is more than the numbers of a chunk take in the footer.
	chunkFooterBytes = 80
)

var errFullFooter = fmt.Errorf("the footer has no space for its row groups: %w", columns.ErrTooLarge)

// Info describes a file for a manifest.
type Info struct {
	Rows, ErrorRows, PartialRows, Bytes int64
	SplitOffsets                        []int64  // Where the row groups begin.
	Columns                             []Column // The leaves that lie in no list and no map.
}

// Column describes a leaf of a file.
type Column struct {
	ID                         int32
	Bytes, Values, Nulls, NaNs int64 // Values includes the nulls.
	IsFloat                    bool  // Only then does NaNs have a meaning.
	// Lower and Upper bound all values, in Iceberg's form for single values. Nil means that there is no bound.
	Lower, Upper []byte
}

// Writer writes one file. It holds some 100 bytes for each column of each row group. The owner only may use it.
type Writer struct {
	out    io.Writer
	schema *columns.Schema
	err    error

	info   Info
	groups []group
	totals []total // For each leaf.
	// footerBytes is at least what the groups take in the footer. Each repeats the paths of all columns.
	footerBytes int
}

type group struct {
	rows   int64
	chunks []chunk
}

// chunk is a column of a row group.
type chunk struct {
	offset, bytes, plainBytes, entries, nulls int64
	lower, upper                              []byte
}

type total struct {
	bytes, nulls int64
	bounds
}

// NewWriter returns a writer of a file with the schema.
func NewWriter(out io.Writer, s *columns.Schema) *Writer {
	return &Writer{out: out, schema: s, totals: make([]total, len(s.Leaves()))}
}

// Schema returns the schema of the file.
func (w *Writer) Schema() *columns.Schema { return w.schema }

// Size returns the bytes that were written.
func (w *Writer) Size() int64 { return w.info.Bytes }

// Groups returns the number of row groups. A file can have 32,767.
func (w *Writer) Groups() int { return len(w.groups) }

// HasFullFooter reports whether the next rows should go into another file. Rows that shrink to nearly nothing never fill one.
func (w *Writer) HasFullFooter() bool { return w.footerBytes >= fullFooterBytes }

func (w *Writer) write(b []byte) {
	if w.info.Bytes == 0 {
		b = append([]byte(magic), b...)
	}
	if w.err == nil {
		_, w.err = w.out.Write(b)
		w.info.Bytes += int64(len(b))
	}
}

// Write writes the rows as one row group, and leaves the batch as it is. The batch must have the file's schema. After
// an error the file is void, and all calls return that error.
func (w *Writer) Write(b *columns.Batch) error {
	switch s := b.Schema(); {
	case w.err != nil || b.Len() == 0:
		return w.err
	case s.ID != w.schema.ID || s.LastColumnID() != w.schema.LastColumnID() || len(s.Leaves()) != len(w.totals):
		w.err = fmt.Errorf("rows of the schema %d cannot go into a file of the schema %d", s.ID, w.schema.ID)
	case len(w.groups) == maxGroups:
		w.err = errors.New("the file has too many row groups")
	}
	g := group{rows: int64(b.Len()), chunks: make([]chunk, len(w.totals))}
	var page []byte
	for i, leaf := range w.schema.Leaves() {
		if w.err != nil {
			return w.err
		}
		page = w.writeChunk(page[:0], leaf, &b.Columns()[i], &g.chunks[i], &w.totals[i])
	}
	w.groups = append(w.groups, g)
	w.info.SplitOffsets = append(w.info.SplitOffsets, g.chunks[0].offset)
	w.info.Rows += g.rows
	w.info.ErrorRows += int64(b.Errors())
	w.info.PartialRows += int64(b.Partials())
	return w.err
}

// writeChunk writes a column and describes it in ch and t. It returns the buffer page for the next call.
func (w *Writer) writeChunk(page []byte, leaf columns.Leaf, c *columns.Column, ch *chunk, t *total) []byte {
	page, plainBytes, err := appendPage(page, leaf, c)
	if err == nil && max(c.Entries, plainBytes, len(page)) > math.MaxInt32 {
		err = fmt.Errorf("the column %q is too large for a row group", leaf.Path)
	}
	var header []byte
	if err == nil {
		header, err = thrift.Marshal(new(thrift.CompactProtocol), &pageHeader{
			PlainBytes: int32(plainBytes), Bytes: int32(len(page)), CRC: int32(crc32.ChecksumIEEE(page)),
			Data: dataHeader{Entries: int32(c.Entries), Values: format.Plain, Definitions: format.RLE, Repetitions: format.RLE},
		})
	}
	if w.err = err; err != nil {
		return page
	}
	*ch = chunk{
		offset: max(w.info.Bytes, int64(len(magic))), bytes: int64(len(header) + len(page)), plainBytes: int64(len(header) + plainBytes),
		entries: int64(c.Entries),
	}
	w.write(header)
	w.write(page)
	for _, run := range c.Levels {
		if run.Definition < leaf.MaxDefinition {
			ch.nulls += int64(run.Count)
		}
	}
	if leaf.MaxRepetition == 0 {
		b := findBounds(leaf.Kind, c)
		ch.lower, ch.upper = b.forParquet(leaf.Field)
		t.include(leaf.Kind, b)
	}
	t.bytes, t.nulls = t.bytes+ch.bytes, t.nulls+ch.nulls
	w.footerBytes += chunkFooterBytes + len(ch.lower) + len(ch.upper)
	for _, name := range leaf.Path {
		w.footerBytes += 2 + len(name)
	}
	return page
}

// Close writes the footer. It does not close the output.
func (w *Writer) Close() (Info, error) {
	footer, err := w.encodeFooter()
	if err != nil {
		return Info{}, err
	}
	if len(footer) > maxFooterBytes { // Read would refuse it.
		return Info{}, errFullFooter
	}
	if w.write(append(binary.LittleEndian.AppendUint32(footer, uint32(len(footer))), magic...)); w.err != nil {
		return Info{}, w.err
	}
	for i, leaf := range w.schema.Leaves() {
		if t := w.totals[i]; leaf.MaxRepetition == 0 {
			c := Column{ID: leaf.ID, Bytes: t.bytes, Values: w.info.Rows, Nulls: t.nulls, NaNs: t.nans, IsFloat: isFloat(leaf.Kind)}
			c.Lower, c.Upper = t.forIceberg(leaf.Kind)
			w.info.Columns = append(w.info.Columns, c)
		}
	}
	w.err = errors.New("the file is closed")
	return w.info, nil
}
