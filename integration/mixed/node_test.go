//go:build mixed

package mixed

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/moldau-broker/moldau/integration"
)

// product is the server that a node runs: Moldau or a release of Apache Kafka.
type product string

const (
	moldau   product = "Moldau"
	apache   product = "Apache 4.4"
	apache42 product = "Apache 4.2"
)

// installDir returns the folder with the jars and tools of a release of Apache Kafka.
func (p product) installDir() string {
	if p == apache42 {
		return filepath.Join(integration.ApacheHome(), "4.2.2")
	}
	return integration.ApacheHome()
}

// runTool runs one of Apache Kafka's command-line tools and returns its standard output.
func (p product) runTool(t *testing.T, input, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(p.installDir(), "bin", name+".sh"), args...)
	var complaints strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &complaints
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, complaints.String())
	}
	return string(out)
}

// The values of process.roles.
const (
	broker     = "broker"
	controller = "controller"
	combined   = "broker,controller"
)

// clusterID is the id of every cluster that has a node of Apache Kafka.
const clusterID = "4L6g3nShT-eMCtK--X86sw"

// node is one process of a cluster. A test must set the product and the roles; newCluster sets the
// id, the addresses and the directory.
type node struct {
	product product
	roles   string

	release              string // The Kafka release whose feature levels the node is formatted with; default: its own.
	id                   int32
	addr, controllerAddr string
	home                 string   // The folder with the settings file and the data directory.
	javaOptions          []string // More options for Apache Kafka's JVM.
	plugins              []string // More entries for the class path of Apache Kafka.

	process *integration.Process   // Nil while the node is stopped.
	output  *integration.LogBuffer // Of the last process.
}

func (n *node) String() string { return fmt.Sprintf("node %d (%s)", n.id, n.product) }

func (n *node) hasRole(role string) bool { return strings.Contains(n.roles, role) }
func (n *node) settingsPath() string     { return filepath.Join(n.home, "server.properties") }
func (n *node) dataDir() string          { return filepath.Join(n.home, "data") }

// addSettings appends lines to the settings file. They override earlier lines with the same key.
func (n *node) addSettings(t *testing.T, lines ...string) {
	t.Helper()
	text, err := os.ReadFile(n.settingsPath())
	must(t, err)
	must(t, os.WriteFile(n.settingsPath(), fmt.Appendf(text, "\n%s\n", strings.Join(lines, "\n")), 0o600))
}

// format formats the data directory.
func (n *node) format(t *testing.T, more ...string) {
	t.Helper()
	args := []string{"format", "-t", clusterID, "-c", n.settingsPath()}
	if n.release != "" {
		args = append(args, "--release-version", n.release)
	}
	if n.product != moldau {
		n.product.runTool(t, "", "kafka-storage", append(args, more...)...)
		return
	}
	cmd := exec.Command(integration.BinaryPath(t), args...)
	cmd.Args[0] = "kafka-storage" // The binary selects the tool by its program name.
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("formatting %v: %v\n%s", n, err, out)
	}
}

// launch starts the process and does not wait for it.
func (n *node) launch(t *testing.T) {
	t.Helper()
	cmd := exec.Command(integration.BinaryPath(t), "serve", "--config", n.settingsPath())
	if n.product != moldau {
		classPath := append([]string{filepath.Join(n.product.installDir(), "libs", "*")}, n.plugins...)
		cmd = exec.Command("java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
			"-Dlog4j2.configurationFile="+filepath.Join(n.product.installDir(), "bin", "log4j2-server.properties"),
			"-cp", strings.Join(classPath, string(os.PathListSeparator)), "kafka.Kafka", n.settingsPath())
		cmd.Args = slices.Insert(cmd.Args, 1, n.javaOptions...)
	}
	n.process = integration.Launch(t, cmd)
	n.output = &n.process.Log
}

// awaitStarted waits until the node has started.
func (n *node) awaitStarted(t *testing.T) {
	t.Helper()
	eventually(t, func() error {
		if !strings.Contains(n.output.String(), "Kafka Server started") {
			return fmt.Errorf("%v has not started", n)
		}
		return nil
	})
}

// kill sends SIGKILL and waits until the process has ended.
func (n *node) kill() {
	if n.process != nil {
		n.process.Kill()
		n.process = nil
	}
}

// stop sends SIGTERM and waits until the process has ended.
func (n *node) stop(t *testing.T) {
	t.Helper()
	must(t, n.process.Signal(syscall.SIGTERM))
	_ = n.process.AwaitExit(t, patience) // A JVM ends with the status of the signal.
	n.process = nil
}
