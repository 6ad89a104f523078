//go:build unix

// Command mutants does mutation testing: it injects faults into the broker's code, one at a
// time, and runs a test command against each. A seed determines the faults, so nobody can
// choose easy ones. The source files do not change, because the build substitutes the mutated
// file (go build -overlay).
//
//	go run ./mutants -n 20 -seed 4 -in coordinator/txn,broker/internal/replica -- \
//		go test -run TestHistory -binary '$MOLDAU' .
//
// The test command gets the path of the faulty binary in $MOLDAU, and the overlay for go build
// and go test in $OVERLAY. If the command fails, it has detected the fault. A fault that does
// not compile is replaced by another one. Several commands, separated by --, run in order
// until one detects the fault. The output is a Markdown table that shows the number of the
// command that detected each fault.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

func main() {
	count := flag.Int("n", 20, "how many faults to plant")
	after := flag.Int("after", 0, "how many of the seed's faults to pass over, which a run that was cut short has planted")
	seed := flag.Uint64("seed", 1, "what they are drawn from")
	in := flag.String("in", "broker/internal/api", "folders to plant them in, separated by commas")
	limit := flag.Duration("limit", 5*time.Minute, "a command that takes longer has found the fault")
	root := flag.String("root", "..", "the root of the tree")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *root, strings.Split(*in, ","), *after, *count, *seed, *limit, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

// run injects faults into the source code, one at a time, and prints whether the tests detect each
// fault. It shuffles the faults with seed and numbers them from 1. It tests the faults with the
// numbers after+1 to count.
func run(ctx context.Context, root string, folders []string, after, count int, seed uint64, limit time.Duration, command []string) error {
	commands, err := splitArgsIntoCommands(command)
	if err != nil {
		return err
	}
	var sites []mutationSite
	for _, folder := range folders {
		found, err := findMutationsInFolder(root, folder)
		if err != nil {
			return err
		}
		sites = append(sites, found...)
	}
	random := rand.New(rand.NewPCG(seed, 0))
	random.Shuffle(len(sites), func(i, j int) { sites[i], sites[j] = sites[j], sites[i] })
	dir, err := os.MkdirTemp("", "mutants-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	p := mutationTester{root: root, dir: dir, commands: commands, limit: limit}
	if err := p.runTestsWithoutMutation(ctx); err != nil {
		return err
	}
	fmt.Printf("%d of %d places, seed %d, in %s\n\n", count, len(sites), seed, strings.Join(folders, ", "))
	fmt.Print("| # | fault | found |\n|---|---|---|\n")
	planted, found := 0, make(map[string]int)
	for _, s := range sites {
		if planted == count {
			break
		}
		if planted < after {
			if p.canBuildMutant(ctx, s) {
				planted++
			}
			continue
		}
		verdict, err := p.testMutation(ctx, s)
		if err != nil {
			return err
		}
		if verdict == unbuilt {
			continue
		}
		planted++
		found[verdict]++
		fmt.Printf("| %d | `%s` | %s |\n", planted, strings.ReplaceAll(s.String(), "|", `\|`), verdict)
	}
	fmt.Printf("\n%d of %d found", planted-after-found[missed], planted-after)
	for _, verdict := range slices.Sorted(maps.Keys(found)) {
		fmt.Printf("; %s: %d", verdict, found[verdict])
	}
	fmt.Println(".")
	return nil
}

// splitArgsIntoCommands splits the arguments into commands at each --.
func splitArgsIntoCommands(args []string) (commands [][]string, err error) {
	for {
		n := slices.Index(args, "--")
		if n < 0 {
			n = len(args)
		}
		if n == 0 {
			return nil, errors.New("no command after --")
		}
		commands = append(commands, args[:n])
		if n == len(args) {
			return commands, nil
		}
		args = args[n+1:]
	}
}

// The possible results of testing an injected fault: whether the tests detected it.
const (
	unbuilt = "does not build"
	missed  = "no"
	failed  = "yes"
	slow    = "yes, by the time limit"
	by      = "%s, by %d"
)

// mutationTester builds binaries with injected faults and runs the test commands against them.
type mutationTester struct {
	root, dir string
	commands  [][]string
	limit     time.Duration
}

// runTestsWithoutMutation returns an error if the test commands fail on the unmodified code, because
// their failures would then say nothing about the injected faults.
func (p mutationTester) runTestsWithoutMutation(ctx context.Context) error {
	binary, err := p.buildWithOverlay(ctx, nil)
	if err != nil {
		return err
	}
	switch verdict, output := p.runTestCommands(ctx, binary); verdict {
	case missed:
		return nil
	default:
		return fmt.Errorf("the command fails without any fault:\n%s", output)
	}
}

// testMutation injects a fault and runs the test commands. The returned verdict says whether they
// detected the fault.
func (p mutationTester) testMutation(ctx context.Context, s mutationSite) (verdict string, err error) {
	binary, err := p.buildMutant(ctx, s)
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if err != nil || binary == "" {
		return unbuilt, err // The mutated code does not compile, e.g. due to an unused variable.
	}
	verdict, output := p.runTestCommands(ctx, binary)
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	fmt.Fprintf(os.Stderr, "\n--- %s: %s\n%s\n", s, verdict, output)
	return verdict, nil
}

// canBuildMutant reports whether the program still compiles with the mutation s.
func (p mutationTester) canBuildMutant(ctx context.Context, s mutationSite) bool {
	binary, err := p.buildMutant(ctx, s)
	return err == nil && binary != ""
}

// buildMutant builds the binary with a fault injected and returns its path, or "" if the mutated
// code does not compile.
func (p mutationTester) buildMutant(ctx context.Context, s mutationSite) (binary string, err error) {
	original := filepath.Join(p.root, s.path)
	source, err := os.ReadFile(original)
	if err != nil {
		return "", err
	}
	changed := filepath.Join(p.dir, "fault.go")
	text := string(source[:s.start]) + s.text + string(source[s.end:])
	if err := os.WriteFile(changed, []byte(text), 0o600); err != nil {
		return "", err
	}
	absolute, err := filepath.Abs(original)
	if err != nil {
		return "", err
	}
	binary, err = p.buildWithOverlay(ctx, map[string]string{absolute: changed})
	if err != nil {
		return "", nil //nolint:nilerr // A compiler error is a valid result.
	}
	return binary, nil
}

func (p mutationTester) overlayFilePath() string { return filepath.Join(p.dir, "overlay.json") }

// buildWithOverlay builds the binary with "go build -overlay", which substitutes source files
// without changing them on disk.
func (p mutationTester) buildWithOverlay(ctx context.Context, replace map[string]string) (string, error) {
	overlay := p.overlayFilePath()
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	if err := os.WriteFile(overlay, text, 0o600); err != nil {
		return "", err
	}
	binary := filepath.Join(p.dir, "moldau")
	cmd := exec.CommandContext(ctx, "go", "build", "-overlay", overlay, "-o", binary, "./cmd/moldau")
	cmd.Dir = p.root
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, out)
	}
	return binary, nil
}

// runTestCommands runs the test commands against a mutated binary until a command detects the
// injected fault. It returns the verdict and the end of the last command's output.
func (p mutationTester) runTestCommands(ctx context.Context, binary string) (verdict, output string) {
	for n, command := range p.commands {
		if verdict, output = p.runTestCommand(ctx, command, binary); verdict != missed {
			if len(p.commands) > 1 {
				verdict = fmt.Sprintf(by, verdict, n+1)
			}
			break
		}
	}
	return verdict, output
}

func (p mutationTester) runTestCommand(ctx context.Context, command []string, binary string) (verdict, output string) {
	ctx, cancel := context.WithTimeout(ctx, p.limit)
	defer cancel()
	replace := strings.NewReplacer("$MOLDAU", binary, "$OVERLAY", p.overlayFilePath())
	args := make([]string, len(command))
	for n, arg := range command {
		args[n] = replace.Replace(arg)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // A process group lets us also kill the command's brokers.
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.Env = append(os.Environ(), "MOLDAU="+binary, "OVERLAY="+p.overlayFilePath())
	out, err := cmd.CombinedOutput()
	if cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // Kill brokers that a failed command left running.
	}
	if len(out) > 2000 {
		out = out[len(out)-2000:]
	}
	switch {
	case ctx.Err() != nil:
		return slow, string(out)
	case err != nil:
		return failed, string(out)
	}
	return missed, string(out)
}
