package telemetry

import (
	"maps"
	"time"
)

// sweepInterval is the minimum time between two scans for expired series while the store handles
// pushes.
const sweepInterval = time.Second

type metricSample struct {
	key   seriesKey
	value float64
	delta bool
}

// clientMetricsStore holds the series of each client's last push. Only one goroutine at a time may use it.
type clientMetricsStore struct {
	pushes    map[clientLabels]storedClientMetrics // No entry is empty.
	series    int                                  // The total over all pushes, at most maxSeries.
	byOwner   map[seriesOwner]int                  // No entry is 0 or above maxSeriesPerOwner.
	nextSweep time.Time
}

type storedClientMetrics struct {
	values  map[seriesKey]float64
	deltas  []seriesKey // The series whose values are sums of deltas.
	expires time.Time
}

// replaceClientSeries replaces the series of one client, and returns the number of samples that did not fit.
// It never evicts the series of other clients.
func (s *clientMetricsStore) replaceClientSeries(now time.Time, from clientLabels, samples []metricSample, lifetime time.Duration) (dropped int) {
	if !now.Before(s.nextSweep) {
		s.removeExpired(now)
	}
	previous, values := s.pushes[from], map[seriesKey]float64{}
	var deltas []seriesKey
	s.remove(from)
	room := min(maxSeries-s.series, maxSeriesPerOwner-s.byOwner[from.seriesOwner])
	for _, next := range samples {
		if _, duplicate := values[next.key]; duplicate || len(values) == room {
			dropped++
			continue
		}
		if next.delta {
			next.value += previous.values[next.key]
			deltas = append(deltas, next.key)
		}
		values[next.key] = next.value
	}
	for _, key := range previous.deltas { // franz-go omits a delta of zero, but the sum must not restart.
		if _, pushed := values[key]; !pushed && len(values) < min(room, maxPointsPerPush) {
			values[key], deltas = previous.values[key], append(deltas, key)
		}
	}
	if len(values) > 0 {
		s.pushes[from] = storedClientMetrics{values, deltas, now.Add(lifetime)}
		s.countSeries(from.seriesOwner, len(values))
	}
	return dropped
}

func (s *clientMetricsStore) remove(from clientLabels) {
	s.countSeries(from.seriesOwner, -len(s.pushes[from].values))
	delete(s.pushes, from)
}

func (s *clientMetricsStore) countSeries(owner seriesOwner, change int) {
	if s.byOwner == nil {
		s.byOwner = map[seriesOwner]int{}
	}
	s.series += change
	if s.byOwner[owner] += change; s.byOwner[owner] == 0 {
		delete(s.byOwner, owner)
	}
}

func (s *clientMetricsStore) removeExpired(now time.Time) {
	s.nextSweep = now.Add(sweepInterval)
	for from, push := range s.pushes {
		if !now.Before(push.expires) {
			s.remove(from)
		}
	}
}

// snapshot returns a copy of all series that have not expired.
func (s *clientMetricsStore) snapshot(now time.Time) map[seriesKey]float64 {
	s.removeExpired(now)
	all := make(map[seriesKey]float64, s.series)
	for _, push := range s.pushes {
		maps.Copy(all, push.values)
	}
	return all
}
