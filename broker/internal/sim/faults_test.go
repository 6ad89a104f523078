package sim

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

var plant = flag.Bool("sim.faults", false, "build the simulation with planted faults, and expect it to find each")

// faultSeeds is within how many seeds each fault must be found.
const faultSeeds = 200

// TestPlantedFaults measures what the simulation is worth. It builds the simulation once, from
// copies of the sources that have all faults, and switches on one at a time.
func TestPlantedFaults(t *testing.T) {
	if !*plant {
		t.Skip("takes minutes: make sim-faults")
	}
	program := buildWith(t, plantedSources(t))
	violates := regexp.MustCompile(`seed (\d+) violates ([^:]+): .*`)
	run := func(name string, first, seeds string) ([]byte, error) {
		cmd := exec.CommandContext(t.Context(), program, "-test.run=^TestSeeds$", "-test.cpu=1",
			"-sim.shorten=false", "-sim.twice=0", "-sim.first="+first, "-sim.seeds="+seeds)
		cmd.Env = append(os.Environ(), "PLANTED_FAULT="+name)
		return cmd.CombinedOutput()
	}
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			out, _ := run(f.name, "1", strconv.Itoa(faultSeeds))
			found := violates.FindStringSubmatch(string(out))
			if found == nil {
				t.Fatalf("not found within %d seeds:\n%s", faultSeeds, out)
			}
			if out, err := run("", found[1], "1"); err != nil {
				t.Fatalf("seed %s fails without the fault, too:\n%s", found[1], out)
			}
			t.Logf("%s\n| %s | `%s` | %s | %s |", found[0], f.name, f.edits[0].file, found[1], found[2])
		})
	}
}

// plantedSources returns the changed and the new files, by their absolute paths.
func plantedSources(t *testing.T) map[string]string {
	t.Helper()
	sources := map[string]string{}
	for _, f := range faults {
		for _, e := range f.edits {
			path, err := filepath.Abs(filepath.Join("..", "..", "..", e.file))
			if err != nil {
				t.Fatal(err)
			}
			original, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			text := cmp.Or(sources[path], string(original))
			if n := strings.Count(text, e.code); n != 1 {
				t.Errorf("%s has %q %d times: adapt the fault %q", e.file, e.code, n, f.name)
			}
			words := strings.NewReplacer("CODE", e.code, "FAULT", fmt.Sprintf("(plantedFault == %q)", f.name))
			sources[path] = strings.Replace(text, e.code, words.Replace(e.replacement), 1)
			dir := filepath.Dir(path)
			sources[filepath.Join(dir, "planted.go")] = "package " + filepath.Base(dir) + `; import "os"; var plantedFault = os.Getenv("PLANTED_FAULT")`
		}
	}
	return sources
}

// buildWith builds this package's tests with other content for some files, and returns the program.
func buildWith(t *testing.T, sources map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	write := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	replace := map[string]string{}
	for path, text := range sources {
		replace[path] = write(fmt.Sprintf("%d.go", len(replace)), []byte(text))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(dir, "sim.exe")
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-overlay", write("overlay.json", overlay), "-o", program, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	return program
}
