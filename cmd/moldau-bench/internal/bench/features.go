package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// feature is something that users do, and the peer that Moldau is compared with.
type feature struct {
	name string
	// peer is nameApache, or names programs that do the same job as clients of Moldau.
	peer string
	// count is the number of records, requests or objects of a large run.
	count int
	run   func(*featureTrial) error

	hasFloor bool     // MinimalServer can run it, too.
	programs []string // Without these, the feature is skipped. All features need kcat.
	// usesBucket selects nodes with tiered storage and a backup.
	usesBucket bool
}

func allFeatures() []feature { return slices.Concat(recordFeatures(), adminFeatures(), toolFeatures()) }

// smallDivisor is the ratio of a large run to a small one.
const smallDivisor = 10

// featureBench compares one node of Moldau with the best peer of each feature.
type featureBench struct {
	scale                                float64
	seed                                 uint64
	moldau, apache, tiering, dir, report string
	only                                 string
	// budget is the time after which a row stops warming up, and repeats no run.
	budget time.Duration

	progress io.Writer
	nodes    *featureNodes
}

func newFeaturesCommand() *cobra.Command {
	var b featureBench
	cmd := &cobra.Command{
		Use:    "features",
		Hidden: true,
		Short:  "Measure each feature of this broker beside its best peer (make check WHAT=speed/features)",
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if b.dir, err = os.MkdirTemp(b.dir, "moldau-bench-"); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()
			b.progress = cmd.ErrOrStderr()
			return b.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	set := cmd.Flags()
	set.Float64Var(&b.scale, "scale", 1, "a factor for the size of each run")
	set.Uint64Var(&b.seed, "seed", 1, "draws the exact sizes, and the shape of the records")
	set.StringVar(&b.only, "only", "", "measure only the features whose name matches this regular `expression`")
	set.DurationVar(&b.budget, "budget", 30*time.Second, "after this `time`, a row ends with its next run")
	set.StringVar(&b.moldau, "moldau", "bin/moldau", "the `program` of this broker")
	set.StringVar(&b.apache, "apache", ".apache", "the `directory` that compat/apache/control has filled")
	set.StringVar(&b.tiering, "apache-tiering", "", "the `jar` that \"compat/apache/control tiering\" names (default: skip the features with a bucket)")
	set.StringVar(&b.dir, "dir", "", "the `directory` for the data of the brokers (default: the system's temporary one)")
	set.StringVar(&b.report, "report", "", "replace the table in this Markdown `file`")
	return cmd
}

// run prints each row as soon as it is measured. A missed target is no error, but a failed run is.
func (b *featureBench) run(ctx context.Context, out io.Writer) (failures error) {
	only, err := regexp.Compile(b.only)
	if err != nil {
		return fmt.Errorf("--only: %w", err)
	}
	features := slices.DeleteFunc(allFeatures(), func(f feature) bool { return !only.MatchString(f.name) })
	if len(features) == 0 {
		return fmt.Errorf("--only %s matches no feature", b.only)
	}
	defer func() { b.nodes.kill() }()
	var table strings.Builder
	out = io.MultiWriter(out, &table)
	fmt.Fprint(out, featureTableHeader)
	for i, f := range features {
		if missing := b.missingProgram(f); missing != "" {
			fmt.Fprintf(b.progress, "SKIP %s: it needs %s\n", f.name, missing)
			continue
		}
		for _, count := range b.drawCounts(f) {
			fmt.Fprintf(b.progress, "feature %d of %d: %s, %d times\n", i+1, len(features), f.name, count)
			row, err := b.measureRow(ctx, f, count)
			if ctx.Err() != nil {
				return errors.Join(failures, ctx.Err())
			}
			if err != nil {
				failures = errors.Join(failures, fmt.Errorf("%s: %w", f.name, err))
				break
			}
			fmt.Fprint(out, row)
		}
	}
	return errors.Join(failures, writeReportSection(b.report, "Features", fmt.Sprintf("%s Seed %d.\n\n%s", describeRun(b.scale), b.seed, &table)))
}

func (b *featureBench) missingProgram(f feature) string {
	if f.usesBucket && b.tiering == "" {
		return "--apache-tiering"
	}
	for _, program := range append([]string{"kcat"}, f.programs...) {
		if _, err := exec.LookPath(program); err != nil {
			return program
		}
	}
	return ""
}

// drawCounts returns the sizes of the small and the large run. They vary with the seed, so that no code is tuned to them.
func (b *featureBench) drawCounts(f feature) []int {
	factor := b.scale * (0.8 + 0.4*rand.New(rand.NewPCG(b.seed, uint64(f.count))).Float64())
	large := max(int(factor*float64(f.count)), 2*smallDivisor)
	return []int{large / smallDivisor, large}
}

// rowLimit is the timeout of one row.
const rowLimit = 10 * time.Minute

// measureRow runs a feature on Moldau, its peer and the floor in turn.
func (b *featureBench) measureRow(ctx context.Context, f feature, count int) (featureRow, error) {
	ctx, cancel := context.WithTimeout(ctx, rowLimit)
	defer cancel()
	if err := b.ensureNodes(ctx, f); err != nil {
		return featureRow{}, err
	}
	nodes := []*featureNode{b.nodes.moldau, b.nodes.moldau}
	if f.peer == nameApache {
		nodes[1] = b.nodes.apache
	}
	if f.hasFloor {
		nodes = append(nodes, b.nodes.floor)
	}
	var trials []func() (featureCost, error)
	for i, n := range nodes {
		t := &featureTrial{ctx: ctx, bench: b, node: n, isPeer: i == 1, count: count, fixtures: map[string]string{}}
		defer t.deleteTopics(0)
		trials = append(trials, func() (featureCost, error) { return t.runOnce(f) })
	}
	end := time.Now().Add(b.budget)
	costs, err := measureWhenWarm(trials, func() bool { return time.Now().After(end) })
	return featureRow{f.name, f.peer, count, costs}, err
}

// measureWhenWarm calls the trials in rounds. The rounds count once the CPU time of no trial has fallen by more than a tenth in one round,
// because a JVM needs long to compile its code. It returns the medians of countedRuns rounds, or of fewer if it is late.
func measureWhenWarm(trials []func() (featureCost, error), isLate func() bool) ([]featureCost, error) {
	runs := make([][]featureCost, len(trials))
	warmUps := 1
	for round := 0; round < warmUps+countedRuns && (round <= warmUps || !isLate()); round++ {
		isImproving := false
		for i, try := range trials {
			cost, err := try()
			if err != nil {
				return nil, err
			}
			isImproving = isImproving || round > 0 && cost.cpu < slices.MinFunc(runs[i], compareCPU).cpu*9/10
			runs[i] = append(runs[i], cost)
		}
		if isImproving && round == warmUps && !isLate() {
			warmUps++
		}
	}
	medians := make([]featureCost, len(trials))
	for i, costs := range runs {
		medians[i] = medianCost(costs[warmUps:])
	}
	return medians, nil
}
