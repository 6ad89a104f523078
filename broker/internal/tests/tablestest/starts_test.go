package tablestest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
)

func (c *cluster) wantGap(topic string, start, end int64) {
	c.t.Helper()
	if g := c.head(topic).Gaps; len(g) != 1 || g[0].Start != start || g[0].End != end {
		c.t.Errorf("the gaps are %+v, want one from %d to %d", g, start, end)
	}
}

func TestPauseBeforeTheTableIsMadeKeepsItsGap(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1, "moldau.table=off")
		c.produce("t", 0, "before the table", "missed", "a")
		c.deleteRecords("t", 0, 1)
		c.lake.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: errDown} })
		c.set("t", "moldau.table=raw")
		c.awaitTrouble("t", "store")
		c.deleteRecords("t", 0, 2)
		for _, mode := range []string{"off", "raw"} {
			c.set("t", "moldau.table="+mode)
			pass(time.Minute)
		}
		c.lake.SetFaults(nil)
		c.wantRows("t", "0:2")
		c.wantGap("t", 1, 2)
	})
}

func TestPauseKeepsTheGapForAnotherProcess(t *testing.T) {
	for name, tc := range map[string]struct {
		nodes     int
		meanwhile func(*cluster)
	}{
		"the broker restarts": {1, func(c *cluster) { c.must(c.Restart()) }},
		"another one leads":   {3, func(c *cluster) { c.must(c.Stop(c.leader("t", 0))) }},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, tc.nodes, "", func(c *cluster) {
				c.lake.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: errDown} })
				c.createTopic("t", 1)
				c.produce("t", 0, "missed", "a")
				c.awaitTrouble("t", "store")
				c.deleteRecords("t", 0, 1)
				c.set("t", "moldau.table=off")
				pass(time.Minute)
				tc.meanwhile(c)
				pass(time.Minute)
				c.lake.SetFaults(nil)
				c.set("t", "moldau.table=raw")
				c.wantRows("t", "0:1")
				c.wantGap("t", 0, 1)
			})
		})
	}
}

func TestRestartBeforeTheTableIsMadeKeepsItsStart(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1, "moldau.table=off")
		c.produce("t", 0, "before the table", "missed", "a")
		c.deleteRecords("t", 0, 1)
		c.failBucket()
		c.set("t", "moldau.table=raw")
		c.awaitTrouble("t", "store")
		c.deleteRecords("t", 0, 2)
		c.must(errors.Join(c.Kill(1), c.Restart(1)))
		c.mendBucket()
		c.wantRows("t", "0:2")
		c.wantGap("t", 1, 2)
	})
}

func TestNewTableWaitsForTheStartOfEachPartition(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		c.createTopic("other", 1) // This creates the journal with all its replicas.
		_, err := c.CreateTopic(c.ctx(), broker.Topic{Name: "t", Partitions: 2, Replicas: 1, Configs: parse("moldau.table.interval.ms=1000")})
		c.must(err)
		c.produce("t", 0, "a")
		c.produce("t", 1, "before the table", "a")
		c.deleteRecords("t", 1, 1)
		pass(5 * time.Second)
		away := c.leader("t", 1)
		c.must(c.Stop(away))
		c.await(func() error { return set(c.ctx(), c.admin, "t", "moldau.table=raw") })
		pass(2 * time.Minute)
		c.must(c.Restart(away))
		if c.wantRows("t", "0:0 1:1"); len(c.head("t").Gaps) > 0 {
			t.Errorf("the gaps are %+v", c.head("t").Gaps)
		}
	})
}

func TestTableAfterADropBeginsWithoutAGap(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.produce("t", 0, "old", "a")
		c.wantRows("t", "0:0 0:1")
		c.set("t", "moldau.table=off")
		c.ask(tablestate.Drop, c.head("t"))
		c.deleteRecords("t", 0, 1)
		c.must(c.Stop(c.leader("t", 0)))
		pass(time.Minute)
		c.set("t", "moldau.table=raw")
		if c.wantRows("t", "0:1"); len(c.head("t").Gaps) > 0 {
			t.Errorf("the gaps are %+v", c.head("t").Gaps)
		}
	})
}

// The leader never sees the table turned off, because another broker drops it between two ticks of the scheduler.
func TestTableEnabledRightAfterADropBeginsWithoutAGap(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.produce("t", 0, "old", "a")
		c.wantRows("t", "0:0 0:1")
		c.deleteRecords("t", 0, 1)
		drop := tablestate.Request{Action: tablestate.Drop, Topic: "t", TableID: c.head("t").ID}
		follower := int32(c.leader("t", 0)%3 + 1)
		c.set("t", "moldau.table=off")
		c.await(func() error {
			_, err := c.admin.AskTables(c.ctx(), follower, drop)
			return err
		})
		c.set("t", "moldau.table=raw")
		if c.wantRows("t", "0:1"); len(c.head("t").Gaps) > 0 {
			t.Errorf("the gaps are %+v", c.head("t").Gaps)
		}
	})
}

// With one partition, the next leader leads nothing at first. With three, it cannot ask the killed one.
func TestTableEnabledDuringAFailoverBeginsWithoutAGap(t *testing.T) {
	for _, partitions := range []int32{1, 3} {
		run(t, 3, "", func(c *cluster) {
			c.createTopic("t", partitions, "moldau.table=off")
			c.produce("t", 0, "old", "a")
			c.deleteRecords("t", 0, 1)
			c.must(c.Kill(c.leader("t", 0)))
			c.await(func() error { return set(c.ctx(), c.admin, "t", "moldau.table=raw") })
			if c.wantRows("t", "0:1"); len(c.head("t").Gaps) > 0 {
				t.Errorf("with %d partitions, the gaps are %+v", partitions, c.head("t").Gaps)
			}
		})
	}
}

func TestTableOfAnEmptiedTopicIsFoundByItsPath(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1, "moldau.table=off")
		c.produce("t", 0, "old")
		c.deleteRecords("t", 0, 1)
		c.set("t", "moldau.table=raw")
		pass(3 * time.Second)
		_, err := c.byPath(c.head("t").Location())
		c.must(err)
	})
}

// Other new tables wait for a leader that does not answer.
func TestSearchForStartsWaitsForNoOtherTable(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		waits := make(chan bool, 8)
		c.intercept.Store(new(func(_ int32, req kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
			if f, ok := req.(*kmsg.FetchRequest); ok && strings.HasPrefix(f.Topics[0].Topic, "slow") && len(waits) < cap(waits) {
				waits <- true
				pass(9 * time.Second)
			}
			return send()
		}))
		for i := range 4 {
			c.createTopic(fmt.Sprint("slow", i), 1)
		}
		pass(time.Second)
		c.createTopic("t", 1)
		if pass(2100 * time.Millisecond); len(waits) < 2 { // Between two ticks, or a job could read the record before its deletion.
			t.Fatal("no table waits")
		}
		c.produce("t", 0, "missed", "a")
		c.deleteRecords("t", 0, 1)
		c.await(func() error {
			if h := c.head("t"); len(h.Gaps) == 0 {
				return fmt.Errorf("there is no gap, and %d rows", h.Totals.Rows)
			}
			return nil
		})
		c.wantGap("t", 0, 1)
		pass(time.Minute) // For the fetches that sleep.
	})
}

func TestTableWithColdRecordsHoldsNoOtherUp(t *testing.T) {
	tiers := objectstore.NewMem()
	settings := parse("moldau.remote.url=s3://tiers log.retention.check.interval.ms=1000 log.initial.task.delay.ms=0")
	runWith(t, testcluster.Config{Nodes: 1, Remote: tiers, Settings: settings}, func(c *cluster) {
		cold := []string{"cold", "colder"}
		for _, topic := range cold {
			c.createTopic(topic, 60, "moldau.table=off segment.ms=1000 remote.storage.enable=true local.retention.ms=1000")
			for p := range int32(60) {
				c.produce(topic, p, "old")
			}
		}
		c.createTopic("t", 1)
		pass(2 * time.Minute)
		tiers.SetFaults(func(call objectstore.Call) objectstore.Fault {
			return objectstore.Fault{Err: map[bool]error{true: errDown}[strings.HasPrefix(call.Key, "topics/")]}
		})
		for _, topic := range cold {
			c.set(topic, "moldau.table=raw")
		}
		for i := range 6 {
			began := time.Now()
			c.produce("t", 0, "new")
			if c.awaitRowCount(int64(i + 1)); time.Since(began) > 12*time.Second {
				t.Fatalf("record %d has waited for %v", i, time.Since(began))
			}
		}
		c.awaitTrouble("cold", "log")
	})
}

func TestClusterWithAStoreHasNoSnapshots(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		if _, err := c.Snapshot(); err == nil || !strings.Contains(err.Error(), "moldau.tables.url") {
			t.Errorf("the snapshot gives %v", err)
		}
	})
}
