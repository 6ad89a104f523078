package logfiles

import (
	"fmt"
	"strconv"
	"strings"
)

// File name suffixes of segment files and producer snapshots, and the extra suffixes that are
// appended while a file is being replaced or removed.
const (
	LogSuffix       = ".log"
	IndexSuffix     = ".index"
	TimeIndexSuffix = ".timeindex"
	TxnIndexSuffix  = ".txnindex"
	SumsSuffix      = ".sums" // Apache Kafka ignores such a file.
	SnapshotSuffix  = ".snapshot"
	// ExpiredSuffix is for a file whose name says that retention has removed the segments below its offset. It exists only
	// while a full disk keeps the journal from recording that. Its content means nothing, and Apache Kafka ignores it.
	ExpiredSuffix = ".expired"

	DeletedSuffix = ".deleted" // To be deleted after a delay.
	CleanedSuffix = ".cleaned" // Being written by compaction.
	SwapSuffix    = ".swap"    // Complete, and about to replace older segments.
	// RepairSuffix is for a segment that a repair is writing. It ends like the name of a deleted file, so that the next
	// start of Moldau or of Apache Kafka removes it.
	RepairSuffix = ".repair" + DeletedSuffix
)

// digits is the length of the zero-padded base offset in a segment's file names.
const digits = 20

// FileName returns the name of a segment's file: the base offset with 20 digits, and the
// suffix.
func FileName(base int64, suffix string) string {
	return fmt.Sprintf("%0*d%s", digits, base, suffix)
}

// ParseFileName splits a file name into base offset and suffix. It returns false if name is
// not a segment file name.
func ParseFileName(name string) (base int64, suffix string, ok bool) {
	if len(name) <= digits || name[digits] != '.' || strings.ContainsAny(name[:digits], "+-_") {
		return 0, "", false
	}
	base, err := strconv.ParseInt(name[:digits], 10, 64)
	return base, name[digits:], err == nil
}

// deletedNames chooses the names of dropped segments. Only the goroutine that writes the log uses it.
type deletedNames struct {
	below  int64 // No segment at or above this base offset was dropped yet.
	reused int   // How many dropped segments got a number.
}

// nextSuffix returns the suffix for the files of a segment that is dropped now. No two segments get the same names,
// because a slow reader may still open the files of the earlier one.
func (d *deletedNames) nextSuffix(base int64) string {
	if base >= d.below {
		d.below = base + 1
		return DeletedSuffix
	}
	d.reused++
	return "." + strconv.Itoa(d.reused) + DeletedSuffix
}
