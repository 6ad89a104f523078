package securitytest

import (
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// valueBytes is the size of the record value that produceRequest sends.
const valueBytes = 4000

func produceRequest(name string) kmsg.Request {
	records := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
	records.Append(time.Now().UnixMilli(), nil, make([]byte, valueBytes))
	return &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 5000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: name, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records.Build()}},
	}}}
}

// fetchRequest returns a request that reads a topic from its start and waits up to a minute for
// records.
func fetchRequest(name string) kmsg.Request {
	return &kmsg.FetchRequest{
		Version: 11, ReplicaID: -1, SessionEpoch: -1, MaxWaitMillis: 60_000, MinBytes: 1, MaxBytes: 1 << 20,
		Topics: []kmsg.FetchRequestTopic{{
			Topic: name, Partitions: []kmsg.FetchRequestTopicPartition{{CurrentLeaderEpoch: -1, PartitionMaxBytes: 1 << 20}},
		}},
	}
}

// countFetchedBytes sends a fetchRequest, and returns the size of the records in the response.
func (c *conn) countFetchedBytes() int {
	c.t.Helper()
	partition := c.send(fetchRequest(topic)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	requireNoError(c.t, kerr.ErrorForCode(partition.ErrorCode))
	return len(partition.RecordBatches)
}

func metadataRequest(name string) kmsg.Request {
	return &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
}

func createTopicRequest(name string) kmsg.Request {
	return &kmsg.CreateTopicsRequest{
		Version: 7, TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: -1}},
	}
}

func describeConfigsRequest(kind kmsg.ConfigResourceType, name string) kmsg.Request {
	return &kmsg.DescribeConfigsRequest{
		Version: 4, IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}},
	}
}

// alterSettingRequest returns a request that changes a dynamic setting of node 1.
func alterSettingRequest(name, value string) kmsg.Request {
	return &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: kmsg.IncrementalAlterConfigOpSet, Value: &value}},
	}}}
}

// allowACLRequest returns a request that creates an ACL. The ACL allows the user alice to perform op on
// all resources whose names begin with prefix.
func allowACLRequest(op kmsg.ACLOperation, kind kmsg.ACLResourceType, prefix string) *kmsg.CreateACLsRequest {
	return &kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: kind, ResourceName: prefix, ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed,
		Principal: "User:alice", Host: "*", Operation: op, PermissionType: kmsg.ACLPermissionTypeAllow,
	}}}
}

func quotaRequest(entityType, entity, quota string, limit float64) kmsg.Request {
	return &kmsg.AlterClientQuotasRequest{Version: 1, Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: entityType, Name: &entity}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: quota, Value: limit}},
	}}}
}

func createTokenRequest() kmsg.Request {
	return &kmsg.CreateDelegationTokenRequest{Version: 3, MaxLifetimeMillis: -1}
}

// applyChange sends a request that must succeed. With a single node, the change has taken effect when the
// call returns.
func (c *conn) applyChange(req kmsg.Request) kmsg.Response {
	c.t.Helper()
	resp := c.expect(req, nil)
	synctest.Wait()
	return resp
}

func (c *conn) createToken() *kmsg.CreateDelegationTokenResponse {
	c.t.Helper()
	return c.applyChange(createTokenRequest()).(*kmsg.CreateDelegationTokenResponse)
}
