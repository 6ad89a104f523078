package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// rightsOfTopics has the authorization cases of the APIs that describe, create, extend and delete
// topics.
var rightsOfTopics = []authzCase{
	{
		name: "Metadata by name", suffice: []string{"DESCRIBE TOPIC t; DESCRIBE TOPIC u"},
		req:    func() kmsg.Request { return metadataRequest(12, "t", "u") },
		served: `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{Topic:"t" TopicID:id1 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]} {Topic:"u" TopicID:id2 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]}]}`,
		without: []deniedCase{
			{"DESCRIBE TOPIC t", `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{Topic:"u" TopicID:id2 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]} {TOPIC_AUTHORIZATION_FAILED Topic:"t"}]}`},
			{"DESCRIBE TOPIC u", `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{Topic:"t" TopicID:id1 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]} {TOPIC_AUTHORIZATION_FAILED Topic:"u"}]}`},
		},
	},
	{
		name: "Metadata by id", suffice: []string{"DESCRIBE TOPIC t; DESCRIBE TOPIC u"},
		req: func() kmsg.Request {
			req := metadataRequest(12)
			for _, id := range []byte{1, 2} {
				req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{TopicID: kafkaid.ID{id, 0xee}})
			}
			return req
		},
		served: `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{Topic:"t" TopicID:id1 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]} {Topic:"u" TopicID:id2 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]}]}`,
		without: []deniedCase{
			{"DESCRIBE TOPIC t", `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{Topic:"u" TopicID:id2 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]} {TOPIC_AUTHORIZATION_FAILED TopicID:id1}]}`},
			{"DESCRIBE TOPIC u", `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{Topic:"t" TopicID:id1 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]} {TOPIC_AUTHORIZATION_FAILED TopicID:id2}]}`},
		},
	},
	{
		name: "Metadata of all", suffice: []string{"DESCRIBE TOPIC t; DESCRIBE TOPIC u; DESCRIBE TOPIC r; DESCRIBE TOPIC __consumer_offsets"},
		req: func() kmsg.Request {
			req := metadataRequest(12)
			req.Topics = nil
			return req
		},
		served: `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{Topic:"__consumer_offsets" TopicID:id4 IsInternal:true Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]} {Topic:"r" TopicID:id3 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1 2] ISR:[1 2]}]} {Topic:"t" TopicID:id1 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]} {Topic:"u" TopicID:id2 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]}]}`,
		without: []deniedCase{
			{"DESCRIBE TOPIC t", `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{Topic:"__consumer_offsets" TopicID:id4 IsInternal:true Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]} {Topic:"r" TopicID:id3 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1 2] ISR:[1 2]}]} {Topic:"u" TopicID:id2 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]}]}`},
			{"DESCRIBE TOPIC u; DESCRIBE TOPIC r; DESCRIBE TOPIC __consumer_offsets", `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{Topic:"t" TopicID:id1 Partitions:[{Leader:1 LeaderEpoch:5 Replicas:[1] ISR:[1]}]}]}`},
		},
	},
	{
		name: "Metadata that creates", suffice: []string{"DESCRIBE TOPIC new; CREATE TOPIC new", "DESCRIBE TOPIC new; CREATE CLUSTER kafka-cluster"},
		req: func() kmsg.Request {
			req := metadataRequest(12, "new")
			req.AllowAutoTopicCreation, req.IncludeTopicAuthorizedOperations = true, false
			return req
		},
		served: `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{UNKNOWN_TOPIC_OR_PARTITION Topic:"new"}]}`,
		without: []deniedCase{
			{"DESCRIBE TOPIC new", `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{TOPIC_AUTHORIZATION_FAILED Topic:"new"}]}`},
			{"CREATE TOPIC new; CREATE CLUSTER kafka-cluster", `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{TOPIC_AUTHORIZATION_FAILED Topic:"new"}]}`},
		},
	},
	{
		name: "Metadata that creates an internal topic", suffice: []string{"DESCRIBE TOPIC __transaction_state; CREATE TOPIC __transaction_state", "DESCRIBE TOPIC __transaction_state; CREATE CLUSTER kafka-cluster"},
		req: func() kmsg.Request {
			req := metadataRequest(12, config.TransactionsTopic)
			req.AllowAutoTopicCreation = true
			return req
		},
		served: `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{UNKNOWN_TOPIC_OR_PARTITION Topic:"__transaction_state"}]}`,
		without: []deniedCase{
			{"DESCRIBE TOPIC __transaction_state", `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{TOPIC_AUTHORIZATION_FAILED Topic:"__transaction_state"}]}`},
			{"CREATE TOPIC __transaction_state; CREATE CLUSTER kafka-cluster", `{Brokers:[{NodeID:1 Host:"host1" Port:9092} {NodeID:2 Host:"host2" Port:9092}] ClusterID:"cluster" ControllerID:1 Topics:[{TOPIC_AUTHORIZATION_FAILED Topic:"__transaction_state" IsInternal:true}]}`},
		},
	},
	{
		name: "DescribeTopicPartitions", operations: true, suffice: []string{"DESCRIBE TOPIC t; DESCRIBE TOPIC u; DESCRIBE TOPIC none"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrDescribeTopicPartitionsRequest()
			req.ResponsePartitionLimit = 1
			req.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "u"}, {Topic: "none"}, {Topic: "t"}}
			return req
		},
		served: `{Topics:[{UNKNOWN_TOPIC_OR_PARTITION Topic:"none"} {Topic:"t" TopicID:id1 Partitions:[{LeaderID:1 LeaderEpoch:5 Replicas:[1] ISR:[1] EligibleLeaderReplicas:[] LastKnownELR:[]}]}] NextCursor:{Topic:"u"}}`,
		without: []deniedCase{
			{"DESCRIBE TOPIC none", `{Topics:[{Topic:"t" TopicID:id1 Partitions:[{LeaderID:1 LeaderEpoch:5 Replicas:[1] ISR:[1] EligibleLeaderReplicas:[] LastKnownELR:[]}]} {TOPIC_AUTHORIZATION_FAILED Topic:"none"}] NextCursor:{Topic:"u"}}`},
			{"DESCRIBE TOPIC t", `{Topics:[{UNKNOWN_TOPIC_OR_PARTITION Topic:"none"} {Topic:"u" TopicID:id2 Partitions:[{LeaderID:1 LeaderEpoch:5 Replicas:[1] ISR:[1] EligibleLeaderReplicas:[] LastKnownELR:[]}]} {TOPIC_AUTHORIZATION_FAILED Topic:"t"}]}`},
			{"DESCRIBE TOPIC u", `{Topics:[{UNKNOWN_TOPIC_OR_PARTITION Topic:"none"} {Topic:"t" TopicID:id1 Partitions:[{LeaderID:1 LeaderEpoch:5 Replicas:[1] ISR:[1] EligibleLeaderReplicas:[] LastKnownELR:[]}]} {TOPIC_AUTHORIZATION_FAILED Topic:"u"}]}`},
		},
	},
	{
		name: "CreateTopics",
		suffice: []string{
			"CREATE CLUSTER kafka-cluster; DESCRIBE_CONFIGS TOPIC a; DESCRIBE_CONFIGS TOPIC b; DESCRIBE_CONFIGS TOPIC twice; DESCRIBE_CONFIGS TOPIC __cluster_metadata",
			"CREATE TOPIC a; CREATE TOPIC b; DESCRIBE_CONFIGS TOPIC a; DESCRIBE_CONFIGS TOPIC b; DESCRIBE_CONFIGS TOPIC twice; DESCRIBE_CONFIGS TOPIC __cluster_metadata",
		},
		req: func() kmsg.Request {
			req := kmsg.NewPtrCreateTopicsRequest()
			req.Version = 7
			for _, name := range []string{"a", "twice", metadataTopic, "b", "twice"} {
				rt := kmsg.NewCreateTopicsRequestTopic()
				rt.Topic, rt.NumPartitions, rt.ReplicationFactor = name, 1, 1
				req.Topics = append(req.Topics, rt)
			}
			return req
		},
		served: `{Topics:[{Topic:"a" NumPartitions:1} {Topic:"twice" NumPartitions:1} {Topic:"__cluster_metadata" NumPartitions:1} {Topic:"b" NumPartitions:1} {Topic:"twice" NumPartitions:1}]}`,
		without: []deniedCase{
			{"CREATE CLUSTER kafka-cluster; CREATE TOPIC a", `{Topics:[{Topic:"twice" NumPartitions:1} {Topic:"__cluster_metadata" NumPartitions:1} {Topic:"b" NumPartitions:1} {Topic:"twice" NumPartitions:1} {Topic:"a" TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Authorization failed." Configs:[]}]}`},
			{"CREATE CLUSTER kafka-cluster; CREATE TOPIC b", `{Topics:[{Topic:"a" NumPartitions:1} {Topic:"twice" NumPartitions:1} {Topic:"__cluster_metadata" NumPartitions:1} {Topic:"twice" NumPartitions:1} {Topic:"b" TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Authorization failed." Configs:[]}]}`},
			{"DESCRIBE_CONFIGS TOPIC a; DESCRIBE_CONFIGS TOPIC twice; DESCRIBE_CONFIGS TOPIC __cluster_metadata", `{Topics:[{Topic:"a" ConfigErrorCode:29 NumPartitions:1} {Topic:"twice" ConfigErrorCode:29 NumPartitions:1} {Topic:"__cluster_metadata" ConfigErrorCode:29 NumPartitions:1} {Topic:"b" NumPartitions:1} {Topic:"twice" ConfigErrorCode:29 NumPartitions:1}]}`},
			{"DESCRIBE_CONFIGS TOPIC b", `{Topics:[{Topic:"a" NumPartitions:1} {Topic:"twice" NumPartitions:1} {Topic:"__cluster_metadata" NumPartitions:1} {Topic:"b" ConfigErrorCode:29 NumPartitions:1} {Topic:"twice" NumPartitions:1}]}`},
		},
	},
	{
		name:    "DeleteTopics by name",
		suffice: []string{"DELETE CLUSTER kafka-cluster", "DESCRIBE TOPIC t; DELETE TOPIC t; DESCRIBE TOPIC none; DELETE TOPIC none"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrDeleteTopicsRequest()
			req.Version, req.TopicNames = 5, []string{"t", "twice", "none", "twice"}
			return req
		},
		served: `{Topics:[{Topic:"t"} {Topic:"twice"} {Topic:"none"} {Topic:"twice"}]}`,
		without: []deniedCase{
			{"DELETE CLUSTER kafka-cluster; DELETE TOPIC t", `{Topics:[{Topic:"t" TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."} {Topic:"twice"} {Topic:"none"} {Topic:"twice"}]}`},
			{"DELETE CLUSTER kafka-cluster; DESCRIBE TOPIC t", `{Topics:[{Topic:"t" TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."} {Topic:"twice"} {Topic:"none"} {Topic:"twice"}]}`},
			{"DELETE CLUSTER kafka-cluster; DELETE TOPIC none", `{Topics:[{Topic:"none" UNKNOWN_TOPIC_OR_PARTITION ErrorMessage:"This server does not host this topic-partition."} {Topic:"t"} {Topic:"twice"} {Topic:"twice"}]}`},
			{"DELETE CLUSTER kafka-cluster; DESCRIBE TOPIC none", `{Topics:[{Topic:"none" TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."} {Topic:"t"} {Topic:"twice"} {Topic:"twice"}]}`},
		},
	},
	{
		name:    "DeleteTopics by name and by id",
		suffice: []string{"DELETE CLUSTER kafka-cluster", "DESCRIBE TOPIC t; DELETE TOPIC t; DELETE TOPIC u"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrDeleteTopicsRequest()
			req.Version = 6
			u := kafkaid.ID{2, 0xee}
			req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: kmsg.StringPtr("t")}, {TopicID: u}, {}, {Topic: kmsg.StringPtr("u"), TopicID: u}}
			return req
		},
		served: `{Topics:[{Topic:"t"} {TopicID:id2} {} {Topic:"u" TopicID:id2}]}`,
		without: []deniedCase{
			{"DELETE CLUSTER kafka-cluster; DELETE TOPIC t", `{Topics:[{Topic:"t" TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."} {TopicID:id2} {} {Topic:"u" TopicID:id2}]}`},
			{"DELETE CLUSTER kafka-cluster; DESCRIBE TOPIC t", `{Topics:[{Topic:"t" TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."} {TopicID:id2} {} {Topic:"u" TopicID:id2}]}`},
			{"DELETE CLUSTER kafka-cluster; DELETE TOPIC u", `{Topics:[{Topic:"u" TopicID:id2 TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."} {Topic:"t"} {} {Topic:"u" TopicID:id2}]}`},
			{"DELETE CLUSTER kafka-cluster; DELETE TOPIC u; DESCRIBE TOPIC u", `{Topics:[{TopicID:id2 TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."} {Topic:"t"} {} {Topic:"u" TopicID:id2}]}`},
		},
	},
	{
		name: "CreatePartitions", suffice: []string{"ALTER TOPIC t; ALTER TOPIC u"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrCreatePartitionsRequest()
			req.Version = 3
			for _, name := range []string{"twice", "t", "u", "twice"} {
				req.Topics = append(req.Topics, kmsg.CreatePartitionsRequestTopic{Topic: name, Count: 3})
			}
			return req
		},
		served: `{Topics:[{Topic:"twice"} {Topic:"t"} {Topic:"u"} {Topic:"twice"}]}`,
		without: []deniedCase{
			{"ALTER TOPIC t", `{Topics:[{Topic:"t" TOPIC_AUTHORIZATION_FAILED} {Topic:"twice"} {Topic:"u"} {Topic:"twice"}]}`},
			{"ALTER TOPIC u", `{Topics:[{Topic:"u" TOPIC_AUTHORIZATION_FAILED} {Topic:"twice"} {Topic:"t"} {Topic:"twice"}]}`},
		},
	},
}

func metadataRequest(version int16, topics ...string) *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.Topics = version, []kmsg.MetadataRequestTopic{}
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return req
}

// rightsOfRecords has the authorization cases of the APIs that access partition logs.
var rightsOfRecords = []authzCase{
	{
		name: "Produce", suffice: []string{"WRITE TOPIC t; WRITE TOPIC u"},
		req:    func() kmsg.Request { return produceTwoTopics(nil, batch.DefaultHeaderFields(0, -1)) },
		served: `{Topics:[{Topic:"t" Partitions:[{BaseOffset:1 LogStartOffset:0}]} {Topic:"u" Partitions:[{BaseOffset:1 LogStartOffset:0}]}]}`,
		without: []deniedCase{
			{"WRITE TOPIC t", `{Topics:[{Topic:"t" Partitions:[{TOPIC_AUTHORIZATION_FAILED BaseOffset:-1}]} {Topic:"u" Partitions:[{BaseOffset:1 LogStartOffset:0}]}]}`},
			{"WRITE TOPIC u", `{Topics:[{Topic:"t" Partitions:[{BaseOffset:1 LogStartOffset:0}]} {Topic:"u" Partitions:[{TOPIC_AUTHORIZATION_FAILED BaseOffset:-1}]}]}`},
		},
	},
	{
		name: "Produce that skips offsets", suffice: []string{"WRITE TOPIC t; ALTER_CONFIGS TOPIC t"},
		req: func() kmsg.Request {
			b := batch.NewEmptyBatch(batch.DefaultHeaderFields(0, -1), 9, batch.NoTimestamp)
			b.SetAppendCondition(1)
			return produceOf(9, -1, "t", kafkaid.ID{}, b)
		},
		served: `{Topics:[{Topic:"t" Partitions:[{BaseOffset:1 LogStartOffset:0}]}]}`,
		without: []deniedCase{
			{"WRITE TOPIC t", `{Topics:[{Topic:"t" Partitions:[{TOPIC_AUTHORIZATION_FAILED BaseOffset:-1}]}]}`},
			{"ALTER_CONFIGS TOPIC t", `{Topics:[{Topic:"t" Partitions:[{INVALID_RECORD BaseOffset:-1 LogStartOffset:0}]}]}`},
		},
	},
	{
		name: "Produce in a transaction", suffice: []string{"WRITE TOPIC t; WRITE TOPIC u; WRITE TRANSACTIONAL_ID id"},
		req: func() kmsg.Request {
			m := batch.DefaultHeaderFields(0, -1)
			m.ProducerID, m.ProducerEpoch, m.BaseSequence, m.Transactional = 7, 0, 0, true
			return produceTwoTopics(kmsg.StringPtr("id"), m)
		},
		served: `{Topics:[{Topic:"t" Partitions:[{BaseOffset:1 LogStartOffset:0}]} {Topic:"u" Partitions:[{BaseOffset:1 LogStartOffset:0}]}]}`,
		without: []deniedCase{
			{"WRITE TOPIC t", `{Topics:[{Topic:"t" Partitions:[{TOPIC_AUTHORIZATION_FAILED BaseOffset:-1}]} {Topic:"u" Partitions:[{BaseOffset:1 LogStartOffset:0}]}]}`},
			{"WRITE TOPIC u", `{Topics:[{Topic:"t" Partitions:[{BaseOffset:1 LogStartOffset:0}]} {Topic:"u" Partitions:[{TOPIC_AUTHORIZATION_FAILED BaseOffset:-1}]}]}`},
			{"WRITE TRANSACTIONAL_ID id", `{Topics:[{Topic:"t" Partitions:[{TRANSACTIONAL_ID_AUTHORIZATION_FAILED BaseOffset:-1}]} {Topic:"u" Partitions:[{TRANSACTIONAL_ID_AUTHORIZATION_FAILED BaseOffset:-1}]}]}`},
		},
	},
	{
		name: "Fetch", suffice: []string{"READ TOPIC t; READ TOPIC u"},
		req:    func() kmsg.Request { return fetchTwoTopics(12, -1) },
		served: `{Topics:[{Topic:"t" Partitions:[{HighWatermark:1 LastStableOffset:1 LogStartOffset:0 RecordBatches:70 bytes}]} {Topic:"u" Partitions:[{HighWatermark:1 LastStableOffset:1 LogStartOffset:0 RecordBatches:70 bytes}]}]}`,
		without: []deniedCase{
			{"READ TOPIC t", `{Topics:[{Topic:"t" Partitions:[{TOPIC_AUTHORIZATION_FAILED HighWatermark:-1 AbortedTransactions:[] RecordBatches:0 bytes}]} {Topic:"u" Partitions:[{HighWatermark:1 LastStableOffset:1 LogStartOffset:0 RecordBatches:70 bytes}]}]}`},
			{"READ TOPIC u", `{Topics:[{Topic:"t" Partitions:[{HighWatermark:1 LastStableOffset:1 LogStartOffset:0 RecordBatches:70 bytes}]} {Topic:"u" Partitions:[{TOPIC_AUTHORIZATION_FAILED HighWatermark:-1 AbortedTransactions:[] RecordBatches:0 bytes}]}]}`},
		},
	},
	{
		name: "Fetch by id", suffice: []string{"READ TOPIC t; READ TOPIC u"},
		req:    func() kmsg.Request { return fetchTwoTopics(13, -1) },
		served: `{Topics:[{TopicID:id1 Partitions:[{HighWatermark:1 LastStableOffset:1 LogStartOffset:0 RecordBatches:70 bytes}]} {TopicID:id2 Partitions:[{HighWatermark:1 LastStableOffset:1 LogStartOffset:0 RecordBatches:70 bytes}]}]}`,
		without: []deniedCase{
			{"READ TOPIC t", `{Topics:[{TopicID:id1 Partitions:[{TOPIC_AUTHORIZATION_FAILED HighWatermark:-1 AbortedTransactions:[] RecordBatches:0 bytes}]} {TopicID:id2 Partitions:[{HighWatermark:1 LastStableOffset:1 LogStartOffset:0 RecordBatches:70 bytes}]}]}`},
			{"READ TOPIC u", `{Topics:[{TopicID:id1 Partitions:[{HighWatermark:1 LastStableOffset:1 LogStartOffset:0 RecordBatches:70 bytes}]} {TopicID:id2 Partitions:[{TOPIC_AUTHORIZATION_FAILED HighWatermark:-1 AbortedTransactions:[] RecordBatches:0 bytes}]}]}`},
		},
	},
	{
		name: "Fetch of a follower", suffice: []string{"CLUSTER_ACTION CLUSTER kafka-cluster"},
		req: func() kmsg.Request {
			req := fetchTwoTopics(13, 2)
			req.Topics[0].TopicID = kafkaid.ID{3, 0xee}
			req.Topics = req.Topics[:1]
			return req
		},
		served:  `{Topics:[{TopicID:id3 Partitions:[{LastStableOffset:0 LogStartOffset:0 RecordBatches:0 bytes}]}]}`,
		without: []deniedCase{{"CLUSTER_ACTION CLUSTER kafka-cluster", `{Topics:[{TopicID:id3 Partitions:[{TOPIC_AUTHORIZATION_FAILED HighWatermark:-1 AbortedTransactions:[] RecordBatches:0 bytes}]}]}`}},
	},
	{
		name: "ListOffsets", suffice: []string{"DESCRIBE TOPIC t; DESCRIBE TOPIC u"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrListOffsetsRequest()
			req.Version, req.ReplicaID = 7, -1
			for _, name := range []string{"t", "u"} {
				p := kmsg.NewListOffsetsRequestTopicPartition()
				p.Timestamp, p.CurrentLeaderEpoch = -1, -1
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}})
			}
			return req
		},
		served: `{Topics:[{Topic:"t" Partitions:[{Offset:1 LeaderEpoch:5}]} {Topic:"u" Partitions:[{Offset:1 LeaderEpoch:5}]}]}`,
		without: []deniedCase{
			{"DESCRIBE TOPIC t", `{Topics:[{Topic:"u" Partitions:[{Offset:1 LeaderEpoch:5}]} {Topic:"t" Partitions:[{TOPIC_AUTHORIZATION_FAILED}]}]}`},
			{"DESCRIBE TOPIC u", `{Topics:[{Topic:"t" Partitions:[{Offset:1 LeaderEpoch:5}]} {Topic:"u" Partitions:[{TOPIC_AUTHORIZATION_FAILED}]}]}`},
		},
	},
	{
		name: "OffsetForLeaderEpoch", suffice: []string{"DESCRIBE TOPIC t; DESCRIBE TOPIC u", "CLUSTER_ACTION CLUSTER kafka-cluster"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrOffsetForLeaderEpochRequest()
			req.Version, req.ReplicaID = 4, -1
			for _, name := range []string{"t", "u"} {
				p := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
				p.LeaderEpoch = 5
				req.Topics = append(req.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: name, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{p}})
			}
			return req
		},
		served: `{Topics:[{Topic:"t" Partitions:[{LeaderEpoch:5 EndOffset:1}]} {Topic:"u" Partitions:[{LeaderEpoch:5 EndOffset:1}]}]}`,
		without: []deniedCase{
			{"CLUSTER_ACTION CLUSTER kafka-cluster; DESCRIBE TOPIC t", `{Topics:[{Topic:"u" Partitions:[{LeaderEpoch:5 EndOffset:1}]} {Topic:"t" Partitions:[{TOPIC_AUTHORIZATION_FAILED}]}]}`},
			{"CLUSTER_ACTION CLUSTER kafka-cluster; DESCRIBE TOPIC u", `{Topics:[{Topic:"t" Partitions:[{LeaderEpoch:5 EndOffset:1}]} {Topic:"u" Partitions:[{TOPIC_AUTHORIZATION_FAILED}]}]}`},
		},
	},
	{
		name: "DeleteRecords", suffice: []string{"DELETE TOPIC t; DELETE TOPIC u; DELETE TOPIC __consumer_offsets"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrDeleteRecordsRequest()
			req.Version, req.TimeoutMillis = 2, 1000
			for _, name := range []string{"t", "u", config.OffsetsTopic} {
				req.Topics = append(req.Topics, kmsg.DeleteRecordsRequestTopic{
					Topic: name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 0, Offset: 1}, {Partition: 1, Offset: 1}},
				})
			}
			return req
		},
		served: `{Topics:[{Topic:"t" Partitions:[{LowWatermark:1} {Partition:1 LowWatermark:-1 UNKNOWN_TOPIC_OR_PARTITION}]} {Topic:"u" Partitions:[{LowWatermark:1} {Partition:1 LowWatermark:-1 UNKNOWN_TOPIC_OR_PARTITION}]} {Topic:"__consumer_offsets" Partitions:[{LowWatermark:-1 INVALID_TOPIC_EXCEPTION} {Partition:1 LowWatermark:-1 UNKNOWN_TOPIC_OR_PARTITION}]}]}`,
		without: []deniedCase{
			{"DELETE TOPIC t", `{Topics:[{Topic:"t" Partitions:[{LowWatermark:-1 TOPIC_AUTHORIZATION_FAILED} {Partition:1 LowWatermark:-1 TOPIC_AUTHORIZATION_FAILED}]} {Topic:"u" Partitions:[{LowWatermark:1} {Partition:1 LowWatermark:-1 UNKNOWN_TOPIC_OR_PARTITION}]} {Topic:"__consumer_offsets" Partitions:[{LowWatermark:-1 INVALID_TOPIC_EXCEPTION} {Partition:1 LowWatermark:-1 UNKNOWN_TOPIC_OR_PARTITION}]}]}`},
			{"DELETE TOPIC u", `{Topics:[{Topic:"t" Partitions:[{LowWatermark:1} {Partition:1 LowWatermark:-1 UNKNOWN_TOPIC_OR_PARTITION}]} {Topic:"u" Partitions:[{LowWatermark:-1 TOPIC_AUTHORIZATION_FAILED} {Partition:1 LowWatermark:-1 TOPIC_AUTHORIZATION_FAILED}]} {Topic:"__consumer_offsets" Partitions:[{LowWatermark:-1 INVALID_TOPIC_EXCEPTION} {Partition:1 LowWatermark:-1 UNKNOWN_TOPIC_OR_PARTITION}]}]}`},
			{"DELETE TOPIC __consumer_offsets", `{Topics:[{Topic:"t" Partitions:[{LowWatermark:1} {Partition:1 LowWatermark:-1 UNKNOWN_TOPIC_OR_PARTITION}]} {Topic:"u" Partitions:[{LowWatermark:1} {Partition:1 LowWatermark:-1 UNKNOWN_TOPIC_OR_PARTITION}]} {Topic:"__consumer_offsets" Partitions:[{LowWatermark:-1 TOPIC_AUTHORIZATION_FAILED} {Partition:1 LowWatermark:-1 TOPIC_AUTHORIZATION_FAILED}]}]}`},
		},
	},
	{
		name: "DescribeProducers", suffice: []string{"READ TOPIC t; READ TOPIC u; READ TOPIC none"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrDescribeProducersRequest()
			for _, name := range []string{"t", "u", "none", "no name/"} {
				req.Topics = append(req.Topics, kmsg.DescribeProducersRequestTopic{Topic: name, Partitions: []int32{0}})
			}
			return req
		},
		served: `{Topics:[{Topic:"t" Partitions:[{}]} {Topic:"u" Partitions:[{}]} {Topic:"none" Partitions:[{UNKNOWN_TOPIC_OR_PARTITION ErrorMessage:"This server does not host this topic-partition."}]} {Topic:"no name/" Partitions:[{INVALID_TOPIC_EXCEPTION ErrorMessage:"Topic name is invalid: 'no name/' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"}]}]}`,
		without: []deniedCase{
			{"READ TOPIC t", `{Topics:[{Topic:"t" Partitions:[{TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."}]} {Topic:"u" Partitions:[{}]} {Topic:"none" Partitions:[{UNKNOWN_TOPIC_OR_PARTITION ErrorMessage:"This server does not host this topic-partition."}]} {Topic:"no name/" Partitions:[{INVALID_TOPIC_EXCEPTION ErrorMessage:"Topic name is invalid: 'no name/' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"}]}]}`},
			{"READ TOPIC u; READ TOPIC none", `{Topics:[{Topic:"t" Partitions:[{}]} {Topic:"u" Partitions:[{TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."}]} {Topic:"none" Partitions:[{TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."}]} {Topic:"no name/" Partitions:[{INVALID_TOPIC_EXCEPTION ErrorMessage:"Topic name is invalid: 'no name/' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"}]}]}`},
		},
	},
	{
		name: "DescribeLogDirs", suffice: []string{"DESCRIBE CLUSTER kafka-cluster"},
		req: func() kmsg.Request {
			req := kmsg.NewPtrDescribeLogDirsRequest()
			req.Version = 4
			req.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: "r", Partitions: []int32{0}}}
			return req
		},
		served:  `{Dirs:[{Dir:"/data" Topics:[{Topic:"r" Partitions:[{}]}] TotalBytes:1099511627776 UsableBytes:1099511611114}]}`,
		without: []deniedCase{{"DESCRIBE CLUSTER kafka-cluster", `{CLUSTER_AUTHORIZATION_FAILED}`}},
	},
}

// produceTwoTopics returns a Produce request with one record for topic t and one for topic u.
func produceTwoTopics(txn *string, m batch.HeaderFields) *kmsg.ProduceRequest {
	req := produceOf(9, -1, "t", kafkaid.ID{}, batchWithHeader(m, "x"))
	req.TransactionID = txn
	req.Topics = append(req.Topics, produceOf(9, -1, "u", kafkaid.ID{}, batchWithHeader(m, "x")).Topics...)
	return req
}

// fetchTwoTopics returns a Fetch request for topics t and u.
func fetchTwoTopics(version int16, replica int32) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.MaxBytes, req.SessionEpoch = version, replica, 1<<20, -1
	for i, name := range []string{"t", "u"} {
		p := kmsg.NewFetchRequestTopicPartition()
		p.PartitionMaxBytes, p.CurrentLeaderEpoch = 1<<20, -1
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: name, TopicID: kafkaid.ID{byte(i + 1), 0xee}, Partitions: []kmsg.FetchRequestTopicPartition{p}})
	}
	return req
}
