package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/leadercheck"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// This file reads topics and offsets from the source. It works with Kafka 1.0 and later, and checks each partition index in a response.

const earliest, latest = client.Earliest, client.Latest

// logEnd makes listOffsets return the log end offset. Unlike latest, that includes the records which the followers have not copied yet.
const logEnd = math.MinInt64

// debuggingReplica is the replica id that makes a leader report its log end (ListOffsetsRequest.DEBUGGING_REPLICA_ID).
const debuggingReplica = -2

type sourceMetadata struct {
	cluster    string
	brokers    []int32
	topics     map[string]plan.SourceTopic
	partitions map[string][]kmsg.MetadataResponseTopicPartition
	// coordinatorsDiffer is true if the source's brokers disagree on the leaders of __consumer_offsets. ListGroups may then miss groups.
	coordinatorsDiffer bool
}

const groupsTopic = "__consumer_offsets"

// byPartition returns one field of each partition, ordered by partition index. It is -1 for an index that the response lacks.
func byPartition(partitions []kmsg.MetadataResponseTopicPartition, field func(kmsg.MetadataResponseTopicPartition) int32) []int32 {
	values := slices.Repeat([]int32{-1}, len(partitions))
	for _, p := range partitions {
		if p.Partition >= 0 && int(p.Partition) < len(values) {
			values[p.Partition] = field(p)
		}
	}
	return values
}

func leaderIDs(partitions []kmsg.MetadataResponseTopicPartition) []int32 {
	return byPartition(partitions, func(p kmsg.MetadataResponseTopicPartition) int32 { return p.Leader })
}

// lacksGroupCoordinator reports whether ListGroups may miss groups. It can tell only if the mirror's user may describe __consumer_offsets.
func (m *sourceMetadata) lacksGroupCoordinator() bool {
	return m.coordinatorsDiffer || slices.Contains(leaderIDs(m.partitions[groupsTopic]), -1)
}

func (r *runner) readAnyCluster(ctx context.Context) (*sourceMetadata, error) {
	if err := r.connect(); err != nil {
		return nil, err
	}
	resp, err := r.source.ReadMetadata(ctx, client.AnyBroker, nil)
	if err == nil && len(resp.Brokers) == 0 {
		err = errors.New("it has no metadata yet")
	}
	if err != nil {
		r.disconnect()
		return nil, fmt.Errorf("the source %s does not respond: %w", r.name, err)
	}
	return newSourceMetadata(resp), nil
}

func newSourceMetadata(resp *kmsg.MetadataResponse) *sourceMetadata {
	m := &sourceMetadata{cluster: *cmp.Or(resp.ClusterID, new("")), topics: map[string]plan.SourceTopic{}, partitions: map[string][]kmsg.MetadataResponseTopicPartition{}}
	for _, b := range resp.Brokers {
		m.brokers = append(m.brokers, b.NodeID)
	}
	for _, t := range resp.Topics {
		if t.Topic == nil {
			continue
		}
		found := plan.SourceTopic{Partitions: int32(len(t.Partitions))}
		if t.TopicID != (kafkaid.ID{}) {
			found.ID = kafkaid.ID(t.TopicID).String()
		}
		m.topics[*t.Topic], m.partitions[*t.Topic] = found, t.Partitions
	}
	return m
}

// brokersToAsk is how many of the source's brokers readAgain asks. It is small because each response lists all partitions.
const brokersToAsk = 3

// readAgain reads the metadata from several source brokers, because one may be outdated, and returns each topic and partition that any
// of them knows. Unless asksAll is true, it asks only a few brokers. The caller increases turn with each call, so that they rotate.
func (m *sourceMetadata) readAgain(ctx context.Context, cl *client.Client, turn int, asksAll bool) (joined *sourceMetadata, _ error) {
	asked := slices.Compact(slices.Sorted(slices.Values(m.brokers)))
	if !asksAll {
		asked = slices.Concat(asked, asked)[turn%len(asked):][:min(len(asked), brokersToAsk)]
	}
	views, failures := client.AskBrokers(asked, func(id int32) (*sourceMetadata, error) {
		resp, err := cl.ReadMetadata(ctx, id, nil)
		if err != nil {
			return nil, err
		}
		if view := newSourceMetadata(resp); view.cluster == m.cluster && len(view.brokers) > 0 {
			return view, nil
		}
		return nil, errors.New("it has no metadata of this cluster")
	})
	for id, err := range failures {
		if len(views) < 2 {
			return nil, fmt.Errorf("the source's broker %d did not report its topics: %w", id, err)
		}
	}
	for _, view := range views {
		joined = cmp.Or(joined, view)
		if ours, theirs := joined.partitions[groupsTopic], view.partitions[groupsTopic]; !slices.Equal(leaderIDs(ours), leaderIDs(theirs)) {
			joined.coordinatorsDiffer = true
		}
		for name, t := range view.topics {
			if known, has := joined.topics[name]; !has || t.Partitions > known.Partitions {
				joined.topics[name], joined.partitions[name] = t, view.partitions[name]
			}
		}
	}
	return joined, nil
}

// forgetMarksOfNewLeaders sets a high watermark in marks to mirrorstate.Unknown if the partition's leader has changed between older and
// m. The new leader may have lost records that the groups produced before their offsets were read.
func (m *sourceMetadata) forgetMarksOfNewLeaders(older *sourceMetadata, marks map[string][]int64) {
	for name, ends := range marks {
		now := leaderEpochs(m.partitions[name])
		for i, was := range leaderEpochs(older.partitions[name]) {
			if i < min(len(now), len(ends)) && 0 <= was && was < now[i] {
				ends[i] = mirrorstate.Unknown
			}
		}
	}
}

func leaderEpochs(partitions []kmsg.MetadataResponseTopicPartition) []int32 {
	return byPartition(partitions, func(p kmsg.MetadataResponseTopicPartition) int32 { return p.LeaderEpoch })
}

// listOffsets returns the earliest, latest or logEnd offset of each partition of the topics, or mirrorstate.Unknown. The latest offset
// counts only if the other replicas confirm the leader, because a leader that is cut off from its cluster reports an old one.
func (m *sourceMetadata) listOffsets(ctx context.Context, cl *client.Client, topics []string, which int64) map[string][]int64 {
	offsets, byLeader := map[string][]int64{}, map[int32][]leadercheck.Claim{}
	var claims []leadercheck.Claim
	for _, name := range topics {
		offsets[name] = slices.Repeat([]int64{mirrorstate.Unknown}, len(m.partitions[name]))
		for _, p := range m.partitions[name] {
			if claim := leadercheck.ClaimOf(name, p); p.Leader >= 0 && p.Partition >= 0 && int(p.Partition) < len(offsets[name]) {
				claims, byLeader[p.Leader] = append(claims, claim), append(byLeader[p.Leader], claim)
			}
		}
	}
	answers := map[int32]map[client.TopicPartition]int64{}
	for some := range slices.Chunk(slices.Sorted(maps.Keys(byLeader)), 16) {
		found, _ := client.AskBrokers(some, func(id int32) (map[client.TopicPartition]int64, error) { // A failed broker's offsets stay unknown.
			return askOffsets(ctx, cl, id, byLeader[id], which)
		})
		maps.Copy(answers, found)
	}
	errs := make([]error, len(claims))
	if which == latest {
		errs = leadercheck.Confirm(ctx, cl.SendTo, claims...)
	}
	for i, c := range claims {
		if offset, has := answers[c.Leader][client.TopicPartition{Topic: c.Topic, Partition: c.Partition}]; has && errs[i] == nil {
			offsets[c.Topic][c.Partition] = offset
		}
	}
	return offsets
}

// askOffsets sends ListOffsets to the leader of the partitions, which must be grouped by topic. It leaves out the partitions with an error.
func askOffsets(ctx context.Context, cl *client.Client, leader int32, partitions []leadercheck.Claim, which int64) (map[client.TopicPartition]int64, error) {
	replica, timestamp := int32(-1), which
	if which == logEnd {
		replica, timestamp = debuggingReplica, latest
	}
	offsets := map[client.TopicPartition]int64{}
	for some := range client.ChunkBySize(partitions, func(c leadercheck.Claim) int { return len(c.Topic) + 24 }) {
		req := &kmsg.ListOffsetsRequest{ReplicaID: replica, TimeoutMillis: int32(requestTimeout.Milliseconds())}
		for _, c := range some {
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != c.Topic {
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: c.Topic})
			}
			t := &req.Topics[len(req.Topics)-1]
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: c.Partition, CurrentLeaderEpoch: c.Epoch, Timestamp: timestamp})
		}
		resp, err := client.SendToBroker[*kmsg.ListOffsetsResponse](ctx, cl, leader, req)
		if err != nil {
			return nil, err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == 0 && p.Offset >= 0 {
					offsets[client.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Offset
				}
			}
		}
	}
	return offsets, nil
}
