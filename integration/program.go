package integration

import (
	"bufio"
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
	"testing"
	"time"
)

// ProgramEndsIn is how long a Program may take to exit after its standard input is closed.
const ProgramEndsIn = 2 * time.Minute

// Program is a client process that reports in lines on its standard output. Call its methods from the test's goroutine.
type Program struct {
	Stdin  io.WriteCloser
	Stderr LogBuffer

	name   string
	cmd    *exec.Cmd
	exited chan error
}

// StartProgram starts a command. A separate goroutine passes each output line to the callback. The program is killed at
// the end of the test. If the test has failed, the program's standard error is printed.
func StartProgram(t testing.TB, name string, line func(string), command ...string) *Program {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	p := &Program{name: name, cmd: cmd, exited: make(chan error, 1)}
	cmd.Stderr = &p.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.Stdin = stdin
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		lines := bufio.NewScanner(stdout)
		for lines.Scan() {
			line(lines.Text())
		}
		p.exited <- errors.Join(lines.Err(), cmd.Wait())
	}()
	t.Cleanup(func() {
		if p.cmd != nil {
			p.Kill(t)
		}
		if text := p.Stderr.String(); t.Failed() && text != "" {
			t.Logf("%s wrote:\n%s", name, text)
		}
	})
	return p
}

// HasCrashed reports whether the program has ended without Wait or Kill.
func (p *Program) HasCrashed() bool { return len(p.exited) > 0 }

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

// CloseStdinAndWait closes the program's standard input and waits for the program to exit.
func (p *Program) CloseStdinAndWait(t testing.TB) {
	t.Helper()
	p.CloseStdin(t)
	p.Wait(t, ProgramEndsIn)
}

// Kill ends the program with SIGKILL.
func (p *Program) Kill(t testing.TB) {
	t.Helper()
	if err := p.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		t.Fatal(err)
	}
	<-p.exited // The error is always "signal: killed".
	p.cmd = nil
}

// StartJava starts one of the programs in clients/java, as StartProgram does.
func StartJava(t testing.TB, line func(string), class string, args ...string) *Program {
	t.Helper()
	java := []string{
		"java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto", "-XX:-UsePerfData",
		"-Dlog4j2.configurationFile=" + RepoPath("compat/apache/log4j2-tools.properties"), "-cp", RequireJava(t), class,
	}
	return StartProgram(t, fmt.Sprint(class, " ", args), line, slices.Concat(java, args)...)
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
