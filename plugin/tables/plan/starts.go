package plan

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
)

// StartsKeyPrefix begins the key of a topic's Starts in __moldau_tables. The topic's id follows it.
const StartsKeyPrefix = "starts/"

// Starts says where a table that is turned on, but not created yet, begins to read its topic. Records that were deleted earlier do
// not count as missed. It is immutable.
//
// It is stored in __moldau_tables until the table exists, because creating the table needs the object store, which may be down for long.
type Starts struct {
	Topic string `json:"topic"`
	// MetadataOffset is an offset in the cluster's metadata log at which the topic existed.
	MetadataOffset int64 `json:"metadata_offset"`
	// Ends becomes Head.Ends. It lacks the partitions that had no records yet, or did not exist.
	Ends map[int32]position.End `json:"ends,omitempty"`
	// Unknown lists the partitions whose leaders have not answered yet, sorted. The table cannot be created while there are any.
	Unknown []int32 `json:"unknown,omitempty"`
}

// NewStarts returns the Starts of a topic for which no leader has answered yet.
func NewStarts(topic string, partitions int, metadataOffset int64) *Starts {
	s := &Starts{Topic: topic, MetadataOffset: metadataOffset}
	for p := range int32(partitions) {
		s.Unknown = append(s.Unknown, p)
	}
	return s
}

// IsUnknown reports whether a partition is in s.Unknown.
func (s *Starts) IsUnknown(partition int32) bool {
	_, found := slices.BinarySearch(s.Unknown, partition)
	return found
}

// With returns s with the leaders' answers for its unknown partitions. It keeps the other starts, because they were found first.
func (s *Starts) With(answers map[int32]position.End) *Starts {
	next := &Starts{Topic: s.Topic, MetadataOffset: s.MetadataOffset, Ends: map[int32]position.End{}}
	maps.Copy(next.Ends, s.Ends)
	for _, p := range s.Unknown {
		if first, has := answers[p]; !has {
			next.Unknown = append(next.Unknown, p)
		} else if first.Offset > 0 || first.Baseline != (position.Baseline{}) {
			next.Ends[p] = first
		}
	}
	return next
}

// Encode returns the value of the record in __moldau_tables.
func (s *Starts) Encode() []byte { return mustEncode(s) }

// DecodeStarts is the reverse of Starts.Encode.
func DecodeStarts(text []byte) (*Starts, error) {
	s := new(Starts)
	return s, json.Unmarshal(text, s)
}
