package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// topicDescription holds the information that --describe prints for a topic.
type topicDescription struct {
	name       string
	id         kafkaid.ID
	partitions []partitionDescription
	configs    []kmsg.DescribeConfigsResponseResourceConfig
}

type partitionDescription struct {
	number, leader   int32 // leader is -1 if there is none.
	replicas, isr    []int32
	elr, lastELR     []int32
	withoutELR       bool // The broker does not support eligible leader replicas.
	reassigned       bool
	adding, removing []int32
	leaderIsAlive    bool
	minInsync        int
}

func (t *topicTool) describe(ctx context.Context) error {
	if err := t.o.validateValues("topic-id", "topic", "partition-size-limit-per-response"); err != nil {
		return err
	}
	described, err := t.fetchTopicDescriptions(ctx)
	if err != nil {
		return err
	}
	if err := t.fetchTopicConfigs(ctx, described); err != nil {
		return err
	}
	if err := t.loadOngoingReassignments(ctx, described); err != nil {
		return err
	}
	brokers, err := t.cl.ListBrokers(ctx)
	if err != nil {
		return err
	}
	alive := brokers.NodeIDs()
	reports := slices.ContainsFunc(topicReports, t.o.has)
	for _, d := range described {
		minInsync := 1
		for _, c := range d.configs {
			if c.Name == "min.insync.replicas" && c.Value != nil {
				minInsync, _ = strconv.Atoi(*c.Value)
			}
		}
		if !reports {
			t.printTopic(d)
		}
		for _, p := range d.partitions {
			p.minInsync, p.leaderIsAlive = minInsync, slices.Contains(alive, p.leader)
			if !t.o.has("topics-with-overrides") && (!reports || t.matchesDescribeFilter(p)) {
				t.printPartition(d.name, p)
			}
		}
	}
	return nil
}

// matchesDescribeFilter reports whether partition p matches one of the selected filters, such as
// --under-replicated-partitions.
func (t *topicTool) matchesDescribeFilter(p partitionDescription) bool {
	return t.o.has("under-replicated-partitions") && p.replicationFactor() > len(p.isr) ||
		t.o.has("unavailable-partitions") && !p.leaderIsAlive ||
		t.o.has("under-min-isr-partitions") && (p.leader < 0 || len(p.isr) < p.minInsync) ||
		t.o.has("at-min-isr-partitions") && len(p.isr) == p.minInsync
}

// replicationFactor returns the number of replicas, excluding replicas that an ongoing
// reassignment is adding.
func (p partitionDescription) replicationFactor() int {
	if p.reassigned {
		return len(p.replicas) - len(p.adding)
	}
	return len(p.replicas)
}

// sortLikeJavaHashMap returns items in the iteration order of a Java HashMap or HashSet with their keys.
// Kafka's tools print configs and topics in that order.
func sortLikeJavaHashMap[T any](items []T, key func(T) string) []T {
	buckets := uint32(16)
	for int(buckets)*3/4 < len(items) {
		buckets *= 2
	}
	items = slices.Clone(items)
	client.SortBy(items, func(item T) uint32 {
		var hash uint32
		for _, c := range key(item) {
			hash = 31*hash + uint32(c)
		}
		return (hash ^ hash>>16) % buckets
	})
	return items
}

func (t *topicTool) printTopic(d *topicDescription) {
	var own []string
	for _, c := range sortLikeJavaHashMap(d.configs, func(c kmsg.DescribeConfigsResponseResourceConfig) string { return c.Name }) {
		if c.Source != kmsg.ConfigSourceDefaultConfig {
			own = append(own, c.Name+"="+stringOrDefault(c.Value, "null"))
		}
	}
	if len(own) == 0 && t.o.has("topics-with-overrides") || len(d.partitions) == 0 {
		return
	}
	fmt.Fprintf(t.e.Out, "Topic: %s\tTopicId: %s\tPartitionCount: %d\tReplicationFactor: %d\tConfigs: %s\n",
		d.name, d.id.String(), len(d.partitions), d.partitions[0].replicationFactor(), strings.Join(own, ","))
}

func (t *topicTool) printPartition(topic string, p partitionDescription) {
	leader := "none"
	if p.leader >= 0 {
		leader = strconv.Itoa(int(p.leader))
	}
	fmt.Fprintf(t.e.Out, "\tTopic: %s\tPartition: %d\tLeader: %s\tReplicas: %s\tIsr: %s", topic, p.number, leader, joinIDsWithCommas(p.replicas), joinIDsWithCommas(p.isr))
	if p.reassigned {
		fmt.Fprintf(t.e.Out, "\tAdding Replicas: %s\tRemoving Replicas: %s", joinIDsWithCommas(p.adding), joinIDsWithCommas(p.removing))
	}
	elr, last := joinIDsWithCommas(p.elr), joinIDsWithCommas(p.lastELR)
	if p.withoutELR {
		elr, last = "N/A", "N/A"
	}
	fmt.Fprintf(t.e.Out, "\tElr: %s\tLastKnownElr: %s\n", elr, last)
}

func joinIDsWithCommas(ids []int32) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ",")
}

func stringOrDefault(s *string, without string) string {
	if s == nil {
		return without
	}
	return *s
}

// fetchTopicDescriptions describes the topics selected by --topic-id or --topic.
func (t *topicTool) fetchTopicDescriptions(ctx context.Context) ([]*topicDescription, error) {
	if id := t.o.stringValue("topic-id"); id != "" {
		parsed, err := parseBase64ID(id)
		if err != nil {
			return nil, err
		}
		if parsed != (kafkaid.ID{}) {
			return t.describeByID(ctx, id, parsed)
		}
	}
	names, err := t.requireMatchingTopics(ctx)
	if err != nil || len(names) == 0 {
		return nil, err
	}
	found, err := t.describeByName(ctx, names)
	if client.IsUnsupportedAPIError(err) {
		return t.describeWithMetadataRequest(ctx, names)
	}
	return found, err
}

func (t *topicTool) describeByID(ctx context.Context, given string, id kafkaid.ID) ([]*topicDescription, error) {
	if err := t.connect(ctx, "listTopics"); err != nil {
		return nil, err
	}
	all, err := t.cl.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	for _, d := range all {
		if kafkaid.ID(d.ID) == id && !(t.o.has("exclude-internal") && (d.IsInternal || config.IsCoordinatorTopic(d.Topic))) {
			return t.describeWithMetadataRequest(ctx, []string{d.Topic})
		}
	}
	if t.o.has("if-exists") {
		return nil, nil
	}
	return nil, newIllegalArgumentException(fmt.Sprintf("TopicId '%s' does not exist as expected", given))
}

// describeByName describes topics with paginated DescribeTopicPartitions requests, because
// only that API returns the eligible leader replicas.
func (t *topicTool) describeByName(ctx context.Context, names []string) ([]*topicDescription, error) {
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit = int32(t.o.intValue("partition-size-limit-per-response", 2000))
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	byName := map[string]*topicDescription{}
	var found []*topicDescription
	for {
		resp, err := client.SendRequest[*kmsg.DescribeTopicPartitionsResponse](ctx, t.cl, req)
		if err != nil {
			return nil, err
		}
		for _, rt := range resp.Topics {
			if err := client.ErrorFromCode(rt.ErrorCode, nil); err != nil {
				return nil, err
			}
			name := stringOrDefault(rt.Topic, "")
			d := byName[name]
			if d == nil {
				d = &topicDescription{name: name, id: rt.TopicID}
				byName[name], found = d, append(found, d)
			}
			for _, p := range rt.Partitions {
				d.partitions = append(d.partitions, partitionDescription{
					number: p.Partition, leader: p.LeaderID, replicas: p.Replicas, isr: p.ISR,
					elr: p.EligibleLeaderReplicas, lastELR: p.LastKnownELR,
				})
			}
		}
		if resp.NextCursor == nil {
			return sortTopics(found), nil
		}
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: resp.NextCursor.Topic, Partition: resp.NextCursor.Partition}
		req.Topics = slices.DeleteFunc(req.Topics, func(rt kmsg.DescribeTopicPartitionsRequestTopic) bool { return rt.Topic < req.Cursor.Topic })
	}
}

// describeWithMetadataRequest describes topics with a Metadata request. It is used for topics selected
// by ID and for older brokers.
func (t *topicTool) describeWithMetadataRequest(ctx context.Context, names []string) ([]*topicDescription, error) {
	all, err := t.cl.ListTopicsWithInternal(ctx, names...)
	if err != nil {
		return nil, err
	}
	var found []*topicDescription
	for _, rt := range all {
		if rt.Err != nil {
			return nil, rt.Err
		}
		d := &topicDescription{name: rt.Topic, id: kafkaid.ID(rt.ID)}
		for _, p := range rt.Partitions.Sorted() {
			d.partitions = append(d.partitions, partitionDescription{
				number: p.Partition, leader: p.Leader, replicas: p.Replicas, isr: p.ISR, withoutELR: true,
			})
		}
		found = append(found, d)
	}
	return sortTopics(found), nil
}

// sortTopics sorts topics by name and partitions by number. This differs from Kafka's tool, which
// prints topics in hash map order.
func sortTopics(found []*topicDescription) []*topicDescription {
	client.SortBy(found, func(x *topicDescription) string { return x.name })
	for _, d := range found {
		client.SortBy(d.partitions, func(x partitionDescription) int32 { return x.number })
	}
	return found
}

// fetchTopicConfigs fetches the settings of each topic and stores them in the topic's description.
func (t *topicTool) fetchTopicConfigs(ctx context.Context, described []*topicDescription) error {
	if len(described) == 0 {
		return nil
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, d := range described {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: d.name})
	}
	resp, err := client.SendRequest[*kmsg.DescribeConfigsResponse](ctx, t.cl, req)
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		if err := client.ErrorFromCode(r.ErrorCode, r.ErrorMessage); err != nil {
			return err
		}
		for _, d := range described {
			if d.name == r.ResourceName {
				d.configs = r.Configs
			}
		}
	}
	return nil
}

// loadOngoingReassignments adds the ongoing partition reassignments to the topic descriptions. It does
// nothing if the broker does not support ListPartitionReassignments.
func (t *topicTool) loadOngoingReassignments(ctx context.Context, described []*topicDescription) error {
	var partitions kadm.TopicsSet
	for _, d := range described {
		for _, p := range d.partitions {
			partitions.Add(d.name, p.number)
		}
	}
	moving, err := t.cl.ListPartitionReassignments(ctx, partitions)
	if client.IsUnsupportedAPIError(err) || errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return nil
	}
	for _, d := range described {
		for i := range d.partitions {
			p := &d.partitions[i]
			m, ok := moving[d.name][p.number]
			p.reassigned, p.adding, p.removing = ok, m.AddingReplicas, m.RemovingReplicas
		}
	}
	return err
}
