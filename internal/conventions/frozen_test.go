package conventions

import (
	"os/exec"
	"strings"
	"testing"
)

// frozenPaths have the samples of the stored formats, and the data that each release has written.
var frozenPaths = []string{"internal/testkit/formattest/testdata/frozen", "broker/internal/tests/releasetest/testdata"}

// TestFrozenFilesNeverChange checks that each such file that a commit has ever added still has the content of that commit. So a test
// of a format cannot be made to pass by writing its expected bytes again.
func TestFrozenFilesNeverChange(t *testing.T) {
	enterRoot(t)
	git := func(args ...string) (string, error) {
		out, err := exec.CommandContext(t.Context(), "git", args...).Output()
		return strings.TrimSpace(string(out)), err
	}
	added, err := git(append([]string{"log", "--format=", "--raw", "--no-abbrev", "--no-renames", "--diff-filter=A", "--relative", "--"}, frozenPaths...)...)
	if err != nil || added == "" {
		t.Skipf("SKIP git: this is no clone: %v", err)
	}
	for line := range strings.Lines(added) {
		f := strings.Fields(line) // Two modes, two objects, the status and the path.
		if len(f) != 6 {
			continue
		}
		if now, err := git("hash-object", f[5]); err != nil || now != f[3] {
			t.Errorf("%s has changed or is gone; bring it back with `git cat-file blob %s`, and give the new bytes a new version", f[5], f[3])
		}
	}
}
