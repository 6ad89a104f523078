package integration

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// checkReplicas checks that each partition has the same log bytes on all nodes. It then kills the
// nodes and checks that the dump-log command finds no error in their logs.
func (c *cluster) checkReplicas(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	differs := ""
	if err := waitUntil(ctx, "equal logs", func() bool {
		differs = c.findReplicaMismatch(t)
		return differs == ""
	}); err != nil {
		t.Errorf("%v: %s", err, differs)
	}
	for _, n := range c.nodes {
		n.Kill(t)
		files, err := filepath.Glob(filepath.Join(n.dir, "*-*", "*.log"))
		if err != nil || len(files) == 0 {
			t.Fatalf("no logs in %s: %v", n.dir, err)
		}
		out, err := exec.Command(n.bin, append([]string{"dump-log"}, files...)...).CombinedOutput()
		if err != nil || bytes.Contains(out, []byte("isvalid: false")) {
			t.Errorf("dump-log of %s: %v\n%s", n.dir, err, out[max(0, len(out)-2000):])
		}
	}
}

// findReplicaMismatch describes the first partition whose log is not the same on all nodes. It returns "" if
// all logs are equal.
func (c *cluster) findReplicaMismatch(t *testing.T) string {
	t.Helper()
	dirs, err := filepath.Glob(filepath.Join(c.nodes[0].dir, "*-[0-9]*"))
	if err != nil || len(dirs) == 0 {
		t.Fatalf("no partitions in %s: %v", c.nodes[0].dir, err)
	}
	for _, dir := range dirs {
		partition := filepath.Base(dir)
		if strings.HasPrefix(partition, "__cluster_metadata") {
			continue // The nodes keep appending to this log, and snapshots replace its beginning.
		}
		want := readLogBytes(t, dir)
		for _, n := range c.nodes[1:] {
			if got := readLogBytes(t, filepath.Join(n.dir, partition)); !bytes.Equal(got, want) {
				return fmt.Sprintf("%s has %d bytes in %s and %d bytes in %s", partition, len(want), c.nodes[0].dir, len(got), n.dir)
			}
		}
	}
	return ""
}

// readLogBytes returns the concatenated segment files of the partition in dir.
func readLogBytes(t *testing.T, dir string) []byte {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil {
		t.Fatal(err)
	}
	var all []byte
	for _, file := range files { // Glob sorts the names, which are offsets.
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, text...)
	}
	return all
}
