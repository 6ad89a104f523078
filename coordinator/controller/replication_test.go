package controller

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// startPlainBrokers starts brokers whose settings say nothing of min.insync.replicas.
func (c *cluster) startPlainBrokers(ids ...int32) { c.startBrokersWithMinISR(1, ids...) }

// startBrokersWithMinISR starts brokers that register a version of FeatureSafeMinISR.
func (c *cluster) startBrokersWithMinISR(version int16, ids ...int32) {
	for _, id := range ids {
		req := registrationRequest(id, 1)
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: FeatureSafeMinISR, MaxSupportedVersion: version})
		c.epochs[id] = mustSend[*kmsg.BrokerRegistrationResponse](c, req).BrokerEpoch
		c.heartbeat(id)
		c.AdvanceClock(0)
	}
}

func (c *cluster) startControllers(isBroker bool, ids ...int32) {
	for _, id := range ids {
		req := &kmsg.ControllerRegistrationRequest{ControllerID: id}
		if isBroker {
			req.Features = []kmsg.ControllerRegistrationRequestFeature{{Name: FeatureBrokerRole, MaxSupportedVersion: 1}}
		}
		mustSend[*kmsg.ControllerRegistrationResponse](c, req)
		c.AdvanceClock(0)
	}
}

func (c *cluster) wantReplication(replicas []int32, minISR string) {
	c.t.Helper()
	got := slices.Sorted(slices.Values(c.partition("t", 0).Replicas))
	if gotMin := c.shard().topicConfigValue("t", minInsyncReplicas); !slices.Equal(got, replicas) || gotMin != minISR {
		c.t.Errorf("the topic has the replicas %v and min.insync.replicas=%s, want %v and %s", got, gotMin, replicas, minISR)
	}
}

func TestDefaultReplication(t *testing.T) {
	three := []int32{1, 2, 3}
	for name, tc := range map[string]struct {
		cfg      Config
		voters   []int32
		prepare  func(*cluster)
		replicas []int32
		minISR   string
	}{
		"one broker":    {prepare: func(c *cluster) { c.startPlainBrokers(1) }, replicas: []int32{1}, minISR: "1"},
		"two brokers":   {prepare: func(c *cluster) { c.startPlainBrokers(1, 2) }, replicas: []int32{1, 2}, minISR: "1"},
		"three brokers": {prepare: func(c *cluster) { c.startPlainBrokers(three...) }, replicas: three, minISR: "2"},
		"one is down":   {prepare: func(c *cluster) { c.startPlainBrokers(three...); c.stopBroker(3) }, replicas: three, minISR: "2"},
		"one is shutting down": {replicas: three, minISR: "2", prepare: func(c *cluster) {
			c.startPlainBrokers(three...)
			c.createTopics(newAssignedTopic("led", map[int32][]int32{0: {3, 1}}, 0))
			c.heartbeat(3, func(r *kmsg.BrokerHeartbeatRequest) { r.WantShutdown = true })
		}},
		"one was removed": {replicas: []int32{1, 2}, minISR: "2", prepare: func(c *cluster) {
			c.startPlainBrokers(three...)
			c.startControllers(true, three...)
			mustSend[*kmsg.UnregisterBrokerResponse](c, &kmsg.UnregisterBrokerRequest{BrokerID: 3})
		}},
		"two voters are still starting": {voters: three, replicas: three, minISR: "2", prepare: func(c *cluster) {
			c.startControllers(true, three...)
			c.startPlainBrokers(1)
		}},
		"a voter has never started": {voters: three, prepare: func(c *cluster) { c.startPlainBrokers(1, 2) }, replicas: three, minISR: "2"},
		"the brokers' own minimum":  {prepare: func(c *cluster) { c.startBrokersWithMinISR(3, three...) }, replicas: three, minISR: "3"},
		"that of the first broker":  {prepare: func(c *cluster) { c.startBrokersWithMinISR(2, 1) }, replicas: []int32{1}, minISR: "2"},
		"that of only one broker": {
			prepare: func(c *cluster) { c.startBroker(1); c.startBrokersWithMinISR(2, 2) }, replicas: []int32{1, 2}, minISR: "2",
		},
		"the cluster's setting hides that of the brokers": {replicas: three, minISR: "1", prepare: func(c *cluster) {
			c.alterConfigs(KindBroker, "", configEdit{key: minInsyncReplicas, value: "1"})
			c.startBrokersWithMinISR(3, three...)
		}},
		"a voter is only a controller": {voters: three, replicas: []int32{1, 2}, minISR: "1", prepare: func(c *cluster) {
			c.startControllers(false, 3)
			c.startPlainBrokers(1, 2)
		}},
		"dedicated controllers and one broker": {voters: three, prepare: func(c *cluster) { c.startPlainBrokers(4) }, replicas: []int32{4}, minISR: "1"},
		"a broker of Apache Kafka, or with a minimum of its own": {
			prepare: func(c *cluster) { c.startPlainBrokers(1, 2); c.startBroker(3) }, replicas: three, minISR: "1",
		},
		"the controller's own minimum": {cfg: Config{MinInsyncReplicas: 1}, prepare: func(c *cluster) { c.startPlainBrokers(three...) }, replicas: three, minISR: "1"},
		"a minimum that a user has set for the cluster": {replicas: three, minISR: "1", prepare: func(c *cluster) {
			c.alterConfigs(KindBroker, "", configEdit{key: minInsyncReplicas, value: "1"})
			c.startPlainBrokers(three...)
		}},
		"a higher one": {replicas: three, minISR: "3", prepare: func(c *cluster) {
			c.alterConfigs(KindBroker, "", configEdit{key: minInsyncReplicas, value: "3"})
			c.startPlainBrokers(three...)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 0, func(cfg *Config) {
				cfg.MinInsyncReplicas, cfg.Voters = tc.cfg.MinInsyncReplicas, func() []int32 { return tc.voters }
			})
			tc.prepare(c)
			resp := mustSend[*kmsg.CreateTopicsResponse](c, createTopicsRequest(newTopic("t", -1, -1))).Topics[0]
			c.wantReplication(tc.replicas, tc.minISR)
			i := slices.IndexFunc(resp.Configs, func(c kmsg.CreateTopicsResponseTopicConfig) bool { return c.Name == minInsyncReplicas })
			if got := *resp.Configs[i].Value; got != tc.minISR {
				t.Errorf("the response has min.insync.replicas=%s", got)
			}
		})
	}
}

func TestChosenReplicationFactorIsKafkas(t *testing.T) {
	c := newCluster(t, 0, func(cfg *Config) { cfg.ReplicationFactor, cfg.Voters = 1, func() []int32 { return []int32{1, 2, 3} } })
	c.startPlainBrokers(1, 2)
	internal := newTopic("internal", 1, 3)
	internal.UnknownTags.Set(tagged.DefaultReplicas, nil)
	got := mustSend[*kmsg.CreateTopicsResponse](c, createTopicsRequest(newTopic("t", 1, -1), newTopic("three", 1, 3), internal)).Topics
	if got[0].ReplicationFactor != 1 || got[1].ErrorCode != kerr.InvalidReplicationFactor.Code || got[2].ReplicationFactor != 3 {
		t.Errorf("the factors are %d and %d, and the error is %d", got[0].ReplicationFactor, got[2].ReplicationFactor, got[1].ErrorCode)
	}
}

func TestYoungTopicFollowsTheBrokers(t *testing.T) {
	for name, tc := range map[string]struct {
		factor  int16
		between func(*cluster)
		want    []int32
	}{
		"by default":                      {-1, func(*cluster) {}, []int32{1, 2, 3}},
		"after a failover":                {-1, func(c *cluster) { c.Failover() }, []int32{1, 2, 3}},
		"not after a move and a failover": {-1, func(c *cluster) { c.reassign("t", 0, []int32{1}); c.Failover() }, []int32{1}},
		"not if a failover finds it old":  {-1, func(c *cluster) { c.AdvanceClock(youngTopicAge); c.Failover(); c.heartbeat(1) }, []int32{1}},
		"not if one was chosen":           {1, func(*cluster) {}, []int32{1}},
		"not after a move":                {-1, func(c *cluster) { c.reassign("t", 0, []int32{1}) }, []int32{1}},
		"not when it is old":              {-1, func(c *cluster) { c.AdvanceClock(youngTopicAge); c.heartbeat(1) }, []int32{1}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 0)
			c.startPlainBrokers(1)
			c.createTopics(newTopic("t", 1, tc.factor))
			tc.between(c)
			c.startPlainBrokers(2, 3, 4)
			c.wantReplication(tc.want, "2")
			if p := c.partition("t", 0); !slices.Equal(p.Adding, tc.want[1:]) {
				t.Errorf("%v are being added", p.Adding)
			}
		})
	}
}

func TestYoungTopicLeavesAVoterThatIsNoBroker(t *testing.T) {
	for name, tc := range map[string]struct {
		between func(*cluster)
		minISR  string
	}{
		"the assumed minimum goes":     {func(*cluster) {}, "1"},
		"also after a failover":        {func(c *cluster) { c.Failover() }, "1"},
		"the user's own minimum stays": {func(c *cluster) { c.alterConfigs(KindBroker, "", configEdit{key: minInsyncReplicas, value: "2"}) }, "2"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 0, func(cfg *Config) { cfg.Voters = func() []int32 { return []int32{1, 2, 3} } })
			c.startPlainBrokers(1, 2)
			c.createTopics(newTopic("t", 1, -1))
			c.heartbeat(1)
			c.wantReplication([]int32{1, 2, 3}, "2")
			tc.between(c)
			c.startControllers(false, 3)
			c.heartbeat(1)
			c.wantReplication([]int32{1, 2}, tc.minISR)
		})
	}
}

func TestYoungTopicLeavesNoSettings(t *testing.T) {
	c := newCluster(t, 1)
	before, listed := c.shard().configs.Len(), slices.Collect(c.image().ConfigResources())
	c.createTopics(newTopic("t", 1, -1))
	if im := c.image(); !slices.Equal(slices.Collect(im.ConfigResources()), listed) || len(im.DeltaFromPreviousImage().Configs) > 0 {
		t.Errorf("the image shows the settings of %v", slices.Collect(im.ConfigResources()))
	}
	if c.deleteTopic("t"); c.shard().configs.Len() != before {
		t.Error("the deleted topic is still in the metadata")
	}
}

// The last broker of a rolling upgrade brings the higher minimum, while its only replicas wait for it.
func TestHigherMinimumKeepsEligibleLeaders(t *testing.T) {
	c := newCluster(t, 0)
	c.startPlainBrokers(1, 2)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1}}, 0))
	c.stopBroker(1)
	c.startPlainBrokers(3)
	c.wantReplication([]int32{1}, "2")
	if p := c.partition("t", 0); !slices.Equal(p.ELR, []int32{1}) {
		t.Errorf("%+v", p)
	}
}
