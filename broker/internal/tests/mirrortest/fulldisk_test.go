package mirrortest

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// smallFS reports a size, but refuses no write.
type smallFS struct {
	bootedFS

	sizeBytes *atomic.Int64
}

func (fs smallFS) Usage(dir string) (total, usable int64, err error) {
	total, usable, err = fs.bootedFS.Usage(dir)
	size := cmp.Or(fs.sizeBytes.Load(), total)
	return size, max(size-(total-usable), 0), err
}

// fillDisks lets the source work and delete while some or all nodes of the mirror have no room.
func (s *sim) fillDisks() {
	full := s.target.nodes[s.rng.IntN(len(s.target.nodes)):]
	s.note("disks of the mirror fill", len(full))
	for _, n := range full {
		n.diskBytes.Store(1000)
	}
	for range 3 {
		sleep(s.upTo(3 * time.Second))
		s.feed()
		s.stepPipeline()
		s.purge()
	}
	sleep(s.upTo(5 * time.Second))
	if reply, _ := s.target.try(mirrorstate.Command{Action: mirrorstate.Status}); strings.Contains(fmt.Sprint(reply.Sources), "the disk is full") {
		s.note("a partition waits for room")
	}
	s.audit()
	for _, n := range full {
		n.diskBytes.Store(0)
	}
	if time.Since(s.fullUntil) > 5*time.Second {
		s.fullNodes = nil
	}
	s.fullUntil, s.fullNodes = time.Now(), append(s.fullNodes, full...)
}

// recentlyFull returns the nodes whose disks have just been full. The metadata may still have their replicas as lost.
func (s *sim) recentlyFull() []*node {
	if time.Since(s.fullUntil) > 5*time.Second {
		return nil
	}
	return s.fullNodes
}

func (n *node) hasRecords(p client.TopicPartition) bool {
	files, _ := n.disk.ReadDir("/data/" + p.String())
	return slices.ContainsFunc(files, func(f os.DirEntry) bool {
		info, err := f.Info()
		return err == nil && info.Size() > 0 && strings.HasSuffix(f.Name(), ".log")
	})
}

// findVanishedLogs looks for replicas on recently full disks that have no record after a power cut. The controller cannot tell
// them from those whose disk is not mounted. After the start, elect does what docs/guide/runbook.md asks of an operator then.
func (s *sim) findVanishedLogs() (elect func()) {
	var vanished kadm.TopicsSet
	full := s.recentlyFull()
	find := func() {
		for _, p := range s.partitions {
			if slices.ContainsFunc(full, func(n *node) bool { return !n.hasRecords(p) }) {
				vanished.Add(p.Topic, p.Partition)
			}
		}
	}
	find()
	return func() {
		find() // The start has emptied each log that had only records below its start offset.
		if len(vanished) > 0 {
			sleep(5 * time.Second)
			_, err := s.target.cl.ElectLeaders(s.ctx(), kadm.ElectLiveReplica, vanished) // It changes no partition that has a leader.
			s.note("an operator elects after full disks and a power cut", vanished, err)
		}
	}
}

// A mirror has no retention of its own, so only the source's log start can make room.
func TestFullMirrorFollowsTheLogStart(t *testing.T) {
	slow.Test(t)
	const records = 60
	for _, nodes := range []int{1, 3} {
		for name, beyondEnd := range map[string]int64{"within the copy": -2, "at its end": 0, "beyond it": 2} {
			t.Run(fmt.Sprint(nodes, " ", name), func(t *testing.T) {
				inWorld(t, func(w *world) {
					a := w.start("a", 1)
					a.createTopic("t", 1, "segment.bytes=200000")
					b := w.newCluster("b", nodes, "log.segment.delete.delay.ms=0")
					for _, n := range b.nodes {
						n.diskBytes.Store(4 << 20)
					}
					a.produceWith(a.client(kgo.ProducerBatchCompression(kgo.NoCompression())), "t", strings.Repeat(" k="+strings.Repeat("x", 100_000), records))
					b.start().mirror("a") // The disks fill while the command still writes its state.
					sleep(20 * time.Second)
					end := b.awaitReason("a", "t", mirrorstate.Waiting, "").End
					w.must(a.tryDeleteRecords("t", 0, end+beyondEnd))
					sleep(20 * time.Second)
					if p := b.status("a").Partitions[0]; p.End < records {
						w.t.Fatalf("the mirror has [%d, %d): %s", p.Start, p.End, p.Detail)
					}
					b.awaitSame(a, "t")
				})
			})
		}
	}
}

func TestCommandsWorkOnFullDisks(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		b := w.start("b", 3)
		b.mirror("a").awaitNoLag("a")
		for _, n := range b.nodes {
			n.diskBytes.Store(1000)
		}
		sleep(10 * time.Second)
		a.produceWith(a.client(), "t", "k=v")
		b.awaitReason("a", "t", mirrorstate.Waiting, "")
		for _, action := range []mirrorstate.Action{mirrorstate.Pause, mirrorstate.Resume} {
			_, err := b.try(mirrorstate.Command{Action: action, Source: "a"})
			w.must(err)
		}
	})
}

func TestLagGrowsWhileTheDiskIsFull(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		b := w.start("b", 1)
		b.mirror("a").awaitNoLag("a")
		b.nodes[0].diskBytes.Store(1000)
		sleep(10 * time.Second)
		for want := int64(1); want <= 3; want++ {
			a.produceWith(a.client(), "t", "k=v")
			sleep(10 * time.Second)
			if p := b.status("a").Partitions[0]; p.Lag() != want || !strings.Contains(p.Detail, "the disk is full") {
				w.t.Errorf("the lag is %d, want %d and a full disk: %s", p.Lag(), want, p.Detail)
			}
		}
		b.nodes[0].diskBytes.Store(1 << 40)
		sleep(10 * time.Second)
		b.awaitSame(a, "t")
	})
}
