package catalog

import (
	"cmp"
	"maps"
	"slices"
)

// Limits control the size of packs, and when small extents are merged.
type Limits struct {
	// PackBytes is the size at which a broker stops adding batches to a pack, the object that it uploads. An extent (one partition's
	// range in a pack) counts as small if it has less than a quarter of this size.
	PackBytes int64
	// SmallExtents is the number of consecutive small extents that triggers a merge.
	SmallExtents int
}

// DefaultLimits suit S3, where one request costs as much as storing about 200 MB for a day. With these limits and the default
// interval of 10 seconds, a partition that receives less than 400 KB/s uploads only small ranges. About every five minutes, the
// backup uploads them again as one range, so that a restore needs fewer requests.
var DefaultLimits = Limits{PackBytes: 16 << 20, SmallExtents: 32}

// Upkeep returns the jobs that tidy the backup, keyed by the id of the broker that must run them. A Merge job joins small ranges of
// batches, and a Rebase job uploads a log again after compaction has shrunk it.
//
// Run them only after the round has stored its restore point. They read the log as it is now, and compaction may since have removed
// records that this restore point needs.
func (c *Catalog) Upkeep(l Limits) map[int32][]Job {
	jobs := map[int32][]Job{}
	for _, t := range c.withNotes() {
		if t.end() != t.HighWatermark {
			continue
		}
		if t.rebase != nil && endOf(t.rebase.extents, -1) < t.Start {
			t.rebase = nil
		}
		if t.rebase == nil && t.needsRebase(l) {
			t.rebase = new(newLogCopy(t.note))
		}
		if t.rebase != nil {
			jobs[t.at.Leader] = append(jobs[t.at.Leader], t.job(Rebase, endOf(t.rebase.extents, t.Start)))
		} else if from, due := t.mergeIsDue(l); due {
			jobs[t.at.Leader] = append(jobs[t.at.Leader], t.job(Merge, from))
		}
	}
	for _, list := range jobs {
		// Run the merges first, because uploading a whole compacted log again may use up the time for uploads.
		slices.SortStableFunc(list, func(a, b Job) int { return cmp.Compare(a.Kind, b.Kind) })
	}
	return jobs
}

// needsRebase reports whether a new upload of a compacted log would halve the size of its backup, or greatly reduce the number of its extents.
func (t *partitionState) needsRebase(l Limits) bool {
	if t.note.Compaction == nil {
		return false
	}
	size := t.note.Compaction.SizeBytes
	return SizeOf(t.main.extents) > 2*size+l.PackBytes/1024 || int64(len(t.main.extents)) > 4*int64(l.SmallExtents)+64*size/l.PackBytes
}

func (t *partitionState) applyRebase(r Result) {
	if t.rebase == nil || r.Failure != "" || !t.rebase.extend(t.note, r) {
		t.rebase = nil
		return
	}
	if endOf(t.rebase.extents, t.Start) == t.end() {
		t.rebase.extents = slices.DeleteFunc(t.rebase.extents, func(e Extent) bool { return e.End <= t.Start })
		t.rebase.unfinished = false
		t.rebase.needsLater = t.rebase.needsLater && r.hasCleanerPassed(t.note)
		t.main, t.rebase = *t.rebase, nil
	}
}

// mergeIsDue reports whether the partition's last extents are small and should be uploaded again together. The result from is their first offset.
func (t *partitionState) mergeIsDue(l Limits) (from int64, due bool) {
	floor := max(t.note.Start, t.mergeFrom)
	if t.note.Compaction != nil {
		floor = max(floor, t.note.Compaction.Below)
	}
	small := t.main.extents
	for i, e := range slices.Backward(small) {
		if e.Size >= l.PackBytes/4 || e.Base < floor {
			small = small[i+1:]
			break
		}
	}
	rest := SizeOf(small)
	if rest >= l.PackBytes {
		return small[0].Base, true
	}
	if len(small) < l.SmallExtents {
		return 0, false
	}
	// Leave out leading extents that are more than a fifth of the merged size. Otherwise each merge would upload the result of the
	// previous one again. For example, of the sizes 100, 1, 1, 1, 1 and 1, only the last five are merged.
	for _, e := range small[:len(small)-1] {
		if rest -= e.Size; 4*e.Size <= rest {
			return e.Base, true
		}
	}
	return 0, false
}

func (t *partitionState) applyMerge(r Result) {
	i := slices.IndexFunc(t.main.extents, func(e Extent) bool { return e.Base == r.Job.From })
	complete := endOf(r.Extents, -1) == t.end()
	if i < 0 || !complete && r.Failure == "" {
		return // The upload did not finish. The next round tries again.
	}
	// Keep the old extents if the merged ones may lack a batch, because the backup may hold the only copy of that batch.
	if !complete || SizeOf(r.Extents) != SizeOf(t.main.extents[i:]) || t.note.Compaction != nil && r.Job.From < r.Cleaning.Below {
		t.mergeFrom = t.end()
		return
	}
	t.main.extents = slices.Concat(t.main.extents[:i], r.Extents)
}

// Inventory lists the packs (objects with record batches) that the object store has.
type Inventory struct {
	Sizes map[string]int64 // In bytes, by name.
	// Stored names the packs that the backup relied on just before the store was listed; see Catalog.Packs. Only these can count as
	// lost if Sizes lacks them, because the listing may have missed packs that were uploaded later.
	Stored map[string]bool
}

// Packs returns the names of the packs that the catalog relies on.
func (c *Catalog) Packs() map[string]bool {
	point, packs := c.RestorePoint(), map[string]bool{}
	for _, pack := range slices.AppendSeq(point.Pending, maps.Keys(point.Packs())) {
		packs[pack] = true
	}
	delete(packs, "")
	return packs
}

// DropLost makes the next backup round upload records again if the store has lost them. A pack (an object with batches) is lost if
// inv lacks it or shows it too short. For each partition, DropLost forgets the first range of batches that is in a lost pack, and
// all later ranges. It returns the names of the lost packs that it found.
func (c *Catalog) DropLost(inv Inventory) []string {
	lost := map[string]bool{}
	isLost := func(e Extent) bool { return inv.Sizes[e.Pack] < e.Position+e.Size && inv.Stored[e.Pack] }
	for _, t := range c.states {
		if t.rebase != nil && slices.ContainsFunc(t.rebase.extents, isLost) {
			t.rebase = nil
		}
		if slices.ContainsFunc(t.main.tail, isLost) {
			t.main.tail = nil
		}
		if i := slices.IndexFunc(t.main.extents, isLost); i >= 0 {
			lost[t.main.extents[i].Pack] = true
			t.main, t.rebase, t.note = logCopy{extents: t.main.extents[:i], unfinished: true, hasGaps: t.main.hasGaps, needsLater: true, leaderEpoch: -1}, nil, nil
		}
	}
	return slices.Sorted(maps.Keys(lost))
}

// Sparse chooses packs (objects with batches) of which the backup uses less than half, so that the caller can copy the used parts to
// a new pack. It returns those parts, keyed by pack name, and stops when they would fill about one pack. It considers only packs
// that are older than the stamp young, because merges will soon replace most of the newer ones.
func (c *Catalog) Sparse(inv Inventory, young Stamp, l Limits) map[string][]Extent {
	point := c.RestorePoint()
	live, chosen, total := point.Packs(), map[string][]Extent{}, int64(0)
	for _, pack := range slices.Sorted(maps.Keys(live)) {
		if s, _, _ := parseStamp(pack); 2*live[pack] < inv.Sizes[pack] && s.Compare(young) < 0 {
			if total += live[pack]; len(chosen) > 0 && (total > l.PackBytes || len(chosen) == l.SmallExtents) {
				break
			}
			chosen[pack] = nil
		}
	}
	for _, p := range point.Partitions {
		for _, e := range p.Extents {
			if list, ok := chosen[e.Pack]; ok {
				chosen[e.Pack] = append(list, e)
			}
		}
	}
	for _, list := range chosen {
		slices.SortFunc(list, func(a, b Extent) int { return cmp.Compare(a.Position, b.Position) })
	}
	return chosen
}

// Move updates the catalog after ranges of batches were copied to another object. copies maps each old range to its copy.
func (c *Catalog) Move(copies map[Extent]Extent) {
	isCopied := func(e Extent) bool { return copies[e] != Extent{} }
	for _, t := range c.states {
		if slices.ContainsFunc(t.main.extents, isCopied) {
			t.main.extents = slices.Clone(t.main.extents)
			for i, e := range t.main.extents {
				t.main.extents[i] = cmp.Or(copies[e], e)
			}
		}
	}
}
