package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// PartitionProducer is what a partition knows about a producer. CurrentTxnStartOffset is -1 if no transaction is open.
type PartitionProducer struct {
	TopicPartition
	kmsg.DescribeProducersResponseTopicPartitionActiveProducer
}

// producersPerRequest bounds the partitions of one DescribeProducers request, because each may have many producers.
const producersPerRequest = 500

// PartitionProducers returns the producers of partitions, sorted. With AnyBroker it asks the leaders.
func (cl *Client) PartitionProducers(ctx context.Context, broker int32, partitions []TopicPartition) (all []PartitionProducer, _ error) {
	for some := range slices.Chunk(partitions, producersPerRequest) {
		req := kmsg.NewPtrDescribeProducersRequest()
		for topic, numbers := range GroupByTopic(some) {
			req.Topics = append(req.Topics, kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: numbers})
		}
		var found []PartitionProducer
		err := cl.retryWhile(ctx, func(err error) bool { return broker == AnyBroker && cl.isFailoverError(err) }, func() (err error) {
			found, err = cl.sendDescribeProducers(ctx, broker, req)
			return err
		})
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	slices.SortFunc(all, func(a, b PartitionProducer) int {
		return cmp.Or(a.Compare(b.TopicPartition), cmp.Compare(a.ProducerID, b.ProducerID))
	})
	return all, nil
}

func (cl *Client) sendDescribeProducers(ctx context.Context, broker int32, req *kmsg.DescribeProducersRequest) (found []PartitionProducer, err error) {
	var resp *kmsg.DescribeProducersResponse
	if broker == AnyBroker {
		resp, err = SendRequest[*kmsg.DescribeProducersResponse](ctx, cl, req) // franz-go splits it by leader.
	} else {
		resp, err = SendToBroker[*kmsg.DescribeProducersResponse](ctx, cl, broker, req)
	}
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := ErrorFromCode(p.ErrorCode, p.ErrorMessage); err != nil {
				return nil, err
			}
			for _, producer := range p.ActiveProducers {
				found = append(found, PartitionProducer{TopicPartition{t.Topic, p.Partition}, producer})
			}
		}
	}
	return found, nil
}

// ListedTransaction is a transactional id, and the broker that coordinates it.
type ListedTransaction struct {
	kmsg.ListTransactionsResponseTransactionState

	Coordinator int32
}

// ListMatchingTransactions sends a request to all brokers. The result is sorted by coordinator and id.
func (cl *Client) ListMatchingTransactions(ctx context.Context, req *kmsg.ListTransactionsRequest) (all []ListedTransaction, err error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	err = cl.RetryUntilCoordinatorReady(ctx, func() error {
		all = nil
		for _, shard := range cl.Raw.RequestSharded(ctx, req) {
			if shard.Err != nil {
				return shard.Err
			}
			resp := shard.Resp.(*kmsg.ListTransactionsResponse)
			if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
				return err
			}
			for _, t := range resp.TransactionStates {
				all = append(all, ListedTransaction{t, shard.Meta.NodeID})
			}
		}
		return nil
	})
	slices.SortFunc(all, func(a, b ListedTransaction) int {
		return cmp.Or(cmp.Compare(a.Coordinator, b.Coordinator), cmp.Compare(a.TransactionalID, b.TransactionalID))
	})
	return all, err
}

// DescribeTransaction describes one transactional id.
func (cl *Client) DescribeTransaction(ctx context.Context, id string) (t kadm.DescribedTransaction, err error) {
	err = cl.RetryUntilCoordinatorReady(ctx, func() error {
		described, err := cl.DescribeTransactions(ctx, id)
		if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok && len(shards.Errs) > 0 {
			err = shards.Errs[0].Err
		}
		t = described[id]
		return cmp.Or(err, t.Err)
	})
	return t, err
}

// FindHangingTransactions returns the open transactions that their coordinators will not end, among those whose last
// batch is older than idle. broker is as for PartitionProducers. If the user may not describe a transactional id, its
// transactions seem to hang. Those of a mirror's source never count.
func (cl *Client) FindHangingTransactions(ctx context.Context, broker int32, partitions []TopicPartition, idle time.Duration) ([]PartitionProducer, error) {
	open, err := cl.PartitionProducers(ctx, broker, partitions)
	open = slices.DeleteFunc(open, func(p PartitionProducer) bool {
		return p.CurrentTxnStartOffset < 0 || time.Since(time.UnixMilli(p.LastTimestamp)) <= idle
	})
	if err == nil {
		open, err = cl.leaveOutMirrored(ctx, open)
	}
	if err != nil || len(open) == 0 {
		return nil, err
	}
	req := kmsg.NewPtrListTransactionsRequest()
	for _, p := range open {
		req.ProducerIDFilters = append(req.ProducerIDFilters, p.ProducerID)
	}
	listed, err := cl.ListMatchingTransactions(ctx, req)
	if err != nil {
		return nil, err
	}
	for _, l := range listed {
		t, err := cl.DescribeTransaction(ctx, l.TransactionalID)
		if err != nil && !errors.Is(err, kerr.TransactionalIDNotFound) {
			return nil, err
		}
		open = slices.DeleteFunc(open, func(p PartitionProducer) bool {
			return p.ProducerID == l.ProducerID && t.Topics.Lookup(p.Topic, p.Partition)
		})
	}
	return cl.keepStillOpen(ctx, broker, open)
}

// keepStillOpen drops the transactions that have ended while their coordinators were asked.
func (cl *Client) keepStillOpen(ctx context.Context, broker int32, open []PartitionProducer) ([]PartitionProducer, error) {
	partitions := map[TopicPartition]bool{}
	for _, p := range open {
		partitions[p.TopicPartition] = true
	}
	now, err := cl.PartitionProducers(ctx, broker, slices.Collect(maps.Keys(partitions)))
	return slices.DeleteFunc(open, func(p PartitionProducer) bool {
		return !slices.ContainsFunc(now, func(q PartitionProducer) bool {
			return q.TopicPartition == p.TopicPartition && q.CurrentTxnStartOffset == p.CurrentTxnStartOffset
		})
	}), err
}

// FenceProducer takes a transactional id from its producer, and returns when the open transaction is aborted.
func (cl *Client) FenceProducer(ctx context.Context, id string) error {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &id, fencingTimeoutMs
	return cl.retryWhile(ctx, func(err error) bool { return kerr.IsRetriable(err) || errors.Is(err, kerr.ConcurrentTransactions) }, func() error {
		resp, err := SendRequest[*kmsg.InitProducerIDResponse](ctx, cl, req)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
}

// fencingTimeoutMs is the transaction timeout that the id gets, as from Kafka's admin client. No transaction uses it.
const fencingTimeoutMs = 30_000

// leaveOutMirrored removes the producers of a mirror's source, which only the coordinators there know. It keeps those in a
// topic that is promoted.
func (cl *Client) leaveOutMirrored(ctx context.Context, open []PartitionProducer) ([]PartitionProducer, error) {
	topics := map[Resource]bool{}
	for _, p := range open {
		if batch.IsMirroredProducer(p.ProducerID) {
			topics[TopicResource(p.Topic)] = true
		}
	}
	if len(topics) == 0 {
		return open, nil
	}
	settings, err := cl.ReadSettings(ctx, AnyBroker, slices.Collect(maps.Keys(topics)), config.Mirror)
	return slices.DeleteFunc(open, func(p PartitionProducer) bool {
		return batch.IsMirroredProducer(p.ProducerID) && settings[TopicResource(p.Topic)][config.Mirror].Value != ""
	}), err
}
