package logstore

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"uuid"
)

// These suffixes mark partition directories that do not hold the partition's current log. A random
// id before the suffix keeps the name unique, because a topic may be recreated before its old
// directory is deleted.
const (
	deleteSuffix = "-delete"
	straySuffix  = "-stray"
	futureSuffix = "-future"
)

// maxNameBytes is the maximum length of a file name.
const maxNameBytes = 255

// partitionDirName returns the name of a partition's directory.
func partitionDirName(topic string, partition int32) string {
	return topic + "-" + strconv.Itoa(int(partition))
}

// uniqueDirNameWithSuffix returns a unique new name for a partition directory that is being marked as
// deleted or stray. It shortens a long topic name.
func uniqueDirNameWithSuffix(topic string, partition int32, suffix string) string {
	id := uuid.New()
	tail := fmt.Sprintf("-%d.%s%s", partition, hex.EncodeToString(id[:]), suffix)
	return topic[:min(len(topic), maxNameBytes-len(tail))] + tail
}

// partitionDirKind classifies a partition directory by the suffix of its name.
type partitionDirKind int

const (
	liveDir partitionDirKind = iota
	deletedDir
	strayDir
	futureDir
)

// parseDirName parses the name of a partition's directory. If the name is not valid, reason
// says why.
func parseDirName(name string) (topic string, partition int32, kind partitionDirKind, reason string) {
	for suffix, k := range map[string]partitionDirKind{deleteSuffix: deletedDir, straySuffix: strayDir, futureSuffix: futureDir} {
		if rest, ok := strings.CutSuffix(name, suffix); ok {
			dot := strings.LastIndexByte(rest, '.')
			if id, err := hex.DecodeString(rest[dot+1:]); dot < 0 || err != nil || len(id) != 16 {
				break // Without the ".<id>" part, a person chose this name, and the directory must not be deleted.
			}
			name, kind = rest[:dot], k
			break
		}
	}
	dash := strings.LastIndexByte(name, '-')
	if dash < 0 {
		return "", 0, kind, "no dash"
	}
	if dash == 0 {
		return "", 0, kind, "no topic"
	}
	n, err := strconv.ParseInt(name[dash+1:], 10, 32)
	// A name such as orders-01 must not stand for orders-1, which is another directory.
	if err != nil || n < 0 || strconv.FormatInt(n, 10) != name[dash+1:] {
		return "", 0, kind, fmt.Sprintf("%q is not a partition number", name[dash+1:])
	}
	return name[:dash], int32(n), kind, ""
}
