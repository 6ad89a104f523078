package client

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
)

// ErrNoLogReports means that the active controller does not compare logs.
var ErrNoLogReports = errors.New("the active controller is Apache Kafka, which cannot compare the logs of replicas")

// OfflinePartitions returns what the controller knows about the partitions that have no leader, at most
// logreport.MaxOffline. An empty topic means all topics. The error may be ErrNoLogReports.
func (cl *Client) OfflinePartitions(ctx context.Context, topic string) ([]logreport.OfflinePartition, error) {
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	req.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{}
	logreport.AskOffline.Put(&req.UnknownTags, logreport.Question{Topic: topic})
	resp, err := sendToAnyBroker[*kmsg.ListPartitionReassignmentsResponse](ctx, cl, req)
	if err == nil {
		err = ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, err
	}
	offline, ok := logreport.Offline.Get(&resp.UnknownTags)
	if !ok {
		return nil, ErrNoLogReports
	}
	return offline, nil
}

// ElectUncleanly makes a broker the leader of partitions that have none, although it may lack records. It returns the
// errors of the partitions that the controller refuses. A partition that has got a leader meanwhile keeps it.
func (cl *Client) ElectUncleanly(ctx context.Context, leader int32, partitions []TopicPartition) (map[TopicPartition]error, error) {
	req := kmsg.NewPtrElectLeadersRequest()
	req.ElectionType, req.Topics = 1, []kmsg.ElectLeadersRequestTopic{}
	logreport.Leader.Put(&req.UnknownTags, leader)
	for i, p := range partitions {
		if i == 0 || p.Topic != partitions[i-1].Topic {
			req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: p.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p.Partition)
	}
	resp, err := sendToAnyBroker[*kmsg.ElectLeadersResponse](ctx, cl, req)
	if err != nil {
		return nil, err
	}
	refused := map[TopicPartition]error{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 && p.ErrorCode != kerr.ElectionNotNeeded.Code {
				refused[TopicPartition{t.Topic, p.Partition}] = ErrorFromCode(p.ErrorCode, p.ErrorMessage)
			}
		}
	}
	return refused, ErrorFromCode(resp.ErrorCode, nil)
}
