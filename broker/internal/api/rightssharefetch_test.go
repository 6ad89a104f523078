package api

import (
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/share"
	sharestate "github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// rightsOfShareSessions has the authorization cases of ShareFetch and ShareAcknowledge.
var rightsOfShareSessions = []authzCase{
	{
		name: "ShareFetch", suffice: []string{"READ GROUP g; READ TOPIC t"},
		req: func() kmsg.Request {
			return &kmsg.ShareFetchRequest{
				Version: 2, GroupID: new("g"), MemberID: new("m"), MaxWaitMillis: 600_000, MinBytes: 1, MaxBytes: 1000, MaxRecords: 1,
				Topics: []kmsg.ShareFetchRequestTopic{{TopicID: kafkaid.ID{1, 0xee}, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}},
			}
		},
		served: `{AcquisitionLockTimeoutMillis:30000 Topics:[{TopicID:id1 Partitions:[{Records:70 bytes AcquiredRecords:[{DeliveryCount:1}]}]}]}`,
		without: []deniedCase{
			{"READ GROUP g", `{GROUP_AUTHORIZATION_FAILED}`},
			{"READ TOPIC t", `{AcquisitionLockTimeoutMillis:30000 Topics:[{TopicID:id1 Partitions:[{TOPIC_AUTHORIZATION_FAILED Records:0 bytes}]}]}`},
		},
	},
	{
		name: "ShareAcknowledge", suffice: []string{"READ GROUP g; READ TOPIC t"},
		req: func() kmsg.Request {
			return &kmsg.ShareAcknowledgeRequest{
				Version: 1, GroupID: new("g"), MemberID: new("m"), ShareSessionEpoch: 1,
				Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: kafkaid.ID{1, 0xee}, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{}}}},
			}
		},
		served: `{}`,
		without: []deniedCase{
			{"READ GROUP g", `{GROUP_AUTHORIZATION_FAILED}`},
			{"READ TOPIC t", `{Topics:[{TopicID:id1 Partitions:[{TOPIC_AUTHORIZATION_FAILED}]}]}`},
		},
	},
}

// openShareSession opens a session for the member m of the group g.
func (n *testNode) openShareSession() {
	n.SharePartitions = share.NewManager(share.Config{
		MaxSessions: 1, Store: emptyShareStore{}, Image: n.Image, Layers: n.Settings.Layers, Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry(),
	})
	n.t.Cleanup(n.SharePartitions.Close)
	if _, err := n.SharePartitions.OpenSession(context.Background(), nil, "", "g", "m"); err != nil {
		n.t.Fatal(err)
	}
}

// emptyShareStore has one share partition, which starts at offset 0. It cannot be written.
type emptyShareStore struct{ share.StateStore }

func (emptyShareStore) ReadStates(context.Context, *kmsg.ReadShareGroupStateRequest) *kmsg.ReadShareGroupStateResponse {
	return &kmsg.ReadShareGroupStateResponse{Topics: []kmsg.ReadShareGroupStateResponseTopic{{Partitions: []kmsg.ReadShareGroupStateResponseTopicPartition{{}}}}}
}

func (emptyShareStore) RewindState(context.Context, sharestate.PartitionKey, int32, sharestate.LogLoss, func(int32) (int32, int64)) error {
	return nil
}
