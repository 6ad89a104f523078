// Package testbed gives each process of a test its own network address and its own disk, so that the
// test can drop packets, fill disks, slow them down, or cut their power.
//
// EnsureLinuxNamespaces restarts the test in new Linux namespaces. These namespaces have no route to
// the outside, and they disappear when the test ends. Each VirtualHost is a network namespace, and
// the test's own namespace is the router between the hosts. The package needs unprivileged user
// namespaces or root, and the programs unshare, nsenter, mount, ip and nft.
package testbed

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// insideVariable is the environment variable that marks the test process that runs inside the
// new Linux namespaces.
const insideVariable = "INSIDE_MOLDAU_TESTBED"

// IsInside reports whether the test runs in the namespaces that EnsureLinuxNamespaces has made for it.
func IsInside() bool { return os.Getenv(insideVariable) != "" }

// EnsureLinuxNamespaces returns true if the test already runs in its own Linux namespaces. Otherwise
// it reruns the test in a child process, in new namespaces and with the given extra flags. It then
// reports the child's result through t and returns false. In that case the calling test must return
// at once.
func EnsureLinuxNamespaces(t *testing.T, flags ...string) bool {
	t.Helper()
	return ensureNamespaces(t, []string{"--user", "--map-root-user", "--kill-child"}, flags)
}

// EnsureRootNamespaces is EnsureLinuxNamespaces for a test that needs the real root, as LoopDisk does. If
// the outer test is killed, the inner one gets SIGTERM, so that it can thaw its disks.
func EnsureRootNamespaces(t *testing.T, flags ...string) bool {
	t.Helper()
	return ensureNamespaces(t, []string{"--kill-child=SIGTERM"}, flags)
}

func ensureNamespaces(t *testing.T, options, flags []string) bool {
	t.Helper()
	if IsInside() {
		setUpNetworkRouting(t)
		return true
	}
	cmd := exec.CommandContext(t.Context(), "unshare", slices.Concat(
		options, []string{"--net", "--mount", "--pid", "--fork", "--mount-proc"},
		os.Args, flags, []string{"-test.run=^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$", "-test.count=1"})...)
	cmd.Env = append(cmd.Environ(), insideVariable+"=1", "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		t.Errorf("the test in its own namespaces: %v", err)
	}
	return false
}

// runCommand runs a program that changes the network or the mounts, and returns its output.
func runCommand(t *testing.T, line ...string) []byte {
	t.Helper()
	if !IsInside() {
		t.Fatalf("%q would change the real machine; call EnsureLinuxNamespaces first", line)
	}
	out, err := exec.Command(line[0], line[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", line, err, out)
	}
	return out
}
