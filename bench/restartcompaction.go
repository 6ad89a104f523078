package bench

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/retry"
)

// compactionBytes is the most anonymous memory that the broker should use during compaction. It
// allows 128 MiB for the cleaner's offset map (the default log.cleaner.dedupe.buffer.size), 64 MiB
// for resizing that map, and 64 MiB for the rest of the broker.
const compactionBytes = 256 << 20

// newCompactionBenchmark returns a benchmark of log compaction. The benchmark writes n keys twice
// each, enables compaction for the topic, and restarts the broker. It ends when the log cleaner's
// checkpoint shows that the log is compacted. The restart ensures that the measured memory belongs
// mostly to compaction.
func newCompactionBenchmark(n int64) restartBenchmark {
	return restartBenchmark{
		name: fmt.Sprintf("compaction of %s keys", formatMillions(n)), done: "compacted", count: n, units: "keys",
		want:  restartPerformanceGoals{anonBytes: compactionBytes},
		limit: compactionLimit,
		fill: func(ctx context.Context, p *brokerProcess) (restartBenchmarkHooks, error) {
			return fillCompactionTopic(ctx, p, n)
		},
		takes: func(name string) time.Duration {
			if name == nameApache {
				return estimatedStartStopTime(name) + timeToProcess(float64(n), 60_000)
			}
			return estimatedStartStopTime(name) + timeToProcess(float64(n), 100_000)
		},
	}
}

// compactionLimit is the timeout for each phase of the compaction benchmark. It is long because ten
// million keys do not fit into the cleaner's default offset map, so the cleaner reads the log
// several times.
const compactionLimit = 20 * time.Minute

// formatMillions formats a count in millions, such as "1.5 M". It writes counts below 100,000 in
// full.
func formatMillions(n int64) string {
	if n < 100_000 {
		return strconv.FormatInt(n, 10)
	}
	return strconv.FormatFloat(float64(n)/1e6, 'f', -1, 64) + " M"
}

// compactionFixture is a topic of one partition that has every key twice.
type compactionFixture struct {
	topic string
	keys  int64
	end   int64 // Where compaction ends: the active segment's base offset.
}

func fillCompactionTopic(ctx context.Context, p *brokerProcess, n int64) (restartBenchmarkHooks, error) {
	t := p.asTargetBroker()
	if err := setCleanerBackoff(ctx, t, kadm.SetConfig); err != nil {
		return restartBenchmarkHooks{}, err
	}
	topic, remove, err := t.ensureTopic(ctx)
	if err != nil {
		return restartBenchmarkHooks{}, err
	}
	k := &compactionFixture{topic: topic, keys: n}
	given := restartBenchmarkHooks{await: k.awaitCompaction, check: k.verifyCompacted, remove: func(ctx context.Context) {
		_ = setCleanerBackoff(ctx, t, kadm.DeleteConfig) // On failure, the cleaner just keeps polling more often.
		remove()
	}}
	if err := k.produceEachKeyTwice(ctx, t); err != nil {
		return given, err
	}
	return given, k.enableCompactionAndRollSegment(ctx, p)
}

// setCleanerBackoff sets log.cleaner.backoff.ms to 100 ms if op is kadm.SetConfig, and restores the
// default if op is kadm.DeleteConfig. The default of 15 s would distort the benchmark: if the log
// cleaner first runs before the topics are loaded, it finds no work and sleeps for that long.
func setCleanerBackoff(ctx context.Context, t TargetBroker, op kadm.IncrementalOp) error {
	cl, err := t.newClient()
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	often := "100"
	answers, err := kadm.NewClient(cl).AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Op: op, Name: "log.cleaner.backoff.ms", Value: &often}})
	for _, answer := range answers {
		err = errors.Join(err, answer.Err)
	}
	if err != nil {
		return fmt.Errorf("log.cleaner.backoff.ms: %w", err)
	}
	return nil
}

// keyBytes is the size of a record key in the compaction benchmark. recordValueBytes is the size of a
// record value.
const (
	keyBytes         = 16
	recordValueBytes = 40
)

// recordKeyForIndex returns key number i. Its last 8 bytes hold i in binary, so that
// compactionFixture.verifyCompacted can read the number back.
func recordKeyForIndex(i int64) []byte {
	return binary.BigEndian.AppendUint64(fmt.Appendf(make([]byte, 0, keyBytes), "key-%04d", i%10_000), uint64(i))
}

// shuffledIndex returns element i of a fixed permutation of the numbers 0 to n-1.
func shuffledIndex(i, n int64) int64 {
	const prime = 2_147_483_647
	if n%prime == 0 {
		return i
	}
	return i * prime % n
}

// produceEachKeyTwice writes all keys, and then all keys again in another order.
func (k *compactionFixture) produceEachKeyTwice(ctx context.Context, t TargetBroker) error {
	load := ProduceConfig{RecordBytes: recordValueBytes, Acks: -1, Count: 2 * k.keys}
	opts, err := load.clientOptions(k.topic)
	if err != nil {
		return err
	}
	cl, err := t.newClient(opts...)
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	taken := func(_ *kgo.Record, err error) {
		if err != nil {
			cancel(fmt.Errorf("a record was not accepted: %w", err))
		}
	}
	texts := generatePayloads(recordValueBytes-1, 1)
	var values [2][][]byte
	for version := range values {
		for _, text := range texts {
			values[version] = append(values[version], append([]byte{byte(version)}, text...))
		}
	}
	for i := int64(0); i < 2*k.keys && ctx.Err() == nil; i++ {
		key, version := shuffledIndex(i, k.keys), i/k.keys
		if version == 1 {
			key = shuffledIndex(2*k.keys-1-i, k.keys)
		}
		cl.Produce(ctx, &kgo.Record{Key: recordKeyForIndex(key), Value: values[version][i%int64(len(texts))]}, taken)
	}
	if err := cl.Flush(ctx); err != nil && context.Cause(ctx) == nil {
		return err
	}
	return context.Cause(ctx)
}

// enableCompactionAndRollSegment sets cleanup.policy=compact on the topic. It then makes the broker
// roll the active segment, because the log cleaner never compacts the active segment.
func (k *compactionFixture) enableCompactionAndRollSegment(ctx context.Context, p *brokerProcess) error {
	cl, err := p.asTargetBroker().newClient(kgo.DefaultProduceTopic(k.topic))
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	value := func(s string) *string { return &s }
	answers, err := kadm.NewClient(cl).AlterTopicConfigs(ctx, []kadm.AlterConfig{
		{Op: kadm.SetConfig, Name: "cleanup.policy", Value: value("compact")},
		{Op: kadm.SetConfig, Name: "min.cleanable.dirty.ratio", Value: value("0.01")},
		{Op: kadm.SetConfig, Name: "segment.ms", Value: value("1")},
	}, k.topic)
	for _, answer := range answers {
		err = errors.Join(err, answer.Err)
	}
	if err != nil {
		return fmt.Errorf("the settings of %s: %w", k.topic, err)
	}
	// Keep producing until the segment rolls, because the new segment.ms does not take effect
	// immediately.
	for k.end < 2*k.keys {
		if err := cl.ProduceSync(ctx, &kgo.Record{Key: []byte("roll"), Value: []byte("roll")}).FirstErr(); err != nil {
			return err
		}
		if retry.Sleep(ctx, 20*time.Millisecond) != nil {
			return context.Cause(ctx)
		}
		if k.end, err = lastSegmentBaseOffset(filepath.Join(p.data, k.topic+"-0")); err != nil {
			return err
		}
	}
	return nil
}

// lastSegmentBaseOffset returns the base offset of the newest segment in the directory of a log.
func lastSegmentBaseOffset(dir string) (int64, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil || len(paths) == 0 {
		return 0, errors.Join(fmt.Errorf("%s has no segments", dir), err)
	}
	return strconv.ParseInt(strings.TrimSuffix(filepath.Base(slices.Max(paths)), ".log"), 10, 64)
}

// awaitCompaction waits until the log cleaner's checkpoint shows that all keys are compacted.
func (k *compactionFixture) awaitCompaction(ctx context.Context, p *brokerProcess) error {
	return retryUntilSuccess(ctx, func() error {
		cleaned, err := readCheckpointOffset(filepath.Join(p.data, "cleaner-offset-checkpoint"), k.topic)
		if err == nil && cleaned < k.end {
			err = fmt.Errorf("compacted up to offset %d of %d", cleaned, k.end)
		}
		return err
	})
}

// readCheckpointOffset reads the checkpoint file at path and returns the offset stored for partition
// 0 of the topic. It returns 0 if the file has no such entry.
func readCheckpointOffset(path, topic string) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // The file was only read.
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		if rest, ok := strings.CutPrefix(lines.Text(), topic+" 0 "); ok {
			return strconv.ParseInt(rest, 10, 64)
		}
	}
	return 0, lines.Err()
}

// verifyCompacted reads the compacted log. Each key must be there once, with its last value.
func (k *compactionFixture) verifyCompacted(ctx context.Context, p *brokerProcess) error {
	cl, err := p.asTargetBroker().newClient(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{k.topic: {0: kgo.NewOffset().AtStart()}}))
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	seen, n := make([]bool, k.keys), int64(0)
	for ended := false; !ended; {
		polled := cl.PollFetches(ctx)
		if err := polled.Err(); err != nil {
			return err
		}
		var wrong error
		polled.EachRecord(func(rec *kgo.Record) {
			// Stop at offset k.end. The record there is in the active segment, which is never compacted.
			ended = ended || rec.Offset >= k.end
			if ended || len(rec.Key) != keyBytes {
				return
			}
			key := int64(binary.BigEndian.Uint64(rec.Key[keyBytes-8:]))
			if key < 0 || key >= k.keys || seen[key] || rec.Value[0] != 1 {
				wrong = fmt.Errorf("offset %d holds key %d, version %d, after compaction", rec.Offset, key, rec.Value[0])
				return
			}
			seen[key] = true
			n++
		})
		if wrong != nil {
			return wrong
		}
	}
	if n != k.keys {
		return fmt.Errorf("%d of %d keys are left after compaction", n, k.keys)
	}
	return nil
}
