package datafile

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"unicode/utf8"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/schema/typed"
)

// boundLength limits a column's min and max statistics to this many characters (strings) or bytes (binaries). It is Iceberg's default.
const boundLength = 16

// bounds tracks the lowest and highest value of a column, in the form of [columns.Column.Values]. Query engines such as DuckDB skip files by
// these statistics, so a wrong one silently hides rows. If engines sort a value differently, as they do NaN, the column gets no statistics.
type bounds struct {
	lowest, highest []byte // Nil if there is no value. They may be cut, but they are longer than a bound.
	nans            int64
}

func isFloat(kind typed.Kind) bool { return kind == typed.Float || kind == typed.Double }

func floatOf(v []byte) float64 {
	if len(v) == 4 {
		return float64(math.Float32frombits(binary.LittleEndian.Uint32(v)))
	}
	return math.Float64frombits(binary.LittleEndian.Uint64(v))
}

func orderOf(kind typed.Kind) func(a, b []byte) int {
	switch width := columns.Width(kind); {
	case isFloat(kind):
		return func(a, b []byte) int { return cmp.Compare(floatOf(a), floatOf(b)) }
	case width == 4:
		return func(a, b []byte) int {
			return cmp.Compare(int32(binary.LittleEndian.Uint32(a)), int32(binary.LittleEndian.Uint32(b)))
		}
	case width == 8:
		return func(a, b []byte) int {
			return cmp.Compare(int64(binary.LittleEndian.Uint64(a)), int64(binary.LittleEndian.Uint64(b)))
		}
	case kind == typed.Decimal:
		return func(a, b []byte) int { return cmp.Or(cmp.Compare(int8(a[0]), int8(b[0])), bytes.Compare(a, b)) }
	}
	return bytes.Compare
}

func findBounds(kind typed.Kind, c *columns.Column) (b bounds) {
	compare := orderOf(kind)
	for v := range c.Values(kind) {
		switch {
		case isFloat(kind) && math.IsNaN(floatOf(v)):
			b.nans++
		case b.lowest == nil:
			b.lowest, b.highest = v, v
		case compare(v, b.highest) > 0:
			b.highest = v
		case compare(v, b.lowest) < 0:
			b.lowest = v
		}
	}
	const keep = utf8.UTFMax * (boundLength + 1)
	b.lowest, b.highest = bytes.Clone(b.lowest[:min(len(b.lowest), keep)]), bytes.Clone(b.highest[:min(len(b.highest), keep)])
	return b
}

func (b *bounds) include(kind typed.Kind, other bounds) {
	if b.nans += other.nans; other.lowest == nil {
		return
	}
	if b.lowest == nil || orderOf(kind)(other.lowest, b.lowest) < 0 {
		b.lowest = other.lowest
	}
	if b.highest == nil || orderOf(kind)(other.highest, b.highest) > 0 {
		b.highest = other.highest
	}
}

// limits returns the min and max statistics, encoded like the column's values, with long strings and binaries shortened. Nil means no bound.
func (b bounds) limits(kind typed.Kind) (lower, upper []byte) {
	switch {
	case b.lowest == nil, b.nans > 0: // For DuckDB and Spark NaN is the highest number, but a bound must not be NaN.
		return nil, nil
	case isFloat(kind): // Some readers sort -0 before 0, and for others they are equal.
		lower, upper = bytes.Clone(b.lowest), bytes.Clone(b.highest)
		if floatOf(lower) == 0 {
			lower[len(lower)-1] = 0x80
		}
		if floatOf(upper) == 0 {
			upper[len(upper)-1] = 0
		}
		return lower, upper
	case kind == typed.String:
		return cutString(b.lowest), raiseString(b.highest)
	case kind == typed.Binary:
		return b.lowest[:min(len(b.lowest), boundLength)], raiseBytes(b.highest)
	}
	return b.lowest, b.highest
}

func cutString(s []byte) []byte {
	end := 0
	for n := 0; n < boundLength && end < len(s); n++ {
		_, size := utf8.DecodeRune(s[end:])
		end += size
	}
	return s[:end]
}

// raiseString returns an upper bound for s: a string of at most boundLength characters that does not sort before s, or nil if none exists.
func raiseString(s []byte) []byte {
	cut := cutString(s)
	if len(cut) == len(s) {
		return s
	}
	for len(cut) > 0 {
		r, size := utf8.DecodeLastRune(cut)
		// Never increment U+FFFF, because Java code that compares strings as UTF-16 sorts the next character, U+10000, before it.
		if cut = cut[:len(cut)-size]; utf8.ValidRune(r+1) && r != 0xffff {
			return utf8.AppendRune(bytes.Clone(cut), r+1)
		}
	}
	return nil
}

func raiseBytes(b []byte) []byte {
	if len(b) <= boundLength {
		return b
	}
	for i := boundLength - 1; i >= 0; i-- {
		if b[i] < 0xff {
			return append(bytes.Clone(b[:i]), b[i]+1)
		}
	}
	return nil
}

// forParquet returns the min and max for the Parquet footer, either both or neither, because some query engines assume both if they find one.
func (b bounds) forParquet(f *columns.Field) (lower, upper []byte) {
	if lower, upper = b.limits(f.Kind); upper == nil {
		return nil, nil
	}
	return storeValues(f, lower), storeValues(f, upper)
}

func (b bounds) forIceberg(kind typed.Kind) (lower, upper []byte) {
	if lower, upper = b.limits(kind); upper == nil {
		return nil, nil
	}
	if kind == typed.Decimal {
		return trimSign(lower), trimSign(upper)
	}
	return lower, upper
}

// trimSign returns a number in two's complement with as few bytes as possible.
func trimSign(b []byte) []byte {
	for len(b) > 1 && b[0] == byte(int8(b[1])>>7) {
		b = b[1:]
	}
	return b
}
