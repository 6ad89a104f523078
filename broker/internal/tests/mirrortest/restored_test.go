package mirrortest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file has the cases in which a side is restored, or a command ends between two of its changes.

// loseAndRestore leaves time for a restore point first.
func (c *cluster) loseAndRestore() {
	c.t.Helper()
	sleep(5 * time.Second)
	c.kill()
	c.restore()
	c.start()
}

// setLinksLate lets the change of the links arrive when the command has failed. So it stores nothing afterwards, as after a crash.
func (c *cluster) setLinksLate(command mirrorstate.Command) {
	c.t.Helper()
	c.hold()
	failed := make(chan error)
	go func() {
		_, err := c.try(command)
		failed <- err
	}()
	trials := 1 // The requests that only validate the links. The client precedes a start with a preview, which sends one more.
	if command.Action == mirrorstate.Start {
		trials++
	}
	for range trials {
		sleep(time.Second)
		releaseTrial := c.letNewRequestsPass()
		c.hold()
		releaseTrial()
	}
	if <-failed == nil {
		c.t.Fatal("the command has succeeded")
	}
	c.release()
	sleep(3 * time.Second)
}

func TestInterruptedRelinkKeepsAMovedGroup(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, withBackup)
		a.createTopic("t", 1)
		a.produce("t", "k=0 k=1")
		a.commit("g", "t", 1)
		b := w.start("b", 1).mirror("a")
		b.awaitOffset("g", "t", 1)
		b.commit("g", "t", 2)
		a.loseAndRestore()
		sleep(5 * time.Second)
		b.setLinksLate(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
		a.commit("other", "t", 1)
		b.awaitOffset("other", "t", 1)
		b.expectOffsetStays("g", "t", 2)
	})
}

func TestRestoredSourceAbortsATransactionWhoseRecordsItHadDeleted(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, withBackup)
		a.createTopic("t", 1)
		b := w.start("b", 1).mirror("a")
		a.begin("x", "t", "k=open")
		a.produce("t", "k=1 k=2")
		b.awaitRecords("t", uncommitted, "0:k=open 1:k=1 2:k=2")
		a.must(a.tryDeleteRecords("t", 0, 2))
		a.loseAndRestore()
		sleep(5 * time.Second)
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true, DeleteOlder: true})
		b.must(err)
		a.produce("t", "k=new")
		b.awaitRecords("t", committed, "2:k=2 4:k=new")
	})
}

func TestRestoreOfTheSourceEndsNoDispute(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, withBackup)
		a.createTopic("t", 1)
		a.produce("t", "k=0 k=1 k=2")
		a.commit("g", "t", 1)
		b := w.start("b", 1).mirror("a")
		b.awaitOffset("g", "t", 1)
		b.do(mirrorstate.Pause, "a")
		b.commit("g", "t", 3)
		a.commit("g", "t", 2)
		b.do(mirrorstate.Resume, "a")
		b.awaitText("a", "do not continue those of the source")
		a.loseAndRestore()
		sleep(5 * time.Second)
		b.convert("a")
		sleep(5 * time.Second)
		b.expectVerified("a")
		b.expectRefusal(promoteA, "do not continue those of the source")
	})
}

func TestInterruptedHandoverIsKnown(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		a.mirror("b") // Otherwise the command would first make the topic of the state.
		id, err := b.cl.BrokerMetadata(b.ctx())
		b.must(err)
		a.setLinksLate(mirrorstate.Command{Action: mirrorstate.HandOver, Source: "b", Topics: []string{"t"}, Cluster: id.Cluster})
		a.awaitText("b", "a failover has not completed")
		b.promoteAfterLoss("a")
		b.produce("t", "k=1")
		a.convert("b")
		a.awaitSame(b, "t")
	})
}

func TestPowerCutTakesTheFinalOffsets(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 3, "offsets.topic.replication.factor=1 offsets.topic.num.partitions=3 internal.moldau.mirror.interval.ms=5000")
		a.createTopic("t", 1)
		a.produce("t", "k=0 k=1")
		groups := []string{"g0", "g1", "g2"} // Each broker coordinates one.
		for _, group := range groups {
			a.commit(group, "t", 0)
		}
		b.mirror("a")
		for _, group := range groups {
			b.awaitOffset(group, "t", 0)
		}
		victim := 1
		for victim == b.leader("t") || victim == b.leader(config.MirrorsTopic) {
			victim++
		}
		for _, group := range groups {
			a.commit(group, "t", 2)
		}
		w.must(a.tryDeleteRecords("t", 0, 1)) // The promotion then waits for 50 ms or more between its commits and the sync.
		first := make(chan error)
		go func() {
			_, err := b.try(promoteA)
			first <- err
		}()
		for _, group := range groups {
			for deadline := time.Now().Add(time.Minute); b.offset(group, "t").At != 2 && time.Now().Before(deadline); {
				sleep(5 * time.Millisecond)
			}
		}
		b.cutPower(victim)
		b.start()
		if err := <-first; !strings.Contains(fmt.Sprint(err), "perhaps through a power failure") {
			t.Errorf("the promotion ends with %v", err)
		}
		w.await(func() error { _, err := b.try(promoteA); return err })
		for _, group := range groups {
			b.awaitOffset(group, "t", 2)
		}
	})
}

func TestBackupHasTheStateOfMirrors(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start("a", 1).createTopic("t", 1)
		b := w.start("b", 1, withBackup, "moldau.backup.exclude.topics=_.*").mirror("a")
		b.loseAndRestore()
		if s := b.status("a"); s.Choice != everything {
			t.Errorf("the status is %+v", s)
		}
	})
}

// The cluster c stands for the restored source.
func TestUndoneRestoreLeavesPromotedTopicsAlone(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("moved", 1)
		b.awaitSame(a, "moved")
		b.do(mirrorstate.Promote, "a", "moved")
		a.world.start("c", 1).mirror("a").do(mirrorstate.Promote, "a")
		for _, host := range []string{"c1", "a1", "a1"} {
			b.stop()
			b.must(os.WriteFile(filepath.Join(b.dir, "a"), []byte("bootstrap.servers="+host+":9092"), 0o600))
			b.start().convert("a")
			b.awaitNoLag("a")
			b.must(b.tryProduce("moved", 0, "x"))
		}
	})
}

func TestStatusSaysThatItCannotWatchARestoredSource(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, withBackup)
		a.createTopic("t", 1)
		b := w.start("b", 1).mirror("a")
		b.promoteAfterLoss("a")
		a.loseAndRestore()
		b.awaitText("a", "a forgotten producer writes to the source: the address of the source leads to the cluster")
	})
}

func TestMirrorsOfEachOtherAreNotPromoted(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1, withBucket, "moldau.backup.enable=true moldau.backup.interval.ms=60000")
		a.createTopic("t", 1)
		a.produce("t", "k=0")
		b.mirror("a")
		sleep(65 * time.Second) // For a restore point, which is the last one.
		_, err := b.try(reverseA)
		w.must(err)
		b.produce("t", "k=1")
		a.awaitSame(b, "t")
		b.loseAndRestore()
		b.do(mirrorstate.Resume, "a")
		b.awaitSame(a, "t")
		b.expectVerified("a")
		b.expectRefusal(reverseA, "are themselves mirrors")
		b.expectRefusal(promoteA, "are themselves mirrors")
		a.promoteAfterLoss("b")
		b.do(mirrorstate.Promote, "a")
	})
}

func TestRestoredMirrorNeedsAttention(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start("a", 1).createTopic("t", 1)
		b := w.start("b", 1, withBackup).mirror("a")
		b.loseAndRestore()
		b.awaitText("a", "a restore has paused t")
		b.mirror("a").awaitText("a", "a restore has paused t")
		for _, step := range []func(){
			func() { b.do(mirrorstate.Pause, "a") },
			func() { b.do(mirrorstate.Resume, "a") },
			func() { b.do(mirrorstate.Pause, "a", "t") },
		} {
			step()
			if sleep(5 * time.Second); b.status("a").IsAtRisk() {
				t.Errorf("the status is %+v", b.status("a"))
			}
		}
	})
}

func TestPauseOfOneTopicIsConfirmedAfterARestore(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.createTopic("u", 1)
		b := w.start("b", 1, withBackup).mirror("a")
		b.do(mirrorstate.Pause, "a", "t")
		b.loseAndRestore()
		b.do(mirrorstate.Resume, "a", "u")
		b.awaitText("a", "a restore has paused t")
		b.do(mirrorstate.Pause, "a", "t")
		b.awaitReason("a", "t", mirrorstate.Paused, "")
		if sleep(5 * time.Second); len(b.status("a").Problems) > 0 {
			t.Errorf("the problems are %q", b.status("a").Problems)
		}
	})
}

func TestMirrorsWithoutTheirSourceAreNamed(t *testing.T) {
	withMirror(t, 1, "", func(_, b *cluster) {
		for _, sources := range []string{"", "c:" + filepath.Join(b.dir, "c")} {
			b.stop()
			b.nodes[0].Settings[config.MirrorSources] = sources
			summaries, err := b.start().cl.SummarizeMirrors(b.ctx())
			if !strings.Contains(fmt.Sprint(summaries), "such as t are read-only mirrors") {
				t.Errorf("with the sources %q, the summaries are %v, %v", sources, summaries, err)
			}
		}
	})
}

func TestClustersThatMirrorEachOtherGoOnAfterARestore(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1, withBackup), w.start("b", 1)
		a.createTopic("of-a", 1)
		b.createTopic("of-b", 1)
		a.mirror("b")
		b.mirror("a")
		a.loseAndRestore()
		a.convert("b") // It is not needed here, and must do no harm, although the links at b have the former id.
		b.convert("a")
		a.do(mirrorstate.Resume, "b")
		w.must(errors.Join(a.tryProduce("of-a", 0, "x"), b.tryProduce("of-b", 0, "x")))
		a.awaitSame(b, "of-a", "of-b")
	})
}

func TestOnlyResumeEndsThePauseOfARestore(t *testing.T) {
	for name, steps := range map[string]struct{ before, after []mirrorstate.Action }{
		"the old side had not followed yet": {nil, []mirrorstate.Action{mirrorstate.Follow, mirrorstate.Follow}},
		"its answer was lost":               {[]mirrorstate.Action{mirrorstate.Follow}, []mirrorstate.Action{mirrorstate.Follow}},
		"it is converted":                   {nil, []mirrorstate.Action{mirrorstate.Start, mirrorstate.Follow}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.start("a", 1, withBackup)
				a.createTopic("t", 1)
				a.produce("t", "k=0 k=1")
				b := w.start("b", 1).mirror("a")
				b.awaitSame(a, "t")
				id, err := b.cl.BrokerMetadata(b.ctx())
				w.must(err)
				do := func(actions ...mirrorstate.Action) (reply mirrorstate.Reply) {
					for _, action := range actions {
						reply, err = a.try(mirrorstate.Command{Action: action, Source: "b", Topics: []string{"t"}, Cluster: id.Cluster, Choice: everything, Existing: true})
						w.must(err)
					}
					return reply
				}
				do(mirrorstate.HandOver)
				b.promoteAfterLoss("a")
				do(steps.before...)
				a.loseAndRestore()
				if notes := do(steps.after...).Notes; !strings.Contains(fmt.Sprint(notes), "stay paused") {
					t.Errorf("the notes are %q", notes)
				}
				w.must(b.tryDeleteRecords("t", 0, 1))
				sleep(10 * time.Second)
				a.awaitRecords("t", committed, "0:k=0 1:k=1")
				a.awaitText("b", "a restore has paused t")
				a.do(mirrorstate.Resume, "b")
				a.awaitRecords("t", committed, "1:k=1")
			})
		})
	}
}

func TestRestoreWarnsOfAnUndoneChangeOfSides(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, withBackup)
		a.createTopic("t", 1)
		b := w.start("b", 1).mirror("a")
		sleep(5 * time.Second)
		before := time.Now()
		sleep(5 * time.Second)
		_, err := b.try(reverseA)
		w.must(err)
		sleep(5 * time.Second)
		for at, warns := range map[time.Time]bool{before: true, {}: false} {
			var preview strings.Builder
			o := restore.Options{Node: a.nodes[0].Config, At: at}
			o.Node.FS = vfs.NewMemFS()
			if w.must(restore.Node(w.ctx(), o, &preview)); strings.Contains(preview.String(), "became mirrors of the source b") != warns {
				t.Errorf("the preview for %v is %s", at, &preview)
			}
		}
	})
}

// The new side repeats its last step. A restore has undone the handover, and the old side has taken a record since.
func TestRepeatedChangeOfSidesTakesNoConversionForItsHandover(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, withBackup)
		a.createTopic("t", 1)
		a.produce("t", "k=0")
		b := w.start("b", 1).mirror("a")
		b.awaitSame(a, "t")
		a.loseAndRestore()
		b.promoteAfterLoss("a")
		a.produce("t", "k=only-here")
		b.produce("t", "k=1 k=2 k=3")
		a.choose("b", mirrorstate.Choice{Topics: "none"})
		a.do(mirrorstate.Pause, "b")
		a.convert("b")
		w.must(b.tryDeleteRecords("t", 0, 3))
		reply, err := a.try(b.stepOfOldSide(mirrorstate.Follow))
		if w.must(err); !strings.Contains(fmt.Sprint(reply.Notes), "t stay paused") {
			t.Errorf("the notes are %q", reply.Notes)
		}
		sleep(5 * time.Second)
		a.do(mirrorstate.Resume, "b")
		a.awaitReason("b", "t", mirrorstate.Diverged, "")
		a.awaitRecords("t", committed, "0:k=0 1:k=only-here")
	})
}

// The old side stores that it follows before it changes the links. Its coordinator ends between the two.
func TestInterruptedLastStepOfAChangeOfSides(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		_, err := a.try(b.stepOfOldSide(mirrorstate.HandOver))
		a.must(err)
		b.promoteAfterLoss("a")
		a.hold()
		follow := b.stepOfOldSide(mirrorstate.Follow)
		if _, err := a.try(follow); err == nil {
			t.Fatal("the command has succeeded")
		}
		a.kill()
		a.release()
		a.start().awaitReason("b", "t", mirrorstate.Paused, "")
		b.produce("t", "k=1 k=2")
		b.must(b.tryDeleteRecords("t", 0, 2)) // Only a log that counts as handed over goes on without an anchor.
		a.await(func() error { _, err := a.try(follow); return err })
		a.awaitRecords("t", committed, "2:k=2")

		a.do(mirrorstate.Pause, "b", "t")
		_, err = a.try(follow) // The answer was lost.
		a.must(err)
		sleep(5 * time.Second)
		a.awaitReason("b", "t", mirrorstate.Paused, "")
	})
}

// stepOfOldSide returns what the new side asks of the old one in a change of sides of the topic t.
func (c *cluster) stepOfOldSide(action mirrorstate.Action) mirrorstate.Command {
	c.t.Helper()
	m, err := c.cl.BrokerMetadata(c.ctx())
	c.must(err)
	return mirrorstate.Command{Action: action, Source: c.name, Topics: []string{"t"}, Cluster: m.Cluster, Choice: everything}
}
