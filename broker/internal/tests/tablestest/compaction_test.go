package tablestest

import (
	"maps"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

const (
	eagerCleaner = "log.cleaner.backoff.ms=1000 log.initial.task.delay.ms=0 "
	compacted    = "cleanup.policy=compact segment.ms=1000 min.cleanable.dirty.ratio=0"
)

// overwrite produces records with one key, each into its own segment, and gives the cleaner time.
func (c *cluster) overwrite(topic string, records int) {
	c.t.Helper()
	for range records {
		pass(2 * time.Second)
		c.produce(topic, 0, "a")
	}
	pass(20 * time.Second)
}

func (c *cluster) failBucket() {
	c.lake.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: errFault} })
}

func (c *cluster) mendBucket() {
	c.lake.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{} })
}

func (c *cluster) wantCompactedGaps(topic string, want ...plan.Gap) {
	c.t.Helper()
	h, offsets := c.head(topic), int64(0)
	for _, g := range want {
		offsets += g.Compacted
	}
	if diff := cmp.Diff(want, h.Gaps, cmpopts.IgnoreFields(plan.Gap{}, "At")); diff != "" || h.Totals.GapOffsets != offsets {
		c.t.Errorf("the table counts %d offsets in gaps, want %d; the gaps (-want +got):\n%s", h.Totals.GapOffsets, offsets, diff)
	}
}

// wantFirstRecord checks how far the leader has compacted a topic that overwrite has filled.
func (c *cluster) wantFirstRecord(topic string, want int64) {
	c.t.Helper()
	cl := c.clientOf("", kgo.ConsumeTopics(topic))
	defer cl.Close()
	if got := cl.Raw.PollRecords(c.ctx(), 1).Records()[0].Offset; got != want {
		c.t.Errorf("the first record has the offset %d, want %d", got, want)
	}
}

func TestCompactionWaitsForATable(t *testing.T) {
	for name, settings := range map[string]string{"by default": "", "despite max.compaction.lag.ms": "max.compaction.lag.ms=1000"} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, eagerCleaner, func(c *cluster) {
				c.createTopic("t", 1, compacted, settings, "moldau.table.interval.ms=60000")
				c.overwrite("t", 6)
				c.wantRows("t", offsets(0, 0, 6))
				c.wantCompactedGaps("t")
				c.wantFirstRecord("t", 4) // Compaction goes on behind the table.
			})
		})
	}
}

func TestCompactionWaitsForATableWithOldTimestamps(t *testing.T) {
	run(t, 1, eagerCleaner, func(c *cluster) {
		c.createTopic("t", 1, compacted, "moldau.table.interval.ms=60000")
		for range 6 {
			pass(2 * time.Second)
			r := &kgo.Record{Topic: "t", Key: []byte("k"), Value: []byte("a"), Timestamp: time.Now().AddDate(-1, 0, 0)}
			c.must(c.admin.Raw.ProduceSync(c.ctx(), r).FirstErr())
		}
		c.wantRows("t", offsets(0, 0, 6))
	})
}

func TestCompactionWaitsOnFollowersAndAfterRestarts(t *testing.T) {
	slow.Test(t)
	run(t, 3, eagerCleaner+"default.replication.factor=3", func(c *cluster) {
		c.createTopic("t", 1, compacted)
		c.overwrite("t", 1)
		c.wantRows("t", "0:0")
		c.failBucket()
		c.overwrite("t", 5)
		for node := 1; node <= 3; node++ {
			c.must(c.Kill(node))
			pass(20 * time.Second)
			c.must(c.Restart(node))
			pass(20 * time.Second)
		}
		c.mendBucket()
		c.wantRows("t", offsets(0, 0, 6))
		c.wantCompactedGaps("t")
	})
}

func TestCompactionBeyondItsWaitIsAGap(t *testing.T) {
	for name, isMade := range map[string]bool{"of a table": true, "of a table that is not made yet": false} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, eagerCleaner+"moldau.compaction.hold.ms=300000", func(c *cluster) {
				c.createTopic("t", 1, compacted, "moldau.table=off")
				if isMade {
					c.set("t", "moldau.table=raw")
					c.head("t")
				}
				c.failBucket()
				c.overwrite("t", map[bool]int{false: 1}[isMade])
				c.set("t", "moldau.table=raw")
				c.overwrite("t", map[bool]int{false: 5, true: 6}[isMade])
				c.wantFirstRecord("t", 0)
				pass(5 * time.Minute)
				c.wantFirstRecord("t", 4)
				c.mendBucket()
				c.wantRows("t", "0:4 0:5")
				c.wantCompactedGaps("t", plan.Gap{Start: 0, End: 4, Compacted: 4})
				c.wantLog("a table has a gap")
				c.wantMetric(`moldau_table_gap_offsets{topic="t"} 4`)
			})
		})
	}
}

func TestCompactionBeforeATableIsNoGap(t *testing.T) {
	run(t, 1, eagerCleaner, func(c *cluster) {
		c.createTopic("t", 1, compacted, "moldau.table=off")
		c.overwrite("t", 6)
		c.set("t", "moldau.table=raw")
		c.wantRows("t", "0:4 0:5")
		c.wantCompactedGaps("t")
	})
}

// The source's end decides which records that the source has compacted are a gap; see position.Baseline.Missed.
func TestTableOfACompactedMirrorNotesTheEndOfItsSource(t *testing.T) {
	for name, c := range map[string]struct {
		first mirrorstate.Partition
		want  int64
	}{
		"when it is enabled":            {mirrorstate.Partition{SourceEnd: 5}, 5},
		"later if the mirror is paused": {mirrorstate.Partition{SourceEnd: 5, Reason: mirrorstate.Paused}, 9},
		"later if that end is old":      {mirrorstate.Partition{SourceEnd: 5, ConfirmedAgo: time.Minute}, 9},
	} {
		first, want := c.first, position.Baseline{End: 1, SourceEnd: c.want, HasSourceEnd: true}
		t.Run(name, func(t *testing.T) {
			run(t, 1, silentSource(t), func(c *cluster) {
				var reported atomic.Pointer[mirrorstate.Partition]
				reported.Store(&first)
				c.intercept.Store(new(func(_ int32, _ kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
					resp, err := send()
					if r, ok := resp.(*kmsg.DescribeClusterResponse); ok {
						p := *reported.Load()
						p.Topic = "t"
						mirrorstate.ReportField.Put(&r.UnknownTags, []mirrorstate.Partition{p})
					}
					return resp, err
				}))
				c.createTopic("t", 1, "cleanup.policy=compact", "moldau.table=off")
				c.produce("t", 0, "a")
				c.link("t", "", fromOld)
				c.set("t", "moldau.table=raw")
				c.wantRows("t", "0:0")

				c.set("t", "moldau.table=off")
				c.link("t", fromOld, "")
				c.produce("t", 0, "b") // As the mirror would.
				c.link("t", "", fromOld)
				reported.Store(&mirrorstate.Partition{SourceEnd: 9})
				c.set("t", "moldau.table=raw")
				c.wantRows("t", "0:0 0:1")
				if got := c.head("t").Ends[0].Baseline; got != want {
					t.Errorf("the baseline is %+v, want %+v", got, want)
				}
			})
		})
	}
}

// The new replica has never seen the topic compacted, and learns of the gaps only from its leader.
func TestGapsOfFormerCompactionAreNoLoss(t *testing.T) {
	run(t, 3, eagerCleaner, func(c *cluster) {
		_, err := c.CreateTopic(c.ctx(), broker.Topic{Name: "t", Partitions: 1, Replicas: 1, Configs: parse(compacted, "moldau.table.interval.ms=1000")})
		c.must(err)
		c.overwrite("t", 6)
		c.set("t", "cleanup.policy=delete")
		next := c.leader("t", 0)%3 + 1
		_, err = c.admin.Reassign(c.ctx(), map[client.TopicPartition][]int32{{Topic: "t"}: {int32(next)}}, true)
		c.must(err)
		c.awaitLeader("t", next)
		c.must(c.Restart(next))
		c.awaitLeader("t", next)
		c.set("t", "moldau.table=raw")
		c.wantRows("t", "0:4 0:5")
		c.wantCompactedGaps("t")
	})
}

func TestGapsOfFormerCompactionAreNoLossAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lake, backup := objectstore.NewMem(), objectstore.NewMem()
		old := newBackedUp(t, lake, backup)
		maps.Copy(old.config.Settings, parse(eagerCleaner, "moldau.backup.interval.ms=120000"))
		old.start()
		_, err := old.admin.CreateTopic(old.ctx(), 1, 1, map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("1000"), "min.cleanable.dirty.ratio": new("0")}, "t")
		old.must(err)
		pass(30 * time.Second) // The backup's first round may need three tries, and must not copy a record before its compaction.
		for range 6 {
			pass(2 * time.Second)
			old.must(old.admin.Raw.ProduceSync(old.ctx(), &kgo.Record{Topic: "t", Key: []byte("k"), Value: []byte("a")}).FirstErr())
		}
		pass(20 * time.Second)
		old.set("t", "cleanup.policy=delete")
		pass(5 * time.Minute)
		old.stop()
		restored := newBackedUp(t, lake, backup)
		restored.restore(restore.Options{TakeOver: true})
		restored.set("t", "moldau.table=raw")
		restored.wantRows("t", "0:4 0:5")
		restored.wantCompactedGaps("t")
	})
}
