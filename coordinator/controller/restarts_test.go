package controller

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/protocol/config"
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
