package bench

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"
)

// commandFlags holds the flags that the commands share.
type commandFlags struct {
	target  TargetBroker
	produce ProduceConfig
	acks    string
	format  string
	timeout time.Duration
}

// NewRootCommand returns the command moldau-bench with its subcommands.
func NewRootCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:           "moldau-bench",
		Short:         "Measure a broker's speed and what it costs",
		SilenceUsage:  true,
		SilenceErrors: true,
		Long: "Measure a broker's speed and what it costs.\n\n" +
			"It works with any broker that speaks Kafka's protocol. With --pid, the id of a\n" +
			"process on this machine, it also reports the CPU time and memory of the broker.\n" +
			"Without --topic it creates a topic, and deletes it afterwards.",
	}
	cmd.AddCommand(newProduceCommand(), newConsumeCommand(), newEndToEndLatencyCommand(),
		newMinimalServerCommand(), newCompareCommand(), newClusterBenchCommand(), newFeaturesCommand())
	return cmd
}

func (f *commandFlags) addCommonFlags(cmd *cobra.Command) {
	set := cmd.Flags()
	set.StringSliceVar(&f.target.Bootstrap, "bootstrap", []string{"localhost:9092"}, "the broker's `HOST:PORT`")
	set.IntVar(&f.target.PID, "pid", 0, "the broker's process `id`, to report its CPU and memory (Linux)")
	set.StringVar(&f.target.Topic, "topic", "", "use this existing `topic` (default: create one and delete it afterwards)")
	set.IntVar(&f.target.Partitions, "partitions", 1, "the number of partitions of the created topic")
	set.StringToStringVar(&f.target.TopicConfigs, "topic-config", nil, "settings `key=value` of the created topic")
	set.StringVar(&f.format, "format", "table", "table or json")
	set.DurationVar(&f.timeout, "timeout", 10*time.Minute, "give up after this time")
}

func (f *commandFlags) addProduceFlags(cmd *cobra.Command) {
	set := cmd.Flags()
	set.IntVar(&f.produce.RecordBytes, "record-size", 1024, "the size of each value in `bytes`")
	set.Int32Var(&f.produce.BatchBytes, "batch-size", 0, "the largest size of a batch in `bytes` (default: 1 MB)")
	set.StringVar(&f.produce.Compression, "compression", "none", "none, gzip, snappy, lz4 or zstd")
	set.StringVar(&f.acks, "acks", "all", "0, 1 or all; with all the producer is idempotent")
	set.Int64Var(&f.produce.Count, "count", 0, "the number of records (default: as many as fit into --duration)")
	set.IntVar(&f.produce.Connections, "connections", 1, "the number of producing clients, each with its own connection")
}

// runBenchmarkAndPrint runs a benchmark and prints its result. The --timeout flag limits the run time.
func (f *commandFlags) runBenchmarkAndPrint(cmd *cobra.Command, drive func(ctx context.Context) (Result, error)) error {
	acks := map[string]int{"0": 0, "1": 1, "-1": -1, "all": -1}
	var ok bool
	if f.produce.Acks, ok = acks[f.acks]; !ok {
		return fmt.Errorf("--acks %s: use 0, 1 or all", f.acks)
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), f.timeout)
	defer cancel()
	r, err := drive(ctx)
	if err != nil {
		return err
	}
	return r.printTableOrJSON(cmd.OutOrStdout(), f.format)
}

func newProduceCommand() *cobra.Command {
	var f commandFlags
	cmd := &cobra.Command{
		Use:   "produce",
		Short: "Measure producing",
		Long: "Measure producing: send records to all partitions in turn, as fast as possible, or\n" +
			"one at a time with --one-by-one.\n\n" +
			"The latency is the time from the call of the client until the acknowledgement. At\n" +
			"full speed a record mostly waits in the client's buffer.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.runBenchmarkAndPrint(cmd, func(ctx context.Context) (Result, error) { return MeasureProduce(ctx, f.target, f.produce) })
		},
	}
	f.addCommonFlags(cmd)
	f.addProduceFlags(cmd)
	cmd.Flags().BoolVar(&f.produce.OneByOne, "one-by-one", false, "each client waits for the answer before it sends the next record")
	cmd.Flags().DurationVar(&f.produce.Duration, "duration", 10*time.Second, "how long to produce, without --count")
	return cmd
}

func newConsumeCommand() *cobra.Command {
	var f commandFlags
	var consumers int
	cmd := &cobra.Command{
		Use:   "consume",
		Short: "Measure consuming",
		Long: "Measure consuming: each consumer reads the whole topic once. Without --topic the\n" +
			"command first fills a new topic, as --count, --record-size and --compression say.\n" +
			"This is not measured.\n\n" +
			"The latency is the time of a fetch request.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.runBenchmarkAndPrint(cmd, func(ctx context.Context) (Result, error) {
				fill := f.produce
				if fill.Count == 0 {
					fill.Count = max(gib/int64(max(fill.RecordBytes, 1)), 1)
				}
				return MeasureConsume(ctx, f.target, ConsumeConfig{Consumers: consumers, Fill: fill})
			})
		},
	}
	f.addCommonFlags(cmd)
	f.addProduceFlags(cmd)
	cmd.Flags().Lookup("count").Usage = "the number of records in the new topic (default: 1 GiB of records)"
	cmd.Flags().IntVar(&consumers, "consumers", 1, "the number of clients, each of which reads the whole topic")
	return cmd
}

func newEndToEndLatencyCommand() *cobra.Command {
	var f commandFlags
	var rate int
	var duration time.Duration
	cmd := &cobra.Command{
		Use:   "e2e",
		Short: "Measure the time from producer to consumer",
		Long: "Measure the time from producer to consumer at a steady rate: from the call of the\n" +
			"producer until the consumer has the record. The first second does not count.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.runBenchmarkAndPrint(cmd, func(ctx context.Context) (Result, error) {
				return MeasureEndToEndLatency(ctx, f.target, EndToEndLatencyConfig{
					RecordBytes: f.produce.RecordBytes, RatePerSecond: rate, Duration: duration, Acks: f.produce.Acks,
				})
			})
		},
	}
	f.addCommonFlags(cmd)
	set := cmd.Flags()
	set.IntVar(&f.produce.RecordBytes, "record-size", 1024, "size of each value in `bytes`, at least 8")
	set.StringVar(&f.acks, "acks", "all", "0, 1 or all")
	set.IntVar(&rate, "rate", 1000, "the number of records per second")
	set.DurationVar(&duration, "duration", 10*time.Second, "how long to measure")
	return cmd
}

func newMinimalServerCommand() *cobra.Command {
	var listen, dir string
	cmd := &cobra.Command{
		Use:    "floor",
		Hidden: true,
		Short:  "Run the probe that brokers are compared with; it is no broker",
		Long: "Run the probe that brokers are compared with, until SIGTERM or SIGINT. It implements\n" +
			"frames, CRC, write and sendfile, and enough of the protocol for franz-go. It is no\n" +
			"broker: it loses all records when it stops, and checks almost nothing.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			data, err := os.MkdirTemp(dir, "moldau-floor-")
			if err != nil {
				return err
			}
			defer func() { _ = os.RemoveAll(data) }() // At worst, temporary files remain.
			f, err := NewMinimalServer(listen, data, slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil)))
			if err != nil {
				return err
			}
			return f.Serve(cmd.Context())
		},
	}
	cmd.Flags().StringVar(&listen, "listen", "127.0.0.1:9092", "`HOST:PORT` to listen on")
	cmd.Flags().StringVar(&dir, "dir", "", "`directory` for its files (default: the system's temporary one)")
	return cmd
}
