package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// checkCanFinish looks for problems that would make the restore fail later, when it has already stopped the old cluster's backup.
func (r *nodeRestore) checkCanFinish(p *plan) error {
	if r.unreadable != nil && r.settings.Roles.Broker {
		return r.unreadable
	}
	for _, d := range p.dirs {
		if err := r.checkDirectory(d); err != nil {
			return err
		}
	}
	return nil
}

func (r *nodeRestore) checkDirectory(d *directory) error {
	existing := d.path
	if missing := r.missingDirectories(d.path); len(missing) > 0 {
		existing = filepath.Dir(missing[len(missing)-1])
	}
	// A resumed restore has already written some data, so loadStore checks the space for the rest.
	if r.resumed == nil {
		if _, usable, unknown := vfs.DiskUsage(r.fs, existing); unknown == nil && usable < d.sizeBytes {
			return fmt.Errorf("%s needs %s, and has only %s free", d.path, units.FormatBytes(d.sizeBytes), units.FormatBytes(usable))
		}
	}
	if _, err := r.fs.Stat(filepath.Join(d.path, "meta.properties")); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	reader, err := logstore.OpenDirReader(r.fs, d.path)
	if err != nil {
		return err
	}
	meta, err := reader.MetaProperties()
	if err == nil && (meta.ClusterID != r.newID || meta.NodeID != r.settings.NodeID) {
		err = fmt.Errorf("%s has data of node %d of the cluster %s, and a restore never overwrites data; move it away", d.path, meta.NodeID, meta.ClusterID)
	}
	return errors.Join(err, reader.Close())
}

func (r *nodeRestore) missingDirectories(path string) (missing []string) {
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if _, err := r.fs.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		missing = append(missing, path)
	}
	return missing
}

// begin makes the first changes of a restore, in two steps:
//
//  1. It creates the data directories, and a file that marks the restore as unfinished.
//  2. It stores the restore marker. This object stops the old cluster's backup, which could otherwise delete the restore point.
//
// The local step comes first, because begin can take it back after an error.
func (r *nodeRestore) begin(ctx context.Context, p *plan) (err error) {
	text, err := json.Marshal(attempt{r.point.Name.String(), r.generation, r.settings.NodeID, r.SingleNode, r.ReadOnly, r.Brokers, r.mayHaveVoted})
	if err != nil {
		return err
	}
	var made []string
	defer func() {
		if err != nil && !r.hasTakenOver {
			for _, path := range made {
				_ = r.fs.Remove(path) // Best effort; the caller gets the original error.
			}
		}
	}()
	for _, d := range p.dirs {
		missing := r.missingDirectories(d.path)
		made = slices.Concat(missing, made)
		ignoresCase, err := r.makeWritable(d.path, missing)
		if err != nil {
			return fmt.Errorf("data directory %s cannot be written: %w", d.path, err)
		}
		if ignoresCase {
			if err := p.checkNamesDifferInMoreThanCase(d); err != nil {
				return err
			}
		}
	}
	if r.resumed == nil {
		made = slices.Insert(made, 0, r.unfinishedPath())
		if err := vfs.WriteFileAtomic(r.fs, r.unfinishedPath(), text); err != nil {
			return err
		}
	}
	return r.mark(ctx, -1)
}

// checkNamesDifferInMoreThanCase fails if two replicas planned for d have names such as orders-0 and Orders-0. Call it if the file
// system of d ignores case, because the two would then share a folder.
func (p *plan) checkNamesDifferInMoreThanCase(d *directory) error {
	byLowerName := map[string]string{}
	for _, r := range p.replicas {
		if r.dir != d {
			continue
		}
		name := fmt.Sprintf("%s-%d", r.topic.Name, r.index)
		if other, isTaken := byLowerName[strings.ToLower(name)]; isTaken {
			return &logstore.NameCollisionError{Dir: d.path, Name: name, Other: other}
		}
		byLowerName[strings.ToLower(name)] = name
	}
	return nil
}

// makeWritable durably creates dir, and checks that it can write a file there. The parameter missing lists the
// directories on the path that do not exist yet. The test file also shows whether the file system ignores case.
func (r *nodeRestore) makeWritable(dir string, missing []string) (ignoresCase bool, err error) {
	if err := r.fs.MkdirAll(dir, vfs.DirMode); err != nil {
		return false, err
	}
	for _, path := range missing {
		if err := r.fs.SyncDir(filepath.Dir(path)); err != nil {
			return false, err
		}
	}
	trial := filepath.Join(dir, ".moldau_trial")
	if err := vfs.WriteFileAtomic(r.fs, trial, nil); err != nil {
		return false, err
	}
	ignoresCase, err = vfs.IgnoresCase(r.fs, trial)
	return ignoresCase, errors.Join(err, r.fs.Remove(trial))
}
