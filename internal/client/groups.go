package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/units"
)

// Group describes a group and its members.
type Group struct {
	Name, State, Assignor string
	IsShare               bool // A share group (KIP-932) has start offsets instead of committed offsets.
	Coordinator           kadm.BrokerDetail
	Members               []GroupMember
	Epoch, TargetEpoch    *int32 // Nil with the classic protocol.
}

// DescribeIdleMembers returns a clause about the members that get no records because the group has too few partitions.
// It returns "" if there are none. Such members are no mistake, because a team may want them as standbys.
func (g Group) DescribeIdleMembers() string {
	idle, partitionsOfTopic := 0, map[string]int{}
	for _, m := range g.Members {
		if len(m.Assigned) == 0 && len(m.Subscribed) > 0 {
			idle++
		}
		for _, p := range m.Assigned {
			partitionsOfTopic[p.Topic]++
		}
	}
	if g.State != "Stable" || g.IsShare || idle == 0 || len(partitionsOfTopic) == 0 {
		return ""
	}
	most := slices.Max(slices.Collect(maps.Values(partitionsOfTopic)))
	if most >= len(g.Members) {
		return ""
	}
	return fmt.Sprintf("the group gives no records to %d of its %d members, because each partition goes to one member, and its largest topic has only %s; "+
		"to use more members, add partitions", idle, len(g.Members), units.Count(most, "partition"))
}

// GroupMember is one member of a group.
type GroupMember struct {
	ID, Instance, Client, Host string
	Assigned, Target           []TopicPartition
	// Subscribed has the topics that the member names. It is empty for a streams group, and while a classic group rebalances.
	Subscribed []string
	Epoch      *int32 // Nil with the classic protocol.
	// Upgraded is true if the member uses the consumer protocol (KIP-848) instead of the classic
	// protocol. It is nil if the broker does not report this.
	Upgraded *bool
}

// DescribeClassicOrConsumerGroups describes groups, sorted by name. It returns the error of the first group
// that cannot be described.
func (cl *Client) DescribeClassicOrConsumerGroups(ctx context.Context, names ...string) (found []Group, err error) {
	err = cl.RetryUntilCoordinatorReady(ctx, func() error {
		found, err = cl.describeGroupsWithClassicFallback(ctx, names)
		return err
	})
	return found, err
}

// DescribeGroupOfAnyType describes a classic, consumer, streams or share group. It returns
// kerr.GroupIDNotFound if the broker describes none of them.
func (cl *Client) DescribeGroupOfAnyType(ctx context.Context, name string) (Group, error) {
	switch found, err := cl.DescribeClassicOrConsumerGroups(ctx, name); {
	case err == nil && found[0].State != "Dead":
		return found[0], nil
	case err != nil && !errors.Is(err, kerr.GroupIDNotFound):
		return Group{}, err
	}
	// Try the streams and share group APIs next. Ignore their errors, because many brokers do not
	// support these APIs.
	if g, err := cl.DescribeStreamsGroupMembers(ctx, name); err == nil {
		return g, nil
	}
	if g, err := cl.DescribeShareGroupMembers(ctx, name); err == nil {
		return g, nil
	}
	return Group{}, kerr.GroupIDNotFound
}

// RetryUntilCoordinatorReady calls f, and calls it again while it fails because the group coordinator
// is unavailable. Such failures are normal in a new cluster, because the cluster creates
// __consumer_offsets only when a client first looks up a coordinator.
func (cl *Client) RetryUntilCoordinatorReady(ctx context.Context, f func() error) error {
	return cl.retryWhile(ctx, func(err error) bool {
		return errors.Is(err, kerr.CoordinatorNotAvailable) || errors.Is(err, kerr.CoordinatorLoadInProgress) ||
			errors.Is(err, kerr.NotCoordinator) || cl.isFailoverError(err)
	}, f)
}

// describeGroupsWithClassicFallback first sends ConsumerGroupDescribe for all groups. It then sends the
// classic DescribeGroups for the groups that the first request could not describe.
func (cl *Client) describeGroupsWithClassicFallback(ctx context.Context, names []string) ([]Group, error) {
	consumer, err := cl.DescribeConsumerGroups(ctx, names...)
	if err != nil && len(consumer) == 0 {
		consumer = nil // Older brokers do not support ConsumerGroupDescribe.
	}
	var found []Group
	var rest []string
	for _, name := range names {
		if g, ok := consumer[name]; ok && g.Err == nil {
			found = append(found, groupFromConsumerDescription(g))
		} else {
			rest = append(rest, name)
		}
	}
	if len(rest) > 0 {
		classic, err := cl.DescribeGroups(ctx, rest...)
		if err != nil {
			return nil, err
		}
		for _, name := range rest {
			g := classic[name]
			if g.Err != nil {
				return nil, WithMessage(g.Err, g.ErrMessage)
			}
			found = append(found, groupFromClassicDescription(g))
		}
	}
	SortBy(found, func(x Group) string { return x.Name })
	return found, nil
}

func groupFromConsumerDescription(g kadm.DescribedConsumerGroup) Group {
	group := Group{
		Name: g.Group, State: g.State, Assignor: g.AssignorName, Coordinator: g.Coordinator, Epoch: &g.Epoch, TargetEpoch: &g.AssignmentEpoch,
	}
	for _, m := range g.Members {
		upgraded := m.MemberType == 1
		member := GroupMember{
			ID: m.MemberID, Instance: stringOrEmpty(m.InstanceID), Client: m.ClientID, Host: m.ClientHost,
			Assigned: flattenTopicsSet(m.Assignment), Target: flattenTopicsSet(m.TargetAssignment), Epoch: &m.MemberEpoch,
			Subscribed: m.SubscribedTopics,
		}
		if m.MemberType >= 0 {
			member.Upgraded = &upgraded
		}
		group.Members = append(group.Members, member)
	}
	return group
}

func groupFromClassicDescription(g kadm.DescribedGroup) Group {
	group := Group{Name: g.Group, State: g.State, Assignor: g.Protocol, Coordinator: g.Coordinator}
	for _, m := range g.Members {
		member := GroupMember{ID: m.MemberID, Instance: stringOrEmpty(m.InstanceID), Client: m.ClientID, Host: m.ClientHost}
		if subscription, ok := m.Join.AsConsumer(); ok {
			member.Subscribed = subscription.Topics
		}
		if a, ok := m.Assigned.AsConsumer(); ok {
			for _, topic := range a.Topics {
				for _, p := range topic.Partitions {
					member.Assigned = append(member.Assigned, TopicPartition{topic.Topic, p})
				}
			}
		}
		group.Members = append(group.Members, member)
	}
	return group
}

func stringOrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func flattenTopicsSet(s kadm.TopicsSet) []TopicPartition {
	var out []TopicPartition
	for topic, partitions := range s {
		for p := range partitions {
			out = append(out, TopicPartition{topic, p})
		}
	}
	return out
}

// PartitionLag describes how far a group has consumed one partition. A field is nil if the value
// does not exist or the broker did not return it.
type PartitionLag struct {
	Partition TopicPartition
	Committed *int64
	Epoch     *int32 // The leader epoch that was committed with the offset.
	End       *int64
	Lag       *int64
	Member    *GroupMember // Nil if the partition is assigned to no member.
}

// GroupLag returns the group's offset and lag for each partition. Assigned partitions come
// first, grouped by member, starting with the member that has the most partitions. Unassigned
// partitions with committed offsets come last.
func (cl *Client) GroupLag(ctx context.Context, g Group) ([]PartitionLag, error) {
	if g.IsShare {
		return cl.shareGroupLag(ctx, g.Name)
	}
	committed, err := cl.FetchOffsets(ctx, g.Name)
	if err != nil {
		return nil, err
	}
	unassigned := offsetsByPartition(committed)
	var rows []PartitionLag
	add := func(partitions []TopicPartition, m *GroupMember) {
		slices.SortFunc(partitions, TopicPartition.Compare)
		for _, p := range partitions {
			delete(unassigned, p)
			r := PartitionLag{Partition: p, Member: m}
			if c, ok := committed.Lookup(p.Topic, p.Partition); ok && c.At >= 0 {
				r.Committed = &c.At
				if c.LeaderEpoch >= 0 {
					r.Epoch = &c.LeaderEpoch
				}
			}
			rows = append(rows, r)
		}
	}
	members := slices.Clone(g.Members)
	slices.SortStableFunc(members, func(a, b GroupMember) int { return cmp.Compare(len(b.Assigned), len(a.Assigned)) })
	for i := range members {
		add(slices.Clone(members[i].Assigned), &members[i])
	}
	add(slices.Collect(maps.Keys(unassigned)), nil)
	if len(rows) == 0 {
		return nil, nil
	}
	partitions := make([]TopicPartition, len(rows))
	for i, r := range rows {
		partitions[i] = r.Partition
	}
	ends, err := cl.OffsetsForTimestamp(ctx, partitions, Latest)
	if err != nil {
		return nil, err
	}
	for i := range rows {
		end, ok := ends[rows[i].Partition]
		if !ok || end.Err != nil {
			continue
		}
		rows[i].End = &end.At
		if rows[i].Committed != nil {
			lag := end.At - *rows[i].Committed
			rows[i].Lag = &lag
		}
	}
	return rows, nil
}

// shareGroupLag returns the start offset and the lag of each partition of a share group. The rows have
// no member, because several members can read one partition.
func (cl *Client) shareGroupLag(ctx context.Context, name string) (rows []PartitionLag, _ error) {
	described, err := cl.DescribeShareGroupOffsets(ctx, name)
	if err = cmp.Or(err, described[name].Err); err != nil {
		return nil, err
	}
	described[name].Offsets.Each(func(o kadm.ShareOffset) {
		row := PartitionLag{Partition: TopicPartition{o.Topic, o.Partition}}
		if o.Err == nil && o.StartOffset >= 0 {
			row.Committed = &o.StartOffset
		}
		if o.Err == nil && o.Lag >= 0 {
			row.Lag = &o.Lag
		}
		rows = append(rows, row)
	})
	return rows, nil
}
