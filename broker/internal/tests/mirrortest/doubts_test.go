package mirrortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/tagged/mirrorstate"
)

// This file is about what the looks at the source have found, and a promotion must still tell when the source is gone.

func TestNewCoordinatorKnowsTheDoubts(t *testing.T) {
	for name, c := range map[string]struct {
		play func(a, b *cluster)
		want string
	}{
		"a deleted group": {func(a, _ *cluster) {
			_, err := a.cl.DeleteGroup(a.ctx(), "g")
			a.must(err)
		}, "keep old offsets that the source lacks"},
		"a group that goes on in a promoted topic": {func(a, b *cluster) {
			b.do(mirrorstate.Promote, "a", "t")
			a.commit("g", "t", 2)
		}, "have gone on at the source in topics that belong to this cluster: g"},
		"a new topic during a pause": {func(a, b *cluster) {
			b.do(mirrorstate.Pause, "a")
			a.createTopic("new", 1)
		}, "new have partitions at the source of which nothing was copied"},
	} {
		t.Run(name, func(t *testing.T) {
			withPipeline(t, func(a, b *cluster) {
				c.play(a, b)
				sleep(2 * time.Minute)
				a.kill()
				b.stop()
				b.start().expectWarningAfterLoss(a, c.want)
			})
		})
	}
}

func TestPromotionNamesExpiredRecordsThatAMovedGroupNeeds(t *testing.T) {
	for name, promote := range map[string]func(a, b *cluster) mirrorstate.Reply{
		"as planned":       func(_, b *cluster) mirrorstate.Reply { return b.do(mirrorstate.Promote, "a") },
		"after a disaster": func(a, b *cluster) mirrorstate.Reply { a.kill(); return b.promoteAfterLoss("a") },
	} {
		t.Run(name, func(t *testing.T) {
			withMirror(t, 1, "", func(a, b *cluster) {
				a.must(a.alter("t", "retention.ms=20000"))
				a.produce("t", "k=0")
				sleep(15 * time.Second)
				b.commit("g", "t", 0)
				a.produce("t", "k=1") // It keeps the segment.
				sleep(6 * time.Second)
				if notes := promote(a, b).Notes; !strings.Contains(fmt.Sprint(notes), "groups need old records of t-0") {
					t.Errorf("the notes are %q", notes)
				}
			})
		})
	}
}

// The group's consumers have come before the promotion, and have committed nothing.
func TestDisasterWarnsIfItCannotGiveAFirstOffset(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.createTopic("two", 2)
		a.produce("two", "k=0 k=1")
		a.commit("g", "two", 1)
		b.awaitOffset("g", "two", 1)
		b.join("g", "two")
		b.expectWarningAfterLoss(a, "the groups g have members here")
	})
}

// On the way back, the old side has a share group that the new side has never known.
func TestRecopyNamesAGroupThatOnlyThisSideHas(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		b.awaitSame(a, "t")
		b.promoteAfterLoss("a")
		a.produce("t", "k=stranded")
		a.must(a.cl.AlterShareOffsets(a.ctx(), "queue", map[client.TopicPartition]int64{{Topic: "t"}: 1}))
		a.convert("b")
		a.awaitReason("b", "t", mirrorstate.Diverged, "")
		if notes := fmt.Sprint(a.do(mirrorstate.Recopy, "b").Notes); !strings.Contains(notes, "the groups queue have offsets here that the mirror does not follow") {
			t.Errorf("the notes are %s", notes)
		}
	})
}
