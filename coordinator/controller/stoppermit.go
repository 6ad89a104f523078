package controller

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/tagged/stoppermit"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file gives the permission to stop to one holder at a time. docs/internals/adr/0031-permission-to-stop.md has the reasons.

// The permit is stored as a setting of a broker id that no node can have, so that no request for settings can change it.
const (
	permitResource = "-2"
	permitKey      = "moldau.stop.permit"
)

// maxPermitHolders keeps the stored permit below the 32 KiB that a setting may have.
const maxPermitHolders = 500

const (
	// permitReview is the shortest time between two checks whether the holders are back.
	permitReview = 250 * time.Millisecond
	// permitReviewPerReplica lengthens it, because a check may visit all partitions for each holder. A visit takes about
	// 12 ns for each replica, so the checks take less than a hundredth of the controller's time.
	permitReviewPerReplica = 3 * time.Microsecond
)

// storedPermit has no point in time, because the clocks of two controllers may differ.
type storedPermit struct {
	// Processes has the incarnation ids of the holders when they got the permit, by node id.
	Processes map[int32]string `json:"processes"`
	Millis    int64            `json:"ms"`
}

// permitWatch is what only the active controller knows of the permit.
type permitWatch struct {
	since    time.Time         // When this controller gave the permit, or became active.
	arrivals map[int32]arrival // Of the holders that are only controllers.
}

type permitTimerKey struct{}

func (s *Shard) permit() (p storedPermit, isHeld bool) {
	text, ok := s.resourceConfig(ConfigResource{KindBroker, permitResource})[permitKey]
	return p, ok && json.Unmarshal([]byte(text), &p) == nil
}

func (p storedPermit) holders() []int32 { return slices.Sorted(maps.Keys(p.Processes)) }

func permitRecord(value *string) []metadata.Record {
	return []metadata.Record{&metadata.ConfigRecord{ResourceType: int8(KindBroker), ResourceName: permitResource, Name: permitKey, Value: value}}
}

// startPermitWatch lets the time of the permit begin.
func (s *Shard) startPermitWatch(st *handlerContext) {
	s.permitWatch = permitWatch{since: st.Now, arrivals: map[int32]arrival{}}
	st.setTimer(permitTimerKey{}, st.Now.Add(permitReview))
}

// changePermit answers the field stoppermit.Change.
func (s *Shard) changePermit(st *handlerContext, req stoppermit.Request) ([]metadata.Record, stoppermit.Permit, *APIError) {
	nodes := slices.Compact(slices.Sorted(slices.Values(req.Nodes)))
	if len(nodes) == 0 || len(nodes) > maxPermitHolders || req.Millis < 0 || req.Millis > stoppermit.MaxDuration.Milliseconds() {
		return nil, stoppermit.Permit{}, newAPIError(kerr.InvalidRequest,
			"A permission to stop is for 1 to %d nodes, and lasts at most %v.", maxPermitHolders, stoppermit.MaxDuration)
	}
	switch now := s.describePermit(st); {
	case len(now.Nodes) > 0 && !slices.Equal(now.Nodes, nodes), len(now.Nodes) == 0 && req.Millis == 0:
		return nil, now, nil
	case req.Millis == 0:
		return permitRecord(nil), stoppermit.Permit{}, nil
	}
	p := storedPermit{Processes: map[int32]string{}, Millis: req.Millis}
	for _, id := range nodes {
		p.Processes[id] = s.processOf(id)
	}
	text, _ := json.Marshal(p) // It has only numbers and strings.
	s.startPermitWatch(st)
	return permitRecord(new(string(text))), stoppermit.Permit{Nodes: nodes, LeftMillis: req.Millis}, nil
}

// processOf returns the incarnation id with which a node has registered, or "".
func (s *Shard) processOf(id int32) string {
	if b, ok := s.brokers.Get(id); ok {
		return hex.EncodeToString(b.Incarnation[:])
	}
	if c, ok := s.controllers.Get(id); ok {
		return hex.EncodeToString(c.Incarnation[:])
	}
	return ""
}

// describePermit returns the permit. It is free if it has run out or its holders are back, even if it is still stored.
func (s *Shard) describePermit(st *handlerContext) stoppermit.Permit {
	p, isHeld := s.permit()
	left := p.Millis - st.Now.Sub(s.permitWatch.since).Milliseconds()
	if !isHeld || left <= 0 {
		return stoppermit.Permit{}
	}
	for _, id := range p.holders() {
		if why := s.whyNotBack(st, id, p.Processes[id]); why != "" {
			return stoppermit.Permit{Nodes: p.holders(), LeftMillis: left, Awaits: fmt.Sprintf("node %d %s", id, why)}
		}
	}
	return stoppermit.Permit{}
}

// whyNotBack continues the sentence "node 1 ...". It returns "" if the node has returned, or is not needed any more.
func (s *Shard) whyNotBack(st *handlerContext, id int32, process string) string {
	b, isBroker := s.brokers.Get(id)
	_, hasReplica := s.replicaCounts.Get(id)
	lags := func(_ *Topic, p *Partition) bool {
		return !isLeaderless(p) && slices.Contains(p.Replicas, id) && !slices.Contains(p.ISR, id) && !slices.Contains(p.Adding, id)
	}
	switch {
	case (!isBroker || b.Fenced && !hasReplica) && !slices.Contains(s.cfg.Voters(), id):
		return "" // A cluster that shrinks must not wait for the nodes that it has given up.
	case s.processOf(id) == process:
		return "has not restarted yet"
	case !isBroker && s.awaitsController(st, id):
		return "cannot be reached yet"
	case isBroker && !b.IsActive():
		return "is still fenced"
	case isBroker && s.hasPartition(lags):
		return "is not in sync yet"
	}
	return ""
}

func (s *Shard) hasPartition(matches func(*Topic, *Partition) bool) bool {
	for t := range btreeValues(s.topics) {
		if slices.ContainsFunc(t.Partitions, func(p *Partition) bool { return matches(t, p) }) {
			return true
		}
	}
	return false
}

// deleteEndedPermit deletes the permit when it has ended, so that a later trouble of its holder does not revive it.
func (s *Shard) deleteEndedPermit(st *handlerContext) []metadata.Record {
	p, isHeld := s.permit()
	if !isHeld {
		return nil
	}
	if len(s.describePermit(st).Nodes) == 0 {
		return permitRecord(nil)
	}
	// The next node does not wait for this timer, because each question makes its own look.
	var pause time.Duration
	for replicas := range btreeValues(s.replicaCounts) {
		pause += time.Duration(replicas) * time.Duration(len(p.Processes)) * permitReviewPerReplica
	}
	st.setTimer(permitTimerKey{}, st.Now.Add(max(pause, permitReview)))
	return nil
}
