package state

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/moldau-broker/moldau/internal/schema"
)

// Summary is what the frequent questions need to know of a stored schema. It is so small that the cache holds it
// for every schema, and so no client can make the node parse the same schemas again and again. It is immutable.
type Summary struct {
	meaning schema.Meaning
	names   []uint64 // Sorted hashes of the names of its records. A name can be far longer than its part of the text.
}

// Size estimates the bytes of memory that the summary and its key hold.
func (s *Summary) Size() int { return 300 + 8*len(s.names) }

func hashName(name string) uint64 {
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:])
}

func (s *Summary) hasName(name string) bool {
	_, found := slices.BinarySearch(s.names, hashName(name))
	return found
}

// summarize returns the summary of a version, which is empty if its schema cannot be parsed. The error comes from the cache.
func (im *Image) summarize(v *Version, summaries Memo[ParseKey, *Summary]) (*Summary, error) {
	return summaries(im.parseKey(v), func() (*Summary, error) {
		s := &Summary{}
		if parsed, err := schema.ParseStored(source(v.Context, &v.Content), im.resolve); err == nil {
			s.meaning = parsed.Meaning()
			for _, name := range append(parsed.Messages(), parsed.Name()) {
				s.names = append(s.names, hashName(name))
			}
			slices.Sort(s.names)
		}
		return s, nil
	})
}
