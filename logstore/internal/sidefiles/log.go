package sidefiles

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/tiered"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const (
	tieredFile      = ".moldau_tiered"
	segmentsFile    = ".moldau_segments"
	repairFile      = ".moldau_repair"
	lostEndFile     = ".moldau_lost_end"
	overtakenFile   = ".moldau_overtaken"
	wrongEpochsFile = ".moldau_wrong_epochs"
	restartSuffix   = ".moldau_restart" // It follows an offset.
)

var logFiles = []string{
	tieredFile, segmentsFile, repairFile, lostEndFile, overtakenFile, wrongEpochsFile,
	// The batches and the metadata have what these say.
	".moldau_gap_end", ".moldau_holes", ".moldau_losses", ".moldau_losses.damaged",
}

// IsOfLog reports whether a name in the directory of a partition is that of a side file.
func IsOfLog(name string) bool {
	name = strings.TrimSuffix(name, ".tmp")
	return strings.HasSuffix(name, restartSuffix) || slices.Contains(logFiles, name)
}

// Owner identifies a log.
type Owner struct {
	Topic     string
	Partition int32
	TopicID   kafkaid.ID
}

// Log is the content of the side files of a partition.
type Log struct {
	Tiered   *tiered.State // Nil without records in the bucket.
	Segments *SegmentList  // Nil unless the log is compacted or has aborted transactions.
	// RestartAt is the offset at which the log was about to begin again without its records, or 0.
	RestartAt int64
	// RepairFrom is the base offset of the first segment that an interrupted repair may have replaced, or math.MaxInt64.
	// The indexes and the producer snapshots from there on may be those of the old batches.
	RepairFrom int64
	// HasLostEnd says that a corrupt end was truncated.
	HasLostEnd bool
	// AwaitsComparison says that the replica may differ from the others: it may have missed a deletion, or has a batch with a
	// wrong leader epoch.
	AwaitsComparison bool
}

// ReadLog reads the files with the given names, which IsOfLog has accepted. It returns only the errors of read.
func ReadLog(owner Owner, names []string, read func(name string) ([]byte, error)) (Log, error) {
	l := Log{RepairFrom: math.MaxInt64}
	for _, name := range names {
		text, err := read(name)
		if err != nil {
			return l, err
		}
		switch name {
		case tieredFile:
			l.Tiered = decodeTiered(text)
		case segmentsFile:
			l.Segments = decodeSegmentList(string(text))
		case repairFile:
			l.RepairFrom, _ = strconv.ParseInt(string(text), 10, 64) // If the file is corrupt, all segments count.
		case lostEndFile:
			l.HasLostEnd = true
		case overtakenFile, wrongEpochsFile:
			l.AwaitsComparison = true
		default:
			offset, suffix, _ := logfiles.ParseFileName(name)
			if suffix == restartSuffix && string(text) == fmt.Sprintf("%s %d %x\n", owner.Topic, owner.Partition, owner.TopicID[:]) {
				l.RestartAt = max(l.RestartAt, offset)
			}
		}
	}
	return l, nil
}

// decodeTiered returns nil for a corrupt file. The first line has the version, the offsets, and the CRC-32C of the offsets and of
// the leader epoch file that follows. Version 1 has the log start offset. Version 2 adds a range whose epochs are unknown.
func decodeTiered(text []byte) *tiered.State {
	head, rest, _ := bytes.Cut(text, []byte("\n"))
	fields := strings.Fields(string(head))
	hasGap := len(fields) == 5 && fields[0] == "2"
	if !hasGap && (len(fields) != 3 || fields[0] != "1") {
		return nil
	}
	last := len(fields) - 1
	sum := crc32.Checksum(append([]byte(strings.Join(fields[1:last], " ")), rest...), crc32.MakeTable(crc32.Castagnoli))
	start, startErr := strconv.ParseInt(fields[1], 10, 64)
	epochs, err := checkpoint.DecodeLeaderEpochs(rest)
	if fields[last] != fmt.Sprintf("%08x", sum) || startErr != nil || err != nil {
		return nil
	}
	if hasGap {
		epochs = nil // The replica then takes all of them from the segment manifest.
	}
	return &tiered.State{Start: start, Epochs: epochs}
}
