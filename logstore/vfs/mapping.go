package vfs

// PrepareMapping returns the descriptor of a file that is safe to map, which is valid until Close. mmap and munmap hold a lock of the
// whole process, so they must never wait for a disk or a server. That rules out all but the common local file systems.
func PrepareMapping(f File) (fd uintptr, ok bool) {
	m, ok := f.(interface{ PrepareMapping() (uintptr, bool) })
	if !ok {
		return 0, false
	}
	return m.PrepareMapping()
}

// PrepareMapping is for vfs.PrepareMapping.
func (f osFile) PrepareMapping() (uintptr, bool) {
	fd := f.File.Fd()
	return fd, prepareMapping(fd)
}
