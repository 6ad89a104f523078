// Package units prints and reads sizes and durations as people write them.
package units

import "fmt"

// FormatBytes prints a size with a binary unit, such as "512 B" or "1.5 GiB".
func FormatBytes[T int | int64 | float64](n T) string {
	const prefixes = "KMGTPE"
	size, unit := float64(n), -1
	for ; size >= 1024 && unit < len(prefixes)-1; unit++ {
		size /= 1024
	}
	if unit < 0 {
		return fmt.Sprintf("%.0f B", size)
	}
	return fmt.Sprintf("%.1f %ciB", size, prefixes[unit])
}
