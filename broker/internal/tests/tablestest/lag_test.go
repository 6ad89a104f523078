package tablestest

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// The table's own job waits behind those of many others, and the command has only so much patience.
func TestFlushOvertakesOtherTables(t *testing.T) {
	slow.Test(t)
	run(t, 1, "", func(c *cluster) {
		const others = 100
		c.createTopic("t", 1)
		c.head("t")
		c.lake.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Delay: time.Second} })
		for i := range others {
			c.createTopic(fmt.Sprint("other", i), 1)
			c.produce(fmt.Sprint("other", i), 0, "a")
		}
		pass(time.Second)
		c.produce("t", 0, "a")
		pass(2 * time.Second)
		for began := time.Now(); !c.isFlushed(1); {
			if time.Since(began) > 30*time.Second {
				c.t.Fatal("the flush waits for the other tables")
			}
		}
	})
}

func TestRetentionWaitsForATable(t *testing.T) {
	slow.Test(t)
	run(t, 1, "log.retention.check.interval.ms=1000 log.initial.task.delay.ms=0", func(c *cluster) {
		c.createTopic("t", 1, "retention.ms=10000")
		c.produce("t", 0, "a")
		c.wantRows("t", "0:0")
		c.lake.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: errDown} })
		c.produce("t", 0, "b")
		pass(time.Minute)
		c.wantLog("retention waits for a table")
		c.must(c.Kill(1))
		c.must(c.Restart(1))
		pass(time.Minute)
		c.lake.SetFaults(nil)
		c.wantRows("t", offsets(0, 0, 2))
		pass(time.Minute)
		if topic, err := c.DescribeTopic(c.ctx(), "t"); err != nil || topic.Partitions[0].StartOffset != 2 {
			t.Errorf("the table has all records, and the topic is %+v: %v", topic, err)
		}
	})
}

func TestRecordsBehindAnOpenTransactionCountForRetention(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1, "retention.ms=500000")
		x := c.begin("x")
		c.produce("t", 0, "a")
		pass(5 * time.Minute)
		c.wantMetric(`moldau_table_retention_used_ratio{topic="t"} 0.6`)
		c.wantMetric(`moldau_table_lag_offsets{topic="t"} 2` + "\n")
		c.must(x.EndTransaction(c.ctx(), true))
		c.wantMetric(`moldau_table_lag_seconds{topic="t"} 0` + "\n")
	})
}

// Another broker may have committed rows since.
func TestCatalogServesNoSnapshotThatMayBeOld(t *testing.T) {
	run(t, 1, "moldau.tables.listener=127.0.0.1:8181", func(c *cluster) {
		c.createTopic("t", 1)
		c.head("t")
		for _, want := range []int{http.StatusOK, http.StatusServiceUnavailable} {
			if code, body := c.call("", http.MethodGet, catalog+"namespaces/kafka/tables/t", ""); code != want {
				c.t.Errorf("got %d, want %d: %s", code, want, body)
			}
			c.intercept.Store(new(func(int32, kmsg.Request, func() (kmsg.Response, error)) (kmsg.Response, error) { return nil, errDown }))
		}
	})
}

// The broker may believe that it still leads the journal, while the others commit rows.
func TestIsolatedBrokerServesNoCatalog(t *testing.T) {
	run(t, 1, "moldau.tables.listener=127.0.0.1:8181", func(c *cluster) {
		c.createTopic("t", 1)
		c.head("t")
		for _, want := range []int{http.StatusServiceUnavailable, http.StatusOK} {
			c.isStale.Store(want != http.StatusOK)
			if code, body := c.call("", http.MethodGet, catalog+"namespaces/kafka/tables/t", ""); code != want {
				c.t.Errorf("got %d, want %d: %s", code, want, body)
			}
		}
	})
}

func TestUnreadablePartitionCountsForRetention(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1, "retention.ms=500000")
		c.wantRows("t", "")
		c.intercept.Store(new(func(_ int32, req kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
			if f, ok := req.(*kmsg.FetchRequest); ok && f.Topics[0].Topic == "t" {
				return nil, errDown
			}
			return send()
		}))
		c.produce("t", 0, "a")
		pass(5 * time.Minute)
		c.wantMetric(`moldau_table_retention_used_ratio{topic="t"} 0.6`)
		c.intercept.Store(nil)
		c.wantMetric(`moldau_table_lag_seconds{topic="t"} 0` + "\n")
	})
}
