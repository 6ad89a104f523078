// Package datafile writes the rows of a table as Parquet files, reads its own files again, and merges them.
//
// A [columns.Batch] becomes one row group, and each of its columns one page: RLE-encoded levels and PLAIN-encoded values, compressed with zstd.
// So a [Writer] buffers no rows, and the caller alone decides how much memory rows take. Only the Thrift structures and their encoding come from
// parquet-go; docs/internals/adr/0035-rows.md says why its writer and reader are not used. The tests read all files with parquet-go's reader.
//
// Start reading at [Writer.Write]. page.go encodes and decodes pages. bounds.go computes the min and max by which query engines skip files.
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
	// schemaKey is the key of the table's schema in the Parquet footer's metadata. Iceberg's own writer uses the same key.
	schemaKey = "iceberg.schema"
	// maxGroups limits the row groups of a file, because Parquet numbers them with an int16.
	maxGroups = math.MaxInt16
	// fullFooterBytes is the footer size at which the caller should begin a new file. Encoding a footer takes several times its size in memory.
	fullFooterBytes = 4 << 20
	// chunkFooterBytes is an upper bound of the footer bytes for one column chunk, without its path and its min and max values.
	chunkFooterBytes = 80
)

var errFullFooter = fmt.Errorf("the footer has no space for its row groups: %w", columns.ErrTooLarge)

// Info describes a written file, with the statistics that its entry in an Iceberg manifest needs.
type Info struct {
	Rows, ErrorRows, Bytes int64
	SplitOffsets           []int64  // Where the row groups begin.
	Columns                []Column // The leaves that lie in no list and no map.
}

// Column has the statistics of one Parquet column of a file.
type Column struct {
	ID                         int32
	Bytes, Values, Nulls, NaNs int64 // Values includes the nulls.
	IsFloat                    bool  // Only then does NaNs have a meaning.
	// Lower and Upper bound all values of the column, in Iceberg's single-value serialization. Nil means that there is no bound.
	Lower, Upper []byte
}

// Writer writes one Parquet file. It keeps about 100 bytes for each column of each row group. It is not safe for concurrent use.
type Writer struct {
	out    io.Writer
	schema *columns.Schema
	err    error

	info   Info
	groups []group
	totals []total // For each leaf.
	// footerBytes is an upper bound of the footer bytes for the row groups so far. The footer repeats all column paths for each row group.
	footerBytes int
}

type group struct {
	rows   int64
	chunks []chunk
}

// chunk has what the footer says about a column chunk, which is one column of one row group.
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

// Size returns the bytes that were written.
func (w *Writer) Size() int64 { return w.info.Bytes }

// Groups returns the number of row groups. A file can have 32,767.
func (w *Writer) Groups() int { return len(w.groups) }

// HasFullFooter reports whether the Parquet footer has grown so large that the caller should begin a new file. A limit on
// [Writer.Size] is not enough, because rows that compress to nearly nothing never reach it, while each row group adds to the footer.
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

// Write writes the rows as one row group, and does not change the batch. The batch must have the file's schema. After an error
// the file is unusable, and later calls of Write and Close return that error.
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
	return w.err
}

// writeChunk writes the column c of a row group. It stores the column's statistics in ch, and adds them to t, the column's
// totals for the file. page is a buffer, which writeChunk returns for the next call.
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
