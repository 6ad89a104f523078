package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
)

// kafkaComparisonOptions holds the flags of the commands that compare Moldau with Apache Kafka.
type kafkaComparisonOptions struct {
	scale                       float64
	moldau, apache, dir, report string
}

// newCommand returns a command that calls run, with o.dir set to a new directory that is removed
// afterwards. A missed performance target appears in the report, but does not cause an error.
func (o *kafkaComparisonOptions) newCommand(name, what string, run func(context.Context, io.Writer) error) *cobra.Command {
	cmd := &cobra.Command{
		Use:    name,
		Hidden: true,
		Short:  fmt.Sprintf("Measure %s (make check WHAT=bench-%s)", what, name),
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if o.dir, err = os.MkdirTemp(o.dir, "moldau-bench-"); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, os.RemoveAll(o.dir)) }()
			return run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	set := cmd.Flags()
	set.Float64Var(&o.scale, "scale", 1, "a factor for the length of each run that measures speed")
	set.StringVar(&o.moldau, "moldau", "bin/moldau", "the `program` of this broker")
	set.StringVar(&o.apache, "apache", "", "the `directory` that compat/apache/control has filled (default: leave Apache Kafka out)")
	set.StringVar(&o.dir, "dir", "", "the `directory` for the data of the brokers (default: the system's temporary one)")
	set.StringVar(&o.report, "report", "", "replace the sections of the measured parts in this Markdown `file`")
	return cmd
}

// largeBatchProduceConfig returns the load used to measure CPU time: half a GiB in large batches.
func (o *kafkaComparisonOptions) largeBatchProduceConfig() ProduceConfig {
	return ProduceConfig{RecordBytes: 1024, Acks: -1, Count: int64(o.scale * (512 << 10))}
}

// startBrokers calls start for Moldau, and then for Apache Kafka if it is measured.
func (o *kafkaComparisonOptions) startBrokers(ctx context.Context, start func(context.Context, string, nodeCommandBuilder) error) error {
	if err := start(ctx, "Moldau", newMoldauCommandBuilder(o.moldau)); err != nil || o.apache == "" {
		return err
	}
	return start(ctx, nameApache, newKafkaCommandBuilder(o.apache))
}

// writeReportSection prints a table of results and writes it to the report file, if there is one.
func (o *kafkaComparisonOptions) writeReportSection(out io.Writer, title string, figures []kafkaComparisonRow) error {
	return o.writeSection(out, title, formatKafkaComparisonTable(figures))
}

// writeSection is writeReportSection for a table of any shape.
func (o *kafkaComparisonOptions) writeSection(out io.Writer, title, table string) error {
	m := readMachineInfo()
	body := fmt.Sprintf("Measured on %s at scale %g. %s, %d cores.\n\n%s",
		m.when.Format(time.DateOnly), o.scale, m.model, m.cores, table)
	fmt.Fprint(out, setMarkdownSection("", title, body))
	if o.report == "" {
		return nil
	}
	old, err := os.ReadFile(o.report)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.WriteFile(o.report, []byte(setMarkdownSection(string(old), title, body)), 0o644)
}

// Each load starts with warm-up runs that are not counted, so that the JVM has time to compile
// its code.
const (
	warmRuns    = 2
	countedRuns = 3
)

// runTrialsInterleaved calls the trial functions in several rounds. Each round calls every function
// once. The result holds one list of results per function, without the warm-up rounds.
func runTrialsInterleaved[R any](trials []func() (R, error)) ([][]R, error) {
	results := make([][]R, len(trials))
	for run := range warmRuns + countedRuns {
		for i, try := range trials {
			r, err := try()
			if err != nil {
				return nil, err
			}
			if run >= warmRuns {
				results[i] = append(results[i], r)
			}
		}
	}
	return results, nil
}

func medianOf(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
