package replication

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

const (
	txnTopic     = "__transaction_state"
	offsetsTopic = "__consumer_offsets"

	txnTimeout = 20 * time.Second
)

// fewShards keeps the coordinators small.
var fewShards = brokertest.Config("transaction.state.log.num.partitions=2", "offsets.topic.num.partitions=1",
	"share.coordinator.state.topic.num.partitions=1")

// protocols has the client options for both versions of the transaction protocol (KIP-890).
var protocols = map[string][]kgo.Opt{
	"an epoch for each transaction": nil,
	"one epoch for all":             {kgo.MaxVersions(kversion.V3_7_0())},
}

// transactor is a transactional producer.
type transactor struct {
	*kgo.Client

	c cluster
}

func (c cluster) newTransactor(id string, opts ...kgo.Opt) transactor {
	c.Helper()
	return transactor{c.newClient(slices.Concat([]kgo.Opt{kgo.TransactionalID(id), kgo.TransactionTimeout(txnTimeout)}, opts)...), c}
}

// begin opens a transaction with one record.
func (p transactor) begin(value string) {
	p.c.Helper()
	p.c.must(p.tryBegin(value))
}

func (p transactor) tryBegin(value string) error {
	if err := p.BeginTransaction(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(p.c.Context(), time.Minute)
	defer cancel()
	return p.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr()
}

// end ends the transaction, and leaves time for its markers.
func (p transactor) end(how kgo.TransactionEndTry) {
	p.c.Helper()
	p.c.must(p.EndTransaction(p.c.Context(), how))
	wait(time.Second)
}

func (p transactor) commit(value string) {
	p.c.Helper()
	p.begin(value)
	p.end(kgo.TryCommit)
}

// setFlush sets flush.messages of topics to 1, or to a number that is never reached.
func (c cluster) setFlush(on bool, topics ...string) {
	c.Helper()
	value := map[bool]string{true: "1", false: "1000000"}[on]
	altered, err := kadm.NewClient(c.newClient()).AlterTopicConfigs(c.Context(), []kadm.AlterConfig{{Name: "flush.messages", Value: &value}}, topics...)
	c.must(err)
	for _, a := range altered {
		c.must(a.Err)
	}
	wait(time.Second)
}

// cutPower lets all nodes lose what they have not synced, and starts them again.
func (c cluster) cutPower() {
	c.Helper()
	c.Crash()
	c.Restart()
	c.Settle()
}

// endOffset returns the sum of the high watermarks of a topic.
func (c cluster) endOffset(topic string) (sum int64) {
	c.Helper()
	ends, err := kadm.NewClient(c.newClient()).ListEndOffsets(c.Context(), topic)
	c.must(err)
	ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
	return sum
}

// commitOffset commits an offset of the test topic outside of a transaction.
func (c cluster) commitOffset(group string, offset int64) {
	c.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	c.must(kadm.NewClient(c.newClient()).CommitAllOffsets(c.Context(), group, offsets))
}

// addOffset adds an offset of the test topic to the open transaction.
func (p transactor) addOffset(id, group string, offset int64) {
	c := p.c
	c.Helper()
	producerID, epoch, err := p.ProducerID(c.Context())
	c.must(err)
	added, err := (&kmsg.AddOffsetsToTxnRequest{TransactionalID: id, ProducerID: producerID, ProducerEpoch: epoch, Group: group}).RequestWith(c.Context(), p)
	c.must(err)
	c.must(kerr.ErrorForCode(added.ErrorCode))
	req := &kmsg.TxnOffsetCommitRequest{
		TransactionalID: id, Group: group, ProducerID: producerID, ProducerEpoch: epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: topic, TopicID: c.describeTopic().TopicID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}},
		}},
	}
	resp, err := c.DoAt(c.Context(), c.Leader(offsetsTopic, 0), req)
	c.must(err)
	c.must(kerr.ErrorForCode(resp.(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode))
}

// stableOffset returns the committed offset of a group, or -1. It fails while a transaction has an offset pending.
func (c cluster) stableOffset(group string) int64 {
	c.Helper()
	fetched, err := kadm.NewClient(c.newClient()).FetchOffsets(kadm.RequireStable(c.Context()), group)
	c.must(err)
	c.must(fetched.Error())
	if o, ok := fetched.Lookup(topic, 0); ok {
		return o.At
	}
	return -1
}

// takeShared returns the values that a new member of a share group gets within 30 s, and accepts them.
func (c cluster) takeShared(group string) (values []string) {
	c.Helper()
	cl := c.newClient(kgo.ShareGroup(group), kgo.ConsumeTopics(topic))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.Context(), 30*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			values = append(values, string(r.Value))
			r.Ack(kgo.AckAccept)
		})
	}
	c.must(cl.FlushAcks(c.Context()))
	return values
}

// shareFromStart makes a share group begin at the first record.
func (c cluster) shareFromStart(group string) {
	c.Helper()
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}}
	c.must(kerr.ErrorForCode(c.sendToController(req).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode))
}

func (c cluster) wantShared(group string, want ...string) {
	c.Helper()
	if got := c.takeShared(group); !slices.Equal(got, want) {
		c.Fatalf("the share group gets %q, want %q", got, want)
	}
}
