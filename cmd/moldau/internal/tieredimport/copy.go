package tieredimport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Progress counts what one run has copied.
type Progress struct {
	mu sync.Mutex

	Offsets, Bytes, Skipped int64
	total                   int64 // Of offsets. It is an estimate, because the cluster goes on.
	printed                 time.Time
}

// logInterval is the time between two lines of progress.
const logInterval = 10 * time.Second

// largestImported bounds the size of an object, because it is built in memory.
const largestImported = 64 << 20

// copyAll copies what the last survey has found missing, and surveys again. A partition that fails does not stop the others.
func (r *Import) copyAll(ctx context.Context) error {
	// A segment manifest without segments still tells a replica whose log start offset lags that the earlier records are deleted.
	todo := slices.DeleteFunc(slices.Clone(r.Partitions), func(p *migration.TieredPartition) bool { return p.Imported >= p.Needed })
	if len(todo) == 0 {
		return nil
	}
	r.Progress.total, r.Progress.printed = r.Progress.Offsets, time.Now()
	for _, p := range todo {
		r.Progress.total += p.Missing()
	}
	var running sync.WaitGroup
	failures, slots := make([]error, len(todo)), make(chan struct{}, r.Parallel)
	for i, p := range todo {
		if slots <- struct{}{}; ctx.Err() != nil {
			break
		}
		running.Go(func() {
			defer func() { <-slots }()
			if failures[i] = r.copyPartition(ctx, p); failures[i] != nil && ctx.Err() == nil {
				r.printProgress(fmt.Sprintf("%s: %v", p, failures[i]))
			}
		})
	}
	running.Wait()
	r.printProgress("")
	if ctx.Err() != nil {
		return errors.New("the import was interrupted; the next run resumes from here")
	}
	if failures = slices.DeleteFunc(failures, func(err error) bool { return err == nil }); len(failures) > 0 {
		return fmt.Errorf("%d of %d partitions were not copied completely, and the next run resumes them: %w", len(failures), len(todo), failures[0])
	}
	return r.survey(ctx)
}

// printProgress prints a text, or else the counters.
func (r *Import) printProgress(text string) {
	p := &r.Progress
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.printed = time.Now(); text == "" {
		text = fmt.Sprintf("copied %d of %d offsets, %s", p.Offsets, max(p.total, p.Offsets), units.FormatBytes(p.Bytes))
	}
	fmt.Fprintln(r.Log, text)
}

func (r *Import) onImported(p *migration.TieredPartition, e migration.ImportedSegment, skipped int64) {
	r.Progress.mu.Lock()
	r.Progress.Offsets, r.Progress.Bytes, r.Progress.Skipped = r.Progress.Offsets+e.End-e.Base, r.Progress.Bytes+e.SizeBytes, r.Progress.Skipped+skipped
	due := time.Since(r.Progress.printed) >= logInterval
	r.Progress.mu.Unlock()
	if skipped > 0 {
		r.printProgress(fmt.Sprintf("WARNING: %s: Apache Kafka has no records for %d of the offsets from %d to %d. That is normal if the topic was once compacted.",
			p, skipped, e.Base, e.End))
	}
	if due {
		r.printProgress("")
	}
}

// copyPartition begins again after an election or a failure, for as long as that brings it further.
func (r *Import) copyPartition(ctx context.Context, p *migration.TieredPartition) error {
	for {
		advanced := false
		err := retries.Do(ctx, func() error { return r.copyFromLeader(ctx, p, &advanced) })
		if err == nil || !advanced || ctx.Err() != nil {
			return err
		}
	}
}

// ErrLedByMoldau means that a node was switched before its partitions were imported.
var ErrLedByMoldau = errors.New("its leader runs Moldau, which cannot read Kafka's remote storage; stop that node, or let Apache Kafka lead the partition")

func (r *Import) copyFromLeader(ctx context.Context, p *migration.TieredPartition, advanced *bool) error {
	// Hours may have passed since the survey, and retention may have moved the start.
	m, err := r.Client.ReadMetadata(ctx, client.AnyBroker, []string{p.Topic})
	if err != nil {
		return err
	}
	found, err := r.Client.ReadTieredOffsets(ctx, m, func(q client.TopicPartition) bool { return q.Partition == p.Partition })
	if err != nil || len(found) == 0 || found[0].TopicID != p.TopicID { // The next survey shows whether the topic is deleted.
		return err
	}
	o := found[0]
	product, err := r.productOf(ctx, m, o.Leader)
	switch {
	case err != nil:
		return err
	case product == client.Moldau && p.Missing() > 0: // The import would share the leader's epoch, so neither could stop the other.
		return ErrLedByMoldau
	case product == client.Moldau:
		return nil
	}
	const expiry = "producer.id.expiration.ms"
	broker, err := r.Client.ReadSettings(ctx, o.Leader, []client.Resource{client.BrokerResource(o.Leader)}, expiry)
	if err != nil {
		return err
	}
	topic := r.topics[p.Topic]
	return r.bucket.Import(ctx, p, migration.Import{
		Fetch:       func(ctx context.Context, offset int64) ([]byte, error) { return r.Client.FetchBatches(ctx, o, offset) },
		EpochEnd:    func(ctx context.Context, epoch int32) (int32, int64, error) { return r.Client.EpochEnd(ctx, o, epoch) },
		LeaderEpoch: o.LeaderEpoch, Start: o.Start, End: min(o.RemoteEnd, o.LastStable), HighWatermark: o.HighWatermark,
		SegmentBytes:   int(numberUpTo(topic[config.SegmentBytes], largestImported)),
		SegmentAge:     time.Duration(numberUpTo(topic[config.SegmentMs], centuryMs)) * time.Millisecond,
		ProducerExpiry: time.Duration(numberUpTo(broker[client.BrokerResource(o.Leader)][expiry], centuryMs)) * time.Millisecond,
		OnConfirmed: func(e migration.ImportedSegment, skipped int64) {
			*advanced = true
			r.onImported(p, e, skipped)
		},
	})
}

// centuryMs still fits a time.Duration.
const centuryMs = 100 * 365 * 24 * 3_600_000

// numberUpTo returns the value of a setting, or the limit if the value is higher or unknown.
func numberUpTo(s client.Setting, limit int64) int64 {
	if n, err := strconv.ParseInt(s.Value, 10, 64); err == nil && n > 0 {
		return min(n, limit)
	}
	return limit
}

func (r *Import) productOf(ctx context.Context, m *kmsg.MetadataResponse, broker int32) (string, error) {
	for _, b := range m.Brokers {
		if b.NodeID == broker {
			product, err := r.Identify(ctx, broker, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
			if err != nil {
				err = fmt.Errorf("asking broker %d what it runs: %w", broker, err)
			}
			return product, err
		}
	}
	return "", fmt.Errorf("broker %d is down", broker)
}

// retries outlasts an election: its pauses add up to 15 seconds.
var retries = retry.Policy{
	Pause: func(failures int) time.Duration { return time.Duration(failures) * time.Second },
	Tries: 6, IsFinal: endsImport,
}

func endsImport(err error) bool {
	refusal, refused := errors.AsType[*kerr.Error](err)
	// Retention may have overtaken the copy, and a broker answers a failed remote read with an unknown error.
	mayPass := !refused || refusal.Retriable || slices.Contains([]*kerr.Error{kerr.OffsetOutOfRange, kerr.UnknownServerError, kerr.FencedLeaderEpoch}, refusal)
	return !mayPass || errors.Is(err, ErrLedByMoldau)
}
