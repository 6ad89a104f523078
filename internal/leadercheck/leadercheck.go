// Package leadercheck proves that a broker still leads a partition.
//
// A leader that is cut off from its cluster does not know that it was replaced. It goes on answering, with an old high
// watermark. So a caller that acts on "this is the end of the log" first reads from the leader, and then calls [Confirm].
//
// The proof comes from the other replicas. With three replicas and min.insync.replicas=2, a newer leader can commit a
// record only with both of the old leader's followers. So one follower that knows no newer leader is enough.
// A replica that does not answer confirms nothing.
package leadercheck

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrUnconfirmed is wrapped by each error of [Confirm]. A new attempt with fresh metadata may succeed.
var ErrUnconfirmed = errors.New("if this persists, start the partition's other replicas, or use the address of a broker that is not isolated")

const (
	// maxRequestBytes keeps a request below the limit of the smallest Moldau node.
	maxRequestBytes = 128 << 10
	// firstEpochVersion is the first version of ListOffsets that carries the leader epoch (Kafka 2.1).
	firstEpochVersion = 4
	// A follower answers ListOffsets only if the replica id is asDebugger.
	asConsumer, asDebugger = -1, -2
	latestOffset           = -1
)

// Claim is what some broker's metadata says about a partition.
type Claim struct {
	Topic             string
	Partition, Leader int32
	// Epoch is the leader epoch. It is -1 if the cluster is older than Kafka 2.1.
	Epoch         int32
	Replicas, ISR []int32
}

// ClaimOf returns the claim that a Metadata response makes about a partition.
func ClaimOf(topic string, p kmsg.MetadataResponseTopicPartition) Claim {
	return Claim{topic, p.Partition, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR}
}

// witnesses returns how many replicas besides the leader must confirm the claim. With the leader they are half of all replicas.
// The in-sync replicas alone would not do, because old metadata may list only the leader.
func (c Claim) witnesses() int { return max((len(c.Replicas)+1)/2, min(len(c.ISR), 2)) - 1 }

// Send sends one request to a broker. It must give up after some time even if the context has no deadline.
type Send func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error)

// vote is one replica's answer about the claim with the given index. A nil error confirms the claim.
type vote struct {
	claim int
	err   error
}

// Confirm returns one error for each claim. It is nil if enough replicas know of no newer leader. Confirm asks all replicas
// at once, and returns as soon as each claim is decided. Claims of the same topic should be adjacent.
func Confirm(ctx context.Context, send Send, claims ...Claim) []error {
	// missing counts the confirmations that each claim still needs, and unanswered the replicas that may still give one.
	missing, unanswered := make([]int, len(claims)), make([]int, len(claims))
	errs, byBroker, undecided, asked := make([]error, len(claims)), map[int32][]int{}, 0, 0
	decide := func(i int, reason error) {
		missing[i], undecided = 0, undecided-1
		if c := claims[i]; reason != nil {
			errs[i] = fmt.Errorf("the replicas of %s-%d do not confirm that broker %d is its leader (%w); %w", c.Topic, c.Partition, c.Leader, reason, ErrUnconfirmed)
		}
	}
	for i, c := range claims {
		if missing[i] = c.witnesses(); missing[i] <= 0 {
			continue
		}
		for _, id := range c.Replicas {
			if id != c.Leader {
				byBroker[id], unanswered[i], asked = append(byBroker[id], i), unanswered[i]+1, asked+1
			}
		}
		if undecided++; unanswered[i] < missing[i] {
			decide(i, errors.New("the metadata lists too few replicas"))
		}
	}
	votes := make(chan vote, asked)
	for _, id := range slices.Sorted(maps.Keys(byBroker)) {
		// A slow request runs on after Confirm has returned, because canceling it would close a connection that others share.
		go askAll(context.WithoutCancel(ctx), send, id, claims, byBroker[id], votes)
	}
	for undecided > 0 {
		select {
		case v := <-votes:
			i := v.claim
			unanswered[i]--
			switch {
			case missing[i] <= 0:
			case v.err == nil && missing[i] > 1:
				missing[i]--
			case v.err == nil, unanswered[i] < missing[i], errors.Is(v.err, kerr.FencedLeaderEpoch):
				decide(i, v.err)
			}
		case <-ctx.Done():
			for i := range claims {
				if missing[i] > 0 {
					decide(i, errors.New("they do not respond"))
				}
			}
		}
	}
	return errs
}

// askAll asks one broker about the claims with the given indexes, in as many requests as their size needs. It sends one vote for each.
func askAll(ctx context.Context, send Send, broker int32, claims []Claim, indexes []int, votes chan<- vote) {
	for len(indexes) > 0 {
		req, n := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: asDebugger}, 0
		for bytes := 0; n < len(indexes) && bytes < maxRequestBytes; n++ {
			c := claims[indexes[n]]
			if last := len(req.Topics) - 1; last < 0 || req.Topics[last].Topic != c.Topic {
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: c.Topic})
			}
			t := &req.Topics[len(req.Topics)-1]
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: c.Partition, CurrentLeaderEpoch: c.Epoch, Timestamp: latestOffset})
			if bytes += len(c.Topic) + 24; c.Epoch < 0 {
				req.ReplicaID = asConsumer
			}
		}
		answers, err := ask(ctx, send, broker, req)
		for _, i := range indexes[:n] {
			answer, has := answers[partition{claims[i].Topic, claims[i].Partition}]
			if !has {
				answer = err
			}
			votes <- vote{i, answer}
		}
		indexes = indexes[n:]
	}
}

type partition struct {
	topic string
	index int32
}

// ask sends one request. It returns nil for each partition that the broker confirms, and the reason for each that it does not.
// The second result is the reason for the partitions that the map lacks, so it is never nil.
func ask(ctx context.Context, send Send, broker int32, req *kmsg.ListOffsetsRequest) (map[partition]error, error) {
	answer, err := send(ctx, broker, req)
	if err != nil {
		return nil, err
	}
	resp, answers := answer.(*kmsg.ListOffsetsResponse), map[partition]error{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err := kerr.ErrorForCode(p.ErrorCode)
			switch {
			case req.ReplicaID == asConsumer: // Without leader epochs, a replica can only tell whether it leads the partition itself.
				if err == nil {
					err = kerr.FencedLeaderEpoch
				} else if errors.Is(err, kerr.NotLeaderForPartition) {
					err = nil
				}
			case req.Version < firstEpochVersion:
				err = kerr.UnsupportedVersion
			case errors.Is(err, kerr.UnknownLeaderEpoch): // The replica knows only older leaders.
				err = nil
			}
			answers[partition{t.Topic, p.Partition}] = err
		}
	}
	return answers, fmt.Errorf("broker %d has responded for other partitions", broker)
}
