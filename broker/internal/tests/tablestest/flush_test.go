package tablestest

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/objectstore"
	"github.com/moldau-broker/moldau/protocol/tagged/tablestate"
)

func TestFlushCoversReadersWithoutACatalog(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.produce("t", 0, "a")
		c.wantRows("t", "0:0")
		hint := c.head("t").HintKey()
		isFlushed := func() bool {
			all, err := c.admin.AskAllTables(c.ctx(), tablestate.Request{Action: tablestate.Flush, Topic: "t"})
			c.must(err)
			return all.Tables[0].Reaches(tablestate.End{Offset: 2})
		}
		c.lake.SetFaults(func(call objectstore.Call) objectstore.Fault { return objectstore.Fault{Hang: call.Key == hint} })
		c.produce("t", 0, "b")
		if c.awaitRowCount(2); isFlushed() {
			t.Error("a flush passes while the upload of the hint hangs")
		}
		c.lake.SetFaults(nil)
		pass(5 * time.Minute)

		c.must(c.lake.Delete(c.ctx(), hint)) // No job knows of that, as after the death of a broker.
		if !isFlushed() {
			t.Error("the flush fails")
		}
		if rows, err := c.currentRows(c.byPath(c.head("t").Location())); len(rows) != 2 {
			t.Errorf("after the flush, a reader gets %d rows: %v", len(rows), err)
		}
	})
}
