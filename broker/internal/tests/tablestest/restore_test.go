package tablestest

import (
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/plugin/registry"
	"github.com/moldau-broker/moldau/plugin/tables"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

// backedUp is one node with a backup. Its cluster has no testcluster.Cluster.
type backedUp struct {
	*cluster
	config broker.Config
	net    *memnet.Network
	stop   func()
}

func newBackedUp(t *testing.T, lake, backup *objectstore.Mem) *backedUp {
	n := &backedUp{cluster: &cluster{t: t, lake: lake.With(nil), reader: reader{lake}, log: new(testkit.LogBuffer)}, net: memnet.New()}
	n.config = broker.Config{
		Settings: parse("log.dirs=/data listeners=PLAINTEXT://n:9092 moldau.remote.url=s3://backup moldau.backup.enable=true",
			"moldau.backup.retention.ms=300000 moldau.tables.url="+place),
		FS: vfs.NewMemFS(), ListenFunc: n.net.Listen, DialFunc: n.net.Dial, Plugins: []broker.Plugin{registry.Plugin(), nil, &testcluster.Hooks{Remote: backup}},
		Logger: slog.New(slog.NewTextHandler(n.log, nil)),
	}
	n.setTables(tables.PluginWithRules(quickRules()), n.lake)
	return n
}

// setTables gives the node a plug-in for tables that writes to lake.
func (n *backedUp) setTables(plugin broker.Plugin, lake objectstore.Store) {
	n.config.Plugins[1] = withHost(plugin, func(node host.Node) host.Host { return storeHost{node.Host, lake} })
}

func (n *backedUp) start() {
	b, err := testcluster.StartBroker(n.config)
	n.must(err)
	n.must(b.AwaitReady(testcluster.DefaultWaitTimeout))
	n.admin, err = client.NewClient(time.Minute, kgo.SeedBrokers("n:9092"), kgo.Dialer(n.net.Dial))
	n.must(err)
	n.stop = func() {
		n.admin.Close()
		b.Stop(broker.ErrAbort)
	}
	n.t.Cleanup(n.stop)
}

func (n *backedUp) fill(commits int) {
	for range commits {
		n.must(n.admin.Raw.ProduceSync(n.ctx(), &kgo.Record{Topic: "t", Value: []byte("a")}).FirstErr())
		pass(2 * time.Second)
	}
}

// startWithHistory returns a node whose table had three rows at the returned time. Its files were merged away since.
// Without the backup, they would be deleted after two idle minutes.
func startWithHistory(t *testing.T, lake, backup *objectstore.Mem, idle time.Duration) (*backedUp, time.Time) {
	n := newBackedUp(t, lake, backup)
	n.start()
	_, err := n.admin.CreateTopic(n.ctx(), 1, 1, map[string]*string{"moldau.table": new("raw"), "moldau.table.interval.ms": new("1000")}, "t")
	n.must(err)
	n.fill(3)
	pass(30 * time.Second)
	then := time.Now()
	pass(time.Second)
	n.fill(20)
	pass(idle)
	return n, then
}

func (n *backedUp) restore(o restore.Options) {
	o.Node, o.Apply = n.config, true
	n.must(restore.Node(n.ctx(), o, io.Discard))
	n.start()
}

func TestTrap22RestoreToAnEarlierTime(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		lake, backup := objectstore.NewMem(), objectstore.NewMem()
		old, then := startWithHistory(t, lake, backup, 4*time.Minute)
		future := old.head("t")
		restored := newBackedUp(t, lake, backup)
		restored.restore(restore.Options{At: then, TakeOver: true})

		// The old cluster is still alive, and would sweep the files that the restored table has again.
		pass(2 * time.Minute)
		old.fill(1)
		old.awaitTrouble("t", "restore")
		restored.wantRows("t", "0:0 0:1 0:2")
		pass(10 * time.Minute)
		restored.wantRows("t", "0:0 0:1 0:2")
		old.stop()

		before := lake.Count(objectstore.OpDelete)
		restored.fill(10)
		pass(10 * time.Minute)
		restored.wantRows("t", offsets(0, 0, 13))
		if lake.Count(objectstore.OpDelete) == before {
			t.Error("the restored cluster deletes nothing at all")
		}
		if rows, err := restored.currentRows(restored.metadata(future.Metadata.Key)); len(rows) != 23 {
			t.Errorf("the old cluster's table has %d rows left: %v", len(rows), err)
		}
	})
}

// The old cluster commits once more before it learns of the restore. No mark is due, which would store the hint too.
func TestRestoredClusterTakesItsHintBack(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		lake, backup := objectstore.NewMem(), objectstore.NewMem()
		old, then := startWithHistory(t, lake, backup, 0)
		old.stop()
		restored := newBackedUp(t, lake, backup)
		restored.config.Settings["moldau.backup.retention.ms"] = "86400000"
		restored.restore(restore.Options{At: then, TakeOver: true})
		h := restored.head("t")
		restored.wantRows("t", "0:0 0:1 0:2")
		pass(time.Minute)
		restored.must(objectstore.PutBytes(t.Context(), lake, h.HintKey(), []byte("20")))
		restored.wantRows("t", "0:0 0:1 0:2")
	})
}

// The bucket keeps the later versions, and a reader without a catalog looks for vN+1 until there is none.
func TestReaderByPathLeavesTheHistoryThatADiskSnapshotHasUndone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newBackedUp(t, objectstore.NewMem(), objectstore.NewMem())
		n.config.Settings["moldau.backup.enable"] = "false"
		n.start()
		_, err := n.admin.CreateTopic(n.ctx(), 1, 1, map[string]*string{"moldau.table": new("raw"), "moldau.table.interval.ms": new("1000")}, "t")
		n.must(err)
		n.fill(1)
		n.awaitRowCount(1)
		n.stop()
		snapshot := n.config.FS.(*vfs.MemFS).SimulateCrash(nil, vfs.CrashKeepAll)
		n.start()
		for rows := int64(2); rows < 6; rows++ {
			n.fill(1)
			n.awaitRowCount(rows)
		}
		h := n.head("t")
		n.stop()
		// A crash can leave a version without its copy. The next commits must not close that gap.
		n.must(n.lake.Delete(t.Context(), fmt.Sprint(h.CopyPrefix(), h.Version-3, ".metadata.json")))
		n.config.FS = snapshot
		n.start()
		n.fill(1)
		n.wantRows("t", "0:0 0:1")
	})
}

// A cut ages only while its cluster runs, so its files must stay for longer than the retention.
func TestTrap22RestoreAfterALongStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lake, backup := objectstore.NewMem(), objectstore.NewMem()
		old, then := startWithHistory(t, lake, backup, 2*time.Minute)
		old.stop()
		pass(24 * time.Hour)
		old.start()
		pass(30 * time.Second)
		old.stop()
		restored := newBackedUp(t, lake, backup)
		restored.restore(restore.Options{At: then, TakeOver: true})
		restored.wantRows("t", "0:0 0:1 0:2")
	})
}

func TestTrap22DrillWritesNothing(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		lake, backup := objectstore.NewMem(), objectstore.NewMem()
		old, then := startWithHistory(t, lake, backup, 4*time.Minute)
		old.stop()
		keys, puts := lake.Keys(), lake.Count(objectstore.OpPut)
		drill := newBackedUp(t, lake, backup)
		drill.restore(restore.Options{At: then, ReadOnly: true})
		drill.fill(3)
		if trouble := drill.awaitTrouble("t", "restore"); !strings.Contains(trouble, "--read-only") {
			t.Errorf("the trouble is %q", trouble)
		}
		pass(10 * time.Minute)
		if lake.Count(objectstore.OpPut) != puts || !slices.Equal(lake.Keys(), keys) {
			t.Error("the drill has changed the store")
		}
		if rows, err := drill.currentRows(drill.metadata(drill.head("t").Metadata.Key)); describeRows(rows) != "0:0 0:1 0:2" {
			t.Errorf("the drill's table has %q: %v", describeRows(rows), err)
		}
	})
}

// The restored cluster has the backup off. It adds a row to t, or drops t.
func TestUndoGivesTheOldClusterItsTable(t *testing.T) {
	slow.Test(t)
	for name, drops := range map[string]bool{"a row is added": false, "the table is dropped": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lake, backup := objectstore.NewMem(), objectstore.NewMem()
				old, then := startWithHistory(t, lake, backup, time.Minute)
				old.stop()
				restored := newBackedUp(t, lake, backup)
				restored.config.Settings["moldau.backup.enable"] = "false"
				restored.restore(restore.Options{At: then, TakeOver: true})
				restored.fill(1)
				if restored.wantRows("t", offsets(0, 0, 4)); drops {
					restored.set("t", "moldau.table=off")
					restored.ask(tablestate.Drop, restored.head("t"))
				}
				pass(10 * time.Second)
				restored.stop()
				old.must(restore.Undo(t.Context(), backup, restore.UndoOptions{Generation: 1, Apply: true, DialFunc: restored.net.Dial}, io.Discard))
				old.start()
				pass(5 * time.Second) // No mark is due, which would store the hint too.
				if rows, err := old.currentRows(old.byPath(old.head("t").Location())); len(rows) != 23 {
					t.Errorf("by its path the table has %d rows: %v", len(rows), err)
				}
			})
		})
	}
}

func TestRestoreFromACopyLeavesTheTablesAlone(t *testing.T) {
	slow.Test(t)
	for name, action := range map[string]tablestate.Action{"it drops the table": tablestate.Drop, "it takes the table over": tablestate.Resume} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lake, backup := objectstore.NewMem(), objectstore.NewMem()
				old, then := startWithHistory(t, lake, backup, time.Minute)
				old.stop()
				keys, puts := lake.Keys(), lake.Count(objectstore.OpPut)
				clone := newBackedUp(t, lake, backup)
				clone.config.Settings["moldau.remote.url"] = "s3://copy"
				clone.restore(restore.Options{At: then, TakeOver: true})
				clone.fill(1)
				clone.awaitTrouble("t", "copy")
				h := clone.head("t")
				if action == tablestate.Drop {
					clone.set("t", "moldau.table=off")
					clone.ask(action, h)
				}
				pass(20 * time.Minute)
				if lake.Count(objectstore.OpPut) != puts || !slices.Equal(lake.Keys(), keys) {
					t.Error("the clone has changed the store")
				}
				if clone.set("t", "moldau.table=raw"); action == tablestate.Resume {
					clone.ask(action, h)
				}
				clone.wantRows("t", offsets(0, 0, 4))
				if got, _, err := status(t.Context(), clone.admin, "t"); err != nil || got.Trouble != "" || (got.ID == h.ID) != (action == tablestate.Resume) {
					t.Errorf("the table is %+v, %v", got, err)
				}
			})
		})
	}
}

// A restore may have replaced the cluster, which only the old store tells.
func TestClusterThatLeavesItsBackupStoreStopsItsTables(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		lake := objectstore.NewMem()
		n, _ := startWithHistory(t, lake, objectstore.NewMem(), time.Second)
		n.stop()
		keys := lake.Keys()
		delete(n.config.Settings, "moldau.remote.url")
		delete(n.config.Settings, "moldau.backup.enable")
		n.start()
		n.fill(1)
		n.awaitTrouble("t", "copy")
		if pass(20 * time.Minute); !slices.Equal(lake.Keys(), keys) {
			t.Error("the cluster has changed the store")
		}
		n.ask(tablestate.Resume, n.head("t"))
		n.wantRows("t", offsets(0, 0, 24))
	})
}

// The restore fences nobody, because the old cluster no longer looks into that store.
func TestRestoreFromAFormerStoreLeavesTheTablesAlone(t *testing.T) {
	slow.Test(t)
	for name, isLakeLate := range map[string]bool{"the table stops": false, "a drop comes first": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lake, former := objectstore.NewMem(), objectstore.NewMem()
				old, then := startWithHistory(t, lake, former, time.Second)
				old.stop()
				old.config.Settings["moldau.remote.url"], testcluster.Harness(&old.config).Remote = "s3://new", objectstore.NewMem()
				old.start()
				old.ask(tablestate.Resume, old.head("t"))
				old.stop()
				keys := keysOfTables(lake)

				clone := newBackedUp(t, lake, former)
				if isLakeLate {
					clone.lake.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: errDown} })
				}
				if clone.restore(restore.Options{At: then, TakeOver: true}); !isLakeLate {
					clone.awaitTrouble("t", "copy")
				}
				clone.set("t", "moldau.table=off")
				clone.ask(tablestate.Drop, clone.head("t"))
				clone.lake.SetFaults(nil)
				if pass(30 * time.Minute); !slices.Equal(keysOfTables(lake), keys) {
					t.Error("the restored cluster has changed the table's files")
				}
				if rows, err := old.currentRows(old.byPath(place + "/" + path.Dir(path.Dir(keys[0])))); len(rows) != 23 {
					t.Errorf("by its path the table has %d rows: %v", len(rows), err)
				}
			})
		})
	}
}

// The store of the old cluster's backup knows of no restore.
func TestResumeInAnotherClusterStopsTheOldOne(t *testing.T) {
	slow.Test(t)
	for name, appends := range map[string]bool{"it appends": true, "it only drops": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lake, backup := objectstore.NewMem(), objectstore.NewMem()
				old, then := startWithHistory(t, lake, backup, time.Second)
				old.stop()
				clone := newBackedUp(t, lake, backup.Clone())
				clone.config.Settings["moldau.remote.url"] = "s3://copy"
				clone.restore(restore.Options{At: then, TakeOver: true})
				clone.ask(tablestate.Resume, clone.head("t"))

				old.config.Settings["moldau.backup.enable"] = "false"
				for _, key := range backup.Keys() {
					if strings.HasPrefix(key, "backup/") { // Its cuts would keep the files.
						old.must(backup.Delete(t.Context(), key))
					}
				}
				if old.start(); appends {
					old.fill(1)
					old.awaitTrouble("t", "copy")
					if rows, err := clone.currentRows(clone.byPath(clone.head("t").Location())); len(rows) != 3 {
						t.Errorf("by its path the table has %d rows: %v", len(rows), err)
					}
				}
				old.set("t", "moldau.table=off")
				old.ask(tablestate.Drop, old.head("t"))
				pass(20 * time.Minute)
				clone.wantRows("t", "0:0 0:1 0:2")
			})
		})
	}
}

func keysOfTables(lake *objectstore.Mem) []string {
	return slices.DeleteFunc(lake.Keys(), func(key string) bool { return strings.HasPrefix(key, "_writers/") })
}

// The table has had no commit since the backup was switched on, so its head names no store either.
func TestClusterWithoutABackupStoreAdoptsNothing(t *testing.T) {
	if (&keeper.Keeper{Generation: 1}).CheckAdoption(new(plan.Head)) == nil {
		t.Error("it adopts the table")
	}
}

// The original is idle. The copy drops the table as soon as it runs.
func TestACopyOfTheDisksDeletesNothing(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		lake, disk, copied := objectstore.NewMem(), t.TempDir(), t.TempDir()
		start := func(dir string) *backedUp {
			n := newBackedUp(t, lake, nil)
			n.config.FS, testcluster.Harness(&n.config).Remote = vfs.OS, nil
			n.config.Settings = parse("listeners=PLAINTEXT://n:9092 moldau.tables.url=" + place + " log.dirs=" + dir)
			n.start()
			return n
		}
		original := start(disk)
		_, err := original.admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"moldau.table": new("raw"), "moldau.table.interval.ms": new("1000")}, "t")
		original.must(err)
		original.fill(3)
		synctest.Wait() // No file changes during the copy.
		original.must(os.CopyFS(copied, os.DirFS(disk)))
		h := original.head("t")

		twin := start(copied)
		twin.set("t", "moldau.table=off")
		twin.ask(tablestate.Drop, h)
		pass(10 * time.Minute)
		original.wantRows("t", offsets(0, 0, 3))
		original.awaitTrouble("t", "copy")
		twin.stop()
		left := original.head("t").Version + 20 // As if the copy had appended. Some readers count up to the last version.
		original.must(objectstore.PutBytes(t.Context(), lake, h.CopyKey(left), []byte("{}")))
		original.fill(1)
		original.wantRows("t", offsets(0, 0, 4))
		if pass(10 * time.Minute); original.head("t").Version <= left {
			t.Error("the table stays below a version of the copy")
		}
	})
}

// A new broker finds no object of its own. The others need up to two rounds to tell it of their twins.
func TestNewBrokerWaitsBeforeItDeletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lake := objectstore.NewMem()
		n := newBackedUp(t, lake, nil)
		n.config.Settings = parse("log.dirs=/data listeners=PLAINTEXT://n:9092 moldau.tables.url=" + place)
		n.setTables(tables.Plugin(), lake) // With rounds of a minute.
		n.start()
		_, err := n.admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"moldau.table": new("raw"), "moldau.table.interval.ms": new("1000")}, "t")
		n.must(err)
		n.fill(3)
		h := n.head("t")
		n.stop()
		for _, key := range lake.Keys() {
			if strings.Contains(key, "_writers/") {
				n.must(lake.Delete(t.Context(), key))
			}
		}
		hasRows := func() bool {
			return slices.ContainsFunc(lake.Keys(), func(key string) bool { return strings.HasSuffix(key, ".parquet") })
		}
		n.start()
		n.set("t", "moldau.table=off")
		n.ask(tablestate.Drop, h)
		if pass(110 * time.Second); !hasRows() {
			t.Error("the files are deleted before the third round")
		}
		if pass(10 * time.Minute); hasRows() {
			t.Error("the files stay")
		}
	})
}

// Only the first of two nodes has a twin, which the test plays.
func TestATwinOfOneNodeStopsTheOthers(t *testing.T) {
	run(t, 2, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.fill("t", 1)
		pass(5 * time.Second)
		other := fmt.Sprintf("-0-%d-", 3-c.leader("t", 0))
		i := slices.IndexFunc(c.writers.Keys(), func(key string) bool { return strings.Contains(key, other) })
		key := c.writers.Keys()[i] + "0"
		for began := time.Now(); time.Since(began) < 20*time.Second; pass(200 * time.Millisecond) {
			c.must(objectstore.PutBytes(c.ctx(), c.writers, key, nil))
			if time.Since(began) == 10*time.Second {
				c.produce("t", 0, "a")
			}
		}
		if _, h, err := status(c.ctx(), c.admin, "t"); err != nil || h.Totals.Rows != 1 {
			t.Errorf("the table has gone on: %+v, %v", h, err)
		}
		c.wantRows("t", offsets(0, 0, 2))
	})
}

func TestATwinShowsInTheMetrics(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.fill("t", 1)
		pass(5 * time.Second)
		key := c.writers.Keys()[0] + "0"
		go func() {
			for retry.Sleep(c.ctx(), 200*time.Millisecond) == nil {
				_ = objectstore.PutBytes(c.ctx(), c.writers, key, nil)
			}
		}()
		pass(10 * time.Second)
		c.produce("t", 0, "a")
		c.wantMetric(`moldau_table_problem{cause="copy",topic="t"} 1`)
	})
}

// A start without the backup lies between the drop and the end of its wait for the backup.
func TestDroppedTableOutlivesAStartWithoutItsBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lake := objectstore.NewMem()
		n, _ := startWithHistory(t, lake, objectstore.NewMem(), time.Second)
		h := n.head("t")
		n.set("t", "moldau.table=off")
		n.ask(tablestate.Drop, h)
		n.stop()
		settings := maps.Clone(n.config.Settings)
		delete(n.config.Settings, "moldau.remote.url")
		delete(n.config.Settings, "moldau.backup.enable")
		n.start()
		pass(20 * time.Second)
		n.stop()
		n.config.Settings = settings
		n.start()
		if pass(2 * time.Minute); !slices.Contains(lake.Keys(), h.Metadata.Key) {
			t.Error("the files are deleted")
		}
	})
}

// The test deletes a file in the place of a copy, which leaves no other trace.
func TestFilesThatWentDuringASilenceAreMissed(t *testing.T) {
	slow.Test(t)
	for _, restarts := range []bool{true, false} {
		runWith(t, testcluster.Config{Nodes: 1, Dir: t.TempDir(), Settings: parse()}, func(c *cluster) {
			c.createTopic("t", 1)
			c.fill("t", 1)
			key := c.lake.Keys()[0]
			data, err := c.get(key)
			c.must(err)
			if c.writers.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: errDown} }); restarts {
				c.must(c.Stop())
			}
			c.must(c.store.Delete(c.ctx(), key))
			pass(5 * time.Second)
			if c.writers.SetFaults(nil); restarts {
				c.must(c.Restart())
			}
			pass(10 * time.Minute)
			if trouble := c.awaitTrouble("t", "store"); !strings.Contains(trouble, "missing or have another size, such as "+place+"/"+key) {
				t.Errorf("the trouble is %q", trouble)
			}
			c.must(objectstore.PutBytes(c.ctx(), c.store, key, data))
			pass(5 * time.Minute)
			c.wantState("t", tablestate.Running)
		})
	}
}

// The old cluster starts again, and cannot learn that it was replaced.
func TestOnlyAnAnswerOfTheBackupAllowsAHint(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		lake, backup := objectstore.NewMem(), objectstore.NewMem()
		old, then := startWithHistory(t, lake, backup, 0)
		old.stop()
		restored := newBackedUp(t, lake, backup)
		restored.restore(restore.Options{At: then, TakeOver: true})
		pass(30 * time.Minute)
		testcluster.Harness(&old.config).Remote = backup.With(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: errDown} })
		old.start()
		for rows := int64(24); rows < 27; rows++ {
			old.fill(1)
			old.awaitRowCount(rows)
		}
		if trouble := old.awaitTrouble("t", "store"); !strings.Contains(trouble, "cannot tell whether a restore") {
			t.Errorf("the trouble is %q", trouble)
		}
		restored.wantRows("t", "0:0 0:1 0:2")
	})
}

func TestTableThatIsIdleSinceBeforeTheBackupGoesOnAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lake, backup := objectstore.NewMem(), objectstore.NewMem()
		old, restored := newBackedUp(t, lake, backup), newBackedUp(t, lake, backup)
		delete(old.config.Settings, "moldau.remote.url")
		delete(old.config.Settings, "moldau.backup.enable")
		testcluster.Harness(&old.config).Remote = nil
		old.start()
		_, err := old.admin.CreateTopic(old.ctx(), 1, 1, map[string]*string{"moldau.table": new("raw")}, "t")
		old.must(err)
		old.fill(1)
		pass(15 * time.Minute)
		old.stop()
		old.config.Settings, testcluster.Harness(&old.config).Remote = restored.config.Settings, testcluster.Harness(&restored.config).Remote
		old.start()
		pass(2 * time.Minute)
		old.stop()
		restored.restore(restore.Options{TakeOver: true})
		restored.fill(1)
		pass(time.Minute)
		restored.wantRows("t", "0:0 0:1")
	})
}

// stopWithRetention returns a stopped node whose table has three rows, which are older than its retention by now.
func stopWithRetention(t *testing.T) *backedUp {
	n := newBackedUp(t, objectstore.NewMem(), objectstore.NewMem())
	n.start()
	_, err := n.admin.CreateTopic(n.ctx(), 1, 1, nil, "t")
	n.must(err)
	n.set("t", "moldau.table=raw moldau.table.interval.ms=1000 moldau.table.retention.ms=3600000")
	n.fill(3)
	pass(time.Minute)
	n.set("t", "retention.ms=-1") // The last record of the metadata.
	n.stop()
	pass(3 * time.Hour)
	return n
}

func TestRestoreTellsHowToKeepExpiredRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, preview := stopWithRetention(t), new(strings.Builder)
		n.config.FS = vfs.NewMemFS()
		n.must(restore.Node(n.ctx(), restore.Options{Node: n.config, Apply: true}, preview))
		if !strings.Contains(preview.String(), "remove older rows as soon as they run: t.") {
			t.Errorf("the preview is:\n%s", preview)
		}
		delete(n.config.Settings, "moldau.tables.url")
		n.start()
		n.set("t", "moldau.table.retention.ms=-1")
		n.stop()
		n.config.Settings["moldau.tables.url"] = place
		n.start()
		pass(5 * time.Minute)
		n.wantRows("t", "0:0 0:1 0:2")
	})
}

// The lost records may have raised the retention.
func TestRepairOfTheMetadataRemovesNoRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, file := stopWithRetention(t), "/data/__cluster_metadata-0/00000000000000000000.log"
		whole, err := vfs.ReadFile(n.config.FS, file)
		n.must(err)
		n.must(vfs.WriteFileAtomic(n.config.FS, file, whole[:len(whole)-1]))
		n.must(offline.RepairMetadata(n.config, true, io.Discard))
		n.start()
		pass(5 * time.Minute)
		n.wantRows("t", "0:0 0:1 0:2")
	})
}

func TestRepairedNodeKeepsItsGenerationAndItsJournal(t *testing.T) {
	slow.Test(t)
	for _, isDrill := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			lake, backup := objectstore.NewMem(), objectstore.NewMem()
			old, then := startWithHistory(t, lake, backup, time.Minute)
			old.stop()
			n := newBackedUp(t, lake, backup)
			n.restore(restore.Options{At: then, TakeOver: !isDrill, ReadOnly: isDrill})
			pass(5 * time.Minute)
			n.stop()
			n.must(n.config.FS.RemoveAll("/data/__cluster_metadata-0"))
			n.must(offline.RepairMetadata(n.config, true, io.Discard))
			before := lake.Count(objectstore.OpPut) + backup.Count(objectstore.OpPut)
			n.start()
			n.set("t", "moldau.table=raw")
			n.fill(1)
			pass(5 * time.Minute)
			if !isDrill {
				n.wantRows("t", "0:0 0:1 0:2 0:3")
			} else if puts := lake.Count(objectstore.OpPut) + backup.Count(objectstore.OpPut) - before; puts > 0 {
				t.Errorf("the drill has stored %d objects", puts)
			}
		})
	}
}

func (c *cluster) wantNoResume(because string) {
	c.t.Helper()
	_, err := c.admin.AskTables(c.ctx(), 1, tablestate.Request{Action: tablestate.Resume, Topic: "t", TableID: c.head("t").ID})
	if err == nil || !strings.Contains(err.Error(), because) {
		c.t.Errorf("resume gives %v, want %q", err, because)
	}
}

// Only the broker that has told the status may have a wrong moldau.remote.url.
func TestDropKeepsTheFilesIfThatWasPromised(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.produce("t", 0, "a")
		c.wantRows("t", "0:0")
		c.set("t", "moldau.table=off")
		pass(time.Second)
		h := c.head("t")
		_, err := c.admin.AskTables(c.ctx(), 1, tablestate.Request{Action: tablestate.Drop, Topic: "t", TableID: h.ID, KeepsFiles: true})
		c.must(err)
		c.wantRowsToStay(h, 1)
	})
}

func (c *cluster) wantRowsToStay(h *plan.Head, want int) {
	c.t.Helper()
	pass(20 * time.Minute)
	if rows, err := c.currentRows(c.byPath(h.Location())); len(rows) != want {
		c.t.Errorf("by its path the table has %d rows, want %d: %v", len(rows), want, err)
	}
	c.wantLog("the files of a dropped table stay")
}

func TestDropAfterAnOldDiskSnapshotKeepsTheNewerTable(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		n, _ := startWithHistory(t, objectstore.NewMem(), objectstore.NewMem(), time.Second)
		n.stop()
		snapshot := n.config.FS.(*vfs.MemFS).SimulateCrash(nil, vfs.CrashKeepAll)
		n.start()
		n.fill(20)
		pass(30 * time.Minute)
		n.stop()
		n.config.FS = snapshot
		n.start()
		n.fill(1)
		n.awaitTrouble("t", "store")
		if got, _, _ := status(t.Context(), n.admin, "t"); !strings.Contains(got.Trouble, "has a newer version") {
			t.Errorf("the status says: %s", got.Trouble)
		}
		h := n.head("t")
		n.set("t", "moldau.table=off")
		n.ask(tablestate.Drop, h)
		n.wantRowsToStay(h, 43)
	})
}

func TestTableIsNotTakenBackWithoutItsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lake, backup := objectstore.NewMem(), objectstore.NewMem()
		old, then := startWithHistory(t, lake, backup, time.Second)
		old.stop()
		clone := newBackedUp(t, lake, backup.Clone())
		clone.config.Settings["moldau.remote.url"] = "s3://copy"
		clone.restore(restore.Options{At: then, TakeOver: true})
		clone.ask(tablestate.Resume, clone.head("t"))
		for _, key := range lake.Keys() { // As the sweep after a merge does.
			if strings.HasSuffix(key, ".parquet") {
				old.must(lake.Delete(t.Context(), key))
			}
		}
		old.start()
		old.fill(1)
		old.awaitTrouble("t", "copy")
		old.wantNoResume("deleted or changed them")
	})
}
