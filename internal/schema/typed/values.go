package typed

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"time"
	"unicode/utf8"
)

// Values holds one record as a flat list, in which the parts of a value follow it. The list can be read only with
// the record's [Type]. The zero value is empty. One goroutine at a time may use it.
type Values struct {
	Items []Value
	Data  []byte // The bytes of all items.
	// Losses lists what the record has and the items lack, such as a date in the year 50,000 or a field that its schema
	// does not know. It has only the first few of a record.
	Losses []Loss
}

// A Loss is a part of a record that its [Values] lack.
type Loss struct {
	Item   int // The index of the item that is null or altered, or of one that contains it.
	Reason LossReason
}

// A LossReason says what a record has, and what has become of it. It has no part of the record.
type LossReason string

// The reasons of a [Loss].
const (
	OutOfRange    LossReason = "is null, because the value is out of the range of its type"
	NoDate        LossReason = "is null, because the text is not a date such as 2027-01-04"
	NoDateTime    LossReason = "is null, because the text is not an RFC 3339 date-time with a time zone, such as 2027-01-04T10:00:00Z"
	Rounded       LossReason = "is rounded, because a double cannot hold the integer"
	InvalidText   LossReason = "has U+FFFD in place of text that is not valid Unicode"
	UnknownFields LossReason = "lacks fields that the schema does not declare"
)

const maxLosses = 32

// NoteLoss notes that an item lacks a part of the record. The item may be the next one to be added.
func (v *Values) NoteLoss(item int, reason LossReason) {
	if len(v.Losses) < maxLosses {
		v.Losses = append(v.Losses, Loss{item, reason})
	}
}

// Value is an item of [Values]. The comments on the kinds say what it holds.
type Value struct {
	Number int64
	length int32 // Of its bytes, which begin at Data[Number].
	parts  int32 // The number of the following items that lie inside of it, or -1 for null.
}

const valueBytes = 16

// IsNull reports whether there is no value. No parts follow a null.
func (v Value) IsNull() bool { return v.parts < 0 }

// BytesOf returns the bytes of an item.
func (v *Values) BytesOf(item Value) []byte { return v.Data[item.Number:][:item.length] }

// Next returns the index of the item that follows the item i and its parts.
func (v *Values) Next(i int) int { return i + 1 + int(max(v.Items[i].parts, 0)) }

// Size returns the bytes in use.
func (v *Values) Size() int { return valueBytes*len(v.Items) + len(v.Data) }

// Reset empties the list. It keeps the memory, unless a large record has made it large.
func (v *Values) Reset() {
	const keepBytes = 16 << 10
	if valueBytes*cap(v.Items)+cap(v.Data) > keepBytes {
		*v = Values{}
	}
	v.Items, v.Data, v.Losses = v.Items[:0], v.Data[:0], v.Losses[:0]
}

// AddNull adds a null.
func (v *Values) AddNull() { v.Items = append(v.Items, Value{parts: -1}) }

// AddUnfit adds a null in place of a value that its type cannot hold.
func (v *Values) AddUnfit(reason LossReason) {
	v.NoteLoss(len(v.Items), reason)
	v.AddNull()
}

// AddNumber adds an Int or a Long.
func (v *Values) AddNumber(n int64) { v.Items = append(v.Items, Value{Number: n}) }

// AddBoolean adds a Boolean.
func (v *Values) AddBoolean(b bool) {
	if b {
		v.AddNumber(1)
	} else {
		v.AddNumber(0)
	}
}

// AddFloat adds a Float or a Double.
func (v *Values) AddFloat(f float64) { v.AddNumber(int64(math.Float64bits(f))) }

// AddBytes adds a copy of b.
func (v *Values) AddBytes(b []byte) { v.AddAppended(append(v.Data, b...)) }

// AddAppended adds the bytes that the caller has appended to v.Data. data is the result of that append.
func (v *Values) AddAppended(data []byte) {
	v.Items = append(v.Items, Value{Number: int64(len(v.Data)), length: int32(len(data) - len(v.Data))})
	v.Data = data
}

// AddJSON is AddAppended for JSON that was printed from a binary value. The printer replaces bytes that are not UTF-8.
func (v *Values) AddJSON(data []byte) {
	if bytes.Contains(data[len(v.Data):], []byte("\uFFFD")) {
		v.NoteLoss(len(v.Items), InvalidText)
	}
	v.AddAppended(data)
}

// AddString adds a String. Bytes that are not UTF-8 become U+FFFD, because one of them makes DuckDB refuse the whole file.
func (v *Values) AddString(b []byte) {
	if !utf8.Valid(b) {
		b = bytes.ToValidUTF8(b, []byte("\uFFFD"))
		v.NoteLoss(len(v.Items), InvalidText)
	}
	v.AddBytes(b)
}

// AddDecimal adds a Decimal of at most precision digits. b is an integer in two's complement, big-endian.
func (v *Values) AddDecimal(b []byte, precision int) {
	var wide [16]byte
	isNegative := len(b) > 0 && b[0] >= 0x80
	if isNegative {
		copy(wide[:], "\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff")
	}
	for len(b) > 0 && b[0] == wide[0] {
		b = b[1:]
	}
	if len(b) > len(wide) || len(b) == len(wide) && b[0] >= 0x80 != isNegative {
		v.AddUnfit(OutOfRange)
		return
	}
	copy(wide[len(wide)-len(b):], b)
	high, low := binary.BigEndian.Uint64(wide[:]), binary.BigEndian.Uint64(wide[8:])
	if isNegative {
		var carry uint64
		low, carry = bits.Add64(^low, 1, 0)
		high = ^high + carry
	}
	limitHigh, limitLow := uint64(0), uint64(1)
	for range precision {
		var carry uint64
		carry, limitLow = bits.Mul64(limitLow, 10)
		limitHigh = 10*limitHigh + carry
	}
	if high > limitHigh || high == limitHigh && low >= limitLow {
		v.AddUnfit(OutOfRange)
		return
	}
	v.AddBytes(wide[:])
}

// SQL and Python know only the years 1 to 9999. Some readers fail a whole query for one value outside of them.
const (
	secondsPerDay = 24 * 3600
	firstSecond   = -62135596800
	lastSecond    = 253402300799
)

// AddDate adds a Date.
func (v *Values) AddDate(days int64) {
	if days < firstSecond/secondsPerDay || days > lastSecond/secondsPerDay {
		v.AddUnfit(OutOfRange)
		return
	}
	v.AddNumber(days)
}

// AddTime adds a String such as 14:30:00.000000 for the time n units after midnight. unit is a millisecond or a microsecond.
func (v *Values) AddTime(n int64, unit time.Duration) {
	if n < 0 || n >= int64(secondsPerDay*time.Second/unit) {
		v.AddUnfit(OutOfRange)
		return
	}
	v.AddAppended(time.Unix(0, n*int64(unit)).UTC().AppendFormat(v.Data, "15:04:05.000000"))
}

// AddTimestamp adds a Timestamp or a TimestampTZ. nanos is less than a second, and may be negative. It is rounded
// down to microseconds.
func (v *Values) AddTimestamp(seconds, nanos int64) {
	if nanos < 0 {
		seconds, nanos = seconds-1, nanos+1e9
	}
	if seconds < firstSecond || seconds > lastSecond {
		v.AddUnfit(OutOfRange)
		return
	}
	v.AddNumber(seconds*1e6 + nanos/1e3)
}

// Begin adds a Struct, a List or a Map, and returns its index. Its parts follow, and then End or EndMap.
func (v *Values) Begin() int {
	v.Items = append(v.Items, Value{})
	return len(v.Items) - 1
}

// End ends the Struct or the List at the index. count is the number of a list's elements.
func (v *Values) End(at, count int) {
	v.Items[at] = Value{Number: int64(count), parts: int32(len(v.Items) - at - 1)}
}

// EndMap ends the Map at the index. Of the pairs with one key it keeps the last, as the libraries of Avro and
// Protobuf do. Readers of tables refuse a map that has a key twice.
func (v *Values) EndMap(at int, keyKind Kind) {
	type key struct {
		number int64
		text   string
	}
	keyAt := func(i int) key {
		if keyKind == String || keyKind == Binary || keyKind == Decimal {
			return key{text: string(v.BytesOf(v.Items[i]))}
		}
		// No compiler of Protobuf allows such keys, but a registry does. DuckDB takes both zeros as equal, and all NaNs.
		if f := math.Float64frombits(uint64(v.Items[i].Number)); (keyKind == Float || keyKind == Double) && (f == 0 || math.IsNaN(f)) {
			return key{text: fmt.Sprint(math.Abs(f))}
		}
		return key{number: v.Items[i].Number}
	}
	count, last := 0, map[key]int{}
	for i := at + 1; i < len(v.Items); i = v.Next(i + 1) {
		count++
		last[keyAt(i)] = i
	}
	if len(last) < count {
		end := at + 1
		for i, next := end, 0; i < len(v.Items); i = next {
			if next = v.Next(i + 1); last[keyAt(i)] == i {
				end += copy(v.Items[end:], v.Items[i:next])
			}
		}
		v.Items = v.Items[:end]
		for i := range v.Losses { // The items of the map have moved.
			v.Losses[i].Item = min(v.Losses[i].Item, at)
		}
	}
	v.End(at, len(last))
}
