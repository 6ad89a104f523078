package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/compat/differential"
)

// newFuzzCommand returns the "fuzz" subcommand, which sends the same random requests to two brokers
// and prints the differences between their responses.
func newFuzzCommand(out io.Writer) *cobra.Command {
	f := differential.Fuzzer{Out: out}
	cmd := &cobra.Command{
		Use:   "fuzz --bootstrap HOST:PORT --against HOST:PORT",
		Short: "Send the same random requests to a broker and to Apache Kafka, and print the differences",
		Long: `Send the same random requests to a broker and to Apache Kafka, and print the differences.

A seed determines small worlds of topics, producers, transactions and groups. Each
world is played on both brokers, request by request. Ids and times that a broker
chooses itself make no difference. A world with a difference is reduced to the
requests that cause it, and printed. If Kafka gives the broker's response when the
world is played again, the difference is printed and counted, but is no failure.

Configure both brokers alike: group.initial.rebalance.delay.ms=0,
group.consumer.assignment.interval.ms=0,
log.retention.check.interval.ms=86400000,
transaction.abort.timed.out.transaction.cleanup.interval.ms=86400000,
offsets.retention.check.interval.ms=86400000, and the same number of partitions
of __consumer_offsets and __transaction_state. The exit code is 1 if there was a
difference without a known explanation.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.Here == "" || f.There == "" {
				return errors.New("--bootstrap HOST:PORT (the broker) and --against HOST:PORT (Apache Kafka) are required")
			}
			tally, err := f.Run(cmd.Context())
			if tally != nil {
				if _, werr := fmt.Fprint(out, "\n", tally); err == nil {
					err = werr
				}
			}
			if err == nil && len(tally.Found) > 0 {
				return errFailed
			}
			return err
		},
	}
	fs := cmd.Flags()
	fs.StringVar(&f.Here, "bootstrap", "", "the HOST:PORT of the broker")
	fs.StringVar(&f.There, "against", "", "the HOST:PORT of Apache Kafka")
	fs.Uint64Var(&f.Seed, "seed", 1, "the `seed` that determines the worlds")
	fs.IntVar(&f.First, "world", 0, "the `number` of the first world to play")
	fs.IntVar(&f.Worlds, "worlds", 0, "the `number` of worlds to play; 0 means no limit")
	fs.DurationVar(&f.Duration, "duration", time.Minute, "how long to play; 0 means no limit")
	fs.IntVar(&f.Steps, "steps", 40, "the `number` of requests in a world")
	fs.StringSliceVar(&f.APIs, "api", nil, "test only these APIs")
	fs.BoolVar(&f.KeepGoing, "keep-going", false, "continue after a difference")
	return cmd
}
