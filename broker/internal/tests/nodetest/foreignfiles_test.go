package nodetest

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// TestCopiedDirectories checks that copies in the data directory change no topic, stay on the disk
// and are named in the log.
func TestCopiedDirectories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := fillNode(t).stopped
		original := readTree(t, disk, "/data/first-0")
		names := []string{
			"first-backup-0", "first-2026", "first-1", "first-0.bak", "first-00", "first-2026-01", "first-+0", "first-0 copy",
			"first-0.to-delete", "first-0.old-future", "lost+found", "__cluster_metadata-1",
		}
		for _, name := range names {
			writeTree(t, disk, "/data/"+name, original)
		}
		writeTree(t, disk, "/data/foreign-0", readTree(t, fillNode(t).stopped, "/data/last-0"))
		_, log := checkFilledNode(t, disk, 3)
		w := startBroker(t, disk, nil)
		time.Sleep(10 * time.Minute) // Longer than the delay of deletions.
		w.shutdown()
		checkFilledNode(t, disk, 4)
		files := slices.Collect(maps.Keys(readTree(t, disk, "/data")))
		for _, name := range append(names, "foreign-0") {
			kept := slices.ContainsFunc(files, func(f string) bool { return strings.HasPrefix(f, name) && strings.HasSuffix(f, ".log") })
			if !kept || !strings.Contains(log, "/data/"+name) {
				t.Errorf("%s: kept %v, log:\n%s", name, kept, log)
			}
		}
	})
}

// TestEmptiedDirectoryStartsAnew checks a directory after `rm -r DIR/*`, which leaves the hidden files.
func TestEmptiedDirectoryStartsAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := fillNode(t).stopped
		files := readTree(t, disk, "/data")
		maps.DeleteFunc(files, func(name, _ string) bool { return name[0] != '.' })
		writeTree(t, disk, "/data", files)
		startBroker(t, disk, nil)
	})
}

// appendMetadata appends a batch with the given records to the metadata log of a stopped node.
func appendMetadata(t *testing.T, disk *vfs.MemFS, records ...[]byte) {
	t.Helper()
	mustSucceed(t, editFile(disk, firstSegment, func(log []byte) []byte {
		last := batch.Batch(log)
		for last.Size() < len(last) {
			last = last[last.Size():]
		}
		b := batch.NewBuilder(batch.HeaderFields{BaseOffset: last.NextOffset(), LeaderEpoch: last.LeaderEpoch(), ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
		for _, r := range records {
			b.Append(0, nil, r)
		}
		return append(log, b.Build()...)
	}))
}

func encodeNewest(r metadata.Record) []byte {
	return metadata.EncodeRecord(r, metadata.NewestLevel.RecordVersion(r))
}

func tieringRecord(topic, value string) []byte {
	return encodeNewest(&metadata.ConfigRecord{ResourceType: int8(controller.KindTopic), ResourceName: topic, Name: "remote.storage.enable", Value: &value})
}

// TestUnsupportedDirectories checks that a start on features of Apache Kafka is refused and changes no byte.
func TestUnsupportedDirectories(t *testing.T) {
	appending := func(records ...[]byte) func(*testing.T, *vfs.MemFS) {
		return func(t *testing.T, disk *vfs.MemFS) { appendMetadata(t, disk, records...) }
	}
	topic, otherDir := kafkaid.ID{1, 2, 3}, kafkaid.ID{4, 5, 6}
	for want, change := range map[string]func(*testing.T, *vfs.MemFS){
		"topic last has remote.storage.enable=true": appending(tieringRecord("last", "TRUE")),
		"future.version is at level 1":              appending(encodeNewest(&metadata.FeatureLevelRecord{Name: "future.version", FeatureLevel: 1})),
		"99":                                        appending([]byte{1, 99, 0, 0}), // A record of an unknown type.
		"migrating from ZooKeeper":                  appending(encodeNewest(&metadata.ZkMigrationStateRecord{State: 1})),
		"lacks the partition elsewhere-0": appending(
			encodeNewest(&metadata.RegisterBrokerRecord{BrokerID: 1, LogDirs: []kafkaid.ID{{9}, otherDir}}),
			encodeNewest(&metadata.TopicRecord{Name: "elsewhere", TopicID: topic}),
			encodeNewest(&metadata.PartitionRecord{TopicID: topic, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1, Directories: []kafkaid.ID{otherDir}})),
		"was formatted for another release": func(t *testing.T, disk *vfs.MemFS) {
			writeTree(t, disk, "/data", map[string]string{"meta.properties": readTree(t, disk, "/data")["meta.properties"]})
			level := encodeNewest(&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: 999})
			mustSucceed(t, quorum.WriteBootstrapSnapshot(disk, metadataPath, nil, [][]byte{level}, 0))
		},
	} {
		t.Run(want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := fillNode(t).stopped
				mustSucceed(t, disk.Remove(syncedEndPath), disk.Remove("/data/.lock")) // Apache Kafka leaves neither.
				change(t, disk)
				expectRefusal(t, disk, nil, want)
			})
		})
	}
}

// appendAsOtherController commits a record that Moldau's controller would refuse.
func (n *testCluster) appendAsOtherController(record []byte) {
	n.t.Helper()
	time.Sleep(10 * time.Second) // The quorum elects a leader.
	for _, m := range n.all {
		if m.Waiting() != "" || !m.env.Controller.IsActive() {
			continue
		}
		l := m.env.Quorum.(*control.Plane).Quorum.Status().Leadership
		_, err := l.NewControllerLog(0).Append(time.Now(), []coordinator.Record{{Value: record}})
		time.Sleep(time.Second)
		mustSucceed(n.t, err, l.Resign(n.t.Context())) // The next controller reads the record.
		return
	}
	n.t.Fatal("no node leads")
}

// TestTieredTopicInRunningCluster checks that only the broker with the replica stops, that no broker
// joins, and that both start once the topic is no longer tiered.
func TestTieredTopicInRunningCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		n.launch(7, "broker")
		n.awaitReady(7)
		const tiered = "tiered"
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Topics = []kmsg.CreateTopicsRequestTopic{{
			Topic: tiered, NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{7}}},
		}}
		_, err := req.RequestWith(t.Context(), n.client(7))
		mustSucceed(t, err)
		n.appendAsOtherController(tieringRecord(tiered, "true"))
		n.expectExitError(7, "remote.storage.enable=true")
		n.launch(8, "broker")
		n.expectExitError(8, "remote.storage.enable=true")
		n.appendAsOtherController(tieringRecord(tiered, "false"))
		n.launch(7, "broker")
		n.launch(8, "broker")
		n.awaitReady(7, 8)
	})
}
