package session

import (
	"math/rand/v2"
	"time"
)

// Poll holds the state of one fetch request until its response is built.
type Poll struct {
	// Session has the partitions of the fetch. Its id is NoSession if the client wants no
	// session, or has none yet.
	Session *Session
	// Removed lists partitions that the request removed from the session.
	Removed []*Entry
	// Closed lists the sessions that this fetch has closed or evicted in Cache.Begin or
	// Poll.Done. The caller must stop watching their partitions.
	Closed []*Session

	cache *Cache
	kind  kind
	epoch int32 // The session epoch that Done expects to find unchanged.
}

type kind int8

const (
	sessionless kind = iota
	full             // The client wants a new session.
	incremental
)

// Ask is one partition that the fetch must read, with its fetch parameters.
type Ask struct {
	*Entry
	Want
	// Name is the topic name that Session.Resolve found for a topic id; empty if there
	// was none.
	Name string
}

// Asks returns the partitions to read, in order. If the fetch has waited, call it again
// to include partitions that were reported by Session.Ready meanwhile.
func (p *Poll) Asks() []Ask {
	entries := p.Session.readyEntriesInOrder()
	asks := make([]Ask, len(entries))
	for i, e := range entries {
		asks[i] = Ask{e, e.want, e.name}
	}
	return asks
}

// Result is the outcome of reading one partition.
type Result struct {
	Bytes         int   // Size of the records.
	HighWatermark int64 // -1 if the read failed.
	LogStart      int64 // -1 if the read failed.
	Failed        bool  // The response has an error code.
	Diverging     bool  // The response has a diverging epoch.
	Preferred     bool  // The response names a preferred read replica.
	// More is set if more records were available than the size limit allowed.
	More bool
}

// Include records the result of reading a partition, and reports whether the response must
// contain that partition. Call it once for each partition returned by Poll.Asks, before
// calling Done.
func (p *Poll) Include(e *Entry, r Result) bool {
	include := p.kind != incremental || r.Bytes > 0 || r.Failed || r.Diverging || r.Preferred ||
		e.highWatermark != r.HighWatermark || e.logStart != r.LogStart
	if !p.isLatestRequest() {
		return include // Another request uses the session now, and Done will return an error.
	}
	e.highWatermark, e.logStart = r.HighWatermark, r.LogStart
	if r.Failed {
		// Invalidate the cached high watermark, so that the partition is included in a
		// response again after the error clears.
		e.highWatermark = -1
	}
	switch {
	case r.Bytes > 0:
		if p.kind == incremental {
			p.Session.moveToEnd(e)
		}
	case !r.Failed && !r.Diverging && !r.Preferred && !r.More:
		e.ready = false
	}
	return include
}

// Done finishes the fetch and returns the session id for the response. If the client asked for
// a new session, Done adds the session to the cache if there is room.
func (p *Poll) Done(now time.Time, rng *rand.Rand) (id int32, err error) {
	switch p.kind {
	case full:
		evicted, ok := p.cache.admit(now, rng, p.Session)
		if evicted != nil {
			p.Closed = append(p.Closed, evicted)
		}
		if !ok {
			return NoSession, nil
		}
		return p.Session.id, nil
	case incremental:
		if !p.isLatestRequest() {
			return p.Session.id, ErrEpoch
		}
		return p.Session.id, nil
	}
	return NoSession, nil
}

// Kept reports whether the session still exists after Done. If not, the caller stops
// watching its partitions.
func (p *Poll) Kept() bool {
	return p.Session.id != NoSession && p.cache.sessions[p.Session.id] == p.Session
}

// Overtaken reports whether another request has used the session since this fetch began. In
// that case Done returns an error.
func (p *Poll) Overtaken() bool { return !p.isLatestRequest() }

// isLatestRequest reports whether this fetch is still the latest request of its session. It returns
// false if, for example, a client sends the same request twice over two connections.
func (p *Poll) isLatestRequest() bool { return p.kind != incremental || p.Session.epoch == p.epoch }
