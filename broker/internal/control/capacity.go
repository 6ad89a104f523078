package control

import (
	"fmt"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/internal/tagged/capacity"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// A replica needs no file descriptor of its own, because logs share a pool of them.
const (
	// replicaMemoryBytes is the resident memory of a replica while a node fails or returns, 15 KiB, and a margin.
	replicaMemoryBytes = 20 << 10
	// replicaInodes counts a log with one segment: its directory, the topic id, the leader epochs, the list of segments,
	// the data, two indexes and a producer snapshot.
	replicaInodes = 8
)

func resourcesOfDirs(dirs *logdir.Set) (all []vfs.Resources) {
	for _, d := range dirs.Online() {
		all = append(all, vfs.ResourcesAt(dirs.FS, d.Path))
	}
	return all
}

// replicaLimit returns how many replicas this broker can hold. setting is moldau.max.replicas. Directories on one file
// system count its inodes twice, so the limit can be too high, but not too low.
func replicaLimit(setting int64, dirs []vfs.Resources) (limit capacity.Limit) {
	if setting >= 0 {
		return capacity.Limit{Replicas: setting, Cause: "its setting " + config.MaxReplicas}
	}
	var memory, inodes int64
	hasInodeLimit := true
	for _, d := range dirs {
		memory, inodes = max(memory, d.MemoryBytes), inodes+min(d.Inodes, 1<<48)
		hasInodeLimit = hasInodeLimit && d.Inodes > 0
	}
	if memory > 0 {
		limit = capacity.Limit{Replicas: memory / replicaMemoryBytes, Cause: fmt.Sprintf("its %d MiB of memory", memory>>20)}
	}
	if n := inodes / replicaInodes; hasInodeLimit && n > 0 && (limit.Replicas == 0 || n < limit.Replicas) {
		limit = capacity.Limit{Replicas: n, Cause: fmt.Sprintf("the %d inodes of its disks", inodes)}
	}
	return limit
}
