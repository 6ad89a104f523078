package catalog

import "slices"

// A Sweep decides which restore points and packs (objects with record batches) to delete. It reads only the full restore points, and
// not the diffs that build on them. That is enough, because each pack that a diff uses is either listed in the full restore point,
// or has a stamp (the time in its name) between those of the full restore point and the diff.
//
// Example: the backup has run for 30 hours, the retention is 24 hours, and daily restore points stay for a week.
//
//	name  kind         taken at  offsets  packs
//	A     full, daily  hour 1    0-99     P1
//	B     full         hour 4    100-199  P2
//	C     full         hour 5    200-299  P3
//	D     diff of C    hour 6    200-349  P3, P4
//	E     full         hour 7    300-399  P4, P5
//
// The leader then sweeps in four steps:
//
//  1. [Expire] makes C the floor, because it is the newest full restore point older than 24 hours. It spares A.
//  2. [NewSweep] keeps A, C, D and E. Only B has expired.
//  3. The caller passes A, C and E to [Sweep.Keep], which keeps P1, P3, P4 and P5.
//  4. [Sweep.IsGarbage] is true only for P2. The caller deletes B before P2, so a crash breaks no restore point.
type Sweep struct {
	// Expired lists the restore points in the order in which to delete them. A diff precedes its parent, so that no stored diff lacks its parent.
	Expired []Name
	// Full are the full restore points that stay. Pass each of them to Keep before asking IsGarbage.
	Full []Name

	// spans has a range for each full restore point that stays, from its stamp to that of its last diff that stays. Packs with a
	// stamp in such a range stay too, because the diffs may use them.
	spans [][2]Stamp
	floor Stamp // Packs with this stamp or a later one stay, because a future restore point may use them.
	kept  map[string]bool
}

// NewSweep plans a sweep. It depends only on the order of the stamps, and reads no clock.
func NewSweep(l Listing, e Expiry) *Sweep {
	s := &Sweep{floor: e.Floor.Stamp, kept: map[string]bool{}}
	type writer struct{ generation, node int32 }
	// The loop goes from new to old. Once it keeps a diff, it must keep the same writer's restore points back to the full one that
	// the diff builds on. last holds the stamp of that diff until the loop gets there.
	last := map[writer]Stamp{}
	for _, n := range slices.Backward(l.Points) {
		w := writer{n.Generation, n.Node}
		// Keep the restore point from which a recent restore began, because that restore may still be running, or may be repeated.
		restoring := slices.ContainsFunc(l.Restores, func(r RestoreMarker) bool { return r.From == n && r.Generation > s.floor.Generation })
		if _, needed := last[w]; !needed {
			if n.Compare(s.floor) < 0 && !e.Spared[n] && !restoring {
				s.Expired = append(s.Expired, n)
				continue
			}
			last[w] = n.Stamp
		}
		if n.Full {
			s.Full, s.spans = append(s.Full, n), append(s.spans, [2]Stamp{n.Stamp, last[w]})
			delete(last, w)
		}
	}
	for w, stamp := range last { // These diffs have lost their full restore point. Keep their packs for a manual rescue.
		s.spans = append(s.spans, [2]Stamp{{w.generation, 0}, stamp})
	}
	return s
}

// Keep protects the packs of a full restore point from deletion.
func (s *Sweep) Keep(full *RestorePoint) {
	for pack := range full.Packs() {
		s.kept[pack] = true
	}
	for _, pack := range full.Pending {
		s.kept[pack] = true
	}
}

// IsGarbage reports whether a pack can be deleted. The caller must delete the expired restore points first.
func (s *Sweep) IsGarbage(pack string) bool {
	stamp, _, ok := parseStamp(pack)
	if !ok || s.kept[pack] || stamp.Compare(s.floor) >= 0 {
		return false
	}
	return !slices.ContainsFunc(s.spans, func(span [2]Stamp) bool { return stamp.Compare(span[0]) >= 0 && stamp.Compare(span[1]) <= 0 })
}
