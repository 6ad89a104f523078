package mirror

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/service/mirror/plan"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/tagged/mirrorstate"
)

// This file has the requests that read. They work with Kafka 1.0 and later, and believe no index in an answer.

const earliest, latest = client.Earliest, client.Latest

// logEnd is like latest, but includes the records that the followers have not copied yet.
const logEnd = math.MinInt64

// debuggingReplica is the replica id that makes a leader tell its log end (ListOffsetsRequest.DEBUGGING_REPLICA_ID).
const debuggingReplica = -2

// chunk bounds the names in one request.
const chunk = 500

// sourceMetadata is one answer of the source.
type sourceMetadata struct {
	cluster    string
	brokers    []int32
	topics     map[string]plan.SourceTopic
	partitions map[string][]kmsg.MetadataResponseTopicPartition
}

// lacksGroupCoordinator reports whether the list of groups may be short. It needs Describe on __consumer_offsets.
func (m *sourceMetadata) lacksGroupCoordinator() bool {
	return slices.ContainsFunc(m.partitions["__consumer_offsets"], func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 })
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
		return nil, fmt.Errorf("the source %s does not answer: %w", r.name, err)
	}
	return newSourceMetadata(resp), nil
}

func newSourceMetadata(resp *kmsg.MetadataResponse) *sourceMetadata {
	m := &sourceMetadata{topics: map[string]plan.SourceTopic{}, partitions: map[string][]kmsg.MetadataResponseTopicPartition{}}
	if resp.ClusterID != nil {
		m.cluster = *resp.ClusterID
	}
	for _, b := range resp.Brokers {
		m.brokers = append(m.brokers, b.NodeID)
	}
	for _, t := range resp.Topics {
		if t.Topic == nil {
			continue
		}
		found := plan.SourceTopic{Partitions: int32(len(t.Partitions))}
		if t.TopicID != [16]byte{} {
			found.ID = base64.RawURLEncoding.EncodeToString(t.TopicID[:])
		}
		m.topics[*t.Topic], m.partitions[*t.Topic] = found, t.Partitions
	}
	return m
}

// witnesses is how many brokers of a source are asked for its topics. Each answer has all partitions.
const witnesses = 3

// readAgain returns newer metadata, with each topic and partition that one of several brokers knows. A single one may lag.
// turn chooses the brokers.
func (m *sourceMetadata) readAgain(ctx context.Context, cl *client.Client, turn int) (joined *sourceMetadata, _ error) {
	asked := slices.Compact(slices.Sorted(slices.Values(m.brokers)))
	asked = slices.Concat(asked, asked)[turn%len(asked):][:min(len(asked), witnesses)]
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
			return nil, fmt.Errorf("the source's broker %d does not tell its topics: %w", id, err)
		}
	}
	for _, view := range views {
		joined = cmp.Or(joined, view)
		for name, t := range view.topics {
			if known, has := joined.topics[name]; !has || t.Partitions > known.Partitions {
				joined.topics[name], joined.partitions[name] = t, view.partitions[name]
			}
		}
	}
	return joined, nil
}

// leaderEpochs has mirrorstate.Unknown where the source does not tell.
func leaderEpochs(partitions []kmsg.MetadataResponseTopicPartition) []int32 {
	epochs := slices.Repeat([]int32{mirrorstate.Unknown}, len(partitions))
	for _, p := range partitions {
		if p.Partition >= 0 && int(p.Partition) < len(epochs) {
			epochs[p.Partition] = p.LeaderEpoch
		}
	}
	return epochs
}

// listOffsets returns an offset for each partition of the topics, or mirrorstate.Unknown. It asks the leaders that
// the metadata names, and in their epochs.
//
// A leader that is cut off from its cluster still answers, with an old end. Its successor is one of the other replicas.
// So an end counts only if each of those that the metadata calls alive answers, too, and knows no newer leader.
func (m *sourceMetadata) listOffsets(ctx context.Context, cl *client.Client, topics []string, which int64) map[string][]int64 {
	offsets, requests := map[string][]int64{}, map[int32]*kmsg.ListOffsetsRequest{}
	leaders, unconfirmed := map[client.TopicPartition]int32{}, map[client.TopicPartition]int{}
	replica, timestamp := int32(-1), which
	if which == logEnd {
		replica, timestamp = debuggingReplica, latest
	}
	for _, name := range topics {
		offsets[name] = slices.Repeat([]int64{mirrorstate.Unknown}, len(m.partitions[name]))
		for _, p := range m.partitions[name] {
			at, asked := client.TopicPartition{Topic: name, Partition: p.Partition}, []int32{p.Leader}
			if p.Leader < 0 || p.Partition < 0 || int(p.Partition) >= len(offsets[name]) {
				continue
			}
			for _, id := range p.Replicas {
				if which == latest && slices.Contains(m.brokers, id) && !slices.Contains(asked, id) {
					asked = append(asked, id)
				}
			}
			leaders[at], unconfirmed[at] = p.Leader, len(asked)-1
			for _, id := range asked {
				if requests[id] == nil {
					requests[id] = &kmsg.ListOffsetsRequest{ReplicaID: replica, TimeoutMillis: int32(requestTimeout.Milliseconds())}
				}
				req := requests[id]
				if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != name {
					req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: name})
				}
				t := &req.Topics[len(req.Topics)-1]
				t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: p.LeaderEpoch, Timestamp: timestamp})
			}
		}
	}
	found := map[client.TopicPartition]int64{}
	for some := range slices.Chunk(slices.Collect(maps.Keys(requests)), 16) {
		answers, _ := client.AskBrokers(some, func(id int32) (*kmsg.ListOffsetsResponse, error) {
			return client.SendToBroker[*kmsg.ListOffsetsResponse](ctx, cl, id, requests[id])
		})
		for id, resp := range answers {
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					at := client.TopicPartition{Topic: t.Topic, Partition: p.Partition}
					switch leader, isAsked := leaders[at]; {
					case !isAsked:
					case id == leader && p.ErrorCode == 0 && p.Offset >= 0:
						found[at] = p.Offset
					// Before version 4 a request has no epoch, so only a refusal shows that the replica is not the leader.
					case id != leader && p.ErrorCode != kerr.FencedLeaderEpoch.Code && (p.ErrorCode != 0 || resp.Version >= 4):
						unconfirmed[at]--
					}
				}
			}
		}
	}
	for at, offset := range found {
		if unconfirmed[at] == 0 {
			offsets[at.Topic][at.Partition] = offset
		}
	}
	return offsets
}

// readSettings returns the settings of topics at the source. The result has nil for a topic whose settings the login may
// not read, and nothing for one with another error or without a leader. If names is nil, it reads all settings.
//
// Each broker fills in its own defaults. So it asks the leaders of a topic, and takes the longest retention.
func readSettings(ctx context.Context, source *client.Client, topics, names []string) (map[string]map[string]client.Setting, error) {
	found, led := map[string]map[string]client.Setting{}, map[int32][]string{}
	if len(topics) == 0 {
		return found, nil
	}
	resp, err := source.ReadMetadata(ctx, client.AnyBroker, topics)
	if err != nil {
		return nil, fmt.Errorf("the source does not tell the settings of topics: %w", err)
	}
	for name, partitions := range newSourceMetadata(resp).partitions {
		for _, id := range brokersWithSettings(partitions) {
			led[id] = append(led[id], name)
		}
	}
	var unanswered []string
	for some := range slices.Chunk(slices.Sorted(maps.Keys(led)), 16) {
		views, failures := client.AskBrokers(some, func(id int32) (map[string]map[string]client.Setting, error) {
			return readSettingsAt(ctx, source, id, led[id], names)
		})
		for _, id := range some {
			err = cmp.Or(err, failures[id])
			for _, name := range led[id] {
				if settings, has := views[id][name]; has {
					found[name] = joinSettings(found[name], settings)
				} else {
					unanswered = append(unanswered, name)
				}
			}
		}
	}
	for _, name := range unanswered {
		delete(found, name)
	}
	if len(found) > 0 {
		return found, nil
	}
	return found, err
}

// brokersWithSettings returns the leaders of a topic. A topic that the source does not show has no partitions, and any
// broker can say why.
func brokersWithSettings(partitions []kmsg.MetadataResponseTopicPartition) (ids []int32) {
	if len(partitions) == 0 {
		return []int32{client.AnyBroker}
	}
	for _, p := range partitions {
		if p.Leader >= 0 && !slices.Contains(ids, p.Leader) {
			ids = append(ids, p.Leader)
		}
	}
	return ids
}

// joinSettings adds the settings of another leader. If one compacts and the other does not, the policy is unknown.
func joinSettings(settings, other map[string]client.Setting) map[string]client.Setting {
	if settings == nil {
		return other
	}
	ours, _ := plan.CopiedSettings(valuesOf(settings)) // These values are valid.
	theirs, _ := plan.CopiedSettings(valuesOf(other))
	if ours == nil || theirs == nil {
		return settings
	}
	longer := plan.SettingsThatKeepMore(plan.LocalTopic{Settings: ours}, theirs)
	delete(longer, config.DeleteRetentionMs) // The shortest one says when a tombstone may be gone.
	for name, value := range longer {
		settings[name] = client.Setting{Value: value}
	}
	if _, isShorter := plan.SettingsThatKeepMore(plan.LocalTopic{Settings: theirs}, ours)[config.DeleteRetentionMs]; isShorter && theirs[config.DeleteRetentionMs] != "" {
		settings[config.DeleteRetentionMs] = other[config.DeleteRetentionMs]
	}
	if plan.Compacts(ours) != plan.Compacts(theirs) {
		delete(settings, config.CleanupPolicy)
	}
	return settings
}

func readSettingsAt(ctx context.Context, source *client.Client, broker int32, topics, names []string) (map[string]map[string]client.Setting, error) {
	found := map[string]map[string]client.Setting{}
	for some := range slices.Chunk(topics, chunk) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range some {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: names})
		}
		resp, err := client.SendToBroker[*kmsg.DescribeConfigsResponse](ctx, source, broker, req)
		if err != nil {
			return nil, fmt.Errorf("the source does not tell the settings of topics: %w", err)
		}
		for _, t := range resp.Resources {
			if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				found[t.ResourceName] = nil
			} else if t.ErrorCode == 0 {
				found[t.ResourceName] = map[string]client.Setting{}
				for _, c := range t.Configs {
					if c.Value != nil {
						found[t.ResourceName][c.Name] = client.Setting{Value: *c.Value, IsOwn: c.Source == kmsg.ConfigSourceDynamicTopicConfig}
					}
				}
			}
		}
	}
	return found, nil
}

func valuesOf(settings map[string]client.Setting) map[string]string {
	values := map[string]string{}
	for name, s := range settings {
		values[name] = s.Value
	}
	return values
}

// listGroups returns the states of the chosen groups. A state is empty before Kafka 2.6. After an error, some may be missing.
func listGroups(ctx context.Context, cl *client.Client, chosen plan.Pattern) (states map[string]string, share map[string]bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	states, share = map[string]string{}, map[string]bool{}
	listed, err := cl.ListGroups(ctx)
	for name, g := range listed {
		if chosen.Matches(name) {
			if states[name] = g.State; g.ProtocolType == "share" {
				share[name] = true
			}
		}
	}
	return states, share, err
}

type readKind int

const (
	asCommitted readKind = iota
	onlyStable           // An offset in an open transaction is an error.
	withOrigins          // Only for this cluster.
)

// fetchOffsets returns the answers by group. The error is for those that are missing. If topics is nil, it asks for all.
func fetchOffsets(ctx context.Context, cl *client.Client, groups []string, topics []kmsg.OffsetFetchRequestGroupTopic, kind readKind) (answers map[string]kmsg.OffsetFetchResponseGroup, err error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.RequireStable = kind == onlyStable
	for _, name := range groups {
		g := kmsg.NewOffsetFetchRequestGroup()
		if g.Group, g.Topics = name, slices.Clone(topics); kind == withOrigins {
			mirrorstate.AskOrigins.Put(&g.UnknownTags, true)
		}
		req.Groups = append(req.Groups, g)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	answers = map[string]kmsg.OffsetFetchResponseGroup{}
	for _, shard := range cl.Raw.RequestSharded(ctx, req) {
		if err = cmp.Or(err, shard.Err); shard.Err == nil {
			for _, g := range shard.Resp.(*kmsg.OffsetFetchResponse).Groups { // franz-go fills them in for old versions, too.
				answers[g.Group] = g
			}
		}
	}
	return answers, err
}

// partitionsPerFetch bounds an OffsetFetch request that names partitions, unless one group needs more.
const partitionsPerFetch = 100_000

// findPendingOffsets returns an error for each group that may have an offset in a mirror that waits for the marker of its
// transaction. An answer for all topics lacks the partitions in which that is the group's first offset, so this names each.
func findPendingOffsets(ctx context.Context, cl *client.Client, w plan.World, groups []string) map[string]error {
	var topics []kmsg.OffsetFetchRequestGroupTopic
	errs, partitions := map[string]error{}, 0
	for _, name := range w.Mirrors() {
		if there := w.Source[name]; there.Partitions > 0 {
			t := kmsg.OffsetFetchRequestGroupTopic{Topic: name}
			for i := range there.Partitions {
				t.Partitions = append(t.Partitions, i)
			}
			topics, partitions = append(topics, t), partitions+len(t.Partitions)
		}
	}
	if partitions == 0 {
		return nil
	}
	for some := range slices.Chunk(groups, min(max(partitionsPerFetch/partitions, 1), chunk)) {
		answers, err := fetchOffsets(ctx, cl, some, topics, onlyStable)
		for _, name := range some {
			g, answered := answers[name]
			if refusal := kerr.ErrorForCode(g.ErrorCode); !answered || refusal != nil && !errors.Is(refusal, kerr.GroupIDNotFound) {
				errs[name] = cmp.Or(refusal, err, errNoGroupInAnswer)
			}
			for _, t := range g.Topics {
				if slices.ContainsFunc(t.Partitions, func(p kmsg.OffsetFetchResponseGroupTopicPartition) bool {
					return p.ErrorCode == kerr.UnstableOffsetCommit.Code
				}) {
					errs[name] = kerr.UnstableOffsetCommit
				}
			}
		}
	}
	return errs
}

var errNoGroupInAnswer = errors.New("the answer does not have the group")

// readOffsets returns the offsets of groups, and the errors of those that it could not read.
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
					o := plan.Offset{At: p.Offset, Metadata: *cmp.Or(p.Metadata, new(""))}
					if kind == withOrigins {
						o.CommitMs, _ = mirrorstate.CommitMs.Get(&p.UnknownTags)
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
			starts, err := cl.ShareStartOffsets(ctx, name)
			fail(name, err)
			for p, start := range starts {
				add(name, p, plan.Offset{At: start})
			}
		}
	}
	if len(errs) > 0 { // franz-go asks a dead coordinator for offsets until new metadata lacks that broker.
		_, _ = cl.ReadMetadata(ctx, client.AnyBroker, []string{})
	}
	maps.DeleteFunc(offsets, func(name string, _ map[client.TopicPartition]plan.Offset) bool { return errs[name] != nil })
	return offsets, errs
}

// groupsWithMembers returns those of the groups that have members at the source.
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
			return nil, fmt.Errorf("the source does not tell the members of groups: %w", err)
		}
		active = append(active, slices.DeleteFunc(some, func(name string) bool { return len(described[name].Members) == 0 })...)
	}
	return active, nil
}
