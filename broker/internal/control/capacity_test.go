package control

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/tagged/capacity"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestReplicaLimit(t *testing.T) {
	disk := func(inodes int64) vfs.Resources { return vfs.Resources{MemoryBytes: 200 << 20, Inodes: inodes} }
	byMemory := capacity.Limit{Replicas: 10_240, Cause: "its 200 MiB of memory"}
	for name, tc := range map[string]struct {
		setting int64
		dirs    []vfs.Resources
		want    capacity.Limit
	}{
		"nothing is known":            {-1, []vfs.Resources{{}}, capacity.Limit{}},
		"memory ends first":           {-1, []vfs.Resources{disk(1 << 20)}, byMemory},
		"inodes end first":            {-1, []vfs.Resources{disk(800), disk(80)}, capacity.Limit{Replicas: 110, Cause: "the 880 inodes of its disks"}},
		"one disk has no inode limit": {-1, []vfs.Resources{disk(800), disk(0)}, byMemory},
		"the setting may be higher":   {20_000, []vfs.Resources{disk(800)}, capacity.Limit{Replicas: 20_000, Cause: "its setting moldau.max.replicas"}},
	} {
		if got := replicaLimit(tc.setting, tc.dirs); got != tc.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}
