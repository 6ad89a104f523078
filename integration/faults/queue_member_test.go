package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/history"
)

// shareSession is one share session of a group member in TestQueueFaults. It sends raw requests,
// because a client library hides their times and results. Its methods that return a bool report
// whether the session can continue.
type shareSession struct {
	history.ShareSession
	load      *shareGroupLoad
	random    *rand.Rand
	leader    *kgo.Broker
	partition int32
	epoch     int32 // The session epoch of the next request.
}

// runSession consumes one partition until a request fails, or until the member disconnects on purpose.
func (l *shareGroupLoad) runSession(ctx context.Context, worker int, random *rand.Rand) {
	client, err := kgo.NewClient(shareClientOptions(l.Cluster)...)
	if err != nil {
		panic(err) // This cannot happen, because the producer was created with the same options.
	}
	defer client.Close()
	s := &shareSession{load: l, random: random, partition: int32(worker % queuePartitions)}
	// Each session has a new member id, so that the late end of an old session cannot release the
	// locks of the new session.
	s.Member = fmt.Sprintf("m%d-%x", worker, random.Uint64())
	if !s.joinAndFindLeader(ctx, client, fmt.Sprint("m", worker)) {
		return
	}
	for ok := true; ok; {
		seen := len(s.Deliveries)
		ok = s.fetch(ctx) && random.IntN(100) != 0 && s.acknowledge(ctx, s.Deliveries[seen:])
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.history.Sessions = append(l.mu.history.Sessions, new(s.ShareSession))
}

func (s *shareSession) elapsed() time.Duration { return time.Since(s.load.began) }

func (s *shareSession) joinAndFindLeader(ctx context.Context, client *kgo.Client, memberID string) bool {
	ctx, cancel := context.WithTimeout(ctx, *cluster.SessionTimeout)
	defer cancel()
	join := &kmsg.ShareGroupHeartbeatRequest{GroupID: queueGroup, MemberID: memberID, SubscribedTopicNames: []string{queueTopic}}
	if resp, err := join.RequestWith(ctx, client); err != nil || resp.ErrorCode != 0 {
		return false
	}
	topics, err := kadm.NewClient(client).ListTopics(ctx, queueTopic)
	p, ok := topics[queueTopic].Partitions[s.partition]
	s.leader, s.LeaderEpoch = client.Broker(int(p.Leader)), p.LeaderEpoch
	return err == nil && ok && p.Leader >= 0
}

func (s *shareSession) isLeaderUnchanged(ctx context.Context) bool {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: queueTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
		{Partition: s.partition, CurrentLeaderEpoch: s.LeaderEpoch, Timestamp: -1},
	}}}
	resp, err := req.RequestWith(ctx, s.leader)
	return err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0
}

func (s *shareSession) fetch(ctx context.Context) bool {
	began := s.elapsed()
	if !s.isLeaderUnchanged(ctx) {
		return false
	}
	req := &kmsg.ShareFetchRequest{
		GroupID: new(queueGroup), MemberID: &s.Member, ShareSessionEpoch: s.epoch, MaxWaitMillis: 200, MinBytes: 1, MaxBytes: 1 << 20,
		MaxRecords: 1 + s.random.Int32N(20), BatchSize: 5, ShareAcquireMode: int8(s.random.IntN(2)),
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: s.load.topicID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: s.partition}}}},
	}
	resp, err := req.RequestWith(ctx, s.leader)
	if s.epoch++; err != nil || resp.ErrorCode != 0 {
		return false
	}
	if s.ConfirmedUntil = began; len(resp.Topics) == 0 {
		return true
	}
	p, values := resp.Topics[0].Partitions[0], map[int64][]byte{}
	decoded, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &kmsg.FetchResponseTopicPartition{RecordBatches: p.Records}, kgo.DefaultDecompressor(), nil)
	for _, r := range decoded.Records {
		values[r.Offset] = r.Value
	}
	for _, acquired := range p.AcquiredRecords {
		for offset := acquired.FirstOffset; offset <= acquired.LastOffset; offset++ {
			s.Deliveries = append(s.Deliveries, history.RecordDelivery{
				Record: toShareHistoryRecord(&kgo.Record{Partition: s.partition, Offset: offset, Value: values[offset]}),
				Count:  int(acquired.DeliveryCount), FetchSent: began, FetchAnswered: s.elapsed(),
			})
		}
	}
	return p.ErrorCode == 0
}

// acknowledge waits for a moment, and then acknowledges the records with random acknowledgement
// types.
func (s *shareSession) acknowledge(ctx context.Context, deliveries []history.RecordDelivery) bool {
	<-time.After(time.Duration(s.random.Int64N(int64(*faultsInterval))))
	req := &kmsg.ShareAcknowledgeRequest{GroupID: new(queueGroup), MemberID: &s.Member, ShareSessionEpoch: s.epoch}
	p := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: s.partition}
	for i := range deliveries {
		d := &deliveries[i]
		// Always accept a record after its third delivery. This stays far below the delivery limit,
		// which also counts deliveries whose response was lost.
		if d.Ack, d.AckSent = history.Accept, s.elapsed(); d.Count <= 3 && s.random.IntN(2) == 0 {
			d.Ack = history.AcknowledgementType(s.random.IntN(int(history.Renew) + 1))
		}
		if d.Ack != history.Ignore {
			req.IsRenewAck = req.IsRenewAck || d.Ack == history.Renew
			p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
				FirstOffset: d.Offset, LastOffset: d.Offset, AcknowledgeTypes: []int8{int8(d.Ack)},
			})
		}
	}
	if len(p.AcknowledgementBatches) == 0 {
		return true
	}
	req.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: s.load.topicID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}}}
	resp, err := req.RequestWith(ctx, s.leader)
	if s.epoch++; err != nil || resp.ErrorCode != 0 {
		return false
	}
	outcome := history.Unknown
	switch resp.Topics[0].Partitions[0].ErrorCode {
	case 0:
		outcome = history.Committed
		s.load.acknowledgements[s.partition].Add(1)
	case kerr.InvalidRecordState.Code:
		outcome = history.Aborted
	}
	for i := range deliveries {
		deliveries[i].AckOutcome, deliveries[i].AckAnswered = outcome, s.elapsed()
	}
	return true
}
