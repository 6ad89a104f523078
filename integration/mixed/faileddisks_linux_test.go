//go:build mixed

package mixed

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration/testbed"
)

var disksOnApache = flag.Bool("disks.apache", false, "run TestFailedDisks on Apache Kafka, and only report what happens")

// TestFailedDisks gives each of three nodes two disks, and harms the second disk of one node after the other
// under load. That node leads a partition on each disk. Only the one on the harmed disk may get another leader.
func TestFailedDisks(t *testing.T) {
	if f, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0); err != nil || f.Close() != nil {
		t.Skipf("SKIP failed disks: %v", err)
	}
	if !testbed.EnsureLinuxNamespaces(t) {
		return
	}
	kind := map[bool]product{false: moldau, true: apache}[*disksOnApache]
	first, second := map[int32]testbed.RAMDisk{}, map[int32]*testbed.FaultyDisk{}
	var nodes []*node
	for id := int32(1); id <= 3; id++ { // Before the cluster, so that the nodes end before their disks.
		first[id], second[id] = testbed.NewRAMDisk(t, 256<<20), testbed.NewFaultyDisk(t, 256<<20)
		nodes = append(nodes, &node{product: kind, roles: combined})
	}
	c := newCluster(t, staticVoters, "min.insync.replicas=2\nlog.index.size.max.bytes=1048576", nodes...)
	for _, n := range nodes {
		n.addSettings(t, "log.dirs="+first[n.id].Dir+","+second[n.id].Dir, "metadata.log.dir="+n.dataDir())
	}
	c.formatAndStart()

	for i, fault := range []struct {
		name  string
		harm  func(*node, *testbed.FaultyDisk) (mend func())
		limit time.Duration
	}{
		{"fails", func(_ *node, d *testbed.FaultyDisk) func() { return d.Fail() }, 5 * time.Second},
		{"hangs", func(_ *node, d *testbed.FaultyDisk) func() { return d.Hang() }, 35 * time.Second},
		{"fills", func(_ *node, d *testbed.FaultyDisk) func() {
			d.Medium.Fill(t)
			return func() { d.Medium.RemoveFillerFile(t) }
		}, 5 * time.Second},
		{"missing", func(n *node, d *testbed.FaultyDisk) func() {
			n.kill()
			d.Unmount(t)
			if n.launch(t); kind == moldau { // Apache Kafka refuses to start.
				n.awaitStarted(t)
				c.awaitISR("missing-sound", 1, 2, 3)
			}
			return func() {
				if files, err := os.ReadDir(d.Dir); kind == moldau && (err != nil || len(files) > 0) {
					t.Errorf("the mount point has %v: %v", files, err)
				}
				d.Mount(t)
			}
		}, 5 * time.Second},
	} {
		victim, sound, harmed := nodes[i%3], fault.name+"-sound", fault.name+"-harmed"
		for _, n := range nodes {
			c.askForDir(n, sound, first[n.id].Dir)
			c.askForDir(n, harmed, second[n.id].Dir)
		}
		replicas := []int32{victim.id, victim.id%3 + 1, (victim.id+1)%3 + 1}
		c.createTopic(sound, replicas...)
		c.createTopic(harmed, replicas...)
		soundProgress, stopSound := c.startProducing(sound)
		harmedProgress, stopHarmed := c.startProducing(harmed)
		soundProgress()
		harmedProgress()

		pause := longestPause(soundProgress)
		mend := fault.harm(victim, second[victim.id])
		began := time.Now()
		describe := func(topic string) kadm.PartitionDetail {
			topics, err := c.admin.ListTopics(c.timeoutContext(), topic)
			must(t, err)
			return topics[topic].Partitions[0]
		}
		moved := false
		for ; !moved && time.Since(began) < 2*time.Minute; <-time.After(50 * time.Millisecond) {
			p := describe(harmed)
			moved = p.Leader > 0 && p.Leader != victim.id && !slices.Contains(p.ISR, victim.id)
		}
		took, other := time.Since(began), describe(sound)
		if moved {
			harmedProgress()
		}
		if !moved {
			mend() // Or the other disk may never serve again.
		}
		t.Logf("| %s | %s | leader moved: %v, after %.1f s | the other disk paused for %.1f s | its leader stayed: %v | %d calls harmed |",
			kind, fault.name, moved, took.Seconds(), pause().Seconds(), other.Leader == victim.id, second[victim.id].Faults())
		if kind == moldau && (!moved || !slices.Contains(other.ISR, victim.id) || fault.name != "missing" && other.Leader != victim.id) {
			t.Errorf("the disk %s: %s has %+v, and %s has %+v", fault.name, harmed, describe(harmed), sound, other)
		}
		if took > fault.limit {
			t.Logf("that is above the goal of %v; on a busy machine it says nothing", fault.limit)
		}

		if moved {
			mend()
		}
		victim.kill()
		c.start(victim)
		for topic, stop := range map[string]func() []string{sound: stopSound, harmed: stopHarmed} {
			written := stop()
			eventually(t, func() error { // Read from the replica that was harmed.
				_, err := c.admin.ElectLeaders(c.timeoutContext(), kadm.ElectPreferredReplica, kadm.TopicsSet{topic: {0: {}}})
				if leader := c.awaitISR(topic, 1, 2, 3); leader != victim.id {
					return fmt.Errorf("node %d leads %s: %w", leader, topic, err)
				}
				return nil
			})
			reader := c.newClient(kgo.ConsumeTopics(topic))
			c.expectRecords(reader, written)
			reader.Close()
		}
	}
}

// longestPause calls progress again and again. The result ends that, and returns the longest call.
func longestPause(progress func()) (stop func() time.Duration) {
	var stopped atomic.Bool
	result := make(chan time.Duration, 1)
	go func() {
		var longest time.Duration
		defer func() { result <- longest }()
		for !stopped.Load() {
			began := time.Now()
			progress()
			longest = max(longest, time.Since(began))
		}
	}()
	return func() time.Duration {
		stopped.Store(true)
		return <-result
	}
}
