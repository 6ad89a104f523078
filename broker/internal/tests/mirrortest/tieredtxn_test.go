package mirrortest

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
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

// loseMarker restarts the mirror of withTieredTxn without the marker, and waits for a restore point.
func (c *cluster) loseMarker() {
	c.t.Helper()
	c.stop()
	file, err := c.nodes[0].disk.OpenFile("/data/t-0/00000000000000000001.log", os.O_RDWR, 0)
	c.must(err)
	c.must(errors.Join(file.Truncate(0), file.Close()))
	c.loseSeals()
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
	c.must(restore.Node(c.ctx(), restore.Options{Node: n.Config, At: at, TakeOver: !isDrill, ReadOnly: isDrill, Apply: true}, io.Discard))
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

func TestRestoreTakesNoAbortFromAfterItsRestorePoint(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct {
		restorePoint string
		isDrill      bool
		want         string
	}{
		"a restore has the commit":         {"committed", false, "0:k=0"},
		"a drill has the commit":           {"committed", true, "0:k=0"},
		"a restore copies the commit":      {"open", false, "0:k=0"},
		"a drill waits for the marker":     {"open", true, ""},
		"a restore keeps an earlier abort": {"aborted", false, ""},
		"a drill keeps an earlier abort":   {"aborted", true, ""},
		"a restore keeps a tiered abort":   {"tiered", false, "2:k=new"},
		"a drill keeps a tiered abort":     {"tiered", true, "2:k=new"},
	} {
		t.Run(name, func(t *testing.T) {
			withTieredTxn(t, true, func(a, b *cluster) {
				restorePoints := map[string]time.Time{}
				note := func(state string) {
					sleep(10 * time.Second)
					restorePoints[state] = time.Now().Add(-2 * time.Second)
				}
				note("committed")
				a.stop()
				b.loseMarker()
				note("open")
				b.promoteAfterLoss("a")
				note("aborted")
				b.produce("t", "k=new")
				b.awaitTiered("t", 2)
				note("tiered")

				b.restoreAt(restorePoints[c.restorePoint], c.isDrill)
				if c.restorePoint == "open" && c.isDrill {
					if l, err := b.tryRead("t", 0, committed); err == nil || !strings.Contains(err.Error(), "no records at offset 0") {
						b.t.Errorf("a reader passes the open transaction: %v, %v", l, err)
					}
					return
				}
				if c.restorePoint == "open" {
					a.start()
					b.do(mirrorstate.Resume, "a")
				}
				b.awaitRecords("t", committed, c.want)
				if c.restorePoint == "aborted" && !c.isDrill { // The abort must outlast its marker on the disk.
					b.produce("t", "k=other")
					b.awaitTiered("t", 2)
					b.awaitRecords("t", committed, "2:k=other")
				}
			})
		})
	}
}

func TestAbortThatIsCopiedAgainIsNoLoss(t *testing.T) {
	for _, commit := range []bool{false, true} {
		withTieredTxn(t, commit, func(a, b *cluster) {
			if commit {
				a.stop()
			}
			if b.loseMarker(); commit {
				b.promoteAfterLoss("a")
			} else {
				b.awaitSame(a, "t")
			}
			sleep(10 * time.Second)
			if isReported := strings.Contains(b.logged(), "records in the bucket are lost"); isReported != commit {
				b.t.Errorf("the bucket has it as committed: %v; a loss is reported: %v", commit, isReported)
			}
		})
	}
}
