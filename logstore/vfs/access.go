package vfs

import "io/fs"

// The modes of all files and directories that hold records or secrets. The group gets nothing, because a primary group
// may include every account of a machine, as staff does on macOS.
//
// In a shared directory, OS adds the group's permissions of that directory, whatever the umask is. A directory is shared
// if it has the setgid bit, as with Kubernetes' fsGroup, or if group 0 may write to it, as on OpenShift. A container can
// then start with another user id each time.
const (
	FileMode fs.FileMode = 0o600
	DirMode  fs.FileMode = 0o700
)

// Restrict takes from other accounts their access to the directory at path, but not from its group if it is shared.
// If the directory belongs to another user or has the sticky bit, as the root of a volume or /tmp does, Restrict leaves it
// as it is and restricts its entries. An error names what remains open. A file system without modes is left as it is.
func Restrict(fsys FS, path string) error {
	r, ok := fsys.(interface{ Restrict(path string) error })
	if !ok {
		return nil
	}
	return r.Restrict(path)
}
