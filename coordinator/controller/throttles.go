package controller

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// throttleGrace is how long a temporary throttle stays without a move. A tool sets the throttle first,
// and then starts its moves.
const throttleGrace = 10 * time.Second

type throttleTimerKey struct{}

// watchTemporaryThrottles starts the grace time again if the records set a temporary throttle.
func watchTemporaryThrottles(st *handlerContext, recs []metadata.Record) {
	if slices.ContainsFunc(recs, func(r metadata.Record) bool {
		c, ok := r.(*metadata.ConfigRecord)
		return ok && c.Value != nil && config.IsTemporaryThrottle(c.Name, *c.Value)
	}) {
		st.setTimer(throttleTimerKey{}, st.Now.Add(throttleGrace))
	}
}

// temporaryThrottles returns a record that deletes it for each temporary throttle. The rates are last.
func (s *Shard) temporaryThrottles() (deletions []*metadata.ConfigRecord) {
	add := func(r ConfigResource, names []string) {
		for _, name := range names {
			if config.IsTemporaryThrottle(name, s.resourceConfig(r)[name]) {
				deletions = append(deletions, &metadata.ConfigRecord{ResourceType: int8(r.Kind), ResourceName: r.Name, Name: name})
			}
		}
	}
	for t := range btreeValues(s.topics) {
		add(ConfigResource{KindTopic, t.Name}, config.ThrottleLists)
	}
	add(ConfigResource{KindBroker, ""}, config.ThrottleRates)
	return deletions
}

// deleteTemporaryThrottles deletes the temporary throttles whose moves have ended. A tool that was killed
// leaves them behind, and they would slow down a replica that must catch up after a failure.
func (s *Shard) deleteTemporaryThrottles(st *handlerContext) (recs []metadata.Record) {
	inUse := false
	for _, r := range s.temporaryThrottles() {
		t, isList := s.topics.Get(r.ResourceName)
		if isList && slices.ContainsFunc(t.Partitions, (*Partition).isReassigning) || !isList && inUse || len(recs) == maxRecords {
			inUse = true
			continue
		}
		recs = append(recs, r)
	}
	if inUse {
		st.setTimer(throttleTimerKey{}, st.Now.Add(throttleGrace))
	}
	return recs
}
