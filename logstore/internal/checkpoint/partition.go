package checkpoint

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// PartitionMetadata is the file with the topic id in a partition's directory.
const PartitionMetadata = "partition.metadata"

// colon matches the separator between key and value in partition.metadata.
var colon = regexp.MustCompile(`:\s+`)

// EncodeTopicID returns the content of partition.metadata.
func EncodeTopicID(id kafkaid.ID) []byte {
	return fmt.Appendf(nil, "version: 0\ntopic_id: %s", id.String())
}

// DecodeTopicID decodes partition.metadata. Like Kafka, it also accepts newer versions,
// because they still begin with the version and topic_id lines.
func DecodeTopicID(data []byte) (id kafkaid.ID, err error) {
	value := func(n int) (text, v string, err error) {
		all := splitLines(data)
		if n > len(all) {
			return "", "", &CorruptFileError{Line: n, Reason: "the line is missing"}
		}
		text = all[n-1]
		parts := colon.Split(text, -1)
		if len(parts) != 2 {
			return text, "", &CorruptFileError{Line: n, Text: text, Reason: "not a name and a value"}
		}
		return text, parts[1], nil
	}
	text, v, err := value(1)
	if err != nil {
		return id, err
	}
	if version, err := strconv.ParseInt(v, 10, 32); err != nil || version < 0 {
		return id, &CorruptFileError{Line: 1, Text: text, Reason: "the version is not a number from 0 on"}
	}
	text, v, err = value(2)
	if err != nil {
		return id, err
	}
	id, err = ParseUUID(v)
	if err == nil && id == (kafkaid.ID{}) {
		err = errors.New("no topic has the id of zeros")
	}
	if err != nil {
		return kafkaid.ID{}, &CorruptFileError{Line: 2, Text: text, Reason: err.Error()}
	}
	return id, nil
}

// ReadTopicID reads partition.metadata. If the file is missing, the error wraps fs.ErrNotExist.
func ReadTopicID(fsys vfs.FS, path string) (id kafkaid.ID, err error) {
	return readAndDecodeFile(fsys, path, DecodeTopicID)
}
