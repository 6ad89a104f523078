package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/stoppermit"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func (c *cluster) reserve(d time.Duration, nodes ...int32) (stoppermit.Permit, int16) {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	stoppermit.Change.Put(&req.UnknownTags, stoppermit.Request{Nodes: nodes, Millis: d.Milliseconds()})
	resp := mustSend[*kmsg.AlterPartitionAssignmentsResponse](c, req)
	p, _ := stoppermit.Answer.Get(&resp.UnknownTags)
	return p, resp.ErrorCode
}

// catchUp lets the leaders of the topic "t" take all replicas into the ISR.
func (c *cluster) catchUp() {
	t, _ := c.image().Topic("t")
	for _, p := range t.Partitions {
		req := isrRequest(p.Leader, c.epochs[p.Leader], t.ID,
			kmsg.AlterPartitionRequestTopicPartition{Partition: p.ID, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, NewISR: p.Replicas})
		req.Version = 2
		mustSend[*kmsg.AlterPartitionResponse](c, req)
	}
}

func (c *cluster) registerController(id int32, run byte) {
	mustSend[*kmsg.ControllerRegistrationResponse](c, &kmsg.ControllerRegistrationRequest{
		ControllerID: id, IncarnationID: kafkaid.ID{run}, Listeners: []kmsg.ControllerRegistrationRequestListener{{Name: "CONTROLLER", Host: "c.example", Port: 9093}},
	})
}

func TestPermitToStop(t *testing.T) {
	const voter, minute = 7, time.Minute
	silent, accepted := ProbeResult{}, ProbeResult{Accepted: true}
	comeBack := func(c *watchedCluster) { c.restart(2); c.keepBeating(time.Second, accepted) }
	for name, tc := range map[string]struct {
		holder int32
		play   func(*watchedCluster)
		awaits string // Empty if broker 3 gets the permit afterwards.
	}{
		"the holder still runs":   {2, func(c *watchedCluster) { c.keepBeating(minute-2*time.Second, accepted) }, "node 2 has not restarted yet"},
		"the time is over":        {2, func(c *watchedCluster) { c.AdvanceClock(minute) }, ""},
		"the holder has renewed":  {2, func(c *watchedCluster) { c.reserve(2*minute, 2); c.AdvanceClock(minute) }, "node 2 has not restarted yet"},
		"the holder has released": {2, func(c *watchedCluster) { c.reserve(0, 2) }, ""},
		"another node releases":   {2, func(c *watchedCluster) { c.reserve(0, 3) }, "node 2 has not restarted yet"},
		"the holder is down":      {2, func(c *watchedCluster) { c.kill(2) }, "node 2 has not restarted yet"},
		"it cannot be reached":    {2, func(c *watchedCluster) { c.restart(2); c.keepBeating(time.Second, silent) }, "node 2 is still fenced"},
		"it is back":              {2, comeBack, "node 2 is not in sync yet"},
		"it is in sync":           {2, func(c *watchedCluster) { comeBack(c); c.catchUp() }, ""},
		"it was in sync, and has failed": {2, func(c *watchedCluster) {
			comeBack(c)
			c.catchUp()
			c.AdvanceClock(permitReview)
			c.kill(2)
		}, ""},
		"the next controller has a clock that is ahead": {2, func(c *watchedCluster) { c.ShiftWallClock(time.Hour); c.Failover() }, "node 2 has not restarted yet"},
		"the time is over at the next controller":       {2, func(c *watchedCluster) { c.Failover(); c.AdvanceClock(minute) }, ""},
		"an empty broker still runs":                    {4, func(*watchedCluster) {}, "node 4 has not restarted yet"},
		"an empty broker is down":                       {4, func(c *watchedCluster) { c.keepBeating(10*time.Second, accepted) }, ""},
		"a controller still runs":                       {voter, func(*watchedCluster) {}, "node 7 has not restarted yet"},
		"a controller cannot be reached": {voter, func(c *watchedCluster) {
			c.registerController(voter, 2)
			c.keepBeating(arrivalPatience-2*time.Second, silent)
		}, "node 7 cannot be reached yet"},
		"a controller is back": {voter, func(c *watchedCluster) { c.registerController(voter, 2); c.keepBeating(time.Second, accepted) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := newWatchedCluster(t, true, func(cfg *Config) { cfg.Voters = func() []int32 { return []int32{1, voter} } })
			c.registerController(voter, 1)
			c.startBroker(4)
			if p, _ := c.reserve(minute, tc.holder); !slices.Equal(p.Nodes, []int32{tc.holder}) {
				t.Fatalf("a free permit was not given: %+v", p)
			}
			tc.play(c)
			want := []int32{tc.holder}
			if tc.awaits == "" {
				want = []int32{3}
			}
			if p, _ := c.reserve(minute, 3); !slices.Equal(p.Nodes, want) || p.Awaits != tc.awaits {
				t.Errorf("the permit is %+v, want the nodes %v and %q", p, want, tc.awaits)
			}
			for r := range c.image().ConfigResources() {
				if r.Name == permitResource {
					t.Error("the permit is listed as a setting")
				}
			}
		})
	}
}

// A look may visit all partitions once for each holder.
func TestLargePermitIsReviewedLessOften(t *testing.T) {
	c := newWatchedCluster(t, true)
	c.createTopics(kmsg.CreateTopicsRequestTopic{Topic: "large", NumPartitions: 300, ReplicationFactor: 3})
	holders := make([]int32, maxPermitHolders)
	for i := range holders {
		holders[i] = int32(i)
	}
	c.reserve(2*permitReview, holders...)
	for _, step := range []struct {
		after    time.Duration
		isStored bool
	}{{permitReview, true}, {2 * permitReview, true}, {time.Second, false}} {
		c.AdvanceClock(step.after)
		if _, isStored := c.shard().permit(); isStored != step.isStored {
			t.Fatalf("after another %v, the permit is stored: %v", step.after, isStored)
		}
	}
}

func TestPermitToStopRefusesBadRequests(t *testing.T) {
	c := newCluster(t, 1)
	many := make([]int32, maxPermitHolders+1)
	for i := range many {
		many[i] = int32(i)
	}
	for name, r := range map[string]struct {
		d     time.Duration
		nodes []int32
	}{
		"no node": {time.Minute, nil}, "too many nodes": {time.Minute, many},
		"too long": {stoppermit.MaxDuration + time.Millisecond, many[1:2]}, "a negative time": {-time.Minute, many[1:2]},
	} {
		if _, code := c.reserve(r.d, r.nodes...); code != kerr.InvalidRequest.Code {
			t.Errorf("%s: error %d, want INVALID_REQUEST", name, code)
		}
	}
}
