package faults

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration/history"
)

// More positions in a record batch.
const (
	batchCRCAt             = 17
	batchLastDeltaAt       = 23
	batchProducerAt        = 43
	transactionalAttribute = 0x10
)

// wholeBatch is a batch with a right checksum. Its copies on all replicas are equal.
type wholeBatch struct {
	partition history.Partition
	bytes     string
}

func (b wholeBatch) number(at, size int) (n int64) {
	for _, c := range []byte(b.bytes[at : at+size]) {
		n = n<<8 | int64(c)
	}
	return n
}

func (b wholeBatch) base() int64              { return b.number(0, 8) }
func (b wholeBatch) end() int64               { return b.base() + b.number(batchLastDeltaAt, 4) + 1 }
func (b wholeBatch) has(attribute int64) bool { return b.number(batchAttributesAt, 2)&attribute != 0 }

// records returns the records that clients have sent in the batch.
func (b wholeBatch) records() (list []history.Record) {
	if strings.HasPrefix(string(b.partition), "__") {
		return nil
	}
	fetched := kmsg.FetchResponseTopicPartition{RecordBatches: []byte(b.bytes)}
	got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &fetched, kgo.DefaultDecompressor(), nil)
	for _, r := range got.Records {
		list = append(list, history.Record{Partition: b.partition, Offset: r.Offset, Value: string(r.Value)})
	}
	return list
}

// diskContent has the batches on the disk of one broker, and their places.
type diskContent map[wholeBatch]storedBatch

// readDisk reads each log of a data directory up to the first batch that is missing or not whole. It uses
// no code of the broker. The logs must begin at offset 0, and not be compacted.
func readDisk(dataDir string) diskContent {
	content, castagnoli := diskContent{}, crc32.MakeTable(crc32.Castagnoli)
	files, _ := filepath.Glob(filepath.Join(dataDir, "*-*", "*.log"))
	ends := map[history.Partition]int64{}
	for _, file := range files {
		partition := history.Partition(filepath.Base(filepath.Dir(file)))
		if partition == "__cluster_metadata-0" || strings.HasSuffix(string(partition), "-delete") || strings.HasSuffix(string(partition), "-stray") {
			continue
		}
		data, _ := os.ReadFile(file) // A running broker may have removed it.
		for at := 0; at+batchHeaderBytes <= len(data); {
			size := batchLengthEnd + int(binary.BigEndian.Uint32(data[at+batchLengthAt:]))
			if size < batchHeaderBytes || at+size > len(data) {
				break
			}
			b := wholeBatch{partition, string(data[at : at+size])}
			if b.base() != ends[partition] || int64(crc32.Checksum(data[at+batchAttributesAt:at+size], castagnoli)) != b.number(batchCRCAt, 4) {
				break
			}
			content[b], ends[partition] = storedBatch{file: file, at: at, bytes: size, isMarker: b.has(controlAttribute)}, b.end()
			at += size
		}
	}
	return content
}

func (c diskContent) has(b wholeBatch) bool {
	_, ok := c[b]
	return ok
}

// sorted returns the batches for which keep is true, by partition and offset.
func (c diskContent) sorted(keep func(wholeBatch) bool) []wholeBatch {
	list := slices.DeleteFunc(slices.Collect(maps.Keys(c)), func(b wholeBatch) bool { return !keep(b) })
	slices.SortFunc(list, func(a, b wholeBatch) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.base(), b.base()))
	})
	return list
}

// diskAtCut is the disk of one broker at a power cut, which may have hit only other nodes.
type diskAtCut struct {
	written diskContent // At the moment of the cut, with what was only in the page cache.
	held    diskContent // Afterwards, before any node starts.
	stopped bool        // The broker had stopped before the cut.
}

// ledger decides from the disks alone what a power cut may take, and what the cluster must keep. Each
// broker has a replica of each partition.
type ledger struct {
	// replicated has the batches that enough replicas have written for an acknowledgement.
	replicated diskContent
	// kept has the batches that all running replicas had written at a cut, and that a disk has held after each
	// cut since. No election can drop them for a good reason. Among them are markers and the coordinators' records.
	kept diskContent
}

func newLedger() *ledger { return &ledger{diskContent{}, diskContent{}} }

// addCut returns the loss that a cut has caused. isLoss is false if it has destroyed no batch that
// may have been acknowledged.
func (l *ledger) addCut(disks []diskAtCut) (loss history.Loss, isLoss bool) {
	all := diskContent{}
	for _, d := range disks {
		maps.Copy(all, d.written)
	}
	for b, place := range all {
		copies, isHeld, isEverywhere := 0, false, true
		for _, d := range disks {
			if d.written.has(b) {
				copies++
			}
			isHeld, isEverywhere = isHeld || d.held.has(b), isEverywhere && (d.stopped || d.written.has(b))
		}
		if copies >= min(2, len(disks)) { // This is min.insync.replicas.
			l.replicated[b] = place
		}
		switch {
		case isHeld && isEverywhere:
			l.kept[b] = place
		case !isHeld && l.replicated.has(b):
			delete(l.kept, b)
			loss.Destroyed, isLoss = append(loss.Destroyed, b.records()...), true
		}
	}
	if isLoss {
		loss.Undecided = l.findUndecided(all)
	}
	return loss, isLoss
}

// findUndecided returns the records of transactions whose marker is not among the kept batches.
func (l *ledger) findUndecided(all diskContent) (list []history.Record) {
	type writer struct {
		partition history.Partition
		producer  int64
	}
	lastMarker := map[writer]int64{}
	for b := range l.kept {
		if w := (writer{b.partition, b.number(batchProducerAt, 8)}); b.has(controlAttribute) {
			lastMarker[w] = max(lastMarker[w], b.base())
		}
	}
	for b := range all {
		if b.has(transactionalAttribute) && b.base() >= lastMarker[writer{b.partition, b.number(batchProducerAt, 8)}] {
			list = append(list, b.records()...)
		}
	}
	return list
}

// forget drops a partition whose topic is deleted.
func (l *ledger) forget(p history.Partition) {
	maps.DeleteFunc(l.kept, func(b wholeBatch, _ storedBatch) bool { return b.partition == p })
}

func TestLedger(t *testing.T) {
	b := wholeBatch{"__p-0", strings.Repeat("\x00", batchHeaderBytes)}
	// A letter for each disk: it holds the batch (h), has lost it (l), never had it (-), or had stopped before (s).
	for disks, want := range map[string]string{
		"hll": "kept", "lll": "lost", "ll-": "lost", "l--": "", "hl-": "", "hls": "kept", "lls": "lost", "l": "lost", "h": "kept",
	} {
		var cut []diskAtCut
		for _, state := range disks {
			d := diskAtCut{diskContent{}, diskContent{}, state == 's'}
			if state == 'h' || state == 'l' {
				d.written[b] = storedBatch{}
			}
			if state == 'h' {
				d.held[b] = storedBatch{}
			}
			cut = append(cut, d)
		}
		l := newLedger()
		if _, isLoss := l.addCut(cut); isLoss != (want == "lost") || l.kept.has(b) != (want == "kept") {
			t.Errorf("%s: lost %v, kept %v, want %q", disks, isLoss, l.kept.has(b), want)
		}
	}
}
