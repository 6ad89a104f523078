package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
)

// DescribeMetadataQuorum returns the quorum state of the metadata partition and the addresses of the quorum's
// nodes.
func (cl *Client) DescribeMetadataQuorum(ctx context.Context) (*kmsg.DescribeQuorumResponseTopicPartition, []kmsg.DescribeQuorumResponseNode, error) {
	req := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: 0}}},
	}}
	resp, err := sendToAnyBroker[*kmsg.DescribeQuorumResponse](ctx, cl, req)
	if err != nil {
		return nil, nil, err
	}
	if err := ErrorFromCode(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, nil, errors.New("the broker did not describe the one partition of __cluster_metadata")
	}
	p := &resp.Topics[0].Partitions[0]
	return p, resp.Nodes, ErrorFromCode(p.ErrorCode, p.ErrorMessage)
}

// MaxFetchAge is how old the last fetch of a node that follows the metadata log can be. It is four times the time after
// which an idle node fetches again.
const MaxFetchAge = 2 * time.Second

// DescribeSettledQuorum is DescribeMetadataQuorum, but it asks again just after an election, and if a voter seems to have a twin.
// A node that has come back with a new disk looks like one for a moment.
func (cl *Client) DescribeSettledQuorum(ctx context.Context) (*kmsg.DescribeQuorumResponseTopicPartition, error) {
	q, _, err := cl.DescribeMetadataQuorum(ctx)
	if err != nil {
		return q, err
	}
	wait := 100 * time.Millisecond
	switch {
	case slices.ContainsFunc(q.CurrentVoters, func(v replicaState) bool { return hasTwin(q, v) }):
		wait += MaxFetchAge
	// A new leader knows that a node has caught up only after that node's second fetch.
	case !slices.ContainsFunc(slices.Concat(q.CurrentVoters, q.Observers), func(r replicaState) bool { return r.LastCaughtUpTimestamp < 0 }):
		return q, nil
	}
	if retry.Sleep(ctx, wait) == nil {
		if later, _, err := cl.DescribeMetadataQuorum(ctx); err == nil {
			return later, nil
		}
	}
	return q, nil
}

type replicaState = kmsg.DescribeQuorumResponseTopicPartitionReplicaState

// hasTwin reports whether a voter follows the log, and so does a node with the same id and another disk.
func hasTwin(q *kmsg.DescribeQuorumResponseTopicPartition, voter replicaState) bool {
	var now int64 // The leader reports its current time as its own last fetch.
	for _, v := range q.CurrentVoters {
		now = max(now, v.LastFetchTimestamp)
	}
	follows := func(r replicaState) bool { return now-r.LastFetchTimestamp <= MaxFetchAge.Milliseconds() }
	return follows(voter) && slices.ContainsFunc(q.Observers, func(o replicaState) bool {
		return o.ReplicaID == voter.ReplicaID && o.ReplicaDirectoryID != voter.ReplicaDirectoryID && follows(o)
	})
}
