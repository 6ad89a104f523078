package containers

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// programIn is the time limit for an external program. It allows for the start of a language runtime
// and for a busy machine.
const programIn = 3 * time.Minute

// TestJavaModule checks that the Kafka classes of Testcontainers for Java and Strimzi's test
// container can start the image. Apache Kafka's clients must then work from the host and from another
// container.
func TestJavaModule(t *testing.T) {
	javaRoundtrip(t, imageName())
}

// javaRoundtrip starts an image with each Java container class, and checks that clients can produce
// and consume 100 records.
func javaRoundtrip(t *testing.T, image string, env ...string) {
	t.Helper()
	cmd := javaCommand(t, "java/Roundtrip.java", image)
	cmd.Env = append(cmd.Environ(), env...)
	const read = ": read 100, in another container 100\n"
	wantOutput(t, cmd, "KafkaContainer"+read+"ConfluentKafkaContainer"+read+"older, with ZooKeeper"+read+"older, without"+read+
		"StrimziKafkaCluster"+read)
}

// javaCommand returns the command that runs a Java source file against an image.
func javaCommand(t *testing.T, source, image string) *exec.Cmd {
	t.Helper()
	return newCommand(t, "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", filepath.Join(javaJars(t), "*"), source, image)
}

// javaJars returns a directory with the dependencies of java/pom.xml. Maven downloads them again only
// if that file has changed.
func javaJars(t *testing.T) string {
	t.Helper()
	skipWithoutTools(t, "java", "mvn")
	dir, err := filepath.Abs("../../bin/testcontainers-java")
	if err != nil {
		t.Fatal(err)
	}
	downloadDependencies(t, dir, "java/pom.xml", func(dir string) *exec.Cmd {
		return newCommand(t, "mvn", "-q", "-B", "-f", "java/pom.xml", "dependency:copy-dependencies",
			"-DoutputDirectory="+dir, "-DincludeScope=runtime")
	})
	return dir
}

// skipWithoutTools skips the test if one of the tools is not in PATH.
func skipWithoutTools(t *testing.T, tools ...string) {
	t.Helper()
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("SKIP %s: not in PATH", tool)
		}
	}
}

// downloadDependencies fills dir with the packages that the dependency file pinned lists. client returns the
// package manager's command. Nothing is downloaded if the file is unchanged since the last download.
// If the download fails, the test is skipped.
func downloadDependencies(t *testing.T, dir, pinned string, client func(dir string) *exec.Cmd) {
	t.Helper()
	want, err := os.ReadFile(pinned)
	if err != nil {
		t.Fatal(err)
	}
	stamp := filepath.Join(dir, ".pinned")
	if had, err := os.ReadFile(stamp); err == nil && bytes.Equal(had, want) {
		return
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	cmd := client(dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Skipf("SKIP %s: it could not fetch what %s names: %v\n%s", cmd.Args[0], pinned, err, out)
	}
	if err := os.WriteFile(stamp, want, 0o644); err != nil {
		t.Fatal(err)
	}
}

// newCommand returns a command that is killed when the test ends, or after programIn.
func newCommand(t *testing.T, name string, args ...string) *exec.Cmd {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), programIn)
	t.Cleanup(cancel)
	return exec.CommandContext(ctx, name, args...)
}

// wantOutput runs cmd. It checks that the command succeeds and that its standard output ends with
// lines.
func wantOutput(t *testing.T, cmd *exec.Cmd, lines string) {
	t.Helper()
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil || !strings.HasSuffix(out.String(), lines) {
		t.Fatalf("%v; it printed\n%s%s", err, out.String(), errs.String())
	}
	t.Log(out.String())
}
