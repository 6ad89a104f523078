package columns

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"iter"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/schema/typed"
)

// Column holds the entries of one Parquet column (a [Leaf]). An entry is a value, a null, or an empty list or map, and has
// Parquet's two levels. The repetition level is the depth of the list in which the entry begins a new element, or 0 if it
// begins a new row. The definition level counts the optional and repeated fields on the column's path that are present.
type Column struct {
	Levels  []Run // A column that is always null, as most are in a wide table, so takes almost no memory.
	Entries int   // The sum of the counts of Levels.
	// Data holds the values that are not null, in Parquet's PLAIN encoding. There are two exceptions: a Boolean takes a whole byte,
	// and a Decimal always takes 16 bytes, big-endian.
	Data []byte
}

// Run stands for Count consecutive entries of a [Column] that have the same Parquet repetition level and definition level.
type Run struct {
	Repetition, Definition uint8
	Count                  uint16
}

const runBytes = 4

// AddLevels appends count entries with the given Parquet levels. The caller appends the values of these entries to Data.
func (c *Column) AddLevels(repetition, definition uint8, count int) {
	c.Entries += count
	if n := len(c.Levels); n > 0 {
		if last := &c.Levels[n-1]; last.Repetition == repetition && last.Definition == definition && int(last.Count)+count <= math.MaxUint16 {
			last.Count += uint16(count)
			return
		}
	}
	for ; count > 0; count -= math.MaxUint16 {
		c.Levels = append(c.Levels, Run{repetition, definition, uint16(min(count, math.MaxUint16))})
	}
}

// room returns Data with capacity for n more bytes. It grows Data by at least half, because append grows a large slice in
// smaller steps, which would copy the column about five times over.
func (c *Column) room(n int) []byte {
	if cap(c.Data)-len(c.Data) >= n {
		return c.Data
	}
	return slices.Grow(c.Data, max(n, len(c.Data)/2))
}

func (c *Column) addBytes(b []byte) {
	c.Data = append(binary.LittleEndian.AppendUint32(c.room(4+len(b)), uint32(len(b))), b...)
}

// Width returns how many bytes a value of the kind takes in [Column.Data], or 0 if the size varies and each value has a length prefix.
func Width(kind typed.Kind) int {
	switch kind {
	case typed.String, typed.Binary:
		return 0
	case typed.Boolean:
		return 1
	case typed.Int, typed.Date, typed.Float:
		return 4
	case typed.Decimal:
		return 16
	}
	return 8
}

// cutValue splits the first value off data. If width is 0, the value has a 4-byte length prefix, which is dropped. ok is false if data is too short.
func cutValue(data []byte, width int) (value, rest []byte, ok bool) {
	n := uint64(width)
	if width == 0 {
		if len(data) < 4 {
			return nil, nil, false
		}
		n, data = uint64(binary.LittleEndian.Uint32(data)), data[4:]
	}
	if n > uint64(len(data)) {
		return nil, nil, false
	}
	return data[:n], data[n:], true
}

// Values returns the bytes of each value that is not null.
func (c *Column) Values(kind typed.Kind) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		width := Width(kind)
		for value, rest, ok := cutValue(c.Data, width); ok && yield(value); {
			value, rest, ok = cutValue(rest, width)
		}
	}
}

// Batch holds rows column by column. It becomes one row group of a Parquet file. It is not safe for concurrent use.
type Batch struct {
	schema  *Schema
	columns []Column // One for each leaf.
	rows    int
}

// NewBatch returns a batch without rows.
func NewBatch(s *Schema) *Batch { return &Batch{schema: s, columns: make([]Column, len(s.leaves))} }

// BatchOf returns a batch that takes ownership of columns read from a file, one for each of s.Leaves. It fails unless each
// column has the given number of rows, and exactly as many values as its definition levels announce.
func BatchOf(s *Schema, rows int, columns []Column) (*Batch, error) {
	for i, leaf := range s.leaves {
		c, rowCount, defined, values, bytes := &columns[i], 0, 0, 0, 0
		for k, run := range c.Levels {
			if run.Repetition > leaf.MaxRepetition || run.Definition > leaf.MaxDefinition || k == 0 && run.Repetition > 0 {
				return nil, fmt.Errorf("the column %q has invalid levels", leaf.Path)
			}
			if run.Repetition == 0 {
				rowCount += int(run.Count)
			}
			if run.Definition == leaf.MaxDefinition {
				defined += int(run.Count)
			}
		}
		for v := range c.Values(leaf.Kind) {
			values, bytes = values+1, bytes+len(v)
		}
		if Width(leaf.Kind) == 0 {
			bytes += 4 * values
		}
		isRequired := leaf.ID == PartitionID || leaf.ID == OffsetID
		if rowCount != rows || values != defined || bytes != len(c.Data) || isRequired && values != rows {
			return nil, fmt.Errorf("the column %q has %d rows of %d, and %d values of %d", leaf.Path, rowCount, rows, values, defined)
		}
	}
	return &Batch{s, columns, rows}, nil
}

// Schema returns the schema of the rows.
func (b *Batch) Schema() *Schema { return b.schema }

// Columns returns a column for each leaf of the schema. The caller must not change them.
func (b *Batch) Columns() []Column { return b.columns }

// Len returns the number of rows.
func (b *Batch) Len() int { return b.rows }

// Errors returns the number of rows whose record could not be decoded.
func (b *Batch) Errors() (n int) {
	for range b.kafka()[errorLeaf].Values(typed.String) {
		n++
	}
	return n
}

// Size returns the bytes of memory that the batch has allocated. Each entry of a column, even a null, counts as at least one bit, so a limit on
// Size also limits the number of entries. A Kafka record of n bytes raises [Batch.Used] by at most 32 MiB + 2n, plus 12 bytes for each header.
func (b *Batch) Size() (bytes int) {
	for i := range b.columns {
		c := &b.columns[i]
		bytes += cap(c.Data) + runBytes*cap(c.Levels) + c.Entries/8
	}
	return bytes
}

// Used is like [Batch.Size], but leaves out the spare capacity of the buffers.
func (b *Batch) Used() (bytes int) {
	for i := range b.columns {
		c := &b.columns[i]
		bytes += len(c.Data) + runBytes*len(c.Levels) + c.Entries/8
	}
	return bytes
}

// Clear removes the rows, but keeps the buffers for the next rows. A caller that writes many large row groups saves much time
// that way, because the buffers need not grow again.
func (b *Batch) Clear() {
	for i, c := range b.columns {
		b.columns[i] = Column{Levels: c.Levels[:0], Data: c.Data[:0]}
	}
	b.rows = 0
}

// Reset removes the rows, and gives up their memory.
func (b *Batch) Reset() {
	clear(b.columns)
	b.rows = 0
}

func (b *Batch) kafka() []Column { return b.columns[len(b.columns)-kafkaLeaves:] }

func (b *Batch) addEmpty(f *Field, repetition, definition uint8) {
	for i := f.first; i < f.end; i++ {
		b.columns[i].AddLevels(repetition, definition, 1)
	}
}

// Join adds a copy of the rows of another batch, which must have the same schema.
func (b *Batch) Join(other *Batch) {
	if other.schema != b.schema {
		panic(fmt.Sprintf("BUG: rows of the schema %d join a batch of the schema %d", other.schema.ID, b.schema.ID))
	}
	for i, from := range other.columns {
		c := &b.columns[i]
		for _, run := range from.Levels {
			c.AddLevels(run.Repetition, run.Definition, int(run.Count))
		}
		c.Data = append(c.room(len(from.Data)), from.Data...)
	}
	b.rows += other.rows
}

// Row summarizes one row of a table, so that a caller can check it against the Kafka record that it came from.
type Row struct {
	Partition int32
	Offset    int64
	Error     string // Why the record could not be decoded, or empty.
	Digest    uint64 // Of all columns. Two rows can be compared only if their batches have the same schema.
}

// Rows returns the rows in their order.
func (b *Batch) Rows() iter.Seq[Row] {
	return func(yield func(Row) bool) {
		rows := make([]Row, b.rows)
		for i, leaf := range b.schema.leaves {
			at, data, width := -1, b.columns[i].Data, Width(leaf.Kind)
			for _, run := range b.columns[i].Levels {
				for range run.Count {
					if run.Repetition == 0 {
						at++
					}
					var value []byte
					if run.Definition == leaf.MaxDefinition {
						value, data, _ = cutValue(data, width)
						rows[at].note(leaf.ID, value)
					}
					const prime = 1099511628211 // Of the hash FNV.
					entry := uint64(crc32.ChecksumIEEE(value))<<32 | uint64(uint16(len(value)))<<16 | uint64(run.Repetition)<<8 | uint64(run.Definition)
					digest := (rows[at].Digest ^ entry) * prime
					rows[at].Digest = digest ^ digest>>29 + 1
				}
			}
		}
		slices.Values(rows)(yield)
	}
}

func (r *Row) note(id int32, value []byte) {
	switch id {
	case PartitionID:
		r.Partition = int32(binary.LittleEndian.Uint32(value))
	case OffsetID:
		r.Offset = int64(binary.LittleEndian.Uint64(value))
	case ErrorID:
		r.Error = string(value)
	}
}
