package vfs

// SyncData is File.Sync, except that the modification time need not become durable. That saves the disk a write if the
// file has kept its size.
func SyncData(f File) error {
	if d, ok := f.(interface{ syncData() error }); ok {
		return d.syncData()
	}
	return f.Sync()
}

// WriteBack writes a range of a file to the disk and waits for that, if the system can. It makes nothing durable. A bulk writer calls
// it after each piece, so that the syncs of others never queue behind more than one piece. After an error the range may be lost,
// and a later sync need not report that.
func WriteBack(f File, position, sizeBytes int64) error {
	if w, ok := f.(interface {
		writeBack(position, sizeBytes int64) error
	}); ok {
		return w.writeBack(position, sizeBytes)
	}
	return nil
}

// StartWriteBack asks the system to begin writing a range of a file to the disk, and reports whether the system can do that.
// It makes nothing durable. It only leaves less work for a later sync, which also reports any error.
func StartWriteBack(f File, position, sizeBytes int64) bool {
	w, ok := f.(interface {
		startWriteBack(position, sizeBytes int64) bool
	})
	return ok && w.startWriteBack(position, sizeBytes)
}
