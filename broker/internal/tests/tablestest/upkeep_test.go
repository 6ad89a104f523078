package tablestest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func (c *cluster) requests() (n int) {
	for _, op := range []objectstore.Op{objectstore.OpPut, objectstore.OpGet, objectstore.OpList, objectstore.OpDelete} {
		n += c.lake.Count(op)
	}
	return n
}

func (c *cluster) fill(topic string, commits int) {
	for range commits {
		c.produce(topic, 0, "a")
		pass(2 * time.Second)
	}
}

func TestIdleTableIsTidyAndMakesNoRequest(t *testing.T) {
	slow.Test(t)
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 2)
		c.fill("t", 20)
		foreign := c.head("t").Folder() + "/data/notes.txt"
		c.must(objectstore.PutBytes(c.ctx(), c.store, foreign, nil))
		pass(4 * time.Minute)
		c.wantRows("t", offsets(0, 0, 20))
		h := c.head("t")
		m, err := c.metadata(h.Metadata.Key)
		c.must(err)
		found, err := c.snapshot(m.Current())
		c.must(err)
		// The other five are the metadata, its copy, the hint, the list, and the file of somebody else.
		if keys := c.lake.Keys(); len(found.files) > 6 || len(keys) != len(found.files)+len(found.manifests)+5 || !slices.Contains(keys, foreign) {
			t.Errorf("the table has %d files, and the store has %q", len(found.files), keys)
		}
		before := c.requests()
		pass(10 * time.Minute)
		if n := c.requests() - before; n != 0 || c.head("t").Serial != h.Serial {
			t.Errorf("the idle table has made %d requests and %d commits", n, c.head("t").Serial-h.Serial)
		}
	})
}

func TestFreshness(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1, "moldau.table.interval.ms=60000")
		c.wantRows("t", "")
		c.produce("t", 0, "a")
		if pass(30 * time.Second); c.head("t").Totals.Rows != 0 {
			t.Error("the table has not waited for its interval")
		}
		if pass(30 * time.Second); c.head("t").Totals.Rows != 1 {
			t.Error("the record is not in the table after the interval")
		}
		c.produce("t", 0, "b")
		began := time.Now()
		r, err := c.admin.AskTables(c.ctx(), 1, tablestate.Request{Action: tablestate.Flush, Topic: "t"})
		if c.must(err); r.Tables[0].Rows != 2 || time.Since(began) > time.Second {
			t.Errorf("a flush gives %d rows after %v", r.Tables[0].Rows, time.Since(began))
		}
	})
}

// The topics have different leaders, so one of them must ask another node for the newest settings.
func TestRetentionOfATable(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		for _, topic := range []string{"a", "b", "c"} {
			c.createTopic(topic, 1, "retention.ms=-1")
			for _, age := range []time.Duration{3 * time.Hour, 0} {
				c.must(c.Produce(c.ctx(), topic, []testcluster.Record{{Value: []byte("a"), Time: time.Now().Add(-age)}}))
				pass(2 * time.Second)
			}
			c.wantRows(topic, "0:0 0:1")
			c.set(topic, "moldau.table.retention.ms=7200000")
			c.wantRows(topic, "0:1")
		}
	})
}

func TestNoRowExpiresByOldSettings(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1, "moldau.table.retention.ms=7200000")
		c.must(c.Produce(c.ctx(), "t", []testcluster.Record{{Value: []byte("a"), Time: time.Now().Add(-119 * time.Minute)}}))
		c.wantRows("t", "0:0")
		c.isStale.Store(true)
		c.set("t", "moldau.table.retention.ms=-1")
		pass(5 * time.Minute)
		c.wantRows("t", "0:0")
		c.wantLog("had old settings")
	})
}

// The broker still has the settings of a moment at which it could not make the table.
func TestNoRowIsMadeByOldSettings(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.intercept.Store(new(func(int32, kmsg.Request, func() (kmsg.Response, error)) (kmsg.Response, error) { return nil, errFault }))
		c.createTopic("t", 1, "moldau.table=text")
		c.produce("t", 0, "\xff")
		pass(time.Second)
		c.isStale.Store(true)
		c.set("t", "moldau.table=raw")
		c.intercept.Store(nil)
		pass(2 * time.Minute)
		c.isStale.Store(false)
		c.wantRows("t", "0:0")
	})
}

func TestPartitionsAreAdded(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		c.createTopic("t", 3)
		for p := range int32(3) {
			c.produce("t", p, "a")
		}
		c.wantRows("t", "0:0 1:0 2:0")
		_, err := c.admin.CreatePartitions(c.ctx(), 1, "t")
		c.must(err)
		pass(time.Second) // The producer may ask any node, so all must know the partition.
		c.leader("t", 3)
		c.produce("t", 3, "a")
		c.wantRows("t", "0:0 1:0 2:0 3:0")
	})
}

func TestBucketIsNotTrusted(t *testing.T) {
	flip := func(c *cluster, key string) (undo func()) {
		data, err := c.get(key)
		c.must(err)
		changed := slices.Clone(data)
		changed[len(changed)/2] ^= 1
		c.must(objectstore.PutBytes(c.ctx(), c.store, key, changed))
		return func() { c.must(objectstore.PutBytes(c.ctx(), c.store, key, data)) }
	}
	t.Run("a changed metadata.json stops the table, and nothing is deleted", func(t *testing.T) {
		run(t, 1, "", func(c *cluster) {
			c.createTopic("t", 1)
			c.fill("t", 1)
			undo := flip(c, c.head("t").Metadata.Key)
			c.fill("t", 1)
			c.awaitTrouble("t", "store")
			if pass(5 * time.Minute); c.lake.Count(objectstore.OpDelete) > 0 {
				t.Error("files were deleted")
			}
			undo()
			c.wantRows("t", "0:0 0:1")
		})
	})
	t.Run("a changed data file is never merged, and the others are", func(t *testing.T) {
		run(t, 1, "", func(c *cluster) {
			c.createTopic("t", 1)
			c.fill("t", 1)
			key := c.lake.Keys()[0]
			undo := flip(c, key)
			c.fill("t", 12)
			if trouble := c.awaitTrouble("t", "store"); !strings.Contains(trouble, key) || c.head("t").Totals.Files > 7 {
				t.Errorf("the table has %d files, and the trouble %q", c.head("t").Totals.Files, trouble)
			}
			undo()
			c.wantRows("t", offsets(0, 0, 13))
		})
	})
}

func TestDropLeavesNothing(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.fill("t", 6)
		h := c.head("t")
		if _, err := c.admin.AskTables(c.ctx(), 1, tablestate.Request{Action: tablestate.Drop, Topic: "t", TableID: h.ID}); err == nil {
			t.Fatal("a table that is on was dropped")
		}
		c.set("t", "moldau.table=off")
		c.ask(tablestate.Drop, h)
		pass(2 * time.Second)
		c.must(objectstore.PutBytes(c.ctx(), c.store, h.DataKey(plan.Origin{}, [32]byte{}), nil)) // An upload that was under way.
		pass(2 * time.Minute)
		if _, left, _ := status(c.ctx(), c.admin, "t"); left != nil || len(c.lake.Keys())+len(c.writers.Keys()) > 0 {
			t.Errorf("%v, %q and %q are left", left, c.lake.Keys(), c.writers.Keys())
		}
		c.set("t", "moldau.table=raw")
		c.wantRows("t", offsets(0, 0, 6))
	})
}

func TestNothingWhileOff(t *testing.T) {
	hasGoroutine := func() bool {
		stacks := make([]byte, 4<<20)
		all := string(stacks[:runtime.Stack(stacks, true)])
		return strings.Contains(all, "plugin/tables.") || strings.Contains(all, "plugin/internal/journal.")
	}
	hasJournal := func(ctx context.Context, c *cluster) bool {
		_, err := c.DescribeTopic(ctx, "__moldau_tables")
		return err == nil
	}
	run(t, 1, "moldau.tables.url=", func(c *cluster) {
		c.createTopic("t", 1, "moldau.table=off")
		if err := set(c.ctx(), c.admin, "t", "moldau.table=raw"); !errors.Is(err, kerr.InvalidConfig) || !strings.Contains(fmt.Sprint(err), "moldau.tables.url") {
			t.Errorf("a table without a store gives %v", err)
		}
		if pass(time.Minute); hasGoroutine() || hasJournal(c.ctx(), c) {
			t.Error("tables cost a goroutine or a topic while they are off")
		}
	})
	run(t, 1, "", func(c *cluster) {
		status(c.ctx(), c.admin, "")
		if pass(time.Minute); !hasGoroutine() || hasJournal(c.ctx(), c) || c.requests() > 0 {
			t.Error("a broker with a store and without tables needs its goroutines, and neither a topic nor a request")
		}
	})
}

// The service keeps metadata from before a drop, so the journal refuses each of its jobs.
func TestJobsThatAreAlwaysThrownAwayAreATrouble(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.wantRows("t", "")
		old := c.lastSeen.Load()
		c.set("t", "moldau.table=off")
		c.ask(tablestate.Drop, c.head("t"))
		c.isStale.Store(true)
		c.set("t", "moldau.table=raw")
		pass(time.Second)
		c.lastSeen.Store(old)
		if trouble := c.awaitTrouble("t", "journal"); !strings.Contains(trouble, "thrown away") {
			t.Errorf("the trouble is %q", trouble)
		}
		c.isStale.Store(false)
		c.wantRows("t", "")
	})
}

func TestVerifyTakesNoUpkeepForCorruption(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.fill("t", 3)
		v := keeper.Verification{Head: c.head("t"), Newest: func(context.Context) (*plan.Head, error) { return c.head("t"), nil }}
		v.Progress = func(int64, int64) {
			c.fill("t", 4)
			pass(4 * time.Minute)
		}
		r, err := (&keeper.Keeper{Store: c.store, Sleep: retry.Sleep}).Verify(c.ctx(), v)
		if r.ProblemCount > 0 || err == nil || !strings.Contains(err.Error(), "not corruption") {
			t.Errorf("the report is %+v: %v", r, err)
		}
	})
}

// The command would turn the new table off, and report that it is dropped.
func TestDropOfAReplacedTableIsRefused(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.fill("t", 1)
		old := c.head("t")
		c.lake.SetFaults(func(call objectstore.Call) (f objectstore.Fault) {
			if call.Op == objectstore.OpDelete { // So the old head stays.
				f.Err = errFault
			}
			return f
		})
		c.set("t", "moldau.table=off")
		c.ask(tablestate.Drop, old)
		c.ask(tablestate.Drop, old)
		c.set("t", "moldau.table=raw")
		c.wantRows("t", "0:0")
		_, err := c.admin.AskTables(c.ctx(), 1, tablestate.Request{Action: tablestate.Drop, Topic: "t", TableID: old.ID, OnlyCheck: true})
		if err == nil || !strings.Contains(err.Error(), "dropped already") {
			t.Errorf("the answer is %v", err)
		}
		if got := c.head("t").Forgotten; got != nil {
			t.Errorf("the new table takes %q for forgotten", got)
		}
	})
}

// The files of a dropped table come back, which looks as if the journal had lost it.
func TestNewTableNamesAForgottenOne(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.fill("t", 1)
		old, files := c.head("t"), map[string][]byte{"t-00000000/metadata/version-hint.text": []byte("junk")}
		for _, key := range c.lake.Keys() {
			files[key], _ = objectstore.GetAll(c.ctx(), c.lake, key)
		}
		drop := func() {
			c.set("t", "moldau.table=off")
			c.ask(tablestate.Drop, c.head("t"))
			pass(5 * time.Minute)
		}
		drop()
		for key, content := range files {
			c.must(objectstore.PutBytes(c.ctx(), c.lake, key, content))
		}
		c.set("t", "moldau.table=raw")
		if got := c.head("t").Forgotten; len(got) != 1 || got[0] != old.Folder() {
			t.Errorf("the new table names %q, want %s", got, old.Folder())
		}
		c.wantLog("may lack rows of an earlier table")

		drop()
		_, err := c.admin.DeleteTopic(c.ctx(), "t")
		c.must(err)
		if c.createTopic("t", 1); c.head("t").Forgotten != nil {
			t.Errorf("the table of another topic names %q", c.head("t").Forgotten)
		}
	})
}

// Such a row has no time, and expires by its commit.
func TestVerifyAcceptsAnExpiredRowOfAfterTheYear9999(t *testing.T) {
	slow.Test(t)
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1, "moldau.table.retention.ms=3600000", "message.timestamp.after.max.ms=9223372036854775807")
		b := batch.NewBuilder(batch.DefaultHeaderFields(0, 0))
		b.Append(time.Now().UnixMicro(), nil, []byte("a"))
		c.produceBatch("t", b.Build())
		c.wantRows("t", "0:0")
		pass(140 * time.Minute)
		c.wantRows("t", "")
		if r := c.verifyAgainst("t", false); r.ProblemCount > 0 {
			t.Errorf("the report is %+v", r)
		}
	})
}
