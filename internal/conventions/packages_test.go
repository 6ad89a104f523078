package conventions

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestNpmGetsTheSamePackageFromGit compares the manifest that npm reads in a git URL with the one that is published.
func TestNpmGetsTheSamePackageFromGit(t *testing.T) {
	enterRoot(t)
	manifest := func(path string) (fields map[string]any) {
		if err := json.Unmarshal([]byte(readFile(t, path)), &fields); err != nil {
			t.Fatal(err)
		}
		// The root has no "type", because that would apply to all JavaScript files in the repository.
		for _, name := range []string{"description", "devDependencies", "keywords", "prettier", "private", "repository", "scripts", "type"} {
			delete(fields, name)
		}
		return fields
	}
	want := manifest("packages/node/package.json")
	want["version"] = strings.TrimSpace(readFile(t, "cmd/moldau/VERSION"))
	if diff := cmp.Diff(want, manifest("package.json")); diff != "" {
		t.Errorf("package.json differs from packages/node/package.json or cmd/moldau/VERSION (-want +got):\n%s", diff)
	}
}
