package datafile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"slices"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/protocol/codec"
)

// These limits cap the memory that [Read] allocates for one file, because files come from a bucket that others may have changed.
const (
	maxFooterBytes = 64 << 20
	maxGroupBytes  = 512 << 20 // Room for one record of 100 MiB, as its values and as its bytes.
)

// ErrCorrupt means that a file has bytes that [Writer] cannot have written, so a retry will not help. Test for it with errors.Is.
var ErrCorrupt = errors.New("the file is corrupt, or another program has written it")

func corruptionError(err error) error { return fmt.Errorf("%w: %w", ErrCorrupt, err) }

// File is a file that a [Writer] has written.
type File struct {
	io.ReaderAt

	Size int64
}

func (f File) read(offset, length int64) ([]byte, error) {
	if offset < 0 || length < 0 || offset > f.Size || length > f.Size-offset {
		return nil, corruptionError(fmt.Errorf("it has %d bytes, and refers to %d bytes at %d", f.Size, length, offset))
	}
	b := make([]byte, length)
	if n, err := f.ReadAt(b, offset); n < len(b) {
		return nil, err
	}
	return b, nil
}

type footer struct {
	Rows   int64                         `thrift:"3,required"`
	Groups thrift.Slice[groupEntry]      `thrift:"4,required"`
	Keys   thrift.Slice[format.KeyValue] `thrift:"5,required"`
}

type groupEntry struct {
	Rows   int64 `thrift:"3,required"`
	Offset int64 `thrift:"5,required"`
	Bytes  int64 `thrift:"6,required"`
}

func (f File) readFooter() (meta footer, s *columns.Schema, _ error) {
	tail, err := f.read(f.Size-8, 8)
	if err != nil {
		return meta, nil, err
	}
	length := int64(binary.LittleEndian.Uint32(tail))
	if string(tail[4:]) != magic || length > maxFooterBytes {
		return meta, nil, corruptionError(errors.New("it does not end as a Parquet file does"))
	}
	b, err := f.read(f.Size-8-length, length)
	if err != nil {
		return meta, nil, err
	}
	if _, err := decodeThrift(b, &meta); err != nil {
		return meta, nil, corruptionError(err)
	}
	rows, end := int64(0), int64(len(magic))
	for _, g := range meta.Groups {
		if g.Offset != end || g.Bytes <= 0 || g.Bytes > maxGroupBytes || g.Rows <= 0 || g.Rows > maxGroupBytes {
			return meta, nil, corruptionError(errors.New("its list of row groups is invalid"))
		}
		rows, end = rows+g.Rows, end+g.Bytes
	}
	i := slices.IndexFunc(meta.Keys, func(kv format.KeyValue) bool { return kv.Key == schemaKey })
	if i < 0 || rows != meta.Rows || end != f.Size-8-length {
		return meta, nil, corruptionError(errors.New("its footer lacks the schema or a row group"))
	}
	s = new(columns.Schema)
	if err := s.UnmarshalJSON([]byte(meta.Keys[i].Value)); err != nil {
		return meta, nil, corruptionError(err)
	}
	return meta, s, nil
}

// decodeThrift decodes the Thrift struct at the start of b, and returns the number of bytes that it took.
func decodeThrift(b []byte, into any) (int, error) {
	var protocol thrift.CompactProtocol
	if err := checkThrift(protocol.NewReaderFromBytes(b), thrift.STRUCT, 0); err != nil {
		return 0, err
	}
	r := protocol.NewReaderFromBytes(b)
	err := thrift.NewDecoder(r).Decode(into)
	return r.BytesRead(), err
}

// checkThrift walks over a Thrift value, and fails if a list is too long or the nesting too deep. parquet-go's decoder checks
// neither, so a few corrupt bytes could make it exhaust the memory or the stack, which ends the process.
func checkThrift(r thrift.Reader, typ thrift.Type, depth int) (err error) {
	const maxDepth, maxElements = 10, 1 << 17 // The longest list is a schema with the most columns at the greatest depth.
	switch {
	case depth > maxDepth:
		return errors.New("a structure is nested too deeply")
	case typ == thrift.TRUE, typ == thrift.FALSE: // The type of a field is its value.
	case typ == thrift.I16, typ == thrift.I32, typ == thrift.I64:
		_, err = r.ReadInt64()
	case typ == thrift.BINARY:
		_, err = r.ReadBytes()
	case typ == thrift.LIST:
		var list thrift.List
		if list, err = r.ReadList(); err == nil && (list.Size < 0 || list.Size > maxElements || list.Type < thrift.I16) {
			return errors.New("a list is too long, or has an unknown type")
		}
		for i := int32(0); i < list.Size && err == nil; i++ {
			err = checkThrift(r, list.Type, depth+1)
		}
	case typ == thrift.STRUCT:
		for err == nil {
			var field thrift.Field
			if field, err = r.ReadField(); err != nil || field.Type == thrift.STOP {
				break
			}
			err = checkThrift(r, field.Type, depth+1)
		}
	default:
		return errors.New("a value has an unknown type")
	}
	return err
}

// budget is the number of bytes that the decoding of one row group may still allocate.
type budget int

func (b *budget) spend(bytes int) error {
	if *b -= budget(bytes); bytes < 0 || *b < 0 {
		return fmt.Errorf("the row group has more than %d bytes", maxGroupBytes)
	}
	return nil
}

func parseGroup(b []byte, s *columns.Schema, rows int) (*columns.Batch, error) {
	memory, parsed := budget(maxGroupBytes), make([]columns.Column, len(s.Leaves()))
	for i, leaf := range s.Leaves() {
		var err error
		if parsed[i], b, err = cutChunk(b, leaf, &memory); err != nil {
			return nil, fmt.Errorf("the column %q: %w", leaf.Path, err)
		}
	}
	if len(b) > 0 {
		return nil, errors.New("a row group has more pages than columns")
	}
	return columns.BatchOf(s, rows, parsed)
}

func cutChunk(b []byte, leaf columns.Leaf, memory *budget) (c columns.Column, rest []byte, _ error) {
	var h pageHeader
	n, err := decodeThrift(b, &h)
	if err != nil {
		return c, nil, err
	}
	if b = b[n:]; h.Type != format.DataPage || h.Data.Values != format.Plain || h.Data.Entries < 0 || h.Bytes < 0 || int(h.Bytes) > len(b) {
		return c, nil, errors.New("the header of its page is invalid")
	}
	if crc32.ChecksumIEEE(b[:h.Bytes]) != uint32(h.CRC) {
		return c, nil, errors.New("its checksum is wrong")
	}
	if err := errors.Join(memory.spend(int(h.PlainBytes)), memory.spend(int(h.Data.Entries)/8)); err != nil {
		return c, nil, err
	}
	zr, err := codec.NewReader(codec.Zstd, b[:h.Bytes])
	if err != nil {
		return c, nil, err
	}
	defer zr.Close()
	page := make([]byte, h.PlainBytes)
	if _, err := io.ReadFull(zr, page); err != nil {
		return c, nil, err
	}
	c, err = parsePage(page, leaf, int(h.Data.Entries), memory)
	return c, b[h.Bytes:], err
}

// Read yields the row groups of a file in order, converted to s, which must be the file's schema or a later schema of the same table. A group
// that needs much more memory in s comes as several batches. Errors are as in columns.Batch.Widened.
// Read calls ReadAt twice for the footer and once per group.
func Read(f File, s *columns.Schema) iter.Seq2[*columns.Batch, error] {
	return func(yield func(*columns.Batch, error) bool) {
		meta, own, err := f.readFooter()
		if err != nil {
			yield(nil, err)
			return
		}
		for _, g := range meta.Groups {
			b, err := f.readGroup(g, own)
			if err != nil {
				yield(nil, err)
				return
			}
			for part, err := range b.Widened(s) {
				if !yield(part, err) || part == nil {
					return
				}
			}
		}
	}
}

func (f File) readGroup(g groupEntry, own *columns.Schema) (*columns.Batch, error) {
	bytes, err := f.read(g.Offset, g.Bytes)
	if err != nil {
		return nil, err
	}
	b, err := parseGroup(bytes, own, int(g.Rows))
	if err != nil {
		return nil, corruptionError(err)
	}
	return b, nil
}
