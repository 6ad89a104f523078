package tablestest

import (
	"errors"
	"testing"
	"time"
)

// The broker's clock is an hour ahead of the true time, which the store has. DuckDB would ignore each snapshot for that hour.
func TestSnapshotsAreNotDatedByAFastClock(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.storeLag.Store(int64(time.Hour))
		c.createTopic("t", 1)
		wantPast := func() error {
			m, err := c.byPath(c.head("t").Location())
			if now := time.Now().Add(-time.Duration(c.storeLag.Load())).UnixMilli(); err == nil && max(m.LastUpdatedMillis, m.Current().TimestampMillis) > now {
				err = errors.New("the current snapshot lies in the future")
			}
			return err
		}
		pass(10 * time.Second)
		c.produce("t", 0, "a")
		c.wantRows("t", "0:0")
		c.must(wantPast())
		c.storeLag.Store(int64(2 * time.Hour)) // The broker learns too late that its last commit was wrong, and the table is idle.
		c.await(wantPast)
	})
}
