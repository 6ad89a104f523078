package integration

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// ApacheHome returns the directory into which "compat/apache/control tools" installs the jars and tools
// of Apache Kafka.
func ApacheHome() string {
	if home := os.Getenv("APACHE_HOME"); home != "" {
		return home
	}
	return RepoPath(".apache")
}

// ApacheToolPath returns the path of a command-line tool of Apache Kafka. It skips the test if the
// tool is missing.
func ApacheToolPath(t testing.TB, name string) string {
	t.Helper()
	path := filepath.Join(ApacheHome(), "bin", name+".sh")
	if _, err := os.Stat(path); err != nil {
		t.Skipf("SKIP %s: Apache Kafka's tools are not in %s; compat/apache/control tools fetches them", name, ApacheHome())
	}
	return path
}

// KcatPath returns the path of kcat. It skips the test if kcat is missing.
func KcatPath(t testing.TB) string {
	t.Helper()
	path, err := exec.LookPath("kcat")
	if err != nil {
		t.Skip("SKIP kcat: not in PATH")
	}
	return path
}

// ApacheBroker is an Apache Kafka broker process. The tests use it as the reference implementation. The
// script compat/apache/control starts and stops it.
type ApacheBroker struct {
	dir              string
	port, controller string
	running          bool
}

// NewApacheBroker returns a stopped Apache Kafka with an empty data directory.
func NewApacheBroker(t testing.TB) *ApacheBroker {
	t.Helper()
	// The controller gets its own free port. It cannot simply use the broker's port plus one, because
	// that port may be in use.
	port, controller := FindTwoFreePorts(t)
	a := &ApacheBroker{dir: filepath.Join(t.TempDir(), "data"), port: port, controller: controller}
	t.Cleanup(func() {
		if a.running {
			a.Kill(t)
		}
	})
	return a
}

// Addr implements Broker.
func (a *ApacheBroker) Addr() string { return net.JoinHostPort("127.0.0.1", a.port) }

// Dir implements Broker.
func (a *ApacheBroker) Dir() string { return a.dir }

// Start implements Broker.
func (a *ApacheBroker) Start(t testing.TB) {
	t.Helper()
	a.runStartStopScript(t, "start")
	a.running = true
}

// Stop implements Broker.
func (a *ApacheBroker) Stop(t testing.TB) {
	t.Helper()
	a.running = false
	a.runStartStopScript(t, "stop")
}

// Kill implements Broker.
func (a *ApacheBroker) Kill(t testing.TB) {
	t.Helper()
	a.running = false
	a.runStartStopScript(t, "stop", "kill")
}

func (a *ApacheBroker) runStartStopScript(t testing.TB, args ...string) {
	t.Helper()
	cmd := exec.Command(RepoPath("compat/apache/control"), args...)
	cmd.Env = append(os.Environ(), "APACHE_HOME="+ApacheHome(), "APACHE_PORT="+a.port,
		"APACHE_CONTROLLER_PORT="+a.controller, "APACHE_DATA="+a.dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

// FindTwoFreePorts returns two different free ports.
func FindTwoFreePorts(t testing.TB) (string, string) {
	t.Helper()
	var ports [2]string
	for i := range ports {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close() // Keep the first port in use until the second is chosen.
		_, ports[i], err = net.SplitHostPort(l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
	}
	return ports[0], ports[1]
}
