// Package mmap reads files through a bounded cache of read-only mapped windows. It also takes memory directly from the system.
//
// A page fault that waits for a disk does not tell the Go scheduler, so the next garbage collection stops the whole process
// until the disk answers. And a fault on a page that a file has lost is a signal. So there are only two ways to the bytes:
//
//   - File.Lend returns bytes that only the kernel may read, as in writev. A bad page is then the error EFAULT of that call.
//   - File.Copy copies from pages that mlock keeps in memory. It turns the signal into a refusal.
//
// Both use only pages that are in the page cache already, so pread is what meets a slow or broken disk. Both may refuse
// for any reason: the bytes are not cached, the file is too short, all windows are busy, or the system cannot map. The caller
// then uses pread, which also reports any error.
//
// A Cache has a fixed number of windows of one size, which bounds both the mappings and the resident memory. A window stays mapped
// between reads, so a read costs neither mmap nor madvise, and a page costs at most one fault. A full cache gives away only
// a window that has been idle for a while, so it does not thrash if there are more files than windows.
//
// Begin with file.go; cache.go decides which windows exist. The locks, in their order, are those of a File and of its Cache.
// docs/internals/adr/0038-mapped-windows.md has the reasons and the measurements.
package mmap
