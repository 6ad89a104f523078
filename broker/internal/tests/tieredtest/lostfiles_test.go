package tieredtest

import (
	"bytes"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
)

var lossReport = regexp.MustCompile(`records (are )?lost|the end of a log is missing`)

// remove deletes the files of the stopped node 1 that match the patterns. OLDEST stands for the base offset of the first segment.
// It returns the offsets of the deleted segments.
func (c *cluster) remove(patterns string) (from, to int64) {
	disk, dir, err := c.DataDir(1)
	c.must(err)
	var names []string
	var bases []int64
	for _, folder := range []string{"", "t-0"} {
		entries, err := disk.ReadDir(path.Join(dir, folder))
		c.must(err)
		for _, e := range entries {
			names = append(names, path.Join(folder, e.Name()))
			if base, err := strconv.ParseInt(strings.TrimSuffix(e.Name(), ".log"), 10, 64); err == nil {
				bases = append(bases, base)
			}
		}
	}
	from, to, bases = bases[0], bases[0], append(bases, int64(c.next))
	for pattern := range strings.FieldsSeq(strings.ReplaceAll(patterns, "OLDEST", fmt.Sprintf("%020d", from))) {
		for _, name := range names {
			if ok, _ := path.Match(pattern, name); ok {
				if c.must(disk.Remove(path.Join(dir, name))); strings.HasSuffix(name, ".log") {
					bases = bases[1:]
					to = bases[0]
				}
			}
		}
	}
	return from, to
}

// unreadOffsets reads all that produce has written from an offset on, and returns the offsets without a record.
func (c *cluster) unreadOffsets(from int64) (unread []int64) {
	c.t.Helper()
	for tries := 0; from < int64(c.next); tries++ {
		p := c.fetch(1, fetchRequest("t", from))
		if p.ErrorCode != 0 || tries > 100 {
			c.t.Fatalf("no records at offset %d: %v", from, kerr.ErrorForCode(p.ErrorCode))
		}
		records, err := testcluster.DecodeRecordBatches(p.RecordBatches)
		c.must(err)
		for _, r := range records {
			if !bytes.Equal(r.Value, value(int(r.Offset))) {
				c.t.Fatalf("offset %d has the value %s", r.Offset, bytes.TrimLeft(r.Value, "0"))
			}
			for ; from < r.Offset; from++ {
				unread = append(unread, from)
			}
			from = max(from, r.Offset+1)
		}
		for b, rest, err := batch.ParseStored(p.RecordBatches); err == nil; b, rest, err = batch.ParseStored(rest) {
			for ; from < b.NextOffset(); from++ { // A salvage leaves an empty batch.
				unread = append(unread, from)
			}
		}
	}
	return unread
}

// The only replica loses files. It must keep each record that the bucket or its disk still has, report the others, and upload again.
func TestOnlyReplicaLosesFiles(t *testing.T) {
	slow.Test(t)
	keepOnDisk := func(c *cluster) { c.must(c.alter("t", "local.retention.bytes=-2")) }
	states := map[string]func(*cluster){
		"the disk is empty":    func(*cluster) {},
		"the disk has uploads": func(c *cluster) { keepOnDisk(c); c.produce(8) },
		"the bucket is behind": func(c *cluster) { c.takeStoreDown(); c.produce(8) },
		"uploads are paused": func(c *cluster) {
			c.must(c.alter("t", "remote.log.copy.disable=true local.retention.bytes=-2"))
			c.produce(8)
		},
		"the bucket has expired": func(c *cluster) { c.deleteRecords(12); c.wait(time.Minute); c.takeStoreDown(); c.produce(8) },
		"some are deleted":       func(c *cluster) { keepOnDisk(c); c.produce(8); c.deleteRecords(4) },
	}
	for state, prepare := range states {
		for _, segments := range []string{"", "t-0/OLDEST.log", "t-0/OLDEST.*", "t-0/0*"} {
			for _, others := range []string{"", "moldau-journal", "moldau-journal t-0/leader-*", "moldau-journal log-start-*", "moldau-journal *-checkpoint t-0/leader-*"} {
				for end, stop := range map[string]func(*cluster, ...int) error{"stop": (*cluster).Stop, "kill": (*cluster).Kill} {
					t.Run(strings.ReplaceAll(fmt.Sprint(state, ",", end, ",", segments, ",", others), "t-0/", ""), func(t *testing.T) {
						run(t, 1, "", "", func(c *cluster) { c.loseFiles(prepare, stop, segments+" "+others) })
					})
				}
			}
		}
	}
}

// loseFiles uploads 12 records and calls prepare. The node then loses files, and starts twice while the bucket is down.
func (c *cluster) loseFiles(prepare func(*cluster), stop func(*cluster, ...int) error, patterns string) {
	c.produce(6)
	c.awaitEmptyDisks("t", 1)
	prepare(c)
	c.wait(70 * time.Second)
	start, uploaded := c.offset(earliest), c.offset(latestTiered)+1
	c.must(stop(c, 1))
	from, to := c.remove(patterns)
	c.takeStoreDown()
	c.must(c.Restart(1))
	c.wait(70 * time.Second)
	c.acceptLossIfOffline()
	c.restart(1)
	if to == int64(c.next) && from < uploaded && strings.Contains(patterns, "journal") {
		if got := c.sendBatch(0); got.ErrorCode != kerr.KafkaStorageError.Code {
			c.t.Fatalf("a record gets the offset %d, which the bucket has, and the code %d", got.BaseOffset, got.ErrorCode)
		}
	}
	c.store.SetFaults(nil)
	c.wait(time.Minute)
	c.expectRecovery(start, max(from, uploaded), to)
}

// acceptLossIfOffline does what moldau cluster recover does.
func (c *cluster) acceptLossIfOffline() {
	if _, err := c.WaitForLeader(c.ctx(), time.Second, "t", 0); err != nil {
		c.must(c.admin(func(a *kadm.Client) error {
			_, err := a.ElectLeaders(c.ctx(), kadm.ElectLiveReplica, kadm.TopicsSet{"t": {0: {}}})
			return err
		}))
		c.leader("t")
		c.wait(10 * time.Second)
	}
}

// expectRecovery checks a log that began at start, and whose offsets in [from, to) have lost their only copy.
func (c *cluster) expectRecovery(start, from, to int64) {
	c.expectOffset(earliest, start)
	end := c.offset(latest)
	hasLostEnd := to == int64(c.next)
	if end != int64(c.next) && (!hasLostEnd || end < from) {
		c.t.Fatalf("the log ends at %d, want %d", end, c.next)
	}
	c.next = int(end)
	c.must(c.alter("t", "remote.log.copy.disable=false local.retention.bytes=0"))
	c.produce(4)
	c.awaitEmptyDisks("t", 1)
	c.restart(1)
	if unread := c.unreadOffsets(start); slices.ContainsFunc(unread, func(o int64) bool { return o < from || o >= to }) {
		c.t.Errorf("the offsets %v are gone, but only those from %d to %d were lost", unread, from, to)
	}
	// Without its last segment, the replica cannot know whether that had records.
	if isReported := lossReport.MatchString(c.log.String()); isReported != (from < to) && (!isReported || !hasLostEnd) {
		c.t.Errorf("the offsets from %d to %d were lost; a loss is reported: %t", from, to, isReported)
	}
}
