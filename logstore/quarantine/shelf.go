package quarantine

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// FolderName is the folder of a data directory that has its tails. Apache Kafka does not start beside a folder with an
// unknown name. It takes this one for the log of a partition that it does not have, and ignores the folders in it.
const FolderName = "moldau-aside-0.00000000000000000000000000000000-stray"

// The errors of Shelf.Read and Shelf.Discard.
var (
	ErrNotFound = errors.New("no records are kept under this id")
	ErrBusy     = errors.New("the records are being kept aside or deleted right now; try again")
)

// Limits bound the tails of one data directory.
type Limits struct {
	// MaxBytes is moldau.quarantine.bytes. Default 10 GiB; a negative value keeps nothing.
	MaxBytes int64
	// Retention is moldau.quarantine.retention.ms. Default 7 days.
	Retention time.Duration
}

// Totals describe several tails, or a change of them.
type Totals struct{ Tails, Bytes, MissingOffsets int64 }

// Options configure a Shelf. The fields of Limits may be zero.
type Options struct {
	Limits

	DataDir string
	FS      vfs.FS
	Pool    *logfiles.Pool
	Logger  *slog.Logger
	// OnChange gets each change of the totals. It must not block or call the shelf.
	OnChange func(Totals)
}

// Shelf has the tails of one data directory. Any goroutine may use it. Without tails it has no folder, and makes no
// system call.
type Shelf struct {
	opt  Options
	root *logfiles.Dir

	// folders orders the system calls that create and remove root. It is taken before mu.
	folders sync.Mutex

	mu struct {
		sync.Mutex // Never held during a system call.

		tails     map[string]Tail // By id. Nothing changes their pieces.
		busy      map[string]bool // A Keeper or Discard owns these.
		diskBytes int64
	}
}

// NewShelf returns an empty shelf. If the data directory has FolderName, call Load next.
func NewShelf(o Options) *Shelf {
	o.MaxBytes, o.Retention = cmp.Or(o.MaxBytes, 10<<30), cmp.Or(o.Retention, 7*24*time.Hour)
	s := &Shelf{opt: o, root: logfiles.NewDir(o.Pool, filepath.Join(o.DataDir, FolderName))}
	s.mu.tails, s.mu.busy = map[string]Tail{}, map[string]bool{}
	return s
}

func (s *Shelf) dirAt(name string) *logfiles.Dir {
	return logfiles.NewDir(s.opt.Pool, filepath.Join(s.root.Path(), name))
}

// Load finds the tails on the disk. It only warns about errors, because a node can run without its tails.
func (s *Shelf) Load(now time.Time) {
	entries, err := s.opt.FS.ReadDir(s.root.Path())
	if err != nil {
		s.opt.Logger.Warn("records that were kept aside cannot be listed", slog.Any("err", err))
		return
	}
	for _, e := range entries {
		if !e.IsDir() { // Apache Kafka adds the files of an empty log.
			continue
		}
		dir := s.dirAt(e.Name())
		t, err := s.loadTail(e.Name(), now)
		if err == nil && len(t.Pieces) == 0 {
			err = dir.Purge()
		} else if err == nil {
			s.put(&t)
		}
		if err != nil {
			s.opt.Logger.Warn("a folder with records that were kept aside is ignored; read its files with moldau dump-log, and delete it",
				slog.String("path", dir.Path()), slog.Any("err", err))
		}
	}
	if n := len(s.Tails()); n > 0 {
		s.opt.Logger.Warn("records that were cut off are still kept aside; run: moldau cluster quarantine", slog.String("path", s.root.Path()), slog.Int("tails", n))
	}
	s.removeRootIfEmpty()
}

// Tails returns all tails, the oldest first. The caller must not change their pieces.
func (s *Shelf) Tails() (list []Tail) {
	s.mu.Lock()
	for _, t := range s.mu.tails {
		list = append(list, t)
	}
	s.mu.Unlock()
	slices.SortFunc(list, func(a, b Tail) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.ID, b.ID)) })
	return list
}

// Tail returns the tail with an id, if there is one. The caller must not change its pieces.
func (s *Shelf) Tail(id string) (Tail, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, ok := s.mu.tails[id]
	return t, ok
}

// HasUnfinishedTailAt reports whether an interrupted truncation of a partition was to remove an offset.
func (s *Shelf) HasUnfinishedTailAt(topicID kafkaid.ID, partition int32, offset int64) bool {
	return slices.ContainsFunc(s.Tails(), func(t Tail) bool {
		return !t.Finished && t.TopicID == topicID && t.Partition == partition && t.Pieces[0].Base <= offset && offset < t.End()
	})
}

// Expiry returns when Expire deletes a tail.
func (s *Shelf) Expiry(t *Tail) time.Time { return t.Time.Add(s.opt.Retention) }

// Retention returns how long a tail stays.
func (s *Shelf) Retention() time.Duration { return s.opt.Retention }

// put adds or replaces a tail, which is not busy afterwards.
func (s *Shelf) put(t *Tail) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.putLocked(t)
}

func (s *Shelf) putLocked(t *Tail) {
	s.forgetLocked(t.ID)
	s.mu.tails[t.ID] = t.clone()
	s.countLocked(t, 1)
}

func (s *Shelf) forgetLocked(id string) {
	if t, ok := s.mu.tails[id]; ok {
		s.countLocked(&t, -1)
	}
	delete(s.mu.tails, id)
	delete(s.mu.busy, id)
}

func (s *Shelf) countLocked(t *Tail, sign int64) {
	s.mu.diskBytes += sign * t.diskBytes()
	s.opt.OnChange(Totals{sign, sign * t.Bytes(), sign * t.MissingOffsets()})
}

func (s *Shelf) idleTailLocked(id string) (Tail, error) {
	t, ok := s.mu.tails[id]
	switch {
	case !ok:
		return t, ErrNotFound
	case s.mu.busy[id]:
		return t, ErrBusy
	}
	return t, nil
}

// Discard deletes a tail. reason is for the log line.
func (s *Shelf) Discard(id, reason string) error {
	s.mu.Lock()
	t, err := s.idleTailLocked(id)
	if err == nil {
		s.mu.busy[id] = true
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	dir := s.dirAt(t.folderName())
	_ = dir.ReplaceFile(unwantedName, nil) // The disk may be full. Without the file, a crash brings the rest of the tail back.
	// The description goes first, so that a crash leaves no tail with half of its files.
	if err := dir.DeleteDurably(descriptionName); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.put(&t)
		return err
	}
	s.opt.Logger.Warn("records that were kept aside were deleted", t.logAttrs(slog.String("reason", reason))...)
	s.removeFolder(dir)
	s.mu.Lock()
	s.forgetLocked(id)
	s.mu.Unlock()
	s.removeRootIfEmpty()
	return nil
}

// Expire deletes the tails whose time is over. After an error, the next call tries again.
func (s *Shelf) Expire(now time.Time) (err error) {
	var due []string
	s.mu.Lock()
	for id, t := range s.mu.tails {
		if !now.Before(s.Expiry(&t)) {
			due = append(due, id)
		}
	}
	s.mu.Unlock()
	slices.Sort(due)
	for _, id := range due {
		if e := s.Discard(id, "moldau.quarantine.retention.ms is over"); !errors.Is(e, ErrBusy) && !errors.Is(e, ErrNotFound) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// createFolder durably creates the folder of a tail.
func (s *Shelf) createFolder(dir *logfiles.Dir) error {
	s.folders.Lock()
	err := s.opt.FS.MkdirAll(dir.Path(), vfs.DirMode)
	s.folders.Unlock()
	if err != nil {
		return err
	}
	return errors.Join(s.root.Sync(), s.opt.FS.SyncDir(s.opt.DataDir))
}

func (s *Shelf) removeFolder(dir *logfiles.Dir) {
	if err := dir.Purge(); err != nil {
		s.opt.Logger.Warn("folder not removed, the next start tries again", slog.String("path", dir.Path()), slog.Any("err", err))
	}
}

func (s *Shelf) removeRootIfEmpty() {
	s.folders.Lock()
	defer s.folders.Unlock()
	s.mu.Lock()
	isUsed := s.mu.diskBytes > 0
	s.mu.Unlock()
	if isUsed {
		return
	}
	if entries, err := s.opt.FS.ReadDir(s.root.Path()); err == nil && !slices.ContainsFunc(entries, fs.DirEntry.IsDir) {
		s.removeFolder(s.root)
	}
}
