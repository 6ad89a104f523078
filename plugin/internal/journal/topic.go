package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/leadercheck"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const (
	// AskTimeout is short, because a request to a leader that is cut off delays the turn to the next leader.
	AskTimeout = 3 * time.Second
	// transferTimeout is for a request that carries records or waits for a commit.
	transferTimeout = 10 * time.Second
	fetchBytes      = 1 << 20
)

// Cluster is the Kafka cluster that stores a journal.
type Cluster struct {
	// Request sends a request once, like host.Host.Request.
	Request func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error)
	// Replicas is the replication factor for a new topic. With DefaultReplicas, a controller of Moldau chooses it instead.
	Replicas        int16
	DefaultReplicas bool
	// IsExternal means that the journal's owner runs without a broker, so the cluster may be of any kind.
	IsExternal bool
	Logger     *slog.Logger
}

// ClusterOf returns the cluster of the broker that runs a service.
func ClusterOf(node host.Node) Cluster {
	replicas, isDefault := node.InternalTopicReplicas()
	return Cluster{Request: node.Request, Replicas: replicas, DefaultReplicas: isDefault, Logger: node.Logger}
}

// Topic sends the Kafka requests about the topic of a journal. It tries each request once, and has no state. Any
// goroutine may use it.
type Topic struct {
	Name    string
	Cluster Cluster
	// Reword may be nil. It puts a refusal into the words of the journal's owner.
	Reword func(Refusal) error
}

// Partition is what the metadata says about the topic's only partition. It is zero if there is no topic.
type Partition struct {
	TopicID       kafkaid.ID
	Exists        bool
	Leader, Epoch int32
	Replicas, ISR []int32
}

// Send sends a request once, to a broker id or to host.AnyBroker. The response is nil after an error.
func Send[R kmsg.Response](ctx context.Context, cluster Cluster, to int32, timeout time.Duration, req kmsg.Request) (R, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := cluster.Request(ctx, to, req)
	typed, _ := resp.(R)
	return typed, err
}

var errOtherPartitions = errors.New("the broker has responded for other partitions")

// ErrorOf converts a Kafka error code. A missing right is a final error.
func (t *Topic) ErrorOf(code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if message != nil && err != nil {
		err = fmt.Errorf("%s (%w)", *message, err)
	}
	if code == kerr.TopicAuthorizationFailed.Code || code == kerr.GroupAuthorizationFailed.Code {
		return t.refuse(Refusal{Reason: NotAuthorized, Cause: err})
	}
	return err
}

// Metadata asks any broker for the brokers and for one topic, which it does not create.
func (t *Topic) Metadata(ctx context.Context, name string) (*kmsg.MetadataResponse, error) {
	req := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
	resp, err := Send[*kmsg.MetadataResponse](ctx, t.Cluster, host.AnyBroker, AskTimeout, req)
	if err == nil && len(resp.Topics) != 1 {
		err = errOtherPartitions
	}
	return resp, err
}

// locate finds the partition and its leader.
func (t *Topic) locate(ctx context.Context) (Partition, error) {
	resp, err := t.Metadata(ctx, t.Name)
	if err != nil {
		return Partition{}, err
	}
	found := resp.Topics[0]
	switch {
	case found.ErrorCode == kerr.UnknownTopicOrPartition.Code:
		return Partition{}, nil
	case found.ErrorCode != 0:
		return Partition{}, t.ErrorOf(found.ErrorCode, nil)
	case len(found.Partitions) != 1:
		return Partition{}, t.refuse(Refusal{Reason: ManyPartitions, Number: len(found.Partitions)})
	case found.Partitions[0].Leader < 0:
		return Partition{}, errors.New("it has no leader")
	}
	p := found.Partitions[0]
	return Partition{found.TopicID, true, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR}, nil
}

const (
	// latestOffset and earliestOffset are the timestamps with which ListOffsets asks for the end and the start of a log.
	latestOffset, earliestOffset = -1, -2
	// asConsumer is the replica id of a client that is not a broker.
	asConsumer = -1
)

// listOffset asks the leader for latestOffset or earliestOffset.
func (t *Topic) listOffset(ctx context.Context, p Partition, timestamp int64) (int64, error) {
	req := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: asConsumer, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: t.Name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: p.Epoch, Timestamp: timestamp}}},
	}}
	resp, err := Send[*kmsg.ListOffsetsResponse](ctx, t.Cluster, p.Leader, AskTimeout, req)
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, errOtherPartitions
	}
	found := resp.Topics[0].Partitions[0]
	return found.Offset, t.ErrorOf(found.ErrorCode, nil)
}

// ConfirmLeader returns nil if the other replicas confirm that p.Leader still leads the partition. Call it after reading
// the high watermark, because a replaced leader reports an old one.
func (t *Topic) ConfirmLeader(ctx context.Context, p Partition) error {
	send := func(ctx context.Context, to int32, req kmsg.Request) (kmsg.Response, error) {
		return Send[kmsg.Response](ctx, t.Cluster, to, AskTimeout, req)
	}
	return leadercheck.Confirm(ctx, send, leadercheck.Claim{Topic: t.Name, Leader: p.Leader, Epoch: p.Epoch, Replicas: p.Replicas, ISR: p.ISR})[0]
}

// errDiverged means that the leader lacks records that were read before.
var errDiverged = errors.New("the leader's log is shorter than what was read")

// fetch returns the committed batches from an offset on. lastEpoch is that of the batch before the offset, or -1.
func (t *Topic) fetch(ctx context.Context, p Partition, offset int64, lastEpoch int32) (batches []batch.Batch, err error) {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.MaxBytes, req.SessionEpoch = 13, asConsumer, fetchBytes, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: t.Name, TopicID: p.TopicID, Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}}}
	wanted := &req.Topics[0].Partitions[0]
	wanted.CurrentLeaderEpoch, wanted.FetchOffset, wanted.LastFetchedEpoch, wanted.PartitionMaxBytes = p.Epoch, offset, lastEpoch, fetchBytes
	resp, err := Send[*kmsg.FetchResponse](ctx, t.Cluster, p.Leader, transferTimeout, req)
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, cmp.Or(kerr.ErrorForCode(resp.ErrorCode), errOtherPartitions)
	}
	found := resp.Topics[0].Partitions[0]
	if found.ErrorCode == 0 && found.DivergingEpoch.EndOffset >= 0 {
		return nil, errDiverged
	}
	for rest := found.RecordBatches; len(rest) > 0; {
		var b batch.Batch
		if b, rest, err = batch.ParseStored(rest); err == nil {
			err = b.CheckCRC()
		}
		if err != nil && len(batches) == 0 {
			return nil, err
		}
		if err != nil { // Usually the last batch is cut off. The next fetch begins with it.
			break
		}
		batches = append(batches, b)
	}
	return batches, t.ErrorOf(found.ErrorCode, nil)
}

// errConflict means that the log does not end at the offset that an append has named. Nothing was appended.
var errConflict = errors.New("a concurrent write came first")

// appendAt appends a batch if the log ends at the offset, and waits for the commit. After any error but
// errConflict and a final one, the batch may be in the log.
func (t *Topic) appendAt(ctx context.Context, p Partition, offset int64, b batch.Batch) error {
	b = slices.Clone(b) // A local leader changes it in place.
	b.SetAppendCondition(offset)
	req := &kmsg.ProduceRequest{Version: 13, Acks: -1, TimeoutMillis: int32(AskTimeout.Milliseconds()), Topics: []kmsg.ProduceRequestTopic{
		{Topic: t.Name, TopicID: p.TopicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b}}},
	}}
	resp, err := Send[*kmsg.ProduceResponse](ctx, t.Cluster, p.Leader, 2*AskTimeout, req)
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return errOtherPartitions
	}
	switch result := resp.Topics[0].Partitions[0]; result.ErrorCode {
	case kerr.OffsetOutOfRange.Code:
		return errConflict
	case kerr.InvalidRecord.Code:
		return t.refuse(Refusal{Reason: NoCondition, Number: int(p.Leader)})
	case kerr.PolicyViolation.Code:
		return t.refuse(Refusal{Reason: Mirrored})
	case kerr.MessageTooLarge.Code, kerr.RecordListTooLarge.Code:
		return t.refuse(Refusal{Reason: TooLarge, Number: len(b)})
	default:
		return t.ErrorOf(result.ErrorCode, result.ErrorMessage)
	}
}

// create creates the topic. With validateOnly it only asks the controller, which knows of a topic before the
// brokers do. The error is kerr.TopicAlreadyExists if there is one.
func (t *Topic) create(ctx context.Context, validateOnly bool) error {
	err := t.createWithReplicas(ctx, t.Cluster.Replicas, validateOnly)
	if !t.Cluster.IsExternal || !errors.Is(err, kerr.InvalidReplicationFactor) {
		return err
	}
	// The controller is asked first, because it also counts the brokers that are down.
	resp, err := t.Metadata(ctx, t.Name)
	if err != nil {
		return err
	}
	return t.createWithReplicas(ctx, int16(min(int(t.Cluster.Replicas), len(resp.Brokers))), validateOnly)
}

func (t *Topic) createWithReplicas(ctx context.Context, replicas int16, validateOnly bool) error {
	wanted := kmsg.CreateTopicsRequestTopic{Topic: t.Name, NumPartitions: 1, ReplicationFactor: replicas}
	if t.Cluster.DefaultReplicas {
		wanted.UnknownTags.Set(tagged.DefaultReplicas, nil)
	}
	for _, c := range config.JournalSettings(t.Name, int(replicas)) {
		wanted.Configs = append(wanted.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c[0], Value: &c[1]})
	}
	req := &kmsg.CreateTopicsRequest{
		Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{wanted}, TimeoutMillis: int32(AskTimeout.Milliseconds()), ValidateOnly: validateOnly,
	}
	resp, err := Send[*kmsg.CreateTopicsResponse](ctx, t.Cluster, host.AnyBroker, 2*AskTimeout, req)
	if err != nil {
		return fmt.Errorf("the controller does not respond: %w", err)
	}
	if len(resp.Topics) != 1 {
		return errOtherPartitions
	}
	result := resp.Topics[0]
	if err := kerr.ErrorForCode(result.ErrorCode); validateOnly && !errors.Is(err, kerr.TopicAlreadyExists) && !kerr.IsRetriable(err) {
		return nil // It cannot be created now, but it does not exist either.
	}
	return t.ErrorOf(result.ErrorCode, result.ErrorMessage)
}

// checkSettings refuses a mirror, and a topic whose retention deletes records. It returns the result of missingSettings.
func (t *Topic) checkSettings(ctx context.Context, p Partition) (missing []string, err error) {
	req := &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.Name,
		ConfigNames: []string{config.CleanupPolicy, config.FlushMessages, config.MinInsyncReplicas, config.UncleanLeaderElection, config.Mirror},
	}}}
	resp, err := Send[*kmsg.DescribeConfigsResponse](ctx, t.Cluster, host.AnyBroker, AskTimeout, req)
	if err != nil {
		return nil, err
	}
	has := map[string]string{}
	for _, r := range resp.Resources {
		for _, c := range r.Configs {
			if c.Value != nil {
				has[c.Name] = *c.Value
			}
		}
		err = cmp.Or(err, t.ErrorOf(r.ErrorCode, nil))
	}
	if has[config.Mirror] != "" { // First, because its other settings cannot be mended here.
		return nil, t.refuse(Refusal{Reason: Mirrored})
	}
	if policy := has[config.CleanupPolicy]; slices.Contains(config.SplitList(policy), "delete") {
		return nil, t.refuse(Refusal{Reason: HasRetention, Policy: policy})
	}
	return missingSettings(has, len(p.Replicas)), err
}

// missingSettings returns the settings, as NAME=VALUE, that the topic needs so that one fault cannot lose a committed
// write. A topic that another program has created usually lacks them.
func missingSettings(has map[string]string, replicas int) (needed []string) {
	if n, err := strconv.ParseInt(has[config.FlushMessages], 10, 64); err == nil && n > 1 {
		needed = append(needed, config.FlushMessages+"=1")
	}
	if replicas >= 3 && has[config.MinInsyncReplicas] == "1" {
		needed = append(needed, config.MinInsyncReplicas+"=2")
	}
	if replicas > 1 && has[config.UncleanLeaderElection] == "true" {
		needed = append(needed, config.UncleanLeaderElection+"=false")
	}
	return needed
}
