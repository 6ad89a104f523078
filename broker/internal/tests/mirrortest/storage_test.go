package mirrortest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file has the cases in which the disks or the bucket of a mirror lack what its offsets promise.

func TestPromotionNeedsTheBucket(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct{ key, content, refusal string }{
		"a segment is missing":   {".log", "", ".log is missing"},
		"a segment is cut short": {".log", "short", ".log has 5 bytes"},
		"an index is missing":    {".aux", "", ".aux is missing"},
		"an index is cut short":  {".aux", "short", ".aux: "},
		"the ledger is missing":  {"/ledger/", "", "no ledger"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.start("a", 1)
				a.createTopic("t", 1, "segment.bytes=200")
				a.produce("t", "k=1 k=2 k=3 k=4 k=5 k=6")
				b := w.start("b", 1, "moldau.remote.url=s3://test").mirror("a")
				w.must(b.alter("t", "remote.storage.enable=true local.retention.bytes=0 file.delete.delay.ms=0"))
				b.awaitTiered("t", 4)
				sleep(10 * time.Second)
				for _, key := range b.store.Keys() {
					if strings.Contains(key, c.key) && c.content == "" {
						w.must(b.store.Delete(w.ctx(), key))
					} else if strings.Contains(key, c.key) {
						w.must(objectstore.PutBytes(w.ctx(), b.store, key, []byte(c.content)))
					}
				}
				b.expectRefusal(promoteA, c.refusal)
				b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Reverse: "b"}, c.refusal)
				w.must(a.tryProduce("t", 0, "x"))
				b.do(mirrorstate.Recopy, "a", "t")
				b.awaitTiered("t", 4)
				b.do(mirrorstate.Promote, "a")
				b.awaitSame(a, "t")
			})
		})
	}
}

func TestPromotionKnowsTheCorruptionThatAConsumerHasMetInTheBucket(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "segment.bytes=200")
		a.produce("t", "k=harmed k=2 k=3 k=4 k=5 k=6")
		b := w.start("b", 1, "moldau.remote.url=s3://test").mirror("a")
		w.must(b.alter("t", "remote.storage.enable=true local.retention.bytes=0 file.delete.delay.ms=0"))
		b.awaitTiered("t", 4)
		replace := func(old, with string) {
			for _, key := range b.store.Keys() {
				data, err := b.store.Get(w.ctx(), key, 0, objectstore.ToEnd)
				w.must(err)
				w.must(objectstore.PutBytes(w.ctx(), b.store, key, []byte(strings.ReplaceAll(string(data), old, with))))
			}
		}
		replace("harmed", "Harmed")
		consumer := b.client(kgo.ConsumeTopics("t"))
		sleep(5 * time.Second)
		consumer.Close()
		b.expectRefusal(promoteA, "checksum")
		replace("Harmed", "harmed")
		b.do(mirrorstate.Promote, "a")
	})
}

// awaitTiered waits until the records of partition 0 below an offset have left the leader's disk.
func (c *cluster) awaitTiered(topic string, offset int64) {
	c.t.Helper()
	c.await(func() error {
		const earliestLocal = -4
		local, err := c.cl.OffsetsForTimestamp(c.ctx(), []client.TopicPartition{{Topic: topic}}, earliestLocal)
		if err == nil && local[client.TopicPartition{Topic: topic}].At < offset {
			err = errors.New("the records are still on the disks of " + c.name)
		}
		return err
	})
}

func TestPromotionSyncsTheLogStart(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			withMirror(t, nodes, "", func(a, b *cluster) {
				a.produce("t", "k=0 k=1 k=2")
				a.commit("g", "t", 0)
				b.awaitOffset("g", "t", 0)
				a.commit("g", "t", 2)
				a.must(a.tryDeleteRecords("t", 0, 2))
				b.do(mirrorstate.Promote, "a")
				leader := b.leader("t")
				b.cutPower()
				if b.start(); nodes > 1 {
					b.awaitRecords("t", committed, "2:k=2")
					sleep(10 * time.Second)
					b.stop(leader)
				}
				b.awaitRecords("t", committed, "2:k=2")
			})
		})
	}
}

func TestMirrorWithACorruptRangeIsNotPromoted(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=harmed k=1 k=2 k=3 k=4 k=5")
		b.awaitSame(a, "t")
		b.kill() // The next start reads the last segment.
		b.harm()
		b.start().awaitText("a", "t-0 has lost records before offset 1")
		b.stop() // The log then forgets what it has given up.
		b.start().expectRefusal(promoteA, "t-0 has lost records before offset 1")
		if preview, err := b.cl.Mirror(b.ctx(), mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", SourceIsLost: true}); !strings.Contains(fmt.Sprint(preview.Notes), "t-0 have lost records") {
			t.Errorf("after a disaster the notes are %q, %v", preview.Notes, err)
		}
		b.do(mirrorstate.Recopy, "a")
		b.do(mirrorstate.Promote, "a")
		b.must(b.compareWith(a, "t", 0))
	})
}

func TestSourceThatIsCorruptOnAllReplicasNeedsAttention(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 3)
		a.createTopic("t", 1)
		a.produce("t", "k=0")
		a.produce("t", "k=harmed")
		sleep(2 * time.Second) // The followers learn the high watermark.
		for _, n := range a.nodes {
			(&cluster{world: w, nodes: []*node{n}}).harm()
		}
		b := w.start("b", 1).mirror("a")
		if b.awaitReason("a", "t", mirrorstate.Unreachable, "KAFKA_STORAGE_ERROR"); !b.status("a").IsAtRisk() {
			t.Error("the mirror needs no attention")
		}
	})
}

func TestLossOutlivesALeaderThatNobodyHasAsked(t *testing.T) {
	withMirror(t, 1, "segment.bytes=200", func(a, b *cluster) {
		a.produce("t", "k=0 k=harmed k=2 k=3 k=4 k=5")
		b.awaitSame(a, "t")
		b.stop()
		b.harm()
		b.start()
		sleep(2300 * time.Millisecond) // The coordinator asks at each full second.
		consumer := b.client(kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().At(1)))
		if got := consumer.Raw.PollFetches(b.ctx()).Records(); got[0].Offset != 2 {
			t.Fatalf("the consumer begins at offset %d", got[0].Offset)
		}
		consumer.Close()
		sleep(100 * time.Millisecond)
		b.kill() // Before the coordinator asks again. The next start does not read the first segment.
		b.start().expectRefusal(promoteA, "t-0 has lost records before offset 2")
	})
}

// The source loses a whole aborted transaction, of which the mirror has only the records. The next marker would commit them.
func TestLossAtACompactedSourceIsNoGap(t *testing.T) {
	withMirror(t, 1, "cleanup.policy=compact min.compaction.lag.ms=86400000 segment.bytes=200", func(a, b *cluster) {
		end := a.begin("x", "t", "k=aborted")
		b.awaitRecords("t", uncommitted, "0:k=aborted")
		b.stop()
		end(false)
		a.begin("x", "t", "n=next")(true)
		a.awaitRecords("t", committed, "2:n=next")
		a.stop()
		a.must(a.nodes[0].disk.Remove("/data/t-0/00000000000000000000.log"))
		a.start().awaitRecords("t", committed, "2:n=next")
		b.start().awaitReason("a", "t", mirrorstate.Diverged, "lost the record at offset 0")
		b.awaitRecords("t", committed, "")
	})
}

func TestLogStartWaitsAtAnOpenTransaction(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		end := a.begin("x", "t", "k=open")
		a.produce("t", "k=2 k=3")
		b.awaitSame(a, "t")
		a.must(a.tryDeleteRecords("t", 0, 3))
		sleep(time.Minute)
		b.awaitRecords("t", uncommitted, "1:k=open 2:k=2 3:k=3")
		end(false)
		b.awaitRecords("t", uncommitted, "3:k=3")
	})
}

func TestRestoredTopicIsNoMirror(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "retention.ms=123456789")
		b := w.start("b", 1, "moldau.remote.url=s3://test moldau.backup.enable=true moldau.backup.interval.ms=1000").mirror("a")
		w.await(func() error {
			topic, err := restore.OpenTopic(w.ctx(), b.store, restore.Choice{}, "t", new(strings.Builder))
			if err == nil && (!topic.WasMirror || topic.Settings[config.Mirror] != "" || topic.Settings[config.RetentionMs] != "123456789") {
				t.Fatalf("the topic has the settings %v", topic.Settings)
			}
			return err
		})
	})
}

func TestVerifyTakesNoEmptyAnswerForAGap(t *testing.T) {
	inWorld(t, func(w *world) {
		const remote, tiered = "moldau.remote.url=s3://test", "remote.storage.enable=true local.retention.bytes=0 file.delete.delay.ms=0"
		a := w.start("a", 1, remote)
		a.createTopic("t", 1, "segment.bytes=200")
		a.produce("t", "k=1 k=2 k=3 k=4 k=5 k=6")
		b := w.start("b", 1, remote).mirror("a")
		b.awaitSame(a, "t")
		for _, c := range []*cluster{a, b} {
			w.must(c.alter("t", tiered))
			c.awaitTiered("t", 4)
			for _, key := range c.store.Keys() {
				if strings.HasSuffix(key, ".log") {
					w.must(c.store.Delete(w.ctx(), key))
				}
			}
		}
		if len(b.verify("a")) == 0 {
			t.Error("verify passes, although it could read nothing")
		}
	})
}

func TestRedirectToAFollowerIsNoGap(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		redirect := func(on bool) {
			a.change("t", func(t *oldTopic) { a.hasSelector, t.compacted, t.redirects = true, true, on })
		}
		redirect(true)
		a.addRecords("t", 0, "a", "b")
		b := w.start("b", 1).mirror("a")
		sleep(time.Minute)
		b.awaitReason("a", "t", mirrorstate.Unreachable, "replica.selector.class")
		redirect(false)
		b.awaitRecords("t", committed, "0:ka=a 1:kb=b")
		redirect(true)
		if found := fmt.Sprint(b.verify("a")); !strings.Contains(found, "replica.selector.class") {
			t.Errorf("verify finds %s", found)
		}
	})
}

func TestSlowBucketOfACompactedSourceIsNoGap(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		holdBack := func(end int64) { a.change("t", func(t *oldTopic) { t.compacted, t.coldEnd = true, end }) }
		holdBack(1)
		a.addRecords("t", 0, "a")
		a.addRecords("t", 1, "b")
		b := w.start("b", 1).mirror("a")
		sleep(time.Minute)
		holdBack(0)
		b.awaitRecords("t", committed, "0:ka=a 1:kb=b")
	})
}

func TestRestoredMirrorRepeatsNoDeletion(t *testing.T) {
	slow.Test(t)
	for name, remove := range map[string]func(a *cluster){
		"of records":        func(a *cluster) { a.must(a.tryDeleteRecords("t", 0, 6)) },
		"beyond its end":    func(a *cluster) { a.produce("t", "k=6"); a.must(a.tryDeleteRecords("t", 0, 7)) },
		"by other settings": func(a *cluster) { a.must(a.alter("t", "retention.ms=1")) },
		"by compaction":     func(a *cluster) { a.must(a.alter("t", compacted)) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.start("a", 1)
				a.createTopic("t", 1, "segment.bytes=200")
				a.produce("t", "k=0 k=1 k=2 k=3 k=4 k=5")
				b := w.start("b", 1, "moldau.remote.url=s3://test moldau.backup.enable=true moldau.backup.interval.ms=1000").mirror("a")
				b.awaitSame(a, "t")
				sleep(5 * time.Second)
				b.kill()
				remove(a)
				b.restore()
				b.start()
				sleep(30 * time.Second)
				b.promoteAfterLoss("a")
				sleep(10 * time.Second)
				b.awaitRecords("t", committed, "0:k=0 1:k=1 2:k=2 3:k=3 4:k=4 5:k=5")
			})
		})
	}
}

func TestRestoreOfBothSidesLeavesTheMirrorPaused(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, withBackup)
		a.createTopic("t", 1)
		a.produce("t", "k=0")
		b := w.start("b", 1, withBackup).mirror("a")
		sleep(10 * time.Second)
		b.kill()
		a.produce("t", "k")
		sleep(10 * time.Second)
		a.kill()
		for _, c := range []*cluster{a, b} {
			c.restore()
			c.start()
		}
		if notes := b.convert("a").Notes; !strings.Contains(fmt.Sprint(notes), "t stay paused") {
			t.Errorf("the notes are %q", notes)
		}
		sleep(10 * time.Second)
		b.awaitRecords("t", committed, "0:k=0")
		b.do(mirrorstate.Resume, "a")
		b.awaitRecords("t", committed, "0:k=0 1:k")
	})
}

func TestRecordsThatTheBucketHasLostAreNotGivenUp(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "segment.bytes=200")
		a.produce("t", "k=0 k=1 k=2 k=3 k=4 k=5")
		b := w.start("b", 1, "moldau.remote.url=s3://test").mirror("a")
		w.must(b.alter("t", "remote.storage.enable=true local.retention.bytes=0 file.delete.delay.ms=0"))
		b.awaitTiered("t", 4)
		sleep(10 * time.Second)
		for _, key := range b.store.Keys() {
			if strings.HasSuffix(key, ".log") {
				w.must(b.store.Delete(w.ctx(), key))
			}
		}
		if notes := b.promoteAfterLoss("a").Notes; !strings.Contains(fmt.Sprint(notes), "WARNING: tiered records are not found") {
			t.Errorf("the notes are %q", notes)
		}
		_, err := a.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: everything, Existing: true})
		w.must(err)
		a.expectRefusal(mirrorstate.Command{Action: mirrorstate.Recopy, Source: "b", Topics: []string{"t"}}, "may be the only copy")
		a.awaitRecords("t", committed, "0:k=0 1:k=1 2:k=2 3:k=3 4:k=4 5:k=5")
	})
}

// In most disasters the leaders of the source die some seconds before its last broker.
func TestLackIsNotForgottenWhileTheSourceDies(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 3, "default.replication.factor=1 min.insync.replicas=1")
		a.createTopic("t", 1)
		a.produce("t", "k=0 k=1")
		b := w.start("b", 1).mirror("a")
		b.do(mirrorstate.Promote, "a")
		w.must(b.tryDeleteRecords("t", 0, 1))
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
		w.must(err)
		b.awaitText("a", "t-0 begins at offset 1 here")
		a.kill(a.leader("t"))
		sleep(time.Minute)
		if notes := b.promoteAfterLoss("a").Notes; !strings.Contains(fmt.Sprint(notes), "begins at offset 1") {
			t.Errorf("the notes are %q", notes)
		}
	})
}

// produceOld writes the records k=0 to k=2, with timestamps that the default retention has passed.
func (c *cluster) produceOld(topic string) {
	cl := c.client()
	defer cl.Close()
	for i := range 3 {
		c.must(cl.Raw.ProduceSync(c.ctx(), &kgo.Record{Topic: topic, Key: []byte("k"), Value: fmt.Append(nil, i), Timestamp: time.Now().AddDate(0, -1, 0)}).FirstErr())
	}
}

func TestPromotedTopicKeepsOldRecordsByDefault(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produceOld("t")
		b.awaitSame(a, "t")
		preview, err := b.cl.Mirror(b.ctx(), promoteA)
		if notes := fmt.Sprint(preview.Notes); err != nil || strings.Contains(notes, "retention") {
			t.Errorf("the notes are %s: %v", notes, err)
		}
		b.do(mirrorstate.Promote, "a")
		sleep(10 * time.Second)
		b.awaitRecords("t", committed, "0:k=0 1:k=1 2:k=2")
	})
}

func TestRestoredTopicKeepsOldRecordsByDefault(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, "moldau.remote.url=s3://test moldau.backup.enable=true moldau.backup.interval.ms=1000")
		a.createTopic("local", 1)
		a.createTopic("tiered", 1, allTiered, "segment.bytes=100")
		a.produceOld("local")
		a.produceOld("tiered")
		a.awaitTiered("tiered", 2)
		sleep(5 * time.Second)
		a.kill()
		a.cl.Close() // Otherwise it would try to connect all the time.
		sleep(8 * 24 * time.Hour)
		if preview := a.restore(); strings.Contains(preview, "past their retention") {
			t.Errorf("the preview of the restore is:\n%s", preview)
		}
		a.start()
		sleep(10 * time.Second)
		a.awaitRecords("local", committed, "0:k=0 1:k=1 2:k=2")
		a.awaitRecords("tiered", committed, "0:k=0 1:k=1 2:k=2")
	})
}

func TestRestoredMirrorCanOutliveItsRetention(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "retention.ms=60000")
		a.produce("t", "k=0")
		b := w.start("b", 1, "moldau.remote.url=s3://test moldau.backup.enable=true moldau.backup.interval.ms=1000").mirror("a")
		b.awaitSame(a, "t")
		sleep(5 * time.Second)
		a.kill()
		b.kill()
		sleep(2 * time.Minute)
		if preview := b.restore(); !strings.Contains(preview, "past their retention") || !strings.Contains(preview, "mirrors of the source a are paused") {
			t.Errorf("the preview of the restore is:\n%s", preview)
		}
		b.start().awaitReason("a", "t", mirrorstate.Paused, "")
		preview, err := b.cl.Mirror(w.ctx(), mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", SourceIsLost: true})
		if !strings.Contains(fmt.Sprint(preview.Notes), "WARNING: retention deletes all records of t-0") {
			t.Errorf("the notes are %q, %v", preview.Notes, err)
		}
		w.must(b.alter("t", "retention.ms=-1"))
		b.promoteAfterLoss("a")
		sleep(10 * time.Second)
		b.awaitRecords("t", committed, "0:k=0")
	})
}

// The abort marker and its index are gone, so the aborted records seem to belong to the producer's open transaction.
func TestCommitDoesNotPassCorruption(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		cl := a.client(kgo.TransactionalID("x"), kgo.TransactionTimeout(10*time.Minute), kgo.ProducerBatchCompression(kgo.NoCompression()))
		a.must(cl.Raw.BeginTransaction())
		a.produceWith(cl, "t", "k=aborted"+strings.Repeat("x", 70<<10)) // It fills a chunk, so it stays intact.
		a.must(cl.Raw.EndTransaction(a.ctx(), kgo.TryAbort))
		sleep(time.Second)
		a.produce("t", "k=plain")
		b.awaitSame(a, "t")
		b.kill()
		const files = "/data/t-0/00000000000000000000"
		disk := b.nodes[0].disk
		data, err := vfs.ReadFile(disk, files+".log")
		a.must(err)
		marker := data[batch.Batch(data).Size():]
		clear(marker[:batch.Batch(marker).Size()])
		a.must(errors.Join(vfs.WriteFileAtomic(disk, files+".log", data), disk.Remove(files+".txnindex")))
		b.start()
		sleep(10 * time.Second)
		a.must(cl.Raw.BeginTransaction())
		a.produceWith(cl, "t", "k=good")
		a.must(cl.Raw.EndTransaction(a.ctx(), kgo.TryCommit))
		b.awaitReason("a", "t", mirrorstate.Corrupt, "moldau mirror recopy a t")
		if got, _ := b.tryRead("t", 0, committed); strings.Contains(fmt.Sprint(got), "aborted") {
			t.Errorf("a reader gets %v", got)
		}
		b.do(mirrorstate.Recopy, "a", "t")
		b.awaitSame(a, "t")
	})
}

// No coordinator here knows how the transaction has ended. Only the journal shows that it was committed.
func TestLostMarkerOfAPromotedTopicIsRestored(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.begin("x", "t", "k=aborted")(false)
		a.begin("y", "t", "k=committed")(true)
		a.produce("t", "k=later")
		b.awaitSame(a, "t")
		b.do(mirrorstate.Promote, "a")
		b.kill()
		b.harmAt(func(data []byte) int { return bytes.Index(data, []byte("committed")) + 70 }, "HARMED")
		b.start().awaitRecords("t", committed, "2:k=committed 4:k=later")
		if strings.Contains(b.logged(), mayHaveLostMarker) {
			t.Error("the log says that the transaction is aborted")
		}
	})
}

const mayHaveLostMarker = "may have lost its commit marker"

func TestPromotionNamesAnAbortAtLostRecords(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.begin("x", "t", "k=open")
		a.produce("t", "k=harmed k=later")
		b.awaitSame(a, "t")
		a.kill()
		b.stop() // The seals then prove that the harmed batch was no abort marker.
		b.harm()
		b.start().awaitRecords("t", uncommitted, "0:k=open 2:k=later")
		b.promoteAfterLoss("a")
		b.awaitRecords("t", committed, "2:k=later")
		if !strings.Contains(b.logged(), mayHaveLostMarker) {
			t.Error("the log does not name the transaction")
		}
	})
}

// The producer snapshot of the clean shutdown shows that the transaction has ended, and no index lists an abort.
func TestDisasterAfterALostEnd(t *testing.T) {
	for name, corruption := range map[string]string{"a flipped bit": "\x01", "more damage": "HARMED"} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				a.begin("x", "t", "k=committed")(true)
				b.awaitSame(a, "t")
				a.setDisconnected(true)
				b.stop()
				b.harmAt(func(data []byte) int { return len(data) - 78 + 23 }, corruption) // In the marker.
				if notes := fmt.Sprint(b.start().promoteAfterLoss("a").Notes); !strings.Contains(notes, "t-0 have lost records through corruption") {
					t.Errorf("the notes are %s", notes)
				}
				b.awaitRecords("t", committed, "0:k=committed")
			})
		})
	}
}

// The group has read the tombstone at the source. Here it has its old offset, and must read it again after a disaster.
func TestStuckRoundsKeepTombstones(t *testing.T) {
	slow.Test(t)
	withMirror(t, 1, compacted, func(a, b *cluster) {
		a.createTopic("out", 1)
		a.produce("t", "k=0")
		a.produce("out", "k=0")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		b.awaitSame(a, "out")
		b.do(mirrorstate.Pause, "a", "out")
		a.produce("out", "k=1")
		a.produce("t", "k")
		a.commit("g", "t", 2)
		for range 30 {
			a.produce("t", "j=0")
			sleep(10 * time.Second)
		}
		if got := b.readPartition("t", 0, uncommitted).String(); !strings.HasPrefix(got, "1:k") {
			t.Errorf("the mirror has %s, want the tombstone first", got)
		}
		b.do(mirrorstate.Resume, "a", "out")
		for range 30 {
			a.produce("t", "j=0")
			sleep(10 * time.Second)
		}
		if got := b.readPartition("t", 0, uncommitted).String(); strings.Contains(got, "k") {
			t.Errorf("after the rounds have gone on, the mirror has %s", got)
		}
	})
}

// No look at the source tells the replicas that the rounds are stuck. The cleaner comes again when the later records are old enough.
func TestTombstonesStayWhileNothingIsCopied(t *testing.T) {
	slow.Test(t)
	for name, stop := range map[string]func(a, b *cluster){
		"the source is down":  func(a, _ *cluster) { a.kill() },
		"the topic is paused": func(_, b *cluster) { b.do(mirrorstate.Pause, "a", "t") },
	} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, compacted+" min.compaction.lag.ms=120000 segment.ms=1000", func(a, b *cluster) {
				a.produce("t", "k=0")
				a.commit("g", "t", 1)
				a.produce("t", "k")
				sleep(100 * time.Second)
				a.produce("t", "x=0")
				sleep(2 * time.Second)
				a.produce("t", "y=0")
				b.awaitRecords("t", uncommitted, "1:k 2:x=0 3:y=0")
				stop(a, b)
				sleep(3 * time.Minute)
				b.awaitRecords("t", uncommitted, "1:k 2:x=0 3:y=0")
			})
		})
	}
}

func TestDisasterWhileTheBucketHangs(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "segment.bytes=200")
		a.produce("t", "k=0 k=1 k=2 k=3 k=4 k=5")
		b := w.start("b", 1, withBucket).mirror("a")
		w.must(b.alter("t", allTiered))
		b.awaitTiered("t", 4)
		sleep(10 * time.Second)
		b.store.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Hang: true} })
		a.kill()
		if reply := b.promoteAfterLoss("a"); reply.Sources[0].Partitions[0].IsComplete || !strings.Contains(fmt.Sprint(reply.Notes), "bucket") {
			t.Errorf("the reply is %+v", reply)
		}
	})
}

// Only the leader syncs a marker before it uploads the transaction. The guide saves the source's records from Stable on.
func TestDisasterNamesATransactionThatBeganInTheBucket(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "segment.bytes=200")
		b := w.start("b", 3, withBucket).mirror("a")
		w.must(b.alter("t", allTiered+" local.retention.bytes=1"))
		a.produce("t", "k=0")
		a.begin("x", "t", "k=1 k=2 k=3 k=4 k=5 k=6")(true)
		b.awaitTiered("t", 4)
		sleep(5 * time.Second)
		a.setDisconnected(true)
		leader := b.leader("t")
		b.cutPower()
		b.nodes = slices.Delete(b.nodes, leader-1, leader)
		b.start()
		sleep(30 * time.Second)
		_, err := b.cl.ElectLeaders(w.ctx(), kadm.ElectLiveReplica, nil)
		w.must(err)
		b.awaitTiered("t", 4)
		if p := b.promoteAfterLoss("a").Sources[0].Partitions[0]; p.End > 7 || p.Stable != 1 {
			t.Errorf("the copy ends at %d, and is stable below %d; want it to lack the marker of the transaction from offset 1", p.End, p.Stable)
		}
	})
}

// Each replica applies its retention at its own time. The latest start would spread to all, and to the old side.
func TestPromotionNeedsTheFirstRecordsOnEachFollower(t *testing.T) {
	slow.Test(t)
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "segment.bytes=200")
		a.produce("t", "k=0 k=1 k=2 k=3 k=4 k=5")
		b := w.start("b", 3, withBucket, "log.retention.check.interval.ms=3600000").mirror("a")
		b.awaitSame(a, "t")
		follower := b.leader("t")%3 + 1
		b.stop(follower)
		b.nodes[follower-1].Settings["log.retention.check.interval.ms"] = "1000"
		w.must(b.start().alter("t", allTiered))
		sleep(time.Minute)
		w.must(b.alter("t", "remote.storage.enable=false remote.log.delete.on.disable=true"))
		sleep(10 * time.Second)
		b.expectRefusal(promoteA, "on a follower here")
		b.do(mirrorstate.Recopy, "a")
		b.do(mirrorstate.Promote, "a")
	})
}
