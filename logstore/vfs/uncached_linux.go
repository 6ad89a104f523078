package vfs

import "golang.org/x/sys/unix"

// bypassCache sets O_DIRECT on an open file, and reports whether its file system supports that.
func bypassCache(fd uintptr) bool { return addFileFlag(fd, unix.O_DIRECT) }

// takesAlignedPages reports whether the file system promises O_DIRECT for pages of pageBytes. Others may accept the flag, and refuse the write.
func takesAlignedPages(fd uintptr) bool {
	var st unix.Statx_t
	err := unix.Statx(int(fd), "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st)
	return err == nil && st.Mask&unix.STATX_DIOALIGN != 0 && st.Dio_offset_align > 0 && max(st.Dio_offset_align, st.Dio_mem_align) <= pageBytes
}

func addFileFlag(fd uintptr, flag int) bool {
	flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0)
	if err == nil {
		_, err = unix.FcntlInt(fd, unix.F_SETFL, flags|flag)
	}
	return err == nil
}
