package mirrortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/tagged/mirrorstate"
)

// This file has the cases in which the settings of the source change, and come here later than its records.

func TestSettingsChangeDuringAnOutage(t *testing.T) {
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
				a.setCut(true)
				a.must(a.alter("t", c.before))
				a.produce("t", "k")
				a.compactAway("t", 3*time.Second)
				a.must(a.alter("t", c.after))
				a.setCut(false)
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
