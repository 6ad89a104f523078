package units

import (
	"fmt"
	"math/big"
	"slices"
	"strings"
	"unicode"
)

// unit is a unit of time in milliseconds, or of size in bytes.
type unit struct {
	name string
	size int64
}

// The units that are written, largest first. Weeks and decimal sizes are only read.
var (
	timeUnits = []unit{{"d", 86_400_000}, {"h", 3_600_000}, {"m", 60_000}, {"s", 1000}, {"ms", 1}}
	sizeUnits = []unit{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}
)

// parseQuantity parses a sum of numbers with units, such as "1h 30m" or "1.5 GiB". The result must be whole.
func parseQuantity(text string, units []unit) (int64, bool) {
	text = strings.TrimSpace(text)
	if text == "" || len(text) > 100 {
		return 0, false
	}
	total := new(big.Rat)
	for text != "" {
		afterNumber := strings.TrimLeft(text, "0123456789.")
		number, ok := new(big.Rat).SetString(text[:len(text)-len(afterNumber)])
		afterNumber = strings.TrimSpace(afterNumber)
		afterUnit := strings.TrimLeftFunc(afterNumber, unicode.IsLetter)
		name := afterNumber[:len(afterNumber)-len(afterUnit)]
		// "1M" is refused, because it may mean a month or a million.
		i := slices.IndexFunc(units, func(u unit) bool { return u.name == name || len(name) > 1 && strings.EqualFold(u.name, name) })
		if !ok || i < 0 {
			return 0, false
		}
		total.Add(total, number.Mul(number, big.NewRat(units[i].size, 1)))
		text = strings.TrimSpace(afterUnit)
	}
	return total.Num().Int64(), total.IsInt() && total.Num().IsInt64()
}

// ParseDurationMs parses a duration such as "7d" or "1h 30m", and returns milliseconds.
func ParseDurationMs(text string) (int64, bool) {
	return parseQuantity(text, append([]unit{{"w", 7 * 86_400_000}, {"min", 60_000}}, timeUnits...))
}

// ParseBytes parses a size with a unit, such as "1.5 GiB" or "500MB".
func ParseBytes(text string) (int64, bool) {
	return parseQuantity(text, append([]unit{{"TB", 1e12}, {"GB", 1e9}, {"MB", 1e6}, {"kB", 1e3}}, sizeUnits...))
}

// FormatDurationMs prints a duration exactly, as in "1h 30m".
func FormatDurationMs(ms int64) string {
	var parts []string
	for _, u := range timeUnits {
		if ms >= u.size {
			parts, ms = append(parts, fmt.Sprintf("%d%s", ms/u.size, u.name)), ms%u.size
		}
	}
	if parts == nil {
		return "0s"
	}
	return strings.Join(parts, " ")
}

// FormatWholeBytes prints a positive size in its largest unit, such as "2 GiB". ok is false if that needs a fraction.
func FormatWholeBytes(n int64) (text string, ok bool) {
	largest := sizeUnits[slices.IndexFunc(sizeUnits, func(u unit) bool { return n >= u.size })]
	return fmt.Sprintf("%d %s", n/largest.size, largest.name), n%largest.size == 0
}
