package integration

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// FirstRelease and firstReleaseCommit name the oldest release from which a cluster can be upgraded.
const (
	FirstRelease       = "0.1.0"
	firstReleaseCommit = "daeeac5953be06a3b124f0e61b5fe37bafa5f2d9"
)

var releaseFlag = flag.String("release-binary", "", "the binary of release "+FirstRelease+"; default: built from the repository's history")

// FirstReleaseBinary returns the path of the binary of FirstRelease. It builds the binary once, into
// integration/bin. The test is skipped if the clone lacks the commit.
func FirstReleaseBinary(t *testing.T) string {
	t.Helper()
	if *releaseFlag != "" {
		return *releaseFlag
	}
	bin := RepoPath("integration/bin/moldau-" + FirstRelease)
	if _, err := os.Stat(bin); err == nil {
		return bin
	}
	if exec.Command("git", "-C", RepoPath("."), "cat-file", "-e", firstReleaseCommit+"^{commit}").Run() != nil {
		t.Skipf("SKIP release %s: this copy of the repository lacks the commit %s; run git fetch --unshallow", FirstRelease, firstReleaseCommit)
	}
	source := t.TempDir()
	archive := filepath.Join(source, "source.tar")
	for _, command := range [][]string{
		{"git", "-C", RepoPath("."), "archive", "--output", archive, firstReleaseCommit},
		{"tar", "-x", "-f", archive, "-C", source},
		{"go", "build", "-C", source, "-trimpath", "-buildvcs=false", "-o", bin, "./cmd/moldau"},
	} {
		if out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("building release %s: %v: %v\n%s", FirstRelease, command, err, out)
		}
	}
	return bin
}
