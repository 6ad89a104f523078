package mirrortest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/internal/harness/drawn"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// The simulation has sound disks, and one client at a time. Here producers write all the time, the sides change under them,
// and one node of each cluster has a disk that corrupts the topic and the logs of the coordinators. Two sound replicas
// always have each record, so the check allows no loss and no recopy.

// drawing is one run.
type drawing struct {
	*sim // For its faults and its notes.

	isCompacted bool
	committed   int64 // The offset of a group, or -1.
	badNode     map[*cluster]int
	load        drawn.Load
	writable    atomic.Pointer[cluster] // Where the producers go next.
}

func TestDrawnCorruption(t *testing.T) {
	if *drawnSeeds == 0 {
		t.Skip("run it with: make check WHAT=mirrors/drawn")
	}
	for seed := *firstSeed; seed < *firstSeed+*drawnSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inSeededWorld(t, seed, func(w *world) {
				d := &drawing{sim: newEmptySim(w, seed), isCompacted: seed%3 == 2, committed: -1}
				d.begin(seed%3 == 1)
				d.play()
			})
		})
	}
}

func (d *drawing) begin(isTiered bool) {
	settings, topic := "broker.session.timeout.ms=3000 broker.heartbeat.interval.ms=1000 log.cleaner.backoff.ms=2000", "segment.ms=3000 file.delete.delay.ms=0"
	if isTiered {
		settings += " " + withBucket
	}
	if d.seed%2 == 1 { // The default. The other seeds lose the unsynced records in a power cut.
		settings += " moldau.log.sync=true"
	}
	if d.isCompacted {
		topic += " cleanup.policy=compact min.cleanable.dirty.ratio=0"
	}
	d.source, d.target = d.start("a", 3, settings), d.start("b", 3, settings)
	d.badNode = map[*cluster]int{d.source: 1 + d.rng.IntN(3), d.target: 1 + d.rng.IntN(3)}
	d.addTopic(drawn.Topic, drawn.Partitions, topic)
	d.target.mirror("a")
	d.awaitTopics()
	for _, c := range []*cluster{d.source, d.target} {
		if isTiered && !d.oneIn(3) {
			d.note("the topic is tiered", c.name)
			d.await(func() error { return c.alter(drawn.Topic, allTiered) })
		}
	}
}

func (d *drawing) play() {
	d.writable.Store(d.source)
	d.load.Dial, d.load.NewClient = d.dialer("test"), func(opts ...kgo.Opt) *kgo.Client { return d.writable.Load().client(opts...).Raw }
	stop := d.load.Start(d.ctx(), d.rng)
	defer stop()
	sleep(5 * time.Second)
	for range 40 {
		d.step()
		sleep(d.upTo(oneOf(d.sim, 10*time.Millisecond, time.Second, 6*time.Second)))
	}
	d.heal()
	sleep(10 * time.Second)
	stop()
	d.takeOverWith(mirrorstate.Command{})
	d.check()
}

func (d *drawing) step() {
	c := oneOf(d.sim, d.source, d.target)
	switch kind := d.rng.IntN(26); {
	case kind >= 24:
		d.commitEnd()
	case kind >= 22 && c.isWhole():
		node, mode := 1+d.rng.IntN(3), oneOf(d.sim, vfs.CrashPrefix, vfs.CrashSubset, vfs.CrashTorn)
		d.note("a power cut keeps a part of the writes", c.name, node, mode)
		c.crash(d.rng, mode, []int{node})
	case kind >= 20:
		d.corruptLog(c, oneOf(d.sim, "__consumer_offsets-0", "__transaction_state-0", "__moldau_mirrors-0"))
	case kind < 4:
		d.crashOne(c)
	case kind < 5 && c.isWhole():
		d.note("the bad node is killed", c.name)
		c.kill(d.badNode[c])
		d.corrupt(c)
	case kind < 9:
		d.note("heal", d.command(mirrorstate.Resume))
		d.heal()
	case kind < 10:
		oneOf(d.sim, d.disconnect, d.pauseTopic)()
	case kind < 12:
		d.note("the bad node is to lead", c.name, c.moveLead(d.badNode[c]))
	case kind < 13:
		d.takeOverWith(mirrorstate.Command{Reverse: d.target.name})
		d.source, d.target = d.target, d.source
		d.writable.Store(d.source)
	default:
		d.corrupt(c)
	}
}

func (d *drawing) corrupt(c *cluster) {
	d.corruptLog(c, fmt.Sprintf("%s-%d", drawn.Topic, d.rng.IntN(drawn.Partitions)))
}

func (d *drawing) corruptLog(c *cluster, name string) {
	n := c.nodes[d.badNode[c]-1]
	what, err := drawn.CorruptFile(d.rng, n.disk, "/data/"+name, n.broker == nil)
	if d.must(err); what != "" {
		d.note("damage", n.host, what)
	}
}

// commitEnd moves a group to the last stable offset of partition 0.
func (d *drawing) commitEnd() {
	if l, err := d.source.tryRead(drawn.Topic, 0, committed); err == nil {
		d.note("a group commits", l.stable)
		d.source.commit("readers", drawn.Topic, l.stable)
		d.committed = l.stable
	}
}

// takeOverWith repeats a promotion, and compares if that is asked for. Only a scrub may be needed besides.
func (d *drawing) takeOverWith(command mirrorstate.Command) {
	command.Action, command.Source = mirrorstate.Promote, d.source.name
	d.note("a promotion begins", command.Reverse)
	d.heal()
	_ = d.command(mirrorstate.Resume)
	err := testkit.Poll(10*time.Minute, pollInterval, func() error {
		_, err := d.target.try(command)
		if err != nil {
			d.note("a promotion is refused", err)
			d.scrub()
			if strings.Contains(err.Error(), "moldau mirror verify") {
				d.verifyGaps()
			}
			_ = d.command(mirrorstate.Resume)
			sleep(3 * time.Second)
		}
		return err
	})
	if err != nil {
		d.violate("liveness", "%v", err)
	}
	if got := d.target.offset("readers", drawn.Topic).At; got != d.committed {
		d.violate("M6", "the group has the offset %d, and has committed %d", got, d.committed)
	}
}

// scrub requires that all corruption of the bad nodes is repaired.
func (d *drawing) scrub() {
	for _, c := range []*cluster{d.source, d.target} {
		request := scrubstate.Request{Start: true, BytesPerSecond: -1}
		d.expectSoon("repair", func() error {
			s := c.cl.Scrub(d.ctx(), []int32{int32(d.badNode[c])}, request)[0].Scrub
			if request.Start = request.Start && s == nil; s == nil || s.DoneReplicas < s.Replicas || s.Unread+s.Waiting+len(s.Corruption) > 0 {
				return fmt.Errorf("the scrub in %s is at %+v", c.name, s)
			}
			return nil
		})
	}
}

// moveLead returns nil when a node leads all partitions.
func (c *cluster) moveLead(node int) error {
	id, moves := int32(node), map[client.TopicPartition][]int32{}
	for p := range int32(drawn.Partitions) {
		moves[client.TopicPartition{Topic: drawn.Topic, Partition: p}] = []int32{id, id%3 + 1, (id+1)%3 + 1}
	}
	_, err := c.cl.Reassign(c.ctx(), moves, true)
	_, err2 := c.cl.ElectLeaders(c.ctx(), kadm.ElectPreferredReplica, kadm.TopicsSet{drawn.Topic: {0: {}, 1: {}}})
	for p := range moves {
		if leader, _, _ := c.leaderOf(p.Topic, p.Partition); leader != id {
			return fmt.Errorf("node %d leads %v in %s", leader, p, c.name)
		}
	}
	return errors.Join(err, err2)
}

// check requires that each of the six nodes gives a consumer the same, with each acknowledged record once and no aborted one.
func (d *drawing) check() {
	d.scrub() // A consumer may get a bit that has flipped since the last check. A mirror may not.
	var first [drawn.Partitions][]record
	for i := range 6 {
		c, node, copies := []*cluster{d.source, d.target}[i/3], 1+i%3, map[string]int{}
		d.expectSoon("liveness", func() error { return c.moveLead(node) })
		for p := range int32(drawn.Partitions) {
			var l partitionLog
			d.expectSoon("liveness", func() (err error) {
				if l, err = c.tryRead(drawn.Topic, p, committed); l.stable < l.end {
					return cmp.Or(err, fmt.Errorf("partition %d in %s has an open transaction at offset %d", p, c.name, l.stable))
				}
				return err
			})
			for _, r := range l.records {
				_, value, _ := strings.Cut(r.Text, "=")
				if copies[value]++; copies[value] > 1 || strings.HasSuffix(value, "abort") {
					d.violate("M1", "%s%d gives a consumer %v, which is aborted or a second copy", c.name, node, r)
				}
			}
			if l.records = d.compact(l.records); i == 0 {
				first[p] = l.records
			} else if !slices.Equal(l.records, first[p]) {
				d.violate("M1", "partition %d differs between %s1 and %s%d:\n%v\n%v", p, d.source.name, c.name, node, partitionLog{records: first[p]}, l)
			}
		}
		acknowledged := 0
		d.load.Acknowledged.Range(func(value, isReplaceable any) bool {
			if acknowledged++; copies[value.(string)] == 0 && !(d.isCompacted && isReplaceable.(bool)) {
				for p := range int32(drawn.Partitions) {
					all, _ := c.tryRead(drawn.Topic, p, uncommitted)
					d.t.Logf("%s-%d, with aborted records: %v", drawn.Topic, p, all)
				}
				d.violate("M6", "%s%d lacks the acknowledged record %s", c.name, node, value)
			}
			return true
		})
		if acknowledged < 10 || d.counts["damage"] == 0 {
			d.t.Fatalf("the run has only %d records and %d damages", acknowledged, d.counts["damage"])
		}
	}
}

// compact removes what a cleaner may have removed.
func (d *drawing) compact(records []record) (kept []record) {
	for i, r := range records {
		if !d.isCompacted || !slices.ContainsFunc(records[i+1:], func(later record) bool { return later.key() == r.key() }) {
			kept = append(kept, r)
		}
	}
	return kept
}
