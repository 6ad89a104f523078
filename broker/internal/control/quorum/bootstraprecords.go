package quorum

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// ReadBootstrapRecords returns the records that were written when the node's storage was formatted:
// feature levels and SCRAM credentials. dir is the directory of the metadata log. The records come
// from the bootstrap snapshot in dir, and from the file bootstrap.checkpoint in the parent directory,
// where Apache Kafka before 4.4 writes them.
func ReadBootstrapRecords(fsys vfs.FS, dir string) ([]metadata.Record, error) {
	var records metadataRecordCollector
	for _, path := range []string{filepath.Join(dir, snapshotFileName(bootstrapID)), filepath.Join(filepath.Dir(dir), "bootstrap.checkpoint")} {
		content, err := vfs.ReadFile(fsys, path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		snapshot, err := decodeSnapshot(bootstrapID, content)
		if err != nil {
			return nil, &corruptFileError{path, err}
		}
		for _, b := range snapshot.batches {
			if _, err := coordinator.ReplayBatch(&records, b); err != nil {
				return nil, &corruptFileError{path, err}
			}
		}
	}
	return records, nil
}

// metadataRecordCollector is a coordinator.LogReplayer that keeps the decoded records.
type metadataRecordCollector []metadata.Record

func (c *metadataRecordCollector) Replay(_ coordinator.RecordMetadata, r coordinator.Record) error {
	record, err := metadata.DecodeRecord(r.Value)
	if err == nil {
		*c = append(*c, record)
	}
	return err
}

func (*metadataRecordCollector) ReplayTxnMarker(int64, int16, bool) {}
