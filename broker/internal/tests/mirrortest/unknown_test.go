package mirrortest

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/tagged/mirrorstate"
)

// These tests are about what the source does not tell. That must never pass for "all is well".

func TestPromotionNeedsEachAnswerOfTheSource(t *testing.T) {
	minusTwo := func(size int) []byte { return append(bytes.Repeat([]byte{0xff}, size-1), 0xfe) }
	for want, breaks := range map[string]func(kind kmsg.Key, request []byte) bool{
		"does not tell where t-0 begins": func(kind kmsg.Key, p []byte) bool { return kind == kmsg.ListOffsets && bytes.Contains(p, minusTwo(8)) },
		"where the log of t-0 ends": func(kind kmsg.Key, p []byte) bool {
			return kind == kmsg.ListOffsets && bytes.Contains(p, minusTwo(4)) && !bytes.Contains(p, minusTwo(8))
		},
		"the settings of t could not be copied": func(kind kmsg.Key, p []byte) bool {
			return kind == kmsg.DescribeConfigs && bytes.Contains(p, []byte("retention.ms"))
		},
	} {
		t.Run(want, func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				a.produce("t", "k=0")
				b.awaitSame(a, "t")
				sleep(5 * time.Second)
				var broken atomic.Int32
				a.rewire(func() {
					a.mu.breaks = func(p []byte) bool { return breaks(kmsg.Key(p[5]), p) && broken.Add(1) > 0 }
				})
				if b.expectRefusal(promoteA, want); broken.Load() == 0 {
					t.Error("no request was broken")
				}
				a.rewire(func() { a.mu.breaks = nil })
				b.do(mirrorstate.Promote, "a")
			})
		})
	}
}

func TestPromotionSeesRecordsAboveTheHighWatermark(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		a.addRecords("t", 0, "0")
		b := w.start("b", 1)
		b.choose("a", mirrorstate.Choice{Topics: ".*"})
		b.awaitRecords("t", committed, "0:k0=0")
		a.change("t", func(t *oldTopic) { t.end = 5 })
		b.expectRefusal(promoteA, "t-0 has records from offset 1 on")
	})
}

// withHiddenSettings has a source whose topic t has the same key three times. The mirror's login may only read it.
func withHiddenSettings(t *testing.T, play func(a, b *cluster)) {
	inWorld(t, func(w *world) {
		a := w.startSecured("a")
		a.createTopic("t", 1, "retention.ms=-1")
		a.produce("t", "k=0 k=1 k=2")
		w.must(a.cl.AddACLs(w.ctx(), []client.ACL{acl("reader", mayRead, onTopic, "t")}))
		play(a, w.start("b", 1))
	})
}

func TestConvertedTopicWithHiddenSettingsKeepsAll(t *testing.T) {
	withHiddenSettings(t, func(a, b *cluster) {
		b.createTopic("t", 1, compacted, "retention.ms=1000")
		b.convert("a")
		b.awaitSame(a, "t")
		sleep(20 * time.Second) // The end of compaction needs a later comparison.
		b.expectVerified("a")
		if b.do(mirrorstate.Promote, "a"); b.setting("t", "retention.ms") != "-1" || b.setting("t", "cleanup.policy") != "delete" {
			t.Error("the promoted topic has its old settings")
		}
	})
}

func TestHiddenSettingsExcuseNoMissingRecord(t *testing.T) {
	withHiddenSettings(t, func(a, b *cluster) {
		a.produce("t", "other=3")
		b.mirror("a").awaitSame(a, "t")
		b.promoteAfterLoss("a")
		b.must(b.alter("t", compacted))
		b.compactAway("t", time.Second)
		if left := b.readPartition("t", 0, committed); strings.Contains(left.String(), "k=0") {
			t.Fatalf("nothing was compacted: %v", left)
		}
		b.convert("a")
		if found := fmt.Sprint(b.verify("a")); !strings.Contains(found, "the mirror lacks records") {
			t.Errorf("verify finds %s", found)
		}
	})
}

func TestNewTopicAtTheOldSideIsNamed(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		b.do(mirrorstate.Promote, "a")
		a.createTopic("today", 1)
		b.awaitText("a", "the topics today, which were never copied")
	})
	withMirror(t, 1, "", func(a, b *cluster) {
		_, err := b.try(reverseA)
		b.must(err)
		a.createTopic("today", 1)
		a.awaitText("b", "today still take producers here")
	})
}

func TestDisasterNamesHiddenSettings(t *testing.T) {
	withHiddenSettings(t, func(a, b *cluster) {
		b.mirror("a").awaitSame(a, "t")
		sleep(20 * time.Second)
		a.kill()
		if notes := fmt.Sprint(b.promoteAfterLoss("a").Notes); !strings.Contains(notes, "t lack settings of the source") {
			t.Errorf("the notes are %s", notes)
		}
	})
}
