package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/tagged/offsetcopy"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
)

// This file has the requests that read groups and their offsets. Like those of source.go, they work with Kafka 1.0.

// chunk is the maximum number of groups or ACLs in one request.
const chunk = 500

// listGroups returns the state of each matching group, which is empty before Kafka 2.6. After an error, some groups may be missing.
func listGroups(ctx context.Context, cl *client.Client, chosen mirrorstate.Pattern) (states map[string]string, share map[string]bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	states, share = map[string]string{}, map[string]bool{}
	if chosen == (mirrorstate.Pattern{}) { // The empty pattern matches no group, so do not ask the cluster.
		return states, share, nil
	}
	coordinators := map[string]int32{}
	for _, shard := range cl.Raw.RequestSharded(ctx, kmsg.NewPtrListGroupsRequest()) {
		resp, _ := shard.Resp.(*kmsg.ListGroupsResponse)
		if shard.Err != nil || resp.ErrorCode != 0 {
			if shard.Err == nil {
				shard.Err = kerr.ErrorForCode(resp.ErrorCode)
			}
			err = cmp.Or(err, fmt.Errorf("broker %d does not list its groups: %w", shard.Meta.NodeID, shard.Err))
			continue
		}
		for _, g := range resp.Groups {
			if !chosen.Matches(g.Group) {
				continue
			}
			// Two brokers list a group if its former coordinator has outdated metadata. Offsets read from that broker would be outdated too.
			if other, has := coordinators[g.Group]; has && other != shard.Meta.NodeID {
				err = cmp.Or(err, fmt.Errorf("the brokers %d and %d both coordinate the group %s; one of them has old metadata", other, shard.Meta.NodeID, g.Group))
			}
			if states[g.Group], coordinators[g.Group] = g.GroupState, shard.Meta.NodeID; g.ProtocolType == "share" {
				share[g.Group] = true
			}
		}
	}
	return states, share, err
}

// listGroupsAgain lists the groups again and updates states, the result of listGroups. It returns an error if a new group has appeared.
func listGroupsAgain(ctx context.Context, cl *client.Client, chosen mirrorstate.Pattern, states map[string]string) error {
	now, _, err := listGroups(ctx, cl, chosen)
	for name, state := range now {
		if _, wasListed := states[name]; !wasListed {
			err = cmp.Or(err, fmt.Errorf("the group %s has just appeared at the source, so run the command again", name))
		}
		states[name] = state
	}
	return err
}

type readKind int

const (
	asCommitted readKind = iota
	onlyStable           // An offset in an open transaction is an error.
	withOrigins          // Also ask who has committed each offset, which only Moldau reports.
)

// fetchOffsets returns the responses by group. If some are missing, err says why. If topics is nil, it asks for all topics.
func fetchOffsets(ctx context.Context, cl *client.Client, groups []string, topics []kmsg.OffsetFetchRequestGroupTopic, kind readKind) (answers map[string]kmsg.OffsetFetchResponseGroup, err error) {
	req := &kmsg.OffsetFetchRequest{RequireStable: kind == onlyStable}
	for _, name := range groups {
		g := kmsg.NewOffsetFetchRequestGroup()
		if g.Group, g.Topics = name, slices.Clone(topics); kind == withOrigins {
			offsetcopy.AskOrigins.Put(&g.UnknownTags, true)
		}
		req.Groups = append(req.Groups, g)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	answers = map[string]kmsg.OffsetFetchResponseGroup{}
	for _, shard := range cl.Raw.RequestSharded(ctx, req) {
		if err = cmp.Or(err, shard.Err); shard.Err == nil {
			for _, g := range shard.Resp.(*kmsg.OffsetFetchResponse).Groups { // franz-go fills in Groups for old versions too.
				answers[g.Group] = g
			}
		}
	}
	return answers, err
}

// findPendingOffsets returns an error for each group that may have committed an offset in a transaction that is still open at the
// source. Its requests name each partition, because a response for all topics omits a partition whose only offset is still pending.
func findPendingOffsets(ctx context.Context, cl *client.Client, w plan.World, groups []string) map[string]error {
	var topics []kmsg.OffsetFetchRequestGroupTopic
	for _, name := range w.Mirrors() {
		if there := w.Source[name]; there.Partitions > 0 {
			t := kmsg.OffsetFetchRequestGroupTopic{Topic: name}
			for i := range there.Partitions {
				t.Partitions = append(t.Partitions, i)
			}
			topics = append(topics, t)
		}
	}
	sizeOf := func(t kmsg.OffsetFetchRequestGroupTopic) int { return len(t.Topic) + 20 + 4*len(t.Partitions) }
	errs := map[string]error{}
	var err error
	for someTopics := range client.ChunkBySize(topics, sizeOf) {
		bytesOfGroup := 0
		for _, t := range someTopics {
			bytesOfGroup += sizeOf(t)
		}
		for some := range slices.Chunk(groups, min(max(client.MaxRequestBytes/bytesOfGroup, 1), chunk)) {
			var answers map[string]kmsg.OffsetFetchResponseGroup
			if !errors.Is(err, context.DeadlineExceeded) { // After one timeout, skip the other requests, which would probably time out too.
				answers, err = fetchOffsets(ctx, cl, some, someTopics, onlyStable)
			}
			for _, name := range some {
				g, answered := answers[name]
				if refusal := kerr.ErrorForCode(g.ErrorCode); !answered || refusal != nil && !errors.Is(refusal, kerr.GroupIDNotFound) {
					errs[name] = cmp.Or(refusal, err, errNoGroupInAnswer)
				}
				if slices.ContainsFunc(g.Topics, hasPendingOffset) {
					errs[name] = kerr.UnstableOffsetCommit
				}
			}
		}
	}
	return errs
}

func hasPendingOffset(t kmsg.OffsetFetchResponseGroupTopic) bool {
	return slices.ContainsFunc(t.Partitions, func(p kmsg.OffsetFetchResponseGroupTopicPartition) bool {
		return p.ErrorCode == kerr.UnstableOffsetCommit.Code
	})
}

var errNoGroupInAnswer = errors.New("the response does not have the group")

func readOffsets(ctx context.Context, cl *client.Client, groups []string, share map[string]bool, kind readKind) (plan.Offsets, map[string]error) {
	offsets, errs := plan.Offsets{}, map[string]error{}
	add := func(group string, p client.TopicPartition, o plan.Offset) {
		if offsets[group] == nil {
			offsets[group] = map[client.TopicPartition]plan.Offset{}
		}
		if o.At >= 0 {
			offsets[group][p] = o
		}
	}
	fail := func(group string, err error) {
		if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			errs[group] = err
		}
	}
	for some := range slices.Chunk(slices.DeleteFunc(slices.Clone(groups), func(name string) bool { return share[name] }), chunk) {
		answers, err := fetchOffsets(ctx, cl, some, nil, kind)
		for _, name := range some {
			g, answered := answers[name]
			if fail(name, kerr.ErrorForCode(g.ErrorCode)); !answered {
				fail(name, cmp.Or(err, errNoGroupInAnswer))
			}
			for _, t := range g.Topics {
				for _, p := range t.Partitions {
					o := plan.Offset{At: p.Offset, Metadata: *cmp.Or(p.Metadata, new("")), Epoch: p.LeaderEpoch}
					if kind == withOrigins {
						o.CommitMs, _ = offsetcopy.CommitMs.Get(&p.UnknownTags)
						o.IsCopy = o.CommitMs == 0
					}
					fail(name, kerr.ErrorForCode(p.ErrorCode))
					add(name, client.TopicPartition{Topic: t.Topic, Partition: p.Partition}, o)
				}
			}
		}
	}
	for _, name := range groups {
		if share[name] {
			starts, err := cl.FetchShareOffsets(ctx, name)
			fail(name, err)
			for _, s := range starts {
				add(name, s.Partition, plan.Offset{At: s.Start, Epoch: s.LeaderEpoch})
			}
		}
	}
	if len(errs) > 0 { // Refresh the metadata, or franz-go keeps asking a dead coordinator.
		_, _ = cl.ReadMetadata(ctx, client.AnyBroker, []string{})
	}
	maps.DeleteFunc(offsets, func(name string, _ map[client.TopicPartition]plan.Offset) bool { return errs[name] != nil })
	return offsets, errs
}

func (r *runner) groupsWithMembers(ctx context.Context, groups []string) (active []string, _ error) {
	var unknown []string
	for _, name := range groups {
		switch r.listed[name] {
		case "":
			unknown = append(unknown, name)
		case "Empty", "Dead":
		default:
			active = append(active, name)
		}
	}
	for some := range slices.Chunk(unknown, chunk) {
		described, err := r.source.DescribeGroups(ctx, some...)
		if err == nil {
			err = described.Error()
		}
		if err != nil {
			return nil, fmt.Errorf("the source did not report the members of groups: %w", err)
		}
		active = append(active, slices.DeleteFunc(some, func(name string) bool { return len(described[name].Members) == 0 })...)
	}
	return active, nil
}

// groupsThatRead returns the groups that match --groups and have a member at the source which reads one of the topics. It also finds
// groups that have not committed yet.
func (c *command) groupsThatRead(ctx context.Context, topics []string) (active []string, _ error) {
	unknown := slices.DeleteFunc(slices.Sorted(maps.Keys(c.listed)), func(name string) bool { return c.listed[name] == "Empty" })
	isAsked := func(topic string) bool { return slices.Contains(topics, topic) }
	reads := func(m client.GroupMember) bool {
		return slices.ContainsFunc(m.Subscribed, isAsked) ||
			slices.ContainsFunc(slices.Concat(m.Assigned, m.Target), func(p client.TopicPartition) bool { return isAsked(p.Topic) })
	}
	err := await(ctx, catchUpTime, func() error {
		var rebalancing []string
		for some := range slices.Chunk(unknown, chunk) {
			groups, err := describeGroups(ctx, c.source, some)
			if err != nil {
				return finalError{fmt.Errorf("the source did not report the members of groups: %w", err)}
			}
			for _, g := range groups {
				if slices.ContainsFunc(g.Members, reads) {
					active = append(active, g.Name)
				} else if len(g.Members) > 0 && slices.Contains(rebalancingStates, g.State) {
					rebalancing = append(rebalancing, g.Name)
				}
			}
		}
		if unknown = rebalancing; len(unknown) > 0 && len(active) == 0 {
			return errRebalancing
		}
		return nil
	})
	if errors.Is(err, errRebalancing) {
		err = c.refuseUnlessLoose("the groups "+units.Abridge(unknown)+" are rebalancing at the source, which hides the topics that they read",
			"; run the command again, or add --allow-inconsistent")
	}
	return active, err
}

// rebalancingStates are the group states in which the members may not show which topics they read.
var rebalancingStates = []string{"PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling"}

var errRebalancing = errors.New("a group is rebalancing")

// describeGroups describes groups of any type, and omits those that no longer exist. A request for several groups fails if one of them
// is a share group or a streams group, so describeGroups then splits the list in half and retries.
func describeGroups(ctx context.Context, cl *client.Client, names []string) ([]client.Group, error) {
	asking, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if len(names) == 1 {
		g, err := cl.DescribeGroupOfAnyType(asking, names[0])
		if errors.Is(err, kerr.GroupIDNotFound) {
			return nil, asking.Err() // A timeout can also show as GROUP_ID_NOT_FOUND.
		}
		g.Name = names[0]
		return []client.Group{g}, err
	}
	groups, err := cl.DescribeClassicOrConsumerGroups(asking, names...)
	if !errors.Is(err, kerr.GroupIDNotFound) && !slices.ContainsFunc(groups, func(g client.Group) bool { return g.State == "Dead" }) {
		return groups, err
	}
	if groups, err = describeGroups(ctx, cl, names[:len(names)/2]); err != nil {
		return nil, err
	}
	rest, err := describeGroups(ctx, cl, names[len(names)/2:])
	return append(groups, rest...), err
}
