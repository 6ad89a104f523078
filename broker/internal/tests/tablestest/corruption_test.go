package tablestest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// The CRC of a batch does not cover its offset and its epoch. The leader must notice the corruption, so that another replica takes over.
func TestBitFlipsInTheHeaderOfABatch(t *testing.T) {
	slow.Test(t)
	const records = 20
	cases := map[string]struct {
		settings  string
		batch, at int
		bit       byte
		endsFirst bool // The batch is the last of its segment.
	}{
		"last":      {"", 19, 7, 0x20, false},
		"epoch":     {"", 19, 14, 0x01, false},
		"up":        {"", 8, 7, 0x10, false},
		"down":      {"", 8, 7, 0x08, false},
		"far":       {"", 8, 4, 0x01, false},
		"compacted": {"cleanup.policy=compact min.compaction.lag.ms=3600000 segment.ms=60000", 8, 7, 0x08, true},
	}
	dir := t.TempDir()
	runWith(t, testcluster.Config{Nodes: 3, Dir: dir, Settings: parse("default.replication.factor=3")}, func(c *cluster) {
		for topic, tc := range cases {
			c.createTopic(topic, 1, "moldau.table=off", tc.settings)
			for i := range records {
				if i == 9 && tc.endsFirst {
					pass(2 * time.Minute)
				}
				c.produce(topic, 0, "v")
			}
			files, _ := filepath.Glob(filepath.Join(dir, fmt.Sprint("*", c.leader(topic, 0)), topic+"-0", "*.log"))
			if len(files) != map[bool]int{false: 1, true: 2}[tc.endsFirst] {
				t.Fatalf("the leader has the segments %v", files)
			}
			data, err := os.ReadFile(files[0])
			c.must(err)
			data[tc.batch*int(12+binary.BigEndian.Uint32(data[8:]))+tc.at] ^= tc.bit
			c.must(os.WriteFile(files[0], data, 0o600))
			c.set(topic, "moldau.table=raw")
			c.wantRows(topic, offsets(0, 0, records))
			c.produce(topic, 0, "v")
			c.wantRows(topic, offsets(0, 0, records+1))
			if !strings.Contains(c.log.String(), files[0]) {
				t.Errorf("%s: no damage is logged", topic)
			}
		}
	})
}

func TestRecordsThatAreGivenUpAreAGap(t *testing.T) {
	dir := t.TempDir()
	runWith(t, testcluster.Config{Nodes: 1, Dir: dir, Settings: parse()}, func(c *cluster) {
		for topic, corrupt := range map[string]int{"delete": 4, "compact": 3, "last": 9} {
			c.createTopic(topic, 1, "moldau.table=off", map[string]string{"compact": "cleanup.policy=compact min.compaction.lag.ms=3600000"}[topic])
			for range 10 {
				c.produce(topic, 0, "value")
			}
			files, _ := filepath.Glob(filepath.Join(dir, topic+"-0", "*.log"))
			data, err := os.ReadFile(files[0])
			c.must(err)
			copy(data[(corrupt+1)*int(12+binary.BigEndian.Uint32(data[8:]))-4:], "ZZ")
			c.must(os.WriteFile(files[0], data, 0o600))
			c.set(topic, "moldau.table=raw")
			c.wantRows(topic, strings.TrimSpace(offsets(0, 0, corrupt)+" "+offsets(0, corrupt+1, 10)))
			c.await(func() error {
				if h := c.head(topic); len(h.Gaps) != 1 || h.Gaps[0].Start != int64(corrupt) || h.Totals.GapOffsets != 1 {
					return fmt.Errorf("%s has the gaps %v", topic, h.Gaps)
				}
				return nil
			})
		}
	})
}

// A consumer meets the corruption. Then the partition moves, so that the table reads a copy that has never been corrupt.
func TestLossIsAGapAfterAMove(t *testing.T) {
	slow.Test(t)
	for name, tc := range map[string]struct {
		// log has a letter for each step: r is a record, t one of a transaction, c its commit marker, o transactions in another topic,
		// w a wait, k a kill, and j a kill that loses the journal. The capital is corrupt.
		settings, log string
		rows          string
		gapOffsets    int64
	}{
		"compacted":           {"cleanup.policy=compact min.compaction.lag.ms=3600000", "rRr", "0:0 0:2", 1},
		"in a transaction":    {"", "tTtc", "0:0 0:2", 1},
		"the last record":     {"", "rrR", "0:0 0:1", 1},
		"the commit marker":   {"", "ttCtcwk", "0:0 0:1 0:3", 0},
		"the last marker":     {"", "ttCro", "0:0 0:1 0:3", 0},
		"and a crash":         {"", "ttCrowk", "0:0 0:1 0:3", 0}, // Only the journal shows that the transaction has ended.
		"without the journal": {"", "ttCrowj", "0:3", 1},         // Nothing proves the commit, so the operator must delete its records first.
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			runWith(t, testcluster.Config{Nodes: 3, Dir: dir, Settings: parse("default.replication.factor=1")}, func(c *cluster) {
				c.createTopic("t", 1, "moldau.table=off", tc.settings)
				cl := c.clientOf("", kgo.TransactionalID("x")).Raw
				for _, kind := range strings.ToLower(tc.log) {
					switch kind {
					case 'r':
						c.produce("t", 0, "value")
					case 't':
						_ = cl.BeginTransaction() // It fails within one.
						c.must(cl.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Value: []byte("value")}).FirstErr())
					case 'o':
						c.createTopic("other", 1, "moldau.table=off")
						for i := range 40 { // The coordinator then knows nothing of the first one.
							c.must(errors.Join(cl.BeginTransaction(), cl.ProduceSync(c.ctx(), &kgo.Record{Topic: "other"}).FirstErr(), cl.EndTransaction(c.ctx(), i%2 == 0)))
						}
					case 'c':
						c.must(cl.EndTransaction(c.ctx(), kgo.TryCommit))
						pass(time.Second)
					case 'w':
						pass(time.Minute) // Until its next checkpoint, the write-ahead log would repair the segment after a kill.
					}
				}
				old := c.leader("t", 0)
				files, _ := filepath.Glob(filepath.Join(dir, fmt.Sprint("*", old), "t-0", "*.log"))
				data, err := os.ReadFile(files[0])
				c.must(err)
				end := 0
				for range strings.IndexFunc(tc.log, unicode.IsUpper) + 1 {
					end += int(12 + binary.BigEndian.Uint32(data[end+8:]))
				}
				copy(data[end-4:], "ZZ")
				c.must(os.WriteFile(files[0], data, 0o600))
				if strings.ContainsAny(tc.log, "kj") {
					if c.must(c.Kill(old)); strings.Contains(tc.log, "j") {
						c.must(os.Remove(filepath.Join(files[0], "..", "..", "moldau-journal")))
					}
					c.must(c.Restart(old))
				}
				var moves kadm.AlterPartitionAssignmentsReq
				moves.Assign("t", 0, []int32{int32(old%3 + 1)})
				salvage := func(wantLog string) error {
					req := kmsg.NewPtrFetchRequest()
					wanted := kmsg.NewFetchRequestTopicPartition()
					topics, _ := c.admin.ListTopics(c.ctx(), "t")
					wanted.PartitionMaxBytes, req.MaxBytes = 1<<20, 1<<20
					req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", TopicID: topics["t"].ID, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
					_, err := c.admin.Raw.Broker(old).Request(c.ctx(), req)
					c.admin.Scrub(c.ctx(), []int32{int32(old)}, scrubstate.Request{AcceptLosses: []scrubstate.Corruption{{Topic: "t", Last: 9}}})
					return cmp.Or(err, map[bool]error{false: fmt.Errorf("the log lacks %q", wantLog)}[strings.Contains(c.log.String(), wantLog)])
				}
				if strings.Contains(tc.log, "j") {
					c.await(func() error { return salvage("no running replica can repair") })
					if pass(10 * time.Second); salvage("records lost") == nil {
						t.Fatal("a salvage has guessed the outcome of the transaction")
					}
					c.deleteRecords("t", 0, 2)
				}
				c.await(func() error { return salvage("records lost") })
				_, err = c.admin.AlterPartitionAssignments(c.ctx(), moves)
				c.must(err)
				c.await(func() error { return map[bool]error{true: errors.New("it has not moved")}[c.leader("t", 0) == old] })
				c.set("t", "moldau.table=raw")
				c.wantRows("t", tc.rows)
				c.await(func() error {
					if h := c.head("t"); h.Totals.GapOffsets != tc.gapOffsets {
						return fmt.Errorf("the table has the gaps %v", h.Gaps)
					}
					return nil
				})
			})
		})
	}
}

// The copy is from before the corruption. With its records, consumers and tables would get other results from each leader.
func TestOlderDiskDoesNotUndoASalvage(t *testing.T) {
	slow.Test(t)
	dir, older := t.TempDir(), filepath.Join(t.TempDir(), "copy")
	runWith(t, testcluster.Config{Nodes: 3, Dir: dir, Settings: parse("default.replication.factor=3")}, func(c *cluster) {
		c.createTopic("t", 1, "moldau.table=off")
		for _, value := range []string{"first", "second", "third"} {
			c.produce("t", 0, value)
		}
		segments, _ := filepath.Glob(filepath.Join(dir, "*", "t-0", "*.log"))
		nodeDir := filepath.Dir(filepath.Dir(segments[0]))
		c.must(c.Stop(1))
		c.must(os.CopyFS(older, os.DirFS(nodeDir)))
		c.must(c.Restart(1))
		pass(time.Minute)
		for _, segment := range segments {
			data, err := os.ReadFile(segment)
			c.must(cmp.Or(err, os.WriteFile(segment, bytes.Replace(data, []byte("second"), []byte("Second"), 1), 0o600)))
		}
		c.await(func() error {
			c.admin.Scrub(c.ctx(), []int32{1, 2, 3}, scrubstate.Request{Start: true, AcceptLosses: []scrubstate.Corruption{{Topic: "t", Last: 9}}})
			return map[bool]error{false: errors.New("no salvage has run")}[strings.Contains(c.log.String(), "records lost")]
		})
		pass(time.Minute)
		c.must(c.Stop(1))
		c.must(errors.Join(os.RemoveAll(nodeDir), os.Rename(older, nodeDir), c.Restart(1)))
		pass(time.Minute)
		if data, err := os.ReadFile(segments[0]); err != nil || bytes.Contains(data, []byte("second")) || !bytes.Contains(data, []byte("third")) {
			t.Errorf("node 1 has %q: %v", data, err)
		}
	})
}

// A leader sends the first batch of partition 0 with an epoch that it has never had, and does not notice it.
func TestAnEndThatTheLeaderDenies(t *testing.T) {
	for name, batches := range map[string]int{"the batch ends the log": 1, "the batch ends a fetch": 2} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, "", func(c *cluster) {
				c.createTopic("t", 2, "moldau.table=off")
				for range batches {
					c.produce("t", 0, "v")
				}
				c.produce("t", 1, "v")
				var isRepaired atomic.Bool
				c.intercept.Store(new(func(_ int32, req kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
					resp, err := send()
					fetch, ok := req.(*kmsg.FetchRequest)
					if !ok || err != nil || fetch.Topics[0].Topic != "t" || isRepaired.Load() {
						return resp, err
					}
					asked, got := fetch.Topics[0].Partitions[0], &resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
					if asked.LastFetchedEpoch == 7 {
						got.ErrorCode, got.RecordBatches, got.DivergingEpoch.Epoch, got.DivergingEpoch.EndOffset = 0, nil, 0, asked.FetchOffset
					} else if asked.Partition == 0 && asked.FetchOffset == 0 && len(got.RecordBatches) > 0 {
						got.RecordBatches = slices.Clone(got.RecordBatches[:12+binary.BigEndian.Uint32(got.RecordBatches[8:])])
						binary.BigEndian.PutUint32(got.RecordBatches[12:], 7)
					}
					return resp, nil
				}))
				c.set("t", "moldau.table=raw")
				if trouble := c.awaitTrouble("t", "log"); !strings.Contains(trouble, "moldau cluster scrub t") {
					t.Errorf("the trouble is %q", trouble)
				}
				c.wantRows("t", "1:0")
				isRepaired.Store(true)
				c.wantRows("t", offsets(0, 0, batches)+" 1:0")
			})
		})
	}
}

// The journal has two live heads with one name, as after corruption in the record of a drop.
func TestLostDrop(t *testing.T) {
	dir := t.TempDir()
	runWith(t, testcluster.Config{Nodes: 1, Dir: dir, Settings: parse()}, func(c *cluster) {
		c.createTopic("t", 1)
		c.produce("t", 0, "a")
		c.wantRows("t", "0:0")
		old := c.head("t")
		c.set("t", "moldau.table=off")
		c.ask(tablestate.Drop, old)
		c.set("t", "moldau.table=raw")
		c.produce("t", 0, "b")
		c.wantRows("t", "0:0 0:1")
		fresh := c.head("t")
		c.must(c.Stop())
		files, _ := filepath.Glob(filepath.Join(dir, "__moldau_tables-0", "*.log"))
		data, err := os.ReadFile(files[0])
		c.must(err)
		c.must(os.WriteFile(files[0], bytes.ReplaceAll(data, []byte(`"dropped"`), []byte(`"DAMAGED"`)), 0o600))
		c.must(c.Restart())
		for range 20 {
			if h := c.head("t"); h.ID != fresh.ID {
				t.Fatalf("the table is %s, want %s", h.ID, fresh.ID)
			}
		}
		c.wantLog("lacks the end of a table")
	})
}
