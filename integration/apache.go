package integration

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// ApacheHome returns the directory into which "compat/apache/control tools" installs the jars and tools
// of Apache Kafka.
func ApacheHome() string {
	return cmp.Or(os.Getenv("APACHE_HOME"), RepoPath(".apache"))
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

// InstallApacheKafka fetches a release such as 3.9.1, or that of the control if release is empty, and returns
// its directory. It skips the test without Java and Maven.
func InstallApacheKafka(t testing.TB, release string) string {
	t.Helper()
	for _, tool := range []string{"java", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("SKIP Apache Kafka: %s is not in PATH", tool)
		}
	}
	home := filepath.Join(ApacheHome(), release)
	cmd := exec.Command(RepoPath("compat/apache/control"), "tools")
	cmd.Env = append(os.Environ(), "APACHE_HOME="+home, "APACHE_VERSION="+release)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return home
}

// DownloadJavaClientJars returns the class path of the jars that clients/java/pom.xml lists. It downloads them
// with Maven if pom.xml has changed since the last download.
func DownloadJavaClientJars() (string, error) {
	pom, err := os.ReadFile(RepoPath("integration/clients/java/pom.xml"))
	if err != nil {
		return "", err
	}
	// Checks run side by side, so a folder appears whole, and never changes.
	dir := filepath.Join(ApacheHome(), fmt.Sprintf("clients-%08x", crc32.ChecksumIEEE(pom)))
	if _, err := os.Stat(dir); err == nil {
		return filepath.Join(dir, "*"), nil
	}
	temp := dir + "." + rand.Text()
	defer os.RemoveAll(temp)
	cmd := exec.Command("mvn", "-q", "-B", "-f", RepoPath("integration/clients/java/pom.xml"), "dependency:copy-dependencies",
		"-DoutputDirectory="+temp, "-DincludeScope=runtime")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("fetching Apache's clients with Maven: %w\n%s", err, out)
	}
	if err := os.Rename(temp, dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return filepath.Join(dir, "*"), nil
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
	// These may be set before the first start.
	Release  string // Such as 2.8.2, which gets a ZooKeeper. Empty for the control's.
	Settings string // More lines for server.properties.
	JVM      string // Options that replace those of the script.

	dir              string
	port, controller string
	running          bool
}

// NewApacheBroker returns a stopped Apache Kafka with an empty data directory.
func NewApacheBroker(t testing.TB) *ApacheBroker {
	t.Helper()
	// The controller gets its own free port. It cannot simply use the broker's port plus one, because
	// that port may be in use.
	port, controller := FindFreePort(t), FindFreePort(t)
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

// ControllerAddr returns the address of the controller listener, or of ZooKeeper.
func (a *ApacheBroker) ControllerAddr() string { return net.JoinHostPort("127.0.0.1", a.controller) }

// Dir implements Broker.
func (a *ApacheBroker) Dir() string { return a.dir }

// Start implements Broker.
func (a *ApacheBroker) Start(t testing.TB) {
	t.Helper()
	a.running = true // A start that fails may leave processes.
	a.runStartStopScript(t, "start")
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
	cmd.Env = append(os.Environ(), "APACHE_HOME="+filepath.Join(ApacheHome(), a.Release), "APACHE_VERSION="+a.Release, "APACHE_PORT="+a.port,
		"APACHE_CONTROLLER_PORT="+a.controller, "APACHE_DATA="+a.dir)
	if a.Settings != "" {
		file := a.dir + ".properties"
		if err := os.WriteFile(file, []byte(a.Settings), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd.Env = append(cmd.Env, "APACHE_PROPERTIES="+file)
	}
	if a.JVM != "" {
		cmd.Env = append(cmd.Env, "APACHE_JVM="+a.JVM)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}
