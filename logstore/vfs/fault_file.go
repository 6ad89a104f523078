package vfs

import "io/fs"

// faultFile is a file opened by a FaultFS.
type faultFile struct {
	File
	f    *FaultFS
	path string
}

func (ff *faultFile) ReadAt(p []byte, off int64) (int, error) {
	return runWithFaultInjection(ff.f, FileSystemCall{Op: OpRead, Path: ff.path, Off: off, Len: int64(len(p))}, func() (int, error) {
		return ff.File.ReadAt(p, off)
	})
}

// WriteAt may write part of p before it returns an injected error, as happens on a full disk.
func (ff *faultFile) WriteAt(p []byte, off int64) (int, error) {
	e := FileSystemCall{Op: OpWrite, Path: ff.path, Off: off, Len: int64(len(p))}
	r := ff.f.runHookAndMatchFaultRule(e)
	if r == nil {
		n, err := ff.File.WriteAt(p, off)
		return n, ff.f.addCallToTrace(e, err)
	}
	n := max(0, min(r.PartialBytes, len(p)-1))
	if n > 0 {
		var err error
		if n, err = ff.File.WriteAt(p[:n], off); err != nil {
			return n, ff.f.addCallToTrace(e, err)
		}
	}
	return n, ff.f.addCallToTrace(e, &fs.PathError{Op: "write", Path: ff.path, Err: r.Err})
}

func (ff *faultFile) Truncate(size int64) error {
	return ff.f.runOrInjectError(FileSystemCall{Op: OpTruncate, Path: ff.path, Off: size}, func() error { return ff.File.Truncate(size) })
}

// Sync may lose unsynced bytes when it fails; see FaultRule.Discard.
func (ff *faultFile) Sync() error {
	e := FileSystemCall{Op: OpSync, Path: ff.path}
	r := ff.f.runHookAndMatchFaultRule(e)
	if r == nil {
		return ff.f.addCallToTrace(e, ff.File.Sync())
	}
	if r.Discard {
		d, ok := ff.File.(interface{ discardUnsyncedWrites() })
		if !ok {
			panic("BUG: FaultRule.Discard works only if the FaultFS wraps a MemFS")
		}
		d.discardUnsyncedWrites()
	}
	return ff.f.addCallToTrace(e, &fs.PathError{Op: "sync", Path: ff.path, Err: r.Err})
}

func (ff *faultFile) Preallocate(off, n int64) error {
	return ff.f.runOrInjectError(FileSystemCall{Op: OpAllocate, Path: ff.path, Off: off, Len: n}, func() error { return ff.File.Preallocate(off, n) })
}

func (ff *faultFile) Stat() (fs.FileInfo, error) {
	return runWithFaultInjection(ff.f, FileSystemCall{Op: OpStat, Path: ff.path}, ff.File.Stat)
}

// Close always closes the underlying file, even if a fault rule makes Close return an error.
func (ff *faultFile) Close() error {
	e := FileSystemCall{Op: OpClose, Path: ff.path}
	if r := ff.f.runHookAndMatchFaultRule(e); r != nil {
		_ = ff.File.Close()
		return ff.f.addCallToTrace(e, &fs.PathError{Op: "close", Path: ff.path, Err: r.Err})
	}
	return ff.f.addCallToTrace(e, ff.File.Close())
}
