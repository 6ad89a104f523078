package keeper

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/internal/rows/scratch"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

const (
	// spoolMemoryBytes is how much data a spool keeps in memory before it moves to a temporary file, so that quiet topics need no disk.
	spoolMemoryBytes = 128 << 10
	downloadBytes    = 1 << 20
	// maxStatistics is how many columns get statistics in a manifest, as Iceberg does by default. Some Kafka columns always get them.
	maxStatistics = 100
)

// A spool buffers Parquet files before an upload or after a download. It keeps them one after another, in memory or in one temporary file.
type spool struct {
	newFile func() (scratch.Disk, error)
	memory  []byte
	file    *scratch.File
	size    int64

	// start is the byte position at which the Parquet file that is being written begins.
	start int64
	hash  hash.Hash
}

// spooled is one complete Parquet file in a spool, the local buffer for uploads and downloads.
type spooled struct {
	datafile.File
	sum  [sha256.Size]byte
	info datafile.Info
}

var errSpool = errors.New("writing a temporary file")

func (k *Keeper) newSpool() *spool { return &spool{newFile: k.NewFile, hash: sha256.New()} }

func (s *spool) Write(p []byte) (n int, err error) {
	s.hash.Write(p)
	if s.file == nil && len(s.memory)+len(p) > spoolMemoryBytes {
		var disk scratch.Disk
		if disk, err = s.newFile(); err == nil {
			s.file = scratch.New(disk)
			_, err = s.file.Write(s.memory)
		}
		s.memory = nil
	}
	switch {
	case err != nil:
	case s.file == nil:
		s.memory = append(s.memory, p...)
	default:
		_, err = s.file.Write(p)
	}
	if err != nil {
		return 0, blamef(CauseDisk, "%w: %w", errSpool, err)
	}
	s.size += int64(len(p))
	return len(p), nil
}

// ReadAt implements io.ReaderAt, for bytes that were already written.
func (s *spool) ReadAt(p []byte, offset int64) (int, error) {
	if s.file == nil {
		return copy(p, s.memory[offset:]), nil
	}
	n, err := s.file.ReadAt(p, offset)
	return n, Blame(CauseDisk, err)
}

// endFile returns the file that was being written, and begins the next.
func (s *spool) endFile(info datafile.Info) spooled {
	size := s.size - s.start
	f := spooled{datafile.File{ReaderAt: io.NewSectionReader(s, s.start, size), Size: size}, [sha256.Size]byte(s.hash.Sum(nil)), info}
	s.start = s.size
	s.hash.Reset()
	return f
}

func (s *spool) close() {
	if s.file != nil {
		// Ignore an error, because the temporary file's content is no longer needed.
		_ = s.file.Close()
	}
}

// upload writes a Parquet file to the object store, under a name that begins with h.Stamp(). It returns the file's description for a manifest.
func (k *Keeper) upload(ctx context.Context, h *plan.Head, f spooled, o plan.Origin) (iceberg.DataFile, error) {
	key := h.DataKey(o, f.sum)
	out := iceberg.DataFile{Path: h.URL(key), Rows: f.info.Rows, Bytes: f.Size, SplitOffsets: f.info.SplitOffsets}
	for i, c := range f.info.Columns {
		if i < maxStatistics || c.ID == columns.PartitionID || c.ID == columns.OffsetID || c.ID == columns.TimestampID || c.ID == columns.ErrorID {
			out.Columns = append(out.Columns, c)
		}
	}
	return out, k.retry(ctx, func() error { return k.Store.Put(ctx, key, f, f.Size) })
}

// download copies a data file from the object store into a local buffer. It checks the hash in the file's name before anything parses the file.
func (k *Keeper) download(ctx context.Context, h *plan.Head, f iceberg.DataFile, to *spool) (got spooled, err error) {
	key := h.Key(f.Path)
	for at := int64(0); at < f.Bytes; at += downloadBytes {
		var data []byte
		err := k.retry(ctx, func() (err error) {
			data, err = k.Store.Get(ctx, key, at, min(downloadBytes, f.Bytes-at))
			return err
		})
		if err == nil {
			_, err = to.Write(data)
		}
		if err != nil {
			to.endFile(datafile.Info{})
			return got, fmt.Errorf("%s: %w", f.Path, err)
		}
	}
	if got = to.endFile(datafile.Info{}); !plan.HasHash(key, got.sum) {
		return got, blamef(CauseStore, "%s: %w", f.Path, errChanged)
	}
	return got, nil
}

var errChanged = fmt.Errorf("it does not have the bytes that were stored: %w", objectstore.ErrCorrupt)

// isCorruption reports whether an error means that the object store works, but a file is missing or has the wrong content.
func isCorruption(err error) bool {
	return errors.Is(err, objectstore.ErrCorrupt) || errors.Is(err, objectstore.ErrNotFound) || errors.Is(err, objectstore.ErrRange) ||
		errors.Is(err, datafile.ErrCorrupt)
}

// read reads a metadata file from the object store, checks it against the hash in its name, and decodes it. size may be objectstore.ToEnd.
func (k *Keeper) read[T any](ctx context.Context, key string, size int64, decode func([]byte) (T, error)) (decoded T, err error) {
	var data []byte
	err = k.retry(ctx, func() (err error) {
		if data, err = k.Store.Get(ctx, key, 0, size); err == nil && !plan.HasHash(key, sha256.Sum256(data)) {
			err = errChanged
		}
		return err
	})
	if err == nil {
		decoded, err = decode(data)
	}
	return decoded, explainReading(key, err)
}

// MetadataText reads the Iceberg metadata.json that h names from the object store.
func (k *Keeper) MetadataText(ctx context.Context, h *plan.Head) ([]byte, error) {
	return k.read(ctx, h.Metadata.Key, h.Metadata.Bytes, func(text []byte) ([]byte, error) { return text, nil })
}

func (k *Keeper) readMetadata(ctx context.Context, ref plan.Ref) (*iceberg.Metadata, error) {
	return k.read(ctx, ref.Key, ref.Bytes, iceberg.DecodeMetadata)
}

func (k *Keeper) readList(ctx context.Context, h *plan.Head, s *iceberg.Snapshot) ([]iceberg.Manifest, error) {
	return k.read(ctx, h.Key(s.ManifestList), objectstore.ToEnd, func(data []byte) ([]iceberg.Manifest, error) {
		manifests, _, err := iceberg.DecodeList(data)
		return manifests, err
	})
}

func (k *Keeper) readManifest(ctx context.Context, h *plan.Head, m iceberg.Manifest) ([]iceberg.Entry, error) {
	return k.read(ctx, h.Key(m.Path), m.Bytes, iceberg.DecodeManifest)
}

func explainReading(name string, err error) error {
	if err != nil {
		return blamef(CauseStore, "reading %s: %w", name, err)
	}
	return nil
}

func (k *Keeper) load(ctx context.Context, h *plan.Head) (t *plan.Table, err error) {
	t = &plan.Table{Head: h}
	if t.Content, err = k.readMetadata(ctx, h.Metadata); err == nil && t.Content.Current() != nil {
		t.Manifests, err = k.readList(ctx, h, t.Content.Current())
	}
	return t, err
}

// Columns reads the table's schema from the metadata.json that h names.
func (k *Keeper) Columns(ctx context.Context, h *plan.Head) (*columns.Schema, error) {
	m, err := k.readMetadata(ctx, h.Metadata)
	if err != nil {
		return nil, err
	}
	return columnsOf(m)
}

func columnsOf(m *iceberg.Metadata) (*columns.Schema, error) {
	s := new(columns.Schema)
	return s, explainReading("the schema of "+m.Location, s.UnmarshalJSON(m.Schema().JSON))
}
