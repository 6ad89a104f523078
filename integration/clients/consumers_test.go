package clients

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

// consumerClient is a client that reads a topic from the beginning and passes each record to a
// recordDeliveryChecker, until all expected lines have arrived or the topic ends.
type consumerClient struct {
	name  string
	group bool // The client uses a consumer group and survives a broker restart.
	// start returns the function that consumes the topic. start skips the test if the client is not
	// installed.
	start func(t *testing.T, addr, topic string) func(ctx context.Context, into *recordDeliveryChecker) error
}

var consumers = []consumerClient{
	{"kcat", false, newKcatConsumer},
	{"console", false, newConsoleConsumer},
	{"franz-go", true, newFranzGroupConsumer},
	{"sarama", true, newSaramaGroupConsumer},
}

func newKcatConsumer(t *testing.T, addr, topic string) func(context.Context, *recordDeliveryChecker) error {
	path := integration.KcatPath(t)
	return func(ctx context.Context, into *recordDeliveryChecker) error {
		out := &lineSplittingWriter{to: into}
		err := runClientCommand(exec.CommandContext(ctx, path, "-C", "-b", addr, "-t", topic,
			"-o", "beginning", "-e", "-q", "-X", "check.crcs=true"), nil, out)
		return errors.Join(out.err, err)
	}
}

func newConsoleConsumer(t *testing.T, addr, topic string) func(context.Context, *recordDeliveryChecker) error {
	path := integration.ApacheToolPath(t, "kafka-console-consumer")
	return func(ctx context.Context, into *recordDeliveryChecker) error {
		out := &lineSplittingWriter{to: into}
		err := runClientCommand(exec.CommandContext(ctx, path, "--bootstrap-server", addr, "--topic", topic,
			"--from-beginning", "--max-messages", strconv.Itoa(into.want), "--timeout-ms", "30000"), nil, out)
		return errors.Join(out.err, err)
	}
}

// members is the number of members in each consumer group of the test.
const members = 3

// redeliveryFilter detects records that a consumer group reads again after a restart because
// their offsets were not committed. Such records are redeliveries, not duplicates in the log.
// It is safe for concurrent use.
type redeliveryFilter struct {
	mu struct {
		sync.Mutex
		next map[int32]int64 // The offset after the last added record of each partition.
	}
}

// forwardIfNew passes a record to the recordDeliveryChecker, unless the record is a redelivery. It
// returns an error if the consumer skipped an offset or if the checker rejects the record.
func (s *redeliveryFilter) forwardIfNew(into *recordDeliveryChecker, partition int32, offset int64, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.next == nil {
		s.mu.next = map[int32]int64{}
	}
	next := s.mu.next[partition]
	if offset < next {
		return nil
	}
	if offset > next {
		return fmt.Errorf("partition %d: offset %d came after %d", partition, offset, next-1)
	}
	s.mu.next[partition]++
	return into.checkRecord(value)
}

func newFranzGroupConsumer(_ *testing.T, addr, topic string) func(context.Context, *recordDeliveryChecker) error {
	return func(ctx context.Context, into *recordDeliveryChecker) error {
		ctx, stop := context.WithCancelCause(ctx)
		defer stop(nil)
		var all sync.WaitGroup
		var once redeliveryFilter
		for member := range members {
			client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.AlwaysRetryEOF(), kgo.ConsumeTopics(topic),
				kgo.ConsumerGroup("group-"+topic), kgo.ClientID("member-"+strconv.Itoa(member)),
				kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
				kgo.AutoCommitInterval(100*time.Millisecond),
				kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))
			if err != nil {
				return err
			}
			all.Go(func() {
				defer client.Close()
				for ctx.Err() == nil {
					fetches := client.PollFetches(ctx)
					fetches.EachRecord(func(r *kgo.Record) {
						if err := once.forwardIfNew(into, r.Partition, r.Offset, r.Value); err != nil {
							stop(err)
						}
					})
				}
			})
		}
		err := waitForAllRecords(ctx, into)
		stop(nil)
		all.Wait()
		return err
	}
}

// waitForAllRecords waits until the recordDeliveryChecker has received every line. If ctx ends first, it returns
// context.Cause(ctx).
func waitForAllRecords(ctx context.Context, into *recordDeliveryChecker) error {
	select {
	case <-into.full:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func newSaramaGroupConsumer(_ *testing.T, addr, topic string) func(context.Context, *recordDeliveryChecker) error {
	return func(ctx context.Context, into *recordDeliveryChecker) error {
		ctx, stop := context.WithCancelCause(ctx)
		defer stop(nil)
		h := &saramaConsumerGroupHandler{into: into, stop: stop}
		var all sync.WaitGroup
		for range members {
			config := newSaramaConfig()
			config.Consumer.Offsets.Initial = sarama.OffsetOldest
			config.Consumer.Offsets.AutoCommit.Interval = 100 * time.Millisecond
			config.Consumer.Retry.Backoff = 50 * time.Millisecond
			group, err := sarama.NewConsumerGroup([]string{addr}, "sarama-"+topic, config)
			if err != nil {
				return err
			}
			all.Go(func() {
				defer func() { _ = group.Close() }() // The result does not matter any more.
				for ctx.Err() == nil {
					// Ignore the error: it comes from a rebalance or a broker restart. The next call
					// to Consume joins the group again.
					_ = group.Consume(ctx, []string{topic}, h)
				}
			})
		}
		err := waitForAllRecords(ctx, into)
		stop(nil)
		all.Wait()
		return err
	}
}

// saramaConsumerGroupHandler passes the records of all claimed partitions to one recordDeliveryChecker.
type saramaConsumerGroupHandler struct {
	into *recordDeliveryChecker
	once redeliveryFilter
	stop context.CancelCauseFunc
}

// Setup implements sarama.ConsumerGroupHandler.
func (h *saramaConsumerGroupHandler) Setup(sarama.ConsumerGroupSession) error { return nil }

// Cleanup implements sarama.ConsumerGroupHandler.
func (h *saramaConsumerGroupHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

// ConsumeClaim implements sarama.ConsumerGroupHandler.
func (h *saramaConsumerGroupHandler) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case m, ok := <-claim.Messages():
			if !ok {
				return nil
			}
			if err := h.once.forwardIfNew(h.into, m.Partition, m.Offset, m.Value); err != nil {
				h.stop(err)
			}
			s.MarkMessage(m, "")
		case <-s.Context().Done():
			return nil
		}
	}
}
