package controller

import (
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file has the defaults of replication. If the user has set nothing, a topic gets one replica on each broker, up to three,
// and a cluster of three brokers has min.insync.replicas=2. docs/internals/adr/0045-default-replication.md has the reasons.

// Features in the registration of a node. No cluster finalizes them.
const (
	// FeatureBrokerRole means that a controller is also a broker.
	FeatureBrokerRole = "moldau.broker.role"
	// FeatureSafeMinISR has the min.insync.replicas of a broker's own settings as its highest version, or 1 if they have none.
	// A broker whose settings say 1 leaves the feature out, as Apache Kafka does.
	FeatureSafeMinISR = "moldau.safe.min.isr"
)

// chosenResource is a broker id that no node can have. It has chosenKey if a user has set min.insync.replicas=1 for the
// cluster. The cluster's own setting cannot tell, because its first controller also stores the default there.
// It has assumedKey while the safe value rests on a voter that has never started, and may be no broker.
const (
	chosenResource = "-5"
	chosenKey      = "moldau.chosen.min.insync.replicas"
	assumedKey     = "moldau.assumed.min.insync.replicas"
)

func (s *Shard) hasMinISRNote(key string) bool {
	return s.resourceConfig(ConfigResource{KindBroker, chosenResource})[key] != ""
}

// minISRNote returns the record that sets a key of chosenResource, or deletes it if value is nil.
func minISRNote(key string, value *string) *metadata.ConfigRecord {
	return &metadata.ConfigRecord{ResourceType: int8(KindBroker), ResourceName: chosenResource, Name: key, Value: value}
}

// youngTopicAge is how long a topic with the default replication factor waits for the brokers that start after its creation.
// An older topic may be large, so an operator decides when it is copied.
const youngTopicAge = 10 * time.Minute

// A topic that has taken the default replication factor in a cluster of fewer than three brokers has its time of creation as the
// setting of a broker name that no node can have. The setting stays until the topic is reassigned or deleted.
const (
	creationPrefix = "-6."
	creationKey    = "moldau.created.ms"
)

func creationResource(topic kafkaid.ID) ConfigResource {
	return ConfigResource{KindBroker, creationPrefix + hex.EncodeToString(topic[:])}
}

// HasCreationTime reports whether a resource only says since when a topic waits for more brokers.
func (r ConfigResource) HasCreationTime() bool {
	return r.Kind == KindBroker && strings.HasPrefix(r.Name, creationPrefix)
}

func creationRecord(topic kafkaid.ID, created time.Time) *metadata.ConfigRecord {
	return creationResource(topic).record(creationKey, new(strconv.FormatInt(created.UnixMilli(), 10)))
}

// expectedBrokers returns the brokers that can take a replica now or later. Those that are shutting down, and the voters
// that have not registered as brokers yet, count as fenced.
func (s *clusterState) expectedBrokers(voters []int32) (all []*Broker) {
	for b := range btreeValues(s.brokers) {
		if b.acceptsNewReplicas() {
			all = append(all, &Broker{ID: b.ID, Rack: b.Rack, Fenced: !b.IsActive()})
		}
	}
	var someAreBrokers, someAreNot bool
	var starting, unknown []*Broker
	for _, id := range voters {
		_, isBroker := s.brokers.Get(id)
		switch c, isController := s.controllers.Get(id); {
		case isBroker:
			someAreBrokers = true
		case !isController:
			unknown = append(unknown, &Broker{ID: id, Fenced: true})
		case c.Features[FeatureBrokerRole].Max >= 1:
			starting = append(starting, &Broker{ID: id, Fenced: true})
		default:
			someAreNot = true
		}
	}
	if someAreBrokers && !someAreNot && s.level >= metadata.Level37IV0 { // Before that level, no controller registers.
		starting = append(starting, unknown...) // A voter that has never started is probably like the others.
	}
	return append(all, starting[:min(len(starting), max(config.SafeReplicas-len(all), 0))]...)
}

func defaultReplicas(expected []*Broker) int { return min(max(len(expected), 1), config.SafeReplicas) }

// ReplicationDefaults returns the present defaults of the broker settings in config.ReplicationFactors.
func (im *Image) ReplicationDefaults(voters []int32) map[string]string {
	defaults, n := map[string]string{}, strconv.Itoa(defaultReplicas(im.state.expectedBrokers(voters)))
	for _, name := range config.ReplicationFactors {
		defaults[name] = n
	}
	return defaults
}

// takesDefaultReplicas reports whether neither the request nor a setting has chosen the replicas of a new topic.
func (s *Shard) takesDefaultReplicas(t *kmsg.CreateTopicsRequestTopic) bool {
	_, isAsked := tagged.Find(&t.UnknownTags, tagged.DefaultReplicas)
	return len(t.ReplicaAssignment) == 0 && (isAsked || t.ReplicationFactor == -1 && s.cfg.ReplicationFactor == 0)
}

// countKnownBrokers counts the registered brokers, and the voters that have said that they are brokers, too.
func (s *Shard) countKnownBrokers() int {
	n := s.brokers.Len()
	for _, id := range s.cfg.Voters() {
		_, isBroker := s.brokers.Get(id)
		if c, ok := s.controllers.Get(id); ok && !isBroker && c.Features[FeatureBrokerRole].Max >= 1 {
			n++
		}
	}
	return n
}

// raiseMinISR returns the record that replaces a cluster-wide min.insync.replicas of 1 that nobody has chosen, or nil. The new
// value is the highest in the settings of this controller and the brokers. If they have none, three brokers get the safe one.
// The eligible leader replicas stay, because a higher minimum lets no leader commit without them.
func (s *Shard) raiseMinISR(brokers int) *metadata.ConfigRecord {
	stored := s.defaultBrokerConfig()[minInsyncReplicas]
	if stored != "" && stored != "1" || s.hasMinISRNote(chosenKey) {
		return nil
	}
	highest, mayWantOne := s.cfg.MinInsyncReplicas, s.cfg.MinInsyncReplicas == 1
	for b := range btreeValues(s.brokers) {
		own := int(b.Features[FeatureSafeMinISR].Max)
		highest, mayWantOne = max(highest, own), mayWantOne || own == 0
	}
	if highest <= 1 && !mayWantOne && brokers >= config.SafeReplicas {
		highest = config.SafeMinISR
	}
	if highest <= 1 || mayWantOne && stored == "" { // Without a stored value, each broker applies its own.
		return nil
	}
	return &metadata.ConfigRecord{ResourceType: int8(KindBroker), Name: minInsyncReplicas, Value: new(strconv.Itoa(highest))}
}

// raiseMinISRForNewTopics is raiseMinISR, but also counts the voters that have never started, so that no topic begins unprotected.
// It returns the new value, and the records that store it.
func (s *Shard) raiseMinISRForNewTopics() (value *string, recs []metadata.Record) {
	if r := s.raiseMinISR(s.countKnownBrokers()); r != nil {
		return r.Value, []metadata.Record{r}
	}
	if r := s.raiseMinISR(len(s.expectedBrokers(s.cfg.Voters()))); r != nil {
		return r.Value, []metadata.Record{r, minISRNote(assumedKey, r.Value)}
	}
	return nil, nil
}

// reviewMinISR returns the records that fit min.insync.replicas to the nodes that are known by now. It lowers only an assumed value.
func (s *Shard) reviewMinISR() []metadata.Record {
	if !s.hasMinISRNote(assumedKey) {
		if r := s.raiseMinISR(s.countKnownBrokers()); r != nil {
			return []metadata.Record{r}
		}
		return nil
	}
	recs := []metadata.Record{minISRNote(assumedKey, nil)}
	if s.countKnownBrokers() >= config.SafeReplicas {
		return recs
	}
	for _, id := range s.cfg.Voters() {
		_, isBroker := s.brokers.Get(id)
		if _, isController := s.controllers.Get(id); !isBroker && !isController {
			return nil
		}
	}
	recs = append(recs, minISRConfigRecord(new("1"), ""))
	return append(recs, s.clearELR(recs)...)
}

// noteChosenMinISR returns the records that keep chosenResource true after a user's changes of settings.
func (s *Shard) noteChosenMinISR(changes []metadata.Record) (notes []metadata.Record) {
	for _, r := range changes {
		c, ok := r.(*metadata.ConfigRecord)
		if !ok || c.Name != minInsyncReplicas || ConfigResourceType(c.ResourceType) != KindBroker || c.ResourceName != "" {
			continue
		}
		if s.hasMinISRNote(assumedKey) {
			notes = append(notes, minISRNote(assumedKey, nil))
		}
		if c.Value != nil && *c.Value == "1" {
			notes = append(notes, minISRNote(chosenKey, c.Value))
		} else if s.hasMinISRNote(chosenKey) {
			notes = append(notes, minISRNote(chosenKey, nil))
		}
	}
	return notes
}

// youngTopicsTimerKey is the key of the timer that calls fitYoungTopics.
type youngTopicsTimerKey struct{}

// noteYoungTopic returns the record that lets a new topic follow the brokers, if the cluster may still be starting. Dedicated
// controllers, and brokers that meet in ZooKeeper, cannot know how many brokers will come.
func (s *Shard) noteYoungTopic(st *handlerContext, t *kmsg.CreateTopicsRequestTopic, id kafkaid.ID) []metadata.Record {
	if !s.takesDefaultReplicas(t) || s.brokers.Len() >= config.SafeReplicas {
		return nil
	}
	return []metadata.Record{creationRecord(id, st.Now)}
}

// forgetYoungTopic returns the record that leaves the replicas of a topic to the operator.
func (s *Shard) forgetYoungTopic(name string) []metadata.Record {
	t, ok := s.topics.Get(name)
	if !ok || s.resourceConfig(creationResource(t.ID)) == nil {
		return nil
	}
	return []metadata.Record{creationResource(t.ID).record(creationKey, nil)}
}

// isYoung reports whether a topic follows the brokers. Its time of creation may come from a clock that was ahead.
func (s *Shard) isYoung(t *Topic, now time.Time) bool {
	created, err := strconv.ParseInt(s.resourceConfig(creationResource(t.ID))[creationKey], 10, 64)
	return err == nil && now.Sub(time.UnixMilli(created)).Abs() < youngTopicAge
}

// reviewYoungTopics is called when the expected brokers may have changed.
func (s *Shard) reviewYoungTopics(st *handlerContext) { st.setTimer(youngTopicsTimerKey{}, st.Now) }

// fitYoungTopics gives the young topics replicas on the brokers that have come since their creation. It takes away
// those on a voter that has turned out to be no broker.
func (s *Shard) fitYoungTopics(st *handlerContext) (recs []metadata.Record) {
	expected := s.expectedBrokers(s.cfg.Voters())
	for t := range btreeValues(s.topics) {
		if !s.isYoung(t, st.Now) {
			continue
		}
		for _, p := range t.Partitions {
			target := s.fittedReplicas(p, expected)
			added, removed := sliceDifference(target, p.Replicas), sliceDifference(p.Replicas, target)
			if len(added)+len(removed) == 0 || s.reserveReplicas(st, t.Name, added) != nil {
				continue
			}
			if len(recs) == maxPartitionChanges {
				s.reviewYoungTopics(st)
				return recs
			}
			c := s.newPartitionChange(t, p, s.minISR(t))
			c.replicas, c.adding = target, sliceDifference(slices.Concat(p.Adding, added), removed)
			recs = append(recs, c.toRecord())
		}
	}
	return recs
}

func (s *Shard) fittedReplicas(p *Partition, expected []*Broker) []int32 {
	target := slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool {
		_, isBroker := s.brokers.Get(id)
		c, isController := s.controllers.Get(id)
		return !isBroker && isController && c.Features[FeatureBrokerRole].Max < 1 && !p.hasHadRecordsOn(id)
	})
	for _, b := range expected {
		if len(target) < config.SafeReplicas && !b.Fenced && !slices.Contains(target, b.ID) {
			target = append(target, b.ID)
		}
	}
	return target
}

// hasHadRecordsOn reports whether a replica may have committed records that no other one has.
func (p *Partition) hasHadRecordsOn(broker int32) bool {
	return isLeaderless(p) || slices.Contains(p.ISR, broker) || slices.Contains(p.ELR, broker)
}
