package quorum

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// VerifyLog is ScanLog for an operator. It also reads the files that a start does not need.
func VerifyLog(fsys vfs.FS, dir string, clean bool, visit func(b batch.Batch, intact bool)) (found []logstore.Finding) {
	add := func(severity logstore.Severity, path, text string) {
		found = append(found, logstore.Finding{Severity: severity, Path: path, Text: text})
	}
	scan, err := ScanLog(fsys, dir, clean, visit)
	switch {
	case err != nil:
		add(logstore.Unchecked, dir, err.Error())
		return found
	case scan.Corruption != "" && len(scan.Lost) > 0:
		add(logstore.Corrupt, dir, fmt.Sprintf("%s; lost: %s", scan.Corruption, strings.Join(scan.Lost, ", ")))
	case scan.Corruption != "":
		add(logstore.Corrupt, dir, scan.Corruption)
	case scan.CatchingUp && scan.SyncedEnd > 0:
		add(logstore.Note, dir, "the node had not finished copying this log from the other controllers")
	}
	_, err = readElectionState(fsys, dir)
	errs := map[string]error{stateFile: err}
	names := []string{stateFile}
	ids, _ := listSnapshots(fsys, dir) // ScanLog has listed them.
	for _, id := range ids {
		names = append(names, snapshotFileName(id))
		_, errs[snapshotFileName(id)] = readSnapshot(fsys, dir, id)
	}
	for _, name := range names {
		if corrupt, ok := errors.AsType[*corruptFileError](errs[name]); ok {
			add(logstore.Faulty, corrupt.path, corrupt.err.Error())
		} else if errs[name] != nil {
			add(logstore.Unchecked, filepath.Join(dir, name), errs[name].Error())
		}
	}
	return found
}

// HasLog reports whether the metadata log in dir exists, or has existed.
func HasLog(fsys vfs.FS, dir string) bool {
	_, err := fsys.Stat(dir)
	synced, _ := readSyncedEnd(fsys, dir)
	return err == nil || synced.End > 0
}
