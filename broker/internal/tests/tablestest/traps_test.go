package tablestest

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

// The traps are mistakes of other products; docs/internals/adr/0036-tables.md has their sources.

var errDown = errors.New("the test has taken the store down")

func (c *cluster) interceptCommits(f func(node int32, send func() (kmsg.Response, error)) (kmsg.Response, error)) {
	c.intercept.Store(new(func(node int32, req kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
		if req.Key() != kmsg.Produce.Int16() {
			return send()
		}
		return f(node, send)
	}))
}

func TestTrap1KillAfterEachStep(t *testing.T) {
	for _, step := range []string{".parquet", ".added.avro", ".list.avro", ".metadata.json", "/v3.metadata.json", "version-hint.text"} {
		t.Run(step, func(t *testing.T) {
			run(t, 1, "", func(c *cluster) {
				c.createTopic("t", 1, "flush.messages=1")
				c.wantRows("t", "")
				reached := make(chan struct{}, 10)
				c.lake.SetFaults(func(call objectstore.Call) objectstore.Fault {
					if call.Op != objectstore.OpPut || !strings.HasSuffix(call.Key, step) {
						return objectstore.Fault{}
					}
					reached <- struct{}{}
					return objectstore.Fault{Hang: true, Applied: true}
				})
				c.produce("t", 0, "a", "b")
				<-reached
				c.must(c.Kill())
				c.lake.SetFaults(nil)
				c.must(c.Restart())
				c.produce("t", 0, "c")
				c.wantRows("t", "0:0 0:1 0:2")
			})
		})
	}
}

func TestTrap1AnswerToTheCommitIsLost(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		var lost atomic.Int32
		c.interceptCommits(func(_ int32, send func() (kmsg.Response, error)) (kmsg.Response, error) {
			send()
			lost.Add(1)
			return nil, errors.New("the answer is lost")
		})
		c.createTopic("t", 1)
		for i := range 10 {
			c.produce("t", 0, "a")
			c.wantRows("t", offsets(0, 0, i+1))
		}
		if lost.Load() < 10 {
			t.Errorf("only %d answers were lost", lost.Load())
		}
	})
}

func TestTrap2FrozenBeforeItsCommit(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.wantRows("t", "")
		old := int32(c.leader("t", 0))
		frozen, thaw := make(chan struct{}, 100), make(chan struct{})
		c.interceptCommits(func(node int32, send func() (kmsg.Response, error)) (kmsg.Response, error) {
			if node == old {
				frozen <- struct{}{}
				<-thaw
			}
			return send()
		})
		c.produce("t", 0, "a", "b")
		<-frozen
		_, err := c.admin.Reassign(c.ctx(), map[client.TopicPartition][]int32{{Topic: "t"}: {old%3 + 1}}, true)
		c.must(err)
		c.await(func() error {
			return map[bool]error{true: errors.New("the leader has not changed")}[c.leader("t", 0) == int(old)]
		})
		c.produce("t", 0, "c")
		c.wantRows("t", "0:0 0:1 0:2")
		close(thaw)
		c.wantRows("t", "0:0 0:1 0:2")
	})
}

func TestTrap3StoreFailsForTenMinutes(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1, "retention.ms=1000000")
		c.produce("t", 0, "first")
		c.wantRows("t", "0:0")
		c.lake.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: errDown} })
		var bytesRead atomic.Int64
		c.intercept.Store(new(func(_ int32, _ kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
			resp, err := send()
			if f, ok := resp.(*kmsg.FetchResponse); ok && len(f.Topics) == 1 {
				bytesRead.Store(max(bytesRead.Load(), int64(len(f.Topics[0].Partitions[0].RecordBatches))))
			}
			return resp, err
		}))
		for range 60 {
			before := time.Now()
			if c.produce("t", 0, strings.Repeat("x", 10_000)); time.Since(before) > 0 {
				t.Fatalf("a producer has waited for %v", time.Since(before))
			}
			pass(10 * time.Second)
		}
		if n := bytesRead.Load(); n == 0 || n > 11_000 {
			t.Errorf("the service has held %d bytes of records, want one batch", n)
		}
		if trouble := c.awaitTrouble("t", "store"); !strings.Contains(trouble, errDown.Error()) {
			t.Errorf("the trouble is %q", trouble)
		}
		c.wantMetric(`moldau_table_problem{cause="store",topic="t"} 1`)
		c.wantMetric(`moldau_table_retention_used_ratio{topic="t"} 0.6`)
		c.wantLog("a table waits")
		c.lake.SetFaults(nil)
		c.wantRows("t", offsets(0, 0, 61))
		c.wantMetric(`moldau_table_lag_seconds{topic="t"} 0` + "\n")
	})
}

func TestTrap4Transactions(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		begin := func(id string) *kgo.Client {
			cl := c.clientOf("", kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute)).Raw
			c.must(cl.BeginTransaction())
			c.must(cl.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Value: []byte(id)}).FirstErr())
			return cl
		}
		end := func(cl *kgo.Client, how kgo.TransactionEndTry) {
			c.must(cl.EndTransaction(c.ctx(), how))
			pass(time.Second) // For its marker.
		}
		end(begin("committed"), kgo.TryCommit) // 0, and the marker 1.
		aborted, open := begin("aborted"), begin("open")
		end(aborted, kgo.TryAbort) // 2 and 4.
		c.produce("t", 0, "behind the open one")
		c.wantRows("t", "0:0")
		end(open, kgo.TryCommit) // 3 and 6.
		c.wantRows("t", "0:0 0:3 0:5")
		end(begin("last"), kgo.TryAbort)
		c.wantRows("t", "0:0 0:3 0:5")
		if s, h, _ := status(c.ctx(), c.admin, "t"); s.LagOffsets != 0 || h.Ends[0].Offset != 9 {
			t.Errorf("the lag is %d and the end %d, want 0 and 9", s.LagOffsets, h.Ends[0].Offset)
		}
	})
}

func TestTrap13TwoTopicsForOneName(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("a.b", 1)
		c.produce("a.b", 0, "x")
		c.wantRows("a.b", "0:0")
		c.createTopic("A-b", 1)
		c.produce("A-b", 0, "y", "z")
		if trouble := c.awaitTrouble("A-b", "name"); strings.Contains(trouble, "a.b") {
			t.Errorf("%q names the other topic", trouble)
		}
		_, err := c.admin.AskTables(c.ctx(), 1, tablestate.Request{Action: tablestate.Preview, Topic: "A-b", Mode: "raw"})
		if _, isRefused := errors.AsType[*client.TablesRefusal](err); !isRefused {
			t.Errorf("the preview gives %v", err)
		}
		c.wantRows("a.b", "0:0")

		// A new partition makes the broker check the hint of the table. An error would name its folder.
		c.lake.SetFaults(func(call objectstore.Call) objectstore.Fault {
			return objectstore.Fault{Err: map[bool]error{true: errDown}[strings.HasSuffix(call.Key, "version-hint.text")]}
		})
		_, err = c.admin.CreatePartitions(c.ctx(), 1, "A-b")
		c.must(err)
		pass(time.Minute)
		c.awaitTrouble("A-b", "name")
	})
}

func TestTrap14OffWhileRecordsAreDeleted(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1, "moldau.table=off")
		c.produce("t", 0, "before the table", "a")
		c.deleteRecords("t", 0, 1)
		c.set("t", "moldau.table=raw")
		c.wantRows("t", "0:1")
		c.deleteRecords("t", 0, 2) // All that the table has.
		c.produce("t", 0, "b")
		c.wantRows("t", "0:1 0:2")
		c.set("t", "moldau.table=off")
		pass(time.Second)
		c.produce("t", 0, "lost", "lost", "c")
		c.wantRows("t", "0:1 0:2")
		c.deleteRecords("t", 0, 5)
		c.set("t", "moldau.table=text")
		c.wantRows("t", "0:1 0:2 0:5")
		h := c.head("t")
		m, err := c.metadata(h.Metadata.Key)
		if c.must(err); h.Totals.GapOffsets != 2 || !strings.HasPrefix(m.Properties["moldau.gaps"], `[{"partition":0,"start":3,"end":5,`) {
			t.Errorf("the gaps have %d offsets, and are %s", h.Totals.GapOffsets, m.Properties["moldau.gaps"])
		}
		c.wantLog("a table has a gap")
		c.wantMetric(`moldau_table_gap_offsets{topic="t"} 2`)
	})
}

func TestTrap14OffWhileTheTopicIsCompacted(t *testing.T) {
	run(t, 1, "log.cleaner.backoff.ms=1000 log.initial.task.delay.ms=0", func(c *cluster) {
		c.createTopic("t", 1, "cleanup.policy=compact segment.ms=1000 min.cleanable.dirty.ratio=0")
		c.produce("t", 0, "a")
		c.wantRows("t", "0:0")
		c.set("t", "moldau.table=off")
		for range 4 {
			pass(20 * time.Second)
			c.produce("t", 0, "a")
		}
		pass(time.Minute)
		c.set("t", "moldau.table=raw")
		c.wantRows("t", "0:0 0:3 0:4")
		c.wantCompactedGaps("t", plan.Gap{Start: 1, End: 3, Compacted: 2})
	})
}

func TestTrap15TopicIsMadeAgain(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.produce("t", 0, "old")
		c.wantRows("t", "0:0")
		old := c.head("t")
		c.must(c.DeleteTopic(c.ctx(), "t"))
		c.createTopic("t", 1)
		c.produce("t", 0, "a", "b", "c")
		c.awaitTrouble("t", "name")
		c.wantState("t", tablestate.Ended)
		c.wantRows("t", "0:0")
		c.wantMetric(`moldau_table_rows{topic="t"} 1`)
		c.ask(tablestate.Drop, old)
		c.wantRows("t", "0:0 0:1 0:2")
		c.ask(tablestate.Drop, old) // A repeated request must not hit the new table.
		c.wantRows("t", "0:0 0:1 0:2")
		if i := slices.IndexFunc(c.lake.Keys(), func(key string) bool { return strings.HasPrefix(key, old.Folder()) }); i >= 0 {
			t.Errorf("%s is left of the old table", c.lake.Keys()[i])
		}
	})
}

// eachSnapshot appends until files were merged twice, and calls check for every snapshot on the way.
func eachSnapshot(t *testing.T, check func(s iceberg.Snapshot, found contents)) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		seen, merges := map[int64]bool{}, 0
		for range 12 {
			c.produce("t", 0, "a", "b")
			pass(2 * time.Second)
			m, err := c.metadata(c.head("t").Metadata.Key)
			c.must(err)
			for _, s := range m.Snapshots {
				if found, err := c.snapshot(&s); !seen[s.ID] {
					c.must(err)
					check(s, found)
					if seen[s.ID] = true; s.Summary["deleted-data-files"] != "" {
						merges++
					}
				}
			}
		}
		if merges < 2 {
			t.Errorf("there were %d merges", merges)
		}
	})
}

func TestTrap16SummariesHaveTotals(t *testing.T) {
	eachSnapshot(t, func(s iceberg.Snapshot, found contents) {
		want := map[string]int64{"total-delete-files": 0, "total-position-deletes": 0, "total-equality-deletes": 0}
		for _, f := range found.files {
			want["total-data-files"]++
			want["total-records"] += f.Rows
			want["total-files-size"] += f.Bytes
		}
		for name, n := range want {
			if s.Summary[name] != strconv.FormatInt(n, 10) {
				t.Errorf("snapshot %d has %s=%q, want %d", s.SequenceNumber, name, s.Summary[name], n)
			}
		}
	})
}

func TestTrap17CountsAfterAMerge(t *testing.T) {
	carried := 0
	eachSnapshot(t, func(s iceberg.Snapshot, found contents) {
		for i, m := range found.manifests {
			var files, rows [3]int64
			for _, e := range found.entries[i] {
				files[e.Status]++
				if rows[e.Status] += e.File.Rows; e.Status != iceberg.Existing && e.SnapshotID != m.SnapshotID {
					t.Errorf("snapshot %d: an entry of status %d is not from the snapshot of its manifest", s.SequenceNumber, e.Status)
				}
			}
			if files != m.Files || rows != m.Rows {
				t.Errorf("snapshot %d: the list counts %v and %v, and the manifest has %v and %v", s.SequenceNumber, m.Files, m.Rows, files, rows)
			}
			if s.Summary["operation"] == "append" && files[iceberg.Deleted] > 0 {
				carried++
			}
		}
	})
	if carried == 0 {
		t.Error("no append has followed a merge")
	}
}

func framed(id byte, avro ...byte) string { return string(append([]byte{0, 0, 0, 0, id}, avro...)) }

func TestTrap19RegistryIsDown(t *testing.T) {
	run(t, 1, "moldau.tables.registry=http://127.0.0.1:1", func(c *cluster) {
		c.createTopic("t", 1, "moldau.table=schema")
		c.produce("t", 0, "garbage", framed(1, 2), "behind it")
		c.awaitTrouble("t", "registry")
		c.wantRows("t", "0:0!")
	})
}

func TestTrap19OnlyAProvenAnswerMakesAnErrorRow(t *testing.T) {
	run(t, 1, "moldau.registry.listener=127.0.0.1:8081", func(c *cluster) {
		register := func(fields string) {
			text := fmt.Sprintf(`{"schema":%q}`, `{"type":"record","name":"r","fields":[`+fields+`]}`)
			if code, body := c.call("", http.MethodPost, c.RegistryURLs()[0]+"/subjects/t-value/versions", text); code != http.StatusOK {
				t.Fatal(body)
			}
		}
		c.createTopic("t", 1, "moldau.table=schema")
		c.produce("t", 0, framed(1, 2))
		c.awaitTrouble("t", "registry") // The registry was never used, so the producers may have another.
		register(`{"name":"a","type":"int"}`)
		register(`{"name":"b","type":"long","default":0},{"name":"a","type":"int"}`)
		c.produce("t", 0, framed(2, 2, 4), framed(9, 2), framed(1), framed(1, 6))
		c.wantRows("t", "0:0 0:1 0:2! 0:3! 0:4")
		if h := c.head("t"); h.Totals.ErrorRows != 2 {
			t.Errorf("the table counts %d rows with errors, want 2", h.Totals.ErrorRows)
		}
	})
}

func TestTrap19RecordThatIsABomb(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		cl := c.clientOf("", kgo.ProducerBatchMaxBytes(50<<20), kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ManualFlushing()).Raw
		for _, size := range []int{1, 17 << 20, 1} {
			cl.Produce(c.ctx(), &kgo.Record{Topic: "t", Value: make([]byte, size)}, nil)
		}
		for _, headers := range []int{10_000, 10_001} {
			cl.Produce(c.ctx(), &kgo.Record{Topic: "t", Value: []byte("a"), Headers: make([]kgo.RecordHeader, headers)}, nil)
		}
		c.must(cl.Flush(c.ctx()))
		c.wantRows("t", "0:0 0:1! 0:2 0:3 0:4!")
	})
}

func TestTrap21LongQuery(t *testing.T) {
	slow.Test(t)
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		// A query begins every two seconds, and reads its files only at the end of the grace.
		var queries []*iceberg.Metadata
		for i := range 100 {
			c.produce("t", 0, "a")
			pass(2 * time.Second)
			m, err := c.metadata(c.head("t").Metadata.Key)
			c.must(err)
			if queries = append(queries, m); i >= 29 {
				rows, err := c.currentRows(queries[i-29], nil)
				if c.must(err); describeRows(rows) != offsets(0, 0, i-28) {
					t.Fatalf("query %d has %s", i-29, describeRows(rows))
				}
			}
		}
		if _, err := c.currentRows(queries[0], nil); !errors.Is(err, objectstore.ErrNotFound) {
			t.Errorf("the files of the first query are not gone: %v", err)
		}
	})
}

func TestTrap22UncleanElection(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		_, err := c.CreateTopic(c.ctx(), broker.Topic{Name: "t", Partitions: 1, Replicas: 2, Configs: parse(
			"moldau.table=raw moldau.table.interval.ms=1000 unclean.leader.election.enable=true min.insync.replicas=1")})
		c.must(err)
		c.produce("t", 0, "a", "b")
		c.wantRows("t", "0:0 0:1")
		m, err := c.admin.ReadMetadata(c.ctx(), client.AnyBroker, []string{"t"})
		c.must(err)
		p := m.Topics[0].Partitions[0]
		follower := int(p.Replicas[0] + p.Replicas[1] - p.Leader)
		c.must(c.Stop(follower))
		c.produce("t", 0, "lost", "lost")
		c.wantRows("t", offsets(0, 0, 4))
		c.set("t", "moldau.table=off") // So the topic is longer again when the table looks.
		c.must(c.Kill(int(p.Leader)))
		c.must(c.Restart(follower))
		c.await(func() error {
			return map[bool]error{true: errors.New("no unclean election")}[c.leader("t", 0) != follower]
		})
		c.must(c.Restart(int(p.Leader)))
		c.produce("t", 0, "c", "d", "e")
		c.set("t", "moldau.table=raw")
		c.awaitTrouble("t", "diverged")
		c.wantRows("t", offsets(0, 0, 4))
		c.wantLog("a table has stopped")
		c.ask(tablestate.Resume, c.head("t"))
		c.wantRows("t", "0:0 0:1 0:2 0:2 0:3 0:3 0:4")
	})
}

func TestTrap22PowerCutOfOneNode(t *testing.T) {
	run(t, 1, noSync, func(c *cluster) {
		c.createTopic("t", 1)
		c.produce("t", 0, "a")
		c.must(c.Restart()) // That syncs it.
		c.produce("t", 0, "lost", "lost")
		c.wantRows("t", "0:0 0:1 0:2")
		c.set("t", "moldau.table=off")
		c.must(c.Crash())
		c.must(c.Restart())
		c.produce("t", 0, "b", "c", "d")
		c.set("t", "moldau.table=raw")
		c.awaitTrouble("t", "diverged")
		c.ask(tablestate.Resume, c.head("t"))
		c.wantRows("t", "0:0 0:1 0:1 0:2 0:2 0:3")
	})
}

func TestHintIsStoredAfterTheTableIsTurnedOff(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.wantRows("t", "")
		c.lake.SetFaults(func(call objectstore.Call) (f objectstore.Fault) {
			if call.Op == objectstore.OpPut && strings.HasSuffix(call.Key, "version-hint.text") {
				f.Err = errDown
			}
			return f
		})
		c.produce("t", 0, "a")
		c.awaitTrouble("t", "store")
		h := c.head("t")
		c.set("t", "moldau.table=off")
		pass(10 * time.Second)
		c.lake.SetFaults(nil)
		pass(30 * time.Second) // The first upkeep comes after a minute, and would store it, too.
		if hint, err := objectstore.GetAll(c.ctx(), c.lake, h.HintKey()); string(hint) != fmt.Sprint(h.Version) {
			t.Errorf("the hint is %q, and the version %d: %v", hint, h.Version, err)
		}
	})
}
