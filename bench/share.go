package bench

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
)

// shareNodeSettings is the server.properties template for both Moldau and Apache Kafka.
const shareNodeSettings = `process.roles=broker,controller
node.id=0
listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.quorum.voters=0@%[2]s
controller.listener.names=CONTROLLER
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.share.record.lock.duration.ms=60000
group.share.assignment.interval.ms=0
`

// The timing of the share group benchmark. With these values, the whole benchmark takes at most four
// minutes on an idle machine.
const (
	shareWarmUpTime   = 100 * time.Second // For both brokers together.
	shareWarmUpStages = 4
	shareRunLimit     = 3 * time.Second
)

// shareGroupBench compares share groups on Moldau and on Apache Kafka.
type shareGroupBench struct {
	kafkaComparisonOptions
	nodes []*brokerProcess // Moldau, then Apache Kafka if it is measured.
}

func newShareGroupBenchCommand() *cobra.Command {
	var b shareGroupBench
	return b.newCommand("share", "share groups on this broker and on Apache Kafka", b.run)
}

// run runs the benchmark.
func (b *shareGroupBench) run(ctx context.Context, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, partLimit)
	defer cancel()
	defer func() {
		for _, n := range b.nodes {
			_ = n.kill() // The process may have ended already.
		}
	}()
	if err := b.startBrokers(ctx, b.startNode); err != nil {
		return err
	}
	speed, err := b.measureThroughputAndCPU(ctx)
	if err != nil {
		return err
	}
	memory, err := b.measureMemory(ctx)
	if err != nil {
		return err
	}
	return b.writeReportSection(out, "Results", append(speed, memory...))
}

func (b *shareGroupBench) startNode(ctx context.Context, name string, command nodeCommandBuilder) error {
	addrs, err := freeAddrs(2)
	if err != nil {
		return err
	}
	n := &brokerProcess{name: name, addr: addrs[0]}
	if err := n.startWithSettings(ctx, b.dir, fmt.Sprintf(shareNodeSettings, addrs[0], addrs[1]), command); err != nil {
		return err
	}
	b.nodes = append(b.nodes, n)
	_, err = n.awaitFirstResponse(ctx)
	return err
}

// createAndFillTopics creates and fills one topic on each node.
func (b *shareGroupBench) createAndFillTopics(ctx context.Context, partitions int, load ProduceConfig) (targets []TargetBroker, err error) {
	for _, n := range b.nodes {
		t := n.asTargetBroker()
		t.Partitions = partitions
		if t.Topic, _, err = t.ensureTopic(ctx); err != nil { // The topic is removed with the node's directory.
			return nil, err
		}
		if _, err := MeasureProduce(ctx, t, load); err != nil {
			return nil, fmt.Errorf("%s: %w", n.name, err)
		}
		targets = append(targets, t)
	}
	return targets, nil
}

func (b *shareGroupBench) measureThroughputAndCPU(ctx context.Context) (rows []kafkaComparisonRow, err error) {
	// The broker limits the number of locked records per partition. With 16 partitions, each of the
	// 64 group members can lock a full fetch response at the same time.
	records := int64(b.scale * 4e6)
	targets, err := b.createAndFillTopics(ctx, 16, ProduceConfig{RecordBytes: 100, BatchBytes: 16 << 10, Acks: -1, Count: records})
	if err != nil {
		return nil, err
	}
	load := shareGroupWorkload{members: 64, records: records, timeLimit: time.Duration(b.scale * float64(shareRunLimit)), acknowledge: true}
	if rows, err = b.warmUpBrokers(ctx, targets, load); err != nil {
		return nil, err
	}
	for _, members := range []int{64, 8, 1} {
		load.members = members
		var trials []func() (Result, error)
		for _, t := range targets {
			trials = append(trials, func() (Result, error) { return load.run(ctx, t) })
		}
		runs, err := runTrialsInterleaved(trials)
		if err != nil {
			return nil, err
		}
		name := fmt.Sprintf("group of %d: ", members)
		cpu := newCPUPerRecordRow(name, runs)
		cpu.goals = []performanceGoal{{text: "at most half of Apache Kafka's", limit: 0.5, ofApache: true}}
		rows = append(rows, newMedianReportRow(name+"acquired and acknowledged", "%.0f records/s", runs, Result.RecordsPerSecond), cpu)
	}
	return rows, nil
}

// warmUpBrokers runs a load repeatedly on each broker, so that Kafka's JVM compiles its code before
// the measurement. It returns one report row per warm-up stage, to show whether the CPU time per
// record is still falling.
func (b *shareGroupBench) warmUpBrokers(ctx context.Context, targets []TargetBroker, load shareGroupWorkload) (rows []kafkaComparisonRow, err error) {
	stageEnd := time.Now()
	for stage := range shareWarmUpStages {
		stageEnd = stageEnd.Add(time.Duration(b.scale * float64(shareWarmUpTime/shareWarmUpStages)))
		runs := make([][]Result, len(targets))
		for len(runs[0]) == 0 || time.Now().Before(stageEnd) {
			for i, t := range targets {
				r, err := load.run(ctx, t)
				if err != nil {
					return nil, err
				}
				runs[i] = append(runs[i], r)
			}
		}
		rows = append(rows, newCPUPerRecordRow(fmt.Sprintf("warm-up, stage %d of %d: ", stage+1, shareWarmUpStages), runs))
	}
	return rows, nil
}

func newCPUPerRecordRow(namePrefix string, runs [][]Result) kafkaComparisonRow {
	return newMedianReportRow(namePrefix+"CPU of the broker", "%.0f ns/record", runs, func(r Result) float64 { return float64(r.CPUPerRecord()) })
}

func (b *shareGroupBench) measureMemory(ctx context.Context) ([]kafkaComparisonRow, error) {
	partitions := max(1, int(min(b.scale, 1)*1000))
	// The time limit is shorter than the record lock duration (60 s), so no lock expires during the
	// run. The group has up to 50 members, because with a single member Apache Kafka would take twice
	// as long to deliver the records.
	load := shareGroupWorkload{members: min(partitions, 50), records: int64(partitions) * 2000, timeLimit: 50 * time.Second}
	// The producer's warm-up already writes one record to each partition, so subtract these records
	// from the count.
	targets, err := b.createAndFillTopics(ctx, partitions, ProduceConfig{RecordBytes: 10, BatchBytes: 2 << 10, Acks: -1, Count: load.records - int64(partitions)})
	if err != nil {
		return nil, err
	}
	idle := kafkaComparisonRow{name: fmt.Sprintf("memory with %d partitions, before the group", partitions), format: "%.0f MiB"}
	busy := kafkaComparisonRow{name: "memory with 2,000 records in flight on each", format: "%.0f MiB"}
	for i, t := range targets {
		before, err := readProcessMemory(t.PID)
		if err != nil {
			return nil, err
		}
		r, err := load.run(ctx, t)
		if err != nil {
			return nil, err
		}
		if r.Records < load.records {
			return nil, fmt.Errorf("%s delivered only %d of %d records in %v", b.nodes[i].name, r.Records, load.records, load.timeLimit)
		}
		idle.values, busy.values = append(idle.values, float64(before.anonBytes)/(1<<20)), append(busy.values, float64(r.Broker.AnonPeakBytes)/(1<<20))
	}
	return []kafkaComparisonRow{idle, busy}, nil
}
