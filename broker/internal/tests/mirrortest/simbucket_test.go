package mirrortest

import (
	"fmt"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// This file has the operations of the seeds in which each cluster has a bucket: tiering, and restores from its backup.

func (s *sim) bucketSettings() string {
	return fmt.Sprint(withBucket, " moldau.backup.enable=true moldau.backup.interval.ms=", oneOf(s, 1000, 4000, 15000))
}

// segmentSettings makes segments so small that some reach the bucket.
func (s *sim) segmentSettings() string {
	if s.hasBuckets {
		return "segment.ms=1000"
	}
	return ""
}

func (s *sim) bucketOperations() []operation {
	return []operation{{3, s.tier}, {3, s.restoreTarget}, {2, s.restoreSource}}
}

func (s *sim) tier() {
	c, topic := oneOf(s, s.source, s.target), oneOf(s, s.logPartitions()...).Topic
	s.note("a topic is tiered", c.name, topic, c.alter(topic, allTiered))
}

// newestRestorePoint returns the time of the restore point that a restore would take, or zero.
func (c *cluster) newestRestorePoint() (at time.Time) {
	l, err := backup.Reader{Store: c.store, Tries: 1}.List(c.ctx(), "")
	c.must(err)
	for name, noted := range l.Times(time.Now()) {
		if name.Consistent && noted.After(at) {
			at = noted
		}
	}
	return at
}

func (s *sim) loseAndRestore(c *cluster) {
	s.releaseRequests() // No request reaches the nodes of another cluster.
	sleep(2 * lingerTime)
	c.kill()
	c.restore()
	c.start()
}

// restoreTarget may go back to before the last change of sides, or to before the first copy.
func (s *sim) restoreTarget() {
	restorePoint := s.target.newestRestorePoint()
	if restorePoint.IsZero() {
		return
	}
	s.note("the mirror is restored")
	s.loseAndRestore(s.target)
	clear(s.ends)
	s.mayHaveMissed, s.mayHaveOldTrial = true, s.mayHaveOldTrial || restorePoint.Before(s.trialEndedAt)
	if restorePoint.Before(s.settledAt) { // The restore point has all that was allowed then.
		s.onTargetLoss()
		s.settledAt = restorePoint
		s.expectStranded()
	}
	if restorePoint.Before(s.mirroredAt) {
		s.note("a restore undoes the mirror")
		s.heal()
		s.removeWhatOnlyTheOldSideHas()
		s.convertTarget()
		s.settle()
		s.beganAt, s.mirroredAt = time.Now(), time.Now() // Its earlier restore points have no topics, also when it has become the source.
	}
}

// restoreSource may go back to before a topic was made, or to when the source was itself the mirror.
func (s *sim) restoreSource() {
	restorePoint := s.source.newestRestorePoint()
	if !restorePoint.After(s.beganAt) {
		return
	}
	s.note("the source is restored")
	s.rememberSource()
	s.dropPipeline()
	s.loseAndRestore(s.source)
	s.onSourceLoss()
	if s.heal(); restorePoint.Before(s.tookOverAt) {
		s.note("a restore undoes a promotion")
		s.source.promoteAfterLoss(s.target.name)
		s.tookOverAt = time.Now()
	}
	s.partitions = slices.DeleteFunc(s.partitions, func(p client.TopicPartition) bool { return !s.source.has(p) })
	deleted := s.removeWhatOnlyTheOldSideHas()
	for p := range s.ends {
		if slices.Contains(deleted, p.Topic) { // The client's cached metadata may still have the topic.
			s.onTargetLoss()
		}
	}
	s.convertTarget()
	s.mirroredAt = time.Now()
}

// convertTarget does what the guide says after a restore, and on the way back.
func (s *sim) convertTarget() {
	s.expectSoon("liveness", func() error {
		_, err := s.target.try(mirrorstate.Command{Action: mirrorstate.Start, Source: s.source.name, Choice: everything, Existing: true, DeleteOlder: true})
		return err
	})
}

// expectStranded allows the records that the mirror has now, although the source may not have them.
func (s *sim) expectStranded() {
	s.rememberSource()
	stranded := history{}
	for p, logs := range s.readView(s.target).logs {
		stranded[p] = [2][]record{logs[uncommitted].records}
	}
	s.histories, s.hasLost, s.hasEverLost, s.mayBeAhead = append([]history{stranded}, s.histories...), true, true, true
}
