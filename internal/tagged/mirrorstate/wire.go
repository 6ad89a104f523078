package mirrorstate

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// ReportsField is like a tagged.Field of []Partition, but binary. As JSON, the reports were half of the CPU time of an idle mirror.
//
// Each report has its length, then the strings with their lengths, then the numbers, all as varints. A later release may
// add numbers at the end. A reader skips those that it does not know, and takes 0 for those that are missing.
type ReportsField uint32

// Put sets the field. The message must have a flexible version.
func (f ReportsField) Put(tags *kmsg.Tags, reports []Partition) {
	var all []byte
	var c codec
	for _, p := range reports {
		c.data = c.data[:0]
		c.report(&p)
		all = append(binary.AppendVarint(all, int64(len(c.data))), c.data...)
	}
	tags.Set(uint32(f), all)
}

// Get returns the reports. ok is false if the field is missing or not valid.
func (f ReportsField) Get(tags *kmsg.Tags) (reports []Partition, ok bool) {
	data, ok := tagged.Find(tags, uint32(f))
	for all := (codec{data: data, reads: true}); len(all.data) > 0; {
		one := codec{data: all.readBytes(), reads: true}
		reports = append(reports, Partition{})
		if one.report(&reports[len(reports)-1]); all.failed || one.failed || reports[len(reports)-1].Topic == "" {
			return nil, false
		}
	}
	return reports, ok
}

// codec appends values to data, or reads them from it if reads is true. So encoding and decoding share one list of fields.
type codec struct {
	data          []byte
	reads, failed bool
}

func (c *codec) report(p *Partition) {
	c.texts(&p.Topic, (*string)(&p.Reason), &p.Detail)
	numbers(c, &p.Index, &p.Broker, &p.LeaderEpoch, &p.SourceEpoch)
	numbers(c, &p.SinceMs, &p.Start, &p.End, &p.Committed, &p.Stable, &p.ReplicasStart, &p.SourceEnd, &p.ReplacementsEnd, &p.SyncedEnd,
		&p.MissedFrom, &p.MissedTo, &p.LostEnd, &p.WantsGapsBelow, &p.LastTimestampMs, &p.CompactedEnd)
	numbers(c, &p.ConfirmedAgo, &p.SyncedAgo)
	c.flags(&p.Proven, &p.HasCorruptRange, &p.NeedsHistory, &p.HasOwnTxn, &p.MayBeShort)
	numbers(c, &p.FollowerStart)
	c.flags(&p.WaitsForBucket, &p.LacksReplacements)
	numbers(c, &p.LossEpoch)
	numbers(c, &p.ResumedEnd, &p.UnanchoredEnd, &p.SourceStart)
	numbers(c, &p.CheckedBelow, &p.FirstAnchorEpoch)
}

func numbers[T ~int32 | ~int64](c *codec, values ...*T) {
	for _, v := range values {
		if !c.reads {
			c.data = binary.AppendVarint(c.data, int64(*v))
		} else if len(c.data) > 0 {
			n, size := binary.Varint(c.data)
			*v, c.data, c.failed = T(n), c.data[max(size, 0):], c.failed || size <= 0
		}
	}
}

func (c *codec) flags(values ...*bool) {
	for _, v := range values {
		var n int32
		if *v {
			n = 1
		}
		numbers(c, &n)
		*v = n != 0
	}
}

func (c *codec) texts(values ...*string) {
	for _, v := range values {
		if c.reads {
			*v = string(c.readBytes())
		} else {
			c.data = append(binary.AppendVarint(c.data, int64(len(*v))), *v...)
		}
	}
}

func (c *codec) readBytes() (b []byte) {
	var n int64
	if numbers(c, &n); n < 0 || n > int64(len(c.data)) {
		c.failed, n = true, 0
	}
	b, c.data = c.data[:n], c.data[n:]
	return b
}
