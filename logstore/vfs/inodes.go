package vfs

// Inodes counts the files that a file system can hold. Both numbers are 0 if it has no such limit, or if that is unknown.
type Inodes struct{ Total, Free int64 }

// InodesAt returns the inodes of the file system with the given path.
func InodesAt(fsys FS, path string) Inodes {
	if i, ok := fsys.(interface{ Inodes(path string) Inodes }); ok {
		return i.Inodes(path)
	}
	return Inodes{}
}
