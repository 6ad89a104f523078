package containers

import (
	"os"
	"testing"
)

// prefix is an image name prefix with a registry host, a path and a final slash. The Testcontainers
// modules of all four languages treat this form alike. (If a prefix has no host, the Node.js module
// treats it as a registry and adds a second slash.) Docker never contacts this registry, because it
// already has the image.
const prefix = "registry.example/team/"

// TestImageNamePrefix checks that one environment variable makes a test suite use Moldau's image
// although its code names Confluent's image. It covers Go, Java, Node.js and Python.
func TestImageNamePrefix(t *testing.T) {
	const image = "confluentinc/cp-kafka:8.0.0"
	const variable = "TESTCONTAINERS_HUB_IMAGE_NAME_PREFIX=" + prefix
	tagImage(t, prefix+image)
	t.Run("Go", func(t *testing.T) {
		// Use a new process, because testcontainers-go reads its settings only once per process.
		self, err := os.Executable()
		if err != nil {
			t.Fatal(err)
		}
		cmd := newCommand(t, self, "-test.run=^TestModule$/^as_it_is$", "-test.v")
		cmd.Env = append(cmd.Environ(), variable, "MOLDAU_IMAGE="+image)
		wantOutput(t, cmd, "PASS\n")
	})
	t.Run("Java", func(t *testing.T) { javaRoundtrip(t, image, variable) })
	t.Run("Node", func(t *testing.T) { nodeRoundtrip(t, image, variable) })
	t.Run("Python", func(t *testing.T) { pythonRoundtrip(t, []string{image}, variable) })
}
