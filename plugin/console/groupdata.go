package console

import (
	"cmp"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/grouprecord"
)

// group holds the console's data about a classic, consumer, share or streams group.
type group struct {
	id, state string
	kind      string // classic, consumer, share or streams.
	// offsets and lags are set by loadOffsetsAndLags. offsets holds the committed offsets, or the
	// start offsets if this is a share group.
	offsets, lags int64ByPartition
	// deleted counts the records that were deleted before the group read them. They are not part of its lag.
	deleted int64ByPartition
	// hasAllOffsets is false if a request for the offsets has failed. A missing offset then means nothing.
	hasAllOffsets bool
	// uncommitted counts, for each topic in offsets, the partitions that have no offset. Their records are
	// not part of any lag, because only the members know where they would begin to read.
	uncommitted map[string]int
}

func (gr *group) isShare() bool { return gr.kind == "share" }

// totalLag returns the group's lag in one topic, or in all topics if topic is empty. It returns nil
// if the group has no offsets in those topics, or if the lag of any partition is unknown.
func (gr *group) totalLag(topic string) (total *int64) {
	if !gr.hasAllOffsets {
		return nil
	}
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

// countUncommitted returns the number of partitions without an offset in one topic, or in all if topic is empty.
func (gr *group) countUncommitted(topic string) (count int) {
	for name, n := range gr.uncommitted {
		if topic == "" || name == topic {
			count += n
		}
	}
	return count
}

func (values int64ByPartition) topicNames() []string {
	names := map[string]bool{}
	for p := range values {
		names[p.Topic] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// loadGroups returns the groups that the user may describe. It fails only if no broker answers. If the list is
// not complete, the page says why.
func (v *userRequest) loadGroups() (groups []*group, isComplete bool, _ error) {
	var failures []error
	for _, id := range v.brokers.answering {
		listed, err := v.listGroupsOfBroker(id)
		if groups = append(groups, listed...); err != nil {
			failures = append(failures, err)
		}
	}
	if len(groups) == 0 && len(failures) > 0 && len(failures) == len(v.brokers.answering) {
		return nil, false, errors.Join(failures...)
	}
	v.warnIfLoadFailed("Some groups", errors.Join(failures...))
	return groups, v.hasAllCoordinators(grouprecord.Topic, "groups") && len(failures) == 0, nil
}

func (v *userRequest) listGroupsOfBroker(id int32) (groups []*group, _ error) {
	resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(v.ctx, v.kafka.Raw.Broker(int(id)))
	if err != nil {
		return nil, err
	}
	for _, listed := range resp.Groups {
		groups = append(groups, &group{id: listed.Group, state: listed.GroupState, kind: strings.ToLower(listed.GroupType)})
	}
	return groups, kerr.ErrorForCode(resp.ErrorCode)
}

// loadGroup returns the group that the request parameter "id" names. It says that the group does not exist only
// if the group's coordinator says so.
func (v *userRequest) loadGroup() (*group, error) {
	id := v.formValue("id")
	coordinator, err := v.findGroupCoordinator(id)
	if err != nil {
		return nil, err
	}
	// Only the ListGroups response contains a group's type.
	groups, err := v.listGroupsOfBroker(coordinator)
	if i := slices.IndexFunc(groups, func(gr *group) bool { return gr.id == id }); i >= 0 {
		return groups[i], nil
	}
	return nil, cmp.Or[error](err, kerr.GroupIDNotFound)
}

// findGroupCoordinator returns the broker that has confirmed that it answers for a group.
func (v *userRequest) findGroupCoordinator(id string) (int32, error) {
	// FindCoordinator would create the topic of the groups.
	if topics, err := v.loadTopics(grouprecord.Topic); err == nil && errors.Is(topics[0].err, kerr.UnknownTopicOrPartition) && len(v.brokers.silent) == 0 {
		return 0, kerr.GroupIDNotFound
	}
	found, err := (&kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{id}}).RequestWith(v.ctx, v.kafka.Raw.SeedBrokers()[0])
	if err != nil {
		return 0, err
	}
	coordinator, code := found.Coordinators[0].NodeID, found.Coordinators[0].ErrorCode
	if code == 0 {
		var described *kmsg.DescribeGroupsResponse
		if described, err = (&kmsg.DescribeGroupsRequest{Groups: []string{id}}).RequestWith(v.ctx, v.kafka.Raw.Broker(int(coordinator))); err == nil {
			code = described.Groups[0].ErrorCode
		}
	}
	if err != nil || kerr.IsRetriable(kerr.ErrorForCode(code)) {
		return 0, newHTTPError(http.StatusServiceUnavailable, "This group cannot be shown, because its coordinator is not responding. Try again in a moment.")
	} else if code != kerr.GroupIDNotFound.Code { // DescribeGroups finds only classic groups.
		err = kerr.ErrorForCode(code)
	}
	return coordinator, err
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
		_, isConsumer := committed[gr.id]
		_, isShare := shared[gr.id]
		gr.hasAllOffsets = (isConsumer || isShare) && committed[gr.id].Err == nil && shared[gr.id].Err == nil
		gr.offsets, gr.lags = int64ByPartition{}, int64ByPartition{}
		committed[gr.id].Fetched.Each(func(o kadm.OffsetResponse) {
			gr.hasAllOffsets = gr.hasAllOffsets && o.Err == nil
			gr.offsets.setIfValid(o.Topic, o.Partition, o.At, o.Err)
		})
		shared[gr.id].Offsets.Each(func(o kadm.ShareOffset) {
			gr.hasAllOffsets = gr.hasAllOffsets && o.Err == nil
			gr.offsets.setIfValid(o.Topic, o.Partition, o.StartOffset, o.Err)
			gr.lags.setIfValid(o.Topic, o.Partition, o.Lag, o.Err)
		})
	}
	return err
}

// loadOffsetsAndLags sets the fields of each group that describe its offsets. It returns the topics in which
// the groups have offsets, together with moreTopics, and their end offsets. If it returns an error, some offsets
// may be missing.
func (v *userRequest) loadOffsetsAndLags(groups []*group, moreTopics ...string) (topics []topic, ends int64ByPartition, err error) {
	err = v.loadGroupOffsets(groups...)
	names := slices.Clone(moreTopics)
	for _, gr := range groups {
		names = append(names, gr.offsets.topicNames()...)
	}
	if slices.Sort(names); len(names) == 0 {
		return nil, nil, err
	}
	topics, topicsErr := v.loadTopics(slices.Compact(names)...)
	ends = v.loadOffsetsAtTimestamp(onlinePartitions(topics...), client.Latest)
	starts := v.loadOffsetsAtTimestamp(onlinePartitions(topics...), client.Earliest)
	partitionCounts := make(map[string]int, len(topics))
	for _, t := range topics {
		partitionCounts[t.name] = len(t.partitions)
	}
	for _, gr := range groups {
		if !gr.isShare() {
			gr.lags, gr.deleted = gr.offsets.subtractFromEndOffsets(ends), int64ByPartition{}
			for p, lag := range gr.lags {
				gr.deleted[p] = min(max(starts[p]-gr.offsets[p], 0), lag)
				gr.lags[p] -= gr.deleted[p]
			}
		}
		gr.uncommitted = map[string]int{}
		for p := range gr.offsets {
			if _, ok := gr.uncommitted[p.Topic]; !ok {
				gr.uncommitted[p.Topic] = partitionCounts[p.Topic]
			}
			if int(p.Partition) < partitionCounts[p.Topic] {
				gr.uncommitted[p.Topic]--
			}
		}
	}
	return topics, ends, cmp.Or(err, topicsErr)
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
