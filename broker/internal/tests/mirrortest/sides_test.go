package mirrortest

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// This file has the cases in which a change of sides is refused half-way, or leaves mirrors in both directions.

var reverseA = mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Reverse: "b"}

func TestOffsetsOfTheOldSideGiveWay(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("other", 1)
		a.produce("t", "k=0 k=1")
		end := a.begin("x", "other", "k=0")
		b.awaitSame(a, "other")
		named := reverseA
		named.Topics = []string{"other", "t"}
		b.expectRefusal(named, "moldau mirror promote b other t --source-is-lost")
		a.commit("g", "t", 1)
		end(true)
		_, err := b.try(reverseA)
		b.must(err)
		b.commit("g", "t", 2)
		a.awaitOffset("g", "t", 2)
	})
}

func TestDisasterAfterAHandover(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		b.do(mirrorstate.Pause, "a")
		a.produce("t", "k=stranded")
		m, err := b.cl.ReadMetadata(b.ctx(), client.AnyBroker, nil)
		b.must(err)
		if _, err = a.try(mirrorstate.Command{Action: mirrorstate.HandOver, Source: "b", Topics: []string{"t"}, Cluster: *m.ClusterID}); err != nil {
			t.Fatal(err)
		}
		b.promoteAfterLoss("a")
		b.produce("t", "k=1 k=2 k=3")
		b.must(b.tryDeleteRecords("t", 0, 3))
		a.awaitText("b", "a failover has not completed")
		for _, action := range []mirrorstate.Action{mirrorstate.Resume, mirrorstate.Recopy} {
			a.expectRefusal(mirrorstate.Command{Action: action, Source: "b", Topics: []string{"t"}}, "the only copy")
		}
		_, err = a.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: everything, Existing: true, DeleteOlder: true})
		a.must(err)
		a.awaitReason("b", "t", mirrorstate.Diverged, "")
		a.awaitRecords("t", committed, "0:k=0 1:k=stranded")
	})
}

func TestNewTopicDuringAChangeOfSides(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		end := a.begin("x", "t", "k=0")
		time.AfterFunc(2*time.Second, func() { a.createTopic("new", 1); end(true) })
		b.expectRefusal(reverseA, "new topics are still being created")
		_, err := b.try(reverseA)
		b.must(err)
		b.produce("new", "k=0")
		a.awaitSame(b, "new")
	})
}

func TestMirrorOfAnOwnTopicIsNotCopiedBack(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("stays", 1)
		a.produce("t", "k=0")
		b.awaitSame(a, "t", "stays")
		named := reverseA
		named.Topics = []string{"t"}
		_, err := b.try(named)
		b.must(err)
		a.do(mirrorstate.Recopy, "b", "t")
		a.awaitSame(b, "t")
		a.commit("g", "stays", 0)
		b.awaitOffset("g", "stays", 0)
		b.deleteTopic("t")
		if sleep(time.Minute); b.has(client.TopicPartition{Topic: "t"}) {
			t.Error("the deleted topic is back")
		}
	})
}

func TestWayBackAfterATopicWasDeleted(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("gone", 1)
		b.awaitSame(a, "t", "gone")
		b.promoteAfterLoss("a")
		b.deleteTopic("gone")
		b.produce("t", "k=0")
		reply, err := a.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: everything, Existing: true})
		if err != nil || !strings.Contains(fmt.Sprint(reply.Notes), "the source does not have gone") {
			t.Errorf("the reply is %+v, %v", reply, err)
		}
		a.awaitSame(b, "t")
		if sleep(5 * time.Second); b.status("a").IsAtRisk() {
			t.Errorf("the promoted side reports its own records: %+v", b.status("a"))
		}
		a.expectVerified("b")
		_, err = a.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "b", Reverse: "a"})
		a.must(err)
		a.produce("gone", "k=0")
		b.awaitSame(a, "gone")
	})
}

func TestHandedOverTopicIsCopiedAgain(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		end := a.begin("x", "t", "k=0")
		b.expectRefusal(reverseA, "open since")
		end(true)
		b.deleteTopic("t")
		b.expectRefusal(reverseA, "promote it there with --source-is-lost")
		a.promoteAfterLoss("b")
		b.awaitSame(a, "t")
		_, err := b.try(reverseA)
		b.must(err)
		b.produce("t", "k=1")
		a.awaitSame(b, "t")
	})
}

func TestMoveInTwoSteps(t *testing.T) {
	for _, reverse := range []string{"", "b"} {
		t.Run("reverse "+reverse, func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				a.createTopic("out", 1)
				a.produce("t", "k=0 k=1")
				a.commit("g", "t", 1)
				b.awaitOffset("g", "t", 1)
				_, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Topics: []string{"t"}, Reverse: reverse})
				b.must(err)
				sleep(5 * time.Second)
				a.produce("out", "k=1")
				a.commit("g", "t", 2)
				rest := mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Reverse: reverse}
				b.expectRefusal(rest, "have gone on at the source in topics that are no mirrors of it: g")
				b.commit("g", "t", 2)
				_, err = b.try(rest)
				b.must(err)
			})
		})
	}
}

func TestRestoredClusterKnowsItsOwnTopics(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1, "moldau.remote.url=s3://test moldau.backup.enable=true moldau.backup.interval.ms=1000")
		b.createTopic("own", 1)
		a.mirror("b").awaitSame(b, "own")
		b.mirror("a").deleteTopic("own")
		sleep(10 * time.Second)
		b.kill()
		b.restore()
		b.start()
		a.createTopic("t", 1)
		if b.awaitSame(a, "t"); b.has(client.TopicPartition{Topic: "own"}) {
			t.Error("the deleted topic is back")
		}
	})
}

func TestGroupThatReadsAMirrorOfThisCluster(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.createTopic("in", 1)
		b.produce("in", "k=0")
		a.mirror("b").awaitSame(b, "in")
		a.commit("g", "in", 1)
		b.expectRefusal(reverseA, "in topics that are no mirrors of it: g")
	})
}

func TestRestoreOfTheSourceLeavesPromotedTopicsAlone(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, "moldau.remote.url=s3://test moldau.backup.enable=true moldau.backup.interval.ms=1000")
		a.createTopic("t", 1)
		a.createTopic("moved", 1)
		b := w.start("b", 1).mirror("a")
		b.do(mirrorstate.Promote, "a", "moved")
		sleep(10 * time.Second)
		a.kill()
		a.restore()
		a.start()
		for range 2 {
			w.await(func() error {
				_, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
				return err
			})
		}
		b.awaitNoLag("a")
		w.must(b.tryProduce("moved", 0, "x"))
	})
}

// A consumer stops at the open transaction, so nobody can have saved the records after it.
func TestWayBackWaitsForOwnTransactions(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.awaitSame(a, "t")
		b.promoteAfterLoss("a")
		end := a.begin("x", "t", "k=open")
		a.produce("t", "k=stranded")
		b.produce("t", "k=0 k=1 k=2")
		_, err := a.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: everything, Existing: true})
		a.must(err)
		sleep(5 * time.Second)
		a.awaitReason("b", "t", mirrorstate.Waiting, "open transaction")
		a.expectRefusal(mirrorstate.Command{Action: mirrorstate.Recopy, Source: "b", Topics: []string{"t"}}, "open transaction")
		end(false)
		a.awaitReason("b", "t", mirrorstate.Diverged, "")
		a.awaitRecords("t", committed, "1:k=stranded")
	})
}

// Before its marker, the log has only records of the source. The promotion has aborted them there.
func TestWayBackKeepsATransactionThatCommitsLater(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		end := a.begin("x", "t", "k=only-here")
		b.awaitSame(a, "t")
		b.promoteAfterLoss("a")
		a.convert("b")
		sleep(5 * time.Second)
		a.awaitReason("b", "t", mirrorstate.Waiting, "open transaction")
		b.produce("t", "k=2 k=3")
		b.must(b.tryDeleteRecords("t", 0, 3))
		end(true)
		a.awaitReason("b", "t", mirrorstate.Diverged, "")
		a.awaitRecords("t", committed, "0:k=only-here")
	})
}

func TestWayBackKeepsWhatTheNewSourceLacks(t *testing.T) {
	for name, c := range map[string]struct {
		settings string
		refuses  bool
	}{
		"the records may be the only ones": {"retention.ms=3600000", true},
		"also if it is compacted":          {"retention.ms=1000 cleanup.policy=compact,delete", false},
		"no retention applies":             {"retention.ms=1000 cleanup.policy=", true},
		"their retention is over":          {"retention.ms=1000", false},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.start("a", 1, "log.retention.check.interval.ms=86400000 log.initial.task.delay.ms=86400000")
				a.createTopic("t", 1)
				a.produce("t", "k=0 k=1 k=2")
				b := w.start("b", 1).mirror("a")
				b.awaitSame(a, "t")
				b.promoteAfterLoss("a")
				w.must(b.tryDeleteRecords("t", 0, 2)) // The old side cannot tell that from a copy that began there.
				w.must(a.alter("t", c.settings))
				sleep(2 * time.Second)
				back := mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: everything, Existing: true}
				if c.refuses {
					a.expectRefusal(back, "t-0 (offsets 0 to 1)")
					sleep(5 * time.Second)
					a.awaitRecords("t", committed, "0:k=0 1:k=1 2:k=2")
					back.DeleteOlder = true
				}
				_, err := a.try(back)
				w.must(err)
				a.awaitRecords("t", committed, "2:k=2")
			})
		})
	}
}

// The restored cluster cannot know whether it has deleted the topic, or has made it after its restore point.
func TestTopicFromAfterTheRestorePointIsNotLeftOut(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1, "moldau.remote.url=s3://test moldau.backup.enable=true moldau.backup.interval.ms=20000")
		a.createTopic("t", 1)
		b.mirror("a").awaitSame(a, "t")
		a.mirror("b")
		sleep(25 * time.Second) // For a restore point, which is the last one.
		b.createTopic("new", 1)
		b.produce("new", "k=0")
		a.awaitSame(b, "new")
		b.kill()
		b.restore()
		b.start().awaitText("a", "the source's topic new is a mirror of this cluster, which lacks it")
		b.do(mirrorstate.Resume, "a")
		b.expectRefusal(promoteA, "may be the only copy")
		a.promoteAfterLoss("b")
		b.awaitSame(a, "new")
		b.do(mirrorstate.Promote, "a")
	})
}

// After a change of sides, the other side's topic is a mirror only until somebody promotes it.
func TestWayBackAfterAnEarlierChangeOfSides(t *testing.T) {
	for _, restores := range []bool{false, true} {
		t.Run(fmt.Sprint("restore ", restores), func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.start("a", 1, "moldau.remote.url=s3://test moldau.backup.enable=true moldau.backup.interval.ms=1000")
				a.createTopic("t", 1)
				a.produce("t", "k=0")
				b := w.start("b", 1).mirror("a")
				_, err := b.try(reverseA)
				w.must(err)
				if sleep(10 * time.Second); restores {
					a.kill()
					a.restore()
					a.start()
				}
				a.promoteAfterLoss("b")
				a.produce("t", "k=1")
				b.mirror("a").awaitText("a", "other topics of these names: t")
				b.expectRefusal(reverseA, "other topics of these names: t")
				_, err = b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
				w.must(err)
				b.awaitRecords("t", committed, "0:k=0 1:k=1")
			})
		})
	}
}

// Nobody can have saved the records of a partition that has no leader.
func TestRecopyNeedsAVerdictOnEachPartition(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 3), w.start("b", 1)
		b.createTopic("t", 2)
		a.await(func() error { _, err := a.cl.CreateTopic(w.ctx(), 2, 1, nil, "t"); return err })
		a.produce("t", "k=stranded")
		w.await(func() error { return a.tryProduce("t", 1, "stranded") })
		late, _, err := a.leaderOf("t", 1)
		w.must(err)
		_, err = a.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: everything, Existing: true})
		w.must(err)
		a.stop(int(late))
		sleep(15 * time.Second)
		a.awaitReason("b", "t", mirrorstate.Diverged, "")
		for _, named := range [][]string{nil, {"t"}} {
			a.expectRefusal(mirrorstate.Command{Action: mirrorstate.Recopy, Source: "b", Topics: named}, "t-1 is no-leader")
		}
		a.start().do(mirrorstate.Recopy, "b")
	})
}

func TestRecopyWithoutNamesLeavesTheTopicsOfAnotherSource(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, "moldau.remote.url=s3://test moldau.backup.enable=true moldau.backup.interval.ms=20000")
		a.createTopic("t", 1)
		b := w.start("b", 1).mirror("a")
		sleep(25 * time.Second) // For a restore point, which is the last one.
		a.createTopic("new", 1)
		a.produce("new", "k=0")
		b.awaitSame(a, "new")
		a.kill()
		a.restore()
		a.start()
		w.await(func() error {
			_, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
			return err
		})
		a.createTopic("new", 1)
		b.awaitReason("a", "new", mirrorstate.OtherCluster, "")
		b.do(mirrorstate.Recopy, "a")
		b.awaitRecords("new", committed, "0:k=0")
	})
}

// Such a link looks like that of a handover. A restore pauses it, too.
func TestPausedConvertedMirrorIsNotCopiedBack(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1)
		a.createTopic("own", 1)
		b.createTopic("own", 1)
		_, err := a.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "b", Choice: everything, Existing: true})
		w.must(err)
		b.produce("own", "k=0")
		a.awaitSame(b, "own")
		a.do(mirrorstate.Pause, "b")
		b.mirror("a").deleteTopic("own")
		if sleep(10 * time.Second); b.has(client.TopicPartition{Topic: "own"}) {
			t.Error("the deleted topic is back")
		}
	})
}

func TestOldSideThatWasPromotedDoesNotClaimToFollow(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.awaitSame(a, "t")
		m, err := b.cl.ReadMetadata(b.ctx(), client.AnyBroker, nil)
		b.must(err)
		step := mirrorstate.Command{Action: mirrorstate.HandOver, Source: "b", Topics: []string{"t"}, Cluster: *m.ClusterID}
		_, err = a.try(step)
		a.must(err)
		a.promoteAfterLoss("b")
		step.Action = mirrorstate.Follow
		a.expectRefusal(step, "both clusters accept writes")
	})
}

func TestRecopyKeepsTheNumberOfReplicas(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 3, "default.replication.factor=1")
		a.createTopic("t", 1)
		_, err := b.cl.CreateTopic(w.ctx(), 1, 3, nil, "t")
		w.must(err)
		b.convert("a")
		b.do(mirrorstate.Recopy, "a", "t")
		sleep(time.Second)
		m, err := b.cl.ReadMetadata(w.ctx(), client.AnyBroker, []string{"t"})
		if w.must(err); len(m.Topics[0].Partitions[0].Replicas) != 3 {
			t.Errorf("the replicas are %v", m.Topics[0].Partitions[0].Replicas)
		}
	})
}

// Its marker would take an offset at which the new side has a record.
func TestHandoverSeesATransactionWhoseRecordsAreDeleted(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.begin("x", "t", "k=1")
		w.must(a.tryDeleteRecords("t", 0, 1))
		b := w.start("b", 1).mirror("a")
		b.awaitNoLag("a")
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", Reverse: "b"}, "t-0 has a transaction that is open")
	})
}

// The status of such a partition does not say whether it has records that must be saved.
func TestRecopyNeedsEachLeaderToReachTheSource(t *testing.T) {
	for _, reason := range []mirrorstate.Reason{mirrorstate.Denied, mirrorstate.OtherCluster} {
		inWorld(t, func(w *world) {
			w.start("c", 1)
			w.start("a", 1).createTopic("t", 3)
			b := w.start("b", 3, "leader.imbalance.check.interval.seconds=1").mirror("a")
			b.awaitNoLag("a")
			other := b.leader("__moldau_mirrors")%3 + 1
			b.stop(other)
			b.nodes[other-1].Settings["moldau.mirror.sources"] = "a:" + w.dir + "/c"
			if b.start(); reason == mirrorstate.Denied {
				w.must(os.Remove(w.dir + "/c"))
			}
			sleep(30 * time.Second)
			b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Recopy, Source: "a", Topics: []string{"t"}}, " is "+string(reason))
		})
	}
}

func TestSecondRestoreKnowsTheIDOfTheFirst(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1, withBackup)
		b.createTopic("own", 1)
		b.mirror("a")
		sleep(5 * time.Second)
		restorePoint := time.Now()
		sleep(2 * time.Second)
		b.produce("own", "k=0") // For another restore point.
		sleep(5 * time.Second)
		b.restoreAt(time.Time{}, false)
		a.mirror("b").awaitSame(b, "own")
		b.restoreAt(restorePoint, false)
		b.deleteTopic("own")
		if sleep(30 * time.Second); b.has(client.TopicPartition{Topic: "own"}) {
			w.t.Fatal("the deleted topic is back")
		}
		b.awaitText("a", "the source's topic own is a mirror of this cluster")
	})
}

// The old side goes back to a copy of its folder from before a deletion, and the new side has removed the tombstone.
func TestOldSideThatLosesItsEndBecomesStale(t *testing.T) {
	slow.Test(t)
	withMirror(t, 1, compacted, func(a, b *cluster) {
		const first = "/data/t-0/00000000000000000000.log"
		a.produce("t", "k=deleted j=kept")
		old, err := vfs.ReadFile(a.nodes[0].disk, first)
		a.must(err)
		a.produce("t", "k")
		a.compactAway("t", 70*time.Second)
		a.compactAway("t", 70*time.Second)
		if got := b.readPartition("t", 0, uncommitted).String(); strings.Contains(got, ":k") {
			t.Fatalf("the mirror has not been compacted: %s", got)
		}
		b.expectVerified("a")
		_, err = b.try(reverseA)
		a.must(err)
		a.kill()
		disk := a.nodes[0].disk
		files, err := disk.ReadDir("/data/t-0")
		a.must(err)
		for _, f := range files {
			if f.Name() != "partition.metadata" {
				a.must(disk.Remove("/data/t-0/" + f.Name()))
			}
		}
		a.must(vfs.WriteFileAtomic(disk, first, old))
		a.loseSeals()
		a.start().awaitReason("b", "t", mirrorstate.Stale, "")
	})
}
