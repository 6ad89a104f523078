// Package remote keeps the closed segments of partitions in an object store, and reads them back.
//
// # The bucket
//
//	topics/<topic id>/<partition>/   the segments and manifests of a partition; see package manifest
//	deleted/<topic id>               a topic that was deleted, and whose objects wait for the sweep
//	generations/<number>             an empty object for each restore
//
// # Who writes
//
// Only the leader of a partition writes, and only closed segments that are synced and wholly below the last
// stable offset. A manifest.Writer decides each step, and Folder.Do performs it. The writer first stores a claim
// with its generation and leader epoch, then lists the manifests and adopts the newest. For each change it stores
// the objects, then a new manifest, and then lists again. If no higher claim or manifest shows, the manifest is
// confirmed, and only then may replicas delete their copies. Otherwise the writer stops. This needs no
// conditional writes: it is enough that a finished PUT shows in the next LIST.
//
// Folder.Import writes in the same way, in place of a leader that runs Apache Kafka.
//
// # Who reads
//
// Readers need no claim. The methods of Folder wait for the store, and suit tools such as a restore. A broker
// reads through a Reader, which never waits: it starts a load into the Cache and returns ErrLoading.
//
// # After a restore
//
// A restored cluster has a higher generation; see RaiseGeneration. The restore takes a partition over with
// Folder.Claim, and copies the manifest of its restore point (Folder.ManifestOf) to manifest.Handover. The first leader
// restore points that manifest. The old cluster sees the claim in its next listing and stops. It goes on reading its
// own last manifest. Objects of an older generation are deleted only if a manifest of the new one has named them.
package remote

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// These are the folders at the top of the bucket.
const (
	TopicsFolder      = "topics/"
	DeletedFolder     = "deleted/"
	GenerationsFolder = "generations/"
)

// TopicFolder returns the prefix of all objects of a topic. It has the id as Kafka prints it.
func TopicFolder(id kafkaid.ID) string {
	return TopicsFolder + id.String() + "/"
}

// Folder is the part of a store that belongs to one partition. Its methods make one attempt, and wait for the
// store. Any goroutine may call them.
type Folder struct {
	Store objectstore.Store
	// Prefix comes before the keys of package manifest.
	Prefix string
	// Generation, if not nil, returns the highest generation whose manifests count. A later one may have other records
	// at the same offsets.
	Generation func() int32
	// History, if it is not nil and returns true, makes NewestManifest return the manifest of these records. A drill needs
	// that, because it cannot store a manifest of its own.
	History func() (History, bool)
	// Epochs, if not nil, returns the leader epochs of the log. A Reader then reads no records of another history.
	Epochs func() []manifest.Epoch
}

// FolderOf returns the folder of a partition.
func FolderOf(s objectstore.Store, topicID kafkaid.ID, partition int32) Folder {
	return Folder{Store: s, Prefix: TopicFolder(topicID) + strconv.Itoa(int(partition)) + "/"}
}

// ErrNoManifest means that nothing of a partition is in the bucket.
var ErrNoManifest = errors.New("the bucket has no ledger of the partition")

// NewestManifest returns the manifest that counts, or ErrNoManifest. The manifest may be unconfirmed: a rival leader may
// still drop its newest entry. That entry's records are committed all the same.
func (f Folder) NewestManifest(ctx context.Context) (*manifest.Manifest, error) {
	if f.History != nil {
		if h, ok := f.History(); ok {
			l, _, err := f.ManifestOf(ctx, h)
			if err == nil {
				l.TakeLateAbortsFrom(h.End) // A read takes those of the restore point from the disk.
			}
			return l, err
		}
	}
	return f.newestManifest(ctx)
}

func (f Folder) newestManifest(ctx context.Context) (l *manifest.Manifest, err error) {
	for range 5 { // The writer deletes a manifest as soon as the next is confirmed.
		var keys []string
		if keys, err = f.list(ctx, manifest.Folder, ""); err != nil {
			return nil, err
		}
		v, ok := manifest.Newest(keys)
		if f.Generation != nil {
			v, ok = manifest.NewestUpTo(keys, f.Generation())
		}
		if !ok {
			return nil, fmt.Errorf("%s: %w", f.Prefix, ErrNoManifest)
		}
		l, err = getDecoded(ctx, f, v.Key(), func(data []byte) (*manifest.Manifest, error) { return manifest.Decode(v, data) })
		if !errors.Is(err, objectstore.ErrNotFound) {
			break
		}
	}
	return l, err
}

// Page returns the entries of one of a manifest's pages.
func (f Folder) Page(ctx context.Context, page manifest.Entry) ([]manifest.Entry, error) {
	return getDecoded(ctx, f, page.PageKey(), func(data []byte) ([]manifest.Entry, error) { return manifest.DecodePage(page, data) })
}

// Entries returns the entries of a manifest that end above offset, in order, and ends after an error. Those that do
// not end above l.Start may lack their objects, if their manifest.Trim is due.
func (f Folder) Entries(ctx context.Context, l *manifest.Manifest, offset int64) iter.Seq2[manifest.Entry, error] {
	return func(yield func(manifest.Entry, error) bool) {
		for next := max(offset, l.Deleted); ; {
			entries := l.Entries
			page, paged := l.PageAt(next)
			if paged {
				var err error
				if entries, err = f.Page(ctx, page); err != nil {
					yield(manifest.Entry{}, err)
					return
				}
			}
			for _, e := range manifest.Above(entries, next) {
				if !yield(e, nil) {
					return
				}
			}
			if next = page.End; !paged {
				return
			}
		}
	}
}

// Aux returns the blocks, aborted transactions and producers of a segment.
func (f Folder) Aux(ctx context.Context, e manifest.Entry) (*manifest.Aux, error) {
	data, err := objectstore.GetLarge(ctx, f.Store, f.Prefix+e.AuxKey(), manifest.CheckAux) // It grows with the producers and their aborts.
	if err != nil {
		return nil, f.describe(e.AuxKey(), err)
	}
	aux, err := manifest.DecodeAux(e, data)
	return aux, f.describe(e.AuxKey(), err)
}

// Block returns the checked bytes of a block of a segment. The caller must ignore batches from e.End on.
func (f Folder) Block(ctx context.Context, e manifest.Entry, b manifest.Block) ([]byte, error) {
	data, err := f.Store.Get(ctx, f.Prefix+e.LogKey(), b.Position, int64(b.SizeBytes))
	if err == nil && manifest.Checksum(data) != b.CRC {
		err = fmt.Errorf("%w: the checksum of %d bytes at position %d is wrong", manifest.ErrCorrupt, b.SizeBytes, b.Position)
	}
	return data, f.describe(e.LogKey(), err)
}

// Claim stops all writers of lower terms at their next change. Read the manifest only afterwards.
func (f Folder) Claim(ctx context.Context, t manifest.Term) error {
	return f.put(ctx, manifest.Version{Term: t}.Key(), nil)
}

// HasClaim reports whether the store has the claim of a term. It stays as long as no higher term has come.
func (f Folder) HasClaim(ctx context.Context, t manifest.Term) (bool, error) {
	keys, err := f.list(ctx, manifest.Version{Term: t}.Key(), "")
	return len(keys) > 0, err
}

// PutManifest stores a manifest under its version. It is for tools that know that no rival has their generation.
func (f Folder) PutManifest(ctx context.Context, l *manifest.Manifest) error {
	return f.put(ctx, l.Version.Key(), l.Encode())
}

func (f Folder) put(ctx context.Context, key string, data []byte) error {
	return f.describe(key, objectstore.PutBytes(ctx, f.Store, f.Prefix+key, data))
}

// list returns keys without the folder's prefix.
func (f Folder) list(ctx context.Context, prefix, after string) ([]string, error) {
	if after != "" {
		after = f.Prefix + after
	}
	objects, err := f.Store.List(ctx, f.Prefix+prefix, after, 0)
	keys := make([]string, len(objects))
	for i, o := range objects {
		keys[i] = strings.TrimPrefix(o.Key, f.Prefix)
	}
	return keys, f.describe(prefix, err)
}

func getDecoded[T any](ctx context.Context, f Folder, key string, decode func([]byte) (T, error)) (v T, err error) {
	data, err := objectstore.GetAll(ctx, f.Store, f.Prefix+key)
	if err == nil {
		v, err = decode(data)
	}
	return v, f.describe(key, err)
}

// describe adds the object's key to an error that does not have it.
func (f Folder) describe(key string, err error) error {
	if err == nil || strings.Contains(err.Error(), f.Prefix+key) {
		return err
	}
	return fmt.Errorf("%s%s: %w", f.Prefix, key, err)
}

// NewestGeneration returns the highest generation that a restore has begun, or 0.
func NewestGeneration(ctx context.Context, s objectstore.Store) (newest int32, err error) {
	keys, err := Folder{Store: s, Prefix: GenerationsFolder}.list(ctx, "", "")
	for _, key := range keys {
		if n, err := strconv.ParseInt(key, 10, 32); err == nil {
			newest = max(newest, int32(n))
		}
	}
	return newest, err
}

// RaiseGeneration records that a cluster of this generation exists. Older ones then upload nothing, and sweep no deleted topics.
func RaiseGeneration(ctx context.Context, s objectstore.Store, generation int32) error {
	return Folder{Store: s}.put(ctx, GenerationKey(generation), nil)
}

// GenerationKey returns the key of the object that RaiseGeneration stores.
func GenerationKey(generation int32) string {
	return fmt.Sprintf("%s%010d", GenerationsFolder, generation)
}
