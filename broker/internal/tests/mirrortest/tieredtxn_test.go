package mirrortest

import (
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// withTieredTxn plays with a mirror whose only record is in the bucket. The marker of its transaction is on the disk.
func withTieredTxn(t *testing.T, commit bool, play func(a, b *cluster)) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1, withBucket, "moldau.backup.enable=true moldau.backup.interval.ms=1000")
		a.createTopic("t", 1)
		b.mirror("a").awaitSame(a, "t")
		w.must(b.alter("t", "remote.storage.enable=true local.retention.bytes=1 internal.segment.bytes=100"))
		end := a.begin("x", "t", "k=0")
		b.awaitSame(a, "t")
		end(commit)
		b.awaitTiered("t", 1)
		sleep(5 * time.Second)
		play(a, b)
	})
}

// loseMarker restarts the mirror of withTieredTxn without the marker, and waits for a cut.
func (c *cluster) loseMarker() {
	c.t.Helper()
	c.stop()
	file, err := c.nodes[0].disk.OpenFile("/data/t-0/00000000000000000001.log", os.O_RDWR, 0)
	c.must(err)
	c.must(errors.Join(file.Truncate(0), file.Close()))
	c.start()
	sleep(5 * time.Second)
}

// restoreAt replaces the only node by a restore or a drill.
func (c *cluster) restoreAt(at time.Time, isDrill bool) {
	c.t.Helper()
	c.kill()
	n := c.nodes[0]
	n.disk = vfs.NewMemFS()
	n.FS, c.cl = n.disk, nil
	c.must(restore.Node(c.ctx(), restore.Options{Node: n.Config, Choice: restore.Choice{At: at}, TakeOver: !isDrill, ReadOnly: isDrill, Apply: true}, io.Discard))
	c.start()
	sleep(5 * time.Second)
}

func TestRestoreKeepsATieredTransactionOpen(t *testing.T) {
	withTieredTxn(t, true, func(a, b *cluster) {
		a.stop()
		b.loseMarker()
		b.restoreAt(time.Now(), false)
		b.promoteAfterLoss("a")
		b.produce("t", "k=new")
		b.awaitRecords("t", committed, "2:k=new")
	})
}
