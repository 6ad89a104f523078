package shards

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/txn"
)

// inquiryTimeout bounds the wait for a shard. The wait for a broker is twice as long, so that its other shards count.
const inquiryTimeout = 2 * time.Second

// EndHangingTxns runs HangingTxns until ctx ends.
func (t *Transactions) EndHangingTxns(ctx context.Context) {
	h := HangingTxns{Replicas: t.replicas, Logger: t.log, Ask: t.askAllShards, WriteGroupMarker: t.groups.WriteTxnMarker}
	every := time.NewTicker(HangingCheckInterval)
	defer every.Stop()
	for {
		h.Check(ctx)
		select {
		case <-every.C:
		case <-ctx.Done():
			return
		}
	}
}

// askAllShards sends an inquiry to the leaders of all partitions of __transaction_state.
func (t *Transactions) askAllShards(ctx context.Context, in txn.Inquiry) []txn.ShardAnswer {
	topic, ok := t.images.Newest().Topic(t.topic.Topic)
	if !ok {
		return nil
	}
	byLeader := map[int32][]int32{}
	for _, p := range topic.Partitions {
		if p.Leader >= 0 {
			byLeader[p.Leader] = append(byLeader[p.Leader], p.ID)
		}
	}
	answers := make([]txn.ShardAnswer, len(topic.Partitions))
	var asking sync.WaitGroup
	for leader, shards := range byLeader {
		asking.Go(func() {
			if got := t.askBroker(ctx, leader, txn.BrokerInquiry{Inquiry: in, Shards: shards}); len(got) == len(shards) {
				for i, n := range shards {
					answers[n] = got[i]
				}
			}
		})
	}
	asking.Wait()
	return answers
}

// askBroker returns nil if the broker does not answer.
func (t *Transactions) askBroker(ctx context.Context, broker int32, in txn.BrokerInquiry) []txn.ShardAnswer {
	if broker == t.nodeID {
		return t.AnswerInquiry(ctx, in)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*inquiryTimeout)
	defer cancel()
	req := &kmsg.ListTransactionsRequest{ProducerIDFilters: []int64{-1}} // A broker that ignores the inquiry lists nothing.
	txn.InquiryField.Put(&req.UnknownTags, in)
	const ownConnection = 0 // Markers and producers must not wait behind an inquiry.
	resp, err := t.peers.DoForShard(ctx, broker, ownConnection, req)
	if err != nil {
		return nil
	}
	answers, ok := txn.AnswersField.Get(&resp.(*kmsg.ListTransactionsResponse).UnknownTags)
	if !ok {
		for range in.Shards {
			answers = append(answers, txn.ShardAnswer{Foreign: true})
		}
	}
	return answers
}

// AnswerInquiry implements api.TxnRouter.
func (t *Transactions) AnswerInquiry(ctx context.Context, in txn.BrokerInquiry) []txn.ShardAnswer {
	topic, ok := t.images.Newest().Topic(t.topic.Topic)
	if !ok || len(in.Shards) > len(topic.Partitions) || len(in.Txns) > maxInquiry {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, inquiryTimeout)
	defer cancel()
	answers := make([]txn.ShardAnswer, len(in.Shards))
	var asking sync.WaitGroup
	for i, n := range in.Shards {
		asking.Go(func() {
			if reply, err := t.Runtime.SubmitAndWait(ctx, n, in.Inquiry); err == nil {
				answers[i].Verdicts = reply.([]txn.Verdict)
			}
		})
	}
	asking.Wait()
	return answers
}
