package vfs

// VolumeSyncer syncs a whole file system, which is much cheaper than syncing thousands of files. The
// value returned by FS.Lock implements VolumeSyncer only on systems where such a sync is as safe as
// File.Sync and FS.SyncDir.
type VolumeSyncer interface {
	// ContainsDir reports whether dir is on this volume, which is the file system of the file passed
	// to FS.Lock.
	ContainsDir(dir string) bool
	// SyncAll makes all file contents and directory entries durable. It fails if any write to
	// the file system, even by another program, has failed since Lock or the previous SyncAll.
	SyncAll() error
}
