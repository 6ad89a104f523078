package vfs

// Volume syncs a whole file system, which is much cheaper than syncing thousands of files.
// The result of FS.Lock implements it if that is as safe as File.Sync and FS.SyncDir.
type Volume interface {
	// Holds reports whether a directory is on the file system of the locked file.
	Holds(dir string) bool
	// SyncAll makes all content and all names durable. It fails if any write to the file
	// system has failed since Lock or the last call, also that of another program.
	SyncAll() error
}
