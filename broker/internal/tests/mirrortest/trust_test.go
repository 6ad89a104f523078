package mirrortest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// This file has the cases in which nothing shows that a mirror has all records below its end.

const (
	withBucket = "moldau.remote.url=s3://test"
	withBackup = withBucket + " moldau.backup.enable=true moldau.backup.interval.ms=1000"
	allTiered  = "remote.storage.enable=true local.retention.bytes=0 file.delete.delay.ms=0"
	mustVerify = "run: moldau mirror verify"
)

// harm changes a byte of the word "harmed" in the first segment of the topic t.
func (c *cluster) harm() {
	c.t.Helper()
	c.harmAt(func(data []byte) int { return bytes.Index(data, []byte("harmed")) }, "H")
}

func (c *cluster) harmAt(position func(segment []byte) int, text string) {
	c.t.Helper()
	const segment = "/data/t-0/00000000000000000000.log"
	data, err := vfs.ReadFile(c.nodes[0].disk, segment)
	c.must(err)
	file, err := c.nodes[0].disk.OpenFile(segment, os.O_RDWR, 0)
	c.must(err)
	_, err = file.WriteAt([]byte(text), int64(position(data)))
	c.must(errors.Join(err, file.Close()))
}

func (c *cluster) convert(source string) (reply mirrorstate.Reply) {
	c.t.Helper()
	c.await(func() (err error) {
		reply, err = c.try(mirrorstate.Command{Action: mirrorstate.Start, Source: source, Choice: everything, Existing: true})
		return err
	})
	return reply
}

func TestTopicThatHadRecordsMustBeVerified(t *testing.T) {
	for name, follow := range map[string]func(a, b *cluster){
		"on the way back":         func(a, b *cluster) { b.promoteAfterLoss("a"); a.convert("b") },
		"after a change of sides": func(_, b *cluster) { _, err := b.try(reverseA); b.must(err) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.start("a", 1, withBucket)
				a.createTopic("t", 1, "segment.bytes=200")
				a.produce("t", "k=harmed k=1 k=2 k=3 k=4 k=5")
				b := w.start("b", 1).mirror("a")
				b.awaitSame(a, "t")
				a.stop()
				a.harm()
				w.must(a.start().alter("t", allTiered))
				a.awaitTiered("t", 4)
				a.stop() // Nothing remembers the loss afterwards.
				a.start().awaitRecords("t", committed, "1:k=1 2:k=2 3:k=3 4:k=4 5:k=5")
				follow(a, b)
				a.awaitNoLag("b")
				back := mirrorstate.Command{Action: mirrorstate.Promote, Source: "b", Reverse: "a"}
				a.expectRefusal(back, mustVerify)
				if len(a.verify("b")) == 0 {
					t.Error("verify finds nothing")
				}
				a.expectRefusal(back, mustVerify)
				a.do(mirrorstate.Recopy, "b", "t")
				_, err := a.try(back)
				w.must(err)
				a.awaitRecords("t", committed, "0:k=harmed 1:k=1 2:k=2 3:k=3 4:k=4 5:k=5")
			})
		})
	}
}

func TestRestoredMirrorMustBeVerified(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.produce("t", "k=0")
		b := w.start("b", 1, withBackup).mirror("a")
		sleep(10 * time.Second)
		b.kill()
		b.restore()
		b.start().do(mirrorstate.Resume, "a")
		b.expectRefusal(promoteA, mustVerify)
		b.expectVerified("a")
		b.stop()
		b.start().do(mirrorstate.Promote, "a")
	})
}

func TestNewPartitionNeedsNoComparison(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.setDisconnected(true)
		_, err := a.cl.UpdatePartitions(a.ctx(), 2, "t")
		a.must(err)
		a.await(func() error { return a.tryProduce("t", 1, "0") })
		a.setDisconnected(false)
		b.await(func() error { return b.compareWith(a, "t", 1) })
		b.do(mirrorstate.Promote, "a")
	})
}

func TestLossIsNotForgottenWhenItsSegmentIsTiered(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "segment.bytes=200")
		a.produce("t", "k=harmed k=1 k=2 k=3 k=4 k=5")
		b := w.start("b", 1, withBucket, "internal.moldau.mirror.interval.ms=600000").mirror("a")
		b.awaitSame(a, "t")
		b.stop()
		b.harm()
		b.start()
		sleep(time.Minute) // For the first look of the coordinator.
		w.must(b.alter("t", allTiered))
		b.awaitTiered("t", 4)
		b.expectRefusal(promoteA, "t-0 has lost records before offset 1")
	})
}

func TestFailedComparisonIsRemembered(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "segment.bytes=200")
		a.produce("t", "k=harmed k=1 k=2 k=3 k=4 k=5")
		b := w.start("b", 1, withBucket).mirror("a")
		w.must(b.alter("t", allTiered))
		b.awaitTiered("t", 4)
		for _, key := range b.store.Keys() {
			if strings.HasSuffix(key, ".log") {
				data, err := objectstore.GetAll(w.ctx(), b.store, key)
				w.must(err)
				w.must(objectstore.PutBytes(w.ctx(), b.store, key, bytes.Replace(data, []byte("harmed"), []byte("Harmed"), 1)))
			}
		}
		if len(b.verify("a")) == 0 {
			t.Fatal("verify finds nothing")
		}
		b.stop()
		b.start().expectRefusal(promoteA, mustVerify)
	})
}

func TestDisasterSaysWhetherEarlierRecordsMustBeSaved(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct {
		before     func(a, b *cluster)
		isComplete bool
	}{
		"the copy only lags": {func(_, b *cluster) { b.do(mirrorstate.Pause, "a") }, true},
		"it has a hole":      {func(_, b *cluster) { b.kill(); b.harm(); b.start().awaitText("a", "has lost records") }, false},
		"the source was restored": {func(a, b *cluster) {
			a.kill()
			a.restore()
			a.start()
			b.awaitReason("a", "t", mirrorstate.OtherCluster, "")
		}, false},
		"the source has other records": {func(a, b *cluster) {
			a.deleteTopic("t")
			a.createTopic("t", 1)
			b.awaitReason("a", "t", mirrorstate.Diverged, "")
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.start("a", 1, withBackup)
				a.createTopic("t", 1)
				a.produce("t", "k=harmed k=1 k=2")
				b := w.start("b", 1).mirror("a")
				sleep(10 * time.Second)
				c.before(a, b)
				sleep(5 * time.Second)
				a.kill()
				b.stop()
				reply := b.start().promoteAfterLoss("a")
				if reply.Sources[0].Partitions[0].IsComplete != c.isComplete || strings.Contains(fmt.Sprint(reply.Notes), "save all their records") == c.isComplete {
					t.Errorf("the reply is %+v", reply)
				}
			})
		})
	}
}

// undoDeletions kills the only node, and removes both files that have its log start offsets.
func (c *cluster) undoDeletions() {
	c.kill()
	c.must(c.nodes[0].disk.RemoveAll("/data/log-start-offset-checkpoint"))
	c.must(c.nodes[0].disk.RemoveAll("/data/moldau-journal"))
	c.start()
}

func TestDeletedRecordsThatReturnMustBeCompared(t *testing.T) {
	slow.Test(t)
	const keepsSegments = "log.retention.check.interval.ms=3600000"
	for _, deleted := range []string{"old", "old and new"} {
		t.Run(deleted, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.start("a", 1)
				a.createTopic("t", 1)
				a.produce("t", "k=0 k=old")
				b := w.start("b", 1, keepsSegments).mirror("a")
				sleep(time.Minute)
				b.awaitSame(a, "t")
				w.must(a.tryDeleteRecords("t", 0, 2))
				b.awaitRecords("t", committed, "")
				a.setDisconnected(true)
				a.loseAllRecords()
				if a.produce("t", "k=0 k=new k=2"); deleted != "old" {
					w.must(a.tryDeleteRecords("t", 0, 2))
				}
				a.setDisconnected(false)
				b.awaitRecords("t", committed, "2:k=2")
				sleep(10 * time.Second)
				a.undoDeletions()
				b.undoDeletions()
				a.awaitRecords("t", committed, "0:k=0 1:k=new 2:k=2")
				b.awaitRecords("t", committed, "0:k=0 1:k=old 2:k=2")
				if b.expectRefusal(promoteA, mustVerify); len(b.verify("a")) == 0 {
					t.Error("verify finds nothing")
				}
			})
		})
	}
}

func TestRecopyWarnsOfASourceThatLacksItsFirstRecords(t *testing.T) {
	withMirror(t, 1, "segment.bytes=200", func(a, b *cluster) {
		a.produce("t", "k=harmed k=1 k=2 k=3")
		b.awaitSame(a, "t")
		a.stop()
		a.harm()
		a.start().awaitRecords("t", committed, "1:k=1 2:k=2 3:k=3")
		if notes := fmt.Sprint(b.do(mirrorstate.Recopy, "a", "t").Notes); !strings.Contains(notes, "lacks the first records of t-0") {
			t.Errorf("the notes are %s", notes)
		}
	})
}
