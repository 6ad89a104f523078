package mirrortest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit"
)

// oracle has what the simulation knows without asking the mirror.
type oracle struct {
	// histories has what the source has shown. The last one is the current, and each earlier one has ended with a loss.
	histories []history
	ends      map[client.TopicPartition]int64 // Of the mirror, at the last audit.
	settledAt time.Time

	// Each of these allows something, until the mirror has settled again.
	hasLost       bool // The source may have lost records, so the mirror may diverge.
	mayBeAhead    bool // All replicas of the mirror have lost power, so its groups may be ahead.
	mayHaveMissed bool // The source has deleted records that the mirror may not have had.

	// These stay, because they describe the records of the pipeline.
	mayRepeat, maySkip bool
	hasEverLost        bool
	// mayHaveLostState is true once the mirror has lost power without syncs. It may have forgotten a divergence then, so it
	// stops a partition whose last batch the source no longer has.
	mayHaveLostState bool
}

// history has the records of each partition at both isolation levels, also those that were deleted later.
type history map[client.TopicPartition][2][]record

func (o *oracle) reset() {
	*o = oracle{
		histories: []history{{}}, ends: map[client.TopicPartition]int64{}, settledAt: time.Now(), mayHaveMissed: true,
		mayRepeat: o.mayRepeat, maySkip: o.maySkip, hasEverLost: o.hasEverLost, mayHaveLostState: o.mayHaveLostState,
	}
}

func (o *oracle) current() history { return o.histories[len(o.histories)-1] }

func (o *oracle) onSourceLoss() {
	o.histories, o.hasLost, o.hasEverLost = append(o.histories, maps.Clone(o.current())), true, true
	o.mayRepeat, o.maySkip = true, true
}

func (o *oracle) onTargetLoss() {
	clear(o.ends)
	o.mayBeAhead, o.mayHaveMissed = true, true
}

func (s *sim) violate(invariant, format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("seed %d violates %s: %s", s.seed, invariant, fmt.Sprintf(format, args...))
}

func (s *sim) expectSoon(invariant string, check func() error) {
	s.t.Helper()
	if err := testkit.Poll(2*time.Minute, pollInterval, check); err != nil {
		s.violate(invariant, "%v", err)
	}
}

func between(records []record, from, to int64) []record {
	return slices.DeleteFunc(slices.Clone(records), func(r record) bool { return r.Offset < from || r.Offset >= to })
}

// logPartitions leaves out the compacted topic, whose records differ with the time of the cleaners.
func (s *sim) logPartitions() []client.TopicPartition {
	return slices.Concat(s.partitionsOf("in"), s.partitionsOf("out"))
}

func (s *sim) rememberSource() {
	for _, p := range s.logPartitions() {
		known := s.current()[p]
		for isolation := range known {
			l := s.source.readPartition(p.Topic, p.Partition, int8(isolation))
			known[isolation] = append(between(known[isolation], 0, l.start), l.records...)
		}
		s.current()[p] = known
	}
}

// has reports whether the cluster has a partition.
func (c *cluster) has(p client.TopicPartition) (has bool) {
	c.await(func() error {
		topics, err := c.cl.ListTopics(c.ctx(), p.Topic)
		_, has = topics[p.Topic].Partitions[p.Partition]
		return err
	})
	return has
}

func (s *sim) awaitTopics() {
	s.expectSoon("liveness", func() error {
		if i := slices.IndexFunc(s.partitions, func(p client.TopicPartition) bool { return !s.target.has(p) }); i >= 0 {
			return fmt.Errorf("%v has no mirror", s.partitions[i])
		}
		return nil
	})
}

// view is what a consumer gets of a cluster. The offsets were read before the logs.
type view struct {
	offsets [2]int64
	logs    map[client.TopicPartition][2]partitionLog
}

func (s *sim) readView(c *cluster) view {
	v := view{c.offsetsIn(), map[client.TopicPartition][2]partitionLog{}}
	for _, p := range s.logPartitions() {
		if c.has(p) {
			v.logs[p] = [2]partitionLog{c.readPartition(p.Topic, p.Partition, uncommitted), c.readPartition(p.Topic, p.Partition, committed)}
		}
	}
	return v
}

// results counts the committed results for each input.
func (v view) results() map[string]int {
	counts := map[string]int{}
	for p, logs := range v.logs {
		for _, r := range logs[committed].records {
			if p.Topic != "in" {
				counts[r.key()]++
			}
		}
	}
	return counts
}

// audit checks what must hold at any time.
func (s *sim) audit() {
	s.note("an audit")
	v := s.readView(s.target)
	s.rememberSource()
	s.checkRecords(v)
	s.checkGroup(v)
}

func (s *sim) checkRecords(v view) {
	for p, logs := range v.logs {
		all, decided := logs[uncommitted], logs[committed]
		if !slices.ContainsFunc(s.histories, func(h history) bool { return slices.Equal(all.records, between(h[p][uncommitted], all.start, all.end)) }) {
			s.violate(map[bool]string{false: "M1", true: "M2"}[s.hasLost], "the source has never had %v as %v; it has %v", p, all, s.current()[p][uncommitted])
		}
		if want := between(s.current()[p][committed], decided.start, decided.stable); !s.hasLost && !slices.Equal(decided.records, want) {
			s.violate("M1", "%v has the committed records %v, and the source %v", p, decided, want)
		}
		if all.end < s.ends[p] {
			s.violate("M2", "the end of %v has gone from %d to %d", p, s.ends[p], all.end)
		}
		s.ends[p] = all.end
	}
}

func (s *sim) checkGroup(v view) {
	results := v.results()
	for index, offset := range v.offsets {
		p := client.TopicPartition{Topic: "in", Partition: int32(index)}
		l := v.logs[p][uncommitted]
		if s.mayBeAhead {
			return
		}
		if offset > l.end {
			s.violate("M5", "the group has the offset %d in %v, which ends at %d", offset, p, l.end)
		}
		if !s.mayHaveMissed { // Otherwise the group would go on at the log start.
			offset = max(offset, l.start)
		}
		for _, r := range between(s.current()[p][uncommitted], 0, offset) {
			if results[r.key()] == 0 && !s.maySkip {
				s.violate("M5", "the group would go on at offset %d of %v, but the result for offset %d is not here", offset, p, r.Offset)
			}
		}
	}
}

func (s *sim) probeTarget() {
	p := oneOf(s, s.partitions...)
	if s.target.has(p) && s.target.tryProduce(p.Topic, p.Partition, "probe") == nil {
		s.violate("M3", "a producer has written to the mirror %v", p)
	}
}

func (s *sim) heal() {
	s.setDisconnected(false)
	s.releaseRequests()
	s.source.start()
	s.target.start()
}

// recopyStopped does what the runbook says. It returns an error while a partition does not copy.
func (s *sim) recopyStopped() error {
	var problem error
	status := s.target.status(s.source.name)
	if text := fmt.Sprint(status.Problems); strings.Contains(text, "recopy") && (s.hasEverLost || s.isPurgeUndone()) {
		s.onTargetLoss()
		return cmp.Or(s.command(mirrorstate.Recopy), errors.New(text))
	}
	for _, p := range status.Partitions {
		if p.Reason != "" {
			problem = fmt.Errorf("%s-%d is %s: %s", p.Topic, p.Index, p.Reason, p.Detail)
		}
		switch p.Reason {
		case mirrorstate.Paused:
			return cmp.Or(s.command(mirrorstate.Resume), problem)
		case mirrorstate.Diverged, mirrorstate.Stale:
			hasCause := s.hasLost || s.mayHaveLostState && strings.HasPrefix(p.Detail, "__moldau_mirrors has lost records")
			if p.Reason == mirrorstate.Diverged && !hasCause || p.Reason == mirrorstate.Stale && time.Since(s.settledAt) < tombstoneTime/2 {
				s.violate("liveness", "without a cause, %v", problem)
			}
			s.note("stopped as "+string(p.Reason), p.Topic)
			s.onTargetLoss()
			return cmp.Or(s.command(mirrorstate.Recopy, p.Topic), problem)
		}
	}
	return problem
}

// settle ends all faults. The mirror must then get all that the source has.
func (s *sim) settle() {
	s.heal()
	if s.hasLost { // A recopy would hide a mix of two histories.
		_ = s.command(mirrorstate.Resume)
		sleep(5 * time.Second)
		s.audit()
	}
	s.note("the mirror settles")
	s.drain()
	s.awaitTopics()
	s.expectSoon("liveness", func() error {
		if err := s.recopyStopped(); err != nil {
			return err
		}
		s.deleteRestoredTrial()
		return s.compareEnds()
	})
	s.histories, s.settledAt = []history{s.current()}, time.Now()
	s.hasLost, s.mayBeAhead, s.mayHaveMissed = false, false, false
	s.audit()
	s.checkTable()
}

func (s *sim) compareEnds() error {
	for _, p := range s.partitions {
		there, err := s.source.tryRead(p.Topic, p.Partition, committed)
		here, otherErr := s.target.tryRead(p.Topic, p.Partition, committed)
		if err = cmp.Or(err, otherErr); err != nil {
			return err
		}
		if here.start < there.start || here.end != there.end || here.stable != here.end {
			return fmt.Errorf("%v has [%d, %d) here, decided up to %d, and [%d, %d) at the source", p, here.start, here.end, here.stable, there.start, there.end)
		}
	}
	if here, there := s.target.offsetsIn(), s.source.offsetsIn(); here != there {
		status := s.target.status(s.source.name)
		return fmt.Errorf("the group has the offsets %v here, and %v at the source; moved: %v; %s %v", here, there, status.MovedGroups, status.HeldBy, status.Problems)
	}
	return nil
}

func (s *sim) checkTable() {
	if here, there := s.target.readPartition("kv", 0, committed), s.source.readPartition("kv", 0, committed); tableOf(here) != tableOf(there) {
		s.violate("M8", "the table is %s here, and %s at the source\n%v\n%v", tableOf(here), tableOf(there), here, there)
	}
}

func (s *sim) expectReadOnly(c *cluster) {
	s.expectSoon("liveness", func() error {
		err := c.tryProduce("out", 0, "probe")
		if err == nil {
			s.violate("M3", "both clusters take producers")
		}
		if errors.Is(err, kerr.PolicyViolation) {
			return nil
		}
		return err
	})
}
