package restore_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"path"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/logstore/vfs/vfstest"
)

const neverMix = "generations never mix"

// filesBelow returns the content of all files, and an empty text for each directory, whose name ends with a slash.
func filesBelow(t *testing.T, fsys vfs.FS, dir string) map[string]string {
	files := map[string]string{}
	entries, err := fsys.ReadDir(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		must(t, err)
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if e.IsDir() {
			files[name+"/"] = ""
			maps.Copy(files, filesBelow(t, fsys, name))
			continue
		}
		data, err := vfs.ReadFile(fsys, name)
		must(t, err)
		files[name] = string(data)
	}
	return files
}

// moveDisk replaces a directory by that of another machine.
func moveDisk(t *testing.T, from, to vfs.FS, dir string) {
	must(t, to.RemoveAll(dir))
	for name, data := range filesBelow(t, from, dir) {
		if must(t, to.MkdirAll(path.Dir(name), 0o755)); !strings.HasSuffix(name, "/") {
			must(t, vfs.WriteFileAtomic(to, name, []byte(data)))
		}
	}
}

// loseNode stops a node and gives it empty disks. It returns the old ones.
func (c *cluster) loseNode(id int) vfs.FS {
	c.stopNode(id, broker.ErrAbort)
	old := c.nodes[id-1].FS
	c.nodes[id-1].FS = vfs.NewMemFS()
	return old
}

// acceptLosses lets the partitions whose only copy is gone go on empty, as an operator would.
func (c *cluster) acceptLosses() {
	letPass(5 * time.Second) // The brokers report their logs.
	_, err := c.admin.ElectLeaders(c.t.Context(), kadm.ElectLiveReplica, nil)
	must(c.t, err)
}

// tryRestore restores a node. If that is refused, it checks that no file and no object has changed.
func (c *cluster) tryRestore(id int, o restore.Options) error {
	c.t.Helper()
	var writes atomic.Int64
	o.Node, o.Apply = c.nodes[id-1], true
	testcluster.Harness(&o.Node).Remote = c.store.With(func(call objectstore.Call) objectstore.Fault {
		if call.Op == objectstore.OpPut || call.Op == objectstore.OpDelete {
			writes.Add(1)
		}
		return objectstore.Fault{}
	})
	before := filesBelow(c.t, o.Node.FS, "/")
	err := restore.Node(c.t.Context(), o, io.Discard)
	if err != nil {
		if diff := cmp.Diff(before, filesBelow(c.t, o.Node.FS, "/")); diff != "" || writes.Load() > 0 {
			c.t.Errorf("a refused restore has changed %d objects, and these files: %.500s\n%v", writes.Load(), diff, err)
		}
	}
	return err
}

// refusal starts a node, and returns why it ends.
func (c *cluster) refusal(id int) error {
	r := c.startNode(id)
	select {
	case <-r.Done():
		return r.Wait()
	case <-time.After(time.Minute):
		return errors.New("the node runs")
	}
}

func (c *cluster) undo(generation int32) error {
	return restore.Undo(c.t.Context(), c.store, restore.UndoOptions{Generation: generation, Apply: true, DialFunc: c.net.Dial}, io.Discard)
}

func (c *cluster) clusterID() string {
	m, err := c.admin.BrokerMetadata(c.t.Context())
	must(c.t, err)
	return m.Cluster
}

// startWithPoint starts three nodes whose topic t has one record, and returns the options for that restore point.
func startWithPoint(t *testing.T, store *objectstore.Mem, settings ...string) (*cluster, restore.Options) {
	c := newCluster(t, store, 3, settings...).start()
	c.createTopic("t", 1)
	c.produce(c.kafka, "t", "a=1")
	waitForRestorePoint()
	return c, restore.Options{RestorePoint: newCluster(t, store, 3, settings...).preview(restore.Options{})}
}

func TestRestoredNodeDoesNotRollALivingClusterBack(t *testing.T) {
	slow.Test(t)
	for name, advice := range map[string]string{"takeover": "moldau restore undo 1", "drill": "Give the test restore addresses"} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, store *objectstore.Mem) {
				c, o := startWithPoint(t, store)
				c.loseNode(3)
				expectText(t, c.tryRestore(3, o), "run moldau cluster replace")
				o.TakeOver, o.ReadOnly = name == "takeover", name == "drill"
				must(t, c.tryRestore(3, o))
				c.produce(c.kafka, "t", "b=2")
				expectText(t, c.refusal(3), advice)

				c.stop(nil) // Now the restored node comes first, and meets one old node at a time.
				c.startNode(3)
				c.startNode(2)
				waitForRestorePoint()
				expectText(t, c.refusal(1), "the node runs")
				c.expect("t", "0:a=1 1:b=2")
				expectText(t, c.log, neverMix)

				c.stopNode(3, nil) // The web's advice for a wrong cluster id does not help either.
				const file = "/data/meta.properties"
				text, err := vfs.ReadFile(c.nodes[2].FS, file)
				must(t, err)
				must(t, vfs.WriteFileAtomic(c.nodes[2].FS, file, regexp.MustCompile(`cluster.id=.*`).ReplaceAll(text, []byte("cluster.id="+c.clusterID()))))
				expectText(t, c.refusal(3), neverMix)
			})
		})
	}
}

func TestDisksOfTwoGenerationsRefuseEachOther(t *testing.T) {
	for _, dir := range []string{"/a", "/b"} {
		inBubble(t, func(t *testing.T, store *objectstore.Mem) {
			c := newCluster(t, store, 1, "log.dirs=/a,/b").start()
			c.createTopic("t", 2)
			waitForRestorePoint()
			old := c.loseNode(1)
			moveDisk(t, old, c.nodes[0].FS, dir)
			if c.tryRestore(1, restore.Options{}) == nil {
				t.Errorf("a restore beside the old %s was accepted", dir)
			}
			c.loseNode(1)
			c.restore(restore.Options{})
			moveDisk(t, old, c.nodes[0].FS, dir)
			expectText(t, c.refusal(1), neverMix)
		})
	}
}

func TestBrokerRefusesTheConnectionOfAnotherCluster(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c := newCluster(t, store, 1).start()
		for id, want := range map[string]error{c.clusterID(): nil, lineage.NewID(c.clusterID(), 1, true, ""): kerr.InconsistentClusterID} {
			follower := peer.NewClient(peer.Options{Dial: c.net.Dial, ClusterID: id, FixedVersions: true}, peer.Endpoint{Host: "n1", Port: 9092})
			if _, err := follower.Do(t.Context(), kmsg.NewPtrMetadataRequest()); !errors.Is(err, want) {
				t.Errorf("cluster %s gets %v", id, err)
			}
			follower.Close()
		}
	})
}

// firstWrite passes the first bytes of a connection on.
type firstWrite struct {
	net.Conn
	once sync.Once
	note func([]byte)
}

func (c *firstWrite) Write(p []byte) (int, error) {
	c.once.Do(func() { c.note(p) })
	return c.Conn.Write(p)
}

func TestEachConnectionBetweenBrokersNamesTheCluster(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		const id = "c2ltdWxhdGVkLWNsdXN0ZQ"
		c := newCluster(t, store, 3)
		var named, unnamed atomic.Int64
		for i := range c.nodes {
			c.nodes[i].ClusterID = id
			c.nodes[i].DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := c.net.Dial(ctx, network, address)
				if err != nil || !strings.HasSuffix(address, ":9092") {
					return conn, err
				}
				return &firstWrite{Conn: conn, note: func(p []byte) {
					map[bool]*atomic.Int64{true: &named, false: &unnamed}[strings.Contains(string(p), id)].Add(1)
				}}, nil
			}
		}
		fill(c.start())
		if waitForRestorePoint(); named.Load() == 0 || unnamed.Load() > 0 {
			t.Errorf("%d connections name the cluster, and %d do not", named.Load(), unnamed.Load())
		}
	})
}

func TestSettingsWithTheFirstClusterIDStillFit(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c, o := startWithPoint(t, store)
		first := c.clusterID()
		for i := range c.nodes {
			c.loseNode(i + 1)
			c.nodes[i].ClusterID = first
		}
		c.restore(o)
		c.start().loseNode(3)
		expectText(t, c.tryRestore(3, o), "was restored from this restore point before")
		if c.start().expect("t", "0:a=1"); !lineage.Succeeds(c.clusterID(), first) {
			t.Errorf("the cluster %s has become %s", first, c.clusterID())
		}
	})
}

func TestNodeIsRestoredOnceInAGeneration(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old, o := startWithPoint(t, store)
		old.stop(nil)
		c := newCluster(t, store, 3)
		must(t, c.tryRestore(1, o))
		c.loseNode(1)
		expectText(t, c.tryRestore(1, o), "--start-over")
		other := o
		other.Brokers = []int32{2, 3}
		expectText(t, c.tryRestore(2, other), "the same --brokers")

		must(t, c.tryRestore(2, o))
		must(t, c.tryRestore(3, o))
		c.start().stop(nil)

		c = newCluster(t, store, 3) // This time, node 1 joins without ever being restored.
		o.StartOver = true
		must(t, errors.Join(c.tryRestore(2, o), c.tryRestore(3, o)))
		c.start()
		waitForRestorePoint()
		c.loseNode(1)
		o.StartOver = false
		expectText(t, c.tryRestore(1, o), "that cluster has run since")
	})
}

func TestRestoreNoticesAClusterThatOnlyTheStoreShows(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := newCluster(t, store, 1).start()
		old.createTopic("t", 1)
		waitForRestorePoint()
		time.AfterFunc(5*time.Second, func() { old.kafka.Produce(context.Background(), &kgo.Record{Topic: "t"}, nil) })
		err := newCluster(t, store, 1).tryRestore(1, restore.Options{})
		if expectText(t, err, "it has just written the restore point"); !errors.Is(err, restore.ErrStillRuns) {
			t.Errorf("the error is %v", err)
		}
	})
}

func TestRestoreNoticesAnIdleClusterThatStartsMeanwhile(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c, o := startWithPoint(t, store)
		c.stop(nil)
		c.loseNode(3)
		for _, n := range c.nodes[:2] {
			n.Settings["moldau.backup.enable"] = "false"
		}
		refused := make(chan error)
		go func() { refused <- c.tryRestore(3, o) }()
		synctest.Wait()
		c.startNode(1)
		c.startNode(2)
		expectText(t, <-refused, "is reachable at")
	})
}

func TestEmptyClusterIsNotToldToUndoARestore(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old, o := startWithPoint(t, store)
		old.stop(nil)
		newCluster(t, store, 3).restore(o)
		empty := newCluster(t, store, 3).start() // The same voters give the first cluster id.
		waitForRestorePoint()
		expectText(t, empty.backupState().Trouble, "started with empty disks")
	})
}

func TestRestoreThatCannotFinishDoesNotBegin(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old, o := startWithPoint(t, store)
		old.stop(nil)
		c := newCluster(t, store, 3, "log.dirs=/new/a,/new/b")
		c.nodes[0].FS = fullDisk{c.nodes[0].FS}
		expectText(t, c.tryRestore(1, o), "has only 0 B free")
		c.nodes[1].FS = readOnlyDisk{c.nodes[1].FS, "/new/b"}
		expectText(t, c.tryRestore(2, o), "/new/b cannot be written")

		testcluster.Harness(&c.nodes[2]).Remote = store.With(func(call objectstore.Call) objectstore.Fault {
			return map[objectstore.Op]objectstore.Fault{objectstore.OpPut: {Err: objectstore.ErrDenied}}[call.Op]
		})
		_, err := c.restoreNode(t.Context(), 3, restore.Options{Choice: o.Choice, Apply: true})
		if expectText(t, err, "must write to the store"); len(filesBelow(t, c.nodes[2].FS, "/")) > 0 {
			t.Errorf("the disk has %v", filesBelow(t, c.nodes[2].FS, "/"))
		}
	})
}

func TestRestoreRejectsNamesThatCollideOnItsDisk(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := newCluster(t, store, 1).start()
		for _, topic := range []string{"Orders", "orders"} {
			old.createTopic(topic, 1)
			old.produce(old.kafka, topic, "name="+topic)
		}
		waitForRestorePoint()
		old.stop(nil)
		c := newCluster(t, store, 1)
		disk := c.nodes[0].FS
		c.nodes[0].FS = vfstest.IgnoreCase(disk)
		_, err := c.restoreNode(t.Context(), 1, restore.Options{Apply: true})
		if expectText(t, err, "cannot hold both Orders-0 and orders-0"); len(filesBelow(t, disk, "/")) > 0 {
			t.Errorf("the restore has begun: the disk has %v", filesBelow(t, disk, "/"))
		}
		c.nodes[0].FS = disk
		c.restore(restore.Options{})
		c.start().expect("Orders", "0:name=Orders")
		c.expect("orders", "0:name=orders")
	})
}

type fullDisk struct{ vfs.FS }

func (fullDisk) Usage(string) (total, usable int64, err error) { return 1, 0, nil }

type readOnlyDisk struct {
	vfs.FS
	dir string
}

func (d readOnlyDisk) MkdirAll(name string, mode fs.FileMode) error {
	if name == d.dir {
		return fs.ErrPermission
	}
	return d.FS.MkdirAll(name, mode)
}

func TestUndoGivesTheStoreBack(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := startWithTieredTopic(t, store)
		early := tier(old, "k=shared")
		expectText(t, old.undo(1), "no restore has taken")
		tier(old, "k=old")
		mistake := newTieringNode(t, store)
		mistake.restore(restore.Options{Choice: early, TakeOver: true})
		tier(mistake.start(), "k=mistake")
		tier(old, "k=fenced")
		expectText(t, old.backupState().Trouble, "moldau restore undo 1")
		expectText(t, mistake.undo(2), "belongs to generation 1")
		expectText(t, mistake.undo(1), "Stop its nodes first")
		mistake.stop(nil)

		before, deletions := store.Keys(), new(atomic.Int64)
		failing := store.With(func(call objectstore.Call) objectstore.Fault {
			if call.Op == objectstore.OpDelete && deletions.Add(1) > 2 {
				return objectstore.Fault{Err: objectstore.ErrDenied}
			}
			return objectstore.Fault{}
		})
		expectText(t, newTieringNode(t, failing).undo(1), "the undo is not finished")
		expectText(t, newTieringNode(t, store).tryRestore(1, restore.Options{Choice: early}), "undo of generation 1 is not finished")
		must(t, mistake.undo(1))
		for _, key := range before {
			if len(keysBelow(store, key))+len(keysBelow(store, "undone/objects/"+key)) == 0 {
				t.Errorf("%s is deleted", key)
			}
		}

		mistake.start().produce(mistake.kafka, "t", "k=again") // It must not fence the old cluster again.
		waitForRestorePoint()
		expectText(t, mistake.backupState().Trouble, "was undone")
		mistake.stop(nil)
		tier(old, "k=later")
		waitForRestorePoint()
		if s := old.backupState(); s.IsLate() || s.Trouble != "" {
			t.Errorf("a minute after the undo, the backup is %+v", s)
		}
		// A fenced upload is retried at a random time within that minute. The segments leave the disk only afterwards.
		letPass(10 * time.Second)
		if local, err := old.admin.ListLocalLogStartOffsets(t.Context(), "t"); err != nil || local["t"][0].Offset != 4 {
			t.Errorf("the disk begins at %d: %v", local["t"][0].Offset, err)
		}
		old.stop(nil)
		next := newTieringNode(t, store)
		expectText(t, next.restore(restore.Options{}), "as generation 2")
		next.start().expect("t", "0:k=shared 1:k=old 2:k=fenced 3:k=later")
	})
}

func TestUndoKeepsTheOnlyBackup(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old, o := startWithPoint(t, store)
		old.stop(nil)
		newCluster(t, store, 3).restore(o)
		for _, key := range keysBelow(store, catalog.PointsFolder+"0000-") {
			must(t, store.Delete(t.Context(), key))
		}
		expectText(t, old.undo(1), "has the only backup")
	})
}

func TestClusterComesBackOnOtherBrokers(t *testing.T) {
	slow.Test(t)
	for name, ids := range map[string][]int{"three of them": {1, 2, 3}, "three others": {11, 12, 13}, "some of each": {5, 7, 2, 9}, "five others": {0, 6, 7, 8, 9}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, store *objectstore.Mem) {
				old := newCluster(t, store, 5, "log.dirs=/a,/b").start()
				want := map[string]int{}
				for topic, replicas := range map[string][]int32{"a": {4, 5}, "b": {5}, "c": {1, 4}, "d": {5, 4, 3, 2, 1}} {
					req := kmsg.NewPtrCreateTopicsRequest()
					req.TimeoutMillis, req.Topics = 10_000, []kmsg.CreateTopicsRequestTopic{{
						Topic: topic, NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}},
					}}
					_, err := req.RequestWith(t.Context(), old.kafka)
					must(t, err)
					old.produce(old.kafka, topic, "k="+topic)
					want[topic] = min(len(replicas), len(ids))
				}
				waitForRestorePoint()
				old.stop(broker.ErrAbort)

				c, o := newClusterOf(t, store, ids), restore.Options{}
				if report, err := c.restoreNode(t.Context(), 1, o); !strings.Contains(fmt.Sprint(report, err), "brokers [1 2 3 4 5]") {
					t.Errorf("the missing brokers are not named: %s%v", report, err)
				}
				for _, id := range ids {
					o.Brokers = append(o.Brokers, int32(id))
				}
				c.restore(o)
				c.start()
				waitForRestorePoint()
				topics, err := c.admin.ListTopics(t.Context())
				must(t, err)
				for topic, replicas := range want {
					if p := topics[topic].Partitions[0]; len(p.Replicas) != replicas || len(p.ISR) != replicas {
						t.Errorf("%s is %+v", topic, p)
					}
					c.produce(c.kafka, topic, "k=new")
					c.expect(topic, "0:k="+topic+" 1:k=new")
				}
			})
		})
	}
}

func TestVotersOfTheRestorePointMustFit(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		dynamic := []string{"controller.quorum.voters=", "controller.quorum.bootstrap.servers=n1:9093,n2:9093,n3:9093"}
		old, o := startWithPoint(t, store, dynamic...)
		old.stop(nil)
		o.Brokers = []int32{1, 2, 7}
		expectText(t, newClusterOf(t, store, []int{1, 2, 7}, dynamic...).tryRestore(1, o), "name the controllers in controller.quorum.voters")
		c := newClusterOf(t, store, []int{1, 2, 7})
		c.restore(o)
		c.start().expect("t", "0:a=1")
	})
}

func TestClusterComesBackWithNewPasswords(t *testing.T) {
	slow.Test(t)
	const jaas = `sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="node" password="new";`
	for name, settings := range map[string][]string{
		"in the list":         {"moldau.users=node:new,alice:new,fired:new"},
		"in the login module": {"moldau.users=alice:new,fired:new", "listener.name.controller.scram-sha-512." + jaas, "listener.name.plaintext.scram-sha-512." + jaas},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, store *objectstore.Mem) {
				newWith := func(password string, settings ...string) *cluster {
					c := newCluster(t, store, 4, append(settings, "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
						"inter.broker.listener.name=PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-512")...)
					c.login = []kgo.Opt{kgo.SASL(scram.Auth{User: "alice", Pass: password}.AsSha512Mechanism())}
					return c
				}
				old := newWith("old", "moldau.users=node:old,alice:old,fired:old").start()
				old.createTopic("t", 1)
				old.produce(old.kafka, "t", "a=1")
				for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
					_, err := old.admin.AlterUserSCRAMs(t.Context(), []kadm.DeleteSCRAM{{User: "fired", Mechanism: m}}, nil)
					must(t, err)
				}
				waitForRestorePoint()
				old.stop(broker.ErrAbort)

				c := newWith("new", settings...)
				expectText(t, c.restore(restore.Options{}), `The users ["alice"`)
				for range 2 { // The second start has only the stored passwords.
					c.start()
					waitForRestorePoint()
					c.expect("t", "0:a=1")
					if users, err := c.admin.DescribeUserSCRAMs(t.Context()); err != nil || len(users) != 2 {
						t.Errorf("the users are %v: %v", users, err)
					}
					c.stop(nil)
				}
			})
		})
	}
}
