package mirror

import "time"

const (
	// stallTime is well above the time between two looks of an idle lane.
	stallTime = time.Second + maxWait
	// On a thin or long link the anchors themselves are a stall, so the pauses between rechecks grow.
	firstRecheckPause, maxRecheckPause = 10 * time.Second, 10 * time.Minute
)

// looks has the times between the fetches of a session. The source reads its log at any time between a request and its
// answer, so each gap lasts from one request to the next answer. The owner only, one at a time.
type looks struct {
	sent         time.Time // Of the last fetch.
	gaps         []gap     // Each is shorter than the one before it, so they are few.
	hasStalled   bool      // The idle partitions have not anchored since a gap above stallTime.
	recheckAt    time.Time // They do not anchor again before that.
	recheckPause time.Duration
}

type gap struct {
	next   time.Time // When the fetch was sent whose answer ends it.
	length time.Duration
}

// add takes a fetch, and reports whether the idle partitions must anchor.
func (l *looks) add(sent, answered time.Time) bool {
	if !l.sent.IsZero() {
		length := answered.Sub(l.sent)
		if length > stallTime && !l.hasStalled {
			if l.hasStalled = true; l.sent.After(l.recheckAt) { // The link was well for a whole pause.
				l.recheckPause = 0
			}
		}
		for len(l.gaps) > 0 && l.gaps[len(l.gaps)-1].length <= length {
			l.gaps = l.gaps[:len(l.gaps)-1]
		}
		l.gaps = append(l.gaps, gap{sent, length})
	}
	if l.sent = sent; !l.hasStalled || answered.Before(l.recheckAt) {
		return false
	}
	l.recheckPause = min(max(2*l.recheckPause, firstRecheckPause), maxRecheckPause)
	l.hasStalled, l.recheckAt = false, answered.Add(l.recheckPause)
	return true
}

// longestGap looks at the fetches that were sent after a time, and at the gap that is still open.
func (l *looks) longestGap(after, now time.Time) time.Duration {
	for _, g := range l.gaps {
		if g.next.After(after) {
			return max(g.length, now.Sub(l.sent))
		}
	}
	return now.Sub(l.sent)
}

// blindTime returns follow.Response.Blind. A session leaves out a partition that has no news, but not one that is deleted or shorter.
func (l *lane) blindTime(m *member, now time.Time) time.Duration {
	if l.version > lastFetchVersionWithNames && m.leaderEpoch >= 0 {
		return 0
	}
	blind := now.Sub(m.seenAt)
	if m.isWatched {
		blind = min(blind, l.looks.longestGap(m.seenAt, now))
	}
	return max(blind, time.Nanosecond)
}

// noteLook takes a fetch of the session that has been delivered.
func (l *lane) noteLook(sent, answered time.Time) {
	if !l.looks.add(sent, answered) {
		return
	}
	for p, m := range l.members {
		if blind := l.blindTime(m, answered); blind > 0 && p.recheck(l, blind) {
			l.update(p)
		}
	}
}
