package clients

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
)

// javaClasses compiles the programs in the directory "java", once per test process, and returns the
// class path. It returns a javaUnavailableError if a required tool is missing.
var javaClasses = sync.OnceValues(func() (string, error) {
	for _, tool := range []string{"java", "javac", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			return "", javaUnavailableError(tool + " is not in PATH")
		}
	}
	jars, err := integration.DownloadJavaClientJars()
	if err != nil {
		return "", javaUnavailableError(err.Error())
	}
	dir, err := os.MkdirTemp("", "moldau-java-")
	if err != nil {
		return "", err
	}
	compiled = dir
	sources, err := filepath.Glob("java/*.java")
	if err != nil {
		return "", err
	}
	cmd := exec.Command("javac", append([]string{"-Xlint:all", "-Werror", "-cp", jars, "-d", dir}, sources...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("javac: %w\n%s", err, out)
	}
	return dir + string(filepath.ListSeparator) + jars, nil
})

// javaUnavailableError is the reason why Java programs cannot run here.
type javaUnavailableError string

func (e javaUnavailableError) Error() string { return string(e) }

// compiled is the directory of the compiled Java classes. TestMain removes it.
var compiled string

func TestMain(m *testing.M) {
	m.Run()
	if compiled != "" {
		_ = os.RemoveAll(compiled) // Best effort: it is a temporary directory.
	}
}

// javaProcess is a process of one of the Java programs. Its methods must be called from the test's
// goroutine.
type javaProcess struct {
	name   string
	cmd    *exec.Cmd
	stdin  io.Closer
	stderr integration.LogBuffer
	exited chan error
}

// programEndsIn is how long a Java program may take to exit after its standard input is
// closed.
const programEndsIn = 2 * time.Minute

// requireJava returns the class path. It skips the test if Java programs cannot run here.
func requireJava(t testing.TB) string {
	t.Helper()
	classes, err := javaClasses()
	if missing := javaUnavailableError(""); errors.As(err, &missing) {
		t.Skipf("SKIP Apache's Java clients: %v", missing)
	}
	if err != nil {
		t.Fatal(err)
	}
	return classes
}

// startJavaProcess starts a Java program. A separate goroutine passes each output line to the
// callback. The program is killed at the end of the test. If the test has failed, the program's
// standard error is printed.
func startJavaProcess(t testing.TB, line func(string), class string, args ...string) *javaProcess {
	t.Helper()
	java := []string{
		"-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto",
		"-Dlog4j2.configurationFile=" + integration.RepoPath("compat/apache/log4j2-tools.properties"), "-cp", requireJava(t), class,
	}
	p := &javaProcess{name: class, cmd: exec.Command("java", append(java, args...)...), exited: make(chan error, 1)}
	p.cmd.Stderr = &p.stderr
	stdin, err := p.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.stdin = stdin
	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		lines := bufio.NewScanner(stdout)
		for lines.Scan() {
			line(lines.Text())
		}
		p.exited <- errors.Join(lines.Err(), p.cmd.Wait())
	}()
	t.Cleanup(func() {
		if p.cmd != nil {
			p.kill(t)
		}
		if t.Failed() {
			t.Logf("%s %v wrote:\n%s", class, args, p.stderr.String())
		}
	})
	return p
}

// closeStdin closes the program's standard input, which tells it to end.
func (p *javaProcess) closeStdin(t testing.TB) {
	t.Helper()
	if err := p.stdin.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		t.Fatal(err)
	}
}

// wait waits until the program has exited and all its output lines were processed. It fails the test
// if the program exits with an error or does not exit in time.
func (p *javaProcess) wait(t testing.TB, within time.Duration) {
	t.Helper()
	select {
	case err := <-p.exited:
		p.cmd = nil
		if err != nil {
			t.Fatalf("%s ended: %v", p.name, err)
		}
	case <-time.After(within):
		t.Fatalf("%s does not end within %v", p.name, within)
	}
}

// closeStdinAndWait closes the program's standard input and waits for the program to exit.
func (p *javaProcess) closeStdinAndWait(t testing.TB) {
	t.Helper()
	p.closeStdin(t)
	p.wait(t, programEndsIn)
}

// kill ends the program with SIGKILL.
func (p *javaProcess) kill(t testing.TB) {
	t.Helper()
	if err := p.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		t.Fatal(err)
	}
	<-p.exited // The error is always "signal: killed".
	p.cmd = nil
}
