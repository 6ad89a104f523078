package console

import (
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/moldau-broker/moldau/internal/service/console/ui"
	"github.com/moldau-broker/moldau/protocol/config"
)

// unit is a unit of time in milliseconds, or of size in bytes.
type unit struct {
	name string
	size int64
}

// The units that the console writes, largest first. It also reads weeks, and decimal sizes.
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

func parseDurationMs(text string) (int64, bool) {
	return parseQuantity(text, append([]unit{{"w", 7 * 86_400_000}, {"min", 60_000}}, timeUnits...))
}

func parseSizeBytes(text string) (int64, bool) {
	return parseQuantity(text, append([]unit{{"TB", 1e12}, {"GB", 1e9}, {"MB", 1e6}, {"kB", 1e3}}, sizeUnits...))
}

// formatDurationMs is exact, as in "1h 30m".
func formatDurationMs(ms int64) string {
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

// settingUnit returns the unit of a setting's number, which Kafka puts into the name: "ms", "seconds", "minutes",
// "hours" or "bytes". It is empty for all other settings.
func settingUnit(name string) string {
	words := strings.Split(name, ".")
	switch last := words[len(words)-1]; {
	case slices.Contains([]string{"ms", "seconds", "minutes", "hours", "bytes"}, last):
		return last
	case last == "size" && slices.Contains(words, "buffer"):
		return "bytes"
	}
	return ""
}

// formatSettingValue returns a value for people, and the same as exact text that parseTopicSettingValue reads. Both
// are the value itself unless it is a duration or a size.
func formatSettingValue(name, value string) (readable, editable string) {
	n, err := strconv.ParseInt(value, 10, 64)
	u := settingUnit(name)
	switch {
	case err != nil || u == "":
		return value, value
	case n == math.MaxInt64, n == -1 && strings.HasPrefix(strings.TrimPrefix(name, "log."), "retention."):
		return "no limit", value
	case n <= 0:
		return value, value
	case u == "bytes":
		largest := sizeUnits[slices.IndexFunc(sizeUnits, func(u unit) bool { return n >= u.size })]
		if n%largest.size != 0 {
			return "about " + string(ui.FormatBytes(n)), value
		}
		readable = fmt.Sprintf("%d %s", n/largest.size, largest.name)
		return readable, readable
	}
	factor := map[string]int64{"ms": 1, "seconds": 1000, "minutes": 60_000, "hours": 3_600_000}[u]
	if n > math.MaxInt64/factor {
		return value, value
	}
	return formatDurationMs(n * factor), formatDurationMs(n * factor)
}

// parseTopicSettingValue converts a duration or a size to the number that Kafka wants. It leaves plain numbers,
// and the values of all other settings, to the broker.
func parseTopicSettingValue(name, value string) (string, error) {
	parse, example := parseDurationMs, "a duration; write it like 7d, 1h 30m or 500ms"
	_, isKnown := config.LookupTopicSetting(name)
	switch _, err := strconv.ParseInt(value, 10, 64); {
	case err == nil || !isKnown:
		return value, nil
	case settingUnit(name) == "bytes":
		parse, example = parseSizeBytes, "a size; write it like 1 GiB, 500 MB or 4096"
	case settingUnit(name) != "ms":
		return value, nil
	}
	n, ok := parse(value)
	if !ok {
		return "", fmt.Errorf("%s: %q is not %s", name, value, example)
	}
	return strconv.FormatInt(n, 10), nil
}
