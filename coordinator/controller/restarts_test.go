package controller

import (
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func TestRestartIsStoredOnlyForTheLeaderOfTheSameMirror(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopics(kmsg.CreateTopicsRequestTopic{Topic: "t", NumPartitions: restartsPerResource + 1, ReplicationFactor: 2})
	topic, _ := c.image().Topic("t")
	p := topic.Partitions[restartsPerResource]
	id := logreport.PartitionID{TopicID: topic.ID, Partition: p.ID}
	link := config.MirrorLink{Source: "a", Cluster: "c", SinceMs: 7}
	paused, later := link, link
	paused.Paused, later.SinceMs = true, 8
	for _, step := range []struct {
		name          string
		link          config.MirrorLink
		broker, epoch int32
		to, want      int64
	}{
		{"promoted", config.MirrorLink{}, p.Leader, p.LeaderEpoch, 10, 0},
		{"paused", paused, p.Leader, p.LeaderEpoch, 10, 0},
		{"another link", later, p.Leader, p.LeaderEpoch, 10, 0},
		{"a follower", link, p.Replicas[1], p.LeaderEpoch, 10, 0},
		{"another epoch", link, p.Leader, p.LeaderEpoch + 1, 10, 0},
		{"the leader", link, p.Leader, p.LeaderEpoch, 10, 10},
		{"a late request", link, p.Leader, p.LeaderEpoch, 5, 10},
	} {
		c.shard().configs.Set(configKey(ConfigResource{KindTopic, "t"}), map[string]string{config.Mirror: step.link.String()})
		req := &kmsg.AssignReplicasToDirsRequest{BrokerID: step.broker, BrokerEpoch: c.epochs[step.broker]}
		logreport.Restarts.Put(&req.UnknownTags, []logreport.RestartRequest{
			{PartitionID: id, To: step.to, MirrorSinceMs: link.SinceMs, LeaderEpoch: step.epoch},
		})
		if mustSend[*kmsg.AssignReplicasToDirsResponse](c, req); c.image().Restart(id).To != step.want {
			t.Errorf("%s: the restart is %+v", step.name, c.image().Restart(id))
		}
	}
	if slices.ContainsFunc(slices.Collect(c.image().ConfigResources()), ConfigResource.HasRestarts) {
		t.Error("the restarts are listed as settings")
	}
	if c.deleteTopic("t"); c.image().Restart(id).To != 0 {
		t.Error("a deleted topic keeps its restart")
	}
}

// askForRestart makes t a mirror, and lets the leader of its first partition ask for a restart at offset 10.
func (c *cluster) askForRestart() logreport.PartitionID {
	topic, _ := c.image().Topic("t")
	p, link := topic.Partitions[0], config.MirrorLink{Source: "a", Cluster: "c", SinceMs: 7}
	id := logreport.PartitionID{TopicID: topic.ID}
	c.shard().configs.Set(configKey(ConfigResource{KindTopic, "t"}), map[string]string{config.Mirror: link.String()})
	req := &kmsg.AssignReplicasToDirsRequest{BrokerID: p.Leader, BrokerEpoch: c.epochs[p.Leader]}
	logreport.Restarts.Put(&req.UnknownTags, []logreport.RestartRequest{{PartitionID: id, To: 10, MirrorSinceMs: link.SinceMs, LeaderEpoch: p.LeaderEpoch}})
	mustSend[*kmsg.AssignReplicasToDirsResponse](c, req)
	return id
}

func TestRestartWaitsForReplicasThatCanReadIt(t *testing.T) {
	for version, want := range map[int16]int64{1: 0, MirrorsVersion: 10} {
		c := newCluster(t, 1)
		req := registrationRequest(2, 1)
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: FeatureMirrors, MaxSupportedVersion: version})
		c.epochs[2] = mustSend[*kmsg.BrokerRegistrationResponse](c, req).BrokerEpoch
		c.heartbeat(2)
		c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2}}, 0))
		if id := c.askForRestart(); c.image().Restart(id).To != want {
			t.Errorf("with a follower of version %d, the restart is %+v", version, c.image().Restart(id))
		}
	}
}

// A controller of Apache Kafka 4.4 crashes at any other broker name.
func TestStoredBrokerNamesAreNumbers(t *testing.T) {
	c := newCluster(t, 1)
	c.createTopics(newTopic("t", 1, -1))
	id := c.askForRestart()
	restarted, names := newMetadataReplayer(c.shard().supported), map[string]bool{}
	for r := range SnapshotRecords(c.image()) {
		record, _ := metadata.DecodeRecord(r.Value) // The replay reports an error.
		if set, ok := record.(*metadata.ConfigRecord); ok && set.ResourceType == int8(KindBroker) && set.ResourceName != "" {
			names[set.ResourceName] = true
		}
		if err := restarted.replay(0, r.Value); err != nil {
			t.Fatal(err)
		}
	}
	if got := slices.Sorted(maps.Keys(names)); !slices.Equal(got, []string{"-4", "-6"}) {
		t.Errorf("the snapshot has the broker names %q", got)
	}
	if restarted.restart(id).To != 10 || restarted.resourceConfig(creationResource(id.TopicID))[creationKey] == "" {
		t.Error("the snapshot has lost the restart or the time of creation")
	}
}
