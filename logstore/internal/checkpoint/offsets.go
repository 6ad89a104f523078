package checkpoint

import (
	"strconv"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Names of the offset checkpoint files in a data directory. Each file has one line per partition.
const (
	RecoveryPoints = "recovery-point-offset-checkpoint" // Offsets below are flushed.
	LogStarts      = "log-start-offset-checkpoint"      // Log start offsets that are not a segment's base offset.
	HighWatermarks = "replication-offset-checkpoint"
	Cleaned        = "cleaner-offset-checkpoint" // Offsets below are compacted.
)

// PartitionOffset is a line of an offset checkpoint.
type PartitionOffset struct {
	Topic     string
	Partition int32
	Offset    int64
}

// EncodeOffsets returns the content of an offset checkpoint, in the given order.
func EncodeOffsets(offsets []PartitionOffset) []byte {
	return encodeEntries(offsets, func(b []byte, o PartitionOffset) []byte {
		b = append(append(b, o.Topic...), ' ')
		b = append(strconv.AppendInt(b, int64(o.Partition), 10), ' ')
		return strconv.AppendInt(b, o.Offset, 10)
	})
}

// DecodeOffsets decodes an offset checkpoint file. If a partition appears in two lines, both entries
// are returned. The caller should use the later entry, as Kafka does.
func DecodeOffsets(data []byte) (offsets []PartitionOffset, err error) {
	err = decodeEntries(data, 3, func(f []string) string {
		partition, err := strconv.ParseInt(f[1], 10, 32)
		if err != nil || partition < 0 {
			return "the partition is not a number from 0 on"
		}
		offset, err := strconv.ParseInt(f[2], 10, 64)
		if err != nil {
			return "the offset is not a number"
		}
		offsets = append(offsets, PartitionOffset{f[0], int32(partition), offset})
		return ""
	})
	if err != nil {
		return nil, err
	}
	return offsets, nil
}

// ReadOffsets reads an offset checkpoint. A missing file has no entries.
func ReadOffsets(fsys vfs.FS, path string) ([]PartitionOffset, error) {
	return decodeFileIfExists(fsys, path, DecodeOffsets)
}

// WriteOffsets replaces an offset checkpoint.
func WriteOffsets(fsys vfs.FS, path string, offsets []PartitionOffset) error {
	return vfs.WriteFileAtomic(fsys, path, EncodeOffsets(offsets))
}
