package compare

import (
	"encoding/binary"
	"maps"
	"slices"
)

// maxLackingKeys limits the memory of a comparison, which may run in a broker. A key stays in memory from a record that only some
// replicas have until the next record with that key.
const maxLackingKeys = 400_000

const keySpace = 1 << 32

// keyRange selects the keys of one pass over a partition: those whose hashes begin with a number in [from, from+width).
type keyRange struct {
	from, width uint64
	maxKeys     int // How many keys a pass may keep in memory.
}

func allKeys(maxKeys int) keyRange { return keyRange{0, keySpace, maxKeys} }

func (r keyRange) has(key keyHash) bool {
	return uint64(binary.BigEndian.Uint32(key[:]))-r.from < r.width
}

// narrowKeys halves the key range while too many keys are in memory. A later pass checks the keys that it drops.
func (c *comparison) narrowKeys() {
	for len(c.lacking) > c.keys.maxKeys && c.keys.width > 1 {
		c.keys.width /= 2
		maps.DeleteFunc(c.lacking, func(key keyHash, _ []Finding) bool { return !c.keys.has(key) })
	}
}

// inPasses calls pass once for each key range until all keys are checked, and merges the findings.
func inPasses(compacted bool, maxKeys int, pass func(*comparison) []Finding) (all []Finding) {
	for keys := allKeys(maxKeys); keys.from < keySpace; keys.from += keys.width {
		c := newComparison(compacted)
		c.keys = keys
		for _, f := range pass(c) {
			if !slices.ContainsFunc(all, func(known Finding) bool {
				return known.From == f.From && known.Text == f.Text && slices.Equal(known.Brokers, f.Brokers)
			}) {
				all = append(all, f)
			}
		}
		keys = c.keys
	}
	slices.SortStableFunc(all, byOffset)
	return all
}
