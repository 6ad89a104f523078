package vfs

import (
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Resources is for ResourcesAt.
func (o osFS) Resources(name string) (r Resources) {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) == nil {
		r.MemoryBytes = lowerByControlGroup(os.DirFS("/"), clampToInt64(uint64(info.Totalram)*uint64(info.Unit))) //nolint:unconvert // The type depends on the platform.
	}
	r.Inodes = o.Inodes(name).Total
	return r
}

// lowerByControlGroup returns the lowest of bytes and the memory limits of the process's control group and its parents.
func lowerByControlGroup(root fs.FS, bytes int64) int64 {
	// A container sees its own group at the root, although proc may name a longer path.
	files := []string{"sys/fs/cgroup/memory/memory.limit_in_bytes", "sys/fs/cgroup/memory.max"}
	groups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(groups)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		for group = path.Clean("/" + group); group != "/"; group = path.Dir(group) {
			switch controllers {
			case "": // Version 2.
				files = append(files, path.Join("sys/fs/cgroup", group, "memory.max"))
			case "memory":
				files = append(files, path.Join("sys/fs/cgroup/memory", group, "memory.limit_in_bytes"))
			}
		}
	}
	for _, name := range files {
		text, _ := fs.ReadFile(root, name)
		if limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
			bytes = min(bytes, limit)
		}
	}
	return bytes
}
