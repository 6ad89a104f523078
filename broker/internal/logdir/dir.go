package logdir

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/broker/internal/logdir/policy"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Dir is one directory of a node, usually a disk of its own. Any goroutine may call its methods.
type Dir struct {
	Path string
	// ID and Store are set by Attach. They stay zero if the directory is offline from the start.
	ID    kafkaid.ID
	Store *logstore.Store

	set     *Set
	detach  bool        // Calls run on goroutines of their own, so that their callers can give up.
	watched atomic.Bool // The start is over, so corruption can be repaired.
	offline atomic.Pointer[OfflineError]
	failed  chan struct{} // Closed when offline is set.
	stalls  atomic.Int32  // Operations that their callers have given up, and that still run.
	returns atomic.Int64  // Counts the detached calls that have returned.
	problem atomic.Pointer[error]
	room    atomic.Int64 // Bytes that producers may write until the next measurement.
	refused atomic.Int64 // The size of the first write for which that room did not suffice, or 0.

	mayBeShort atomic.Bool // See MayHaveLostCommits.

	mu struct {
		sync.Mutex

		space policy.Space
	}
}

func newDir(s *Set, path string) *Dir {
	d := &Dir{Path: path, set: s, failed: make(chan struct{})}
	d.mu.space.Setting = s.opt.ReserveBytes
	d.room.Store(math.MaxInt64)
	return d
}

// Attach gives the directory its open, formatted store. Call it before other goroutines use the Set.
func (d *Dir) Attach(store *logstore.Store) {
	meta, _ := store.MetaProperties()
	d.Store, d.ID = store, meta.DirectoryID
}

// Is reports whether a path from a setting or a request means this directory.
func (d *Dir) Is(path string) bool { return SamePath(path, d.Path) }

// SamePath reports whether two paths are equal when they are made absolute. It follows no link.
func SamePath(a, b string) bool {
	absA, errA := filepath.Abs(a)
	absB, errB := filepath.Abs(b)
	return a == b || a != "" && b != "" && errA == nil && errB == nil && absA == absB
}

// OfflineError means that a directory is not used until the node restarts.
type OfflineError struct {
	Dir string
	Err error // The first failure.
}

func (e *OfflineError) Error() string {
	return fmt.Sprintf("log directory %s is offline: %v", e.Dir, e.Err)
}

func (e *OfflineError) Unwrap() error { return e.Err }

// ErrNoDirsInMetadata says why a node of an old cluster cannot go on with an offline directory.
var ErrNoDirsInMetadata = errors.New("the cluster's metadata.version does not record which replicas are there, " +
	"so this node stops: restart it when its disk works again, and upgrade to metadata.version 3.7-IV2 or later")

// Err returns an *OfflineError if the directory is offline, and else nil.
func (d *Dir) Err() error {
	if off := d.offline.Load(); off != nil {
		return off
	}
	return nil
}

// Failed returns a channel that is closed when the directory goes offline.
func (d *Dir) Failed() <-chan struct{} { return d.failed }

// Fail takes the directory offline. It does not block, and only its first call counts.
func (d *Dir) Fail(cause error) {
	if !d.offline.CompareAndSwap(nil, &OfflineError{d.Path, cause}) {
		return
	}
	s := d.set
	close(d.failed)
	close(*s.failed.Swap(new(make(chan struct{}))))
	if d == s.Metadata || len(s.Online()) == 0 {
		s.opt.Fatal(fmt.Errorf("%w; this node stops so that other replicas take over: restart it when its disk works again", d.Err()))
		return
	}
	s.opt.Logger.Error("log directory is offline, and so are its replicas; the other directories serve on. "+
		"Mend, mount or replace its disk, or take it out of log.dirs, and restart the node", slog.String("dir", d.Path), slog.Any("err", cause), runbook.DiskFailed.Attr())
}
