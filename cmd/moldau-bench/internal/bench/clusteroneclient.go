package bench

import (
	"context"
	"fmt"
	"path/filepath"
	"time"
)

// measureOneClient measures a client that waits for each record. That is the worst case for a broker that syncs, so the peers
// are also two single processes that sync each write: MinimalServer and kfake.
func (b *clusterBench) measureOneClient(ctx context.Context) ([]kafkaComparisonRow, error) {
	var targets []TargetBroker
	for _, replicas := range []int16{clusterSize, 1} {
		for _, c := range b.clusters {
			t := c.asTargetBroker(1)
			t.Replicas = replicas
			targets = append(targets, t)
		}
	}
	peers, err := b.newSyncingPeers()
	if err != nil {
		return nil, err
	}
	for _, p := range peers {
		if _, err := p.start(ctx); err != nil {
			return nil, err
		}
		defer func() { _ = p.stop() }()
		t := p.asTargetBroker()
		t.TopicConfigs = map[string]string{"flush.messages": "1"}
		targets = append(targets, t)
	}
	load := ProduceConfig{RecordBytes: 1024, Acks: -1, OneByOne: true, Duration: time.Duration(b.scale * float64(time.Second))}
	var trials []func() (Result, error)
	for _, t := range targets {
		trials = append(trials, func() (Result, error) { return MeasureProduce(ctx, t, load) })
	}
	runs, err := runTrialsInterleaved(trials)
	if err != nil {
		return nil, err
	}
	rates, n := mediansOf(runs, Result.RecordsPerSecond), len(b.clusters)
	var goals []performanceGoal
	for i, rate := range rates[2*n:] {
		goals = append(goals, performanceGoal{text: fmt.Sprintf("≥ 0.7 of %s with syncs, %.0f records/s", peers[i].name, rate), limit: 0.7 * rate, isMinimum: true})
	}
	return []kafkaComparisonRow{{"three replicas", "%.0f records/s", rates[:n], goals}, {"one replica", "%.0f records/s", rates[n : 2*n], goals}}, nil
}

func (b *clusterBench) newSyncingPeers() ([]*brokerProcess, error) {
	floor, err := newMinimalServerProcess(b.dir)
	if err != nil || b.kfake == "" {
		return []*brokerProcess{floor}, err
	}
	kfake, err := newKfakeProcess(b.dir, b.kfake)
	kfake.argv = append(kfake.argv, filepath.Join(b.dir, "kfake"), "sync")
	return []*brokerProcess{floor, kfake}, err
}
