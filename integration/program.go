package integration

import (
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// ProgramEndsIn is how long a Program may take to exit after its standard input is closed.
const ProgramEndsIn = 2 * time.Minute

// Program is a client process that reports in lines on its standard output. Call its methods from the test's goroutine.
type Program struct {
	*Process

	Stdin io.WriteCloser
}

// StartProgram starts a command as StartProcess does. A separate goroutine passes each output line to the callback.
func StartProgram(t testing.TB, line func(string), command ...string) *Program {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout = &lineWriter{line: line}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	return &Program{StartProcess(t, cmd), stdin}
}

// lineWriter passes each complete line to a callback.
type lineWriter struct {
	line    func(string)
	partial string
}

func (w *lineWriter) Write(p []byte) (int, error) {
	lines := strings.Split(w.partial+string(p), "\n")
	for _, line := range lines[:len(lines)-1] {
		w.line(line)
	}
	w.partial = lines[len(lines)-1]
	return len(p), nil
}

// CloseStdin closes the program's standard input, which tells it to end.
func (p *Program) CloseStdin(t testing.TB) {
	t.Helper()
	if err := p.Stdin.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		t.Fatal(err)
	}
}

// Wait waits until the program has exited and all its output lines were processed. It fails the test
// if the program exits with an error or does not exit in time.
func (p *Program) Wait(t testing.TB, within time.Duration) {
	t.Helper()
	if err := p.AwaitExit(t, within); err != nil {
		t.Fatalf("%s exited: %v", p.cmd, err)
	}
}

// CloseStdinAndWait closes the program's standard input and waits for the program to exit.
func (p *Program) CloseStdinAndWait(t testing.TB) {
	t.Helper()
	p.CloseStdin(t)
	p.Wait(t, ProgramEndsIn)
}

// StartJava starts one of the programs in clients/java, as StartProgram does.
func StartJava(t testing.TB, line func(string), class string, args ...string) *Program {
	t.Helper()
	java := []string{
		"java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto", "-XX:-UsePerfData",
		"-Dlog4j2.configurationFile=" + RepoPath("compat/apache/log4j2-tools.properties"), "-cp", RequireJava(t), class,
	}
	return StartProgram(t, line, slices.Concat(java, args)...)
}

// RequireJava returns the class path of the programs in clients/java, and compiles them if they have changed. It skips
// the test if Java programs cannot run here.
func RequireJava(t testing.TB) string {
	t.Helper()
	for _, tool := range []string{"java", "javac", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("SKIP Apache's Java clients: %s is not in PATH", tool)
		}
	}
	jars, err := DownloadJavaClientJars()
	if err != nil {
		t.Skipf("SKIP Apache's Java clients: %v", err)
	}
	classes, err := compileJava(jars)
	if err != nil {
		t.Fatal(err)
	}
	return classes + string(filepath.ListSeparator) + jars
}

// compileJava returns the directory of the compiled programs. Checks run side by side, so the directory appears
// complete and never changes.
func compileJava(jars string) (string, error) {
	sources, err := filepath.Glob(RepoPath("integration/clients/java/*.java"))
	if err != nil {
		return "", err
	}
	sum := crc32.ChecksumIEEE([]byte(jars))
	for _, source := range sources {
		text, err := os.ReadFile(source)
		if err != nil {
			return "", err
		}
		sum = crc32.Update(sum, crc32.IEEETable, text)
	}
	dir := filepath.Join(ApacheHome(), fmt.Sprintf("classes-%08x", sum))
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	temp := dir + "." + rand.Text()
	defer os.RemoveAll(temp)
	cmd := exec.Command("javac", append([]string{"-Xlint:all", "-Werror", "-cp", jars, "-d", temp}, sources...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("javac: %w\n%s", err, out)
	}
	if err := os.Rename(temp, dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return dir, nil
}
