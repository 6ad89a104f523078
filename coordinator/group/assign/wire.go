package assign

import (
	"github.com/moldau-broker/moldau/internal/wire"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Fields reads or writes the set as an array of topic ids, each with its partitions. If tags is not
// nil, it handles the tagged fields of each topic, and gets the partitions in the record's order.
func (p *PartitionSet) Fields(c *wire.Codec, tags func(topic kafkaid.ID, partitions []int32)) {
	var topics []kafkaid.ID
	if c.Reading() {
		*p = make(PartitionSet)
	} else {
		topics = p.Topics()
	}
	wire.Array(c, &topics, 16+1+1, func(topic *kafkaid.ID) {
		c.UUID(topic)
		partitions := (*p)[*topic]
		if c.Int32s(&partitions); c.Reading() {
			for _, n := range partitions {
				p.Add(*topic, n)
			}
		}
		if tags == nil {
			c.Tags()
		} else {
			tags(*topic, partitions)
		}
	})
}

// TargetFields are the fields of the record that holds a member's target assignment.
func (p *PartitionSet) TargetFields(c *wire.Codec) {
	p.Fields(c, nil)
	c.Tags()
}

// EpochFields returns the fields of the record that holds the epoch of a target assignment and its
// time. All kinds of groups have this record.
func EpochFields(epoch *int32, atMs *int64) func(*wire.Codec) {
	return func(c *wire.Codec) {
		c.Int32(epoch)
		c.Tags(c.TaggedInt64(0, atMs))
	}
}
