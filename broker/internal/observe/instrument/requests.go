package instrument

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// RequestPhase is a part of the time that a request spends in the broker. The phases are named after
// Kafka's request metrics, such as RequestQueueTimeMs.
type RequestPhase int

// These are the phases of a request, in order. TotalTime is the sum of the other phases.
const (
	RequestQueueTime  RequestPhase = iota // Waiting for earlier requests of the connection, and for memory.
	LocalTime                             // In the handler, except for RemoteTime.
	RemoteTime                            // Waiting for replication or for new records.
	ResponseQueueTime                     // Waiting until earlier responses of the connection are written.
	ResponseSendTime                      // Writing the response.
	TotalTime
	phaseCount
)

// RequestTiming describes how one request has spent its time.
type RequestTiming struct {
	// These fields tell when the handler began, when it ended, and when writing the response began.
	// The server sets them to the time elapsed since the request arrived.
	HandlerBegan, HandlerEnded, WriteBegan time.Duration
	// Waited is the time spent waiting for replication or new records (Kafka's RemoteTimeMs). It is
	// valid only if WaitMeasured is true. Only Produce and Fetch measure it.
	Waited       time.Duration
	WaitMeasured bool
	FromFollower bool // The request is a follower's Fetch.
}

// RequestMetrics holds a node's request counts, latencies and error counts for each API. It is safe
// for concurrent use. A nil *RequestMetrics records nothing.
type RequestMetrics struct {
	apis [followerFetchIndex + 1]atomic.Pointer[apiLatencyHistograms] // By API key; created on first use.

	mu struct {
		sync.Mutex

		errors map[APIKeyAndErrorCode]int64
	}
}

const followerFetchIndex = kmsg.MaxKey + 1

// apiLatencyHistograms holds a latency histogram for each request phase of one API. One lock guards all
// histograms, which is cheaper than atomic updates.
type apiLatencyHistograms struct {
	sync.Mutex
	rollingWindow[[phaseCount]DurationHistogram]

	count int64
}

// TimeSinceIfEnabled returns the time since a request arrived. If r is nil, it does not read the clock.
func (r *RequestMetrics) TimeSinceIfEnabled(received time.Time) time.Duration {
	if r == nil {
		return 0
	}
	return time.Since(received)
}

// Observe records a finished request.
func (r *RequestMetrics) Observe(key int16, received time.Time, total time.Duration, t RequestTiming) {
	if r == nil || key < 0 || key > kmsg.MaxKey {
		return
	}
	if t.FromFollower {
		key = followerFetchIndex
	}
	if r.apis[key].Load() == nil {
		r.apis[key].CompareAndSwap(nil, new(apiLatencyHistograms))
	}
	api := r.apis[key].Load()
	api.Lock()
	defer api.Unlock()
	api.count++
	api.advance(received.Add(total))
	phases := &api.current
	phases[RequestQueueTime].observe(t.HandlerBegan)
	if t.WaitMeasured {
		phases[LocalTime].observe(t.HandlerEnded - t.HandlerBegan - t.Waited)
		phases[RemoteTime].observe(t.Waited)
	}
	phases[ResponseQueueTime].observe(t.WriteBegan - t.HandlerEnded)
	phases[ResponseSendTime].observe(total - t.WriteBegan)
	phases[TotalTime].observe(total)
}

// RequestStats describes the requests of one API.
type RequestStats struct {
	Name   string
	Count  int64                          // The number of requests since the node started.
	Recent [phaseCount]*DurationHistogram // Indexed by RequestPhase.
}

// StatsPerAPI returns the request count and the recent latencies of each API that has received a
// request. As in Kafka, a fetch is counted twice: once as Fetch, and once as FetchConsumer or
// FetchFollower. These three entries are always present.
func (r *RequestMetrics) StatsPerAPI(now time.Time) []RequestStats {
	consumers := r.apis[kmsg.Fetch].Load().snapshot(now, "FetchConsumer")
	followers := r.apis[followerFetchIndex].Load().snapshot(now, "FetchFollower")
	fetches := RequestStats{Name: "Fetch", Count: consumers.Count + followers.Count}
	for phase := range phaseCount {
		fetches.Recent[phase] = consumers.Recent[phase].mergedWith(followers.Recent[phase])
	}
	all := []RequestStats{fetches, consumers, followers}
	for key := range int16(followerFetchIndex) {
		if api := r.apis[key].Load(); api != nil && key != int16(kmsg.Fetch) {
			all = append(all, api.snapshot(now, kmsg.NameForKey(key)))
		}
	}
	return all
}

func (api *apiLatencyHistograms) snapshot(now time.Time, name string) RequestStats {
	if api == nil {
		api = new(apiLatencyHistograms)
	}
	api.Lock()
	defer api.Unlock()
	api.advance(now)
	stats := RequestStats{Name: name, Count: api.count}
	for phase := range phaseCount {
		stats.Recent[phase] = api.current[phase].mergedWith(&api.previous[phase])
	}
	return stats
}

// APIKeyAndErrorCode is a pair of an API key and an error code. Response errors are counted per pair.
type APIKeyAndErrorCode struct{ Key, Code int16 }

// CountError counts an error code in a response, unless the code is 0.
func (r *RequestMetrics) CountError(key, code int16) {
	if r == nil || code == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.errors == nil {
		r.mu.errors = map[APIKeyAndErrorCode]int64{}
	}
	r.mu.errors[APIKeyAndErrorCode{key, code}]++
}

// ErrorCounts returns how often each error code was counted.
func (r *RequestMetrics) ErrorCounts() map[APIKeyAndErrorCode]int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.mu.errors)
}

// CountResponseErrors counts all error codes in a response, including those in nested entries such as
// topics and partitions. It reports whether there is an error, also if r is nil.
func (r *RequestMetrics) CountResponseErrors(resp kmsg.Response) (hasError bool) {
	visitErrorCodes(resp, func(code int16) bool {
		if code != 0 {
			r.CountError(resp.Key(), code)
			hasError = true
		}
		return true
	})
	return hasError
}
