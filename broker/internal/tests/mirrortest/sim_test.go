package mirrortest

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// sim plays one seed. `make check WHAT=mirrors/sim SEED=N SEEDS=1` repeats it exactly.
//
// The source has a pipeline that reads the topic in, writes to the topics out*, and keeps a table in the compacted topic kv.
// Operations and faults alternate until the source is lost or the mirror is promoted. Then the sides change.
type sim struct {
	*world
	oracle

	seed            uint64
	rng             *rand.Rand
	source, target  *cluster
	partitions      []client.TopicPartition
	isFlushed       bool // Both clusters sync each record.
	hasBuckets      bool
	tookOverAt      time.Time // Since then the source has not been a mirror.
	mirroredAt      time.Time // Since then the target has been a mirror.
	trialEndedAt    time.Time
	mayHaveOldTrial bool      // A restore of the target has gone back to before trialEndedAt.
	beganAt         time.Time // Since then both clusters have had the first topics.
	fullUntil       time.Time // Disks of the target were full until then.
	fullNodes       []*node
	pipeline        pipeline
	values          int      // Counts the records, so that each has its own value.
	purged          [2]int64 // How far the partitions of the topic in were deleted.
	late            []func() // Each releases requests that were held back.
	steps           []string
	counts          map[string]int
}

const tombstoneTime = 8 * time.Second

func TestSeeds(t *testing.T) {
	slow.Test(t)
	var mu sync.Mutex
	// The check mirrors/sim adds up the counts of its seeds, and fails if one of these stays 0.
	counts := map[string]int{}
	for _, name := range []string{
		"stopped as stale", "stopped as diverged", "a promotion is refused", "a disaster leaves a transaction open", "a disaster repeats work",
		"the mirror is restored", "the source is restored", "a trial is deleted", "a trial overlaps with the source", "a leader dies at a restart", "a partition waits for room",
	} {
		counts[name] = 0
	}
	t.Cleanup(func() {
		for _, name := range slices.Sorted(maps.Keys(counts)) {
			t.Logf("| %s | %d |", name, counts[name])
		}
	})
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inSeededWorld(t, seed, func(w *world) {
				s := newSim(w, seed)
				s.play()
				mu.Lock()
				defer mu.Unlock()
				for name, n := range s.counts {
					counts[name] += n
				}
			})
		})
	}
}

// inSeededWorld is inWorld with seeded random ids. It logs a digest of the brokers' log, which shows whether two runs were equal.
func inSeededWorld(t *testing.T, seed uint64, play func(*world)) {
	cryptotest.SetGlobalRandom(t, seed)
	inWorld(t, func(w *world) {
		for range *order {
			rand.Uint64() // The repeatable runtime draws the order of selects and timers from the same sequence.
		}
		defer func() {
			if w.t.Logf("digest of the run: %x", sha256.Sum256([]byte(w.logged()))); *printsLog {
				w.t.Log(w.logged())
			}
		}()
		play(w)
	})
}

func newEmptySim(w *world, seed uint64) *sim {
	s := &sim{world: w, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), counts: map[string]int{}}
	w.t.Cleanup(func() {
		if w.t.Failed() {
			w.t.Log(strings.Join(s.steps, "\n"))
		}
	})
	return s
}

func newSim(w *world, seed uint64) *sim {
	s := newEmptySim(w, seed)
	s.isFlushed, s.pipeline.hasTransactions = s.oneIn(4), !s.oneIn(3)
	settings := "transaction.abort.timed.out.transaction.cleanup.interval.ms=2000 broker.session.timeout.ms=3000 broker.heartbeat.interval.ms=1000"
	if s.isFlushed {
		settings += " moldau.log.sync=true"
	}
	if s.hasBuckets = seed%4 == 0; s.hasBuckets {
		settings += " " + s.bucketSettings()
	}
	s.source, s.target = w.start("a", oneOf(s, 1, 1, 3), settings), w.start("b", oneOf(s, 1, 3), settings)
	s.addTopic("in", 2, s.segmentSettings())
	s.addTopic("out", 1, s.segmentSettings())
	s.addTopic("kv", 1, compacted, fmt.Sprint("delete.retention.ms=", tombstoneTime.Milliseconds()))
	s.oracle.reset()
	return s
}

func (s *sim) play() {
	for range s.rng.IntN(6) {
		s.feed()
		s.stepPipeline()
	}
	s.target.mirror("a")
	s.awaitTopics()
	s.beganAt, s.mirroredAt = time.Now(), time.Now()
	for range 2 {
		if s.seed%5 == 4 {
			s.tryPipelineHere()
		}
		for range 10 + s.rng.IntN(25) {
			s.step()
		}
		if !oneOf(s, s.promoteAsPlanned, s.changeSides, s.loseSource, s.loseSource)() {
			return
		}
	}
}

func (s *sim) oneIn(n int) bool { return s.rng.IntN(n) == 0 }

func oneOf[T any](s *sim, choices ...T) T { return choices[s.rng.IntN(len(choices))] }

func (s *sim) upTo(d time.Duration) time.Duration { return time.Duration(s.rng.Int64N(int64(d))) }

// note counts what happens, and keeps it for the report of a failure.
func (s *sim) note(what string, details ...any) {
	s.counts[what]++
	s.steps = append(s.steps, time.Now().Format("04:05.000 ")+strings.TrimSpace(fmt.Sprintln(append([]any{what}, details...)...)))
}

type operation struct {
	weight int
	do     func()
}

func (s *sim) step() {
	operations := []operation{
		{10, s.feed},
		{14, s.stepPipeline},
		{4, s.changeTable},
		{3, s.purge},
		{1, s.purgeBeforeTheOutput},
		{2, s.grow},
		{6, s.audit},
		{2, s.probeTarget},
		{1, s.settle},
		{3, func() { s.crashOne(s.source) }},
		{4, func() { s.crashOne(s.target) }},
		{1, s.crashSource},
		{2, s.crashTarget},
		{2, s.disconnect},
		{3, s.pauseTopic},
		{1, s.holdRequests},
		{1, s.outage},
		{1, s.fillDisks},
		{5, s.mendOne},
	}
	if s.hasBuckets {
		operations = append(operations, s.bucketOperations()...)
	}
	total := 0
	for _, o := range operations {
		total += o.weight
	}
	for n, i := s.rng.IntN(total), 0; n >= 0; i++ {
		if n -= operations[i].weight; n < 0 {
			operations[i].do()
		}
	}
	sleep(s.upTo(oneOf(s, 10*time.Millisecond, time.Second, 2*time.Second)))
}

// isWhole reports whether all replicas are in sync, so that the loss of one disk's cache loses nothing.
func (c *cluster) isWhole() bool {
	topics, err := c.cl.ListTopicsWithInternal(c.ctx())
	isWhole := err == nil && !slices.ContainsFunc(c.nodes, func(n *node) bool { return n.broker == nil })
	topics.EachPartition(func(p kadm.PartitionDetail) { isWhole = isWhole && p.Leader >= 0 && len(p.ISR) == len(p.Replicas) })
	return isWhole
}

func (s *sim) crashOne(c *cluster) {
	id := 1 + s.rng.IntN(len(c.nodes))
	switch how := s.rng.IntN(3); {
	case !c.isWhole():
		return
	case how == 0:
		s.note("a node stops", c.name, id)
		c.stop(id)
	case how == 1 && len(c.nodes) > 1:
		s.note("a node loses power", c.name, id)
		c.cutPower(id)
	default:
		s.note("a node is killed", c.name, id)
		c.kill(id)
	}
	if len(c.nodes) == 1 {
		sleep(s.upTo(3 * time.Second))
		c.start()
	}
}

func (s *sim) crashSource() {
	if !s.isFlushed && s.oneIn(2) {
		s.note("the source is killed")
		s.source.kill()
		s.source.start()
		return
	}
	s.rememberSource()
	s.note("the source loses power")
	if s.source.cutPower(); !s.isFlushed {
		s.onSourceLoss()
	}
	s.source.start()
}

func (s *sim) crashTarget() {
	if s.oneIn(2) {
		s.note("the mirror is killed")
		s.target.kill()
	} else {
		s.note("the mirror loses power")
		if s.target.cutPower(); !s.isFlushed {
			s.onTargetLoss()
			s.mayHaveOldTrial, s.mayHaveLostState = !s.trialEndedAt.IsZero(), true
		}
		elect := s.findVanishedLogs()
		defer elect()
	}
	sleep(s.upTo(3 * time.Second))
	s.target.start()
}

func (s *sim) disconnect() {
	s.note("the link is cut")
	s.setDisconnected(true)
}

func (s *sim) command(action mirrorstate.Action, topics ...string) error {
	_, err := s.target.try(mirrorstate.Command{Action: action, Source: s.source.name, Topics: topics})
	return err
}

func (s *sim) pauseTopic() {
	topic := oneOf(s, s.partitions...).Topic
	s.note("a topic is paused", topic, s.command(mirrorstate.Pause, topic))
}

// holdRequests makes requests of the coordinator arrive after it has given them up, perhaps after a promotion.
func (s *sim) holdRequests() {
	s.note("requests are held back")
	s.hold()
	if s.feed(); s.oneIn(2) {
		s.pauseTopic()
	}
	s.stepPipeline()
	s.stepPipeline()
	sleep(s.upTo(3 * time.Second))
	s.late = append(s.late, s.letNewRequestsPass())
}

func (s *sim) releaseRequests() {
	for _, release := range s.late {
		release()
	}
	s.late = nil
}

// outage lets the source's cleaner remove tombstones and markers that the mirror has not seen.
func (s *sim) outage() {
	s.note("a long outage")
	if s.oneIn(2) {
		s.setDisconnected(true)
	} else {
		_ = s.command(mirrorstate.Pause, "kv")
	}
	s.changeTable()
	s.source.compactAway("kv", oneOf(s, tombstoneTime/8, tombstoneTime+time.Second))
}

func (s *sim) mendOne() {
	switch s.rng.IntN(4) {
	case 0:
		s.note("the link is mended")
		s.setDisconnected(false)
	case 1:
		s.note("all topics are resumed", s.command(mirrorstate.Resume))
	case 2:
		s.note("all nodes start")
		s.source.start()
		s.target.start()
	default:
		s.note("late requests arrive")
		s.releaseRequests()
	}
}
