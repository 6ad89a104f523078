package console

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

// group holds the console's data about a classic, consumer, share or streams group.
type group struct {
	id, state string
	kind      string // classic, consumer, share or streams.
	// offsets and lags are set by loadOffsetsAndLags. offsets holds the committed offsets, or the
	// start offsets if this is a share group.
	offsets, lags int64ByPartition
}

func (gr *group) isShare() bool { return gr.kind == "share" }

// totalLag returns the group's lag in one topic, or in all topics if topic is empty. It returns nil
// if the group has no offsets in those topics, or if the lag of any partition is unknown.
func (gr *group) totalLag(topic string) (total *int64) {
	for p := range gr.offsets {
		if topic != "" && p.Topic != topic {
			continue
		}
		lag, ok := gr.lags[p]
		if !ok {
			return nil
		}
		total = cmp.Or(total, new(int64))
		*total += lag
	}
	return total
}

func (values int64ByPartition) topicNames() []string {
	names := map[string]bool{}
	for p := range values {
		names[p.Topic] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// loadGroups returns the groups that the user may describe. It fails only if no broker answers.
func (v *userRequest) loadGroups() (groups []*group, _ error) {
	var failures []error
	shards := v.kafka.Raw.RequestSharded(v.ctx, kmsg.NewPtrListGroupsRequest())
	for _, shard := range shards {
		if shard.Err != nil {
			failures = append(failures, shard.Err)
			continue
		}
		resp := shard.Resp.(*kmsg.ListGroupsResponse)
		v.warnIfLoadFailed("Some groups", kerr.ErrorForCode(resp.ErrorCode))
		for _, listed := range resp.Groups {
			groups = append(groups, &group{id: listed.Group, state: listed.GroupState, kind: strings.ToLower(listed.GroupType)})
		}
	}
	if len(failures) == len(shards) {
		return nil, errors.Join(failures...)
	}
	v.warnIfLoadFailed("Some groups", errors.Join(failures...))
	return groups, nil
}

// loadGroup returns the group that the request parameter "id" names. It lists all groups to find it,
// because only the ListGroups response contains a group's type.
func (v *userRequest) loadGroup() (*group, error) {
	groups, err := v.loadGroups()
	i := slices.IndexFunc(groups, func(gr *group) bool { return gr.id == v.formValue("id") })
	if i < 0 {
		return nil, cmp.Or[error](err, kerr.GroupIDNotFound)
	}
	return groups[i], nil
}

// loadGroupOffsets loads the offsets of each group into its offsets field. For share groups it also
// loads the lags. If it returns an error, some offsets may be missing.
func (v *userRequest) loadGroupOffsets(groups ...*group) (err error) {
	var consumerIDs, shareIDs []string
	for _, gr := range groups {
		if gr.isShare() {
			shareIDs = append(shareIDs, gr.id)
		} else {
			consumerIDs = append(consumerIDs, gr.id)
		}
	}
	committed := v.kafka.FetchManyOffsets(v.ctx, consumerIDs...)
	var shared kadm.DescribedShareGroupsOffsets
	if len(shareIDs) > 0 {
		shared, err = v.kafka.DescribeShareGroupOffsets(v.ctx, shareIDs...)
	}
	for _, gr := range groups {
		err = cmp.Or(err, committed[gr.id].Err, shared[gr.id].Err)
		gr.offsets, gr.lags = int64ByPartition{}, int64ByPartition{}
		committed[gr.id].Fetched.Each(func(o kadm.OffsetResponse) { gr.offsets.setIfValid(o.Topic, o.Partition, o.At, o.Err) })
		shared[gr.id].Offsets.Each(func(o kadm.ShareOffset) {
			gr.offsets.setIfValid(o.Topic, o.Partition, o.StartOffset, o.Err)
			gr.lags.setIfValid(o.Topic, o.Partition, o.Lag, o.Err)
		})
	}
	return err
}

// loadOffsetsAndLags sets the offsets and lags fields of each group. It returns the end offsets of
// the partitions that the groups consume. If it returns an error, some offsets may be missing.
func (v *userRequest) loadOffsetsAndLags(groups ...*group) (ends int64ByPartition, err error) {
	err = v.loadGroupOffsets(groups...)
	consumed := int64ByPartition{}
	for _, gr := range groups {
		maps.Copy(consumed, gr.offsets)
	}
	if len(consumed) == 0 {
		return nil, err
	}
	topics, topicsErr := v.loadTopics(consumed.topicNames()...)
	ends = v.loadOffsetsAtTimestamp(onlinePartitions(topics...), client.Latest)
	for _, gr := range groups {
		if !gr.isShare() {
			gr.lags = gr.offsets.subtractFromEndOffsets(ends)
		}
	}
	return ends, cmp.Or(err, topicsErr)
}

func (values int64ByPartition) setIfValid(topic string, partition int32, value int64, err error) {
	if err == nil && value >= 0 {
		values[client.TopicPartition{Topic: topic, Partition: partition}] = value
	}
}

// describeGroup returns the members of a group, and their partitions.
func (v *userRequest) describeGroup(gr *group) (client.Group, error) {
	switch gr.kind {
	case "share":
		return v.kafka.DescribeShareGroupMembers(v.ctx, gr.id)
	case "streams":
		return v.kafka.DescribeStreamsGroupMembers(v.ctx, gr.id)
	}
	found, err := v.kafka.DescribeClassicOrConsumerGroups(v.ctx, gr.id)
	if err != nil {
		return client.Group{}, err
	}
	return found[0], nil
}
