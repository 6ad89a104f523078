package restore_test

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// These tests check that a restore point stays whole while it is in the store, and that it stays there for its retention.

// shortRetention makes tiered records leave the disks at once, and restore points expire after two minutes.
var shortRetention = []string{
	"log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=0", "log.segment.delete.delay.ms=1000", "moldau.backup.retention.ms=120000",
}

func (c *cluster) alter(topic, name, value string) {
	c.t.Helper()
	results, err := c.admin.AlterTopicConfigs(c.t.Context(), []kadm.AlterConfig{{Name: name, Value: &value}}, topic)
	must(c.t, err)
	must(c.t, results[0].Err)
}

func (c *cluster) deleteRecords(topic string, below int64) {
	c.t.Helper()
	results, err := c.admin.DeleteRecords(c.t.Context(), kadm.Offsets{topic: {0: {Topic: topic, At: below}}})
	must(c.t, err)
	must(c.t, results.Error())
}

func (c *cluster) deleteTopic(topic string) {
	c.t.Helper()
	_, err := c.admin.DeleteTopic(c.t.Context(), topic)
	must(c.t, err)
	c.kafka.PurgeTopicsFromClient(topic)
}

// startWithTieredPoint returns a node that has two records of the topic t only in the store, and the restore point of that time.
func startWithTieredPoint(t *testing.T, store *objectstore.Mem, settings ...string) (*cluster, restore.Choice) {
	c := newCluster(t, store, 1, slices.Concat(shortRetention, settings)...).start()
	c.createTopic("t", 1, "remote.storage.enable=true", "remote.log.delete.on.disable=true", "local.retention.ms=1000", "retention.ms=-1")
	return c, restore.Choice{RestorePoint: newCluster(t, store, 1).preview(restore.Options{Choice: tier(c, "k=0", "k=1"), ReadOnly: true})}
}

func countSegments(store *objectstore.Mem) int {
	return len(slices.DeleteFunc(keysBelow(store, "topics/"), func(key string) bool { return !strings.HasSuffix(key, ".log") }))
}

// mistakes are the ways in which a cluster gives its tiered records up.
var mistakes = map[string]func(*cluster){
	"the records are deleted":  func(c *cluster) { c.deleteRecords("t", 2) },
	"the retention is lowered": func(c *cluster) { c.alter("t", "retention.ms", "1000") },
	"tiering is switched off":  func(c *cluster) { c.alter("t", "remote.storage.enable", "false") },
	"the topic is deleted":     func(c *cluster) { c.deleteTopic("t") },
}

func TestRestoredClusterRepeatsNoDeletion(t *testing.T) {
	slow.Test(t)
	for name, mistake := range mistakes {
		for _, backup := range []string{"true", "false"} {
			t.Run(name+", backup "+backup, func(t *testing.T) {
				inBubble(t, func(t *testing.T, store *objectstore.Mem) {
					old, point := startWithTieredPoint(t, store)
					mistake(old)
					waitForRestorePoint()
					old.stop(broker.ErrAbort)
					letPass(time.Hour)
					must(t, restore.Verify(t.Context(), store, point, io.Discard))
					for _, readOnly := range []bool{true, false} {
						c := newCluster(t, store, 1, append(shortRetention, "moldau.backup.enable="+backup)...)
						c.restore(restore.Options{Choice: point, ReadOnly: readOnly})
						c.start()
						letPass(10 * time.Minute)
						c.stop(nil) // It forgets what it has read.
						c.start().expect("t", "0:k=0 1:k=1")
						c.stop(nil)
					}
				})
			})
		}
	}
}

func TestTieredObjectsGoWithTheLastRestorePointThatNeedsThem(t *testing.T) {
	slow.Test(t)
	for name, mistake := range mistakes {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, store *objectstore.Mem) {
				c, point := startWithTieredPoint(t, store)
				c.stop(nil)
				c.nodes[0].Settings["moldau.backup.enable"] = "false"
				mistake(c.start())
				letPass(20 * time.Minute)
				expectCopy(t, store, point, "0 1")
				expectText(t, c.log, "or delete the folder backup/")

				c.stop(nil)
				c.nodes[0].Settings["moldau.backup.enable"] = "true"
				c.start()
				letPass(time.Minute)
				expectCopy(t, store, point, "0 1") // The time without a backup has not counted.
				letPass(10 * time.Minute)
				if n := countSegments(store); n > 0 {
					t.Errorf("%d segments are left: %q", n, store.Keys())
				}
			})
		})
	}
}

func TestIdleClusterErasesDeletedRecords(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c, _ := startWithTieredPoint(t, store, "moldau.backup.retention.ms=600000")
		c.deleteRecords("t", 2)
		letPass(30 * time.Minute)
		if n := countSegments(store) + len(keysBelow(store, catalog.PacksFolder)); n > 0 {
			t.Errorf("%d objects with records are left: %q", n, store.Keys())
		}
	})
}

func TestRestorePointOutlivesANewDisk(t *testing.T) {
	slow.Test(t)
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		settings := slices.Concat(shortRetention, []string{"moldau.backup.retention.ms=3600000"})
		c := newCluster(t, store, 3, append(settings, "default.replication.factor=1")...).start()
		c.createTopic("t", 1, "remote.storage.enable=true", "local.retention.ms=1000")
		waitForRestorePoint() // All brokers know the topic then, and only one leads the backup.
		topics, err := c.admin.ListTopics(t.Context(), "t")
		must(t, err)
		id := int(topics["t"].Partitions[0].Leader)
		var points []restore.Choice
		for life := range 3 {
			points = append(points, tier(c, slices.Repeat([]string{fmt.Sprint("k=", life)}, life+1)...))
			c.stopNode(id, broker.ErrAbort)
			c.nodes[id-1].FS = vfs.NewMemFS()
			c.start().acceptLosses()
			waitForRestorePoint()
		}
		c.stop(broker.ErrAbort)
		// The replica on each new disk has gone on at the end of the bucket.
		copies := []string{"0", "0 1 1", "0 1 1 2 2 2"}
		for life, want := range copies {
			must(t, restore.Verify(t.Context(), store, points[life], io.Discard))
			expectCopy(t, store, points[life], want)
		}
		for _, readOnly := range []bool{true, false} {
			after := newCluster(t, store, 1, settings...)
			after.restore(restore.Options{Choice: points[1], SingleNode: true, ReadOnly: readOnly})
			tier(after.start(), "k=new")
			after.expect("t", "0:k=0 1:k=1 2:k=1 3:k=new")
			after.stop(nil)
		}
		expectCopy(t, store, points[2], copies[2])
	})
}

func TestDailyRestorePointKeepsItsRecords(t *testing.T) {
	slow.Test(t)
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c, _ := startWithTieredPoint(t, store)
		c.createTopic("plain", 1)
		c.createTopic("brief", 1, "retention.ms=600000")
		c.produce(c.kafka, "brief", "a=1")
		c.produce(c.kafka, "plain", "a=1")
		c.stop(nil)
		c.nodes[0].Settings["moldau.backup.daily.retention.ms"] = "1800000"
		c.start()
		waitForRestorePoint()
		daily := restore.Choice{At: time.Now()}
		c.deleteRecords("t", 2)
		c.deleteTopic("plain")
		letPass(25 * time.Minute)
		var list strings.Builder
		must(t, restore.CollectGarbage(t.Context(), store, restore.Collection{Keep: time.Minute, Apply: true}, io.Discard))
		must(t, restore.List(t.Context(), store, false, &list))
		expectText(t, &list, "-whole-full-daily\n")
		drill := newCluster(t, store, 1)
		expectText(t, drill.restore(restore.Options{Choice: daily, ReadOnly: true}), "past their retention: brief.")
		drill.start().expect("t", "0:k=0 1:k=1")
		drill.expect("plain", "0:a=1")
		drill.stop(nil)

		letPass(15 * time.Minute)
		if expectText(t, restore.Verify(t.Context(), store, daily, io.Discard), "no restore point from before"); countSegments(store) > 0 {
			t.Errorf("the store still has %q", store.Keys())
		}
	})
}

func TestTopicsThatAreLeftOut(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old, _ := startWithTieredPoint(t, store, "moldau.backup.exclude.topics=log|t|_.*")
		for _, topic := range []string{"log", "logins"} {
			old.createTopic(topic, 1)
			old.produce(old.kafka, topic, "of-"+topic+"-topic=1")
		}
		must(t, old.admin.CommitAllOffsets(t.Context(), "group", kadm.Offsets{"log": {0: {Topic: "log", At: 1, LeaderEpoch: -1}}}))
		waitForRestorePoint()
		old.stop(broker.ErrAbort)
		expectText(t, old.log, "a tiered topic cannot be excluded from")
		var packs []byte
		for _, key := range keysBelow(store, catalog.PacksFolder) {
			data, _ := objectstore.GetAll(t.Context(), store, key)
			packs = append(packs, data...)
		}
		if expectText(t, string(packs), "of-logins-topic"); strings.Contains(string(packs), "of-log-topic") {
			t.Error("the store has the record")
		}
		_, err := restore.OpenTopic(t.Context(), store, restore.Choice{}, "log", io.Discard)
		expectText(t, err, "excluded")

		c := newCluster(t, store, 1)
		expectText(t, c.restore(restore.Options{}), "and empty after a restore: log\n")
		c.start().produce(c.kafka, "log", "new=1")
		c.expect("log", "1:new=1")
		c.expect("t", "0:k=0 1:k=1")
		offsets, err := c.admin.FetchOffsets(t.Context(), "group")
		if got, _ := offsets.Lookup("log", 0); err != nil || got.At != 1 {
			t.Errorf("the group is at %d: %v", got.At, err)
		}
	})
}

func TestTopicWithSeveralLives(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c := newCluster(t, store, 1).start()
		var during []restore.Choice
		for life := range 3 {
			c.createTopic("t", 1)
			during = append(during, tier(c, fmt.Sprint("k=", life)))
			if life < 2 {
				c.deleteTopic("t")
			}
			if life == 1 {
				c.stop(nil)
				c.start() // A new chain of restore points begins.
			}
		}
		var refused, chosen, list strings.Builder
		_, err := restore.OpenTopic(t.Context(), store, restore.Choice{}, "t", &refused)
		expectText(t, err, "several topics with the name t")
		_, err = restore.OpenTopic(t.Context(), store, during[2], "t", &chosen)
		must(t, err)
		must(t, restore.ListTopic(t.Context(), store, "t", &list))
		expectText(t, &refused, list.String())
		expectText(t, &chosen, list.String())
		rows := strings.Split(strings.TrimSpace(list.String()), "\n")[1:]
		if len(rows) != len(during) {
			t.Fatalf("the list is:\n%s", &list)
		}
		for life, row := range rows {
			expectCopy(t, store, restore.Choice{RestorePoint: row[strings.LastIndex(row, " ")+1:]}, fmt.Sprint(life))
			expectCopy(t, store, during[life], fmt.Sprint(life))
		}
	})
}

func TestListShowsEachHourAndTheNewestRestorePoints(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		must(t, objectstore.PutBytes(t.Context(), store, objectstore.ClusterKey, []byte("moldau store 1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\n")))
		for range 4 * 60 { // The bubble begins at midnight.
			name := catalog.Name{Ms: time.Now().UnixMilli(), Consistent: true, Full: true}
			must(t, objectstore.PutBytes(t.Context(), store, name.Key(), nil))
			letPass(time.Minute)
		}
		for all, want := range map[bool]int{true: 240, false: 1 + 3 + 60} {
			var out strings.Builder
			must(t, restore.List(t.Context(), store, all, &out))
			if expectText(t, &out, "2000-01-01T00:59:00Z  3h1m0s"); strings.Count(out.String(), "-whole-full") != want {
				t.Errorf("the list must have %d restore points:\n%s", want, &out)
			}
		}
	})
}
