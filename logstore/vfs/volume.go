package vfs

// VolumeSyncer syncs a whole file system, which is much cheaper than syncing thousands of files. The
// value returned by FS.Lock implements VolumeSyncer only on systems where such a sync is as safe as
// File.Sync and FS.SyncDir.
type VolumeSyncer interface {
	// ContainsDir reports whether dir is on the file system that this VolumeSyncer syncs.
	ContainsDir(dir string) bool
	// SyncAll makes all file contents and directory entries durable. It returns an error if any write
	// to the file system has failed since the call to FS.Lock or the previous SyncAll. This includes
	// writes by other programs.
	SyncAll() error
}
