package mirrortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file has the cases in which the settings of the source change, and come here later than its records.

func TestSettingsChangeDuringAnOutage(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct{ first, before, after, later string }{
		"it compacts only meanwhile":   {"cleanup.policy=delete", "cleanup.policy=compact delete.retention.ms=1000", "cleanup.policy=delete", ""},
		"tombstones become short":      {"", "delete.retention.ms=1000", "", ""},
		"and long after the stop":      {"", "delete.retention.ms=1000", "", "delete.retention.ms=86400000"},
		"and the source ends to clean": {"", "delete.retention.ms=1000", "cleanup.policy=delete", ""},
	} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, compacted+" "+c.first, func(a, b *cluster) {
				a.produce("t", "k=deleted")
				b.awaitSame(a, "t")
				sleep(3 * time.Second)
				a.setDisconnected(true)
				a.must(a.alter("t", c.before))
				a.produce("t", "k")
				a.compactAway("t", 3*time.Second)
				a.must(a.alter("t", c.after))
				a.setDisconnected(false)
				b.awaitReason("a", "t", mirrorstate.Stale, "")
				sleep(3 * time.Second)
				a.must(a.alter("t", c.later))
				sleep(3 * time.Minute)
				b.awaitReason("a", "t", mirrorstate.Stale, "")
			})
		})
	}
}

func TestMirrorDoesNotCompactWhatTheSourceKeeps(t *testing.T) {
	slow.Test(t)
	withMirror(t, 3, compacted, func(a, b *cluster) {
		a.produce("t", "k=0 k=1 k=2 k=3 k=4 k=5")
		b.await(func() error {
			if l := b.readPartition("t", 0, uncommitted); l.end < 6 || len(l.records) == 6 {
				return fmt.Errorf("the mirror is not compacted: %v", l)
			}
			return nil
		})
		sleep(2 * time.Minute)
		a.must(a.alter("t", "cleanup.policy=delete"))
		a.produce("t", "j=0 j=1 j=2 j=3 j=4 j=5 j=6 j=7")
		if sleep(3 * time.Minute); strings.Count(b.readPartition("t", 0, uncommitted).String(), "j=") != 8 {
			t.Errorf("the mirror has %v", b.readPartition("t", 0, uncommitted))
		}
	})
}

func TestPromotionNeedsTheSettings(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		b := w.start("b", 1, "moldau.remote.url=s3://test").mirror("a")
		w.must(b.alter("t", "remote.storage.enable=true")) // A tiered topic cannot be compacted.
		w.must(a.alter("t", "cleanup.policy=compact"))
		b.expectRefusal(promoteA, "the settings of t could not be copied")
	})
}

func TestRefusedSettingLetsNoRecordExpire(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, "retention.ms=60000")
		b := w.start("b", 1, withBucket).mirror("a")
		w.must(b.alter("t", "remote.storage.enable=true"))
		w.must(a.alter("t", "cleanup.policy=compact retention.ms=-1"))
		a.produce("t", "k=kept")
		sleep(2 * time.Minute)
		a.kill()
		b.stop()
		if notes := b.start().promoteAfterLoss("a").Notes; !strings.Contains(fmt.Sprint(notes), "WARNING: t lack settings of the source") {
			t.Errorf("the notes are %q", notes)
		}
		sleep(10 * time.Second)
		b.awaitRecords("t", committed, "0:k=kept")
	})
}

func TestDivergedTopicKeepsItsSettings(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.start("a", 1), w.start("b", 1)
		a.createTopic("t", 1, compacted)
		b.createTopic("t", 1)
		b.produce("t", "k=0 k=1")
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
		w.must(err)
		b.awaitReason("a", "t", mirrorstate.Diverged, "")
		if sleep(time.Minute); b.setting("t", "cleanup.policy") != "delete" {
			t.Error("the only copy of the records is compacted")
		}
	})
}

func TestLongerRetentionBringsNoTombstoneBack(t *testing.T) {
	withMirror(t, 1, compacted+" delete.retention.ms=1000", func(a, b *cluster) {
		a.produce("t", "k=deleted")
		b.awaitSame(a, "t")
		sleep(3 * time.Second)
		a.setDisconnected(true)
		a.produce("t", "k")
		a.compactAway("t", 3*time.Second)
		a.must(a.alter("t", "delete.retention.ms=86400000"))
		a.setDisconnected(false)
		b.awaitReason("a", "t", mirrorstate.Stale, "")
	})
}

// No setting that the mirror can see tells that the source has removed a tombstone.
func TestGapsMustBeVerified(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct {
		right          kmsg.ACLOperation
		during, outage string
		isRevived      bool
	}{
		"the retention was short only meanwhile": {mayAll, "delete.retention.ms=1000", "k", true},
		"the settings are hidden":                {mayRead, "delete.retention.ms=1000", "k", true},
		"nothing was deleted":                    {mayRead, "", "k=new", false},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.startSecured("a")
				a.createTopic("t", 1, compacted)
				a.produce("t", "k=old")
				w.must(a.cl.AddACLs(w.ctx(), []client.ACL{acl("reader", c.right, onTopic, "t")}))
				b := w.start("b", 1).mirror("a")
				b.awaitSame(a, "t")
				a.setDisconnected(true)
				w.must(a.alter("t", c.during))
				a.produce("t", c.outage)
				a.compactAway("t", 3*time.Second)
				w.must(a.alter("t", "delete.retention.ms=60000"))
				a.setDisconnected(false)
				if c.isRevived {
					b.awaitReason("a", "t", mirrorstate.Stale, "has removed a tombstone")
					b.do(mirrorstate.Recopy, "a", "t")
				}
				b.awaitText("a", "run: moldau mirror verify a")
				b.awaitNoLag("a")
				b.kill()
				b.start().expectRefusal(promoteA, "run: moldau mirror verify a")
				b.expectVerified("a")
				b.do(mirrorstate.Promote, "a")
				if here, there := tableOf(b.readPartition("t", 0, committed)), tableOf(a.readPartition("t", 0, committed)); here != there {
					t.Errorf("the promoted topic has %s, and the source %s", here, there)
				}
			})
		})
	}
}

func (c *cluster) expectNoCompaction(source *cluster, partition int32) {
	c.t.Helper()
	for range 8 {
		c.must(source.tryProduce("t", partition, "j=0"))
	}
	if sleep(3 * time.Minute); strings.Count(c.readPartition("t", partition, uncommitted).String(), "j=0=") != 8 {
		c.t.Errorf("the mirror has %v", c.readPartition("t", partition, uncommitted))
	}
}

func TestMirrorDoesNotCompactWithOldSettings(t *testing.T) {
	inWorld(t, func(w *world) {
		a, describe := w.startSecured("a"), []client.ACL{acl("reader", kmsg.ACLOperationDescribeConfigs, onTopic, "t")}
		a.createTopic("t", 1, compacted)
		w.must(a.cl.AddACLs(w.ctx(), append(describe, acl("reader", mayRead, onTopic, "t"))))
		b := w.start("b", 1).mirror("a")
		w.must(a.cl.RemoveACLs(w.ctx(), describe))
		w.must(a.alter("t", "cleanup.policy=delete"))
		b.expectNoCompaction(a, 0)
	})
}

func TestTieredSourceIgnoresTheDefaultPolicy(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, "moldau.remote.url=s3://test")
		a.createTopic("t", 1, "remote.storage.enable=true segment.bytes=200 min.cleanable.dirty.ratio=0.01")
		a.stop()
		a.nodes[0].Settings["log.cleanup.policy"] = "compact,delete"
		if policy := a.start().setting("t", "cleanup.policy"); policy != "compact,delete" {
			t.Fatalf("the source tells the policy %s", policy)
		}
		w.start("b", 1).mirror("a").expectNoCompaction(a, 0)
	})
}

func TestStoppedPartitionTakesSettingsThatKeepMore(t *testing.T) {
	withMirror(t, 1, compacted+" cleanup.policy=compact,delete", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		a.setDisconnected(true)
		a.produce("t", "k")
		a.compactAway("t", 70*time.Second)
		a.setDisconnected(false)
		b.awaitReason("a", "t", mirrorstate.Stale, "")
		sleep(3 * time.Second)
		a.must(a.alter("t", "cleanup.policy=delete retention.ms=-1 retention.bytes=1000000"))
		sleep(time.Minute)
		if got := b.setting("t", "cleanup.policy") + b.setting("t", "retention.ms") + b.setting("t", "retention.bytes"); got != "delete-1-1" {
			t.Errorf("the settings are %s", got)
		}
	})
}

func TestEmptyMirrorHasNoLagInTime(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		a.change("t", func(t *oldTopic) { t.hw, t.end = 2, 2 })
		b := w.start("b", 1).mirror("a")
		sleep(20 * time.Second)
		if p := b.awaitReason("a", "t", "", ""); p.Lag() != 2 || p.SyncedAgo != mirrorstate.Unknown {
			t.Errorf("the lag is %d, %v", p.Lag(), p.SyncedAgo)
		}
	})
}

func TestPromotionWaitsUntilTheMirrorFitsItsRetention(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1, compacted, "cleanup.policy=compact,delete retention.bytes=1500")
		a.produce("t", "k=kept")
		b := w.start("b", 1, "log.cleaner.backoff.ms=30000").mirror("a")
		for range 8 {
			a.produce("t", "x=1 x=2 x=3 x=4")
			sleep(2 * time.Second)
		}
		b.expectRefusal(promoteA, "larger than its retention.bytes")
		w.await(func() error { _, err := b.try(promoteA); return err })
		if sleep(10 * time.Second); !strings.Contains(b.readPartition("t", 0, committed).String(), "k=kept") {
			t.Error("retention has deleted a key that the source keeps")
		}
	})
}

func TestNeedForVerifyIsNotForgotten(t *testing.T) {
	for name, forget := range map[string]func(b *cluster){
		"after a false alarm": func(b *cluster) { b.promoteAfterLoss("a") },
		"without the state":   func(b *cluster) { b.deleteTopic(config.MirrorsTopic); sleep(5 * time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, compacted, func(a, b *cluster) {
				a.produce("t", "k=0")
				b.awaitSame(a, "t")
				a.setDisconnected(true)
				a.compactAway("t", time.Second)
				a.setDisconnected(false)
				b.awaitText("a", "run: moldau mirror verify")
				b.awaitNoLag("a")
				forget(b)
				_, err := b.try(mirrorstate.Command{Action: mirrorstate.Start, Source: "a", Choice: everything, Existing: true})
				b.must(err)
				b.awaitNoLag("a")
				b.expectRefusal(promoteA, "run: moldau mirror verify")
				b.expectVerified("a")
				b.do(mirrorstate.Promote, "a")
			})
		})
	}
}

func TestMirrorHasCompactedBeforeItsSource(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, "log.cleaner.backoff.ms=3600000")
		a.createTopic("t", 1, compacted)
		a.produce("t", "k=0 k=1 k=2 k=3 k=4 k=5")
		b := w.start("b", 1).mirror("a")
		sleep(time.Minute)
		w.must(a.alter("t", "cleanup.policy=delete"))
		b.expectRefusal(promoteA, "run: moldau mirror verify")
		if len(b.verify("a")) == 0 {
			t.Error("the mirror has all records")
		}
	})
}

func TestFirstCopyHasNoLagInTime(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		a.addRecords("t", 0, "0")
		a.change("t", func(t *oldTopic) { t.hw, t.end = 2, 2 })
		b := w.start("b", 1).mirror("a")
		b.awaitRecords("t", committed, "0:k0=0")
		if p := b.awaitReason("a", "t", "", ""); p.SyncedAgo != mirrorstate.Unknown {
			t.Errorf("the lag is %v, although it never had all records", p.SyncedAgo)
		}
	})
}

func TestComparisonFindsAFollowerThatHasCompactedBeforeItsSource(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1, "log.cleaner.backoff.ms=3600000")
		a.createTopic("t", 1, compacted)
		a.produce("t", "k=0 k=1 k=2 k=3 k=4 k=5")
		b := w.start("b", 3, "log.cleaner.backoff.ms=3600000").mirror("a")
		b.awaitSame(a, "t")
		follower := 1 + b.leader("t")%3
		b.stop(follower)
		b.nodes[follower-1].Settings["log.cleaner.backoff.ms"] = "500"
		b.start()
		sleep(2 * time.Minute)
		w.must(a.alter("t", "cleanup.policy=delete"))
		b.expectRefusal(promoteA, "run: moldau mirror verify")
		if found := fmt.Sprint(b.verify("a")); !strings.Contains(found, fmt.Sprintf("the brokers [%d]", follower)) {
			t.Errorf("the findings are %s", found)
		}
	})
}

func TestSourceHasCompactedWhileTheMirrorCouldNot(t *testing.T) {
	slow.Test(t)
	for _, isPaused := range []bool{false, true} {
		inWorld(t, func(w *world) {
			a := w.start("a", 1)
			a.createTopic("t", 1, "segment.bytes=200")
			a.produce("t", "k=0 k=1 k=2 k=3 k=4 k=5")
			b := w.start("b", 1, withBucket).mirror("a")
			if b.awaitSame(a, "t"); isPaused {
				b.do(mirrorstate.Pause, "a")
			} else {
				w.must(b.alter("t", allTiered))
			}
			w.must(a.alter("t", "cleanup.policy=compact"))
			sleep(2 * time.Minute)
			b.kill()
			w.must(a.alter("t", "cleanup.policy=delete"))
			b.start().do(mirrorstate.Resume, "a")
			b.expectRefusal(promoteA, "run: moldau mirror verify")
			if len(b.verify("a")) == 0 {
				t.Error("the source has all records")
			}
		})
	}
}

func TestRecopyChecksAllNewTopicsFirst(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		a.createTopic("other", 1)
		b := w.start("b", 1, withBucket).mirror("a")
		w.must(b.alter("t", "remote.storage.enable=true"))
		w.must(a.alter("t", "cleanup.policy=compact"))
		sleep(time.Minute)
		b.expectRefusal(mirrorstate.Command{Action: mirrorstate.Recopy, Source: "a", Topics: []string{"other", "t"}}, "nothing was deleted, because the new topics")
	})
}
