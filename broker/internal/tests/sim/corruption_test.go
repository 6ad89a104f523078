package sim

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file changes, zeroes, cuts off and deletes the files of a node. It spares only the metadata log and meta.properties,
// whose readers are not simulated.
//
// The checks do not read the logs of such a node, because a log would then find its corruption earlier than in
// production. They judge what its readers get. When the node has scrubbed its logs and takes them for whole, they compare
// all of them with the history again.

var (
	segmentCorrupted   = newCoveragePoint("a segment is corrupted")
	compactedCorrupted = newCoveragePoint("a segment of a compacted log is corrupted")
	journalCorrupted   = newCoveragePoint("a journal is corrupted")
	sumsCorrupted      = newCoveragePoint("a file of sums is corrupted")
	otherFileCorrupted = newCoveragePoint("an index, a snapshot or a checkpoint is corrupted")
	readRefused        = newCoveragePoint("a read is refused at corrupt records")
	corruptionRepaired = newCoveragePoint("a corrupted node is whole again")
)

// bootedDisk tells the log store whether the machine has lost its power since the last start.
type bootedDisk struct {
	*vfs.MemFS

	boots int
}

func (d bootedDisk) BootID() string { return fmt.Sprint("boot ", d.boots) }

// hasLargeSegments reports whether the segments of a partition have several chunks. Only those have a file of sums.
func (w *simulation) hasLargeSegments(topic string) bool {
	return w.seed%5 == 1 && topic == parts[0] && w.backup == nil && !isTiered(w.seed)
}

// corruptSegment corrupts a segment while the node is down.
func (a action) corruptSegment() {
	a.changeWhileDown(func(bool) { a.corruptOneOf(a.segmentFiles(a.Part)) })
}

// corruptFiles corrupts several files of a partition and of its data directory while the node is down.
func (a action) corruptFiles() {
	a.changeWhileDown(func(bool) { a.corruptSeveral(1 + a.dice.IntN(6)) })
}

// corruptJournal also corrupts other files, because only the journal could have shown that.
func (a action) corruptJournal() {
	a.changeWhileDown(func(bool) {
		a.corruptOneOf([]string{path.Join(path.Dir(a.logDir(a.Part)), logstore.JournalFile)})
		a.corruptOneOf(a.segmentFiles(a.Part))
		a.corruptSeveral(a.dice.IntN(6))
	})
}

func (a action) corruptSeveral(count int) {
	dir := a.logDir(a.Part)
	for range count {
		a.corruptOneOf(a.ofOneKind(a.filesIn(pick(a.dice, dir, dir, path.Dir(dir)))))
	}
}

// ofOneKind returns the files with a drawn extension, so that rare kinds are hit as often as the others.
func (a action) ofOneKind(files []string) []string {
	kinds := map[string][]string{}
	for _, file := range files {
		kinds[path.Ext(file)] = append(kinds[path.Ext(file)], file)
	}
	if len(kinds) == 0 {
		return nil
	}
	return kinds[pick(a.dice, slices.Sorted(maps.Keys(kinds))...)]
}

// rot corrupts a file in running replicas of a partition, and scrubs them.
func (a action) rot() {
	a.rotReplicas(pick(a.dice, []int32{a.id}, a.w.history.assigned[a.Part].Replicas), func(b action) []string {
		return pick(a.dice, b.segmentFiles(a.Part), b.segmentFiles(a.Part), b.ofOneKind(b.filesIn(b.logDir(a.Part))))
	})
}

// rotNewEpoch corrupts the first batches of a new leader epoch, and kills all nodes before they have stored that epoch.
func (a action) rotNewEpoch() {
	w := a.w
	a.Part %= dataParts
	at := w.history.assigned[a.Part]
	others := slices.DeleteFunc(slices.Clone(at.Replicas), func(id int32) bool { return id == at.Leader })
	if len(at.ISR) != replicationFactor || len(at.Replicas) != replicationFactor {
		return
	}
	w.reassignAndElect(a.Part, append(others, at.Leader))
	w.clients.after(millis(100+a.dice.IntN(500)), func() {
		if !w.load.stopping && a.admit(disturbance) {
			a.rotReplicas(pick(a.dice, others[:1], others[1:], at.Replicas), func(b action) []string {
				files := b.segmentFiles(a.Part)
				return files[max(len(files)-1, 0):]
			})
			a.killAll()
		}
	})
}

// rotAtPowerCut cuts the power of a leader. Before it is fenced, its followers find corruption.
func (a action) rotAtPowerCut() {
	at := a.w.history.assigned[a.Part]
	if at.Leader < 0 || a.w.nodes[at.Leader-1].running == nil || !a.admit(destruction) {
		return
	}
	a.process, a.ForMs = a.w.nodes[at.Leader-1].running, a.ForMs+int(sessionTimeout.Milliseconds())
	a.cutPower()
	a.rotReplicas(at.Replicas, func(b action) []string { return b.segmentFiles(a.Part) })
}

func (a action) rotReplicas(ids []int32, candidates func(action) []string) {
	w := a.w
	for _, id := range ids {
		a.process = w.nodes[id-1].running
		if a.replica(a.Part) != nil && !a.hasOfflineDisk() && a.admit(destruction) {
			w.checkInvariants(a.process)
			a.corruptOneOf(candidates(a))
			a.scrubAll()
		}
	}
}

func (a action) corruptOneOf(files []string) {
	if len(files) == 0 {
		return
	}
	file := pick(a.dice, files...)
	content, err := vfs.ReadFile(a.disk, file)
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	must(err)
	how, at := "deleted", 0
	if len(content) > 0 {
		how, at = pick(a.dice, "bit", "bit", "zeros", "cut", "deleted"), a.positionIn(file, content)
	}
	a.w.tracef("node %d has %s at byte %d of %d in %s", a.id, how, at, len(content), file)
	a.w.countCoverage(a.w.coverageOfCorrupt(file, a.Part))
	if a.isBroker() { // A controller has nothing to scrub.
		a.corruptFilePaths = append(slices.Clip(a.corruptFilePaths), file)
	}
	if ext := path.Ext(file); ext == ".index" || ext == ".timeindex" {
		a.hadCorruptIndex[a.Part] = true
	}
	if path.Ext(file) == ".log" && (how == "cut" || how == "deleted") {
		a.hadTruncatedSegment[a.Part] = true
	}
	switch how {
	case "bit":
		content[at] ^= 1 << a.dice.IntN(8)
		a.overwrite(file, content)
	case "zeros":
		clear(content[at:min(at+1+a.dice.IntN(512), len(content))])
		a.overwrite(file, content)
	case "cut":
		a.overwrite(file, content[:at])
	default:
		must(errors.Join(a.disk.Remove(file), a.disk.SyncDir(path.Dir(file))))
	}
}

// positionIn prefers the places at which Kafka's checksum shows nothing: the beginning of a batch, above all of the last ones.
func (a action) positionIn(file string, content []byte) int {
	batches := splitBatches(content)
	if path.Ext(file) != ".log" || len(batches) == 0 {
		return a.dice.IntN(len(bytes.TrimRight(content, "\x00"))+1) % len(content) // The journal ends with its reserve.
	}
	i := pick(a.dice, a.dice.IntN(len(batches)), max(len(batches)-1-a.dice.IntN(2), 0))
	const lowestOffsetByte, uncheckedBytes = 7, 17
	return len(slices.Concat(batches[:i]...)) + pick(a.dice, 0, lowestOffsetByte, a.dice.IntN(uncheckedBytes), a.dice.IntN(len(batches[i])))
}

func (w *simulation) coverageOfCorrupt(file string, k partitionIndex) coveragePoint {
	switch ext := path.Ext(file); {
	case ext == ".log" && w.isCleaned(k):
		return compactedCorrupted
	case ext == ".log":
		return segmentCorrupted
	case ext == ".sums":
		return sumsCorrupted
	case path.Base(file) == logstore.JournalFile:
		return journalCorrupted
	}
	return otherFileCorrupted
}

// overwrite changes a file. In half of the cases it keeps the modification time, as a faulty disk does.
func (a action) overwrite(path string, content []byte) {
	if info, err := a.disk.Stat(path); err == nil && a.dice.IntN(2) == 0 {
		a.disk.SetClock(info.ModTime)
		defer a.disk.SetClock(time.Now)
	}
	f, err := a.disk.OpenFile(path, os.O_RDWR, 0)
	must(err)
	_, err = f.WriteAt(content, 0)
	must(errors.Join(err, f.Truncate(int64(len(content))), f.Sync(), f.Close()))
}

// logDir returns the directory of a partition. It need not exist.
func (n *node) logDir(k partitionIndex) string {
	dir := path.Join(secondDir, parts[k]+"-0")
	if _, err := n.disk.Stat(dir); err == nil {
		return dir
	}
	return path.Join(firstDir, parts[k]+"-0")
}

func (n *node) filesIn(dir string) (paths []string) {
	entries, _ := n.disk.ReadDir(dir) // The node may have no such log.
	for _, e := range entries {
		if !e.IsDir() && e.Name() != "meta.properties" {
			paths = append(paths, path.Join(dir, e.Name()))
		}
	}
	return paths
}

func (n *node) segmentFiles(k partitionIndex) []string {
	return slices.DeleteFunc(n.filesIn(n.logDir(k)), func(file string) bool { return path.Ext(file) != ".log" })
}

// storedBytes returns the content of the node's segments of a partition. It leaves out a corrupted one, because no checksum
// may vouch for its other batches.
func (n *node) storedBytes(k partitionIndex) (stored []byte) {
	for _, file := range n.segmentFiles(k) {
		if !slices.Contains(n.corruptFilePaths, file) {
			content, err := vfs.ReadFile(n.disk, file)
			must(err)
			stored = append(stored, slices.Concat(splitBatches(content)...)...)
		}
	}
	return stored
}

func (n *node) isCorrupted() bool { return len(n.corruptFilePaths) > 0 }

func (n *node) hasLostJournal() bool {
	return slices.ContainsFunc(n.corruptFilePaths, func(file string) bool { return path.Base(file) == logstore.JournalFile })
}

// bytesBelow returns the content of all files below a directory.
func (n *node) bytesBelow(dir string) (all []byte) {
	entries, _ := n.disk.ReadDir(dir) // Most nodes have no second disk.
	for _, e := range entries {
		if e.IsDir() {
			all = append(all, n.bytesBelow(path.Join(dir, e.Name()))...)
		} else if !strings.HasSuffix(e.Name(), ".deleted") {
			content, err := vfs.ReadFile(n.disk, path.Join(dir, e.Name()))
			must(err)
			all = append(all, content...)
		}
	}
	return all
}

// validBatches returns the committed batches in the segments of a corrupted node, wherever they are in the files.
func (p *process) validBatches() (found []batch.Batch) {
	for k := range sparePart { // The spare topic may have been deleted.
		l, from := &p.w.history.parts[k], int64(0)
		if k < dataParts {
			from = max(p.w.bucket.deleted[k], p.w.bucket.evicted[k])
		}
		for _, file := range p.segmentFiles(k) {
			content, err := vfs.ReadFile(p.disk, file)
			must(err)
			for offset := from; offset < l.end; offset++ {
				if b := l.batches[offset]; b != nil && bytes.Contains(content, b) {
					found = append(found, b)
				}
			}
		}
	}
	return found
}

// checkStartKeeps checks that a start has left the valid batches somewhere on the disk.
func (p *process) checkStartKeeps() {
	if len(p.validAtStart) == 0 {
		return
	}
	left := append(p.bytesBelow(firstDir), p.bytesBelow(secondDir)...)
	for _, b := range p.validAtStart {
		if !bytes.Contains(left, b) {
			failInvariant("nothing destroyed", "the start of node %d has deleted a valid batch at offset %d", p.id, b.BaseOffset())
		}
	}
	p.validAtStart = nil
}

// attendToCorruption is called with each maintenance. Consumers read the old records of a corrupted node for some time
// before its scrub comes.
func (p *process) attendToCorruption() {
	switch {
	case !p.isCorrupted() || p.hasOfflineDisk():
	case p.hasScrubbed && p.hasWholeReplicas():
		p.w.tracef("node %d is whole again", p.id)
		p.w.countCoverage(corruptionRepaired)
		p.corruptFilePaths, p.checked = nil, [partCount]verifyCursor{}
		for k := range partitionIndex(dataParts) {
			if r := p.replica(k); r != nil && isTiered(p.w.seed) {
				p.checkKnowsProducers(k, r)
			}
		}
	case p.w.rand.IntN(3) == 0:
		for k := range partCount {
			p.readLocalRecords(k)
		}
	case p.w.rand.IntN(3) == 0: //nolint:gocritic // A second draw.
		p.scrubAll()
	}
}

// readLocalRecords is a consumer that reads a replica until it gets an error or no more records.
func (p *process) readLocalRecords(k partitionIndex) {
	r := p.replica(k)
	if r == nil || r.ID().TopicID != p.w.history.topicIDs[k] {
		return
	}
	for offset, last := r.Log().LocalStartOffset(), int64(-1); offset > last; {
		res := readReplica(r, reads.Request{
			Offset: offset, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 12, MinOne: true, Isolation: replica.Committed, AnyReplica: true,
		})
		if gap, ok := errors.AsType[*logstore.CorruptRangeError](res.err); ok {
			p.w.onReadRefused(p, gap)
		}
		last, offset = offset, p.w.checkRead(k, offset, replica.Committed, res)
	}
}

// onReadRefused checks that a fault explains the corruption.
func (w *simulation) onReadRefused(p *process, gap *logstore.CorruptRangeError) {
	w.countCoverage(readRefused)
	if !p.isCorrupted() && !w.history.hasLoss {
		failInvariant("no failure", "no file of node %d is corrupted, but %v", p.id, gap)
	}
}
