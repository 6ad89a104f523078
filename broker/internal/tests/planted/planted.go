// Package planted supports mutation testing: it builds tests from source code with deliberate faults,
// to show that the tests detect these faults. One test binary contains all faults, and an environment
// variable switches one of them on. The files in the repository do not change, because the go command
// reads the faulty copies through its -overlay flag.
package planted

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const faultVariable = "PLANTED_FAULT"

// FaultInjector holds the source files of a Go module to which a test adds deliberate faults. Only the
// goroutine of the test may use it.
type FaultInjector struct {
	t     *testing.T
	root  string
	files map[string]string // The content of changed and new files, by absolute path.
}

// NewFaultInjector returns a FaultInjector for the Go module in the directory root. No faults are
// added yet. The methods of the FaultInjector take paths relative to root.
func NewFaultInjector(t *testing.T, root string) *FaultInjector {
	t.Helper()
	root, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	return &FaultInjector{t: t, root: root, files: map[string]string{}}
}

// InjectFault adds a deliberate fault to a file by replacing a piece of code, which must occur exactly
// once. The replacement may use two placeholders: CODE is the original code, and FAULT is a
// condition that is true if this fault is switched on.
func (s *FaultInjector) InjectFault(fault, file, code, replacement string) {
	s.t.Helper()
	path := filepath.Join(s.root, file)
	original, err := os.ReadFile(path)
	if err != nil {
		s.t.Fatal(err)
	}
	text := cmp.Or(s.files[path], string(original))
	if n := strings.Count(text, code); n != 1 {
		s.t.Errorf("%s has %q %d times: adapt the fault %q", file, code, n, fault)
	}
	words := strings.NewReplacer("CODE", code, "FAULT", fmt.Sprintf("(plantedFault == %q)", fault))
	s.files[path] = strings.Replace(text, code, words.Replace(replacement), 1)
	dir := filepath.Dir(path)
	s.files[filepath.Join(dir, "planted.go")] = fmt.Sprintf(`package %s; import "os"; var plantedFault = os.Getenv(%q)`, filepath.Base(dir), faultVariable)
}

// BuildTestBinary builds the tests of the package in dir. A compile error fails the calling test.
func (s *FaultInjector) BuildTestBinary(dir string) TestBinary {
	s.t.Helper()
	return TestBinary{path: s.build(dir, "test", "-c", "-vet=off"), dir: filepath.Join(s.root, dir)}
}

// BuildCommand builds the main package in dir, and returns the path of the binary. Environ switches a fault on.
func (s *FaultInjector) BuildCommand(dir string) string {
	s.t.Helper()
	return s.build(dir, "build")
}

// build runs the go command in dir with the faulty files, and returns the path of the binary.
func (s *FaultInjector) build(dir string, args ...string) string {
	s.t.Helper()
	temp := s.t.TempDir()
	write := func(name string, content []byte) string {
		path := filepath.Join(temp, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			s.t.Fatal(err)
		}
		return path
	}
	replace := map[string]string{}
	for path, text := range s.files {
		replace[path] = write(fmt.Sprintf("%d.go", len(replace)), []byte(text))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		s.t.Fatal(err)
	}
	binary := filepath.Join(temp, "planted.exe")
	args = append(args, "-ldflags=-w", "-overlay", write("overlay.json", overlay), "-o", binary)
	build := exec.CommandContext(s.t.Context(), "go", args...)
	build.Dir = filepath.Join(s.root, dir)
	if out, err := build.CombinedOutput(); err != nil {
		s.t.Fatalf("building %s: %v\n%s", dir, err, out)
	}
	return binary
}

// Environ returns the environment of this process with the named fault switched on. If fault is empty, all are off.
func Environ(fault string) []string { return append(os.Environ(), faultVariable+"="+fault) }

// TestBinary is the test binary of one package. Any goroutine may use it.
type TestBinary struct{ path, dir string }

// Run runs the test binary with the named fault switched on, and returns its output. If fault is
// empty, all faults are off.
func (p TestBinary) Run(ctx context.Context, fault string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, p.path, args...)
	cmd.Dir, cmd.Env = p.dir, Environ(fault)
	return cmd.CombinedOutput()
}
