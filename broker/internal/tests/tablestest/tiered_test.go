package tablestest

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/logstore/objectstore"
)

func TestTieredRecordsThatCannotBeReadHoldUpNoOtherTable(t *testing.T) {
	var isDown atomic.Bool
	remote := objectstore.NewMem().With(func(objectstore.Call) (f objectstore.Fault) {
		if isDown.Load() {
			f.Err = errors.New("the bucket is down")
		}
		return f
	})
	settings := parse("moldau.remote.url=s3://tiers log.initial.task.delay.ms=0 log.retention.check.interval.ms=1000 moldau.tables.threads=1")
	runWith(t, testcluster.Config{Nodes: 1, Settings: settings, Remote: remote}, func(c *cluster) {
		const tables = 10
		for i := range tables {
			c.createTopic(fmt.Sprint("cold", i), 1, "moldau.table=off remote.storage.enable=true local.retention.ms=1000 segment.ms=1000")
			c.produce(fmt.Sprint("cold", i), 0, "v")
		}
		c.createTopic("t", 1, "moldau.table=raw moldau.table.interval.ms=1000")
		pass(time.Minute)
		isDown.Store(true)
		for i := range tables {
			c.set(fmt.Sprint("cold", i), "moldau.table=raw")
		}
		pass(2 * time.Second)
		c.produce("t", 0, "v")
		if pass(3 * time.Second); c.head("t").Totals.Rows != 1 {
			c.t.Error("the table waits")
		}
		c.awaitTrouble("cold0", "log")
		isDown.Store(false)
		c.wantRows("cold0", offsets(0, 0, 1))
	})
}
