package containers

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestNodeModule checks that Testcontainers for Node.js can start the image, and that kafkajs can
// then use the broker. The test uses two image tags, because the module starts Kafka without
// ZooKeeper only if the tag is 8.0.0 or later.
func TestNodeModule(t *testing.T) {
	for _, tag := range []string{"8.0.0", "7.3.0"} {
		t.Run(tag, func(t *testing.T) { nodeRoundtrip(t, tagImage(t, "moldau:"+tag)) })
	}
}

// nodeRoundtrip starts an image with Testcontainers for Node.js, and checks that a client can produce
// and consume 100 records.
func nodeRoundtrip(t *testing.T, image string, env ...string) {
	t.Helper()
	modules := nodeModules(t)
	cmd := newCommand(t, "node", "roundtrip.js", image)
	cmd.Dir = modules
	cmd.Env = append(cmd.Environ(), env...)
	wantOutput(t, cmd, "read 100\n")
}

// nodeModules returns a copy of the directory "node" in which npm has installed the dependencies. It
// installs them again only if node/package-lock.json has changed.
func nodeModules(t *testing.T) string {
	t.Helper()
	skipWithoutTools(t, "node", "npm")
	dir, err := filepath.Abs("../../bin/testcontainers-node")
	if err != nil {
		t.Fatal(err)
	}
	downloadDependencies(t, dir, "node/package-lock.json", func(dir string) *exec.Cmd {
		if err := os.CopyFS(dir, os.DirFS("node")); err != nil {
			t.Fatal(err)
		}
		// Skip the install scripts, because the native code that they compile is only for other
		// container engines.
		cmd := newCommand(t, "npm", "ci", "--ignore-scripts", "--no-progress")
		cmd.Dir = dir
		return cmd
	})
	// Always copy the program, because it may have changed since the installation.
	text, err := os.ReadFile("node/roundtrip.js")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "roundtrip.js"), text, 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}
