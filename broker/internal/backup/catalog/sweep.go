package catalog

import "slices"

// Sweep decides which objects no restore point needs any more. It needs only the full restore points: a restore point that lists changes can name
// a pack only if its full restore point names it, too, or if the pack's stamp lies between those of the two restore points.
type Sweep struct {
	// Expired are the restore points to delete. A restore point comes before its parent, so that no restore point is ever left without one.
	Expired []Name
	// Full are the full restore points that stay. Pass each of them to Keep before asking IsGarbage.
	Full []Name

	spans [][2]Stamp // Of each chain that stays: its full restore point, and the last one that stays.
	floor Stamp      // Packs from here on may be waiting for their restore point.
	kept  map[string]bool
}

// NewSweep plans a sweep. It goes by the order of the stamps, and by no time.
func NewSweep(l Listing, e Expiry) *Sweep {
	s := &Sweep{floor: e.Floor.Stamp, kept: map[string]bool{}}
	type writer struct{ generation, node int32 }
	last := map[writer]Stamp{} // Of the chains whose full restore point is still to come.
	for _, n := range slices.Backward(l.Points) {
		w := writer{n.Generation, n.Node}
		// A restore that is under way needs its restore point, and so does a second try if the first one fails.
		restoring := slices.ContainsFunc(l.Restores, func(r Restore) bool { return r.From == n && r.Generation > s.floor.Generation })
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
	for w, stamp := range last { // The full restore point is lost. Keep what somebody may want to rescue by hand.
		s.spans = append(s.spans, [2]Stamp{{w.generation, 0}, stamp})
	}
	return s
}

// Keep notes the packs of a full restore point.
func (s *Sweep) Keep(full *RestorePoint) {
	for pack := range full.Packs() {
		s.kept[pack] = true
	}
	for _, pack := range full.Pending {
		s.kept[pack] = true
	}
}

// IsGarbage reports whether a pack can be deleted, after the expired restore points are.
func (s *Sweep) IsGarbage(pack string) bool {
	stamp, _, ok := parseStamp(pack)
	if !ok || s.kept[pack] || stamp.Compare(s.floor) >= 0 {
		return false
	}
	return !slices.ContainsFunc(s.spans, func(span [2]Stamp) bool { return stamp.Compare(span[0]) >= 0 && stamp.Compare(span[1]) <= 0 })
}
