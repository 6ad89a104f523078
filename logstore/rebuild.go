package logstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// A Rebuild holds a new copy of a log beside the old one, until the new copy can replace it. The copy is an ordinary Log
// in a store of its own, so it has its own journal and checkpoints until then:
//
//	moldau+rebuild-0.<id>-stray/
//		new/            the store of the copy
//		new/<topic>-<n> the copy
//		old/            the old log, from the moment of the switch
//
// The rename of the old log commits the switch. A startup deletes a folder without "old", and otherwise completes the
// switch. Only one goroutine at a time may call the methods.
type Rebuild struct {
	old, fresh *Log
	folder     rebuildFolder
	store      *Store // Of the copy.
	committed  bool
}

// rebuildTopic names the folders of rebuilds. No topic can have this name. Apache Kafka does not use a folder that ends in
// -stray and ignores the folders inside it, whereas it would promote one that ends in -future.
const rebuildTopic = "moldau+rebuild"

// rebuildFolder is the folder of one rebuild in a data directory.
type rebuildFolder struct {
	home *Store
	path string
}

func (f rebuildFolder) oldPath() string { return filepath.Join(f.path, "old") }

func (f rebuildFolder) openStore() (*Store, error) {
	o := f.home.opt
	o.Dir, o.Sibling, o.Accept = filepath.Join(f.path, "new"), f.home, nil
	if o.Sync.Mode == SyncAlways { // Nothing acknowledges the records of the copy before Rebuild.Sync.
		o.Sync.Mode = SyncOnRequest
	}
	f.home.random.Lock()
	o.Rand = rand.New(rand.NewPCG(f.home.random.Uint64(), f.home.random.Uint64()))
	f.home.random.Unlock()
	return Open(o)
}

func (f rebuildFolder) deleteAt(due time.Time) {
	f.home.scheduleDeletion(due, f.home.dirAt(f.path).Purge)
}

// install makes the copy a log of the data directory, where the old log no longer is. It can be repeated after a crash.
// The directory is renamed last, so that the journal and the checkpoints describe the copy as soon as it is there.
func (f rebuildFolder) install(l *Log) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	from := l.Store()
	if err := f.home.copyEntries(from, l.key()); err != nil {
		return err
	}
	l.closeIdleFiles()
	err := f.home.adopt(l)
	if err == nil {
		err = l.dir.MoveDurablyTo(f.home.pathInDataDir(l.name()))
	}
	if err == nil {
		err = from.fs.SyncDir(from.dir)
	}
	if err != nil {
		f.home.drop(l)
		return err
	}
	from.drop(l)
	l.setStore(f.home)
	l.sync.dirMade.Store(0)
	f.home.due.add(l)
	return nil
}

// NewRebuild begins an empty copy of l at an offset. The caller must call Close.
func NewRebuild(l *Log, start int64) (*Rebuild, error) {
	home := l.Store()
	r := &Rebuild{old: l, folder: rebuildFolder{home, home.pathInDataDir(uniqueDirNameWithSuffix(rebuildTopic, 0, straySuffix))}}
	if err := r.begin(start); err != nil {
		return nil, errors.Join(l.wrapIOError("rebuild", err), r.Close())
	}
	return r, nil
}

func (r *Rebuild) begin(start int64) (err error) {
	home := r.folder.home
	if err := home.makeLogDir(r.folder.path); err != nil {
		return err
	}
	if err := home.fs.SyncDir(home.dir); err != nil {
		return err
	}
	if r.store, err = r.folder.openStore(); err != nil {
		return err
	}
	if r.fresh, err = r.store.CreateLog(r.old.topic, r.old.partition, r.old.TopicID(), r.old.Config()); err != nil {
		return err
	}
	if err := r.fresh.TruncateFully(start); err != nil {
		return err
	}
	return r.fresh.CreateFiles()
}

// Log returns the copy, to which the caller appends.
func (r *Rebuild) Log() *Log { return r.fresh }

// Sync makes the copy durable.
func (r *Rebuild) Sync() error {
	if err := r.fresh.Flush(); err != nil {
		return err
	}
	return errors.Join(r.store.writeOffsetCheckpoints(), r.store.writeHighWatermarks(), r.store.journal.Sync())
}

// Switch closes the old log, and makes the copy the partition's log. The old files are deleted after
// Config.FileDeleteDelay. It returns ErrStale if the old log has moved to another store.
//
// After an error, Log.Err of the old log tells whether that log still works. If it does not, the next startup finds
// either the old log or the copy.
func (r *Rebuild) Switch() error {
	if err := r.Sync(); err != nil {
		return err
	}
	if err := r.commit(); err != nil {
		return err
	}
	home := r.folder.home
	err := errors.Join(home.fs.SyncDir(r.folder.path), home.fs.SyncDir(home.dir))
	if err == nil {
		err = r.folder.install(r.fresh)
	}
	if err != nil {
		return r.old.markFailed(fmt.Errorf("switch to the rebuilt log in %s: %w", r.folder.path, err))
	}
	r.folder.deleteAt(home.now().Add(r.old.Config().FileDeleteDelay))
	return nil
}

// commit moves the old log into the folder, and closes it.
func (r *Rebuild) commit() error {
	l, home := r.old, r.folder.home
	if err := l.CreateFiles(); err != nil {
		return err
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkOpen(); err != nil {
		return err
	}
	if l.Store() != home {
		return ErrStale
	}
	if err := l.fenceLocked(); err != nil {
		return err
	}
	defer l.excludeSyncs()()
	l.closeIdleFiles()
	if err := l.dir.MoveTo(r.folder.oldPath()); err != nil {
		return l.wrapIOError("rebuild", err)
	}
	r.committed = true
	l.closed.Store(true)
	home.drop(l)
	home.metrics.countRemovedBytes(l.Size())
	return nil
}

// Close ends the rebuild. It deletes the copy, unless Switch has begun to replace the old log.
func (r *Rebuild) Close() (err error) {
	if r.store != nil {
		err = r.store.CloseWithoutFlush()
	}
	if r.committed {
		return err
	}
	if r.fresh != nil {
		r.folder.home.metrics.countRemovedBytes(r.fresh.Size())
	}
	return errors.Join(err, r.folder.home.dirAt(r.folder.path).Purge())
}

// recover completes the switch if a crash has interrupted it, and deletes the folder. It must run after the other logs
// are loaded, because it writes the checkpoints.
func (f rebuildFolder) recover(ctx context.Context, cfg func(string, int32, kafkaid.ID) (Config, PartitionDirAction)) (err error) {
	if _, err := f.home.fs.Stat(f.oldPath()); errors.Is(err, fs.ErrNotExist) {
		f.deleteAt(time.Time{})
		return nil
	} else if err != nil {
		return err
	}
	store, err := f.openStore()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.CloseWithoutFlush()) }()
	if err := store.Load(ctx, cfg); err != nil {
		return err
	}
	for _, l := range store.Logs() {
		if f.home.Has(l.topic, l.partition) { // Apache Kafka has run since, and has begun the replica again.
			continue
		}
		if err := f.install(l); err != nil {
			return err
		}
		f.home.logger.Info("interrupted switch to a rebuilt log completed", slog.String("dir", l.Dir()))
	}
	f.deleteAt(time.Time{})
	return nil
}
