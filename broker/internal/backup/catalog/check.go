package catalog

import (
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"unicode"

	"github.com/moldau-broker/moldau/internal/pattern"
)

// This file validates restore points, because the store is not trusted. See docs/internals/adr/0027-untrusted-bucket.md.

// memoryFor returns how many bytes of memory the decoding of a restore point may use, given its compressed size. The limit stops zip
// bombs. A valid restore point needs up to 40 times its compressed size.
func memoryFor(storedBytes int64) int64 { return 8<<20 + 100*storedBytes }

// valueBytes estimates the memory of one decoded JSON object or array element, without its text.
const valueBytes = 64

// maxDepth limits the nesting of the JSON. No valid restore point reaches it.
const maxDepth = 16

// CheckSize decompresses a stored restore point without keeping it, and returns the size of its JSON text. It returns
// [ErrCorrupt] if decoding would need too much memory.
func CheckSize(stored io.Reader, storedBytes int64) (textBytes int64, err error) {
	zip, err := gzip.NewReader(bufio.NewReader(stored))
	m := memoryMeter{left: memoryFor(storedBytes)}
	if err == nil {
		textBytes, err = io.Copy(&m, zip) // Read to the end, where gzip has its checksum.
	}
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return textBytes, nil
}

// memoryMeter is a writer that estimates the memory needed to decode a JSON text. It does not check the syntax.
type memoryMeter struct {
	left             int64
	began            bool
	open             []byte // The brackets that are not closed yet.
	quoted, escaping bool
}

func (m *memoryMeter) Write(text []byte) (int, error) {
	if !m.began && len(text) > 0 && text[0] != '{' {
		return 0, errors.New("it does not have the header of a restore point")
	}
	m.began, m.left = m.began || len(text) > 0, m.left-int64(len(text))
	for _, c := range text {
		switch {
		case m.quoted:
			m.quoted, m.escaping = m.escaping || c != '"', !m.escaping && c == '\\'
		case c == '"':
			m.quoted = true
		case c == '{' || c == '[':
			if m.open, m.left = append(m.open, c), m.left-valueBytes; len(m.open) > maxDepth {
				return 0, errors.New("it is nested too deeply")
			}
		case c == '}' || c == ']':
			m.open = m.open[:max(len(m.open)-1, 0)]
		case c == ',' && len(m.open) > 0 && m.open[len(m.open)-1] == '[':
			m.left -= valueBytes
		}
	}
	if m.left < 0 {
		return 0, errors.New("its decompressed size exceeds the limit for a restore point")
	}
	return len(text), nil
}

// maxOffset keeps sums of offsets from overflowing. At a billion records a second, a partition reaches it in 146 years.
const maxOffset = 1 << 62

// maxPackBytes is the largest size that a restore point may claim for a pack (an object with record batches). It is S3's limit for
// one upload. A real pack exceeds Limits.PackBytes by at most one batch, which is under 2 GiB.
const maxPackBytes = 5 << 30

var packPattern = pattern.CompileOnUse(`^\w[\w.-]{0,99}$`)

// check verifies that each name and number in a decoded restore point is in its valid range.
func (o *Object) check() error {
	isOffset := func(n int64) bool { return 0 <= n && n <= maxOffset }
	switch m := o.Metadata; {
	case o.Version < 1:
		return errors.New("it has no version")
	case m != nil && !isOffset(m.Offset):
		return fmt.Errorf("its metadata has the offset %d", m.Offset)
	case slices.ContainsFunc([]int64{o.Age.RanMs, o.Age.NextDailyMs, o.Age.NextWeeklyMs, o.Retention.Ms, o.Retention.DailyMs, o.Retention.WeeklyMs},
		func(ms int64) bool { return !isOffset(ms) }):
		return errors.New("its age or its retention is invalid")
	case slices.ContainsFunc(o.Pending, func(pack string) bool { return pack != "" && !packPattern().MatchString(pack) }):
		return errors.New("a pending pack has an invalid name")
	}
	for id, p := range o.Partitions {
		if id.Index < 0 || !isOffset(p.Start) || !isOffset(p.HighWatermark) || min(p.LeaderEpoch, p.TieredEpoch) < -1 || p.LeaderEpoch == math.MaxInt32 {
			return fmt.Errorf("partition %d of a topic has invalid numbers", id.Index)
		}
		for _, e := range p.Extents {
			hasBytes := e.Pack != "" || e.Size != 0
			if !isOffset(e.Base) || !isOffset(e.End) || e.Epoch < -1 || e.Position < 0 || e.Size < 0 || e.Size > maxPackBytes-e.Position ||
				hasBytes && !packPattern().MatchString(e.Pack) {
				return fmt.Errorf("the extent of the offsets from %d on has an invalid pack or invalid numbers", e.Base)
			}
		}
	}
	return nil
}

// printable replaces unprintable characters, so that text from the store is safe to show in a terminal.
func printable(text string) string {
	return strings.Map(func(c rune) rune {
		if !unicode.IsPrint(c) {
			return ' '
		}
		return c
	}, text)
}
