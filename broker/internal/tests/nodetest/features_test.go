package nodetest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// raiseFeatures asks a node to raise feature levels, and lets all nodes apply the result.
func (n *testCluster) raiseFeatures(at int, levels map[string]int16, validateOnly bool) error {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.ValidateOnly = validateOnly
	for _, name := range slices.Sorted(maps.Keys(levels)) {
		req.FeatureUpdates = append(req.FeatureUpdates, kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: name, MaxVersionLevel: levels[name], UpgradeType: 1})
	}
	resp := mustRequest[*kmsg.UpdateFeaturesResponse](n.t, n.client(at).SeedBrokers()[0], req)
	time.Sleep(time.Second)
	if resp.ErrorMessage != nil && resp.ErrorCode != 0 {
		return fmt.Errorf("%s: %w", *resp.ErrorMessage, kerr.ErrorForCode(resp.ErrorCode))
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

// launchAtLevel starts three nodes with static voters, whose cluster begins with the given metadata.version.
func (n *testCluster) launchAtLevel(level metadata.VersionLevel) {
	n.t.Helper()
	for id := 1; id <= 3; id++ {
		n.disks[id] = vfs.NewMemFS()
		_, err := offline.Format(broker.Config{
			FS: n.disks[id], Dir: "/data", ClusterID: givenClusterID, InitialFeatureLevels: map[string]int16{metadata.FeatureMetadataVersion: int16(level)},
			Settings: map[string]string{
				"node.id": fmt.Sprint(id), "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093", "controller.quorum.voters": "1@node-1:9093,2@node-2:9093,3@node-3:9093",
			},
		}, offline.FirstVoters{})
		mustSucceed(n.t, err)
	}
	n.launchThreeNodes("broker,controller")
}

// expectVoters checks the ids of the voters, and that each of them fetches with its directory id.
func (n *testCluster) expectVoters(at int, want ...int32) {
	n.t.Helper()
	time.Sleep(10 * time.Second)
	var got []int32
	q := n.describeQuorum(at).Topics[0].Partitions[0]
	for _, v := range q.CurrentVoters {
		if v.ReplicaDirectoryID != (kafkaid.ID{}) && v.LogEndOffset == q.HighWatermark {
			got = append(got, v.ReplicaID)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) || len(q.CurrentVoters) != len(want) {
		n.t.Fatalf("want the voters %v, got %+v", want, q)
	}
}

// TestFeaturesRiseFromEveryFormat raises all features of a cluster at once, from each level after which the
// metadata records change. Afterwards the cluster must be like a new one, so it knows a new disk.
func TestFeaturesRiseFromEveryFormat(t *testing.T) {
	slow.Test(t)
	for level := metadata.Level33IV3; level < metadata.NewestLevel; level++ {
		if !(level + 1).HasRecordFormatChangedSince(level) {
			continue
		}
		t.Run(level.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				n.launchAtLevel(level)
				n.launch(4, "broker") // It has to ask the controllers for the cluster id.
				n.awaitReady(4)
				n.createTopic(1, "t", 1, 3)
				produce(t, n.client(1), "t", 0, 3)

				levels := metadata.NewestLevel.DefaultFeatureLevels()
				levels[metadata.FeatureMetadataVersion], levels[metadata.FeatureKRaftVersion] = int16(metadata.NewestLevel), 1
				mustSucceed(t, n.raiseFeatures(4, levels, false))
				n.expectVoters(4, 1, 2, 3)
				im := n.all[4].env.Image()
				if got := n.all[4].env.Features().Finalized; !maps.Equal(got, levels) || len(slices.Collect(im.Controllers())) != 3 {
					t.Errorf("the levels are %v, and %d controllers are registered", got, len(slices.Collect(im.Controllers())))
				}
				p, _ := im.Partition("t", 0)
				for i, id := range p.Replicas {
					if b, _ := im.Broker(id); !slices.Equal(b.Dirs, p.Directories[i:i+1]) {
						t.Errorf("broker %d has the directories %v, and its replica is in %v", id, b.Dirs, p.Directories[i])
					}
				}

				n.stopNode(int(p.Leader))
				n.disks[int(p.Leader)] = nil
				n.launch(int(p.Leader), map[bool]string{true: "broker", false: "broker,controller"}[p.Leader == 4])
				n.awaitReady(int(p.Leader))
				cl := n.client(1)
				produce(t, cl, "t", 3, 5)
				cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().AtStart()}})
				consume(t, cl, 5)
			})
		})
	}
}

func TestControllersAreNotDescribedAtOldLevels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchAtLevel(metadata.Level36IV2)
		if resp := n.describeControllers(1); resp.ErrorCode != kerr.UnsupportedVersion.Code {
			t.Errorf("got %+v", resp)
		}
	})
}

// TestKRaftVersionRises turns static voters into others, with the steps of docs/guide/quorum.md.
func TestKRaftVersionRises(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		dynamic := map[string]int16{metadata.FeatureKRaftVersion: 1}
		expectStatic := func(after string) {
			t.Helper()
			if n.all[1].env.Features().Finalized[metadata.FeatureKRaftVersion] != 0 {
				t.Fatalf("kraft.version has risen after %s", after)
			}
		}
		time.Sleep(time.Second)
		mustSucceed(t, n.raiseFeatures(1, dynamic, true))
		expectStatic("a dry run")
		if err := n.raiseFeatures(1, map[string]int16{metadata.FeatureKRaftVersion: 1, metadata.FeatureShare: 9}, false); !errors.Is(err, kerr.InvalidUpdateVersion) {
			t.Errorf("with an invalid second feature: %v", err)
		}
		expectStatic("a request that has failed")

		down := n.quorumLeader(1)
		n.stopNode(down)
		time.Sleep(5 * time.Second)
		if err := n.raiseFeatures(down%3+1, dynamic, false); !errors.Is(err, kerr.InvalidUpdateVersion) || !strings.Contains(err.Error(), fmt.Sprint("controller ", down)) {
			t.Errorf("while controller %d is down: %v", down, err)
		}
		n.launch(down, "broker,controller")
		n.awaitReady(down)

		// A new controller waits as an observer, and joins when the level has risen.
		n.useBootstrapServers()
		n.extra["controller.quorum.auto.join.enable"] = "true"
		n.launch(4, "broker,controller")
		n.awaitReady(4)
		time.Sleep(time.Second)
		expectStatic("the start of a fourth controller")
		mustSucceed(t, n.raiseFeatures(1, dynamic, false), n.raiseFeatures(1, dynamic, false))
		n.expectVoters(1, 1, 2, 3, 4)

		for id := 1; id <= 3; id++ {
			n.stopNode(id)
			n.launch(id, "broker,controller")
			n.awaitReady(id)
		}
		n.expectVoters(1, 1, 2, 3, 4)
	})
}

func TestAutoJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.useBootstrapServers()
		n.extra["controller.quorum.auto.join.enable"] = "true"
		n.launchThreeNodes("broker,controller")
		for id := 1; id <= 3; id++ {
			n.stopNode(id)
			n.disks[id] = nil
			n.launch(id, "broker,controller")
			n.awaitReady(id)
			n.expectVoters(id, 1, 2, 3)
		}

		// A controller that is removed while it runs stays outside until it restarts.
		removed := n.removeQuorumLeader()
		n.expectVoters(1, slices.DeleteFunc([]int32{1, 2, 3}, func(id int32) bool { return id == removed })...)
		n.stopNode(int(removed))
		n.launch(int(removed), "broker,controller")
		n.awaitReady(int(removed))
		n.expectVoters(1, 1, 2, 3)
	})
}

// TestLeadersRemoveThemselves shrinks a quorum to one voter. That voter once ended when it fetched the last removal.
func TestLeadersRemoveThemselves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.useBootstrapServers()
		n.launchThreeNodes("broker,controller")
		for voters := []int32{1, 2, 3}; len(voters) > 1; {
			removed := n.removeQuorumLeader()
			voters = slices.DeleteFunc(voters, func(id int32) bool { return id == removed })
			n.expectVoters(1, voters...)
		}
		n.createTopic(1, "t", 1, 3)
	})
}

// removeQuorumLeader removes the leader from the voters, and returns its id.
func (n *testCluster) removeQuorumLeader() int32 {
	n.t.Helper()
	time.Sleep(time.Second) // All voters must have fetched.
	q := n.describeQuorum(1).Topics[0].Partitions[0]
	req := &kmsg.RemoveRaftVoterRequest{VoterID: q.LeaderID}
	for _, v := range q.CurrentVoters {
		if v.ReplicaID == q.LeaderID {
			req.VoterDirectoryID = v.ReplicaDirectoryID
		}
	}
	mustSucceed(n.t, kerr.ErrorForCode(mustRequest[*kmsg.RemoveRaftVoterResponse](n.t, n.client(1), req).ErrorCode))
	return q.LeaderID
}
