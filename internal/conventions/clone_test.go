package conventions

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// TestCloneOnWindowsHasTheSameFiles checks the files against the defaults of Git for Windows, which turns each LF into CRLF
// and each symbolic link into a text file.
func TestCloneOnWindowsHasTheSameFiles(t *testing.T) {
	enterRoot(t)
	if _, err := os.Stat(".git"); err != nil {
		t.Skip("this is not a clone")
	}
	readFile(t, ".gitattributes") // Go's test cache does not see what git reads.
	listing, err := exec.CommandContext(t.Context(), "git", "ls-files", "--stage", "--eol").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(listing)) {
		facts, name, _ := strings.CutLast(strings.TrimSpace(line), "\t")
		if !strings.Contains(facts, "eol=lf") && !strings.Contains(facts, "attr/-text") {
			t.Fatalf("%s would get CRLF; see .gitattributes", name)
		}
		// The chart refuses to render the alerts if their link is a text file.
		if strings.HasPrefix(facts, "120000") && name != "deploy/helm/moldau/files/alerts.yml" {
			t.Errorf("%s is a symbolic link; let the build create it", name)
		}
	}
}

// TestGoInstallHasTheDefaultsOfTheModule guards `go install` with a version, which ignores the godebug lines of go.mod.
func TestGoInstallHasTheDefaultsOfTheModule(t *testing.T) {
	enterRoot(t)
	for _, line := range regexp.MustCompile(`(?m)^godebug (.*)$`).FindAllStringSubmatch(readFile(t, "go.mod"), -1) {
		if want := "//go:debug " + line[1] + "\n"; !strings.Contains(readFile(t, "cmd/moldau/main.go"), want) {
			t.Errorf("cmd/moldau/main.go lacks %q", want)
		}
	}
}
