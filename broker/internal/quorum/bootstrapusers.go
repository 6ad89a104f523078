package quorum

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// ReadBootstrapUsers returns the SCRAM credentials with which the node was formatted (KIP-900). It
// reads the bootstrap snapshot in dir, the directory of the metadata log. It also reads
// bootstrap.checkpoint, which Apache Kafka writes to the parent directory.
func ReadBootstrapUsers(fsys vfs.FS, dir string) ([]metadata.Record, error) {
	var users credentialCollector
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
			if _, err := coordinator.ReplayBatch(&users, b); err != nil {
				return nil, &corruptFileError{path, err}
			}
		}
	}
	return users, nil
}

// credentialCollector is a coordinator.LogReplayer that keeps only SCRAM credentials.
type credentialCollector []metadata.Record

func (c *credentialCollector) Replay(_ coordinator.RecordMetadata, r coordinator.Record) error {
	record, err := metadata.Decode(r.Value)
	if credential, ok := record.(*metadata.UserScramCredentialRecord); ok {
		*c = append(*c, credential)
	}
	return err
}

func (*credentialCollector) ReplayMarker(int64, int16, bool) {}
