package recovery

import (
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// FileStat is the size and the modification time of a file.
type FileStat struct{ SizeBytes, ModTimeNs int64 }

// Listing is the content of a log's directory.
type Listing struct {
	Files map[string]FileStat // By name, without temporary files.
	// IsUnsettled says that files await their deletion, or are temporary files of a compaction.
	IsUnsettled bool

	Segments  map[int64]segment.FileSizes // Also has the indexes without a data file.
	Bases     []int64                     // Of the data files, ascending.
	Snapshots []int64                     // Offsets of the producer snapshots, ascending.
	Expired   []int64                     // Offsets of the files with logfiles.ExpiredSuffix.
}

// List reads the directory of a log.
func List(fsys vfs.FS, dir string) (Listing, error) {
	entries, err := vfs.StatEntries(fsys, dir)
	if err != nil {
		return Listing{}, err
	}
	l := Listing{Files: make(map[string]FileStat, len(entries)), Segments: map[int64]segment.FileSizes{}}
	for _, e := range entries {
		if e.IsDir() {
			continue
		}
		if hasTemporaryFileSuffix(e.Name()) {
			l.IsUnsettled = true
			continue
		}
		l.add(e.Name(), FileStat{e.Size(), e.ModTime().UnixNano()})
	}
	slices.Sort(l.Bases)
	slices.Sort(l.Snapshots)
	return l, nil
}

func (l *Listing) add(name string, stat FileStat) {
	l.Files[name] = stat
	base, suffix, ok := logfiles.ParseFileName(name)
	if !ok {
		return // For example, a checkpoint.
	}
	sizes, known := l.Segments[base]
	if !known {
		sizes = segment.FileSizes{Log: -1, Index: -1, TimeIndex: -1, TxnIndex: -1, Sums: -1}
	}
	switch suffix {
	case logfiles.LogSuffix:
		sizes.Log, l.Bases = stat.SizeBytes, append(l.Bases, base)
	case logfiles.IndexSuffix:
		sizes.Index = stat.SizeBytes
	case logfiles.TimeIndexSuffix:
		sizes.TimeIndex = stat.SizeBytes
	case logfiles.TxnIndexSuffix:
		sizes.TxnIndex = stat.SizeBytes
	case logfiles.SumsSuffix:
		sizes.Sums = stat.SizeBytes
	case logfiles.SnapshotSuffix:
		l.Snapshots = append(l.Snapshots, base)
		return
	case logfiles.ExpiredSuffix:
		l.Expired = append(l.Expired, base)
		return
	default:
		return
	}
	l.Segments[base] = sizes
}

// DataBytes returns the size of a segment's data file, or -1 if there is none.
func (l *Listing) DataBytes(base int64) int64 {
	if sizes, ok := l.Segments[base]; ok {
		return sizes.Log
	}
	return -1
}

// hasTemporaryFileSuffix reports whether a file name ends in .deleted, .cleaned or .swap.
func hasTemporaryFileSuffix(name string) bool {
	return strings.HasSuffix(name, logfiles.DeletedSuffix) || strings.HasSuffix(name, logfiles.CleanedSuffix) ||
		strings.HasSuffix(name, logfiles.SwapSuffix)
}
