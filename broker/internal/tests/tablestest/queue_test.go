package tablestest

import (
	"fmt"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/objectstore"
)

// The table's own job waits behind those of many others, and the command has only so much patience.
func TestFlushOvertakesOtherTables(t *testing.T) {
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
