package catalog

// Age counts the milliseconds for which a backup has run, on the monotonic clocks of its leaders. It goes on from restore point to
// restore point and from generation to generation. So neither a wrong clock nor a time without a cluster makes a restore point expire.
type Age struct {
	RanMs int64 `json:"ran_ms"`
	// NextDailyMs and NextWeeklyMs are the values of RanMs from which the next such restore point is due.
	NextDailyMs  int64 `json:"next_daily_ms,omitzero"`
	NextWeeklyMs int64 `json:"next_weekly_ms,omitzero"`
}

// Retention says how long restore points stay. DailyMs and WeeklyMs are 0 if there are no such restore points.
type Retention struct {
	Ms       int64 `json:"ms"`
	DailyMs  int64 `json:"daily_ms,omitzero"`
	WeeklyMs int64 `json:"weekly_ms,omitzero"`
}

// of returns how long a restore point of the given kind stays without its neighbours.
func (r Retention) of(k Keep) int64 {
	return map[Keep]int64{Daily: r.DailyMs, Weekly: max(r.DailyMs, r.WeeklyMs)}[k]
}

// Due returns what a consistent restore point of this age must be kept as, and the age with which it is stored.
func (a Age) Due(r Retention, dayMs int64) (Keep, Age) {
	next := func(due, every int64) int64 { return due + ((a.RanMs-due)/every+1)*every } // Late restore points do not add up.
	var keep Keep
	if r.DailyMs > 0 && a.RanMs >= a.NextDailyMs {
		keep, a.NextDailyMs = Daily, next(a.NextDailyMs, dayMs)
	}
	if r.WeeklyMs > 0 && a.RanMs >= a.NextWeeklyMs {
		keep, a.NextWeeklyMs = Weekly, next(a.NextWeeklyMs, 7*dayMs)
	}
	return keep, a
}

// Expiry says which restore points may go. The zero value keeps all.
type Expiry struct {
	// Floor is a consistent restore point that is older than the retention. It stays, and so do all later restore points.
	Floor Name
	// Spared has earlier restore points that stay, too.
	Spared map[Name]bool
}

// Expire returns the expiry as the leader sees it whose last restore point is head, and whose backup has run for ranMs. read returns
// a full restore point, or nil if it cannot be read.
//
// The restore points of older generations stay until this one has a restore point that is older than its retention. They also stay for the
// retention with which they were stored, because a restored cluster may have lost its settings.
func Expire(l Listing, head Name, ranMs int64, own Retention, read func(Name) *RestorePoint) Expiry {
	e := Expiry{Spared: map[Name]bool{}}
	var newestOld Name   // The newest full restore point of this generation that is older than the retention.
	var chain []Name     // The restore points since the last full one that could be read.
	var chainKeeps int64 // How long these stay, if they are of an older generation.
	for _, n := range l.Points {
		if n.Compare(head.Stamp) > 0 {
			break
		}
		var full *RestorePoint
		if n.Full {
			full = read(n)
		}
		if full == nil {
			chain, e.Spared[n] = append(chain, n), n.Keep != "" // A damaged daily restore point is for the operator to delete.
			continue
		}
		age, r, isOwn := ranMs-full.Age.RanMs, full.Retention, n.Generation == head.Generation
		for _, earlier := range chain { // The state of a restore point has lasted until the next one.
			e.Spared[earlier] = e.Spared[earlier] || age <= chainKeeps && earlier.Generation < head.Generation
		}
		if isOwn && age <= own.Ms {
			break
		}
		if isOwn {
			r, newestOld = own, n
		}
		chain, chainKeeps, e.Spared[n] = []Name{n}, r.Ms, n.Keep != "" && age <= r.of(n.Keep)
	}
	e.Floor, _ = l.Newest(func(n Name) bool {
		return n.Consistent && n.Generation == head.Generation && n.Compare(newestOld.Stamp) <= 0
	})
	return e
}

// Covers reports whether a later restore point needs no tiered offset below those of this one. If it does, it must be a full restore point,
// because tiered storage reads only those before it deletes.
func (c *RestorePoint) Covers(later *RestorePoint) bool {
	for id, p := range later.Partitions {
		if was := c.Partitions[id]; p.Tiered && (!was.Tiered || p.LogStart < was.LogStart) {
			return false
		}
	}
	return true
}

// HasMoreThan reports whether the restore point has records that a later one has given up.
func (c *RestorePoint) HasMoreThan(later *RestorePoint) bool {
	for id, was := range c.Partitions {
		if p, ok := later.Partitions[id]; !ok || p.LogStart > was.LogStart && !was.LeftOut || was.Tiered && !p.Tiered {
			return true
		}
	}
	return false
}
