package sim

import (
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file has throttled moves: what the operator sets, and how the brokers apply it.

// forgottenRate is a throttle, in bytes per second, with which the cluster must still heal in time.
const forgottenRate = 30_000

// moveWithThrottle moves a partition under a rate at which it takes long or never ends. Afterwards the operator
// raises the rate but leaves the throttle in place, so it also slows the replicas that later faults hit.
func (a action) moveWithThrottle() {
	lists := pick(a.dice, []string{config.LeaderThrottledReplicas}, []string{config.FollowerThrottledReplicas},
		[]string{config.LeaderThrottledReplicas, config.FollowerThrottledReplicas})
	a.w.setConfigs(kmsg.ConfigResourceTypeTopic, parts[a.Part], "*", lists...)
	a.w.setThrottleRates(pick(a.dice, 0, 300, 3000))
	a.w.clients.after(retryPause, func() { a.reassignPartition([]int32{1, 2, 3, 4}) })
	a.w.clients.after(millis(a.ForMs), func() { a.w.setThrottleRates(forgottenRate) })
}

// raiseLowThrottle repeats the last request of moveWithThrottle if it was lost or overtaken.
func (w *simulation) raiseLowThrottle() {
	if im := w.history.image; im != nil && brokerSettings(im).Int(config.LeaderThrottledRate) < forgottenRate {
		w.setThrottleRates(forgottenRate)
	}
}

func (w *simulation) setThrottleRates(rate int) {
	w.setConfigs(kmsg.ConfigResourceTypeBroker, "", strconv.Itoa(rate), config.LeaderThrottledRate, config.FollowerThrottledRate)
}

func (w *simulation) setConfigs(kind kmsg.ConfigResourceType, resource, value string, names ...string) {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: resource}
	for _, name := range names {
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	w.tellController(&kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}})
}

func brokerSettings(im *controller.Image) config.SettingValueGetter {
	return config.LayeredSettings{ClusterDefault: im.ResourceConfig(controller.KindBroker, "")}.BrokerSettingGetter()
}

// applyThrottles sets the rates of an image, and returns the settings of its topics.
func (p *process) applyThrottles(im *controller.Image) func(topic string) replica.TopicConfig {
	p.replicas.Throttles().Leader.SetRate(time.Now(), brokerSettings(im).Int(config.LeaderThrottledRate))
	p.replicas.Throttles().Follower.SetRate(time.Now(), brokerSettings(im).Int(config.FollowerThrottledRate))
	return func(topic string) replica.TopicConfig {
		cfg := p.w.topicConfig(topic)
		if im.ResourceConfig(controller.KindTopic, topic)[config.MinInsyncReplicas] == "1" {
			cfg.MinISR = 1
		}
		cfg.SetThrottledReplicas(im.ResourceConfig(controller.KindTopic, topic), p.id)
		return cfg
	}
}

// followerMustWait reports whether the follower throttle delays the next fetch, and then schedules it.
func (p *process) followerMustWait(k partitionIndex) bool {
	if !p.replica(k).Throttle().IsSlowed() {
		return false
	}
	bytes, wait := p.replicas.Throttles().Follower.Allowance(time.Now())
	if bytes == 0 {
		p.w.countCoverage(followerSlowed)
		p.setAlarm(&p.throttleAlarms[k], time.Now().Add(wait), func() { p.sendFollowerFetch(k) })
	}
	return bytes == 0
}

// readForFollower reads what the leader throttle allows. wait is the time after which it may allow more.
func (p *process) readForFollower(r *replica.Partition, req reads.Request) (res *readResult, wait time.Duration) {
	slowed, wait := r.SlowsFollower(time.Now(), req.Follower.ID, req.Offset), fetchWait
	if slowed {
		at := p.w.history.assigned[partitionIndexOf(r)]
		if r.ID().TopicID == p.w.history.topicIDs[partitionIndexOf(r)] && at.LeaderEpoch == r.LeaderAndISR().LeaderEpoch && slices.Contains(at.ISR, req.Follower.ID) {
			failInvariant("throttles spare the ISR", "node %d slows node %d, which is in the ISR of %s", p.id, req.Follower.ID, r.Topic())
		}
		bytes, refused := p.replicas.Throttles().Leader.Allowance(time.Now())
		if req.MaxBytes, req.MinOne = min(req.MaxBytes, bytes), bytes > 0; bytes == 0 {
			p.w.countCoverage(leaderSlowed)
			wait = refused
		}
	}
	res = readReplica(r, req)
	r.Throttle().ChargeLeader(time.Now(), len(res.records), slowed)
	return res, wait
}
