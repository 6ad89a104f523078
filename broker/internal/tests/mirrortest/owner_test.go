package mirrortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// These tests check that a group's offsets belong to one cluster at a time.

const disputed = "do not continue those of the source: g"

func (c *cluster) deleteGroup(group string) {
	c.t.Helper()
	_, err := c.cl.DeleteGroup(c.ctx(), group)
	c.must(err)
}

func TestMovedGroupIsNeverReset(t *testing.T) {
	for name, c := range map[string]struct {
		resolve func(a, b *cluster)
		want    int64
	}{
		"it is deleted here":          {func(_, b *cluster) { b.deleteGroup("g") }, 2},
		"it is deleted at the source": {func(a, _ *cluster) { a.deleteGroup("g") }, 4},
		"--groups leaves it out":      {func(_, b *cluster) { b.choose("a", mirrorstate.Choice{Topics: ".*"}) }, 4},
	} {
		t.Run(name, func(t *testing.T) {
			withPipeline(t, func(a, b *cluster) {
				a.produce("t", "k=2 k=3")
				b.commit("g", "t", 3)
				if sleep(5 * time.Second); b.status("a").IsAtRisk() {
					t.Errorf("after the move, the status is %+v", b.status("a"))
				}
				a.commit("g", "t", 2)
				if b.expectOffsetStays("g", "t", 3); !b.status("a").IsAtRisk() {
					t.Error("the status accepts a group that commits in both clusters")
				}
				b.commit("g", "t", 4)
				b.kill()
				b.start().expectRefusal(promoteA, disputed)
				c.resolve(a, b)
				b.do(mirrorstate.Promote, "a")
				b.awaitOffset("g", "t", c.want)
			})
		})
	}
}

func TestMovedShareGroupIsNeverReset(t *testing.T) {
	withQueue(t, func(a, b *cluster) {
		at := client.TopicPartition{Topic: "t"}
		b.must(b.cl.AlterShareOffsets(b.ctx(), "queue", map[client.TopicPartition]int64{at: 4}))
		sleep(5 * time.Second)
		a.must(a.cl.AlterShareOffsets(a.ctx(), "queue", map[client.TopicPartition]int64{at: 2}))
		sleep(10 * time.Second)
		if starts, err := b.cl.ShareStartOffsets(b.ctx(), "queue"); starts[at] != 4 {
			t.Errorf("the share group has %v, %v", starts, err)
		}
		b.expectRefusal(promoteA, "do not continue those of the source: queue")
	})
}

// setQueue sets the start offset of the share group queue in t, and waits for a few polls.
func (c *cluster) setQueue(start int64) {
	c.t.Helper()
	c.must(c.cl.AlterShareOffsets(c.ctx(), "queue", map[client.TopicPartition]int64{{Topic: "t"}: start}))
	sleep(10 * time.Second)
}

func (c *cluster) expectQueue(want int64) {
	c.t.Helper()
	if starts, err := c.cl.ShareStartOffsets(c.ctx(), "queue"); starts[client.TopicPartition{Topic: "t"}] != want {
		c.t.Errorf("the share group has %v in %s, want %d: %v", starts, c.name, want, err)
	}
}

// The failover is interrupted before its last step, and the old primary restarts.
func TestShareGroupAfterAHandover(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(a *cluster)
		want      int64
	}{
		"it goes on at the old primary": {func(a *cluster) { a.setQueue(3) }, 3},
		"it has stopped there":          {func(*cluster) {}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, func(a, b *cluster) {
				_, err := a.try(b.stepOfOldSide(mirrorstate.HandOver))
				a.must(err)
				b.promoteAfterLoss("a")
				c.meanwhile(a)
				a.kill()
				_, err = a.start().try(b.stepOfOldSide(mirrorstate.Follow))
				a.must(err)
				b.setQueue(2)
				a.expectQueue(c.want)
			})
		})
	}
}

func TestShareGroupThatIsSelectedLater(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(b *cluster)
		want      int64
	}{
		"it has gone on here":    {func(b *cluster) { b.setQueue(3) }, 3},
		"it has begun anew here": {func(b *cluster) { b.deleteGroup("queue"); sleep(time.Minute); b.setQueue(3) }, 3},
		"it has its old copy":    {func(b *cluster) { b.kill(); b.start() }, 2},
	} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, func(a, b *cluster) {
				b.choose("a", mirrorstate.Choice{Topics: ".*"})
				sleep(10 * time.Second)
				c.meanwhile(b)
				b.mirror("a")
				a.setQueue(2)
				b.expectQueue(c.want)
			})
		})
	}
}

// The group goes back to the offset that a delayed request of the mirror wants to replace.
func TestLateCopyDoesNotReplaceAnEqualOwnOffset(t *testing.T) {
	withPipeline(t, func(a, b *cluster) {
		b.hold()
		a.commit("g", "t", 2)
		sleep(30 * time.Second)
		release := b.letNewRequestsPass()
		b.awaitOffset("g", "t", 2)
		b.do(mirrorstate.Promote, "a")
		b.commit("g", "t", 1)
		release()
		b.expectOffsetStays("g", "t", 1)
	})
}

// The failover is interrupted before its last step, and the group commits once more at the old primary.
func TestCommitAfterAHandoverIsKept(t *testing.T) {
	withPipeline(t, func(a, b *cluster) {
		_, err := a.try(b.stepOfOldSide(mirrorstate.HandOver))
		a.must(err)
		b.promoteAfterLoss("a")
		sleep(time.Second)
		a.commit("g", "t", 2)
		sleep(time.Second)
		follow := b.stepOfOldSide(mirrorstate.Follow)
		follow.Choice.Topics = "t"
		_, err = a.try(follow)
		a.must(err)
		a.expectOffsetStays("g", "t", 2)
	})
}

// In each history the group ends with its own offset 5 here. Its copied offset is 1 at first.
func TestOnlyAMoveFromACopyIsUndisputed(t *testing.T) {
	commit := func(c *cluster, offset int64) {
		c.commit("g", "t", offset)
		sleep(5 * time.Second)
	}
	for name, c := range map[string]struct {
		play       func(a, b *cluster)
		isDisputed bool
	}{
		"it moves":                       {func(a, _ *cluster) { commit(a, 3) }, false},
		"it moves after a deleted trial": {func(a, b *cluster) { commit(b, 5); commit(a, 3); b.deleteGroup("g"); b.awaitOffset("g", "t", 3) }, false},
		"it moves while the coordinator is down": {func(a, b *cluster) {
			commit(a, 3)
			b.do(mirrorstate.Pause, "a")
			b.kill()
			commit(b.start(), 4)
			b.do(mirrorstate.Resume, "a")
		}, false},
		"it starts without a copy": {func(_, b *cluster) {
			b.do(mirrorstate.Pause, "a", "t")
			b.deleteGroup("g")
			sleep(5 * time.Second)
			commit(b, 4)
			b.do(mirrorstate.Resume, "a")
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			withPipeline(t, func(a, b *cluster) {
				a.produce("t", "k=2 k=3 k=4")
				c.play(a, b)
				commit(b, 5)
				if problems := fmt.Sprint(b.status("a").Problems); strings.Contains(problems, disputed) != c.isDisputed {
					t.Errorf("the problems are %s", problems)
				}
			})
		})
	}
}
