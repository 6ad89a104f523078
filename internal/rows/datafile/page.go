package datafile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/bits"

	"github.com/parquet-go/parquet-go/format"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/schema/typed"
	"github.com/moldau-broker/moldau/protocol/codec"
)

// pageHeader has the fields of parquet-go's format.PageHeader that this package uses. format.PageHeader itself always writes
// page statistics, and their zero value would claim that the page has no nulls.
type pageHeader struct {
	Type       format.PageType `thrift:"1,required"`
	PlainBytes int32           `thrift:"2,required"`
	Bytes      int32           `thrift:"3,required"`
	CRC        int32           `thrift:"4,required"`
	Data       dataHeader      `thrift:"5,required"`
}

type dataHeader struct {
	Entries     int32           `thrift:"1,required"`
	Values      format.Encoding `thrift:"2,required"`
	Definitions format.Encoding `thrift:"3,required"`
	Repetitions format.Encoding `thrift:"4,required"`
}

const zstdLevel = 1

// appendPage appends the body of a Parquet data page: the column's levels and values, compressed. plainBytes is their uncompressed size.
func appendPage(dst []byte, leaf columns.Leaf, c *columns.Column) (_ []byte, plainBytes int, _ error) {
	var levels []byte
	if leaf.MaxRepetition > 0 {
		levels = appendLevels(levels, c.Levels, leaf.MaxRepetition, func(r columns.Run) uint8 { return r.Repetition })
	}
	levels = appendLevels(levels, c.Levels, leaf.MaxDefinition, func(r columns.Run) uint8 { return r.Definition })
	values := storeValues(leaf.Field, c.Data)

	out := bytes.NewBuffer(dst)
	zw, err := codec.NewWriter(out, codec.Zstd, zstdLevel)
	if err != nil {
		return dst, 0, err
	}
	if _, err = zw.Write(levels); err == nil {
		_, err = zw.Write(values)
	}
	err = errors.Join(err, zw.Close())
	return out.Bytes(), len(levels) + len(values), err
}

// appendLevels appends the repetition or the definition levels, as levelOf chooses, in Parquet's RLE encoding with a 4-byte
// length prefix. That encoding mixes runs of one repeated level with bit-packed groups of eight levels.
func appendLevels(dst []byte, runs []columns.Run, maxLevel uint8, levelOf func(columns.Run) uint8) []byte {
	const maxPackedGroups = 63 // Then their header is one byte.
	start, width := len(dst), bits.Len8(maxLevel)
	dst = append(dst, 0, 0, 0, 0)
	var group uint64
	inGroup, header := 0, 0 // header is the index of the header of the packed groups at the end of dst, or 0.
	addGroup := func() {
		if header == 0 || dst[header]>>1 == maxPackedGroups {
			header, dst = len(dst), append(dst, 1)
		}
		dst[header] += 2
		dst = binary.LittleEndian.AppendUint64(dst, group)[:len(dst)+width]
		group, inGroup = 0, 0
	}
	for i := 0; i < len(runs); {
		level, count := levelOf(runs[i]), 0
		for ; i < len(runs) && levelOf(runs[i]) == level; i++ {
			count += int(runs[i].Count)
		}
		for ; count > 0 && (inGroup > 0 || count < 16); count-- {
			group |= uint64(level) << (inGroup * width)
			if inGroup++; inGroup == 8 {
				addGroup()
			}
		}
		if count > 0 {
			header, dst = 0, append(binary.AppendUvarint(dst, uint64(count)<<1), level)
		}
	}
	if inGroup > 0 {
		addGroup()
	}
	binary.LittleEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

// storeValues converts [columns.Column.Data] to Parquet's PLAIN encoding. It packs Booleans into bits, and narrows decimals to storedWidth.
func storeValues(f *columns.Field, data []byte) []byte {
	switch f.Kind {
	case typed.Boolean:
		packed := make([]byte, (len(data)+7)/8)
		for i, b := range data {
			packed[i/8] |= b << (i % 8)
		}
		return packed
	case typed.Decimal:
		width := storedWidth(f)
		stored := make([]byte, 0, len(data)/16*width+8)
		for ; len(data) > 0; data = data[16:] {
			if f.Precision > maxLongDigits {
				stored = append(stored, data[16-width:16]...)
			} else {
				stored = binary.LittleEndian.AppendUint64(stored, binary.BigEndian.Uint64(data[8:]))[:len(stored)+width]
			}
		}
		return stored
	}
	return data
}

var errBadPage = errors.New("its levels or values are corrupt")

// parsePage decodes a page that appendPage wrote and the caller has decompressed. entries is the number of values and nulls in
// the page. parsePage subtracts the bytes that it allocates from *memory, and fails if that budget is used up.
func parsePage(page []byte, leaf columns.Leaf, entries int, memory *budget) (c columns.Column, _ error) {
	repetitions, definitions := levelReader{left: entries}, levelReader{}
	ok := true
	if leaf.MaxRepetition > 0 {
		repetitions, page, ok = cutLevels(page, leaf.MaxRepetition)
	}
	if ok {
		definitions, page, ok = cutLevels(page, leaf.MaxDefinition)
	}
	values := 0
	for ok && c.Entries < entries {
		if ok = repetitions.fill() && definitions.fill(); !ok {
			break
		}
		runs, n := len(c.Levels), min(repetitions.left, definitions.left, entries-c.Entries)
		c.AddLevels(repetitions.level, definitions.level, n)
		if err := memory.spend(4 * (len(c.Levels) - runs)); err != nil {
			return c, err
		}
		if repetitions.left, definitions.left = repetitions.left-n, definitions.left-n; definitions.level == leaf.MaxDefinition {
			values += n
		}
	}
	width := storedWidth(leaf.Field)
	switch {
	case !ok, leaf.Kind == typed.Boolean && len(page) != (values+7)/8, leaf.Kind == typed.Decimal && len(page) != values*width:
		return c, errBadPage
	case leaf.Kind != typed.Boolean && leaf.Kind != typed.Decimal:
		c.Data = page
		return c, nil
	}
	if err := memory.spend(values * columns.Width(leaf.Kind)); err != nil {
		return c, err
	}
	c.Data = make([]byte, values*columns.Width(leaf.Kind))
	for i := range values {
		if leaf.Kind == typed.Boolean {
			c.Data[i] = page[i/8] >> (i % 8) & 1
		} else {
			loadDecimal(c.Data[16*i:][:16], page[width*i:][:width], leaf.Precision <= maxLongDigits)
		}
	}
	return c, nil
}

func loadDecimal(dst, stored []byte, isLittleEndian bool) {
	start := len(dst) - len(stored)
	for i, b := range stored {
		if isLittleEndian {
			dst[len(dst)-1-i] = b
		} else {
			dst[start+i] = b
		}
	}
	for i := range start {
		dst[i] = byte(int8(dst[start]) >> 7)
	}
}

// levelReader decodes the Parquet levels that appendLevels wrote, one run at a time. It never allocates, so a corrupt run length costs no memory.
type levelReader struct {
	in    []byte
	width int

	level uint8
	left  int // How often level still comes.

	groups  uint64 // The packed groups that follow in the input.
	group   uint64
	inGroup int
}

func cutLevels(page []byte, maxLevel uint8) (r levelReader, rest []byte, ok bool) {
	if len(page) < 4 || uint64(binary.LittleEndian.Uint32(page)) > uint64(len(page)-4) {
		return r, nil, false
	}
	end := 4 + int(binary.LittleEndian.Uint32(page))
	return levelReader{in: page[4:end], width: bits.Len8(maxLevel)}, page[end:], true
}

// fill decodes the next run of levels into r.level and r.left, if the current run is used up. It returns false if the input is corrupt or ends.
func (r *levelReader) fill() bool {
	for r.left == 0 {
		switch {
		case r.inGroup > 0:
			r.level, r.left = uint8(r.group&(1<<r.width-1)), 1
			r.group, r.inGroup = r.group>>r.width, r.inGroup-1
		case r.groups > 0:
			var group [8]byte
			if copy(group[:r.width], r.in) < r.width {
				return false
			}
			r.in, r.groups, r.group, r.inGroup = r.in[r.width:], r.groups-1, binary.LittleEndian.Uint64(group[:]), 8
		default:
			header, n := binary.Uvarint(r.in)
			if n <= 0 || n == len(r.in) || header >= 1<<32 {
				return false
			}
			if header&1 == 1 {
				r.in, r.groups = r.in[n:], header>>1
			} else {
				r.in, r.level, r.left = r.in[n+1:], r.in[n], int(header>>1)
			}
		}
	}
	return true
}
