package tieredtest

import (
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// copyFolder copies the partition's folder while node 1 is stopped. putBack stops the node, and replaces the folder by the copy.
func (c *cluster) copyFolder() (putBack func()) {
	c.must(c.Stop(1))
	fs, dir, err := c.DataDir(1)
	c.must(err)
	dir += "/t-0"
	entries, err := fs.ReadDir(dir)
	c.must(err)
	files := map[string][]byte{}
	for _, e := range entries {
		files[e.Name()], err = vfs.ReadFile(fs, dir+"/"+e.Name())
		c.must(err)
	}
	c.must(c.Restart(1))
	return func() {
		c.must(c.Stop(1))
		fs, _, err := c.DataDir(1)
		c.must(err)
		c.must(fs.RemoveAll(dir))
		c.must(fs.MkdirAll(dir, 0o755))
		for name, data := range files {
			c.must(vfs.WriteFileAtomic(fs, dir+"/"+name, data))
		}
	}
}

func TestOlderCopyOfAFolderHidesNothingInTheBucket(t *testing.T) {
	for name, hasLaterRecords := range map[string]bool{"the copy ends below the disk's start": false, "the copy reaches the disk's start": true} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, "", "", func(c *cluster) {
				c.produce(6)
				c.awaitEmptyDisks("t", 1)
				if hasLaterRecords {
					c.takeStoreDown()
					c.restart(1)
					c.produce(6)
				}
				putBack := c.copyFolder()
				if c.store.SetFaults(nil); !hasLaterRecords {
					c.produce(6)
				}
				c.awaitEmptyDisks("t", 1)
				putBack()

				c.takeStoreDown()
				c.must(c.Restart(1))
				c.produce(1)
				c.restart(1) // The segments no longer show that the folder was old.
				c.leader("t")
				req := fetchRequest("t", 16)
				req.Topics[0].Partitions[0].LastFetchedEpoch = 0
				if p := c.fetch(1, req); p.ErrorCode == 0 && p.DivergingEpoch.EndOffset != 12 {
					t.Errorf("the leader confirms an epoch that has ended at offset 12: %+v", p)
				}
				c.store.SetFaults(nil)
				c.awaitEmptyDisks("t", 1)
				c.expectRecords(1, 0)
				c.await("the end of the first epoch", func() bool { return c.fetch(1, req).DivergingEpoch.EndOffset == 12 })
				c.expectLog("this bucket lacks them", 0)
			})
		})
	}
}

// Without the journal, the records in the bucket must not look like lost segments.
func TestPausedLogLosesItsJournalInAKill(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		c.produce(9)
		c.awaitEmptyDisks("t", 1)
		c.must(c.alter("t", "remote.log.copy.disable=true local.retention.bytes=-2"))
		c.must(c.Restart())
		c.produce(4)
		c.wait(2 * time.Minute)
		c.must(c.Kill())
		disk, dir, err := c.DataDir(1)
		c.must(err)
		c.must(disk.Remove(dir + "/moldau-journal"))
		c.must(c.Restart())
		c.wait(time.Minute)
		if c.expectRecords(1, 0); strings.Contains(c.log.String(), "level=ERROR") {
			t.Errorf("the startup reports an error, although nothing is lost:\n%s", c.log.String())
		}
	})
}
