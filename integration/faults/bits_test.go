package faults

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
)

// Positions in a record batch.
const (
	batchLengthAt     = 8
	batchLengthEnd    = 12
	batchAttributesAt = 21
	batchHeaderBytes  = 61
	controlAttribute  = 0x20
)

// storedBatch is the place of a record batch in a segment file.
type storedBatch struct {
	file        string
	at, bytes   int
	isMarker    bool
	isInOldFile bool // The file is not the newest segment.
}

// flipBits flips one bit each in up to four replicas of a node: in records and in a transaction marker, in
// the newest segment and in an older one.
func (r *faultRun) flipBits(nodes []int) {
	i, id := nodes[0], int32(nodes[0]+1)
	intact := slices.DeleteFunc(r.Partitions(r.t), func(p cluster.PartitionState) bool { return !slices.Contains(p.Replicas, id) })
	r.random.Shuffle(len(intact), func(a, b int) { intact[a], intact[b] = intact[b], intact[a] })
	r.stopOrKill(i)
	keepTime, replicas := r.random.IntN(2) == 0, len(intact) // A failing disk does not change the time of a file.
	for _, wanted := range []storedBatch{{isInOldFile: true, isMarker: true}, {isInOldFile: true}, {isMarker: true}, {}} {
		for n, p := range intact {
			batches := slices.DeleteFunc(listStoredBatches(r.t, r.ReplicaDir(p, id)), func(b storedBatch) bool {
				return b.isMarker != wanted.isMarker || b.isInOldFile != wanted.isInOldFile
			})
			if len(batches) > 0 {
				r.flipBit(batches[r.random.IntN(len(batches))], keepTime)
				intact = slices.Delete(intact, n, n+1)
				break
			}
		}
	}
	if len(intact) == replicas {
		r.t.Fatalf("node %d has no batch to damage", id)
	}
	r.StartNode(r.t, i)
	r.injectMishap(i)
}

func (r *faultRun) flipBit(b storedBatch, keepTime bool) {
	info, err := os.Stat(b.file)
	r.must(err)
	at, bit := r.random.IntN(b.bytes), r.random.IntN(8)
	before, after := integration.ReadFile(r.t, b.file), integration.ReadFile(r.t, b.file)
	after[b.at+at] ^= 1 << bit
	r.must(os.WriteFile(b.file, after, 0o600))
	if keepTime {
		r.must(os.Chtimes(b.file, info.ModTime(), info.ModTime()))
	}
	if slices.Equal(before, integration.ReadFile(r.t, b.file)) {
		r.t.Fatalf("%s has not changed", b.file)
	}
	r.logf("  flipped bit %d of byte %d of the batch at %d in %s/%s; marker %v, older segment %v, same time %v",
		bit, at, b.at, filepath.Base(filepath.Dir(b.file)), filepath.Base(b.file), b.isMarker, b.isInOldFile, keepTime)
}

// listStoredBatches returns the complete batches in the directory of a partition.
func listStoredBatches(t *testing.T, dir string) (batches []storedBatch) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(dir, "*.log"))
	for n, file := range files {
		data := integration.ReadFile(t, file)
		for at := 0; at+batchHeaderBytes <= len(data); {
			size := batchLengthEnd + int(binary.BigEndian.Uint32(data[at+batchLengthAt:]))
			if size < batchHeaderBytes || at+size > len(data) {
				break
			}
			batches = append(batches, storedBatch{file, at, size, binary.BigEndian.Uint16(data[at+batchAttributesAt:])&controlAttribute != 0, n < len(files)-1})
			at += size
		}
	}
	return batches
}

// flipMetadata flips one bit in the metadata log of a node, or cuts its end off between two batches.
func (r *faultRun) flipMetadata(nodes []int) {
	i := nodes[0]
	r.stopOrKill(i)
	batches := listStoredBatches(r.t, filepath.Join(r.Nodes[i].DataDir, "__cluster_metadata-0"))
	// The node may not have counted its newest batches yet. Their loss would be that of a crash.
	b, logged := batches[r.random.IntN(len(batches))/2], len(r.Nodes[i].LogOutput())
	if r.random.IntN(2) == 0 {
		r.flipBit(b, true)
	} else {
		r.must(os.Truncate(b.file, int64(b.at)))
		r.logf("  cut %s at byte %d", filepath.Base(b.file), b.at)
	}
	r.StartNode(r.t, i)
	if r.Controllers[i] != "" { // Any other node has acknowledged nothing, and only fetches.
		r.await("the report of the damage", func() bool { return strings.Contains(r.Nodes[i].LogOutput()[logged:], "metadata log") })
	}
	r.injectMishap(i)
}
