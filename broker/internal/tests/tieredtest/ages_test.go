package tieredtest

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/clock"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/internal/node"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

const (
	day          = 24 * time.Hour
	clockProblem = `moldau_node_problems{kind="clock"}`
)

// inBothPlaces runs a test with the topic settings for records on disk, and for records in the bucket.
func inBothPlaces(t *testing.T, test func(t *testing.T, place string)) {
	for name, place := range map[string]string{"on disk": "remote.storage.enable=false ", "in the bucket": ""} {
		t.Run(name, func(t *testing.T) { test(t, place) })
	}
}

func (c *cluster) advance(d time.Duration) {
	c.t.Helper()
	c.must(c.AdvanceClock(c.ctx(), d))
	c.wait(5 * time.Second)
}

func TestDefaultRetentionCountsFromTheWrite(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, place string) {
		run(t, 1, "", place, func(c *cluster) {
			c.produceAt(9, time.Now().Add(-30*day))
			c.wait(10 * time.Second)
			c.advance(6 * day)
			c.restart(1)
			c.wait(10 * time.Second)
			c.expectRecords(1, 0)
			c.produceAt(9, time.Now().Add(-30*day))
			c.advance(2 * day)
			if start := c.offset(earliest); start == 0 || start > 18 {
				t.Errorf("the log begins at %d, but only the first 18 records are old", start)
			}
			c.advance(6 * day)
			c.expectOffset(earliest, 36)
		})
	})
}

func TestRetentionThatIsSetCountsOnlyTimestamps(t *testing.T) {
	for name, tc := range map[string]struct{ broker, topic string }{
		"for the topic":  {"", "retention.ms=604800000"},
		"for the broker": {"log.retention.hours=168", ""},
	} {
		t.Run(name, func(t *testing.T) {
			inBothPlaces(t, func(t *testing.T, place string) {
				run(t, 1, tc.broker, place+tc.topic, func(c *cluster) {
					c.produceAt(9, time.Now().Add(-30*day))
					c.wait(10 * time.Second)
					c.expectOffset(earliest, 18)
				})
			})
		})
	}
}

func TestNewReplicaKeepsTheTimeOfTheWrite(t *testing.T) {
	slow.Test(t)
	run(t, 2, "", "remote.storage.enable=false", func(c *cluster) {
		c.reassign(1)
		c.awaitReplicas(1)
		c.produceAt(9, time.Now().Add(-30*day))
		c.wait(5 * time.Minute)
		c.reassign(2)
		c.awaitReplicas(2)
		c.advance(7*day - 8*time.Minute)
		c.expectOffset(earliest, 0)
		c.advance(4 * time.Minute)
		c.expectOffset(earliest, 18)
	})
}

// runWithClock has a topic that keeps its records for five minutes. The test can set the clock of node 1 wrong.
func runWithClock(t *testing.T, nodes int, place string, play func(c *cluster, setWrongBy func(time.Duration))) {
	t.Helper()
	var wrongBy atomic.Int64
	hooks := &testcluster.Hooks{OnCreate: func(n *node.Node) {
		n.Clock = clock.New(func() time.Time {
			if n.Settings.NodeID == 1 {
				return time.Now().Add(time.Duration(wrongBy.Load()))
			}
			return time.Now()
		}, n.Logger)
	}}
	runIn(t, "", nodes, "", place+"retention.ms=300000", func(c *cluster) {
		c.reassign(1)
		c.awaitReplicas(1)
		c.produce(9)
		c.wait(10 * time.Second)
		play(c, func(d time.Duration) { wrongBy.Store(int64(d)) })
	}, hooks)
}

func TestClockThatStartsAheadDeletesNothing(t *testing.T) {
	slow.Test(t)
	inBothPlaces(t, func(t *testing.T, place string) {
		runWithClock(t, 3, place, func(c *cluster, setWrongBy func(time.Duration)) {
			c.must(c.Stop(1))
			setWrongBy(30 * day)
			c.must(c.Restart(1))
			c.wait(2 * time.Minute)
			c.expectRecords(1, 0)
			c.expectMetric(clockProblem, 1)
			c.wait(4 * time.Minute)
			c.expectOffset(earliest, 18)
			setWrongBy(0)
			c.wait(5 * time.Second)
			c.expectMetric(clockProblem, 0)
		})
	})
}

func TestJumpOfTheOnlyClockDeletesNothing(t *testing.T) {
	slow.Test(t)
	inBothPlaces(t, func(t *testing.T, place string) {
		runWithClock(t, 1, place, func(c *cluster, setWrongBy func(time.Duration)) {
			setWrongBy(30 * day)
			c.wait(time.Minute)
			c.expectLog("the clock has jumped", 1)
			c.must(c.Kill(1))
			c.must(c.Restart(1))
			c.wait(3 * time.Minute)
			c.expectRecords(1, 0)
			c.wait(time.Minute)
			c.expectOffset(earliest, 18)
		})
	})
}

func TestRightClocksDeleteAfterALongShutdownWithANodeDown(t *testing.T) {
	slow.Test(t)
	inBothPlaces(t, func(t *testing.T, place string) {
		runWithClock(t, 3, place, func(c *cluster, _ func(time.Duration)) {
			c.must(c.Stop(1, 2, 3))
			c.wait(30 * day)
			c.must(c.Restart(1, 2))
			c.wait(20 * time.Second)
			c.expectOffset(earliest, 18)
			c.wait(2 * time.Minute)
			c.expectMetric(clockProblem, 0)
			c.expectLog("the clock has jumped", 0)
		})
	})
}
