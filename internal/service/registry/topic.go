package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/service/registry/state"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// askTimeout is short, because a request to a leader that is cut off delays the turn to the next leader.
	askTimeout = 3 * time.Second
	// transferTimeout is for a request that carries records or waits for a commit.
	transferTimeout = 10 * time.Second
	fetchBytes      = 1 << 20
	// maxBatchBytes is enough for the tombstones of a subject with 100,000 versions.
	maxBatchBytes = 16 << 20
)

// topic sends the Kafka requests about the topic of schemas. It tries each request once, and has no state.
type topic struct {
	name string
	node broker.NodeAccess
}

// partition is what the metadata says about the topic's only partition. It is zero if there is no topic.
type partition struct {
	topicID       [16]byte
	exists        bool
	leader, epoch int32
	replicas, isr []int32
}

func send[R kmsg.Response](ctx context.Context, t *topic, to int32, timeout time.Duration, req kmsg.Request) (R, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := t.node.Request(ctx, to, req)
	typed, _ := resp.(R) // It is nil after an error.
	return typed, err
}

var errOtherPartitions = errors.New("the broker has answered for other partitions")

// errorOf converts a Kafka error code. A *state.Error means that another try would not help.
func (t *topic) errorOf(code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if message != nil && err != nil {
		err = fmt.Errorf("%s (%w)", *message, err)
	}
	if code == kerr.TopicAuthorizationFailed.Code || code == kerr.GroupAuthorizationFailed.Code {
		return state.Errorf(state.StoreFailed, "The registry's own principal needs Create, Read, Write and DescribeConfigs on the topic %s, "+
			"and Describe on the group %s: %v", t.name, t.node.Settings(config.RegistryGroup), err)
	}
	return err
}

func (t *topic) metadata(ctx context.Context, name string) (*kmsg.MetadataResponse, error) {
	req := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
	resp, err := send[*kmsg.MetadataResponse](ctx, t, broker.AnyBroker, askTimeout, req)
	if err == nil && len(resp.Topics) != 1 {
		err = errOtherPartitions
	}
	return resp, err
}

// locate finds the partition and its leader.
func (t *topic) locate(ctx context.Context) (partition, error) {
	resp, err := t.metadata(ctx, t.name)
	if err != nil {
		return partition{}, err
	}
	found := resp.Topics[0]
	switch {
	case found.ErrorCode == kerr.UnknownTopicOrPartition.Code:
		return partition{}, nil
	case found.ErrorCode != 0:
		return partition{}, t.errorOf(found.ErrorCode, nil)
	case len(found.Partitions) != 1:
		return partition{}, state.Errorf(state.StoreFailed, "The topic %s has %d partitions, but the order of schemas needs exactly one. "+
			"If the topic is empty, delete it. Otherwise name another topic in %s.", t.name, len(found.Partitions), config.RegistryTopic)
	case found.Partitions[0].Leader < 0:
		return partition{}, errors.New("it has no leader")
	}
	p := found.Partitions[0]
	return partition{found.TopicID, true, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR}, nil
}

// The timestamps and the replica ids of ListOffsets that have a special meaning.
const (
	latestOffset, earliestOffset = -1, -2
	asConsumer, asDebugger       = -1, -2 // A follower answers only a debugger.
)

func (t *topic) listOffset(ctx context.Context, p partition, to, replicaID int32, timestamp int64) (int64, error) {
	req := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: replicaID, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: t.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: p.epoch, Timestamp: timestamp}}},
	}}
	resp, err := send[*kmsg.ListOffsetsResponse](ctx, t, to, askTimeout, req)
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, errOtherPartitions
	}
	found := resp.Topics[0].Partitions[0]
	return found.Offset, t.errorOf(found.ErrorCode, nil)
}

// confirmLeader returns nil if half of the replicas know of no newer leader. A leader that is cut off does not
// know that it was replaced, and gives an old high watermark. With three replicas and min.insync.replicas=2, a
// newer leader can commit only with both others, so one of them is proof.
//
// It is not enough to ask the in-sync replicas, because old metadata may list only the leader.
func (t *topic) confirmLeader(ctx context.Context, p partition) error {
	answers, asked := make(chan error, len(p.replicas)), 0
	for _, id := range p.replicas {
		if id != p.leader {
			asked++
			go func() {
				// Let a slow answer arrive, because canceling the request would close the connection.
				_, err := t.listOffset(context.WithoutCancel(ctx), p, id, asDebugger, latestOffset)
				answers <- err
			}()
		}
	}
	missing := max((len(p.replicas)+1)/2, min(len(p.isr), 2)) - 1 // The leader has confirmed itself.
	for ; missing > 0; asked-- {
		var err error
		select {
		case err = <-answers:
		case <-ctx.Done():
			err, asked = errors.New("they do not answer"), 0
		}
		if err == nil || errors.Is(err, kerr.UnknownLeaderEpoch) {
			missing--
		} else if asked <= missing || errors.Is(err, kerr.FencedLeaderEpoch) {
			return fmt.Errorf("the other replicas do not confirm that broker %d is the leader: %w", p.leader, err)
		}
	}
	return nil
}

// errDiverged means that the leader lacks records that were read before.
var errDiverged = errors.New("the leader's log is shorter than what was read")

// fetch returns the committed batches from an offset on. lastEpoch is that of the batch before the offset, or -1.
func (t *topic) fetch(ctx context.Context, p partition, offset int64, lastEpoch int32) (batches []batch.Batch, err error) {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.MaxBytes, req.SessionEpoch = 13, asConsumer, fetchBytes, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: t.name, TopicID: p.topicID, Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}}}
	wanted := &req.Topics[0].Partitions[0]
	wanted.CurrentLeaderEpoch, wanted.FetchOffset, wanted.LastFetchedEpoch, wanted.PartitionMaxBytes = p.epoch, offset, lastEpoch, fetchBytes
	resp, err := send[*kmsg.FetchResponse](ctx, t, p.leader, transferTimeout, req)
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
	return batches, t.errorOf(found.ErrorCode, nil)
}

// errConflict means that the log does not end at the offset that an append has named. Nothing was appended.
var errConflict = errors.New("another write has come first")

// appendAt appends a batch if the log ends at the offset, and waits for the commit. After any error but
// errConflict and a *state.Error, the batch may be in the log.
func (t *topic) appendAt(ctx context.Context, p partition, offset int64, b batch.Batch) error {
	b = slices.Clone(b) // A local leader changes it in place.
	b.SetAppendCondition(offset)
	req := &kmsg.ProduceRequest{Version: 13, Acks: -1, TimeoutMillis: int32(askTimeout.Milliseconds()), Topics: []kmsg.ProduceRequestTopic{
		{Topic: t.name, TopicID: p.topicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b}}},
	}}
	resp, err := send[*kmsg.ProduceResponse](ctx, t, p.leader, 2*askTimeout, req)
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
		return t.newNoConditionError(p)
	case kerr.MessageTooLarge.Code, kerr.RecordListTooLarge.Code:
		return state.Errorf(state.TooLarge, "The change has %d bytes, which is more than max.message.bytes of the topic %s.", len(b), t.name)
	default:
		return t.errorOf(result.ErrorCode, result.ErrorMessage)
	}
}

func (t *topic) newNoConditionError(p partition) error {
	return state.Errorf(state.NotPermitted, "The registry is read-only, because broker %d leads the topic %s and has no conditional append. "+
		"Without it, an id could be given twice. Let a Moldau broker of this release or a later one lead the topic.", p.leader, t.name)
}

// create creates the topic. With validateOnly it only asks the controller, which knows of a topic before the
// brokers do. The error is kerr.TopicAlreadyExists if there is one.
func (t *topic) create(ctx context.Context, validateOnly bool) error {
	replicas := t.node.Replicas
	if t.node.FewerReplicas {
		resp, err := t.metadata(ctx, t.name)
		if err != nil {
			return err
		}
		replicas = int16(min(int(replicas), len(resp.Brokers)))
	}
	wanted := kmsg.CreateTopicsRequestTopic{Topic: t.name, NumPartitions: 1, ReplicationFactor: replicas}
	// An id that is lost and given again makes records unreadable, so these settings do not follow the broker's.
	for _, c := range [][2]string{
		{config.CleanupPolicy, "compact"},
		{config.FlushMessages, "1"},
		{config.MinInsyncReplicas, strconv.Itoa(int(min(max(replicas-1, 1), 2)))},
		{config.UncleanLeaderElection, "false"},
		{config.MaxMessageBytes, strconv.Itoa(maxBatchBytes)},
	} {
		wanted.Configs = append(wanted.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c[0], Value: &c[1]})
	}
	req := &kmsg.CreateTopicsRequest{
		Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{wanted}, TimeoutMillis: int32(askTimeout.Milliseconds()), ValidateOnly: validateOnly,
	}
	resp, err := send[*kmsg.CreateTopicsResponse](ctx, t, broker.AnyBroker, 2*askTimeout, req)
	if err != nil {
		return fmt.Errorf("the controller does not answer: %w", err)
	}
	if len(resp.Topics) != 1 {
		return errOtherPartitions
	}
	result := resp.Topics[0]
	if err := kerr.ErrorForCode(result.ErrorCode); validateOnly && !errors.Is(err, kerr.TopicAlreadyExists) && !kerr.IsRetriable(err) {
		return nil // It cannot be created now, but it does not exist either.
	}
	return t.errorOf(result.ErrorCode, result.ErrorMessage)
}

// checkSettings refuses a topic whose retention deletes schemas. It returns the result of missingSettings.
func (t *topic) checkSettings(ctx context.Context, p partition) (missing []string, err error) {
	req := &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name,
		ConfigNames: []string{config.CleanupPolicy, config.FlushMessages, config.MinInsyncReplicas, config.UncleanLeaderElection},
	}}}
	resp, err := send[*kmsg.DescribeConfigsResponse](ctx, t, broker.AnyBroker, askTimeout, req)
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
		err = cmp.Or(err, t.errorOf(r.ErrorCode, nil))
	}
	if policy := has[config.CleanupPolicy]; slices.Contains(config.SplitList(policy), "delete") {
		return nil, state.Errorf(state.StoreFailed, "The topic %s has cleanup.policy=%s, so its retention would delete schemas. "+
			"Run: moldau configs alter --topic %[1]s --set cleanup.policy=compact", t.name, policy)
	}
	return missingSettings(has, len(p.replicas)), err
}

// missingSettings returns the settings, as NAME=VALUE, that the topic needs so that one fault cannot lose a committed
// write. A topic that another registry has created usually lacks them.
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

// checkNoOtherRegistry refuses writes while Confluent's registry runs. Its leader writes without a condition,
// so it could give an id that we have just given. The broker lets only a writer of the topic join with that
// registry's protocol.
func (t *topic) checkNoOtherRegistry(ctx context.Context) error {
	// FindCoordinator would create this topic. Without it there is no group.
	offsets, err := t.metadata(ctx, "__consumer_offsets")
	if err != nil || offsets.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code {
		return err
	}
	group := t.node.Settings(config.RegistryGroup)
	found, err := send[*kmsg.FindCoordinatorResponse](ctx, t, broker.AnyBroker, askTimeout,
		&kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKey: group, CoordinatorKeys: []string{group}})
	if err != nil {
		return err
	}
	for _, c := range found.Coordinators { // Versions before 4 have these fields at the top.
		found.NodeID, found.ErrorCode = c.NodeID, c.ErrorCode
	}
	if found.ErrorCode != 0 {
		return t.errorOf(found.ErrorCode, nil)
	}
	resp, err := send[*kmsg.DescribeGroupsResponse](ctx, t, found.NodeID, askTimeout, &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{group}})
	if err != nil {
		return err
	}
	for _, g := range resp.Groups {
		if len(g.Members) > 0 && g.ProtocolType == "sr" {
			return state.Errorf(state.NotPermitted, "The registry is read-only while another one runs: the group %s has a member at %s. Stop that registry.",
				group, g.Members[0].ClientHost)
		}
		if g.ErrorCode != kerr.GroupIDNotFound.Code {
			err = cmp.Or(err, t.errorOf(g.ErrorCode, nil))
		}
	}
	return err
}
