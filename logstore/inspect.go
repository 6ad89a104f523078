package logstore

import (
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// CorruptRange is a part of a segment whose bytes are not those that were written.
type CorruptRange = segment.CorruptRange

// SegmentReport is what InspectSegment has found.
type SegmentReport = verify.SegmentReport

// InspectSegment checks a segment in the directory of a closed log, as Repair.Scrub does in an open one, and changes
// nothing. It checks the checksum of each batch, the fields that the checksum does not cover, and the three indexes.
//
// next is the base offset of the next segment, or -1 for the newest one. compacted says that the log may have been
// compacted. visit gets each valid batch, and must not keep it. The error is that of visit or of a read.
func InspectSegment(fsys vfs.FS, dir string, base, next int64, compacted bool, visit func(b batch.Batch, pos int64) error) (SegmentReport, error) {
	return verify.InspectFiles(fsys, dir, base, next, segment.Mark{Offset: base}, compacted, visit)
}
