package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/internal/rows/scratch"
)

// These names begin with _ because Hive, Spark and pyarrow skip such files when they read a folder.
const (
	notePrefix = "_export-"
	successKey = "_SUCCESS"
)

func isPartName(key string) bool {
	return strings.HasPrefix(key, "part-") && strings.HasSuffix(key, ".parquet") && !strings.Contains(key, "/")
}

// place is the destination of one export: a directory, or a folder in a bucket.
type place struct {
	store       objectstore.Store
	patience    time.Duration
	run         string   // The prefix of this run's notes. claim sets it.
	failedNotes int      // Counts this run's failed uploads of notes.
	repeated    []string // The files whose first upload failed. The store may still carry that upload out.
}

// try repeats a failing call until p.patience has passed. It does not interrupt a call, because an upload may be slow.
func (p *place) try(ctx context.Context, call func() error) error {
	var since time.Time
	return retry.Policy{Pause: pause, IsFinal: func(err error) bool {
		since = cmp.Or(since, time.Now())
		return objectstore.IsFinal(err) || errors.Is(err, objectstore.ErrNotFound) || time.Since(since) > p.patience
	}}.Do(ctx, call)
}

// get is try for a call with a result.
func (p *place) get[T any](ctx context.Context, call func() (T, error)) (result T, err error) {
	err = p.try(ctx, func() error {
		result, err = call()
		return err
	})
	return result, err
}

func (p *place) list(ctx context.Context, prefix string, limit int) ([]objectstore.Object, error) {
	return p.get(ctx, func() ([]objectstore.Object, error) { return p.store.List(ctx, prefix, "", limit) })
}

func (p *place) delete(ctx context.Context, key string) error {
	return p.try(ctx, func() error { return p.store.Delete(ctx, key) })
}

// read returns the state stored under the key. It returns nil if the object is missing, or is the empty one that a run stores when it starts.
func (p *place) read(ctx context.Context, key string) (*State, error) {
	text, err := p.get(ctx, func() ([]byte, error) { return objectstore.GetAll(ctx, p.store, key) })
	if errors.Is(err, objectstore.ErrNotFound) || err == nil && len(text) == 0 && key != successKey {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	s, ok := decodeState(text)
	if s != nil && s.Version > stateVersion {
		return nil, fmt.Errorf("a newer release has written the file %s at the destination; use that release", key)
	}
	if !ok || s.Finished.IsZero() != (key != successKey) {
		return nil, fmt.Errorf("the destination has a file %s that is corrupt, or that another program has written; choose an empty destination", key)
	}
	return s, nil
}

// open returns the state of the export at the destination, or nil if there is none. It prefers _SUCCESS, and then the latest run's commit.
func (p *place) open(ctx context.Context) (*State, error) {
	if err := p.checkUnlisted(ctx); err != nil {
		return nil, err
	}
	notes, err := p.listNotes(ctx)
	if err != nil {
		return nil, err
	}
	for _, key := range slices.Backward(append(notes, successKey)) {
		if s, err := p.read(ctx, key); s != nil || err != nil {
			return s, err
		}
	}
	objects, err := p.list(ctx, "", len(notes)+1)
	if i := slices.IndexFunc(objects, func(o objectstore.Object) bool { return !isNoteName(o.Key) }); i >= 0 {
		return nil, errForeignFile(objects[i].Key)
	}
	return nil, err
}

// checkUnlisted fails if the destination is a directory with a file that Store.List omits because its name is not a valid
// object key. A query for *.parquet would still read that file.
func (p *place) checkUnlisted(ctx context.Context) error {
	store, ok := p.store.(interface {
		FindUnlisted(context.Context) (string, error)
	})
	if !ok {
		return nil
	}
	name, err := p.get(ctx, func() (string, error) { return store.FindUnlisted(ctx) })
	if name != "" {
		return errForeignFile(name)
	}
	return err
}

func errForeignFile(key string) error {
	return fmt.Errorf("the place holds %q, which is no part of this export; choose an empty place, or remove that file", key)
}

// upload stores a Parquet file under a new random name. The file becomes part of the export only when a committed state lists it.
func (p *place) upload(ctx context.Context, s *State, number int, body io.ReaderAt, info datafile.Info, schema *columns.Schema) (File, error) {
	sum := crc32.NewIEEE()
	if _, err := io.Copy(sum, io.NewSectionReader(body, 0, info.Bytes)); err != nil {
		return File{}, err
	}
	f := File{fmt.Sprintf("part-%05d-%s-%s.parquet", number, s.ID, randomName()), info.Rows, info.Bytes, schema.ID, sum.Sum32()}
	if err := p.checkClaim(ctx); err != nil {
		return f, err
	}
	return f, p.try(ctx, func() error {
		err := p.store.Put(ctx, f.Name, body, f.Bytes)
		if err != nil {
			p.repeated = append(p.repeated, f.Name)
		}
		return err
	})
}

// findLeftovers returns this export's Parquet files that s does not list, and all state objects (notes) except the latest. It
// fails if a listed file is missing or has another size, or if the destination holds an object that is not from this export.
func (p *place) findLeftovers(ctx context.Context, s *State) (left []string, _ error) {
	objects, err := p.list(ctx, "", 0)
	if err != nil {
		return nil, err
	}
	sizes := map[string]int64{}
	for _, o := range objects {
		sizes[o.Key] = o.Size
	}
	for _, f := range s.Files {
		if sizes[f.Name] != f.Bytes {
			return nil, errChangedFile(f)
		}
		delete(sizes, f.Name)
	}
	lastNote := ""
	for _, o := range objects {
		switch _, isLeft := sizes[o.Key]; {
		case !isLeft, o.Key == successKey:
		case isNoteName(o.Key):
			if lastNote != "" {
				left = append(left, lastNote)
			}
			lastNote = o.Key
		case isPartName(o.Key) && strings.Contains(o.Key, "-"+s.ID+"-"):
			left = append(left, o.Key)
		default:
			return nil, errForeignFile(o.Key)
		}
	}
	return left, nil
}

// tidy deletes the unlisted Parquet files and the old state objects that earlier runs have left behind. The caller must have committed s.
func (p *place) tidy(ctx context.Context, s *State) error {
	left, err := p.findLeftovers(ctx, s)
	// Check for a later run only after the listing. If there is none, no file in the listing can belong to a later run, so deleting is safe.
	if err = cmp.Or(p.checkClaim(ctx), err); err != nil {
		return err
	}
	for _, key := range left {
		if err := p.delete(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

// finish writes _SUCCESS. It keeps this run's state object (note), because an earlier run that is still alive stops when it sees that object.
func (p *place) finish(ctx context.Context, s *State) error {
	if err := p.tidy(ctx, s); err != nil {
		return err
	}
	s.Finished = now()
	text, err := encodeState(s)
	if err != nil {
		return err
	}
	return p.try(ctx, func() error { return objectstore.PutBytes(ctx, p.store, successKey, text) })
}

func newTempFile() (*scratch.File, error) {
	disk, err := scratch.CreateTemp("moldau-export-")
	if err != nil {
		return nil, fmt.Errorf("%w; set TMPDIR to a directory with space for two files of the export", err)
	}
	return scratch.New(disk), nil
}
