package checkpoint

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// CleanShutdown is the clean shutdown file. If it exists, everything in the data directory was
// durable when the broker stopped.
const CleanShutdown = ".kafka_cleanshutdown"

// cleanShutdownJSON is the JSON content of the clean shutdown file. As in Kafka, unknown fields
// are ignored.
type cleanShutdownJSON struct {
	Version     int    `json:"version"`
	BrokerEpoch *int64 `json:"brokerEpoch"`
}

// EncodeCleanShutdownFile returns the content of a clean shutdown file of version 0.
func EncodeCleanShutdownFile(brokerEpoch int64) []byte {
	return fmt.Appendf(nil, `{"version":0,"brokerEpoch":%d}`, brokerEpoch)
}

// DecodeCleanShutdownFile returns the broker epoch recorded at shutdown (KIP-966). An empty file
// gives a *CorruptFileError. Such a file still means a clean shutdown, because Kafka before 4.0 wrote
// an empty file.
func DecodeCleanShutdownFile(data []byte) (brokerEpoch int64, err error) {
	var c cleanShutdownJSON
	if err := json.Unmarshal(data, &c); err != nil {
		return -1, &CorruptFileError{Reason: "not the JSON of a clean shutdown: " + err.Error()}
	}
	if c.BrokerEpoch == nil {
		return -1, &CorruptFileError{Reason: "no brokerEpoch"}
	}
	return *c.BrokerEpoch, nil
}

// ReadAndRemoveCleanShutdownFile reads the clean shutdown file and durably removes it, so that a later crash
// is not taken for a clean shutdown. clean reports whether the file existed. The broker epoch
// is -1 if it is unknown.
func ReadAndRemoveCleanShutdownFile(fsys vfs.FS, dir string) (brokerEpoch int64, clean bool, err error) {
	path := filepath.Join(dir, CleanShutdown)
	brokerEpoch, err = readAndDecodeFile(fsys, path, DecodeCleanShutdownFile)
	if errors.Is(err, fs.ErrNotExist) {
		return -1, false, nil
	}
	if _, corrupt := errors.AsType[*CorruptFileError](err); err != nil && !corrupt {
		return -1, false, err
	}
	if err := fsys.Remove(path); err != nil {
		return -1, false, err
	}
	if err := fsys.SyncDir(dir); err != nil {
		return -1, false, err
	}
	return brokerEpoch, true, nil
}

// WriteCleanShutdownFile writes the clean shutdown file. The caller must first make everything
// else in the directory durable.
func WriteCleanShutdownFile(fsys vfs.FS, dir string, brokerEpoch int64) error {
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, CleanShutdown), EncodeCleanShutdownFile(brokerEpoch))
}
