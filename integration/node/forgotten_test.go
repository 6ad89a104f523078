package node

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
)

// A container that does not find its settings starts as a single node, on the data of a node of a cluster.
func TestClusterNodeWithoutItsSettingsChangesNoFile(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	for _, voters := range []string{"static", "dynamic"} {
		t.Run(voters, func(t *testing.T) {
			free := func() []string {
				return []string{integration.FindFreeAddr(t), integration.FindFreeAddr(t), integration.FindFreeAddr(t)}
			}
			c := cluster.NewStopped(t, free(), free())
			for _, n := range c.Nodes {
				if voters == "dynamic" {
					n.Args = append(n.Args, "--set", "controller.quorum.voters=", "--set", "controller.quorum.bootstrap.servers="+strings.Join(c.Controllers, ","))
				}
			}
			c.Start(t)
			integration.CreateTopic(t, c.Admin, "orders", 1)
			c.Nodes[0].Kill(t)
			dir := c.Nodes[0].DataDir
			before := statAllFiles(t, dir)
			out, code := runUntilExit(t, []string{"serve", "--data-dir", dir, "--listen", "127.0.0.1:0"})
			if code != 1 || !strings.Contains(out, "start it with its own settings") || strings.Contains(out, "delete") {
				t.Errorf("exit code %d, want 1 and advice that deletes nothing:\n%s", code, out)
			}
			if diff := cmp.Diff(before, statAllFiles(t, dir)); diff != "" {
				t.Errorf("the refused start has changed files:\n%s", diff)
			}
		})
	}
}

// statAllFiles returns the time of the last change and the size of each file below dir.
func statAllFiles(t *testing.T, dir string) map[string][2]int64 {
	t.Helper()
	found := map[string][2]int64{}
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := os.Stat(path)
		if err == nil {
			found[path] = [2]int64{info.ModTime().UnixNano(), info.Size()}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}
