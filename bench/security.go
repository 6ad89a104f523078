package bench

import (
	"context"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"
)

// securityBench compares the cost of TLS and of SASL logins on Moldau and on Apache Kafka.
type securityBench struct {
	kafkaComparisonOptions
	logins int

	keystore string         // The PEM file with the key and the certificate of all nodes.
	nodes    []*securedNode // Moldau, then Apache Kafka if it is measured.
}

func newSecurityBenchCommand() *cobra.Command {
	var b securityBench
	cmd := b.newCommand("security", "TLS and logins on this broker and on Apache Kafka", b.run)
	cmd.Flags().IntVar(&b.logins, "logins", 1000, "the number of clients that log in at once")
	return cmd
}

// run runs the benchmark.
func (b *securityBench) run(ctx context.Context, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, partLimit)
	defer cancel()
	defer func() {
		for _, n := range b.nodes {
			_ = n.kill() // The process may have ended already.
		}
	}()
	b.keystore = filepath.Join(b.dir, "keystore.pem")
	if err := writeKeystore(b.keystore); err != nil {
		return err
	}
	if err := b.startBrokers(ctx, b.startNode); err != nil {
		return err
	}
	throughput, err := b.measureThroughput(ctx)
	if err != nil {
		return err
	}
	logins, err := b.measureLogins(ctx)
	if err != nil {
		return err
	}
	return b.writeReportSection(out, "Results", append(throughput, logins...))
}

// produceConsumeResult is the result of filling a topic and reading it.
type produceConsumeResult struct{ produced, consumed Result }

// measureThroughput measures producing and consuming, with and without TLS.
func (b *securityBench) measureThroughput(ctx context.Context) ([]kafkaComparisonRow, error) {
	var produce, consume []kafkaComparisonRow
	for _, protocol := range []string{"PLAINTEXT", "SSL"} {
		runs, err := runLoadOnEachNode(ctx, b.nodes, protocol, b.produceAndConsume)
		if err != nil {
			return nil, err
		}
		rows := func(name string, pick func(produceConsumeResult) Result) []kafkaComparisonRow {
			return []kafkaComparisonRow{
				newMedianReportRow(name+": rate", "%.0f MiB/s", runs, func(r produceConsumeResult) float64 { return pick(r).BytesPerSecond() / (1 << 20) }),
				newMedianReportRow(name+": CPU of the broker", "%.2f s/GiB", runs, func(r produceConsumeResult) float64 { return pick(r).CPUPerGiB() }),
			}
		}
		produce = append(produce, rows("produce, "+protocol, func(r produceConsumeResult) Result { return r.produced })...)
		consume = append(consume, rows("consume, "+protocol, func(r produceConsumeResult) Result { return r.consumed })...)
	}
	return append(produce, consume...), nil
}

// produceAndConsume writes half a GiB to a new topic, and reads it.
func (b *securityBench) produceAndConsume(ctx context.Context, t TargetBroker) (r produceConsumeResult, err error) {
	topic, remove, err := t.ensureTopic(ctx)
	if err != nil {
		return r, err
	}
	defer remove()
	t.Topic = topic
	load := b.largeBatchProduceConfig()
	if err := warmPageCache(b.dir, load.Count<<10); err != nil {
		return r, err
	}
	if r.produced, err = MeasureProduce(ctx, t, load); err != nil {
		return r, err
	}
	r.consumed, err = MeasureConsume(ctx, t, ConsumeConfig{})
	return r, err
}

// runLoadOnEachNode runs load several times on each node, using the listener with the given security
// protocol. It returns the results per node, without the warm-up runs.
func runLoadOnEachNode[R any](ctx context.Context, nodes []*securedNode, protocol string, load func(context.Context, TargetBroker) (R, error)) ([][]R, error) {
	trials := make([]func() (R, error), len(nodes))
	for i, n := range nodes {
		trials[i] = func() (R, error) {
			ctx, cancel := n.contextCanceledOnExit(ctx, partLimit)
			defer cancel()
			r, err := load(ctx, n.listeners[protocol])
			if err != nil {
				err = fmt.Errorf("%s, listener %s: %w", n.name, protocol, err)
			}
			return r, err
		}
	}
	return runTrialsInterleaved(trials)
}

// newMedianReportRow returns a report row with one median per node. runs holds the results of each
// node, and value extracts the number to report from a result.
func newMedianReportRow[R any](name, format string, runs [][]R, value func(R) float64) kafkaComparisonRow {
	row := kafkaComparisonRow{name: name, format: format}
	for _, results := range runs {
		values := make([]float64, len(results))
		for i, r := range results {
			values[i] = value(r)
		}
		row.values = append(row.values, medianOf(values))
	}
	return row
}
