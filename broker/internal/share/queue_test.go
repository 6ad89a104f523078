package share_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const (
	topic = "jobs"
	group = "workers"
)

// queueCluster is a test cluster in a synctest bubble. It has one topic, and a share group that starts at
// the earliest offset.
type queueCluster struct {
	*brokertest.Cluster
	t          *testing.T
	admin      *kgo.Client
	topicID    kafkaid.ID
	partitions int
}

func runWithQueue(t *testing.T, partitions int, test func(*queueCluster), options ...brokertest.Option) {
	synctest.Test(t, func(t *testing.T) {
		q := &queueCluster{Cluster: brokertest.Start(t, append(options, brokertest.Topic(topic, partitions))...), t: t, partitions: partitions}
		q.admin = q.newClient()
		topics, err := kadm.NewClient(q.admin).ListTopics(t.Context(), topic)
		q.requireNoError(err)
		q.topicID = kafkaid.ID(topics[topic].ID)
		q.configureGroup("share.auto.offset.reset=earliest")
		// A first member makes the coordinator create the state of the partitions.
		first := q.newClient(kgo.ShareGroup(group), kgo.ConsumeTopics(topic))
		time.Sleep(15 * time.Second)
		first.Close()
		synctest.Wait()
		test(q)
	})
}

func (q *queueCluster) requireNoError(err error) {
	q.t.Helper()
	if err != nil {
		q.t.Fatal(err)
	}
}

func (q *queueCluster) expectEqual(got, want string) {
	q.t.Helper()
	if got != want {
		q.t.Fatalf("got %q, want %q", got, want)
	}
}

func (q *queueCluster) newClient(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(q.Addrs()...), kgo.Dialer(q.Dial), kgo.ConnIdleTimeout(10*time.Minute), kgo.RequestTimeoutOverhead(30*time.Second))...)
	q.requireNoError(err)
	q.t.Cleanup(client.Close)
	return client
}

func (q *queueCluster) configureGroup(settings ...string) {
	q.configure(kmsg.ConfigResourceTypeGroupConfig, group, settings...)
}

func (q *queueCluster) configure(kind kmsg.ConfigResourceType, name string, settings ...string) {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: &value})
	}
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}).RequestWith(q.t.Context(), q.admin)
	q.requireNoError(err)
	q.requireNoError(kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

// produce writes the values to the partition as one batch.
func (q *queueCluster) produce(partition int32, values ...string) {
	var records []brokertest.Record
	for _, v := range values {
		records = append(records, brokertest.Record{Partition: partition, Value: []byte(v)})
	}
	q.Produce(topic, records...)
}

// member is a share group member that sends raw requests to the leader of partition 0.
type member struct {
	q       *queueCluster
	client  *kgo.Client
	leader  *kgo.Broker
	request kmsg.ShareFetchRequest // The next fetch.
}

func (q *queueCluster) newMember(id string) *member {
	client, partitions := q.newClient(), make([]kmsg.ShareFetchRequestTopicPartition, q.partitions)
	for i := range partitions {
		partitions[i].Partition = int32(i)
	}
	return &member{q, client, client.Broker(q.Leader(topic, 0)), kmsg.ShareFetchRequest{
		GroupID: new(group), MemberID: &id, MaxWaitMillis: 5000, MinBytes: 1, MaxBytes: 1 << 20, BatchSize: 500, ShareAcquireMode: 1,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: q.topicID, Partitions: partitions}},
	}}
}

func appendErrorName(words []string, code int16) []string {
	if code == 0 {
		return words
	}
	return append(words, kerr.TypedErrorForCode(code).Message)
}

// fetch sends a ShareFetch request and returns the response as text. The text has the names of
// errors, and each acquired record in the form value#deliveryCount.
func (m *member) fetch(maxRecords int32) string {
	req := m.request
	req.MaxRecords = maxRecords
	m.request.ShareSessionEpoch++
	resp, err := req.RequestWith(m.q.t.Context(), m.leader)
	if err != nil {
		return err.Error()
	}
	words := appendErrorName(nil, resp.ErrorCode)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			words = appendErrorName(words, p.ErrorCode)
			records, err := brokertest.BatchRecords(p.Records)
			if err != nil {
				return err.Error()
			}
			for _, r := range records {
				for _, a := range p.AcquiredRecords {
					if a.FirstOffset <= r.Offset && r.Offset <= a.LastOffset {
						words = append(words, fmt.Sprintf("%s#%d", r.Value, a.DeliveryCount))
					}
				}
			}
		}
	}
	return strings.Join(words, " ")
}

// acknowledgeWithNextFetch adds the acknowledgement of one offset of partition 0 to the member's fetch request.
func (m *member) acknowledgeWithNextFetch(offset int64, ackType int8) {
	m.request.Topics[0].Partitions[0].AcknowledgementBatches = []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
		{FirstOffset: offset, LastOffset: offset, AcknowledgeTypes: []int8{ackType}},
	}
}

// startFetch sends a fetch in the background, and returns once the fetch has finished or is waiting
// at the broker. The channel receives the result.
func (m *member) startFetch(maxRecords int32) <-chan string {
	result := make(chan string, 1)
	go func() { result <- m.fetch(maxRecords) }()
	synctest.Wait()
	return result
}

// pollFetchResult returns the result of a background fetch if that fetch can finish without time passing.
// Otherwise it returns "waiting".
func pollFetchResult(result <-chan string) string {
	if synctest.Wait(); len(result) == 0 {
		return "waiting"
	}
	return <-result
}

// acknowledge acknowledges consecutive offsets of partition 0, and returns the name of the error.
func (m *member) acknowledge(first int64, types ...int8) string {
	batches := []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{FirstOffset: first, LastOffset: first + int64(len(types)) - 1, AcknowledgeTypes: types}}
	req := kmsg.ShareAcknowledgeRequest{
		GroupID: new(group), MemberID: m.request.MemberID, ShareSessionEpoch: m.request.ShareSessionEpoch, IsRenewAck: true,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: m.q.topicID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: batches}}}},
	}
	m.request.ShareSessionEpoch++
	resp, err := req.RequestWith(m.q.t.Context(), m.leader)
	m.q.requireNoError(err)
	m.q.requireNoError(kerr.ErrorForCode(resp.ErrorCode))
	return strings.Join(appendErrorName(nil, resp.Topics[0].Partitions[0].ErrorCode), "")
}
