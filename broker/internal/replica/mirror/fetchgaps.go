package mirror

import "time"

const (
	// stallTime is the time between two fetches above which the connection counts as stalled. Even an idle connection fetches much more often.
	stallTime = time.Second + maxWait
	// After a stall, each idle partition compares its last batch with the source's again, because the source may have replaced its log
	// meanwhile. The pause between two such rechecks grows, because on a slow network the rechecks themselves cause stalls.
	firstRecheckPause, maxRecheckPause = 10 * time.Second, 10 * time.Minute
)

// fetchGaps records the pauses between the fetches of one connection. In a long pause, the source could recreate a topic without the
// mirror noticing. It is not safe for concurrent use.
//
// The source may read its log at any moment between a request and its response. So a gap lasts from sending one fetch until the
// response to the following fetch.
type fetchGaps struct {
	sent         time.Time // When the last fetch was sent.
	gaps         []gap     // Oldest first. Only the longest pause matters, so a gap is dropped once a longer one follows.
	hasStalled   bool      // A gap has exceeded stallTime since the last recheck.
	recheckAt    time.Time // The earliest time of the next recheck.
	recheckPause time.Duration
}

type gap struct {
	next   time.Time // The send time of the fetch whose response ended the gap.
	length time.Duration
}

// add records a fetch, and reports whether the idle partitions must compare their last batch with the source's again.
func (l *fetchGaps) add(sent, answered time.Time) bool {
	if !l.sent.IsZero() {
		length := answered.Sub(l.sent)
		if length > stallTime && !l.hasStalled {
			// If a stall begins after the pause between rechecks is over, the connection was healthy meanwhile. Return to the
			// shortest pause.
			if l.hasStalled = true; l.sent.After(l.recheckAt) {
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

// longestGap returns the longest pause in fetching that has ended since the given time. The pause from the last fetch until now counts too.
func (l *fetchGaps) longestGap(after, now time.Time) time.Duration {
	for _, g := range l.gaps {
		if g.next.After(after) {
			return max(g.length, now.Sub(l.sent))
		}
	}
	return now.Sub(l.sent)
}

// unobservedTime returns the longest time for which the mirror has not watched the source's log of the partition m. The source could
// have replaced the log in that time; see follow.Response.Unobserved. The result is 0 if the fetches have a topic id and a leader
// epoch, which would reveal a replacement.
//
// A partition in the fetch session counts as watched even if a response omits it, because the source would report a deleted or
// shorter log.
func (l *lane) unobservedTime(m *member, now time.Time) time.Duration {
	if l.version > lastFetchVersionWithNames && m.leaderEpoch >= 0 {
		return 0
	}
	unobserved := now.Sub(m.seenAt)
	if m.isWatched {
		unobserved = min(unobserved, l.fetchGaps.longestGap(m.seenAt, now))
	}
	return max(unobserved, time.Nanosecond)
}

// noteFetch records a processed fetch. After a long pause in fetching, it makes the idle partitions compare their last batch with the source's.
func (l *lane) noteFetch(sent, answered time.Time) {
	if !l.fetchGaps.add(sent, answered) {
		return
	}
	for p, m := range l.members {
		if unobserved := l.unobservedTime(m, answered); unobserved > 0 && p.recheck(l, unobserved) {
			l.update(p)
		}
	}
}
