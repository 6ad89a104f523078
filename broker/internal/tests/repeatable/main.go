// Command repeatable builds a test binary in which a run of whole brokers repeats exactly. Its arguments go to `go test -c`:
//
//	go run ./broker/internal/tests/repeatable -o bin/tablestest ./broker/internal/tests/tablestest
//
// A testing/synctest bubble makes the time repeat, but not the order of the goroutines. The Go runtime also preempts by the real
// clock, and draws the order of selects, timers and maps. So this command builds with a few edits of the runtime, through the
// -overlay flag. No installed file changes.
//
// A test repeats if it runs alone in its process, uses only a bubble with disks and a network in memory, and seeds crypto/rand
// with cryptotest.SetGlobalRandom. Run it with GOGC=off, because the garbage collector interrupts goroutines. A goroutine that
// spins also blocks -test.timeout, so run the binary under `timeout -s QUIT`, which prints all goroutines.
//
// Maps with pointers as keys are ordered by addresses. So only the same binary with the same flags and the same environment
// repeats a run. The script play, beside this file, does all that for the checks.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// seededRand replaces the generator of each thread by two fixed sequences (SplitMix64). Bubbles have their own, so that other
// goroutines, such as that of package testing, cannot take numbers from it.
const seededRand = `var repeatableState [2]uint64

//go:nosplit
func repeatableRand(i int) uint64 {
	repeatableState[i] += 0x9e3779b97f4a7c15
	z := repeatableState[i]
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

`

// edits are the changes of package runtime. Each old text must occur count times in its file.
var edits = []struct {
	file, old, new string
	count          int
}{
	// These keep the order of the goroutines: one processor, and no monitor thread that interrupts it.
	{"proc.go", "if procresize(procs) != nil {", "if procs = 1; procresize(procs) != nil {", 1},
	{"proc.go", "\n\tif haveSysmon {\n", "\n\tif false {\n", 1},
	// While the main goroutine is locked to its thread, the runtime starts one or two more threads, as the real clock decides. They
	// are allocated on the heap, which would move the addresses by which some maps are ordered.
	{"proc.go", "\tlockOSThread()\n\n\tif mp != &m0 {", "\tif mp != &m0 {", 1},
	{"proc.go", "\tneedUnlock = false\n\tunlockOSThread()\n", "\tneedUnlock = false\n", 1},
	// A sync.Mutex changes the order of its waiters once one has waited for a real millisecond.
	{"sema.go", "func internal_sync_nanotime() int64 {\n\treturn nanotime()", "func internal_sync_nanotime() int64 {\n\treturn 1", 1},
	// These fix the hashes and the order of maps, package math/rand, and the order of selects and timers.
	{"rand.go", "globalRand.state.Init(*seed)", "globalRand.state.Init([32]byte{})", 1},
	{"rand.go", "var readRandomFailed bool\n", "var readRandomFailed bool\n\n" + seededRand, 1},
	{"rand.go", "\nfunc rand() uint64 {", `
func rand() uint64 {
	if gp := getg(); gp.bubble != nil {
		return repeatableRand(0)
	} else if gp != gp.m.g0 {
		return repeatableRand(1)
	}`, 1},
	{"select.go", "cheaprandn(", "randn(", 1},
	{"time.go", "t.rand = cheaprand()", "t.rand = rand32()", 1},
	// The runtime allocates caches for type switches at random. That would move the addresses by which some maps are ordered.
	{"iface.go", "cheaprand()", "rand32()", 4},
}

// writeOverlay writes the edited files into dir, and returns the path of the file for the flag -overlay.
func writeOverlay(ctx context.Context, dir string) (string, error) {
	source, err := exec.CommandContext(ctx, "go", "list", "-f", "{{.Dir}}", "runtime").Output()
	if err != nil {
		return "", fmt.Errorf("finding package runtime: %w", err)
	}
	replace := map[string]string{}
	for _, e := range edits {
		original, edited := filepath.Join(strings.TrimSpace(string(source)), e.file), filepath.Join(dir, e.file)
		text, err := os.ReadFile(cmp.Or(replace[original], original))
		if err != nil {
			return "", err
		}
		if n := strings.Count(string(text), e.old); n != e.count {
			return "", fmt.Errorf("%s has %q %d times, not %d; adapt the edit to this release of Go", original, e.old, n, e.count)
		}
		if err := os.WriteFile(edited, []byte(strings.ReplaceAll(string(text), e.old, e.new)), 0o600); err != nil {
			return "", err
		}
		replace[original] = edited
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, text, 0o600)
}

func build(ctx context.Context, args []string) error {
	dir, err := os.MkdirTemp("", "repeatable")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	overlay, err := writeOverlay(ctx, dir)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "go", append([]string{"test", "-c", "-vet=off", "-overlay", overlay}, args...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}

func main() {
	if err := build(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "repeatable:", err)
		os.Exit(1)
	}
}
