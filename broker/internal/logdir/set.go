// Package logdir holds the log directories of a running node (KIP-858): which of them work, how full they
// are, and which gets a new log.
//
// A directory that fails or hangs goes offline until the node restarts, and takes only its own replicas
// along. guard.go notices that and frees all callers that wait for the disk, watch.go probes idle disks
// and measures their space, and stall.go keeps a disk that is not given up yet from delaying the others.
// A node with one directory has only watch.go, so its calls cost nothing extra, and cannot be freed.
//
// Package policy makes the decisions, and package datadir checks, formats and opens the directories.
// docs/internals/adr/0011-several-directories.md has the reasons. Begin with Set.
package logdir

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir/policy"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Options configures a Set.
type Options struct {
	// Paths is Kafka's log.dirs, and MetadataPath its metadata.log.dir, which may be one of them. All paths
	// are clean (filepath.Clean).
	Paths        []string
	MetadataPath string
	// ReserveBytes is how much space producers must leave free on each disk; see policy.Space.
	ReserveBytes int64
	// HangTimeout is how long a disk may give no answer before it counts as failed. With 0, calls run on
	// the caller's goroutine and wait without a limit, and no disk is probed.
	HangTimeout time.Duration

	FS     vfs.FS
	Logger *slog.Logger // Default: none.
	// Fatal is called if the node cannot go on: the directory of the metadata log has failed, or the last
	// of log.dirs. It must not block. Default: nothing happens.
	Fatal func(error)
	// MustStay reports whether no other node could take over from this one. A node with one directory then
	// waits for its disk, whatever the probes find. It must not block. Default: false.
	MustStay func() bool
}

// Set is the directories of a node. Any goroutine may call its methods once the stores are open.
type Set struct {
	// Dirs has the directories of log.dirs, in their order.
	Dirs []*Dir
	// Metadata has the metadata log. It may be one of Dirs.
	Metadata *Dir
	// All has Metadata first, and then the other Dirs.
	All []*Dir
	// FS is the file system through which all directories must be used.
	FS vfs.FS
	// PreviousIDs are the directories with which the broker was registered in PreviousEpoch. Both are from
	// the metadata log as the start found it.
	PreviousIDs   []kafkaid.ID
	PreviousEpoch int64

	// forgottenEpoch is that of the last run, if ReadHistory has found that Metadata is older than it.
	forgottenEpoch int64

	opt    Options
	failed atomic.Pointer[chan struct{}] // See Failures.
}

// New returns a Set whose directories have no stores yet. It touches no file.
func New(o Options) *Set {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Fatal == nil {
		o.Fatal = func(error) {}
	}
	if o.MustStay == nil {
		o.MustStay = func() bool { return false }
	}
	s := &Set{opt: o, FS: o.FS, PreviousEpoch: -1}
	s.failed.Store(new(make(chan struct{})))
	s.Metadata = newDir(s, o.MetadataPath)
	s.All = []*Dir{s.Metadata}
	for _, path := range o.Paths {
		d := s.Metadata
		if path != d.Path {
			d = newDir(s, path)
			s.All = append(s.All, d)
		}
		s.Dirs = append(s.Dirs, d)
	}
	if len(s.All) > 1 {
		s.FS = &guardedFS{inner: o.FS, dirs: s.All}
		for _, d := range s.All {
			d.detach = o.HangTimeout > 0
		}
	}
	return s
}

// Single returns a Set of one open store, without a reserve. The Set keeps its own files on fsys.
func Single(store *logstore.Store, fsys vfs.FS) *Set {
	s := New(Options{Paths: []string{store.Dir()}, MetadataPath: store.Dir()})
	s.FS = fsys
	s.Metadata.Attach(store)
	return s
}

// Online returns the directories of log.dirs that work.
func (s *Set) Online() []*Dir {
	return slices.DeleteFunc(slices.Clone(s.Dirs), func(d *Dir) bool { return d.Err() != nil })
}

// IDs returns the ids of the directories of log.dirs that are online, or of those that are offline. A
// directory that could not be read at the start has no id.
func (s *Set) IDs(online bool) (ids []kafkaid.ID) {
	for _, d := range s.Dirs {
		if (d.Err() == nil) == online && d.ID != (kafkaid.ID{}) {
			ids = append(ids, d.ID)
		}
	}
	return ids
}

// IndexOf returns the index in Dirs of the directory with an id, or policy.None.
func (s *Set) IndexOf(id kafkaid.ID) int {
	return slices.IndexFunc(s.Dirs, func(d *Dir) bool { return d.ID == id && id != (kafkaid.ID{}) })
}

// Of returns the directory that has a log.
func (s *Set) Of(l *logstore.Log) *Dir {
	store := l.Store()
	return s.Dirs[slices.IndexFunc(s.Dirs, func(d *Dir) bool { return d.Store == store })]
}

// Logs returns the logs of all online directories, without the metadata log.
func (s *Set) Logs() (logs []*logstore.Log) {
	for _, d := range s.Online() {
		logs = append(logs, d.Store.Logs()...)
	}
	return logs
}

// Failures returns a channel that is closed when the next directory goes offline.
func (s *Set) Failures() <-chan struct{} { return *s.failed.Load() }

// Place returns the directory for a new log, or nil if all are offline.
func (s *Set) Place(isCordoned func(path string) bool) *Dir {
	candidates := make([]policy.Candidate, len(s.Dirs))
	for i, d := range s.Dirs {
		if d.Err() == nil {
			u := d.Usage()
			candidates[i] = policy.Candidate{Online: true, Cordoned: isCordoned(d.Path), Full: u.Full, Logs: d.Store.LogCount(), UsableBytes: u.UsableBytes}
		}
	}
	if i := policy.Place(candidates); i != policy.None {
		return s.Dirs[i]
	}
	return nil
}

// CleanEpoch returns the broker epoch of the last shutdown if that was clean in all of log.dirs, and else -1.
// Without it the controller assumes that records were lost (KIP-966).
func (s *Set) CleanEpoch() int64 {
	agreed := int64(-1)
	for i, d := range s.Dirs {
		if d.Err() != nil {
			return -1
		}
		epoch, clean := d.Store.WasCleanShutdown()
		if !clean || i > 0 && epoch != agreed {
			return -1
		}
		agreed = epoch
	}
	return agreed
}

// Close closes all stores. It marks each online directory as cleanly shut down with the broker epoch that
// epoch returns for it.
func (s *Set) Close(epoch func(*Dir) int64) error {
	return s.closeEach(func(d *Dir) error { return d.Store.Close(epoch(d)) })
}

// CloseWithoutFlush closes all stores and writes nothing, so the next start recovers as after a crash.
func (s *Set) CloseWithoutFlush() error {
	return s.closeEach(func(d *Dir) error { return d.Store.CloseWithoutFlush() })
}

func (s *Set) closeEach(closeOnline func(*Dir) error) error {
	errs := make([]error, len(s.All))
	s.Each(s.All, func(i int, d *Dir) {
		switch {
		case d.Store == nil:
		case d.Err() != nil:
			_ = d.Store.CloseWithoutFlush() // Its failure is known.
		default:
			errs[i] = closeOnline(d)
		}
	})
	return errors.Join(errs...)
}

// Each calls do for the given directories, and waits for the calls. They run at the same time, unless
// Options.HangTimeout is 0.
func (*Set) Each(dirs []*Dir, do func(i int, d *Dir)) {
	var calls sync.WaitGroup
	for i, d := range dirs {
		if d.detach {
			calls.Go(func() { do(i, d) })
		} else {
			do(i, d)
		}
	}
	calls.Wait()
}
