package controller

import (
	"testing"
	"time"
)

// keepBeating lets time pass while all three brokers send heartbeats, and while their probes get the result r.
func (c *watchedCluster) keepBeating(d time.Duration, r ProbeResult) {
	for end := c.Now().Add(d); c.Now().Before(end); c.AdvanceClock(ShortHeartbeatInterval) {
		for id := int32(1); id <= 3; id++ {
			c.beat(id, uint64(id))
		}
		c.answerProbes(r)
	}
}

func TestRestartedBrokerStaysFencedUntilItIsReached(t *testing.T) {
	silent, accepted := ProbeResult{}, ProbeResult{Accepted: true}
	for name, tc := range map[string]struct {
		before func(*watchedCluster) // While broker 2 is down.
		probes ProbeResult
		after  time.Duration
		fenced bool
	}{
		"its address is silent":               {nil, silent, arrivalPatience - time.Second, true},
		"its address stays silent":            {nil, silent, arrivalPatience + time.Second, false},
		"its address accepts":                 {nil, accepted, time.Second, false},
		"its address refuses":                 {nil, ProbeResult{Refused: true}, time.Second, false},
		"the controller reaches no broker":    {func(c *watchedCluster) { c.Failover() }, silent, time.Second, false},
		"a new controller reaches the others": {func(c *watchedCluster) { c.Failover(); c.beat(3, 3); c.answerProbes(accepted) }, silent, time.Second, true},
		"a partition has no leader without it": {func(c *watchedCluster) {
			c.createTopics(newAssignedTopic("alone", map[int32][]int32{0: {2}}, 0))
			c.kill(2)
		}, silent, time.Second, false},
		"writes wait for it": {func(c *watchedCluster) {
			c.createTopics(newTopic("strict", 1, 3, "min.insync.replicas=3"))
			c.kill(2)
		}, silent, time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newWatchedCluster(t, true)
			if tc.before != nil {
				tc.before(c)
			}
			c.restart(2)
			c.keepBeating(tc.after, tc.probes)
			if got := c.isFenced(2); got != tc.fenced {
				t.Errorf("fenced: %v, want %v", got, tc.fenced)
			}
		})
	}
}

// restart registers a new process of a broker.
func (c *watchedCluster) restart(id int32) {
	c.kill(uint64(id))
	if code := c.register(id, 2); code != 0 {
		c.t.Fatalf("the registration of broker %d got error %d", id, code)
	}
}
