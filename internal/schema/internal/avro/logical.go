package avro

import (
	"encoding/hex"
	"math/big"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
	"github.com/moldau-broker/moldau/internal/schemaid"
)

// logicalType says how a person reads a value. The zero value is a type without one.
type logicalType struct {
	layout    string        // Of a date or a time, for package time.
	unit      time.Duration // Of a date or a time.
	precision int           // Of a decimal, and then at least 1.
	scale     int
	isUUID    bool // A fixed of 16 bytes. A UUID in a string needs no help.
}

const (
	day             = 24 * time.Hour
	layoutTime      = "15:04:05.999999"
	layoutLocalTime = "2006-01-02T15:04:05.999999999"

	// maxPrecision keeps the arithmetic on decimals cheap. A decimal with more digits is shown as bytes.
	maxPrecision = 500
)

// findLogicalType ignores a logical type that is unknown or does not fit its type, as the specification demands.
func findLogicalType(n *node) logicalType {
	name, _ := n.props.GetString("logicalType")
	family, unitName, _ := strings.Cut(strings.TrimPrefix(name, "local-"), "-")
	var unit time.Duration
	switch unitName {
	case "millis":
		unit = time.Millisecond
	case "micros":
		unit = time.Microsecond
	case "nanos":
		unit = time.Nanosecond
	}
	switch {
	case name == "date" && n.kind == kindInt:
		return logicalType{layout: time.DateOnly, unit: day}
	case name == "time-millis" && n.kind == kindInt, name == "time-micros" && n.kind == kindLong:
		return logicalType{layout: layoutTime, unit: unit}
	case family == "timestamp" && unit != 0 && n.kind == kindLong:
		if strings.HasPrefix(name, "local-") {
			return logicalType{layout: layoutLocalTime, unit: unit}
		}
		return logicalType{layout: time.RFC3339Nano, unit: unit}
	case name == "uuid" && n.kind == kindFixed && n.size == 16:
		return logicalType{isUUID: true}
	case name == "decimal" && (n.kind == kindBytes || n.kind == kindFixed && n.size > 0 && n.size <= maxPrecision/2):
		precision, _ := integer(n.props.Get("precision"), 32)
		scale, _ := integer(n.props.Get("scale"), 32)
		if precision >= 1 && precision <= maxPrecision && scale >= 0 && scale <= precision {
			return logicalType{precision: int(precision), scale: int(scale)}
		}
	}
	return logicalType{}
}

// appendTime appends a date or a time as a string. ok is false if the layout cannot hold the value.
func (l logicalType) appendTime(dst []byte, v int64) (_ []byte, ok bool) {
	var t time.Time
	if l.unit == day {
		t = time.Unix(v*int64(day/time.Second), 0).UTC()
	} else {
		perSecond := int64(time.Second / l.unit)
		t = time.Unix(v/perSecond, v%perSecond*int64(l.unit)).UTC()
	}
	if t.Year() < 1 || t.Year() > 9999 || l.layout == layoutTime && (v < 0 || v >= int64(day/l.unit)) {
		return dst, false
	}
	return append(t.AppendFormat(append(dst, '"'), l.layout), '"'), true
}

func (l logicalType) parseTime(text string) (int64, error) {
	t, err := time.Parse(l.layout, text)
	if err != nil {
		return 0, walk.Errorf("want a number or a text such as %s, not %q", time.Unix(1700000000, 0).UTC().Format(l.layout), text)
	}
	if l.layout == layoutTime {
		t = t.AddDate(1970, 0, 0)
	}
	nanos := new(big.Int).Mul(big.NewInt(t.Unix()), big.NewInt(int64(time.Second)))
	nanos.Add(nanos, big.NewInt(int64(t.Nanosecond())))
	v, rest := nanos.QuoRem(nanos, big.NewInt(int64(l.unit)), new(big.Int))
	if rest.Sign() != 0 || !v.IsInt64() {
		return 0, walk.Errorf("%q does not fit a number of 64 bits in units of %s", text, l.unit)
	}
	return v.Int64(), nil
}

func powerOfTen(n int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil) }

// appendDecimal appends a number in two's complement with all digits of its scale.
func (l logicalType) appendDecimal(dst, b []byte) ([]byte, error) {
	if len(b) > maxPrecision/2 {
		return dst, walk.Errorf("a decimal of %d digits has %d bytes", l.precision, len(b))
	}
	unscaled := new(big.Int).SetBytes(b)
	if len(b) > 0 && b[0] >= 0x80 {
		dst = append(dst, '-')
		unscaled.Sub(new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))), unscaled)
	}
	digits := unscaled.String()
	if l.scale == 0 {
		return append(dst, digits...), nil
	}
	digits = strings.Repeat("0", max(l.scale+1-len(digits), 0)) + digits
	point := len(digits) - l.scale
	return append(append(append(dst, digits[:point]...), '.'), digits[point:]...), nil
}

// parseDecimal returns a number, which may stand in a string, in two's complement. It never rounds. The result
// has size bytes if they suffice.
func (l logicalType) parseDecimal(v *jsontree.Value, size int) ([]byte, error) {
	r := jsontree.ParseNumber(v.Text)
	if r == nil {
		return nil, walk.Errorf("want a decimal number, not %s", v)
	}
	r.Mul(r, new(big.Rat).SetInt(powerOfTen(l.scale)))
	unscaled := r.Num()
	if !r.IsInt() || unscaled.CmpAbs(powerOfTen(l.precision)) >= 0 {
		return nil, walk.Errorf("%s does not fit a decimal of %d digits, of which %d follow the point", v, l.precision, l.scale)
	}
	negative := unscaled.Sign() < 0
	if negative {
		unscaled.Not(unscaled)
	}
	b := unscaled.FillBytes(make([]byte, max(size, unscaled.BitLen()/8+1)))
	if negative {
		for i := range b {
			b[i] = ^b[i]
		}
	}
	return b, nil
}

func appendUUID(dst, b []byte) []byte { return jsontree.AppendString(dst, schemaid.GUID(b).String()) }

func parseUUID(v *jsontree.Value) ([]byte, error) {
	b, err := hex.DecodeString(strings.ReplaceAll(v.Text, "-", ""))
	if err != nil || len(b) != 16 {
		return nil, walk.Errorf("want a UUID, not %s", v)
	}
	return b, nil
}
