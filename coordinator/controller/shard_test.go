package controller

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

const testCluster = "4L6g3nShT-eMCtK--X86sw"

// cluster is a controller with an in-memory log. Its methods send requests as brokers and clients
// would.
type cluster struct {
	*coordtest.ShardSimulator
	t      testing.TB
	images []*Image // All published images, oldest first.
	epochs map[int32]int64
}

// newCluster starts a controller and registers and unfences brokers 1 to n.
func newCluster(t testing.TB, n int, adjust ...func(*Config)) *cluster {
	c := &cluster{t: t, epochs: map[int32]int64{}}
	cfg := Config{ClusterID: testCluster, NodeID: 1, Schema: KafkaConfigSchema{}}
	for _, f := range adjust {
		f(&cfg)
	}
	if cfg.Publish == nil {
		cfg.Publish = func(im *Image) { c.images = append(c.images, im) }
	}
	c.ShardSimulator = coordtest.NewShardSimulator(func() coordinator.Shard { return New(cfg) }, 1)
	for id := int32(1); id <= int32(n); id++ {
		c.startBroker(id)
	}
	return c
}

func (c *cluster) shard() *Shard { return c.Shard().(*Shard) }

// image returns the most recently published image.
func (c *cluster) image() *Image {
	if len(c.images) == 0 {
		c.t.Fatal("no image was published")
	}
	return c.images[len(c.images)-1]
}

// mustSend sends a request to the controller and returns the response. It fails the test if the response
// does not come immediately.
func mustSend[R kmsg.Response](c *cluster, req kmsg.Request) R {
	c.t.Helper()
	return mustSendClientRequest[R](c, ClientRequest{Body: req})
}

func mustSendClientRequest[R kmsg.Response](c *cluster, req ClientRequest) R {
	c.t.Helper()
	reply, ok := c.SubmitAndGetReply(req)
	if !ok || reply.Err != nil {
		c.t.Fatalf("%T: answered %v, %v", req.Body, ok, reply.Err)
	}
	return reply.Body.(R)
}

// registrationRequest returns a registration request for the broker id. run becomes the first byte of the
// incarnation ID.
func registrationRequest(id int32, run byte) *kmsg.BrokerRegistrationRequest {
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version = 4
	req.BrokerID, req.ClusterID = id, testCluster
	req.IncarnationID = kafkaid.ID{run, byte(id)}
	req.LogDirs = [][16]byte{{0xd1, byte(id)}}
	req.PreviousBrokerEpoch = -1
	req.Listeners = append(req.Listeners, kmsg.BrokerRegistrationRequestListener{Name: "PLAINTEXT", Host: fmt.Sprintf("b%d.example", id), Port: 9092})
	for name, r := range SupportedFeatures() {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: name, MinSupportedVersion: r.Min, MaxSupportedVersion: r.Max})
	}
	return req
}

// heartbeat sends a heartbeat from the broker id, which reports that it has read the whole metadata log.
// The adjust functions may change the request.
func (c *cluster) heartbeat(id int32, adjust ...func(*kmsg.BrokerHeartbeatRequest)) *kmsg.BrokerHeartbeatResponse {
	c.t.Helper()
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version = 1
	req.BrokerID, req.BrokerEpoch, req.CurrentMetadataOffset = id, c.epochs[id], c.Log.LogEndOffset()-1
	for _, f := range adjust {
		f(req)
	}
	return mustSend[*kmsg.BrokerHeartbeatResponse](c, req)
}

// startBroker registers and unfences a broker.
func (c *cluster) startBroker(id int32) {
	c.t.Helper()
	resp := mustSend[*kmsg.BrokerRegistrationResponse](c, registrationRequest(id, 1))
	if resp.ErrorCode != 0 {
		c.t.Fatalf("registering broker %d: error %d", id, resp.ErrorCode)
	}
	c.epochs[id] = resp.BrokerEpoch
	if resp := c.heartbeat(id); resp.ErrorCode != 0 || resp.IsFenced {
		c.t.Fatalf("unfencing broker %d: %+v", id, resp)
	}
}

// newTopic returns a topic for a CreateTopics request. Each config has the form KEY=VALUE, or only
// KEY for a null value.
func newTopic(name string, partitions int32, factor int16, configs ...string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, partitions, factor
	for _, kv := range configs {
		c := kmsg.NewCreateTopicsRequestTopicConfig()
		key, value, ok := strings.Cut(kv, "=")
		if c.Name = key; ok {
			c.Value = &value
		}
		t.Configs = append(t.Configs, c)
	}
	return t
}

// newAssignedTopic returns a topic with a manual replica assignment for a CreateTopics request. parts maps
// partition IDs to replicas, and order lists the partition IDs that the request contains.
func newAssignedTopic(name string, parts map[int32][]int32, order ...int32) kmsg.CreateTopicsRequestTopic {
	t := newTopic(name, -1, -1)
	for _, id := range order {
		t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: id, Replicas: parts[id]})
	}
	return t
}

func createTopicsRequest(topics ...kmsg.CreateTopicsRequestTopic) *kmsg.CreateTopicsRequest {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 7
	req.Topics = topics
	return req
}

func updateFeatureRequest(name string, level int16, kind int8) *kmsg.UpdateFeaturesRequest {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.Version = 2
	req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: name, MaxVersionLevel: level, UpgradeType: kind}}
	return req
}

func reassignRequest(topic string, partition int32, replicas []int32) *kmsg.AlterPartitionAssignmentsRequest {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: partition, Replicas: replicas}},
	}}
	return req
}

func isrRequest(broker int32, epoch int64, topic kafkaid.ID, p ...kmsg.AlterPartitionRequestTopicPartition) *kmsg.AlterPartitionRequest {
	return &kmsg.AlterPartitionRequest{Version: 3, BrokerID: broker, BrokerEpoch: epoch, Topics: []kmsg.AlterPartitionRequestTopic{{TopicID: topic, Partitions: p}}}
}

// createTopics creates topics, and fails the test on an error.
func (c *cluster) createTopics(topics ...kmsg.CreateTopicsRequestTopic) {
	c.t.Helper()
	for _, t := range mustSend[*kmsg.CreateTopicsResponse](c, createTopicsRequest(topics...)).Topics {
		if t.ErrorCode != 0 {
			c.t.Fatalf("creating %s: %d %s", t.Topic, t.ErrorCode, stringOrNull(t.ErrorMessage))
		}
	}
}

func (c *cluster) partition(topic string, id int32) *Partition {
	c.t.Helper()
	p, ok := c.image().Partition(topic, id)
	if !ok {
		c.t.Fatalf("no partition %s-%d", topic, id)
	}
	return p
}

func stringOrNull(s *string) string {
	if s == nil {
		return "<null>"
	}
	return *s
}

// formatSnapshot formats the records of a snapshot of s, one record on each line.
func formatSnapshot(s *clusterState) string {
	var out strings.Builder
	for r := range s.snapshotRecords() {
		fmt.Fprintln(&out, formatRecord(r))
	}
	return out.String()
}

func formatRecord(r metadata.Record) string {
	body, err := json.Marshal(r)
	if err != nil { // JSON cannot encode a quota that is NaN.
		body = fmt.Appendf(nil, "%x", metadata.EncodeRecord(r, r.RecordType().MaxVersion()))
	}
	return r.RecordType().String() + " " + string(body)
}

// dumpState formats all fields of s as text. It reads the fields directly instead of using snapshot
// records, so that a comparison reveals anything that a snapshot omits.
func dumpState(s *clusterState) string {
	var out strings.Builder
	line := func(v any) {
		text, err := json.Marshal(v)
		if err != nil { // JSON cannot encode a quota that is NaN.
			text = fmt.Appendf(nil, "%+v", v)
		}
		fmt.Fprintf(&out, "%T %s\n", v, text)
	}
	line(s.level)
	line(s.producerID)
	for name, level := range s.features.Scan {
		line([]any{name, level})
	}
	for b := range btreeValues(s.brokers) {
		line(b)
	}
	for c := range btreeValues(s.controllers) {
		line(c)
	}
	for t := range btreeValues(s.topics) {
		line([]any{t.Name, t.ID, len(t.Partitions)})
		for _, p := range t.Partitions {
			n := *p // Treat nil and empty lists as equal.
			n.ISR, n.Adding, n.Removing = nilIfEmpty(n.ISR), nilIfEmpty(n.Adding), nilIfEmpty(n.Removing)
			n.ELR, n.LastKnownELR = nilIfEmpty(n.ELR), nilIfEmpty(n.LastKnownELR)
			line(n)
		}
	}
	for key, set := range s.configs.Scan {
		line([]any{key, set})
	}
	for r := range btreeValues(s.quotas) {
		line(r)
	}
	for r := range btreeValues(s.acls) {
		line(r)
	}
	for r := range btreeValues(s.credentials) {
		line(r)
	}
	for r := range btreeValues(s.tokens) {
		line(r)
	}
	return out.String()
}

// TestBootstrap checks that a new cluster starts with the same records as Apache Kafka 4.2.2, and
// that a failover does not write them again. Kafka's records are in
// protocol/metadata/testdata/kafka-4.2.2-log.txt.
func TestBootstrap(t *testing.T) {
	c := newCluster(t, 0)
	want := strings.Join([]string{
		`FEATURE_LEVEL_RECORD {"Name":"metadata.version","FeatureLevel":29}`,
		`FEATURE_LEVEL_RECORD {"Name":"eligible.leader.replicas.version","FeatureLevel":1}`,
		`FEATURE_LEVEL_RECORD {"Name":"group.version","FeatureLevel":1}`,
		`FEATURE_LEVEL_RECORD {"Name":"share.version","FeatureLevel":1}`,
		`FEATURE_LEVEL_RECORD {"Name":"streams.version","FeatureLevel":1}`,
		`FEATURE_LEVEL_RECORD {"Name":"transaction.version","FeatureLevel":2}`,
		`CONFIG_RECORD {"ResourceType":4,"ResourceName":"","Name":"min.insync.replicas","Value":"1"}`,
	}, "\n") + "\n"
	if got := formatSnapshot(&c.image().state); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	if got := c.Log.LogEndOffset(); got != 9 { // The 7 records, plus the begin and end of their transaction.
		t.Errorf("the log ends at %d, want 9", got)
	}
	c.Failover()
	if got := c.Log.LogEndOffset(); got != 9 {
		t.Errorf("after failover the log ends at %d: it was bootstrapped twice", got)
	}
}

func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 1)) }
