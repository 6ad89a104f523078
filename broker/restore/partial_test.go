package restore_test

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/backupstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// This file simulates partial disasters. It runs whole nodes on a network, disks and a clock in memory, because the
// nodes of package sim lack the start and the connections in which generations refuse each other. A seed fixes the
// steps, but not the order of goroutines.

var (
	partialCount = flag.Uint64("partial.disasters", 3, "how many partial disasters to play")
	firstPartial = flag.Uint64("partial.first", 1, "the first seed")
)

// These must happen in coveringPartials disasters.
const (
	restoreRefused = "a restore is refused"
	storeTakenOver = "a restore takes the store from a cluster that runs"
	nodeRefused    = "a node refuses to start"
	disksMixed     = "a node has disks of two generations"
	sideBySide     = "nodes of two generations run side by side"
	restoredServes = "the restored nodes serve beside others"
	oldKept        = "the operator keeps the old cluster"
	takeoverUndone = "the operator undoes a takeover"
	restoredKept   = "the operator restores all nodes"
	recordsDeleted = "records are deleted"
	diskReplaced   = "a disk is replaced"
	uncleanLeader  = "an unclean election loses records"

	coveringPartials = 100
)

func TestPartialDisasters(t *testing.T) {
	slow.Test(t)
	counts := map[string]int{}
	for seed := *firstPartial; seed < *firstPartial+*partialCount; seed++ {
		if !t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { playPartial(t, objectstore.NewMem(), seed, counts) })
		}) {
			t.Errorf("seed %d violates the rules: repeat it with -partial.first %[1]d -partial.disasters 1", seed)
		}
	}
	for _, s := range []string{
		restoreRefused, storeTakenOver, nodeRefused, disksMixed, sideBySide, restoredServes, oldKept, takeoverUndone, restoredKept,
		recordsDeleted, diskReplaced, uncleanLeader,
	} {
		if t.Logf("%8d %s", counts[s], s); counts[s] == 0 && *partialCount >= coveringPartials {
			t.Errorf("never happened: %s", s)
		}
	}
}

// partial is one disaster. All generations use the same machines and addresses.
type partial struct {
	*cluster
	dice     *rand.Rand
	counts   map[string]int
	settings []string
	firstID  string

	acked    map[string][]string // What the old cluster must have, by topic, as read returns it.
	ends     map[string]int64
	point    restore.Choice
	verified map[string][]string // What the restore point has.
	lost     map[int]bool        // The nodes that have lost a disk of the old cluster.
	restored map[int]bool        // The nodes that a restore has filled.
	killed   bool                // A node has ended without a clean stop. On these disks, that looks like a power cut.
	taken    bool                // A restore has taken the store over.
}

func playPartial(t *testing.T, store *objectstore.Mem, seed uint64, counts map[string]int) {
	p := &partial{dice: rand.New(rand.NewPCG(seed, 0)), counts: counts, acked: map[string][]string{}, ends: map[string]int64{}, lost: map[int]bool{}}
	p.restored = map[int]bool{}
	p.settings = []string{"log.dirs=/a,/b", "log.retention.check.interval.ms=2000", "log.initial.task.delay.ms=0", "moldau.backup.interval.ms=4000"}
	if p.dice.IntN(3) == 0 {
		p.settings = append(p.settings, "controller.quorum.voters=", "controller.quorum.bootstrap.servers=n1:9093,n2:9093,n3:9093", "controller.quorum.auto.join.enable=true")
	}
	p.cluster = newCluster(t, store, 3+p.dice.IntN(2), p.settings...).start()
	p.firstID = p.clusterID()
	p.createTopic("plain", 1, "min.insync.replicas=2")
	p.createTopic("tiered", 1, "min.insync.replicas=2", "remote.storage.enable=true", "local.retention.ms=1000")
	p.live("plain", "tiered")
	p.createSingleReplicas()
	time.Sleep(15 * time.Second)
	p.point.RestorePoint, p.verified = newCluster(t, store, 3, p.settings...).preview(restore.Options{}), maps.Clone(p.acked)
	must(t, restore.Verify(t.Context(), store, p.point, io.Discard))
	p.createTopic("later", 1, "min.insync.replicas=2")
	p.live("plain", "tiered", "later")

	p.strike()
	time.Sleep(30 * time.Second)
	p.checkCompleteOrRefused()
	if len(p.lost) <= 1 && p.dice.IntN(5) > 0 {
		p.keepOldCluster()
	} else {
		p.restoreAll()
	}
	p.stop(broker.ErrAbort)
	p.note("", "a drill reads the verified restore point")
	drill := newCluster(t, store, 1)
	drill.restore(restore.Options{Choice: p.point, SingleNode: true, ReadOnly: true})
	expectTopics(drill.start(), p.verified)
}

func (p *partial) note(situation, format string, args ...any) {
	p.counts[situation]++
	if testing.Verbose() && *partialCount > 1 { // Long runs print only their counts.
		return
	}
	p.t.Logf("%s %s", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func expectTopics(c *cluster, want map[string][]string, more ...kgo.Opt) {
	c.t.Helper()
	for topic, records := range want {
		if got := c.read(topic, more...); got != strings.Join(records, " ") {
			c.t.Errorf("%s has %q, want %q", topic, got, records)
		}
	}
}

func (p *partial) write(topics ...string) {
	for _, topic := range topics {
		record := fmt.Sprint("k=", p.dice.IntN(1000))
		p.produce(p.kafka, topic, record)
		p.acked[topic] = append(slices.Clip(p.acked[topic]), fmt.Sprintf("%d:%s", p.ends[topic], record))
		p.ends[topic]++
	}
}

// createSingleReplicas gives each broker a partition with one record that no other has.
func (p *partial) createSingleReplicas() {
	_, err := p.admin.CreateTopic(p.t.Context(), int32(len(p.nodes)), 1, nil, "single")
	must(p.t, err)
	for i := range p.nodes {
		must(p.t, p.kafka.ProduceSync(p.t.Context(), &kgo.Record{Topic: "single", Partition: int32(i)}).FirstErr())
	}
}

func (p *partial) singleReplicas() (partitions kadm.TopicsSet) {
	for i := range p.nodes {
		partitions.Add("single", int32(i))
	}
	return partitions
}

// acceptLosses gives a leader to those of the partitions that wait for a lost disk. nil stands for all partitions.
func (p *partial) acceptLosses(partitions kadm.TopicsSet) {
	time.Sleep(15 * time.Second)
	_, err := p.admin.ElectLeaders(p.t.Context(), kadm.ElectLiveReplica, partitions)
	must(p.t, err)
}

// live lets the old cluster work, with the accidents that it survives.
func (p *partial) live(topics ...string) {
	for range 2 {
		p.write(topics...)
		time.Sleep(5 * time.Second)
		switch topic := topics[p.dice.IntN(len(topics))]; p.dice.IntN(7) {
		case 0, 1:
			p.note(recordsDeleted, "the records of %s are deleted", topic)
			_, err := p.admin.DeleteRecords(p.t.Context(), kadm.Offsets{topic: {0: {Topic: topic, At: p.ends[topic]}}})
			must(p.t, err)
			p.acked[topic] = nil
		case 2:
			id := 1 + p.dice.IntN(len(p.nodes))
			p.note(diskReplaced, "node %d gets new disks", id)
			p.loseNode(id)
			p.start()
			p.acceptLosses(p.singleReplicas())
		case 3:
			p.electUncleanly(topic)
		}
		p.awaitInSync()
	}
	p.write(topics...)
}

// electUncleanly gives the topic a replica with a shorter log as its leader. The other topics keep their records.
func (p *partial) electUncleanly(topic string) {
	ctx := p.t.Context()
	topics, err := p.admin.ListTopics(ctx, topic)
	must(p.t, err)
	replicas := slices.Sorted(slices.Values(topics[topic].Partitions[0].Replicas))
	behind, kept, end := int(replicas[0]), p.acked[topic], p.ends[topic]
	p.stopNode(behind, nil)
	p.write(topic)
	time.Sleep(40 * time.Second) // Until its next checkpoint, the write-ahead log would bring the removed folders back.
	p.stop(broker.ErrAbort)
	for _, id := range replicas[1:] {
		for _, dir := range []string{"/a/", "/b/"} {
			must(p.t, p.nodes[id-1].FS.RemoveAll(dir+topic+"-0"))
		}
	}
	p.start()
	time.Sleep(10 * time.Second)
	_, err = p.admin.ElectLeaders(ctx, kadm.ElectLiveReplica, kadm.TopicsSet{topic: {0: {}}})
	must(p.t, err)
	p.note(uncleanLeader, "only node %d has %s, and lacks its last record", behind, topic)
	p.acked[topic], p.ends[topic] = kept, end
}

func (p *partial) awaitInSync() {
	for try := 0; ; try++ {
		time.Sleep(2 * time.Second)
		topics, err := p.admin.ListTopics(p.t.Context())
		quorum, unknown := (&kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
			{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
		}}).RequestWith(p.t.Context(), p.kafka)
		isWell := err == nil && unknown == nil && len(quorum.Topics) == 1 && len(quorum.Topics[0].Partitions[0].CurrentVoters) == 3
		if topics.EachPartition(func(at kadm.PartitionDetail) { isWell = isWell && len(at.ISR) == len(at.Replicas) }); isWell {
			return
		}
		if try == 60 {
			p.t.Fatalf("the cluster does not get well: %+v, %+v, %v", topics, quorum, errors.Join(err, unknown))
		}
	}
}

// strike gives each node a fate, and mixes the steps of all fates.
func (p *partial) strike() {
	var queues [][]func()
	if p.dice.IntN(3) == 0 {
		p.note("", "all nodes stop")
		p.killed = true
		p.stop(broker.ErrAbort)
	}
	victim, isAlone := 1+p.dice.IntN(len(p.nodes)), p.dice.IntN(2) == 0
	for id := 1; id <= len(p.nodes); id++ {
		var old vfs.FS
		stop := func() {
			p.note("", "node %d stops", id)
			cause := []error{nil, broker.ErrAbort}[p.dice.IntN(2)]
			p.killed = p.killed || cause != nil
			p.stopNode(id, cause)
		}
		lose := func() { p.note("", "node %d is lost", id); old, p.lost[id] = p.loseNode(id), true }
		start := func() { p.note("", "node %d starts", id); p.startNode(id) }
		fill := func() { p.restoreOne(id) }
		mix := func() { p.mixDisks(id, old) }
		fates := [][]func(){{start}, {stop, start}, {lose, start}, {lose, fill, start}, {lose, fill, start}, {lose, fill, start}, {lose, fill, mix, start}}
		if id == victim {
			fates = fates[3:]
		} else if isAlone {
			fates = fates[:2]
		}
		queues = append(queues, fates[p.dice.IntN(len(fates))])
	}
	for len(queues) > 0 {
		i := p.dice.IntN(len(queues))
		queues[i][0]()
		if queues[i] = queues[i][1:]; len(queues[i]) == 0 {
			queues = slices.Delete(queues, i, i+1)
		}
		time.Sleep([]time.Duration{0, 300 * time.Millisecond, 5 * time.Second}[p.dice.IntN(3)])
	}
}

// idOn returns the cluster id in a directory of a node, or "".
func (p *partial) idOn(id int, dir string) string {
	text, _ := vfs.ReadFile(p.nodes[id-1].FS, dir+"/meta.properties")
	_, clusterID, _ := strings.Cut(regexp.MustCompile(`cluster.id=.*`).FindString(string(text)), "=")
	return clusterID
}

func (p *partial) serves(id int) bool {
	r := p.runs[id-1]
	return r != nil && r.IsServing()
}

// restoreOne is an operator who reads no advice: after a refusal, he often adds the flag that overrides it.
func (p *partial) restoreOne(id int) {
	o, oldRuns := restore.Options{Choice: p.point, ReadOnly: p.dice.IntN(4) == 0}, false
	for other := 1; other <= len(p.nodes); other++ {
		oldRuns = oldRuns || p.serves(other) && !p.lost[other]
	}
	err := p.tryRestore(id, o)
	if err == nil && oldRuns && !o.ReadOnly && !p.taken {
		p.t.Errorf("the restore of node %d has taken the store from a cluster that runs", id)
	}
	if err != nil {
		p.note(restoreRefused, "the restore of node %d is refused: %v", id, err)
		if o.TakeOver = true; p.dice.IntN(4) == 0 || p.tryRestore(id, o) != nil {
			return
		}
		p.counts[storeTakenOver]++
	}
	p.taken, p.restored[id] = p.taken || !o.ReadOnly, true
	p.note("", "node %d is restored as %s", id, p.idOn(id, "/a"))
}

func (p *partial) mixDisks(id int, old vfs.FS) {
	if p.idOn(id, "/a") == "" {
		return
	}
	dir := []string{"/a", "/b"}[p.dice.IntN(2)]
	p.note(disksMixed, "node %d gets its old %s back", id, dir)
	moveDisk(p.t, old, p.nodes[id-1].FS, dir)
	if err := p.refusal(id); !strings.Contains(fmt.Sprint(err), neverMix) {
		p.t.Errorf("node %d has disks of two generations: %v", id, err)
	}
}

// hasMajority reports whether two of the three controllers have a metadata log of a cluster that they have not lost.
func (p *partial) hasMajority(clusterID string) bool {
	n := 0
	for id := 1; id <= 3; id++ {
		if p.idOn(id, "/a") == clusterID && (clusterID != p.firstID || !p.lost[id]) {
			n++
		}
	}
	return n >= 2
}

// checkCompleteOrRefused checks that a node ends only with advice, and that restored nodes serve exactly the restore point.
func (p *partial) checkCompleteOrRefused() {
	seeds, running := map[string][]string{}, map[string]bool{}
	for i, r := range p.runs {
		id := p.idOn(i+1, "/a")
		if r.HasStopped() {
			advice := neverMix + "|run moldau restore here"
			if !p.hasMajority(id) {
				advice += "|it needs a majority of the controllers"
			}
			if p.note(nodeRefused, "node %d has ended: %v", i+1, r.Wait()); !regexp.MustCompile(advice).MatchString(fmt.Sprint(r.Wait())) {
				p.t.Errorf("node %d ends without advice: %v", i+1, r.Wait())
			}
			continue
		}
		if running[id] = true; p.serves(i + 1) {
			seeds[id] = append(seeds[id], fmt.Sprintf("n%d:9092", i+1))
			if lineage.Of(id).Generation > 0 && !p.restored[i+1] { // Its partition of "single" would stay offline, although the backup has it.
				p.t.Errorf("node %d serves in %s, and was not restored", i+1, id)
			}
		}
		if !p.lost[i+1] && !slices.ContainsFunc([]string{"/a", "/b"}, func(dir string) bool { return p.idOn(i+1, dir) == p.firstID }) {
			p.t.Errorf("node %d has become a part of %s", i+1, id)
		}
	}
	if delete(running, ""); len(running) > 1 {
		p.counts[sideBySide]++
	}
	for id, addresses := range seeds {
		if len(addresses) < 2 {
			continue
		}
		cl := p.client(kgo.SeedBrokers(addresses...))
		if lineage.Of(id).Generation == 0 {
			resp, err := backupstate.NewRequest().RequestWith(p.t.Context(), cl.SeedBrokers()[0])
			must(p.t, err)
			if s, _ := backupstate.Get(resp); p.taken && s.Trouble == "" && s.Age < 10*time.Second {
				p.t.Errorf("%s has lost the store, and says: %v", id, s)
			}
			continue
		}
		ends, _ := kadm.NewClient(cl).ListEndOffsets(p.t.Context(), "single") // Those of missing brokers have errors.
		ends.Each(func(end kadm.ListedOffset) {
			if end.Err == nil && end.Offset != 1 {
				p.t.Errorf("single-%d of %s ends at offset %d", end.Partition, id, end.Offset)
			}
		})
		p.note(restoredServes, "%v serve as %s", addresses, id)
		for topic, records := range p.verified { // A partition may wait for a replica that was not restored.
			if got := p.read(topic, kgo.SeedBrokers(addresses...)); got != "" && got != strings.Join(records, " ") {
				p.t.Errorf("%s of %s has %q, want %q", topic, id, got, records)
			}
		}
	}
}

// keepOldCluster follows the advice for that case. The cluster must have lost nothing, and its backup must go on.
func (p *partial) keepOldCluster() {
	p.note(oldKept, "the operator keeps the old cluster")
	for id := range p.lost {
		if p.idOn(id, "/a") != p.firstID || p.idOn(id, "/b") != p.firstID {
			p.loseNode(id)
		}
	}
	if p.taken {
		p.counts[takeoverUndone]++
		must(p.t, p.undo(1))
	}
	if p.start(); p.killed && len(p.lost) > 0 { // Only the operator knows that the lost disk will not come back.
		p.acceptLosses(nil)
	} else if len(p.lost) > 0 {
		p.acceptLosses(p.singleReplicas())
	}
	p.awaitInSync()
	p.write("plain", "tiered", "later")
	expectTopics(p.cluster, p.acked)
	for try := 0; ; try++ {
		time.Sleep(5 * time.Second)
		local, err := p.admin.ListLocalLogStartOffsets(p.t.Context(), "tiered")
		s := p.backupState()
		if err == nil && local["tiered"][0].Offset == p.ends["tiered"] && s.Known && !s.IsLate() && s.Trouble == "" {
			must(p.t, restore.Verify(p.t.Context(), p.store, restore.Choice{}, io.Discard))
			return
		}
		if try == 20 {
			p.t.Fatalf("the backup is %+v, and the disk of the tiered topic begins at %+v: %v", s, local, err)
		}
	}
}

// restoreAll follows the guide for a cluster that is lost.
func (p *partial) restoreAll() {
	p.note(restoredKept, "the operator restores all nodes")
	for id := 1; id <= len(p.nodes); id++ {
		p.loseNode(id)
	}
	o := restore.Options{Choice: p.point, StartOver: true}
	for _, i := range p.dice.Perm(len(p.nodes)) {
		must(p.t, p.tryRestore(i+1, o))
	}
	p.start()
	p.awaitInSync()
	expectTopics(p.cluster, p.verified)
}
