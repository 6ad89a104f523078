package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
)

// CheckReplicas checks that each partition has the same log bytes on all its replicas. It then kills the
// nodes and checks that the dump-log command finds no error in their logs.
func (c *Cluster) CheckReplicas(t *testing.T) {
	t.Helper()
	differs, partitions := "", c.Partitions(t)
	if err := integration.Poll(30*time.Second, integration.Often, integration.Condition("equal logs", func() bool {
		differs = c.findReplicaMismatch(t, partitions)
		return differs == ""
	})); err != nil {
		t.Errorf("%v: %s", err, differs)
	}
	for _, i := range c.Members() {
		n := c.Nodes[i]
		n.Kill(t)
		if err := checkLogs(n.Bin, n.DataDir); err != nil {
			t.Error(err)
		}
	}
}

// checkLogs returns an error if the dump-log command of the binary finds corruption in the logs of a data directory.
func checkLogs(bin, dataDir string) error {
	files, _ := filepath.Glob(filepath.Join(dataDir, "*-*", "*.log"))
	// A node keeps a corrupt metadata log there, for its operator.
	files = slices.DeleteFunc(files, func(file string) bool { return strings.HasSuffix(filepath.Dir(file), "-stray") })
	if len(files) == 0 {
		return fmt.Errorf("no logs in %s", dataDir)
	}
	out, err := exec.Command(bin, append([]string{"dump-log"}, files...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("dump-log of %s: %w\n%s", dataDir, err, out[max(0, len(out)-2000):])
	}
	var file string
	for line := range strings.Lines(string(out)) {
		if strings.HasPrefix(line, dataDir) {
			file = line
		} else if strings.HasPrefix(line, "  offsets ") && !strings.Contains(line, ", crc ok") { // The command goes on, and exits with 0.
			return fmt.Errorf("a damaged batch in %s%s", file, line)
		}
	}
	return nil
}

// findReplicaMismatch describes the first partition whose log is not the same on all its replicas. It
// returns "" if all logs are equal.
func (c *Cluster) findReplicaMismatch(t *testing.T, partitions []PartitionState) string {
	t.Helper()
	for _, p := range partitions {
		first := c.ReplicaDir(p, p.Replicas[0])
		want, wantActive := c.readReplica(t, p, p.Replicas[0])
		for _, id := range p.Replicas[1:] {
			got, gotActive := c.readReplica(t, p, id)
			compared := max(len(got), len(want)) // These bytes at the end must be equal.
			switch {
			case IsTiered(first) || IsTiered(c.ReplicaDir(p, id)): // Replicas roll at different offsets, so one may begin later.
				compared = min(len(got), len(want))
			case strings.HasPrefix(p.Topic, "__") && len(got) != len(want): // A repair rolls the log of one replica, and its cleaner goes on.
				compared = max(min(gotActive, wantActive), 1)
			}
			if !bytes.Equal(got[max(len(got)-compared, 0):], want[max(len(want)-compared, 0):]) {
				return fmt.Sprintf("%s has %d bytes on node %d, and %d other bytes on node %d", p.Name(), len(want), p.Replicas[0], len(got), id)
			}
		}
	}
	return ""
}

// readReplica is readLogBytes for a replica. A new one has the compacted segments of its source in its active segment. So
// if another replica has exactly the same bytes and a smaller active segment, that size counts.
func (c *Cluster) readReplica(t *testing.T, p PartitionState, id int32) (all []byte, activeBytes int) {
	t.Helper()
	all, activeBytes = readLogBytes(t, c.ReplicaDir(p, id))
	for _, other := range p.Replicas {
		if other == id || !strings.HasPrefix(p.Topic, "__") {
			continue
		}
		if twin, active := readLogBytes(t, c.ReplicaDir(p, other)); bytes.Equal(all, twin) {
			activeBytes = min(activeBytes, active)
		}
	}
	return all, activeBytes
}

// IsTiered reports whether the replica in dir has moved segments to a store.
func IsTiered(dir string) bool {
	name := filepath.Base(dir)
	dash := strings.LastIndexByte(name, '-')
	partition, _ := strconv.Atoi(name[dash+1:])
	// The change that sets the entry Tiered of this log; see docs/internals/format/journal.md.
	change := binary.AppendVarint([]byte{1, 2}, int64(partition))
	change = append(binary.AppendVarint(append(change, 0), int64(dash)), name[:dash]...)
	journal, _ := os.ReadFile(filepath.Join(filepath.Dir(dir), "moldau-journal"))
	return bytes.Contains(journal, change)
}

// ReplicaDir returns the directory of a partition on the node with the given id.
func (c *Cluster) ReplicaDir(p PartitionState, id int32) string {
	return filepath.Join(c.Nodes[id-1].DataDir, string(p.Name()))
}

// readLogBytes returns the concatenated segment files of the partition in dir, and the size of the last one.
func readLogBytes(t *testing.T, dir string) (all []byte, activeBytes int) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files { // Glob sorts the names, which are offsets.
		text, err := os.ReadFile(file)
		if err != nil && !errors.Is(err, os.ErrNotExist) { // Local retention may have removed it.
			t.Fatal(err)
		}
		all, activeBytes = append(all, text...), len(text)
	}
	return all, activeBytes
}
