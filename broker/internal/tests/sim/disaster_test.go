package sim

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	backupcore "github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file has disasters. All nodes, disks and clients are lost at once, and only the store is left. Package restore
// fills new disks from it. The run goes on with the restored cluster, whose history is that of the old one up to the restore point.

var disasterCount = flag.Int("sim.disasters", disastersPerSeed, "how many disasters to play, at least")

// disaster is the action of a plan. It needs faultPlan.Backup.
const disaster coveragePoint = "disaster"

const disastersPerSeed = 6

// storeURL only switches features on. The store is objectstore.Mem.
const storeURL = "s3://simulated"

// These must happen in runs with disasters.
const (
	restoreAborts      coveragePoint = "a restore aborts a transaction"
	restoreLosesCommit coveragePoint = "a restore loses a transaction that was committed after the restore point"
	restoreKeepsTiered coveragePoint = "a restore leaves tiered records in the store"
	restoreRepeated    coveragePoint = "a restore fails or is interrupted, and goes on"
	restoreOfOlder     coveragePoint = "a restore takes the restore point of an earlier generation"
	nodeNotRestored    coveragePoint = "a node joins the restored cluster with an empty disk"
	disasterInFailover coveragePoint = "a disaster comes while a node is down, or a partition lacks a replica"
)

var disasterSituations = []coveragePoint{
	disaster, disasterInFailover, restoreAborts, restoreLosesCommit, restoreKeepsTiered, restoreRepeated, restoreOfOlder, nodeNotRestored,
	leaderFromISR, controllerChanged, readFromBucket, consistentPoint, inconsistentPoint,
}

// coveringDisasters is large enough to reach each of disasterSituations many times.
const coveringDisasters = 100

// TestDisasters plays seeds until they have had the number of disasters in -sim.disasters.
func TestDisasters(t *testing.T) {
	slow.Test(t)
	counts, seed := map[coveragePoint]int{}, *firstSeed
	for ; counts[disaster] < *disasterCount; seed++ {
		p := disasterPlan(seed)
		res := p.run(t, nil)
		if res.failure != nil {
			t.Errorf("seed %d violates %s", seed, res.failure)
			logMinimalPlan(t, p, res.failure)
			return
		}
		if seed == *firstSeed && *twice > 0 && p.run(t, nil).digest != res.digest {
			t.Errorf("seed %d is not deterministic", seed)
		}
		for s, n := range res.counts {
			counts[s] += n
		}
	}
	t.Logf("%d seeds without a torn transaction, a group ahead of its records, or a restored cluster that stands still", seed-*firstSeed)
	for _, s := range disasterSituations {
		if t.Logf("%8d %s", counts[s], s); counts[s] == 0 && *disasterCount >= coveringDisasters {
			t.Errorf("never happened: %s", s)
		}
	}
}

// disasterPlan returns the plan of a seed. Odd seeds have tiered topics. The clock of the plan stands still from each
// disaster until the restored cluster has passed its checks.
func disasterPlan(seed uint64) faultPlan {
	r, p := rand.New(rand.NewPCG(seed, 4)), faultPlan{Seed: seed, Scope: acceptedLoss, Backup: true}
	kinds := []coveragePoint{"elect", "strand markers"}
	for range 3 {
		kinds = append(kinds, pick[coveragePoint](r, "kill", "power cut", "stop", "pause", "isolate", "lose", "delay", "reassign", "late images", "make topic again",
			"replace disk", "unclean election", "clock jump"))
	}
	if seed%2 == 1 {
		p.Seed += tieredSeeds
		kinds = append(kinds, "delete records", pick(r, slices.Sorted(maps.Keys(tieredActions))...))
	}
	at := 0
	for range disastersPerSeed {
		end := at + 500 + r.IntN(6000)
		for at += r.IntN(1500); at < end; at += r.IntN(2000) {
			p.Operations = append(p.Operations, operation{
				AtMs: at, Action: pick(r, kinds...), Target: pick(r, "controller", "leader", "leader", "replica"),
				Part: partitionIndex(r.IntN(int(sparePart))), ForMs: r.IntN(pick(r, 500, 3000)), Traffic: allTraffic, Dice: r.Uint64N(1000),
			})
		}
		at = end
		p.Operations = append(p.Operations, operation{AtMs: at, Action: disaster, Dice: r.Uint64N(1000)})
	}
	return p
}

// playDisasters plays a plan up to its last disaster. It returns the rest, and the least time for it in milliseconds.
func (w *simulation) playDisasters(operations []operation) (rest []operation, forMs int) {
	began, forMs := 0, faultsMs
	for _, op := range operations {
		if op.AtMs -= began; op.Action != disaster {
			rest = append(rest, op)
			continue
		}
		for _, before := range rest {
			w.schedule(nil, millis(before.AtMs), func() { w.runOperation(before) })
		}
		w.runFor(millis(op.AtMs))
		w.surviveDisaster(rand.New(rand.NewPCG(op.Dice, 2)))
		began, rest, forMs = began+op.AtMs, nil, 0
	}
	w.backup.refusesPoints.Store(false)
	return rest, forMs
}

// lostCluster is what the checks remember of a generation.
type lostCluster struct {
	history  commitHistory
	dataEnds map[int64][dataParts]int64
}

func (w *simulation) surviveDisaster(dice *rand.Rand) {
	if w.checkRestorePoints(); w.backup.newest == nil {
		return // There is no backup yet.
	}
	w.tracef("all nodes are lost")
	w.countCoverage(disaster)
	transactions, lostGeneration := w.load.transactions, w.backup.generation
	w.loseEverything()
	point := w.restoreNodes(dice)
	if point.Name.Generation < lostGeneration {
		w.countCoverage(restoreOfOlder)
	}
	w.rewindHistory(point)
	w.backup.refusesPoints.Store(dice.IntN(6) == 0) // The next disaster finds tiered records of this generation, but no restore point.
	if n := pick(dice, w.nodes...); dice.IntN(4) == 0 {
		w.countCoverage(nodeNotRestored)
		w.giveNewDisk(n) // It keeps the snapshot, as if it had copied that from the leader.
	}
	for _, i := range dice.Perm(len(w.nodes)) {
		w.startProcess(w.nodes[i])
	}
	w.runUntilHealthy()
	if slices.Contains(w.history.assigned[:], nil) { // The restore point is from a time without some topic.
		w.createTopics()
		w.runUntilHealthy()
	}
	w.checkRestoredLogs(point)
	w.checkRestoredClients(transactions)
}

func (w *simulation) loseEverything() {
	if slices.ContainsFunc(w.nodes, func(n *node) bool { return n.running == nil }) ||
		slices.ContainsFunc(w.history.assigned[:], func(a *controller.Partition) bool { return len(a.ISR) < len(a.Replicas) }) {
		w.countCoverage(disasterInFailover)
	}
	for i, n := range w.nodes {
		if n.running != nil {
			n.running.stopGoroutines()
		}
		w.nodes[i] = &node{id: n.id, disk: vfs.NewMemFS(), election: kraft.NoElection, disks: n.disks, second: secondDisk{formats: n.second.formats}}
	}
	w.backup.lost[w.backup.generation] = &lostCluster{w.history, w.backup.dataEnds}
	w.clients.dead = true
	w.backup.refusesPoints.Store(false)
	w.clients, w.queue, w.network, w.voters, w.load, w.onJoin = &process{node: &node{}, w: w}, nil, network{}, voterHistory{}, workload{}, nil
}

// restoreNodes follows docs/guide/restore.md: a preview on one node, and then the restore of its restore point on each.
func (w *simulation) restoreNodes(dice *rand.Rand) *catalog.RestorePoint {
	ctx, r := context.Background(), backupcore.Reader{Store: w.backup.store, Tries: 1}
	listing, err := r.List(ctx, "")
	must(err)
	var o restore.Options
	times := listing.Times(time.Now())
	at := times[w.backup.newest.Name].Add(-millis(dice.IntN(3000)))
	if _, ok := listing.Newest(func(n catalog.Name) bool { return n.Consistent && !times[n].After(at) }); dice.IntN(4) == 0 && ok {
		o.At = at
	}
	o.StartOver = true // The last disaster may have restored the same restore point.
	words := strings.Fields(w.runRestore(w.nodes[0], o, dice))
	o.RestorePoint, o.Apply = words[len(words)-2], true
	for _, n := range w.nodes {
		w.tracef("%s", w.runRestore(n, o, dice))
		n.disk = n.disk.SimulateCrash(dice, vfs.CrashLoseAll) // The restore must have synced all.
		n.boots++
		n.checkNoTransactionIsOpen()
		n.snapshot = readRestoredSnapshot(n.disk)
		if !n.snapshot.equals(w.nodes[0].snapshot) {
			failInvariant("equal restores", "nodes 1 and %d have different metadata", n.id)
		}
	}
	name, _ := catalog.ParseName(o.RestorePoint)
	point, err := r.Load(ctx, listing, name)
	must(err)
	return point
}

// checkNoTransactionIsOpen looks at the restored disk, because a running leader would end such a transaction by itself.
func (n *node) checkNoTransactionIsOpen() {
	for k := range partitionIndex(dataParts) {
		isOpen := map[int64]bool{}
		for _, b := range splitBatches(n.storedBytes(k)) {
			isOpen[b.ProducerID()] = b.IsTransactional() && !b.IsControl()
		}
		if slices.Contains(slices.Collect(maps.Values(isOpen)), true) {
			failInvariant("restored records", "the restore leaves a transaction open in %s on node %d", parts[k], n.id)
		}
	}
}

// runRestore repeats a restore that the faulty store or the operator has stopped. It returns the report.
func (w *simulation) runRestore(n *node, o restore.Options, dice *rand.Rand) string {
	o.Node = broker.Config{FS: bootedDisk{n.disk, n.boots}, Plugins: []broker.Plugin{&testcluster.Hooks{Remote: w.backup.store.With(w.storeFault)}}, Settings: map[string]string{
		"node.id": fmt.Sprint(n.id), "process.roles": "broker", "controller.quorum.voters": "1@node:1,2@node:2,3@node:3",
		"controller.listener.names": "CONTROLLER", "listeners": "PLAINTEXT://node:9092", "log.dirs": firstDir,
		"moldau.remote.url": storeURL, "moldau.backup.enable": "true",
	}}
	o.Node.DialFunc = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	if n.id <= voterCount {
		o.Node.Settings["process.roles"] += ",controller"
		o.Node.Settings["listeners"] += fmt.Sprint(",CONTROLLER://node:", n.id)
	}
	if hasTwoDisks(w.seed) {
		o.Node.Settings["log.dirs"] += "," + secondDir
	}
	patience := time.Hour
	if dice.IntN(12) == 0 {
		patience = millis(dice.IntN(1000))
	}
	for tries := 1; ; tries++ {
		var report strings.Builder
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		err := restore.Node(ctx, o, &report)
		if cancel(); err == nil {
			return report.String()
		}
		if tries == 8 {
			failInvariant("progress of the restore", "node %d: %v", n.id, err)
		}
		w.countCoverage(restoreRepeated)
		patience = time.Hour
		w.runFor(300 * time.Millisecond)
	}
}

// metadataSnapshot is the snapshot with which the metadata log of a restored node begins. It is zero on other nodes.
type metadataSnapshot struct {
	kraft.SnapshotID
	batches []batch.Batch
}

func readRestoredSnapshot(disk vfs.FS) (s metadataSnapshot) {
	scan, err := quorum.ScanLog(disk, filepath.Join(firstDir, datadir.MetadataDir), true, func(b batch.Batch, _ bool) {
		s.batches = append(s.batches, slices.Clone(b))
	})
	must(err)
	if scan.Corruption != "" || !scan.HasSnapshot {
		failInvariant("sound files", "the restored metadata log: %+v", scan)
	}
	s.SnapshotID = kraft.SnapshotID{End: scan.End, Epoch: scan.Epoch}
	return s
}

// equals leaves out the headers of the batches, which have the time of the restore.
func (s metadataSnapshot) equals(o metadataSnapshot) bool {
	return s.SnapshotID == o.SnapshotID && slices.EqualFunc(s.batches, o.batches, func(a, b batch.Batch) bool {
		return bytes.Equal(a[batch.HeaderLen:], b[batch.HeaderLen:])
	})
}

func (s metadataSnapshot) newImageBuilder() *controller.ImageBuilder {
	images := controller.NewImageBuilder(clusterID, nil)
	for _, b := range s.batches {
		_, err := coordinator.ReplayBatch(images, b)
		must(err)
	}
	return images
}

// openLog does for a log that begins with this snapshot what quorum.Open does.
func (s metadataSnapshot) openLog(log *logstore.Log) kraft.LogSummary {
	if log.EndOffset() < s.End {
		must(log.TruncateFully(s.End))
	}
	end := log.EndOffset()
	return kraft.LogSummary{Start: s.End, End: end, Flushed: max(s.End, min(log.FlushedOffset(), end)), Newest: s.SnapshotID, Oldest: s.SnapshotID}
}

// rewindHistory keeps what was committed up to the restore point. The usual invariants then compare each restored replica with it.
func (w *simulation) rewindHistory(point *catalog.RestorePoint) {
	old, snapshot := w.backup.lost[point.Name.Generation], w.nodes[0].snapshot
	w.history = commitHistory{
		metadata: committedLog{end: snapshot.End}, sequences: map[sequenceKey]int32{}, leaders: map[int32]int32{}, images: snapshot.newImageBuilder(),
	}
	im, _ := snapshot.newImageBuilder().Image(snapshot.End, -1, snapshot.Epoch)
	w.backup.generation, w.backup.dataEnds, w.bucket = im.Restored().Generation, maps.Clone(old.dataEnds), bucket{Mem: w.bucket.Mem}
	w.checkNumbersAreNew(im)
	for k, id := range old.history.topicIDs {
		p, ok := point.Partitions[catalog.ID{Topic: id}]
		if !ok {
			continue
		}
		log := committedLog{batches: maps.Clone(old.history.parts[k].batches), end: p.End()}
		maps.DeleteFunc(log.batches, func(base int64, _ batch.Batch) bool { return base >= log.end })
		log.appended = map[batchKey]batch.Batch{}
		for base, b := range log.batches {
			log.appended[batchKey{b.LeaderEpoch(), base}] = b
		}
		w.history.topicIDs[k], w.history.parts[k] = id, log
		if k < dataParts {
			w.bucket.deleted[k] = p.LogStart // What was deleted after the restore point is back.
		}
		if p.LogStart < p.Start {
			w.countCoverage(restoreKeepsTiered)
			w.bucket.restored[k] = p.Start
		}
	}
}

// checkNumbersAreNew checks the numbers that a surviving client or node could compare with its own.
func (w *simulation) checkNumbersAreNew(im *controller.Image) {
	for generation, lost := range w.backup.lost {
		then := lost.history.image
		if generation == w.backup.generation {
			continue // It has left nothing in the store, so the restore takes it for one that has not run.
		}
		if im.Offset <= then.Offset || im.NextProducerID() < then.NextProducerID() {
			failInvariant("new numbers", "the restored cluster repeats metadata offsets or producer ids of generation %d", generation)
		}
		for t := range im.Topics() {
			if old, ok := then.TopicByID(t.ID); ok && t.Partitions[0].LeaderEpoch <= old.Partitions[0].LeaderEpoch {
				failInvariant("new numbers", "the restored %s repeats leader epochs of generation %d", t.Name, generation)
			}
		}
	}
}

// checkRestoredLogs checks what the restored cluster has committed before any client has come.
func (w *simulation) checkRestoredLogs(point *catalog.RestorePoint) {
	var ends [offsetsPart + 1]int64
	for k := range offsetsPart + 1 {
		log := &w.history.parts[k]
		ends[k] = point.Partitions[catalog.ID{Topic: w.history.topicIDs[k]}].End()
		for at := ends[k]; at < log.end; at++ {
			if b := log.batches[at]; b == nil || !b.IsControl() || isCommitMarker(b) {
				failInvariant("restored records", "%s has something else than an abort marker at offset %d, after the restore point", parts[k], at)
			}
			w.countCoverage(restoreAborts)
		}
	}
	w.checkOneMoment(point.Name, ends)
}

// checkRestoredClients lets consumers read all records, and compares the groups' offsets with the transactions that
// they see. Then it lets the producers in, and waits until they have got a transaction and an offset committed.
func (w *simulation) checkRestoredClients(transactions map[string]*transaction) {
	w.startClients()
	w.startBackupChecks()
	w.load.transactions, w.load.paused = transactions, true
	acknowledged := map[*transaction]bool{}
	for _, t := range transactions {
		acknowledged[t], t.committed, t.seen = t.committed, false, 0
	}
	for k := range partitionIndex(dataParts) {
		log := &w.history.parts[k]
		for base, b := range log.batches {
			if !b.IsTransactional() || b.IsControl() {
				continue
			}
			if _, aborted := log.outcomeOf(b); !aborted {
				t := w.transactionOf(b)
				if t.committed, acknowledged[t] = true, false; base < w.bucket.deleted[k] { // The consumers begin later.
					t.seen++
				}
			}
		}
	}
	if slices.Contains(slices.Collect(maps.Values(acknowledged)), true) {
		w.countCoverage(restoreLosesCommit)
	}
	w.runUntilHealthy()
	w.checkTransactions()
	w.runUntilHealthy()

	w.load.paused = false
	before := maps.Clone(w.counts)
	for limit := w.now() + healingTime; w.counts[txnCommitted] == before[txnCommitted] || w.counts[offsetCommitted] == before[offsetCommitted]; {
		if w.runFor(250 * time.Millisecond); w.now() > limit {
			failInvariant("progress", "the restored cluster commits no transaction, or no offset")
		}
	}
}

// storedTopicSettings returns what a restore must know about a topic. The simulated brokers use topicConfig instead.
func (w *simulation) storedTopicSettings(topic string) (settings []kmsg.CreateTopicsRequestTopicConfig) {
	if w.isFlushed(topic) {
		return []kmsg.CreateTopicsRequestTopicConfig{{Name: "flush.messages", Value: new("1")}}
	}
	if w.backup == nil {
		return nil
	}
	set := func(name, value string) {
		settings = append(settings, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	c := w.topicConfig(topic).Log
	set("internal.segment.bytes", strconv.FormatInt(c.SegmentBytes, 10))
	set("remote.storage.enable", strconv.FormatBool(c.Tiered))
	if c.Compact {
		set("cleanup.policy", "compact")
	}
	return settings
}

const restoreDir = "broker/restore/"

// restoreFaults break one rule of the restore each. TestDisasters must find them.
var restoreFaults = []injectedBug{
	{"a restore takes an inconsistent restore point", []sourceEdit{{restoreDir + "source.go", "n.Consistent || c.AllowInconsistent", "FAULT || CODE"}}},
	{"a restore trusts the bytes of the store", []sourceEdit{{backupDir + "extents.go", "catalog.Checksum(data) != e.CRC", "!FAULT && CODE"}}},
	{"a restore leaves transactions open", []sourceEdit{{restoreDir + "logs.go", "producer.TxnFirst < 0", "FAULT || CODE"}}},
	{"a restore commits open transactions", []sourceEdit{{restoreDir + "logs.go", "fields, false, max(", "fields, FAULT, max("}}},
	{"a restore keeps the leader epochs", []sourceEdit{
		{restoreDir + "metadata.go", "p.PartitionEpoch += r.gaps() * epochGap", "CODE; if FAULT { p.LeaderEpoch -= r.gaps() * epochGap }"},
	}},
	{"a restore gives producer ids out again", []sourceEdit{
		{restoreDir + "metadata.go", "int64(r.gaps())*producerIDGap", "map[bool]int64{false: CODE}[FAULT]"},
	}},
	{"a restore forgets the tiered records", []sourceEdit{{restoreDir + "tiered.go", "if t.start == t.end {", "if FAULT || t.start == t.end {"}}},
	{"a restored leader keeps what was tiered after the restore point", []sourceEdit{
		{"logstore/remote/manifest/writer.go", "l.Truncate(at, entries)", "if !FAULT { CODE }"},
	}},
}
