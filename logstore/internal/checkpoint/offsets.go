package checkpoint

import (
	"hash/crc32"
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
func EncodeOffsets(offsets []PartitionOffset) []byte { return appendOffsets(nil, offsets) }

// appendOffsets appends the result of EncodeOffsets to dst.
func appendOffsets(dst []byte, offsets []PartitionOffset) []byte {
	return appendEntries(dst, offsets, func(b []byte, o PartitionOffset) []byte {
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

// checksumTopic names the entry that WriteCheckedOffsets adds. No topic can have this name. Apache Kafka ignores the entry of a
// partition that it does not have, and leaves it out when it writes the file.
const checksumTopic = "#crc32c"

func checksumOf(encoded []byte) PartitionOffset {
	return PartitionOffset{Topic: checksumTopic, Offset: int64(crc32.Checksum(encoded, crc32.MakeTable(crc32.Castagnoli)))}
}

// ReadOffsets reads an offset checkpoint. A missing file has no entries. It checks and removes the entry of WriteCheckedOffsets.
func ReadOffsets(fsys vfs.FS, path string) ([]PartitionOffset, error) {
	offsets, _, err := ReadCheckedOffsets(fsys, path)
	return offsets, err
}

// ReadCheckedOffsets is ReadOffsets, and also reports whether the file has the entry of WriteCheckedOffsets.
func ReadCheckedOffsets(fsys vfs.FS, path string) (offsets []PartitionOffset, hasChecksum bool, err error) {
	offsets, err = decodeFileIfExists(fsys, path, DecodeOffsets)
	last := len(offsets) - 1
	if last < 0 {
		return offsets, false, err
	}
	// Both the name and the value show the entry. Otherwise a flipped bit in the name would pass for the work of Apache Kafka.
	switch got, want := offsets[last], checksumOf(EncodeOffsets(offsets[:last])); {
	case got == want:
		return offsets[:last], true, nil
	case got.Topic == want.Topic || last > 0 && got.Offset == want.Offset:
		return nil, false, &CorruptFileError{Path: path, Reason: "the entries do not have the checksum in the last line"}
	}
	return offsets, false, nil
}

// WriteOffsets replaces an offset checkpoint. It builds the content in buf, which the caller may keep for the next call.
func WriteOffsets(fsys vfs.FS, path string, offsets []PartitionOffset, buf *[]byte) error {
	*buf = appendOffsets((*buf)[:0], offsets)
	return vfs.WriteFileAtomic(fsys, path, *buf)
}

// WriteCheckedOffsets is WriteOffsets with a last entry that lets ReadOffsets notice a changed digit. It may use the room behind offsets.
func WriteCheckedOffsets(fsys vfs.FS, path string, offsets []PartitionOffset, buf *[]byte) error {
	if len(offsets) > 0 {
		*buf = appendOffsets((*buf)[:0], offsets)
		offsets = append(offsets, checksumOf(*buf))
	}
	return WriteOffsets(fsys, path, offsets, buf)
}
