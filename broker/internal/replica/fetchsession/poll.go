package fetchsession

import (
	"math/rand/v2"
	"time"
)

// FetchContext holds the state of one fetch request until its response is built.
type FetchContext struct {
	// Session holds the partitions to fetch. Its ID is NoSession if the client did not ask for a fetch
	// session, or has not received one yet.
	Session *FetchSession
	// Removed lists partitions that the request removed from the session.
	Removed []*CachedPartition
	// Closed lists the sessions that this fetch has closed or evicted in Cache.BeginFetch or
	// FetchContext.Finish. The caller must stop watching their partitions.
	Closed []*FetchSession

	cache *Cache
	began time.Time
	kind  fetchKind
	epoch int32 // The session epoch that Finish expects to find unchanged.
}

type fetchKind int8

const (
	sessionless fetchKind = iota
	full                  // The client wants a new session.
	incremental
)

// PartitionToRead is one partition that the fetch must read, with its fetch parameters.
type PartitionToRead struct {
	*CachedPartition
	PartitionFetchParams
	// Name is the topic name that FetchSession.ResolveTopicNames found for the topic id. It is empty
	// if no name was found.
	Name string
	// SentHighWatermark is the high watermark that the session has last told its client, or -1.
	SentHighWatermark int64
}

// PartitionsToRead returns the partitions that this fetch must read, in order. Call it again after
// waiting for data, because more partitions may have become ready.
func (p *FetchContext) PartitionsToRead() []PartitionToRead {
	entries := p.Session.orderedPartitionsToRead()
	asks := make([]PartitionToRead, len(entries))
	for i, e := range entries {
		asks[i] = PartitionToRead{e, e.want, e.name, e.highWatermark}
	}
	return asks
}

// PartitionReadResult is the outcome of reading one partition.
type PartitionReadResult struct {
	Bytes         int   // Size of the records.
	HighWatermark int64 // -1 if the read failed.
	LogStart      int64 // -1 if the read failed.
	Failed        bool  // The response has an error code.
	Diverging     bool  // The response has a diverging epoch.
	Preferred     bool  // The response names a preferred read replica.
	// ReadAgain makes the next fetch read the partition even if it has not changed. Set it, for
	// example, if the partition had more records than the size limit allowed.
	ReadAgain bool
	// ReadLater is ReadAgain for a fetch in a few seconds.
	ReadLater bool
}

// RecordReadResult records the result of reading a partition, and reports whether the response must
// contain that partition. Call it once for each partition returned by FetchContext.PartitionsToRead, before
// calling Finish.
func (p *FetchContext) RecordReadResult(e *CachedPartition, r PartitionReadResult) bool {
	include := p.kind != incremental || r.Bytes > 0 || r.Failed || r.Diverging || r.Preferred ||
		e.highWatermark != r.HighWatermark || e.logStart != r.LogStart
	if !p.isLatestRequest() {
		return include // Another request uses the session now, and Finish will return an error.
	}
	e.highWatermark, e.logStart = r.HighWatermark, r.LogStart
	if r.Failed {
		// Invalidate the cached high watermark, so that the partition is included in a
		// response again after the error clears.
		e.highWatermark = -1
	}
	if e.later = false; r.ReadLater {
		p.Session.readLater(e, p.began)
	}
	switch {
	case r.Bytes > 0:
		if p.kind == incremental {
			p.Session.movePartitionToEnd(e)
		}
	case !r.Failed && !r.Diverging && !r.Preferred && !r.ReadAgain:
		e.ready = false
	}
	return include
}

// Finish finishes the fetch and returns the session id for the response. If the client asked for
// a new session, Finish adds the session to the cache if there is room.
func (p *FetchContext) Finish(now time.Time, rng *rand.Rand) (id int32, err error) {
	switch p.kind {
	case full:
		evicted, ok := p.cache.tryAddSession(now, rng, p.Session)
		p.Closed = append(p.Closed, evicted...)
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

// IsSessionless reports whether the fetch ends without a session in any case. It then needs no Finish.
func (p *FetchContext) IsSessionless() bool { return p.kind == sessionless }

// IsSessionCached reports whether the session is in the cache after Finish. If it is not, the caller
// must stop watching the session's partitions for changes.
func (p *FetchContext) IsSessionCached() bool {
	return p.Session.id != NoSession && p.cache.sessions[p.Session.id] == p.Session
}

// HasNewerRequest reports whether another request has used the session since this fetch began. In
// that case Finish returns an error.
func (p *FetchContext) HasNewerRequest() bool { return !p.isLatestRequest() }

// isLatestRequest reports whether this fetch is still the latest request of its session. It returns
// false if, for example, a client sends the same request twice over two connections.
func (p *FetchContext) isLatestRequest() bool {
	return p.kind != incremental || p.Session.epoch == p.epoch
}
