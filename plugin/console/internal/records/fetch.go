package records

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// TransactionOutcome is the state of the transaction that wrote a record. It is empty if the record
// is not transactional.
type TransactionOutcome string

// The outcomes of a transaction.
const (
	Committed TransactionOutcome = "committed"
	Aborted   TransactionOutcome = "aborted"
	Pending   TransactionOutcome = "pending" // At or after the last stable offset.
)

// Batch is a fetched record batch.
type Batch struct {
	batch.Batch

	Outcome TransactionOutcome
}

// FetchFunc fetches consecutive record batches from a partition. The first batch is the one that
// contains offset, or the next one if no batch contains it. Only the first batch may exceed maxBytes.
// The result is empty if there is no batch at or after offset.
type FetchFunc func(ctx context.Context, partition int32, offset int64, maxBytes int32) ([]Batch, error)

// NewLeaderFetchFunc returns a FetchFunc that sends Fetch requests to the partition leaders of a
// topic. topic.Partitions must be sorted by partition number.
func NewLeaderFetchFunc(cl *kgo.Client, topic kmsg.MetadataResponseTopic) FetchFunc {
	return func(ctx context.Context, partition int32, offset int64, maxBytes int32) ([]Batch, error) {
		wanted := kmsg.NewFetchRequestTopicPartition()
		wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = partition, offset, maxBytes
		req := kmsg.NewPtrFetchRequest()
		req.Topics = []kmsg.FetchRequestTopic{{Topic: *topic.Topic, TopicID: topic.TopicID, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
		req.IsolationLevel = 1 // Only a read_committed response lists the aborted transactions.
		leader, outcome := cl.Broker(int(topic.Partitions[partition].Leader)), Committed
		got, err := sendFetch(ctx, leader, req)
		for err == nil && len(got.RecordBatches) == 0 && offset < got.LastStableOffset && client.MayBeTiered(ctx, leader, *topic.Topic, partition, offset) {
			req.MaxWaitMillis, req.MinBytes = 500, 1
			got, err = sendFetch(ctx, leader, req)
		}
		if err == nil && len(got.RecordBatches) == 0 {
			req.MaxWaitMillis = 0
			req.IsolationLevel, outcome = 0, Pending
			got, err = sendFetch(ctx, leader, req)
		}
		var batches []Batch
		if err == nil {
			batches, err = splitBatches(got, offset, outcome)
		}
		if err != nil {
			return nil, fmt.Errorf("reading partition %d at offset %d: %w", partition, offset, err)
		}
		return batches, nil
	}
}

func sendFetch(ctx context.Context, leader *kgo.Broker, req *kmsg.FetchRequest) (*kmsg.FetchResponseTopicPartition, error) {
	resp, err := req.RequestWith(ctx, leader)
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		// A throttled client gets a response without partitions and without an error.
		return nil, kerr.ErrorForCode(cmp.Or(resp.ErrorCode, kerr.ThrottlingQuotaExceeded.Code))
	}
	got := &resp.Topics[0].Partitions[0]
	if got.ErrorCode == 0 && got.PreferredReadReplica >= 0 {
		return nil, client.ErrRedirected
	}
	end := map[int8]int64{0: got.HighWatermark, 1: got.LastStableOffset}[req.IsolationLevel]
	if got.ErrorCode == 0 && resp.ThrottleMillis > 0 && len(got.RecordBatches) == 0 && req.Topics[0].Partitions[0].FetchOffset < end {
		return nil, kerr.ThrottlingQuotaExceeded // Moldau names the partition, and leaves only its records out.
	}
	return got, kerr.ErrorForCode(got.ErrorCode)
}

// splitBatches gives the outcome to each transactional batch that the response does not list as aborted.
func splitBatches(got *kmsg.FetchResponseTopicPartition, offset int64, outcome TransactionOutcome) (batches []Batch, _ error) {
	fetched, err := client.SplitFetched(got, offset)
	for _, b := range fetched {
		next := Batch{Batch: b.Batch}
		if b.IsAborted {
			next.Outcome = Aborted
		} else if b.IsTransactional() && !b.IsControl() {
			next.Outcome = outcome
		}
		batches = append(batches, next)
	}
	return batches, err
}
