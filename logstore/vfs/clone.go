package vfs

import "slices"

// CloneMemFileSystems returns a copy of each file system. All copies are taken at the same moment,
// and all their data counts as synced. File contents are shared (copy-on-write), so the cost depends
// only on the number of files.
//
// The function locks the file systems in the given order. To avoid a deadlock, concurrent calls must
// pass the same file systems in the same order.
func CloneMemFileSystems(originals ...*MemFS) []*MemFS {
	for _, m := range originals {
		m.mu.Lock()
	}
	clones := make([]*MemFS, len(originals))
	for i, m := range originals {
		clones[i] = NewMemFS()
		clones[i].mu.now, clones[i].mu.root = m.mu.now, cloneTreeCopyOnWrite(m.mu.root)
		m.mu.Unlock()
	}
	return clones
}

// cloneTreeCopyOnWrite copies a file or directory tree without copying the bytes of files.
func cloneTreeCopyOnWrite(n *inode) *inode {
	if !n.isDir() {
		n.shared = true
		return &inode{data: n.data, durable: n.data, shared: true, modTime: n.modTime}
	}
	dir := newDirInode(n.modTime)
	for name, child := range n.entries {
		dir.entries[name] = cloneTreeCopyOnWrite(child)
		dir.synced[name] = dir.entries[name]
	}
	return dir
}

// copyDataIfShared implements copy-on-write: it copies a file's data if the data is shared with a
// clone.
func (n *inode) copyDataIfShared() {
	if n.shared {
		n.data, n.durable, n.shared = slices.Clone(n.data), slices.Clone(n.durable), false
	}
}
