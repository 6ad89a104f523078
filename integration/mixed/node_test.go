//go:build mixed

package mixed

import (
	"cmp"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

var binary = flag.String("binary", "../../bin/moldau", "the binary under test")

// product is the server that a node runs: Moldau or a release of Apache Kafka.
type product string

const (
	moldau   product = "Moldau"
	apache   product = "Apache 4.4"
	apache42 product = "Apache 4.2"
)

// installDir returns the folder with the jars and tools of a release of Apache Kafka.
func (p product) installDir() string {
	home := cmp.Or(os.Getenv("APACHE_HOME"), "../../.apache")
	if p == apache42 {
		return filepath.Join(home, "4.2.2")
	}
	return home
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
	home                 string    // The folder with the settings file, the log and the data directory.
	javaOptions          []string  // More options for Apache Kafka's JVM.
	plugins              []string  // More entries for the class path of Apache Kafka.
	cmd                  *exec.Cmd // nil while the node is stopped.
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

// readOutput returns what the node's process has printed since its last start.
func (n *node) readOutput() string {
	text, _ := os.ReadFile(filepath.Join(n.home, "log")) // The file is missing before the first start.
	return string(text)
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
	cmd := exec.Command(*binary, args...)
	cmd.Args[0] = "kafka-storage" // The binary selects the tool by its program name.
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("formatting %v: %v\n%s", n, err, out)
	}
}

// launch starts the process and does not wait for it.
func (n *node) launch(t *testing.T) {
	t.Helper()
	cmd := exec.Command(*binary, "serve", "--config", n.settingsPath())
	if n.product != moldau {
		classPath := append([]string{filepath.Join(n.product.installDir(), "libs", "*")}, n.plugins...)
		cmd = exec.Command("java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
			"-Dlog4j2.configurationFile="+filepath.Join(n.product.installDir(), "bin", "log4j2-server.properties"),
			"-cp", strings.Join(classPath, string(os.PathListSeparator)), "kafka.Kafka", n.settingsPath())
		cmd.Args = slices.Insert(cmd.Args, 1, n.javaOptions...)
	}
	log, err := os.Create(filepath.Join(n.home, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	n.cmd = cmd
}

// awaitStarted waits until the node has started.
func (n *node) awaitStarted(t *testing.T) {
	t.Helper()
	eventually(t, func() error {
		if !strings.Contains(n.readOutput(), "Kafka Server started") {
			return fmt.Errorf("%v has not started", n)
		}
		return nil
	})
}

// kill sends SIGKILL and waits until the process has ended.
func (n *node) kill() {
	if n.cmd != nil {
		_ = n.cmd.Process.Kill() // The process may have ended already.
		_ = n.cmd.Wait()         // The error only reports the kill signal.
		n.cmd = nil
	}
}

var portsTried atomic.Int32

// freeAddr returns a free local address. Its port is below the range of ephemeral ports, so no
// outgoing connection can take it while the node restarts.
func freeAddr(t *testing.T) string {
	t.Helper()
	for range 1000 {
		addr := fmt.Sprintf("127.0.0.1:%d", 10_000+os.Getpid()%40*200+int(portsTried.Add(1)))
		if l, err := net.Listen("tcp", addr); err == nil {
			l.Close()
			return addr
		}
	}
	t.Fatal("no free port")
	return ""
}
