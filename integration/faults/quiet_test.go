package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/history"
)

// quietTopic is a topic with one partition, which only the operator writes to. New records would hide
// some faults, because they show a leader that its follower is behind.
const quietTopic = "quiet"

func (r *faultRun) quietPartition() cluster.PartitionState {
	return cluster.PartitionState{Topic: quietTopic}.In(r.Partitions(r.t))
}

// recreateQuietTopic deletes the topic and creates it again with the same replicas. One replica misses
// both changes, because its node is paused or down. It must not keep the old records.
func (r *faultRun) recreateQuietTopic([]int) {
	old := r.quietPartition()
	candidates := cluster.Without(old.Replicas, r.activeController())
	absent := candidates[r.random.IntN(len(candidates))]
	i, via := int(absent-1), cluster.Without(old.Replicas, absent)[0]
	paused := r.random.IntN(2) == 0
	if paused {
		r.logf("  node %d is paused", absent)
		r.pause(i)
	} else {
		r.stopOrKill(i)
	}
	r.deleteTopic(via, old.TopicID)
	r.createQuietTopic(via, old.Replicas)
	if paused {
		r.resume(i)
		r.fillQuietTopic()
	} else {
		r.fillQuietTopic()
		r.StartNode(r.t, i)
	}
	r.injectMishap(i)
	if r.quietPartition().TopicID == old.TopicID {
		r.t.Fatal("the topic still has its old id")
	}
}

func (r *faultRun) deleteTopic(via int32, id [16]byte) {
	cluster.Retry(r.t, "the deletion of the topic", func(ctx context.Context) error {
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: id}}
		resp, err := req.RequestWith(ctx, r.Client.Broker(int(via)))
		if err != nil {
			return err
		}
		return errorUnless(resp.Topics[0].ErrorCode, kerr.UnknownTopicID)
	})
}

// createQuietTopic asks the broker via to create the topic, and begins a new history for it.
func (r *faultRun) createQuietTopic(via int32, replicas []int32) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: quietTopic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}},
		Configs:           []kmsg.CreateTopicsRequestTopicConfig{{Name: "segment.bytes", Value: new("1024")}},
	}}
	cluster.Retry(r.t, "the creation of the topic", func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, r.Client.Broker(int(via)))
		if err != nil {
			return err
		}
		return errorUnless(resp.Topics[0].ErrorCode, kerr.TopicAlreadyExists)
	})
	// Like aborted records, the records of the deleted topic must never be read.
	deleted := history.ClientOperation{Outcome: history.Aborted}
	if r.quiet != nil {
		for _, op := range r.quiet.Ops {
			deleted.Sends = slices.Concat(deleted.Sends, op.Sends)
		}
	}
	r.quiet = &history.History{Ops: []history.ClientOperation{deleted}}
}

// fillQuietTopic writes a few segments of transactions, and aborts every third.
func (r *faultRun) fillQuietTopic() {
	// A client must not meet the deleted topic, because its records would count for the new one.
	cluster.Retry(r.t, "the brokers to know the new topic", func(ctx context.Context) error {
		ids := map[[16]byte]bool{}
		for _, id := range r.BrokerIDs() {
			if r.Nodes[id-1].Process != nil {
				partitions, err := r.PartitionsAt(ctx, id)
				if err != nil {
					return err
				}
				ids[cluster.PartitionState{Topic: quietTopic}.In(partitions).TopicID] = true
			}
		}
		if len(ids) > 1 || ids[[16]byte{}] {
			return errors.New("a broker has no such topic, or the old one")
		}
		return nil
	})
	left := 10 + r.random.IntN(10)
	cluster.Retry(r.t, "the records of the quiet topic", func(context.Context) error {
		cl, err := kgo.NewClient(r.load.ClientOptions(kgo.TransactionalID(quietTopic), kgo.ProducerLinger(0))...)
		r.must(err)
		defer cl.Close()
		for ; left > 0; left-- {
			op := history.ClientOperation{Outcome: history.Aborted}
			record := &kgo.Record{Topic: quietTopic, Value: fmt.Append(nil, "q", r.load.Values.Add(1))}
			err := r.load.WriteTransaction(cl, &op, []*kgo.Record{record}, left%3 != 0)
			r.quiet.AddOperation(op)
			if err != nil || op.Sends[0].Offset < 0 {
				return errors.Join(errors.New("a transaction has failed"), err)
			}
		}
		return nil
	})
}
