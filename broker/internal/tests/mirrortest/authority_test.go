package mirrortest

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// These tests check that a replaced coordinator, cluster or leader changes nothing, and is not believed.

func TestLateRequestCreatesNoMirrorAfterAPromotion(t *testing.T) {
	for name, before := range map[string]func(b *cluster){
		"a mirror is promoted": func(*cluster) {},
		"no mirror was left":   func(b *cluster) { b.do(mirrorstate.Promote, "a", "t") },
	} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				before(b)
				b.hold()
				a.createTopic("new", 1)
				sleep(3 * time.Second)
				a.kill()
				sleep(15 * time.Second)
				release := b.letNewRequestsPass()
				b.promoteAfterLoss("a")
				release()
				if sleep(5 * time.Second); b.has(client.TopicPartition{Topic: "new"}) {
					t.Error("a mirror was created after the promotion")
				}
			})
		})
	}
}

// The link is removed after the command has failed, as if the coordinator had crashed. The topic is deleted before the next poll.
func TestDeletedTopicOfAnInterruptedPromotionStaysDeleted(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		b := w.start("b", 1, "internal.moldau.mirror.interval.ms=60000").mirror("a")
		b.hold()
		if _, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"t"}, SourceIsLost: true}); err == nil {
			t.Fatal("the command has succeeded")
		}
		b.release()
		sleep(2 * time.Second)
		b.produce("t", "k=0")
		b.deleteTopic("t")
		if sleep(3 * time.Minute); b.has(client.TopicPartition{Topic: "t"}) {
			t.Error("the deleted topic is back")
		}
	})
}

// restoreBeside restores the backup of a running cluster to the new cluster c.
func (c *cluster) restoreBeside() *cluster {
	sleep(5 * time.Second) // For a restore point.
	restored := c.newCluster("c", 1, withBackup)
	testcluster.Harness(&restored.nodes[0].Config).Remote = c.store
	restored.restore()
	return restored
}

func TestReplacedSourceIsNotPromotedFrom(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, withBackup)
		a.createTopic("t", 1)
		b := w.start("b", 1).mirror("a")
		a.restoreBeside()
		b.expectRefusal(promoteA, "make that one the source")
		b.expectRefusal(reverseA, "make that one the source")
		w.must(a.tryProduce("t", 0, "x"))
	})
}

func TestPromotionNeedsTheAnswerOfEachBucket(t *testing.T) {
	for side, want := range []string{"the source cannot tell whether a restore", "cannot tell whether a restore has replaced this cluster"} {
		inWorld(t, func(w *world) {
			a := w.start("a", 1, withBackup)
			a.createTopic("t", 1)
			b := w.start("b", 1, withBackup).mirror("a")
			sleep(5 * time.Second)
			[]*cluster{a, b}[side].store.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Hang: true} })
			b.expectRefusal(reverseA, want)
			_, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Loose: true})
			w.must(err)
		})
	}
}

// The other cluster's mirror still belongs to the original, and has a record from after the restore point.
func TestRestoredClusterDoesNotOwnTheMirrorsOfItsOriginal(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1, withBackup)
		a.createTopic("of-a", 1)
		b.createTopic("of-b", 1)
		a.mirror("b")
		b.mirror("a").awaitSame(a, "of-a")
		restored := b.restoreBeside().start()
		b.produce("of-b", "k=0")
		a.awaitSame(b, "of-b")
		restored.do(mirrorstate.Resume, "a")
		restored.awaitText("a", "of-b mirror this cluster as it was before its restore")
		restored.expectRefusal(promoteA, "stop the original cluster")
	})
}

func TestIsolatedLeaderDoesNotHideTheLag(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 3, "broker.session.timeout.ms=3000 broker.heartbeat.interval.ms=1000")
		a.createTopic("t", 1)
		a.produce("t", "k=0")
		b := w.start("b", 1)
		b.choose("a", mirrorstate.Choice{Topics: "t"})
		b.awaitNoLag("a")
		old := a.leader("t")
		w.rewire(func() { w.mu.alone, w.mu.takesMirror = fmt.Sprint("a", old), true })
		sleep(15 * time.Second)
		if p := b.awaitReason("a", "t", "", ""); p.Lag() != mirrorstate.Unknown {
			t.Errorf("the status tells a lag of %d offsets", p.Lag())
		}
	})
}

// The coordinator's topic loses the record that says that the partition has diverged. The source has deleted the mirror's last batch.
func TestLostStateDoesNotEndADivergence(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		a.change("t", func(t *oldTopic) { t.compacted = true })
		a.addRecords("t", 0, "lost")
		b := w.start("b", 1)
		b.choose("a", mirrorstate.Choice{Topics: "t"})
		b.awaitRecords("t", committed, "0:kl=lost")
		sleep(5 * time.Second)
		const segment = "/data/" + config.MirrorsTopic + "-0/00000000000000000000.log"
		before, err := b.nodes[0].disk.Stat(segment)
		w.must(err)
		a.change("t", func(t *oldTopic) { *t = oldTopic{compacted: true, epoch: 1} })
		b.awaitReason("a", "t", mirrorstate.Diverged, "")
		sleep(5 * time.Second)
		b.stop()
		file, err := b.nodes[0].disk.OpenFile(segment, os.O_RDWR, 0)
		w.must(err)
		w.must(errors.Join(file.Truncate(before.Size()), file.Close()))
		a.addRecords("t", 1, "new")
		b.start()
		sleep(10 * time.Second)
		b.choose("a", mirrorstate.Choice{Topics: "t"}) // The patterns may be lost too.
		sleep(30 * time.Second)
		b.awaitReason("a", "t", mirrorstate.Diverged, "")
		b.awaitRecords("t", committed, "0:kl=lost")
	})
}
