package catalog

// Age is the total time that the backup has run, by monotonic clocks. Each restore point stores it, and a restored
// cluster continues it. Expiry uses this age, so neither a wrong wall clock nor downtime expires a restore point.
type Age struct {
	RanMs int64 `json:"ran_ms"`
	// NextDailyMs and NextWeeklyMs are the values of RanMs at which the next daily and weekly restore points are due.
	NextDailyMs  int64 `json:"next_daily_ms,omitzero"`
	NextWeeklyMs int64 `json:"next_weekly_ms,omitzero"`
}

// Retention says how long restore points are kept. DailyMs or WeeklyMs is 0 if that kind is disabled.
type Retention struct {
	Ms       int64 `json:"ms"`
	DailyMs  int64 `json:"daily_ms,omitzero"`
	WeeklyMs int64 `json:"weekly_ms,omitzero"`
}

// of returns how many milliseconds a daily or weekly restore point is kept. It returns 0 for any other restore point.
func (r Retention) of(k Keep) int64 {
	return map[Keep]int64{Daily: r.DailyMs, Weekly: max(r.DailyMs, r.WeeklyMs)}[k]
}

// Due returns Daily or Weekly if such a restore point is due at the age a, and otherwise "". It also returns a copy
// of a in which the due times that have passed are moved to the next day or week. dayMs is the length of a day.
func (a Age) Due(r Retention, dayMs int64) (Keep, Age) {
	// next returns the first due time after now. It counts from the previous due time, so that a delay does not shift the schedule.
	next := func(due, every int64) int64 { return due + ((a.RanMs-due)/every+1)*every }
	var keep Keep
	if r.DailyMs > 0 && a.RanMs >= a.NextDailyMs {
		keep, a.NextDailyMs = Daily, next(a.NextDailyMs, dayMs)
	}
	if r.WeeklyMs > 0 && a.RanMs >= a.NextWeeklyMs {
		keep, a.NextWeeklyMs = Weekly, next(a.NextWeeklyMs, 7*dayMs)
	}
	return keep, a
}

// Expiry says which restore points a sweep may delete. The zero value keeps all of them.
type Expiry struct {
	// Floor is the oldest point to which a restore must be able to go back. A sweep keeps this consistent restore point and all
	// later ones.
	Floor Name
	// Spared holds the restore points before Floor that a sweep must also keep, such as daily ones.
	Spared map[Name]bool
}

// Expire decides which restore points in l have expired. [Sweep] has an example. The parameters are:
//
//   - head, the caller's newest restore point. Expire ignores later ones.
//   - ranMs, the backup's current Age.RanMs.
//   - own, the retention that the calling cluster is configured with.
//   - read, which loads a full restore point, or returns nil if it is unreadable.
//
// If the calling cluster was restored, l may also have restore points of the old cluster. They stay until the calling cluster has a
// restore point that is older than own.Ms. They also stay for the retention that is stored in them, because the restored cluster may
// have lost that setting.
func Expire(l Listing, head Name, ranMs int64, own Retention, read func(Name) *RestorePoint) Expiry {
	e := Expiry{Spared: map[Name]bool{}}
	var newestOld Name   // The calling cluster's newest full restore point that is older than the retention.
	var chain []Name     // The last readable full restore point that the loop has seen, and the restore points since.
	var chainKeeps int64 // How many milliseconds to keep the restore points in chain, if they are from before a restore.
	for _, n := range l.Points {
		if n.Compare(head.Stamp) > 0 {
			break
		}
		var full *RestorePoint
		if n.Full {
			full = read(n)
		}
		if full == nil {
			// Keep an unreadable daily or weekly restore point, because its age is unknown. The operator must delete it.
			chain, e.Spared[n] = append(chain, n), n.Keep != ""
			continue
		}
		age, r, isOwn := ranMs-full.Age.RanMs, full.Retention, n.Generation == head.Generation
		// The restore points in chain were current until n replaced them, so they count as being as old as n.
		for _, earlier := range chain {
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

// Covers reports whether the full restore point c protects all tiered records that the restore point later needs. Before tiered
// storage deletes a segment, it checks only the full restore points. So if Covers returns false, the caller must store later in
// full, and not as a diff against c.
func (c *RestorePoint) Covers(later *RestorePoint) bool {
	for id, p := range later.Partitions {
		if was := c.Partitions[id]; p.Tiered && (!was.Tiered || p.LogStart < was.LogStart) {
			return false
		}
	}
	return true
}

// HasRecordsMissingFrom reports whether c holds records that the cluster deleted before it took the given later restore point.
func (c *RestorePoint) HasRecordsMissingFrom(later *RestorePoint) bool {
	for id, was := range c.Partitions {
		if p, ok := later.Partitions[id]; !ok || p.LogStart > was.LogStart && !was.LeftOut || was.Tiered && !p.Tiered {
			return true
		}
	}
	return false
}
