package logstore

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// abortSumsName is the file with the checksums of a log's transaction indexes. Kafka's format has none,
// and one flipped bit in such an index shows aborted records to read_committed consumers. The file exists
// only in logs with aborted transactions, and Apache Kafka ignores it.
//
// Each line describes a closed segment: its base offset, the size of its data file, and the CRC-32C of its
// transaction index. A line counts only while the size is right, because compaction and truncation change
// the index. An outdated or damaged line can only cause a scan, which is harmless.
const abortSumsName = ".moldau_abort_sums"

const abortSumFormat = "%d %d %08x\n"

// writeAbortSums stores the checksums of the given closed segments. Only the running sync calls it.
func (l *Log) writeAbortSums(closed []*segment.Segment) {
	var text []byte
	for _, seg := range closed {
		if sum, ok, err := seg.TxnIndexChecksum(); ok && err == nil {
			text = fmt.Appendf(text, abortSumFormat, seg.BaseOffset(), seg.Size(), sum)
		}
	}
	if len(text) == 0 {
		return
	}
	if err := vfs.WriteFileAtomic(l.fs, l.filePath(abortSumsName), text); err != nil {
		l.logger.Warn("checksums of transaction indexes not written, the next start may not notice damage in them", slog.String("dir", l.Dir()), slog.Any("err", err))
	}
}

// errAbortSum is the reason for a scan of a segment whose transaction index has a wrong checksum.
var errAbortSum = errors.New("the transaction index has changed or is missing")

// findWrongAbortSums returns errAbortSum for the base offset of each segment whose transaction index does
// not have the stored checksum.
func (l *Log) findWrongAbortSums(segs []*segment.Segment, files fileStatsByName) map[int64]error {
	if _, ok := files[abortSumsName]; !ok || len(segs) == 0 {
		return nil
	}
	text, _ := vfs.ReadFile(l.fs, l.filePath(abortSumsName)) // Without the file, nothing is known.
	wrong := map[int64]error{}
	for line := range strings.Lines(string(text)) {
		var base, size int64
		var want uint32
		if _, err := fmt.Sscanf(line, abortSumFormat, &base, &size, &want); err != nil {
			continue
		}
		if seg := segs[(&logState{segments: segs}).segmentIndexOf(base)]; seg.BaseOffset() == base && seg.Size() == size {
			if sum, ok, err := seg.TxnIndexChecksum(); !ok || err != nil || sum != want {
				wrong[base] = errAbortSum
			}
		}
	}
	return wrong
}
