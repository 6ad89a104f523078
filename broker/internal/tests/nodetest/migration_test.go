package nodetest

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// TestDirectoriesOfOlderKafka starts a node on the directory of each release of Apache Kafka that
// TestDirectoriesOfApacheKafka lacks. TestWriteDirectoryOfKafka in integration/cluster makes an archive.
func TestDirectoriesOfOlderKafka(t *testing.T) {
	archives, err := filepath.Glob("testdata/kafka-*.zip")
	if err != nil || len(archives) == 0 {
		t.Fatalf("no archives: %v", err)
	}
	for _, path := range archives {
		t.Run(filepath.Base(path), func(t *testing.T) {
			archive, err := zip.OpenReader(path)
			mustSucceed(t, err)
			defer archive.Close()
			synctest.Test(t, func(t *testing.T) {
				// The clock continues where the archive ends, so that the transaction has not expired.
				time.Sleep(time.Until(slices.MaxFunc(archive.File, func(a, b *zip.File) int { return a.Modified.Compare(b.Modified) }).Modified))
				n := newTestCluster(t)
				n.disks[1] = copyToMemory(t, archive, "data")
				maps.Copy(n.extra, map[string]string{
					"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
					"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1", "controller.quorum.voters": "1@node-1:9093",
				})
				var r migration.Report
				r.CheckDirs(t.Context(), n.disks[1], []string{"/data"})
				if found := describeFindings(&r); r.Count(migration.Stops) > 0 || strings.Contains(found, "kafka-3") != strings.Contains(path, "kafka-3.") {
					t.Errorf("the check has found:\n%s", found)
				}
				node := n.launch(1, "broker,controller")
				n.awaitReady(1)
				n.checkStateOfOlderKafka()
				if log := node.log.String(); strings.Contains(log, "level=ERROR") || !strings.Contains(log, "taking over data written by Apache Kafka") {
					t.Errorf("the log is:\n%s", log)
				}
				n.stopNode(1)
				node = n.launch(1, "broker,controller")
				if n.awaitReady(1); strings.Contains(node.log.String(), "takes over") {
					t.Error("an ordinary start has run the check")
				}
			})
		})
	}
}

func (n *testCluster) checkStateOfOlderKafka() {
	t, ctx, admin := n.t, n.t.Context(), n.admin(1)
	offsets, err := admin.FetchOffsets(ctx, "classic")
	if o, _ := offsets.Lookup("orders", 0); err != nil || o.At != 1 {
		t.Errorf("the group has the offsets %v, %v", offsets, err)
	}
	acls, err := admin.DescribeACLs(ctx, kadm.NewACLs().Allow("User:alice").AllowHosts().Topics("orders").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead))
	if err != nil || len(acls) != 1 || len(acls[0].Described) != 1 {
		t.Errorf("the ACLs are %+v, %v", acls, err)
	}
	produceValue(t, n.client(1), "orders", "3")
	open, err := admin.DescribeTransactions(ctx, "seller")
	mustSucceed(t, err)
	commit := &kmsg.EndTxnRequest{TransactionalID: "seller", ProducerID: open["seller"].ProducerID, ProducerEpoch: open["seller"].ProducerEpoch, Commit: true}
	mustSucceed(t, kerr.ErrorForCode(mustRequest[*kmsg.EndTxnResponse](t, n.client(1), commit).ErrorCode))
	if got, err := n.readUntilQuiet("orders", kgo.FetchIsolationLevel(kgo.ReadCommitted())); err != nil || strings.Join(got, " ") != "0 2 3" {
		t.Errorf("the committed records are %v, %v", got, err)
	}
}

func describeFindings(r *migration.Report) (text string) {
	for _, f := range r.Findings() {
		text += string(f.Level) + " " + string(f.Kind) + " " + f.String() + "\n"
	}
	return text
}

// TestCheckAndStartAgree gives a directory of Apache Kafka each thing that the check looks for there. The start must be
// refused exactly if a finding stops the move, and neither may change a byte then.
func TestCheckAndStartAgree(t *testing.T) {
	slow.Test(t)
	appending := func(r metadata.Record) func(*testing.T, *vfs.MemFS) {
		return func(t *testing.T, disk *vfs.MemFS) { appendMetadata(t, disk, encodeNewest(r)) }
	}
	setting := func(kind controller.ConfigResourceType, of, name, value string) func(*testing.T, *vfs.MemFS) {
		return appending(&metadata.ConfigRecord{ResourceType: int8(kind), ResourceName: of, Name: name, Value: &value})
	}
	writing := func(path, content string) func(*testing.T, *vfs.MemFS) {
		return func(t *testing.T, disk *vfs.MemFS) {
			mustSucceed(t, disk.MkdirAll(filepath.Dir(path), 0o755), vfs.WriteFileAtomic(disk, path, []byte(content)))
		}
	}
	oldFormats, err := os.ReadFile("../../../../logstore/testdata/old-formats/00000000000000000000.log")
	mustSucceed(t, err)
	const ofZooKeeper = "version=0\nbroker.id=7\ncluster.id=old\n"
	for name, c := range map[string]struct {
		change   func(*testing.T, *vfs.MemFS)
		settings map[string]string
		to       string
		want     string
	}{
		"a newer Kafka":            {change: appending(&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: 99}), want: "stops feature /data"},
		"a newer meta.properties":  {change: writing("/data/meta.properties", "version=2\n"), want: "stops feature /data"},
		"an unfinished migration":  {change: appending(&metadata.ZkMigrationStateRecord{State: 1}), want: "stops zookeeper /data"},
		"a tiered topic":           {change: setting(controller.KindTopic, "last", "remote.storage.enable", "true"), want: "stops tiered topic last"},
		"a dynamic setting":        {change: setting(controller.KindBroker, "1", "ssl.client.auth", "required"), want: "stops setting broker 1"},
		"another broker's setting": {change: setting(controller.KindBroker, "2", "ssl.client.auth", "required"), want: "differs single-replica"},
		"a topic's old setting":    {change: setting(controller.KindTopic, "last", "message.timestamp.difference.max.ms", "5"), want: "differs setting topic last"},
		"old records":              {change: writing("/data/last-0/00000000000000000000.log", string(oldFormats)), want: "note old-format partition last-0"},
		"another node's directory": {settings: map[string]string{"node.id": "2"}, want: "stops directory /data: data directory /data has the node id 1"},
		"a disk that is missing":   {settings: map[string]string{"log.dirs": "/data,/gone"}, want: "stops directory /gone"},
		"an authorizer plugin":     {settings: map[string]string{"authorizer.class.name": "org.example.Authorizer"}, want: "stops plugin the settings"},
		"a process that runs": {want: "stops running /data", change: func(t *testing.T, disk *vfs.MemFS) {
			_, err := disk.Lock("/data/.lock")
			mustSucceed(t, err)
		}},
		"ZooKeeper": {want: "stops zookeeper /data", change: func(t *testing.T, disk *vfs.MemFS) {
			mustSucceed(t, disk.RemoveAll(metadataPath))
			writing("/data/meta.properties", ofZooKeeper)(t, disk)
		}},
		"ZooKeeper beside a new metadata.log.dir": {
			change: writing("/data/meta.properties", ofZooKeeper), settings: map[string]string{"log.dirs": "/data", "metadata.log.dir": "/new"}, want: "stops zookeeper",
		},
		"no data":               {settings: map[string]string{"log.dirs": "/typo"}, want: "differs directory /typo: it has no data"},
		"back, no data":         {to: "kafka", settings: map[string]string{"log.dirs": "/typo"}, want: "format it with kafka-storage"},
		"back, small segments":  {to: "kafka", change: setting(controller.KindTopic, "last", "segment.bytes", "100000"), want: "stops setting topic last"},
		"back, a stray folder":  {to: "kafka", change: writing("/data/last-0.bak/x", ""), want: "stops directory /data/last-0.bak"},
		"back, after a crash":   {to: "kafka", change: writing("/data/moldau-wal/0", ""), want: "stops directory /data: the node has not stopped cleanly"},
		"back, a higher level":  {to: "kafka-4.2", want: "stops feature the cluster: metadata.version is at level 33"},
		"back, changing voters": {to: "kafka-3.8", want: "stops feature the cluster: kraft.version is at level 1"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := fillNode(t).stopped
				mustSucceed(t, disk.Remove(syncedEndPath), disk.Remove("/data/.lock")) // Apache Kafka leaves neither.
				if c.change != nil {
					c.change(t, disk)
				}
				before, cfg := readTree(t, disk, "/"), memConfig(disk, c.settings)
				node := migration.Node{Settings: map[string]string{"log.dirs": "/data"}, FS: disk}
				maps.Copy(node.Settings, cfg.Settings)
				var r migration.Report
				r.To, _ = migration.ParseTarget(c.to)
				if r.CheckNode(t.Context(), node); !strings.Contains(describeFindings(&r), c.want) {
					t.Errorf("no %q in:\n%s", c.want, describeFindings(&r))
				}
				if c.to == "" {
					_, err := tryStartBroker(t, disk, c.settings)
					if (err != nil) != (r.Count(migration.Stops) > 0) {
						t.Errorf("the start has returned %v, but the check has found:\n%s", err, describeFindings(&r))
					}
					if err == nil {
						return
					}
				}
				if diff := cmp.Diff(before, readTree(t, disk, "/")); diff != "" {
					t.Errorf("files have changed:\n%s", diff)
				}
			})
		})
	}
}

// Release 0.3.0 has stored the restart of a mirror under a broker name at which a controller of Apache Kafka crashes.
func TestSnapshotReplacesRecordsThatCrashKafka(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := fillNode(t).stopped
		appendMetadata(t, disk, encodeNewest(&metadata.ConfigRecord{
			ResourceType: int8(controller.KindBroker), ResourceName: "-4." + strings.Repeat("ab", 16) + ".0", Name: "0", Value: new("{}"),
		}))
		isRefused := func() bool {
			var r migration.Report
			r.To, _ = migration.ParseTarget("kafka")
			r.CheckDirs(t.Context(), disk, []string{"/data"})
			return strings.Contains(describeFindings(&r), "stops directory /data: the metadata log has records of Moldau 0.3.0")
		}
		if !isRefused() {
			t.Error("the check accepts the record")
		}
		for _, want := range []int{1, 0} {
			node := startBroker(t, disk, nil)
			time.Sleep(time.Minute)
			node.shutdown()
			if got := strings.Count(node.log.String(), "metadata snapshot written"); got != want || isRefused() {
				t.Errorf("after %d snapshots, want %d, the check refuses: %v", got, want, isRefused())
			}
		}
	})
}

// TestForgottenDirectoryOfKafka hides a partition, as a log.dirs does that lacks one disk. A start would begin that
// partition again at offset 0.
func TestForgottenDirectoryOfKafka(t *testing.T) {
	archive, err := zip.OpenReader("testdata/kafka-3.9.1.zip")
	mustSucceed(t, err)
	defer archive.Close()
	synctest.Test(t, func(t *testing.T) {
		disk := copyToMemory(t, archive, "data")
		mustSucceed(t, disk.RemoveAll("/data/orders-0"))
		before := readTree(t, disk, "/")
		var r migration.Report
		if r.CheckDirs(t.Context(), disk, []string{"/data"}); r.Count(migration.Stops) != 1 || !strings.Contains(describeFindings(&r), "stops directory partition orders-0:") {
			t.Errorf("the check has found:\n%s", describeFindings(&r))
		}
		if _, err := tryStartBroker(t, disk, map[string]string{
			"process.roles": "broker,controller", "controller.listener.names": "CONTROLLER", "controller.quorum.voters": "1@localhost:9093",
		}); err == nil || !strings.Contains(err.Error(), "partition orders-0: it belongs") {
			t.Errorf("the start has returned %v", err)
		}
		if diff := cmp.Diff(before, readTree(t, disk, "/")); diff != "" {
			t.Errorf("files have changed:\n%s", diff)
		}
	})
}

// TestWhatOtherNodesCanReplace checks the losses that do not stop the move of a node with peers.
func TestWhatOtherNodesCanReplace(t *testing.T) {
	archive, err := zip.OpenReader("testdata/kafka-3.9.1.zip")
	mustSucceed(t, err)
	defer archive.Close()
	for want, change := range map[string]func(*vfs.MemFS){
		"differs directory partition copied-0: it belongs": func(disk *vfs.MemFS) {
			id, both := kafkaid.ID{1, 2, 3}, []int32{1, 2}
			appendMetadata(t, disk, encodeNewest(&metadata.TopicRecord{Name: "copied", TopicID: id}),
				encodeNewest(&metadata.PartitionRecord{TopicID: id, Replicas: both, ISR: both, Leader: 2, Directories: make([]kafkaid.ID, 2)}))
		},
		"differs directory /data: the metadata log is corrupt": func(disk *vfs.MemFS) {
			mustSucceed(t, editFile(disk, firstSegment, func(log []byte) []byte { return bytes.Replace(log, []byte("alice"), []byte("malic"), 1) }))
		},
	} {
		disk := copyToMemory(t, archive, "data")
		change(disk)
		var r migration.Report
		if r.CheckDirs(t.Context(), disk, []string{"/data"}); r.Count(migration.Stops) > 0 || !strings.Contains(describeFindings(&r), want) {
			t.Errorf("no %q, or a stop, in:\n%s", want, describeFindings(&r))
		}
	}
}

// TestControllersAtNewAddressesSayWhy starts all voters of a quorum with bootstrap servers on other ports. They cannot
// elect a leader, so the log must not just ask for them to run.
func TestControllersAtNewAddressesSayWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		launchAt := func(port string) {
			n.extra["controller.quorum.voters"] = ""
			n.extra["controller.quorum.bootstrap.servers"] = strings.ReplaceAll("node-1:P,node-2:P,node-3:P", "P", port)
			for i, host := range []string{"node-1", "node-2", "node-3"} {
				n.extra["listeners"] = "CONTROLLER://" + host + ":" + port
				n.launch(i+1, "controller")
			}
		}
		launchAt("9093")
		n.awaitReady(1, 2, 3)
		for id := 1; id <= 3; id++ {
			n.stopNode(id)
		}
		launchAt("9095")
		time.Sleep(10 * time.Second)
		if log := n.all[1].log.String(); !strings.Contains(log, "another address for this controller") || !strings.Contains(log, "node-2 Port:9093") {
			t.Errorf("the log is:\n%s", log)
		}
	})
}

// readUntilQuiet returns the values that a new client reads from a topic, until none arrives for a while.
func (n *testCluster) readUntilQuiet(topic string, opts ...kgo.Opt) (values []string, err error) {
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers("node-1:9092"), kgo.Dialer(n.net.Dial), kgo.ConsumeTopics(topic)}, opts...)...)
	mustSucceed(n.t, err)
	defer cl.Close()
	for {
		ctx, cancel := context.WithTimeout(n.t.Context(), 15*time.Second)
		fetches := cl.PollFetches(ctx)
		cancel()
		if err := fetches.Err0(); errors.Is(err, context.DeadlineExceeded) {
			return values, nil
		} else if err != nil {
			return values, err
		}
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
}
