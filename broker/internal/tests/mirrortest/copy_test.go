package mirrortest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// withMirror plays a test on the source a, which has the topic t with one partition, and on its mirror b.
func withMirror(t *testing.T, nodes int, topicSettings string, play func(a, b *cluster)) {
	t.Helper()
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, topicSettings)
		play(a, w.start("b", nodes).mirror("a"))
	})
}

func TestTopicsPartitionsAndSettingsFollow(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 3, "log.retention.ms=123456789"), w.start("b", 3, "log.cleanup.policy=compact")
		a.createTopic("t", 2, "max.message.bytes=5000 min.insync.replicas=1")
		for _, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
			a.produceWith(a.client(kgo.ProducerBatchCompression(codec)), "t", "k="+strings.Repeat("v", 300))
		}
		preview, err := b.cl.Mirror(w.ctx(), mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything})
		if topics, _ := b.cl.ListTopicsWithInternal(w.ctx()); err != nil || len(topics) > 0 || !strings.Contains(fmt.Sprint(preview), "min.insync.replicas=1") {
			t.Fatalf("the preview gives %+v, %v, and leaves the topics %v", preview, err, topics.Names())
		}
		b.mirror("a").awaitSame(a, "t")
		for name, want := range parse("retention.ms=123456789 cleanup.policy=delete max.message.bytes=5000 min.insync.replicas=2") {
			if got := b.setting("t", name); got != want {
				t.Errorf("%s is %s, want %s", name, got, want)
			}
		}
		if topics, err := b.cl.ListTopics(w.ctx(), "t"); err != nil || topics["t"].Partitions.NumReplicas() != 3 {
			t.Errorf("the mirror is %+v, %v", topics, err)
		}

		a.createTopic("later", 1)
		a.produce("later", "k=v")
		_, err = a.cl.UpdatePartitions(w.ctx(), 3, "t")
		w.must(errors.Join(err, a.alter("t", "retention.ms=-1")))
		w.await(func() error { return a.tryProduce("t", 2, "new") })
		w.await(func() error { return b.compareWith(a, "t", 2) })
		b.awaitSame(a, "later")
		sleep(15 * time.Second)
		if got := b.setting("t", "retention.ms"); got != "-1" {
			t.Errorf("retention.ms is %s", got)
		}
		b.expectVerified("a")
		if s := b.status("a"); s.IsAtRisk() {
			t.Errorf("%+v", s)
		}
	})
}

func TestClientsCannotChangeAMirror(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=v")
		b.awaitSame(a, "t")
		_, grow := b.cl.UpdatePartitions(b.ctx(), 2, "t")
		if grown, _ := b.cl.UpdatePartitions(b.ctx(), 2, "t"); grow == nil {
			grow = grown.Error()
		}
		txn := b.client(kgo.TransactionalID("x"))
		b.must(txn.Raw.BeginTransaction())
		for what, err := range map[string]error{
			"produce": b.tryProduce("t", 0, "x"), "delete records": b.tryDeleteRecords("t", 0, 1), "add partitions": grow, "compact": b.alter("t", "cleanup.policy=compact"),
			"a transaction": txn.Raw.ProduceSync(b.ctx(), newRecord("t", 0, "k=x")).FirstErr(),
		} {
			if !errors.Is(err, kerr.PolicyViolation) {
				t.Errorf("%s gives %v", what, err)
			}
		}
		if err := b.tryProduce("t", 0, "x"); !strings.Contains(err.Error(), "moldau mirror promote a t") {
			t.Errorf("the message is %v", err)
		}
		// The old request replaces all settings. It must not promote the topic.
		replace := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}}}
		if _, err := replace.RequestWith(b.ctx(), b.cl.Raw); err != nil || b.setting("t", "moldau.mirror") == "" {
			t.Errorf("the link is gone, or %v", err)
		}
		unlink := client.SettingChanges{}
		unlink.Add(client.TopicResource("t"), "moldau.mirror", nil)
		if err := b.cl.ChangeSettings(b.ctx(), unlink); err == nil || !strings.Contains(err.Error(), "Only the command moldau mirror") {
			t.Errorf("the removal of the link gives %v", err)
		}
		b.must(b.alter("t", "flush.messages=1"))
		a.produce("t", "k=w")
		b.awaitSame(a, "t")
	})
}

func TestPauseAndResume(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=1")
		b.awaitSame(a, "t")
		b.do(mirrorstate.Pause, "a")
		a.produce("t", "k=2")
		a.createTopic("new", 1)
		sleep(5 * time.Second)
		b.awaitReason("a", "t", mirrorstate.Paused, "")
		if b.awaitRecords("t", uncommitted, "0:k=1"); len(b.status("a").Partitions) != 1 {
			t.Error("a paused mirror has made a topic")
		}
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"t"}}, "paused")
		b.do(mirrorstate.Resume, "a")
		b.awaitSame(a, "t", "new")
	})
}

func TestRateIsLimited(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.produce("t", strings.Repeat("k="+strings.Repeat("v", 10_000)+" ", 100))
		b, began := w.start("b", 1, "moldau.mirror.bytes.per.second=100000").mirror("a"), time.Now()
		if b.awaitSame(a, "t"); time.Since(began) < 9*time.Second || time.Since(began) > 12*time.Second {
			t.Errorf("a megabyte has taken %v", time.Since(began))
		}
	})
}

func TestTrap3OpenAndAbortedTransactions(t *testing.T) {
	withMirror(t, 3, "", func(a, b *cluster) {
		a.begin("x", "t", "k=aborted")(false)
		a.produce("t", "k=plain")
		end := a.begin("y", "t", "k=open")
		a.produce("t", "k=later")
		b.awaitRecords("t", uncommitted, "0:k=aborted 2:k=plain 3:k=open 4:k=later")
		b.kill(b.leader("t"))
		sleep(time.Minute) // No coordinator here knows the transaction, and it must not be taken for a hanging one.
		b.awaitRecords("t", committed, "2:k=plain")
		end(true)
		b.awaitRecords("t", committed, "2:k=plain 3:k=open 4:k=later")
		b.awaitSame(a, "t")
	})
}

func TestTrap10SourceDeletesRecordsBeforeTheyAreCopied(t *testing.T) {
	withMirror(t, 3, "", func(a, b *cluster) {
		end := a.begin("x", "t", "k=0")
		b.awaitSame(a, "t")
		a.setDisconnected(true)
		end(true)
		both := a.client(kgo.ProducerLinger(time.Second))
		a.produce("t", "k=2")
		a.must(both.Raw.ProduceSync(a.ctx(), newRecord("t", 0, "k=3"), newRecord("t", 0, "k=4")).FirstErr())
		a.must(a.tryDeleteRecords("t", 0, 4)) // Within a batch.
		a.setDisconnected(false)
		b.awaitReason("a", "t", "", "has deleted the offsets 1 to 3 before they were copied")
		for range 3 { // The marker of the transaction is among them, and it must not stay open on any replica.
			b.awaitRecords("t", committed, "4:k=4")
			b.awaitSame(a, "t")
			b.stop(b.leader("t"))
			b.start()
			sleep(2 * time.Second)
		}
		if !strings.Contains(b.logged(), "has deleted records before they were copied") {
			t.Error("the log does not say it")
		}
	})
}

func TestTrap11StartFollowsAndNeverPasses(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, "log.retention.check.interval.ms=86400000 log.initial.task.delay.ms=86400000")
		a.createTopic("t", 1, "retention.ms=1000 segment.bytes=100")
		a.produce("t", "k=0 k=1 k=2 k=3")
		b := w.start("b", 3).mirror("a")
		w.must(a.tryDeleteRecords("t", 0, 2))
		b.awaitSame(a, "t")
		b.kill(b.leader("t"))
		sleep(20 * time.Second) // Our own retention would have taken all.
		b.awaitRecords("t", uncommitted, "2:k=2 3:k=3")
		b.awaitSame(a, "t")
	})
}

func TestTrap12InvalidBatches(t *testing.T) {
	for name, harm := range map[string]func(b batch.Batch){
		"the last offset is too low":   func(b batch.Batch) { binary.BigEndian.PutUint32(b[23:], 0); b.UpdateCRC() },
		"a bit has flipped":            func(b batch.Batch) { b[len(b)-2] ^= 1 },
		"it overlaps":                  func(b batch.Batch) { b.SetBaseOffset(0) },
		"its offset has a flipped bit": func(b batch.Batch) { b.SetBaseOffset(1 + 256) },
		"it is far away":               func(b batch.Batch) { b.SetBaseOffset(1 << 50) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a, bad := w.startOldSource(), newBatch(1, "1", "2")
				harm(bad)
				a.addRecords("t", 0, "0")
				a.add("t", 2, bad)
				a.addRecords("other", 0, "0")
				b := w.start("b", 1).mirror("a")
				b.awaitReason("a", "t", mirrorstate.Corrupt, "offset 1")
				b.awaitRecords("t", uncommitted, "0:k0=0")
				a.addRecords("other", 1, "1")
				b.awaitRecords("other", uncommitted, "0:k0=0 1:k1=1")

				a.change("t", func(t *oldTopic) { t.batches[1] = newBatch(1, "1", "2") })
				b.awaitRecords("t", uncommitted, "0:k0=0 1:k1=1 2:k2=2")
			})
		})
	}
}

func TestTrap13SilentSourceDelaysNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		a, c := w.startOldSource(), w.start("c", 1)
		a.addRecords("t", 0, "0")
		c.createTopic("other", 1)
		b := w.start("b", 1).mirror("a").mirror("c")
		b.awaitRecords("t", uncommitted, "0:k0=0")
		a.change("t", func(*oldTopic) { a.reply = func(kmsg.Request, []byte) []byte { return nil } })
		sleep(3 * time.Second)

		began := time.Now()
		c.produce("other", "k=v")
		b.awaitSame(c, "other")
		b.do(mirrorstate.Pause, "a")
		b.do(mirrorstate.Resume, "a")
		sleep(2 * time.Second)
		if b.stop(); time.Since(began) > 4*time.Second {
			t.Errorf("it has taken %v", time.Since(began))
		}
	})
}

func TestHostileLengthsTakeNoMemory(t *testing.T) {
	inWorld(t, func(w *world) {
		a, lies := w.startOldSource(), 0
		a.addRecords("t", 0, "0")
		b := w.start("b", 1).mirror("a")
		b.awaitRecords("t", uncommitted, "0:k0=0")
		lie := make([]byte, 2<<20)
		binary.BigEndian.PutUint32(lie, uint32(len(lie)-4))
		binary.BigEndian.PutUint32(lie[18:], 2_000_000) // The number of topics.
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		a.change("t", func(*oldTopic) {
			a.reply = func(req kmsg.Request, out []byte) []byte {
				if req.Key() != kmsg.Fetch.Int16() || lies == 2 {
					return out
				}
				lies++
				copy(lie[4:8], out[4:])
				return lie
			}
		})
		a.addRecords("t", 1, "1")
		b.awaitRecords("t", uncommitted, "0:k0=0 1:k1=1")
		runtime.ReadMemStats(&after)
		a.Lock()
		defer a.Unlock()
		if took := after.TotalAlloc - before.TotalAlloc; lies != 2 || took > 100<<20 {
			t.Errorf("%d lies have taken %d bytes", lies, took)
		}
	})
}

func TestTrap14SourceLosesRecords(t *testing.T) {
	for name, later := range map[string]string{"and stays shorter": "", "and writes past our end": "k=x k=y k=z"} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 3, "", func(a, b *cluster) {
				a.produce("t", "k=0")
				a.stop()
				a.start().produce("t", "k=1 k=2")
				b.awaitSame(a, "t")
				a.setDisconnected(true)
				a.cutPower()
				a.start().produce("t", later)
				a.commit("g", "t", 1)
				a.setDisconnected(false)
				b.awaitReason("a", "t", mirrorstate.Diverged, "offset")
				if findings := b.verify("a"); len(findings) == 0 || findings[0].From != 1 {
					t.Errorf("verify finds %+v", findings)
				}
				b.expectOffsetStays("g", "t", -1)
				b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a"}, "diverged")

				// Later the source has nothing to compare. A new leader must still keep the records that only we have.
				a.produce("t", "k=x k=y k=z k=last")
				a.must(a.tryDeleteRecords("t", 0, 4))
				b.kill()
				b.start()
				sleep(10 * time.Second)
				b.awaitReason("a", "t", mirrorstate.Diverged, "")
				b.awaitRecords("t", uncommitted, "0:k=0 1:k=1 2:k=2")

				b.do(mirrorstate.Recopy, "a")
				b.awaitSame(a, "t")
				b.awaitOffset("g", "t", 1)
			})
		})
	}
}

func TestTrap15LowerHighWatermarkOfANewLeader(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		a.addRecords("t", 0, "0")
		a.addRecords("t", 1, "1")
		b := w.start("b", 1).mirror("a")
		b.awaitNoLag("a")
		a.change("t", func(t *oldTopic) { t.epoch, t.hw = 1, 0 })
		b.awaitReason("a", "t", mirrorstate.Waiting, "high watermark is 0")
		sleep(10 * time.Second)
		a.addRecords("t", 2, "2")
		b.awaitRecords("t", uncommitted, "0:k0=0 1:k1=1 2:k2=2")
		if strings.Contains(w.logged(), "diverged") {
			t.Error("it has taken that for a divergence")
		}
	})
}

func TestTrap16AnotherTopicOrCluster(t *testing.T) {
	t.Run("the topic is made again", func(t *testing.T) {
		withMirror(t, 1, "", func(a, b *cluster) {
			a.produce("t", "k=old")
			b.awaitSame(a, "t")
			a.deleteTopic("t")
			b.awaitReason("a", "t", mirrorstate.Deleted, "")
			b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Recopy, Source: "a", Topics: []string{"t"}}, "its only copy")
			a.createTopic("other", 1)
			a.commit("g", "other", 0)
			b.awaitOffset("g", "other", 0) // A deleted topic holds no round back.
			a.createTopic("t", 1)
			a.produce("t", "k=0 k=1")
			b.awaitReason("a", "t", mirrorstate.Diverged, "made it again")
			b.awaitRecords("t", uncommitted, "0:k=old")
		})
	})
	t.Run("without topic ids and unseen", func(t *testing.T) {
		inWorld(t, func(w *world) {
			a := w.startOldSource()
			a.addRecords("t", 0, "old")
			b := w.start("b", 1).mirror("a")
			b.awaitNoLag("a")
			b.do(mirrorstate.Pause, "a")
			a.change("t", func(t *oldTopic) { *t = oldTopic{} })
			a.addRecords("t", 0, "0")
			a.addRecords("t", 1, "1")
			b.do(mirrorstate.Resume, "a")
			b.awaitReason("a", "t", mirrorstate.Diverged, "offset 0")
			b.awaitRecords("t", uncommitted, "0:ko=old")
		})
	})
	t.Run("without topic ids and compacted past our end", func(t *testing.T) {
		inWorld(t, func(w *world) {
			a := w.startOldSource()
			a.change("t", func(t *oldTopic) { t.compacted = true })
			a.addRecords("t", 0, "old")
			b := w.start("b", 1).mirror("a")
			b.awaitNoLag("a")
			a.change("t", func(*oldTopic) { delete(a.topics, "t") })
			b.awaitReason("a", "t", mirrorstate.Deleted, "")
			sleep(3 * time.Second)
			b.kill()
			a.change("t", func(t *oldTopic) { t.compacted = true })
			a.addRecords("t", 5, "5")
			b.start()
			sleep(10 * time.Second)
			b.awaitReason("a", "t", mirrorstate.Deleted, "")
			b.awaitRecords("t", uncommitted, "0:ko=old")
		})
	})
	t.Run("the address leads to another cluster", func(t *testing.T) {
		withMirror(t, 1, "", func(a, b *cluster) {
			c := a.world.start("c", 1)
			c.createTopic("t", 1)
			c.createTopic("strange", 1)
			c.produce("t", "k=c k=c")
			c.commit("g", "t", 0)
			a.produce("t", "k=a")
			b.awaitSame(a, "t")
			a.rewire(func() { a.mu.aliases["a1"] = "c1" })
			a.kill()
			b.awaitReason("a", "t", mirrorstate.OtherCluster, "")
			b.expectOffsetStays("g", "t", -1)
			b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything}, "is now the cluster")
			if b.awaitRecords("t", uncommitted, "0:k=a"); len(b.status("a").Partitions) != 1 {
				t.Error("it has made a topic of the other cluster")
			}
		})
	})
}

const compacted = "cleanup.policy=compact segment.bytes=200 min.cleanable.dirty.ratio=0.01 delete.retention.ms=60000"

// compactAway writes other keys until the cleaner has had time for two passes with a pause between them.
func (c *cluster) compactAway(topic string, pause time.Duration) {
	for range 2 {
		c.produce(topic, "x=1 x=2 x=3 x=4 x=5 x=6")
		sleep(pause)
	}
	c.produce(topic, "x=1 x=2 x=3 x=4 x=5 x=6")
	sleep(2 * time.Second)
}

func TestTrap17CompactionDuringAPause(t *testing.T) {
	slow.Test(t)
	for pause, isStale := range map[time.Duration]bool{2 * time.Second: false, 70 * time.Second: true} {
		t.Run(pause.String(), func(t *testing.T) {
			withMirror(t, 3, compacted, func(a, b *cluster) {
				a.produce("t", "k=deleted")
				end := a.begin("x", "t", "j=aborted")
				b.awaitSame(a, "t")
				sleep(5 * time.Minute) // The time counts from the last contact, also after a restart.
				b.do(mirrorstate.Pause, "a")
				end(false)
				a.produce("t", "k")
				a.compactAway("t", pause)
				if strings.Contains(a.readPartition("t", 0, uncommitted).String(), "deleted") {
					t.Fatal("the source has not been compacted")
				}
				b.kill()
				b.start().do(mirrorstate.Resume, "a")
				if isStale {
					b.awaitReason("a", "t", mirrorstate.Stale, "delete.retention.ms")
					b.awaitRecords("t", committed, "0:k=deleted")
					b.do(mirrorstate.Recopy, "a")
				}
				b.awaitNoLag("a")
				b.expectVerified("a")
				if here, there := tableOf(b.readPartition("t", 0, committed)), tableOf(a.readPartition("t", 0, committed)); here != there {
					t.Errorf("the mirror has %s, and the source %s", here, there)
				}
				if strings.Contains(b.logged(), "rebuild of a replica") {
					t.Error("a replica in sync has compared its log")
				}
			})
		})
	}
}

func tableOf(l partitionLog) string {
	table := map[string]string{}
	for _, r := range l.records {
		if key, value, ok := strings.Cut(r.Text, "="); ok {
			table[key] = value
		} else {
			delete(table, key)
		}
	}
	return fmt.Sprint(table)
}

func TestTrap18LagIsUnknownAtFirst(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		a.change("t", func(*oldTopic) {
			a.reply = func(req kmsg.Request, out []byte) []byte {
				return map[bool][]byte{true: out}[req.Key() != kmsg.Fetch.Int16()]
			}
		})
		b := w.start("b", 1).mirror("a")
		if p := b.awaitReason("a", "t", mirrorstate.Starting, ""); p.Lag() != mirrorstate.Unknown || p.SyncedAgo != mirrorstate.Unknown {
			t.Errorf("the lag is %d, %v", p.Lag(), p.SyncedAgo)
		}
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a"}, "t-0: starting")
	})
}

func TestTrap19OldFormatsAndGaps(t *testing.T) {
	inWorld(t, func(w *world) {
		a, large := w.startOldSource(), "L"+strings.Repeat("x", 2000)
		a.change("t", func(t *oldTopic) { t.compacted = true })
		a.add("t", 3, newOldMessage(0, 3, "a"))
		a.add("t", 4, newOldMessage(1, 4, "b"))
		b := w.start("b", 3).mirror("a")
		b.awaitRecords("t", committed, "3:ka=a 4:kb=b")
		a.change("t", func(t *oldTopic) { t.epoch++ }) // The anchor is an old message.
		emptied := batch.DefaultHeaderFields(6, 7)
		emptied.ProducerID, emptied.ProducerEpoch, emptied.BaseSequence = 5, 0, 0
		a.add("t", 8, batch.NewEmptyBatch(emptied, 2, 1000))
		a.addRecords("t", 1<<32, large)
		a.change("t", func(t *oldTopic) { t.hw, t.end = 1<<32+10, 1<<32+10 })
		b.awaitRecords("t", committed, fmt.Sprintf("3:ka=a 4:kb=b %d:kL=%s", 1<<32, large))
		if b.awaitNoLag("a"); b.readPartition("t", 0, committed).end != 1<<32+10 {
			t.Error("the gap at the end is missing")
		}
		b.kill(b.leader("t")) // The anchor is an empty batch of our own.
		a.addRecords("t", 1<<32+10, "z")
		b.awaitRecords("t", committed, fmt.Sprintf("3:ka=a 4:kb=b %d:kL=%s %d:kz=z", 1<<32, large, 1<<32+10))
		b.expectVerified("a")
	})
}

// An empty answer is also what a broker gives while it loads tiered records.
func TestEmptyAnswersAreNoGap(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		a.addRecords("t", 0, "0")
		a.change("t", func(t *oldTopic) { t.hw, t.end = 2, 2 })
		b := w.start("b", 1).mirror("a")
		sleep(20 * time.Second)
		a.addRecords("t", 1, "1")
		b.awaitRecords("t", committed, "0:k0=0 1:k1=1")
	})
}

func TestTrap20TieringAndRestore(t *testing.T) {
	const remote, tiered = "moldau.remote.url=s3://test", "remote.storage.enable=true local.retention.bytes=0 file.delete.delay.ms=0"
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1, remote), w.start("b", 3, remote, "moldau.backup.enable=true moldau.backup.interval.ms=1000")
		a.createTopic("t", 1, tiered, "segment.bytes=200")
		a.begin("x", "t", "k=aborted")(false)
		a.produce("t", "k=1 k=2 k=3 k=4 k=5 k=6")
		a.awaitTiered("t", 4)
		b.mirror("a").awaitSame(a, "t")
		w.must(b.alter("t", tiered))
		b.awaitTiered("t", 4)
		b.kill(b.leader("t"))
		end := a.begin("y", "t", "k=open")
		a.commit("g", "t", 3)
		b.start().awaitSame(a, "t")
		sleep(5 * time.Second)

		b.kill()
		end(true)
		a.produce("t", "k=later")
		b.restore()
		b.start().awaitReason("a", "t", mirrorstate.Paused, "")
		b.do(mirrorstate.Resume, "a")
		b.awaitSame(a, "t")
		b.expectVerified("a")
		b.awaitOffset("g", "t", 3)
		b.do(mirrorstate.Promote, "a")
	})
}

// restore gives the nodes, which must be down, new disks with the newest cut of their backup. It returns the preview.
func (c *cluster) restore() string {
	c.t.Helper()
	var preview strings.Builder
	for i, n := range c.nodes {
		n.disk = vfs.NewMemFS()
		n.FS = n.disk
		o := restore.Options{Node: n.Config, TakeOver: true}
		if i == 0 {
			_ = restore.Node(c.ctx(), o, &preview)
		}
		_, after, _ := strings.Cut(preview.String(), "--restore-point ")
		o.RestorePoint, o.Apply = strings.Fields(after + " ?")[0], true
		c.must(restore.Node(c.ctx(), o, new(strings.Builder)))
	}
	c.cl = nil
	return preview.String()
}

func TestTrap22UnknownControlBatch(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		a.add("t", 0, batch.NewControlBatch(batch.DefaultHeaderFields(0, 7), 1000, batch.ControlRecord{Type: 77, Value: []byte{0, 0}}))
		b := w.start("b", 1).mirror("a")
		b.awaitNoLag("a")
		b.kill()
		a.addRecords("t", 1, "1")
		b.start().awaitRecords("t", committed, "1:k1=1")
		b.expectVerified("a")
	})
}

func TestTrap23RoundsWithoutNewsWriteNoMetadata(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		for i := range *manyTopics {
			a.change(fmt.Sprint("t", i), func(t *oldTopic) { t.compacted = i%2 == 0 })
		}
		b := w.start("b", 1, "internal.moldau.mirror.interval.ms=500 metadata.max.idle.interval.ms=0").mirror("a")
		b.awaitNoLag("a")
		end := func() int64 {
			q, _, err := b.cl.DescribeMetadataQuorum(w.ctx())
			w.must(err)
			return q.HighWatermark
		}
		before, began := end(), time.Now()
		sleep(7 * time.Second) // Settings are read again after six.
		if s := b.status("a"); end() != before || len(s.Partitions) != *manyTopics || s.LastRound.Before(began.Add(5*time.Second)) {
			t.Errorf("the metadata has grown from %d to %d; %d partitions, and the last round was at %v", before, end(), len(s.Partitions), s.LastRound)
		}
	})
}

func TestWithoutSources(t *testing.T) {
	inWorld(t, func(w *world) {
		b := w.start("b", 1, "moldau.mirror.sources=")
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything}, "has no sources")
		b.createTopic("t", 1)
		changes := client.SettingChanges{}
		changes.Add(client.TopicResource("t"), "moldau.mirror", new("source=a cluster=x topic= since=1"))
		if err := b.cl.ChangeSettings(w.ctx(), changes); err == nil || !strings.Contains(err.Error(), "Broker 1 does not have the source a") {
			t.Errorf("got %v", err)
		}
		stacks := make([]byte, 1<<20)
		if stacks = stacks[:runtime.Stack(stacks, true)]; strings.Contains(string(stacks), "/mirror.") {
			t.Error("a goroutine of mirrors runs")
		}
	})
}

func TestWrongFileStopsTheStart(t *testing.T) {
	inWorld(t, func(w *world) {
		w.writeSource("a", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=NONE")
		n := w.newCluster("b", 1).nodes[0]
		n.FS = n.disk
		if err := broker.CheckConfig(w.ctx(), n.Config); err == nil || !strings.Contains(err.Error(), "of the source a in moldau.mirror.sources: sasl.mechanism=NONE") {
			t.Errorf("got %v", err)
		}
	})
}

// A producer that is refused asks for the topic again and again, and would create it between a deletion and a creation.
func TestRecopyLeavesTheNameToNobody(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "retention.ms=7200000")
		a.produce("t", "k=0")
		a.commit("g", "t", 1)
		b := w.start("b", 1).mirror("a")
		b.awaitOffset("g", "t", 1)
		w.must(b.alter("t", "flush.messages=1"))
		b.commit("own", "t", 1)
		_, before, _ := b.leaderOf("t", 0)
		w.hold()
		other, done := b.client(), make(chan error, 1) // The command occupies the connection of b.cl.
		go func() {
			_, err := b.try(mirrorstate.Command{Action: mirrorstate.Recopy, Source: "a", Topics: []string{"t"}})
			done <- err
		}()
		for len(done) == 0 { // One request at a time.
			sleep(100 * time.Millisecond)
			release := w.letNewRequestsPass()
			w.hold()
			release()
			sleep(100 * time.Millisecond)
			if _, err := other.CreateTopic(w.ctx(), 1, -1, nil, "t"); !errors.Is(err, kerr.TopicAlreadyExists) {
				t.Fatalf("a client that creates the topic gets %v", err)
			}
		}
		w.release()
		w.must(<-done)
		b.awaitSame(a, "t")
		b.awaitOffset("own", "t", -1)
		b.awaitOffset("g", "t", 1)
		if _, after, _ := b.leaderOf("t", 0); after == before || b.setting("t", "flush.messages") != "1" || b.setting("t", "retention.ms") != "7200000" {
			t.Error("the topic is the old one, or has lost a setting")
		}
	})
}

func TestLateRecopyLeavesAPromotedTopicAlone(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		a.hold()
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Recopy, Source: "a", Topics: []string{"t"}}, "")
		release := a.letNewRequestsPass()
		b.promoteAfterLoss("a")
		b.produce("t", "k=1")
		release()
		sleep(2 * lingerTime)
		b.awaitRecords("t", committed, "0:k=0 1:k=1")
	})
}

func TestCompactionChangesTheBoundsOfOldMessages(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		a.change("t", func(t *oldTopic) { t.compacted = true })
		a.add("t", 3, newOldWrapper(0, "a", "b", "c", "d"))
		a.add("t", 5, newOldWrapper(4, "a", "d"))
		b := w.start("b", 1).mirror("a")
		b.awaitNoLag("a")
		a.change("t", func(t *oldTopic) { t.batches[0], t.last[0] = newOldWrapper(1, "b", "c"), 2 })
		b.expectVerified("a")
		a.change("t", func(t *oldTopic) { t.batches[0] = newOldWrapper(2, "c") })
		if findings := b.verify("a"); len(findings) != 1 {
			t.Errorf("without the key b, verify finds %+v", findings)
		}
	})
}

// The mirror ends with a compressed message of format 0. Then a replica leads that is compacted to another degree.
func TestLastOldMessageGetsOtherBounds(t *testing.T) {
	converted := func(message []byte) []byte {
		b, _, _ := batch.ParseStored(message) // The mirror would report an error.
		return b
	}
	whole, short := newOldWrapper(0, "a", "b", "c", "d"), newOldWrapper(1, "b", "c")
	for name, c := range map[string]struct {
		before, after []byte
		last          int64 // The last offset of before.
		want          string
	}{
		"it is whole again":         {short, whole, 2, "1:kb=b 2:kc=c 3:kd=d 4:ka=a 5:kd=d"},
		"it is whole and converted": {short, converted(whole), 2, "1:kb=b 2:kc=c 3:kd=d 4:ka=a 5:kd=d"},
		"it is short and converted": {whole, converted(newOldWrapper(1, "b", "c", "d")), 3, "0:ka=a 1:kb=b 2:kc=c 3:kd=d 4:ka=a 5:kd=d"},
		"it has another record":     {short, newOldWrapper(0, "a", "b", "x", "d"), 2, ""},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.startOldSource()
				a.change("t", func(t *oldTopic) { t.compacted = true })
				a.add("t", c.last, c.before)
				b := w.start("b", 1).mirror("a")
				b.awaitNoLag("a")
				a.change("t", func(t *oldTopic) { t.batches[0], t.last[0], t.epoch = c.after, 3, 1 })
				a.add("t", 5, newOldWrapper(4, "a", "d"))
				if c.want == "" {
					b.awaitReason("a", "t", mirrorstate.Diverged, "offset 2")
					return
				}
				b.awaitRecords("t", committed, c.want)
				b.expectVerified("a")
			})
		})
	}
}
