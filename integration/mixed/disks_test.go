//go:build mixed

package mixed

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestLostDisk gives a broker an empty disk, and then an older copy of its disk, while the controller is
// the other product. Each time the broker must lead again, with all records.
func TestLostDisk(t *testing.T) {
	for _, pair := range [][2]product{{apache, moldau}, {moldau, apache}} {
		t.Run(fmt.Sprintf("%s in %s", pair[1], pair[0]), func(t *testing.T) {
			host, guest := &node{product: pair[0], roles: combined}, &node{product: pair[1], roles: broker}
			c := newCluster(t, staticVoters, "", host, guest)
			c.formatAndStart()
			c.createTopic("both", 1, 2)
			progress, stop := c.startProducing("both")
			restart := func(change func()) {
				progress()
				guest.kill()
				c.awaitISR("both", 1)
				change()
				c.start(guest)
				c.moveLeader("both", 2)
			}
			older := t.TempDir()
			restart(func() {
				must(t, os.RemoveAll(guest.dataDir()))
				guest.format(t)
			})
			if guest.product == moldau { // Apache Kafka does not notice an older copy.
				restart(func() { must(t, os.CopyFS(older, os.DirFS(guest.dataDir()))) })
				restart(func() {
					must(t, os.RemoveAll(guest.dataDir()))
					must(t, os.CopyFS(guest.dataDir(), os.DirFS(older)))
				})
				if out := guest.output.String(); !strings.Contains(out, "older than the last run") {
					t.Errorf("the broker has not noticed the older copy:\n%s", out)
				}
			}
			written := stop()
			c.expectRecords(c.newClient(kgo.ConsumeTopics("both")), written)
			t.Logf("%d records, %d equal bytes", len(written), c.compareLogs("both-0"))
		})
	}
}
