package vfs

import (
	"testing"
	"testing/fstest"
)

func TestMemoryOfControlGroups(t *testing.T) {
	for name, tc := range map[string]struct {
		files map[string]string
		want  int64
	}{
		"no group":                 {nil, 1000},
		"a container":              {map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "500\n"}, 500},
		"a container of version 1": {map[string]string{"sys/fs/cgroup/memory/memory.limit_in_bytes": "400\n"}, 400},
		"a service of version 1":   {map[string]string{"proc/self/cgroup": "5:cpu:/\n4:memory:/a/b\n0::/\n", "sys/fs/cgroup/memory/a/memory.limit_in_bytes": "200\n"}, 200},
		"more than the machine":    {map[string]string{"sys/fs/cgroup/memory.max": "2000\n"}, 1000},
		"the parent of a service":  {map[string]string{"proc/self/cgroup": "0::/a/b\n", "sys/fs/cgroup/a/b/memory.max": "max\n", "sys/fs/cgroup/a/memory.max": "300\n"}, 300},
	} {
		root := fstest.MapFS{}
		for file, text := range tc.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := lowerByControlGroup(root, 1000); got != tc.want {
			t.Errorf("%s: %d bytes, want %d", name, got, tc.want)
		}
	}
}
