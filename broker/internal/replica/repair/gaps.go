package repair

import (
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// A hole reaches from one intact batch to the next, so in a compacted log it includes the gaps beside the damaged batches.
// If another replica is damaged on the other side of such a gap, nobody can show that the gap is empty. The damaged bytes
// can: if each batch in them has been replaced, the rest of the hole has had no records.

// DamagedBytes is what a log still has of a hole.
type DamagedBytes struct {
	Bytes []byte
	// AtEnd says that no intact batch follows in the file. Whole batches may then be missing after Bytes.
	AtEnd bool
}

// replacement describes a piece that other replicas have supplied.
type replacement struct {
	Range

	crc       uint32
	sizeBytes int // 0 if they have removed the batches of the range.
}

func newReplacement(from, to int64, b batch.Batch) replacement {
	if b == nil {
		return replacement{Range: Range{from, to}}
	}
	return replacement{Range{from, to}, b.CRC(), len(b)}
}

// explainedEnd returns the offset below which the hole h has had no batches but those that are replaced. It returns
// h.From if the damaged bytes do not prove that. Equal sizes alone prove nothing, because a replica that has compacted
// less may have supplied another batch of the same size.
func explainedEnd(h Range, d DamagedBytes, replaced []replacement) int64 {
	end, rest := h.From, d.Bytes
	for len(rest) > 0 {
		if len(rest) < batch.HeaderLen {
			return h.From
		}
		b := batch.Batch(rest)
		size := b.Size()
		i := slices.IndexFunc(replaced, func(r replacement) bool { return r.sizeBytes > 0 && r.crc == b.CRC() })
		if i >= 0 {
			size = replaced[i].sizeBytes
		}
		if size < batch.HeaderLen || size > len(rest) {
			return h.From
		}
		if i < 0 && b[:size].CheckCRC() != nil { // The damage is in the checked bytes, so the offset is right.
			i = slices.IndexFunc(replaced, func(r replacement) bool { return r.From <= b.BaseOffset() && b.BaseOffset() < r.To })
		}
		if i < 0 {
			return h.From
		}
		if end, rest = replaced[i].To, rest[size:]; replaced[i].sizeBytes > 0 {
			i++ // It stands for one batch only.
		}
		replaced = replaced[i:]
	}
	if d.AtEnd || len(d.Bytes) == 0 {
		return end
	}
	return h.To
}

// fillCompacted fills a hole of a compacted log. It also replaces the gaps that no other replica can read, if the damaged
// bytes prove them empty. planned is what the first pass has found for the hole.
func (a *attempt) fillCompacted(h Range, planned []replacement) error {
	a.hole, a.damaged = h, a.Damaged(h)
	end := explainedEnd(h, a.damaged, planned)
	if end == h.From {
		return a.fill(h, a.takeFromAll, a.Replace)
	}
	var got []replacement
	next := h.From
	skipTo := func(offset int64) error {
		if offset = min(offset, end); next >= offset {
			return nil
		}
		a.result.Filled += offset - next
		return a.Replace(next, offset, nil)
	}
	err := a.fill(h, a.takeFromAll, func(from, to int64, b batch.Batch) error {
		if err := skipTo(from); err != nil {
			return err
		}
		got, next = append(got, newReplacement(from, to, b)), to
		return a.Replace(from, to, b)
	})
	if err == nil && explainedEnd(h, a.damaged, got) < end {
		err = ErrSourceLost
	}
	if err != nil {
		return err
	}
	return skipTo(end)
}
