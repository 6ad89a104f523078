package export

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/table/columns"
	"github.com/moldau-broker/moldau/internal/table/datafile"
	"github.com/moldau-broker/moldau/logstore/objectstore"
)

// Hive, Spark and pyarrow skip files whose names begin with _.
const (
	stateKey   = "_export.json"
	successKey = "_SUCCESS"
)

var errTakenOver = errors.New("another run has taken this export over")

func isPartName(key string) bool {
	return strings.HasPrefix(key, "part-") && strings.HasSuffix(key, ".parquet") && !strings.Contains(key, "/")
}

// place is the directory or the folder of a bucket that holds one export.
type place struct {
	store    objectstore.Store
	patience time.Duration
}

// try repeats a call that fails, until the patience has passed. It does not cut a call short, because an upload may be slow.
func (p place) try(ctx context.Context, call func() error) error {
	var since time.Time
	return retry.Policy{Pause: pause, IsFinal: func(err error) bool {
		if since.IsZero() {
			since = time.Now()
		}
		return objectstore.IsFinal(err) || errors.Is(err, objectstore.ErrNotFound) || time.Since(since) > p.patience
	}}.Do(ctx, call)
}

func (p place) list(ctx context.Context, limit int) (objects []objectstore.Object, err error) {
	err = p.try(ctx, func() (err error) {
		objects, err = p.store.List(ctx, "", "", limit)
		return err
	})
	return objects, err
}

func (p place) delete(ctx context.Context, key string) error {
	return p.try(ctx, func() error { return p.store.Delete(ctx, key) })
}

// read returns the state under the key, or nil if there is none.
func (p place) read(ctx context.Context, key string) (*State, error) {
	var text []byte
	err := p.try(ctx, func() (err error) {
		text, err = objectstore.GetAll(ctx, p.store, key)
		return err
	})
	if errors.Is(err, objectstore.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	s := new(State)
	if json.Unmarshal(text, s) != nil || !s.isValid() || s.Finished.IsZero() != (key == stateKey) {
		return nil, fmt.Errorf("the place has a file %s that is damaged, or that another program or a later release has written; choose an empty place", key)
	}
	return s, nil
}

func (p place) write(ctx context.Context, key string, s *State) error {
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return p.try(ctx, func() error { return objectstore.PutBytes(ctx, p.store, key, append(text, '\n')) })
}

// open returns the export that the place holds, or nil if it is empty.
func (p place) open(ctx context.Context) (*State, error) {
	for _, key := range []string{successKey, stateKey} {
		if s, err := p.read(ctx, key); s != nil || err != nil {
			return s, err
		}
	}
	objects, err := p.list(ctx, 1)
	if len(objects) > 0 {
		return nil, errForeignFile(objects[0].Key)
	}
	return nil, err
}

func errForeignFile(key string) error {
	return fmt.Errorf("the place holds %q, which is no part of this export; choose an empty place, or remove that file", key)
}

// claim stores the state with a new mark, so that an earlier run stops.
func (p place) claim(ctx context.Context, s *State) error {
	s.Run = rand.Text()
	return p.write(ctx, stateKey, s)
}

func (p place) checkClaim(ctx context.Context, s *State) error {
	stored, err := p.read(ctx, stateKey)
	if err == nil && (stored == nil || stored.Run != s.Run) {
		return errTakenOver
	}
	return err
}

// release empties a place that has no files yet.
func (p place) release(ctx context.Context, s *State) error {
	if err := p.checkClaim(ctx, s); err != nil {
		return err
	}
	return p.delete(ctx, stateKey)
}

// upload stores a file under a new name. It counts only after a commit.
func (p place) upload(ctx context.Context, s *State, number int, body io.ReaderAt, info datafile.Info, schema *columns.Schema) (File, error) {
	f := File{fmt.Sprintf("part-%05d-%s.parquet", number, strings.ToLower(rand.Text()[:10])), info.Rows, info.Bytes, schema.ID}
	if err := p.checkClaim(ctx, s); err != nil {
		return f, err
	}
	return f, p.try(ctx, func() error { return p.store.Put(ctx, f.Name, body, f.Bytes) })
}

// commit stores the state. uploaded is the file that no stored state lists yet, or empty.
func (p place) commit(ctx context.Context, s *State, uploaded string) error {
	switch err := p.checkClaim(ctx, s); {
	case errors.Is(err, errTakenOver) && uploaded != "": // The other run may be finished, and would not delete it.
		return errors.Join(err, p.delete(ctx, uploaded))
	case err != nil:
		return err
	}
	return p.write(ctx, stateKey, s)
}

// checkFiles fails unless the place holds exactly the listed files. If tidy is set, it first deletes the files that a run
// has left behind.
func (p place) checkFiles(ctx context.Context, s *State, tidy bool) error {
	objects, err := p.list(ctx, 0)
	if err != nil {
		return err
	}
	if tidy { // After the listing, so that it has no file of a later run.
		if err := p.checkClaim(ctx, s); err != nil {
			return err
		}
	}
	sizes := map[string]int64{}
	for _, o := range objects {
		sizes[o.Key] = o.Size
	}
	for _, f := range s.Files {
		if sizes[f.Name] != f.Bytes {
			return fmt.Errorf("the export's file %s is missing or has changed; empty the place, and export again", f.Name)
		}
		delete(sizes, f.Name)
	}
	for _, o := range objects {
		switch _, isLeft := sizes[o.Key]; {
		case !isLeft, o.Key == stateKey, o.Key == successKey:
		case !tidy || !isPartName(o.Key):
			return errForeignFile(o.Key)
		default:
			if err := p.delete(ctx, o.Key); err != nil {
				return err
			}
		}
	}
	return nil
}

// finish writes _SUCCESS. _export.json stays, because its mark stops an earlier run that is still alive.
func (p place) finish(ctx context.Context, s *State) error {
	if err := p.checkFiles(ctx, s, true); err != nil {
		return err
	}
	s.Finished = now()
	return p.write(ctx, successKey, s)
}

func (p place) file(ctx context.Context, f File) datafile.File {
	return datafile.File{Size: f.Bytes, ReaderAt: readerAt(func(b []byte, offset int64) (n int, _ error) {
		err := p.try(ctx, func() error {
			data, err := p.store.Get(ctx, f.Name, offset, int64(len(b)))
			n = copy(b, data)
			return err
		})
		return n, err
	})}
}

type readerAt func(b []byte, offset int64) (int, error)

// ReadAt implements io.ReaderAt.
func (f readerAt) ReadAt(b []byte, offset int64) (int, error) { return f(b, offset) }

// tempFile holds a file until it is uploaded.
type tempFile struct {
	*os.File

	isRemoved bool
}

func newTempFile() (*tempFile, error) {
	f, err := os.CreateTemp("", "moldau-export-")
	if err != nil {
		return nil, fmt.Errorf("%w; set TMPDIR to a directory with room for one file of the export", err)
	}
	return &tempFile{f, os.Remove(f.Name()) == nil}, nil // So kill -9 leaves nothing behind. Windows refuses.
}

func (f *tempFile) close() {
	_ = f.Close() // Its bytes are uploaded, or not needed.
	if !f.isRemoved {
		_ = os.Remove(f.Name())
	}
}
