package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// VerifyProgress says how much of the partitions Verify has read. Bytes are those of the segments.
type VerifyProgress struct {
	Partitions, DonePartitions int
	Bytes, DoneBytes           int64
}

// progressStepBytes keeps the disks from meeting at a lock for each batch.
const progressStepBytes = 1 << 20

// verifiedDir is one directory of a call of Verify.
type verifiedDir struct {
	*logstore.DirVerifier

	path       string
	reader     *logstore.DirReader
	partitions []logstore.FoundDir
}

func (d *verifiedDir) add(severity logstore.Severity, path, text string) {
	d.Findings = append(d.Findings, logstore.Finding{Severity: severity, Path: path, Text: text})
}

// Verify checks the data directories of a stopped node, all at the same time, and changes no file. It does not call
// progress concurrently. The error wraps fs.ErrNotExist if a path is no data directory.
func Verify(ctx context.Context, fsys vfs.FS, paths []string, progress func(VerifyProgress)) (found []logstore.Finding, err error) {
	var dirs []*verifiedDir
	var total VerifyProgress
	var im *controller.Image
	exists := map[logstore.PartitionDir]bool{}
	for _, path := range paths {
		d, err := openVerifiedDir(fsys, path)
		if err != nil {
			return nil, err
		}
		defer func() { _ = d.reader.Close() }() // It was only read.
		dirs = append(dirs, d)
		if log := filepath.Join(path, MetadataDir); quorum.HasLog(fsys, log) {
			m := newSalvagedMetadata("")
			d.Findings = append(d.Findings, quorum.VerifyLog(fsys, log, d.reader.WasCleanShutdown(), m.replayBatch)...)
			m.endOpenTransaction(false)
			im = m.image()
		}
		for _, p := range d.partitions {
			exists[p.PartitionDir] = true
			total.Partitions, total.Bytes = total.Partitions+1, total.Bytes+d.SizeBytes(p)
		}
	}
	var mu sync.Mutex
	advance := func(partitions int, bytes int64) {
		mu.Lock()
		defer mu.Unlock()
		total.DonePartitions, total.DoneBytes = total.DonePartitions+partitions, total.DoneBytes+bytes
		progress(total)
	}
	advance(0, 0)
	var running sync.WaitGroup
	for _, d := range dirs {
		running.Go(func() { d.verifyPartitions(ctx, im, advance) })
	}
	running.Wait()
	for _, d := range dirs {
		d.VerifyNoneMissing(func(p logstore.PartitionDir) bool { return exists[p] })
		found = append(found, d.Findings...)
	}
	return found, ctx.Err()
}

func openVerifiedDir(fsys vfs.FS, path string) (*verifiedDir, error) {
	reader, lockErr := logstore.OpenDirReader(fsys, path)
	if _, running := errors.AsType[*logstore.DirLockedError](lockErr); running {
		return nil, fmt.Errorf("a running node uses the directory %s, or the command names it twice; stop the node, or check it while it runs with `moldau cluster scrub`", path)
	}
	if lockErr != nil { // The mount is read-only, or this user may only read.
		reader = logstore.NewUnlockedDirReader(fsys, path)
	}
	all, err := reader.ListPartitionDirs()
	_, metaErr := reader.MetaProperties()
	if err == nil && len(all) == 0 && errors.Is(metaErr, fs.ErrNotExist) && !reader.Has(MetadataDir) {
		err = fmt.Errorf("%s is no data directory, name one of log.dirs: %w", path, metaErr)
	}
	if err != nil {
		return nil, errors.Join(err, reader.Close())
	}
	d := &verifiedDir{DirVerifier: logstore.NewDirVerifier(reader), path: path, reader: reader}
	if lockErr != nil {
		d.add(logstore.Note, path, "the directory cannot be locked, so the findings are wrong if a node runs on it")
	}
	if metaErr != nil {
		d.add(logstore.Faulty, filepath.Join(path, "meta.properties"), metaErr.Error())
	}
	for _, p := range all {
		if p.Future {
			d.add(logstore.Note, filepath.Join(path, p.Name), "the copy of an unfinished move is not checked")
		} else {
			d.partitions = append(d.partitions, p)
		}
	}
	return d, nil
}

// verifyPartitions returns early if ctx ends. im is nil if no directory has the metadata.
func (d *verifiedDir) verifyPartitions(ctx context.Context, im *controller.Image, advance func(partitions int, bytes int64)) {
	for _, p := range d.partitions {
		compacted := im != nil && strings.Contains(im.ResourceConfig(controller.KindTopic, p.Topic)[config.CleanupPolicy], "compact")
		var read, told int64
		err := d.Verify(p, compacted, func(bytes int) error {
			if read += int64(bytes); read-told < progressStepBytes {
				return nil
			}
			advance(0, read-told)
			told = read
			return ctx.Err()
		})
		if err != nil || ctx.Err() != nil {
			return
		}
		advance(1, d.SizeBytes(p)-told)
	}
}
