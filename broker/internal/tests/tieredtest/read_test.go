package tieredtest

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

func TestOffsetsAndRecordsComeFromTheBucket(t *testing.T) {
	run(t, 1, "", "local.retention.bytes=5000", func(c *cluster) {
		c.expectOffset(latestTiered, -1)
		c.expectOffset(earliestPending, 0)
		began := time.Now()
		for i := range 13 {
			c.produceAt(1, began.Add(time.Duration(i%7)*time.Second)) // The newest timestamp is first at offset 12.
		}
		c.await("segments leave the disk", func() bool { return c.offset(earliestLocal) == 18 })
		for range 2 {
			for timestamp, want := range map[int64]int64{
				earliest: 0, earliestLocal: 18, latestTiered: 23, earliestPending: 24, latest: 26, maxTimestamp: 12,
				began.UnixMilli(): 0, began.UnixMilli() + 3001: 8, began.UnixMilli() + 6001: -1,
			} {
				c.expectOffset(timestamp, want)
			}
			c.expectRecords(1, 0)
			c.expectRecords(1, 7)
			if epoch := c.listAt(1, "t", earliest).LeaderEpoch; epoch != 0 {
				t.Errorf("offset 0 has the leader epoch %d", epoch)
			}
			c.wait(time.Second)
			c.must(c.Kill(1))
			c.must(c.Restart(1))
		}
	})
}

// plugin#404, plugin#483.
func TestSlowStoreLoadsEachBlockOnce(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		c.produce(30)
		c.awaitEmptyDisks("t", 1)
		gets := c.countCalls(objectstore.OpGet, objectstore.Fault{Delay: 2 * time.Second})
		began := time.Now()
		c.expectRecords(1, 0)
		if took := time.Since(began); took > 25*time.Second {
			t.Errorf("10 segments took %v, so they were not loaded ahead", took)
		}
		for key, n := range gets() {
			if n > 1 && strings.HasPrefix(key, "topics/") {
				t.Errorf("%s was loaded %d times", key, n)
			}
		}
	})
}

// plugin#696.
func TestReadersThatLeaveHarmNoOthers(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		c.produce(15)
		c.awaitEmptyDisks("t", 1)
		c.countCalls(objectstore.OpGet, objectstore.Fault{Delay: 300 * time.Millisecond})
		for offset := range int64(15) {
			ctx, leave := context.WithTimeout(c.ctx(), time.Duration(offset+1)*15*time.Millisecond)
			_, err := c.SendToNode(ctx, 1, fetchRequest("t", 28-2*offset))
			if leave(); offset == 0 && err == nil {
				t.Fatal("the fetch was not interrupted")
			}
		}
		c.expectRecords(1, 0)
	})
}

// plugin#696.
func TestCutLoadsHarmNoReader(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		c.produce(60)
		c.awaitEmptyDisks("t", 1)
		c.restart(1)
		var tries sync.Map
		c.store.SetFaults(func(call objectstore.Call) objectstore.Fault {
			n, _ := tries.LoadOrStore(call, new(atomic.Uint32))
			if n.(*atomic.Uint32).Add(1) <= crc32.ChecksumIEEE([]byte(call.Key))%4 { // Each object is cut up to three times.
				return objectstore.Fault{Delay: 100 * time.Millisecond, Err: io.ErrUnexpectedEOF}
			}
			return objectstore.Fault{}
		})
		for from := int64(100); from >= 0; from -= 25 {
			c.expectRecords(1, from)
		}
		if cut := c.metric(`moldau_tiered_errors_total{call="get"}`); cut < 10 {
			t.Errorf("only %v loads were cut", cut)
		}
	})
}

// committedFrom returns the values that a read_committed consumer gets from one fetch after the other.
func (c *cluster) committedFrom(topic string, offset, end int64) (values []string) {
	for offset < end {
		req := fetchRequest(topic, offset)
		req.Topics[0].Partitions[0].PartitionMaxBytes = 1500
		p := c.fetch(1, req)
		c.must(kerr.ErrorForCode(p.ErrorCode))
		got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: kgo.ReadCommitted()}, &p, kgo.DefaultDecompressor(), nil)
		for _, r := range got.Records {
			values = append(values, strings.TrimLeft(string(r.Value), "0"))
		}
		offset = next
	}
	return values
}

// kafka#17676, redpanda#7819, kafka#17659.
func TestTransactionsReadAsFromAnUntieredTwin(t *testing.T) {
	slow.Test(t)
	run(t, 1, "", "local.retention.bytes=6000", func(c *cluster) {
		c.createTopic("twin", 1)
		var producers [3]*kgo.Client
		var open [3]bool
		for i := range producers {
			producers[i] = c.client(kgo.TransactionalID(fmt.Sprint("p", i)))
			defer producers[i].Close()
		}
		r := rand.New(rand.NewPCG(1, 2))
		for n := 1; n < 100 || open != [3]bool{}; n++ {
			switch i := r.IntN(3); {
			case open[i] && (r.IntN(3) == 0 || n >= 100):
				c.must(producers[i].EndTransaction(c.ctx(), r.IntN(2) == 0))
				open[i] = false
				c.wait(100 * time.Millisecond) // Both topics get the marker before the next record.
			case n < 100:
				if !open[i] {
					c.must(producers[i].BeginTransaction())
				}
				open[i] = true
				c.must(producers[i].ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Value: value(n)}, &kgo.Record{Topic: "twin", Value: value(n)}).FirstErr())
			}
		}
		end := c.offset(latest)
		c.await("segments leave the disk", func() bool { return c.offset(earliestLocal) > end*2/3 })
		c.restart(1)
		gets := c.countCalls(objectstore.OpGet, objectstore.Fault{})
		c.committedFrom("t", 20, 21)
		if all := fmt.Sprint(gets()); strings.Count(all, ".aux") != 1 || strings.Count(all, ".log") != 1 {
			t.Errorf("one fetch has loaded %s", all)
		}
		for from := range end {
			if diff := cmp.Diff(c.committedFrom("twin", from, end), c.committedFrom("t", from, end)); diff != "" {
				t.Fatalf("from offset %d: %s", from, diff)
			}
		}
		if n := len(c.committedFrom("t", 0, end)); n < 10 || n > 60 {
			t.Errorf("%d records are committed, so the test proves little", n)
		}
	})
}

// kafka#17659. There are so many segments that the manifest has a page.
func TestAbortFarAheadCostsOneAux(t *testing.T) {
	slow.Test(t)
	run(t, 1, "", "internal.segment.bytes=1400", func(c *cluster) {
		cl := c.client(kgo.TransactionalID("long"))
		defer cl.Close()
		c.must(cl.BeginTransaction())
		c.must(cl.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Value: value(7)}).FirstErr())
		c.next++
		c.produce(manifest.KeptEntries + manifest.PageEntries)
		c.must(cl.EndTransaction(c.ctx(), kgo.TryAbort))
		c.awaitEmptyDisks("t", 1)
		c.restart(1)
		gets := c.countCalls(objectstore.OpGet, objectstore.Fault{})
		if got := c.committedFrom("t", 0, 1); len(got) > 0 {
			t.Errorf("an aborted record is shown: %q", got)
		}
		if all := fmt.Sprint(gets()); strings.Count(all, ".aux") != 1 || strings.Count(all, ".log") != 1 || strings.Count(all, manifest.PageFolder) != 1 {
			t.Errorf("one fetch has loaded %s", all)
		}
		c.expectRecords(1, 2040) // The page ends at offset 2047.
	})
}

// kafka#20045, kafka#20088, kafka#20654.
func TestManyColdPartitionsAndAHotOneAllAdvance(t *testing.T) {
	slow.Test(t)
	const partitions, blockBytes = 500, 8000
	const cacheBytes, maxBytes = 64 * blockBytes, 10 * blockBytes // The default cache holds as many blocks.
	run(t, 1, fmt.Sprint("moldau.remote.cache.bytes=", cacheBytes), "remote.storage.enable=false", func(c *cluster) {
		c.createTopic("cold", partitions, tieredTopic, "internal.segment.bytes=10000")
		req := fetchRequest("t", 0)
		req.MaxBytes, req.Topics = maxBytes, append(req.Topics, kmsg.FetchRequestTopic{Topic: "cold"})
		var records []testcluster.Record
		for i := range int32(partitions) {
			p := req.Topics[0].Partitions[0]
			p.Partition = i
			req.Topics[1].Partitions, records = append(req.Topics[1].Partitions, p), append(records, testcluster.Record{Partition: i, Value: make([]byte, blockBytes)})
		}
		c.must(c.Produce(c.ctx(), "cold", records))
		c.awaitEmptyDisks("cold", 1)
		c.wait(5 * time.Second)
		c.countCalls(objectstore.OpGet, objectstore.Fault{Delay: 50 * time.Millisecond})
		gets := c.store.Count(objectstore.OpGet)
		for cold, rounds := &req.Topics[1].Partitions, 0; len(*cold) > 0; rounds++ {
			c.produce(1)
			c.wait(100 * time.Millisecond)
			resp, err := c.SendToNode(c.ctx(), 1, req)
			c.must(err)
			topics := resp.(*kmsg.FetchResponse).Topics
			size := len(topics[0].Partitions[0].RecordBatches)
			if req.Topics[0].Partitions[0].FetchOffset += 2; size == 0 || rounds > 200 {
				t.Fatalf("in round %d the hot partition has %d bytes, and %d cold ones are left", rounds, size, len(*cold))
			}
			for _, p := range topics[1].Partitions {
				if c.must(kerr.ErrorForCode(p.ErrorCode)); len(p.RecordBatches) > 0 {
					size += len(p.RecordBatches)
					*cold = slices.DeleteFunc(*cold, func(q kmsg.FetchRequestTopicPartition) bool { return q.Partition == p.Partition })
				}
			}
			if rounds%10 != 0 {
				continue
			}
			// The size of an Aux is known only after its load.
			if cached := c.metric("moldau_tiered_cache_bytes"); size > maxBytes || cached < 0 || cached > cacheBytes*1.25 {
				t.Fatalf("the response has %d bytes, and the cache %v", size, cached)
			}
		}
		// Loads must not evict what others still need, although the response has room for only half of those that end.
		if gets = c.store.Count(objectstore.OpGet) - gets; gets > 2*partitions*11/10 {
			t.Errorf("%d loads for %d partitions with an aux and a block each", gets, partitions)
		}
	})
}

// AutoMQ#3177.
func TestBrokerStartsAndServesWhileTheStoreIsDown(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		c.produce(6)
		c.awaitEmptyDisks("t", 1)
		c.takeStoreDown()
		began := time.Now()
		c.restart(1)
		c.produce(6)
		if c.expectRecords(1, 12); time.Since(began) > 5*time.Second {
			t.Errorf("the start took %v", time.Since(began))
		}
		c.expectOffset(earliest, 0)
		for began = time.Now(); time.Since(began) < time.Minute; c.wait(100 * time.Millisecond) {
			p, want := c.fetch(1, fetchRequest("t", 0)), int16(0)
			if time.Since(began) > 30*time.Second {
				want = kerr.KafkaStorageError.Code
			}
			if near := (time.Since(began) - 30*time.Second).Abs() <= 2*time.Second; p.ErrorCode != want && !near || len(p.RecordBatches) > 0 {
				t.Fatalf("after %v a fetch gets %v", time.Since(began), kerr.ErrorForCode(p.ErrorCode))
			}
		}
		c.expectOffset(earliestLocal, 12)
		c.expectLog(`WARN msg="uploads or deletions in the bucket are stalled`, 1)
		c.store.SetFaults(nil)
		c.awaitEmptyDisks("t", 1)
		c.await("the error ends", func() bool { return c.fetch(1, fetchRequest("t", 0)).ErrorCode == 0 })
		c.expectRecords(1, 0)
		c.expectLog("uploads and deletions in the bucket have resumed", 1)
	})
}

func TestLostFileOfTheOnlyReplicaComesFromTheBucket(t *testing.T) {
	dir := t.TempDir()
	runIn(t, dir, 1, "", "local.retention.bytes=-2", func(c *cluster) {
		c.produce(9)
		c.await("two uploads", func() bool { return c.objects(".log") >= 2 })
		c.wait(5 * time.Second)
		c.must(c.Stop(1))
		files, _ := filepath.Glob(filepath.Join(dir, "t-0", "*.log"))
		c.must(errors.Join(os.Remove(files[0]), c.Restart(1)))
		c.wait(time.Minute)
		c.expectLog("a segment is damaged", 1)
		c.expectLog("records lost", 0)
		c.expectRecords(1, 0)
	})
}

func TestCorruptionInTheBucketIsAnErrorAndNeverAJump(t *testing.T) {
	remove := func(part string) func(*cluster) {
		return func(c *cluster) {
			for _, key := range c.store.Keys() {
				if strings.Contains(key, part) {
					c.must(c.store.Delete(c.ctx(), key))
				}
			}
		}
	}
	overwrite := func(part string, change func([]byte) []byte) func(*cluster) {
		return func(c *cluster) {
			for _, key := range c.store.Keys() {
				if data, _ := objectstore.GetAll(c.ctx(), c.store, key); strings.Contains(key, part) && len(data) > 0 {
					c.must(objectstore.PutBytes(c.ctx(), c.store, key, change(data)))
				}
			}
		}
	}
	flipBit := func(data []byte) []byte { data[len(data)/2] ^= 1; return data }
	for name, harm := range map[string]func(*cluster){
		"a missing segment": remove(".log"),
		"a missing aux":     remove(".aux"),
		"a missing ledger":  remove("/ledger/"),
		"a damaged segment": overwrite(".log", flipBit),
		"a short segment":   overwrite(".log", func(data []byte) []byte { return data[:100] }),
		"a damaged aux":     overwrite(".aux", flipBit),
		"a damaged ledger":  overwrite("/ledger/", flipBit),
		"wrong bytes":       func(c *cluster) { c.countCalls(objectstore.OpGet, objectstore.Fault{Corrupt: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, "", "", func(c *cluster) {
				c.produce(6)
				c.awaitEmptyDisks("t", 1)
				c.must(c.Stop(1))
				whole := c.store.Clone()
				harm(c)
				c.must(c.Restart(1))
				c.expectStorageError(0)
				c.expectOffset(earliest, 0)
				c.expectLog("a read from the bucket failed", 1)
				c.expectMetric("moldau_tiered_unreadable_objects", 1)
				c.store.SetFaults(nil)
				for _, key := range whole.Keys() {
					data, _ := objectstore.GetAll(c.ctx(), whole, key)
					c.must(objectstore.PutBytes(c.ctx(), c.store, key, data))
				}
				c.await("the error ends", func() bool { return len(c.fetch(1, fetchRequest("t", 0)).RecordBatches) > 0 })
				c.expectRecords(1, 0)
				c.expectMetric("moldau_tiered_unreadable_objects", 0)
			})
		})
	}
}

func TestShareGroupReadsTheBucket(t *testing.T) {
	for _, reset := range []string{"earliest", "by_duration:PT1H"} {
		run(t, 1, "", "", func(c *cluster) {
			c.produce(12)
			c.awaitEmptyDisks("t", 1)
			c.restart(1)
			c.countCalls(objectstore.OpGet, objectstore.Fault{Delay: 100 * time.Millisecond})
			req := kmsg.NewPtrIncrementalAlterConfigsRequest()
			req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: &reset}},
			}}
			_, err := c.SendToAnyNode(c.ctx(), req)
			c.must(err)
			cl := c.client(kgo.ShareGroup("g"), kgo.ConsumeTopics("t"))
			defer cl.Close()
			ctx, cancel := context.WithTimeout(c.ctx(), time.Minute)
			defer cancel()
			for next := 0; next < c.next; {
				fetches := cl.PollFetches(ctx)
				c.must(fetches.Err())
				for _, r := range fetches.Records() {
					if string(r.Value) != string(value(next)) {
						t.Fatalf("with %s, got offset %d, want %d", reset, r.Offset, next)
					}
					next++
				}
			}
		})
	}
}

func TestFetchQuotaSlowsColdReads(t *testing.T) {
	run(t, 1, "remote.log.manager.fetch.max.bytes.per.second=4000 remote.log.manager.copy.max.bytes.per.second=2000", "", func(c *cluster) {
		c.produce(30) // 38 KB.
		began := time.Now()
		if c.awaitEmptyDisks("t", 1); time.Since(began) < 15*time.Second {
			t.Errorf("the uploads took only %v", time.Since(began))
		}
		began = time.Now()
		if c.expectRecords(1, 0); time.Since(began) < 7*time.Second || time.Since(began) > 12*time.Second {
			t.Errorf("the read took %v", time.Since(began))
		}
	})
}

func TestCacheWithoutRoomStillServes(t *testing.T) {
	run(t, 1, "moldau.remote.cache.bytes=0", "", func(c *cluster) {
		c.produce(9)
		c.awaitEmptyDisks("t", 1)
		c.countCalls(objectstore.OpGet, objectstore.Fault{Delay: 50 * time.Millisecond})
		c.expectRecords(1, 0)
	})
}

func TestFetchThatDoesNotWaitStillGetsOldRecords(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		c.produce(6)
		c.awaitEmptyDisks("t", 1)
		c.countCalls(objectstore.OpGet, objectstore.Fault{Delay: 100 * time.Millisecond})
		req := fetchRequest("t", 0)
		if req.MaxWaitMillis, req.MinBytes = 0, 0; len(c.fetch(1, req).RecordBatches) == 0 {
			t.Error("the fetch has no records")
		}
	})
}

func TestFailedLoadIsRepeatedWithinOneFetch(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		c.produce(6)
		c.awaitEmptyDisks("t", 1)
		c.takeStoreDown()
		time.AfterFunc(3*time.Second, func() { c.store.SetFaults(nil) })
		req, began := fetchRequest("t", 0), time.Now()
		if req.MaxWaitMillis = 20_000; len(c.fetch(1, req).RecordBatches) == 0 || time.Since(began) > 5*time.Second {
			t.Errorf("the fetch took %v", time.Since(began))
		}
	})
}
