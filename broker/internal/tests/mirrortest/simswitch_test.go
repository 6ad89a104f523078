package mirrortest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file has the three ways in which the mirror of the simulation takes over. Each reports whether the old side follows.

// promote tries a command under the faults that there are, and under one more. It then mends them, and repeats the command.
func (s *sim) promote(command mirrorstate.Command) {
	command.Action, command.Source = mirrorstate.Promote, s.source.name
	first := make(chan error, 1)
	go func() {
		_, err := s.target.try(command)
		first <- err
	}()
	switch sleep(s.upTo(oneOf(s, 20*time.Millisecond, 1500*time.Millisecond))); s.rng.IntN(5) {
	case 0:
		s.crashOne(s.target)
	case 1:
		s.releaseRequests()
	case 2:
		if !command.SourceIsLost {
			s.crashOne(s.source)
		}
	}
	err := <-first
	if err == nil {
		return
	}
	if s.note("a promotion is refused", err); !command.SourceIsLost {
		s.heal()
	}
	s.expectSoon("liveness", func() error {
		if _, err = s.target.try(command); err != nil && !command.SourceIsLost {
			s.note("a promotion is refused", err)
			if _ = s.recopyStopped(); strings.Contains(err.Error(), "moldau mirror verify") {
				s.verifyGaps()
			}
		}
		return err
	})
}

// verifyGaps does what a promotion asks for. The settings never change here, so only a loss explains a difference.
func (s *sim) verifyGaps() {
	s.note("gaps are verified")
	for job := time.Now().String(); ; {
		reply, err := s.target.try(mirrorstate.Command{Action: mirrorstate.Verify, Source: s.source.name, Job: job})
		if err != nil {
			return
		}
		if found := slices.DeleteFunc(reply.Progress.Findings, func(f mirrorstate.Finding) bool { return f.Unchecked }); len(found) > 0 {
			if !s.hasEverLost {
				s.violate("M8", "verify finds %+v", found)
			}
			s.onTargetLoss()
			_ = s.command(mirrorstate.Recopy, found[0].Topic)
		}
		if reply.Progress.Done {
			return
		}
	}
}

func (s *sim) promoteAsPlanned() bool {
	s.note("a planned promotion")
	s.stopClients()
	s.promote(mirrorstate.Command{})
	s.checkPlanned()
	s.takeOver()
	return false
}

// stopClients may leave a transaction open, which the promotion must wait for.
func (s *sim) stopClients() {
	if s.hasLost || s.mayHaveOldTrial { // No promotion can know that only offsets were lost, or that a deleted trial is back.
		s.settle()
	}
	if s.pipeline.read != nil && !s.oneIn(4) {
		s.stepPipeline()
	}
	s.dropPipeline()
}

func (s *sim) checkPlanned() {
	if err := s.compareEndsAfterPromotion(); err != nil {
		s.violate("M6", "%v", err)
	}
	s.mayBeAhead = false
	s.audit()
	s.checkTable()
}

func (s *sim) compareEndsAfterPromotion() error {
	for _, p := range s.partitions {
		if !s.target.has(p) {
			return fmt.Errorf("%v is missing", p)
		}
		if here, there := s.target.readPartition(p.Topic, p.Partition, committed), s.source.readPartition(p.Topic, p.Partition, committed); here.end != there.end {
			return fmt.Errorf("%v ends at %d here, and at %d at the source", p, here.end, there.end)
		}
	}
	if here, there := s.target.offsetsIn(), s.source.offsetsIn(); here != there {
		return fmt.Errorf("the group has the offsets %v here, and %v at the source", here, there)
	}
	return nil
}

// changeSides has a producer that writes to the old side for as long as that lets it.
func (s *sim) changeSides() bool {
	s.note("the sides change")
	s.stopClients()
	var producer sync.WaitGroup
	done := make(chan struct{})
	stop := sync.OnceFunc(func() { close(done); producer.Wait() })
	defer stop()
	producer.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-done:
				return
			case <-time.After(time.Duration(i) * 20 * time.Millisecond):
				_ = s.source.tryProduce("out", 0, fmt.Sprint("busy", i))
			}
		}
	})
	s.promote(mirrorstate.Command{Reverse: s.target.name})
	stop()
	s.expectReadOnly(s.source)
	s.checkPlanned()
	s.takeOver()
	s.settle()
	s.mirroredAt, s.tookOverAt = time.Now(), time.Now()
	return true
}

func (s *sim) loseSource() bool {
	s.note("the source is lost")
	s.audit()
	for range s.rng.IntN(3) {
		oneOf(s, s.feed, s.stepPipeline)()
	}
	if s.seed%3 == 1 {
		s.loseLeaderAtRestart()
		sleep(2 * time.Second) // The followers that it has held back still raise the high watermark.
	}
	s.rememberSource()
	s.setDisconnected(true)
	s.dropPipeline()
	s.source.kill()
	sleep(s.upTo(2 * time.Second))
	sleep(time.Until(s.fullUntil.Add(5 * time.Second))) // Followers that were full still raise the high watermark.
	before := s.readView(s.target)
	s.promote(mirrorstate.Command{SourceIsLost: true})
	s.checkAfterLoss(before)

	s.partitions = slices.DeleteFunc(s.partitions, func(p client.TopicPartition) bool { return !s.target.has(p) })
	s.mayRepeat, s.maySkip = true, s.maySkip || s.mayBeAhead || s.mayHaveMissed
	hasLateRequests := len(s.late) > 0
	if s.takeOver(); hasLateRequests {
		sleep(2 * lingerTime)
		if late := s.source.status(s.target.name).Partitions; len(late) > 0 {
			s.violate("M3", "%s is a mirror after the promotion", late[0].Topic)
		}
	}
	if s.oneIn(2) {
		return false
	}
	s.note("the old side returns")
	s.heal()
	s.removeWhatOnlyTheOldSideHas()
	s.convertTarget()
	s.expectStranded()
	s.settle()
	s.mirroredAt, s.tookOverAt = time.Now(), time.Now()
	return true
}

// loseLeaderAtRestart kills a leader that has begun again behind purged records, before a follower has done so.
func (s *sim) loseLeaderAtRestart() {
	if len(s.target.nodes) == 1 || !s.target.isWhole() || s.hasLost {
		return
	}
	s.setDisconnected(true)
	s.feed()
	s.rememberSource()
	had, end := s.target.readPartition("in", 0, uncommitted).end, s.source.readPartition("in", 0, committed).stable
	if end <= had || s.source.tryDeleteRecords("in", 0, end) != nil {
		return
	}
	s.mayHaveMissed, s.purged[0] = true, end
	s.rewire(func() { s.mu.isDisconnected, s.mu.noOffsets = false, s.target.name })
	defer s.rewire(func() { s.mu.noOffsets = "" })
	sleep(3 * time.Second)
	s.setDisconnected(true)
	if start := s.target.readPartition("in", 0, uncommitted).start; start == end {
		s.note("a leader dies at a restart", had, start)
		s.target.kill(s.target.leader("in"))
		if l := s.target.readPartition("in", 0, uncommitted); l.end < start {
			s.violate("M2", "a leader has begun again at offset %d, and the log of the next one ends at %d", start, l.end)
		}
	}
}

// removeWhatOnlyTheOldSideHas deletes the topics of which the disaster has lost whole partitions, and returns their names.
func (s *sim) removeWhatOnlyTheOldSideHas() (deleted []string) {
	s.await(func() error {
		topics, err := s.target.cl.ListTopics(s.ctx())
		if s.seed%3 != 0 { // The other seeds also lose the state of the mirrors.
			delete(topics, config.MirrorsTopic)
		}
		for name, t := range topics {
			if err == nil && !slices.Contains(s.partitions, client.TopicPartition{Topic: name, Partition: int32(len(t.Partitions) - 1)}) {
				_, err = s.target.cl.DeleteTopic(s.ctx(), name)
				deleted = append(deleted, name)
			}
		}
		return err
	})
	return deleted
}

func (s *sim) checkAfterLoss(before view) {
	var after view
	s.expectSoon("M7", func() error {
		after = s.readView(s.target)
		for p, logs := range after.logs {
			if l := logs[committed]; l.stable < l.end {
				return fmt.Errorf("%v has a transaction that is open since offset %d", p, l.stable)
			}
		}
		return nil
	})
	for p, logs := range before.logs {
		if logs[committed].stable < logs[committed].end {
			s.note("a disaster leaves a transaction open", p)
		}
		if was, is := logs[committed].records, after.logs[p][committed].records; !slices.Equal(between(was, after.logs[p][committed].start, logs[committed].end), is) {
			s.violate("M7", "the promotion has changed the committed records of %v from %v to %v", p, was, is)
		}
	}
	for i, offset := range after.offsets { // The promotion gives a group without an offset the log start, where it began anyway.
		if before.offsets[i] == 0 && offset == after.logs[client.TopicPartition{Topic: "in", Partition: int32(i)}][committed].start {
			after.offsets[i] = 0
		}
	}
	s.checkGroup(after)
}

// takeOver lets the clients work on the promoted side.
func (s *sim) takeOver() {
	inputs := maps.Clone(s.current())
	s.source, s.target = s.target, s.source
	s.releaseRequests()
	s.reset()
	for _, p := range s.partitionsOf("in") { // A disaster has lost the newest ones.
		kept := between(inputs[p][uncommitted], 0, s.source.readPartition(p.Topic, p.Partition, committed).end)
		s.current()[p] = [2][]record{kept, kept}
	}
	for range 3 {
		s.feed()
	}
	s.drain()
	s.rememberSource()
	results, invariant := s.readView(s.source).results(), map[bool]string{false: "M6", true: "M5"}[s.mayRepeat]
	for _, p := range s.partitionsOf("in") {
		for _, r := range s.current()[p][committed] {
			switch n := results[r.key()]; {
			case n == 0 && !s.maySkip, n > 1 && !s.mayRepeat && s.pipeline.hasTransactions:
				s.violate(invariant, "the input %s at offset %d of %v has %d results", r.key(), r.Offset, p, n)
			case n > 1 && s.pipeline.hasTransactions:
				s.note("a disaster repeats work", r.key())
			}
		}
	}
}
