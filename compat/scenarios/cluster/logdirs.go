package cluster

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// logdirsScenarios test DescribeLogDirs.
var logdirsScenarios = []scenario.Scenario{
	{ID: "cluster.log-dirs", Level: scenario.Core, Rule: "DescribeLogDirs returns the directories, the sizes of the partitions, and from version 4 the size of the disk.", Sources: []string{"KIP-113", "KIP-827"}, Run: testDescribeLogDirs},
	{ID: "cluster.log-dirs.some", Level: scenario.Core, Rule: "DescribeLogDirs with named partitions returns only these, without those that do not exist.", Sources: []string{"KIP-113"}, Run: testDescribeLogDirsOfNamedPartitions},
	{ID: "cluster.log-dirs.all-fields", Level: scenario.Detail, Rule: "DescribeLogDirs returns every field of the requested partitions.", Sources: []string{"KIP-113", "KIP-827"}, Run: testDescribeLogDirsResponse},
	{ID: "cluster.log-dirs.cordoned", Level: scenario.Core, Rule: "A broker whose directories are cordoned gets no new replicas, and still serves its old ones.", Sources: []string{"KIP-1066"}, Since: "4.4", Alone: true, Run: testCordonedLogDirs},
	{ID: "cluster.log-dirs.cordoned-list", Level: scenario.Detail, Rule: "After APPEND or SUBTRACT on cordoned.log.dirs, the broker validates the resulting list.", Sources: []string{"KIP-1066"}, Since: "4.4", Alone: true, Run: testAppendAndSubtractCordonedLogDirs},
}

func testDescribeLogDirs(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	t.MustProduce(topic, scenario.NewBatchOfSize(10000))
	t.ForEachAPIVersion(kmsg.DescribeLogDirs, 0, 5, func(v int16) {
		resp := scenario.RoundTrip[*kmsg.DescribeLogDirsResponse](t, v, kmsg.NewPtrDescribeLogDirsRequest())
		t.RequireNoErrorCode("describe", resp.ErrorCode)
		sizes := map[int32]int64{}
		for _, dir := range resp.Dirs {
			t.RequireNoErrorCode("directory", dir.ErrorCode)
			if dir.Dir == "" {
				t.Fatalf("a directory has no name")
			}
			t.CheckDetails(func() {
				if v >= 4 && (dir.TotalBytes <= 0 || dir.UsableBytes < 0 || dir.UsableBytes > dir.TotalBytes) {
					t.Fatalf("%d of %d bytes are usable", dir.UsableBytes, dir.TotalBytes)
				}
			})
			for _, rt := range dir.Topics {
				for _, p := range rt.Partitions {
					if rt.Topic == topic {
						sizes[p.Partition] = p.Size
						scenario.RequireEqual(t, "lag", p.OffsetLag, 0)
						scenario.RequireEqual(t, "future", p.IsFuture, false)
					}
				}
			}
		}
		scenario.RequireEqual(t, "partitions", len(sizes), 2)
		scenario.CheckDetail(t, "size of 0", sizes[0], int64(len(scenario.NewBatchOfSize(10000).Bytes())))
		scenario.CheckDetail(t, "size of 1", sizes[1], 0)
	})
}

func testDescribeLogDirsOfNamedPartitions(t *scenario.T) {
	topic := t.CreateUniqueTopic(2)
	t.ForEachAPIVersion(kmsg.DescribeLogDirs, 0, 5, func(v int16) {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		for name, partitions := range scenario.InOrder(map[string][]int32{topic: {1, 7}, t.UniqueName("missing"): {0}}) {
			req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: name, Partitions: partitions})
		}
		var got []int32
		for _, dir := range scenario.RoundTrip[*kmsg.DescribeLogDirsResponse](t, v, req).Dirs {
			for _, rt := range dir.Topics {
				scenario.RequireEqual(t, "topic", rt.Topic, topic)
				for _, p := range rt.Partitions {
					got = append(got, p.Partition)
				}
			}
		}
		scenario.RequireEqualLists(t, "partitions", got, []int32{1})
	})
}

func testDescribeLogDirsResponse(t *scenario.T) {
	topic := t.CreateUniqueTopic(3)
	size := int64(len(scenario.NewBatchOfSize(1000).Bytes()))
	t.MustProduce(topic, scenario.NewBatchOfSize(1000))
	t.ForEachAPIVersion(kmsg.DescribeLogDirs, 0, 5, func(v int16) {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: []int32{0, 1, 3, -1}}}
		got := scenario.RoundTrip[*kmsg.DescribeLogDirsResponse](t, v, req)
		d := scenario.RequireOneElement(t, "directories", got.Dirs)
		for _, rt := range d.Topics {
			scenario.SortBy(rt.Partitions, func(p kmsg.DescribeLogDirsResponseDirTopicPartition) int32 { return p.Partition })
		}
		if d.Dir == "" || v >= 4 && (d.UsableBytes <= 0 || d.TotalBytes < d.UsableBytes) {
			t.Fatalf("directory %q, %d of %d bytes", d.Dir, d.UsableBytes, d.TotalBytes)
		}
		scenario.RequireEqualFields(t, "DescribeLogDirs", got, scenario.BuildPtrWithDefaults(func(r *kmsg.DescribeLogDirsResponse) {
			r.Dirs = []kmsg.DescribeLogDirsResponseDir{scenario.BuildWithDefaults(func(rd *kmsg.DescribeLogDirsResponseDir) {
				rd.Dir, rd.TotalBytes, rd.UsableBytes = d.Dir, d.TotalBytes, d.UsableBytes
				rd.Topics = []kmsg.DescribeLogDirsResponseDirTopic{scenario.BuildWithDefaults(func(rt *kmsg.DescribeLogDirsResponseDirTopic) {
					rt.Topic = topic
					for n, size := range []int64{size, 0} {
						rt.Partitions = append(rt.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: int32(n), Size: size})
					}
				})}
			})}
		}))
	})
}

func testAppendAndSubtractCordonedLogDirs(t *scenario.T) {
	if !t.HasAPIVersion(kmsg.DescribeLogDirs, 5) {
		t.SkipNotOffered("the broker has no DescribeLogDirs 5")
	}
	const setting = "cordoned.log.dirs"
	dir := scenario.RoundTrip[*kmsg.DescribeLogDirsResponse](t, 5, kmsg.NewPtrDescribeLogDirsRequest()).Dirs[0].Dir
	validate := func(op kmsg.IncrementalAlterConfigOp, item string) int16 {
		req := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: true, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: t.CurrentBrokerIDString(),
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: setting, Op: op, Value: &item}},
		}}}
		return scenario.RequireOneElement(t, "resources", scenario.RoundTrip[*kmsg.IncrementalAlterConfigsResponse](t, 1, req).Resources).ErrorCode
	}
	t.ResetConfigsOnCleanup(1, kmsg.ConfigResourceTypeBroker, t.CurrentBrokerIDString(), setting)
	t.SetConfigsAndWait(kmsg.ConfigResourceTypeBroker, t.CurrentBrokerIDString(), setting+"="+dir)
	t.RequireErrorCode("appending * to a directory", validate(kmsg.IncrementalAlterConfigOpAppend, "*"), kerr.InvalidRequest)
	t.RequireNoErrorCode("subtracting an unknown directory", validate(kmsg.IncrementalAlterConfigOpSubtract, "/unknown"))

	// The next scenario needs a broker that gets replicas. Only a refusal shows that no older cordon is on its way.
	cordonAndWait(t, "*", kerr.InvalidReplicaAssignment.Code)
	cordonAndWait(t, "", 0)
}

// cordonAndWait sets cordoned.log.dirs, and waits until a new topic on this broker gets the error code. The controller
// learns of the change only from a heartbeat.
func cordonAndWait(t *scenario.T, dirs string, code int16) {
	create := kmsg.NewPtrCreateTopicsRequest()
	create.ValidateOnly = true
	create.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: t.UniqueName("t"), NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{t.CurrentBrokerID()}}},
	}}
	t.SetConfigsAndWait(kmsg.ConfigResourceTypeBroker, t.CurrentBrokerIDString(), "cordoned.log.dirs="+dirs)
	t.WaitUntil("the effect on new topics", func() bool { return t.TryCreateTopic(7, create).ErrorCode == code })
}

func testCordonedLogDirs(t *scenario.T) {
	if !t.HasAPIVersion(kmsg.DescribeLogDirs, 5) {
		t.SkipNotOffered("the broker has no DescribeLogDirs 5")
	}
	const setting = "cordoned.log.dirs"
	topic := t.CreateUniqueTopic(1)
	t.ResetConfigsOnCleanup(1, kmsg.ConfigResourceTypeBroker, t.CurrentBrokerIDString(), setting)
	for _, step := range []struct {
		value string
		code  int16
	}{{"*", kerr.InvalidReplicaAssignment.Code}, {"", 0}} {
		cordonAndWait(t, step.value, step.code)
		dir := scenario.RoundTrip[*kmsg.DescribeLogDirsResponse](t, 5, kmsg.NewPtrDescribeLogDirsRequest()).Dirs[0]
		scenario.RequireEqual(t, "cordoned", dir.IsCordoned, step.value != "")
		move := &kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{
			Dir: dir.Dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: []int32{0}}},
		}}}
		moved := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.AlterReplicaLogDirsResponse](t, 2, move).Topics)
		scenario.RequireEqual(t, "moving a replica there", scenario.RequireOneElement(t, "partitions", moved.Partitions).ErrorCode, step.code)
		t.MustProduce(topic, scenario.NewBatchOfSize(100))
	}
}
