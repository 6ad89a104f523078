package client

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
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
