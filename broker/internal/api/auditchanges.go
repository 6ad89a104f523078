package api

import (
	"cmp"
	"context"
	"crypto/hmac"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/tagged/offsetcopy"
	"github.com/moldau-broker/moldau/internal/tagged/quarantinestate"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/internal/tagged/stoppermit"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	records "github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// This file says which requests are administrative changes, and describes each change for the audit log.

// isAdministrative reports whether a request may need audit entries. A few requests are also the routine work of
// clients or nodes, and count only if they come from an administrator's tool.
func (e *HandlerEnv) isAdministrative(call *rpc.Request, req kmsg.Request) bool {
	switch req := req.(type) {
	case *kmsg.CreateTopicsRequest:
		return !req.ValidateOnly
	case *kmsg.CreatePartitionsRequest:
		return !req.ValidateOnly
	case *kmsg.AlterConfigsRequest:
		return !req.ValidateOnly
	case *kmsg.IncrementalAlterConfigsRequest:
		return !req.ValidateOnly
	case *kmsg.AlterClientQuotasRequest:
		return !req.ValidateOnly
	case *kmsg.UpdateFeaturesRequest:
		return !req.ValidateOnly
	case *kmsg.DeleteTopicsRequest, *kmsg.DeleteRecordsRequest, *kmsg.ElectLeadersRequest, *kmsg.AlterPartitionAssignmentsRequest,
		*kmsg.AlterReplicaLogDirsRequest, *kmsg.UnregisterBrokerRequest, *kmsg.UnregisterControllerRequest,
		*kmsg.AddRaftVoterRequest, *kmsg.RemoveRaftVoterRequest, *kmsg.DeleteGroupsRequest, *kmsg.OffsetDeleteRequest,
		*kmsg.AlterShareGroupOffsetsRequest, *kmsg.DeleteShareGroupOffsetsRequest, *kmsg.CreateACLsRequest, *kmsg.DeleteACLsRequest,
		*kmsg.AlterUserSCRAMCredentialsRequest, *kmsg.CreateDelegationTokenRequest, *kmsg.RenewDelegationTokenRequest,
		*kmsg.ExpireDelegationTokenRequest:
		return true
	case *kmsg.DescribeClusterRequest: // Moldau's commands travel in the tagged fields of these two.
		return req.UnknownTags.Len() > 0
	case *kmsg.DescribeLogDirsRequest:
		return req.UnknownTags.Len() > 0
	case *kmsg.OffsetCommitRequest:
		return isOffsetReset(call, req)
	case *kmsg.LeaveGroupRequest:
		return slices.ContainsFunc(req.Members, func(m kmsg.LeaveGroupRequestMember) bool { return !isSender(call, m) })
	case *kmsg.InitProducerIDRequest:
		return req.TransactionalID != nil && isAdminClient(call)
	case *kmsg.WriteTxnMarkersRequest:
		id := call.ClientIDOrEmpty()
		isCoordinator := strings.HasPrefix(id, protocol.NodeClientPrefix) || strings.HasSuffix(id, "-txn-marker-sender")
		return !isCoordinator || !e.hasClusterActionPermission(call.Conn)
	}
	return false
}

// isSender reports whether a member leaves its group by itself. A member's id begins with its instance id or, if it has
// none, with its client id. Tools name a static member by its instance id alone.
func isSender(call *rpc.Request, m kmsg.LeaveGroupRequestMember) bool {
	return strings.HasPrefix(m.MemberID, *cmp.Or(m.InstanceID, new(call.ClientIDOrEmpty()))+"-")
}

// isAdminClient recognizes the admin clients of Java and of most tools, whose ids are like "adminclient-1".
func isAdminClient(call *rpc.Request) bool {
	return strings.Contains(strings.ToLower(call.ClientIDOrEmpty()), "admin")
}

// maxRememberedOffsets bounds the memory of rpc.Conn.CommittedOffsets.
const maxRememberedOffsets = 1000

var committedOffsetsSeed = maphash.MakeSeed()

// isOffsetReset reports whether an offset commit counts as a reset. A reset is a commit without a group member, but a
// consumer that assigns its own partitions sends the same request every few seconds. So a commit does not count if it only
// goes on from what its connection has committed before, unless it comes from a known tool. The copies that a mirror
// commits never count.
func isOffsetReset(call *rpc.Request, req *kmsg.OffsetCommitRequest) (isReset bool) {
	if req.MemberID != "" || len(req.Topics) == 0 || len(req.Topics[0].Partitions) == 0 {
		return false
	}
	if id := call.ClientIDOrEmpty(); id == "moldau-cli" || id == host.ConsoleClientID || strings.HasPrefix(id, "adminclient-") {
		return true
	}
	if _, isCopy := offsetcopy.IfOffset.Get(&req.Topics[0].Partitions[0].UnknownTags); isCopy {
		return false
	}
	if call.Conn.CommittedOffsets == nil {
		call.Conn.CommittedOffsets = map[uint64]int64{}
	}
	type position struct {
		group, topic string
		topicID      kafkaid.ID
		partition    int32
	}
	committed := call.Conn.CommittedOffsets
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			key := maphash.Comparable(committedOffsetsSeed, position{req.Group, t.Topic, t.TopicID, p.Partition})
			if last, isKnown := committed[key]; isKnown || len(committed) < maxRememberedOffsets {
				committed[key], isReset = p.Offset, isReset || !isKnown || p.Offset < last
			}
		}
	}
	return isReset
}

// readOffsets remembers the offsets that the request is about to change.
func (a *auditedRequest) readOffsets(ctx context.Context) {
	a.offsets = map[topicPartition]int64{}
	switch req := a.req.(type) {
	case *kmsg.DeleteRecordsRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				if r, err := a.env.Replicas.Partition(t.Topic, p.Partition); err == nil {
					a.offsets[topicPartition{t.Topic, p.Partition}] = r.Log().StartOffset()
				}
			}
		}
	case *kmsg.OffsetCommitRequest:
		a.readGroupOffsets(ctx, req.Group)
	case *kmsg.OffsetDeleteRequest:
		a.readGroupOffsets(ctx, req.Group)
	}
}

func (a *auditedRequest) readGroupOffsets(ctx context.Context, id string) {
	out, err := a.env.Groups.CallShard(ctx, id, group.ClientRequest{
		ClientID: a.call.ClientIDOrEmpty(), Cluster: clusterMetadataAdapter{a.before, a.env},
		Body: &kmsg.OffsetFetchRequest{Version: 9, Groups: []kmsg.OffsetFetchRequestGroup{{Group: id, MemberEpoch: -1}}},
	})
	if err != nil {
		return // The request itself will fail, too.
	}
	for _, t := range out.(*kmsg.OffsetFetchResponse).Groups[0].Topics {
		for _, p := range t.Partitions {
			a.offsets[topicPartition{t.Topic, p.Partition}] = p.Offset
		}
	}
}

// offsetBefore returns the result of readOffsets for a partition, or "" if there is none.
func (a *auditedRequest) offsetBefore(topic string, partition int32) string {
	if offset, ok := a.offsets[topicPartition{topic, partition}]; ok && offset >= 0 {
		return formatNumber(offset)
	}
	return ""
}

func formatNumber[N int | int8 | int16 | int32 | int64](n N) string {
	return strconv.FormatInt(int64(n), 10)
}

func partitionLabel(n int32) string { return "partition " + formatNumber(n) }

// describe makes the entries of the request.
func (a *auditedRequest) describe(resp kmsg.Response) {
	const change, deletion = auditlog.Change, auditlog.Deletion
	whole := a.outcomeOf("", wholeResource)
	topicEntry := func(kind auditlog.Kind, topic string, partition int32) *auditlog.Entry {
		return a.entry(a.outcomeOf(topic, partition), kind, auditlog.Topic, topic, "")
	}
	groupEntry := func(kind auditlog.Kind, id, topic string, partition int32) *auditlog.Entry {
		return a.entry(a.outcomeOf(topic, partition), kind, auditlog.Group, id, topic)
	}
	switch req := a.req.(type) {
	case *kmsg.CreateTopicsRequest:
		for _, t := range namedOnce(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic }) {
			isInternal := config.IsCoordinatorTopic(t.Topic) || config.IsJournalTopic(t.Topic)
			if t.Topic == metadataTopic || isInternal && a.env.hasClusterActionPermission(a.call.Conn) {
				continue // The nodes create their own topics when they first need them.
			}
			e := topicEntry(change, t.Topic, wholeResource)
			if e.After = describeTopicForAudit(a.env.Image(), t.Topic); hasMirrorCondition(&t.UnknownTags) { // It replaces the topic of that name.
				e.Kind, e.Before = deletion, describeTopicForAudit(a.before, t.Topic)
			}
		}
	case *kmsg.DeleteTopicsRequest:
		asked := slices.Clone(req.Topics)
		for _, name := range req.TopicNames {
			asked = append(asked, kmsg.DeleteTopicsRequestTopic{Topic: &name})
		}
		for _, t := range namedOnce(asked, func(t kmsg.DeleteTopicsRequestTopic) string { return *cmp.Or(t.Topic, new("")) + string(t.TopicID[:]) }) {
			// The controller rejects a topic with both a name and an id.
			if name := a.topicName(*cmp.Or(t.Topic, new("")), t.TopicID); name != "" && (t.Topic == nil || t.TopicID == kafkaid.ID{}) {
				topicEntry(deletion, name, wholeResource).Before = describeTopicForAudit(a.before, name)
			}
		}
	case *kmsg.CreatePartitionsRequest:
		for _, t := range namedOnce(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic }) {
			topicEntry(change, t.Topic, wholeResource).SetValue("partitions", describeTopicForAudit(a.before, t.Topic)["partitions"], formatNumber(t.Count))
		}
	case *kmsg.DeleteRecordsRequest:
		a.describeDeletedRecords(resp.(*kmsg.DeleteRecordsResponse))
	case *kmsg.AlterConfigsRequest:
		for _, r := range req.Resources {
			a.describeSettings(changesOfAlterConfigs(r), true)
		}
	case *kmsg.IncrementalAlterConfigsRequest:
		for _, r := range req.Resources {
			a.describeSettings(changesOfIncrementalAlterConfigs(r), false)
		}

	case *kmsg.AlterPartitionAssignmentsRequest:
		a.describeReassignments(req, resp.(*kmsg.AlterPartitionAssignmentsResponse))
	case *kmsg.ElectLeadersRequest:
		a.describeElections(req, resp.(*kmsg.ElectLeadersResponse))
	case *kmsg.AlterReplicaLogDirsRequest:
		for _, d := range req.Dirs {
			for _, t := range d.Topics {
				for _, p := range t.Partitions {
					topicEntry(change, t.Topic, p).SetValue(partitionLabel(p), "", d.Dir)
				}
			}
		}
	case *kmsg.UpdateFeaturesRequest:
		for _, u := range req.FeatureUpdates {
			a.entry(a.outcomeOf(u.Feature, wholeResource), change, "feature", u.Feature, "").
				SetValue("level", formatNumber(a.before.FeatureLevel(u.Feature)), formatNumber(u.MaxVersionLevel))
		}
	case *kmsg.UnregisterBrokerRequest:
		a.entry(whole, change, "node", formatNumber(req.BrokerID), "")
	case *kmsg.UnregisterControllerRequest:
		a.entry(whole, change, "node", formatNumber(req.ControllerID), "")
	case *kmsg.AddRaftVoterRequest:
		a.entry(whole, change, "node", formatNumber(req.VoterID), "").SetValue("directory", "", kafkaid.ID(req.VoterDirectoryID).String())
	case *kmsg.RemoveRaftVoterRequest:
		a.entry(whole, change, "node", formatNumber(req.VoterID), "").SetValue("directory", kafkaid.ID(req.VoterDirectoryID).String(), "")

	case *kmsg.OffsetCommitRequest:
		for _, t := range req.Topics {
			topic := a.topicName(t.Topic, t.TopicID)
			for _, p := range t.Partitions {
				if before, after := a.offsetBefore(topic, p.Partition), formatNumber(p.Offset); topic != "" && before != after {
					groupEntry(change, req.Group, topic, p.Partition).SetValue(partitionLabel(p.Partition), before, after)
				}
			}
		}
	case *kmsg.OffsetDeleteRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				groupEntry(deletion, req.Group, t.Topic, p.Partition).SetValue(partitionLabel(p.Partition), a.offsetBefore(t.Topic, p.Partition), "")
			}
		}
	case *kmsg.DeleteGroupsRequest:
		for _, id := range req.Groups {
			// If the client has left, the response lacks the groups that it may not delete.
			if a.failure == nil || a.env.isAuthorizedNoAudit(a.call.Conn, kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup, id) {
				a.entry(a.outcomeOf(id, wholeResource), deletion, auditlog.Group, id, "")
			}
		}
	case *kmsg.AlterShareGroupOffsetsRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				groupEntry(change, req.GroupID, t.Topic, p.Partition).SetValue(partitionLabel(p.Partition), "", formatNumber(p.StartOffset))
			}
		}
	case *kmsg.DeleteShareGroupOffsetsRequest:
		for _, t := range req.Topics {
			groupEntry(deletion, req.GroupID, t.Topic, wholeResource)
		}
	case *kmsg.LeaveGroupRequest:
		for i, m := range req.Members {
			a.entry(a.outcomeOf(m.MemberID, wholeResource), change, auditlog.Group, req.Group, "").
				SetValue("member "+formatNumber(i+1), *cmp.Or(m.InstanceID, &m.MemberID), "")
		}
	case *kmsg.InitProducerIDRequest:
		a.entry(whole, change, "transactional_id", *req.TransactionalID, "")
	case *kmsg.WriteTxnMarkersRequest:
		for _, m := range req.Markers {
			what := fmt.Sprintf("%s of producer %d", map[bool]string{false: "abort", true: "commit"}[m.Committed], m.ProducerID)
			for _, t := range m.Topics {
				for _, p := range t.Partitions {
					topicEntry(change, t.Topic, p).SetValue(partitionLabel(p), "", what)
				}
			}
		}

	case *kmsg.CreateACLsRequest:
		results := resp.(*kmsg.CreateACLsResponse).Results
		for i, c := range req.Creations {
			result := whole
			if i < len(results) {
				result = kerr.ErrorForCode(results[i].ErrorCode)
			}
			e, label := a.aclEntry(result, c.ResourceType, c.ResourceName)
			e.SetValue(label, "", fmt.Sprintf(aclFormat, c.PermissionType, c.Operation, c.Principal, c.Host, c.ResourcePatternType))
		}
	case *kmsg.DeleteACLsRequest:
		a.describeDeletedACLs(resp.(*kmsg.DeleteACLsResponse))
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		for _, d := range req.Deletions {
			a.describeCredential(deletion, d.Name, d.Mechanism, "")
		}
		for _, u := range req.Upsertions {
			a.describeCredential(change, u.Name, u.Mechanism, "a new password")
		}
	case *kmsg.AlterClientQuotasRequest:
		a.describeQuotas(req, resp.(*kmsg.AlterClientQuotasResponse))
	case *kmsg.CreateDelegationTokenRequest:
		created := resp.(*kmsg.CreateDelegationTokenResponse)
		a.describeToken(created.TokenID, nil, created.ExpiryTimestamp).SetValue("owner", "", controller.DelegationTokenOwner(req, a.call.Conn.Principal))
	case *kmsg.RenewDelegationTokenRequest:
		a.describeToken("", req.HMAC, resp.(*kmsg.RenewDelegationTokenResponse).ExpiryTimestamp)
	case *kmsg.ExpireDelegationTokenRequest:
		a.describeToken("", req.HMAC, resp.(*kmsg.ExpireDelegationTokenResponse).ExpiryTimestamp)

	case *kmsg.DescribeLogDirsRequest:
		a.describeDiskCommand(req, resp.(*kmsg.DescribeLogDirsResponse))
	case *kmsg.DescribeClusterRequest:
		a.describeMirrorCommand(req, resp.(*kmsg.DescribeClusterResponse))
		a.describeTableCommand(req, resp.(*kmsg.DescribeClusterResponse))
	}
}

// namedOnce leaves out the topics that a request names twice. The controller rejects those, so the client's permissions
// are not checked for them. Otherwise any client could cause an entry with an unknown outcome, by hanging up.
func namedOnce[T any](topics []T, name func(T) string) []T {
	times := map[string]int{}
	for _, t := range topics {
		times[name(t)]++
	}
	return slices.DeleteFunc(slices.Clone(topics), func(t T) bool { return times[name(t)] > 1 })
}

// describeTopicForAudit returns the id, the size and the settings of a topic, or nil if it does not exist.
func describeTopicForAudit(im *controller.Image, name string) map[string]string {
	t, ok := im.Topic(name)
	if !ok || len(t.Partitions) == 0 {
		return nil
	}
	values := map[string]string{"id": t.ID.String(), "partitions": formatNumber(len(t.Partitions)), "replicas": formatNumber(len(t.Partitions[0].Replicas))}
	for key, value := range im.ResourceConfig(controller.KindTopic, name) {
		values[key] = settingForAudit(kmsg.ConfigResourceTypeTopic, key, value)
	}
	return values
}

// describeDeletedRecords records the log start offsets. It leaves out the routine work of Kafka Streams, which deletes
// the records that it has read from its repartition topics every few seconds.
func (a *auditedRequest) describeDeletedRecords(resp *kmsg.DeleteRecordsResponse) {
	for _, t := range resp.Topics {
		if strings.HasSuffix(t.Topic, "-repartition") && strings.HasSuffix(a.call.ClientIDOrEmpty(), "-admin") {
			continue
		}
		for _, p := range t.Partitions {
			before, after := a.offsetBefore(t.Topic, p.Partition), ""
			if p.ErrorCode == 0 {
				after = formatNumber(p.LowWatermark)
			}
			if before != after {
				a.entry(kerr.ErrorForCode(p.ErrorCode), auditlog.Deletion, auditlog.Topic, t.Topic, "").
					SetValue("start of "+partitionLabel(p.Partition), before, after)
			}
		}
	}
}

// describeSettings leaves out the settings that keep their value, because operators set them again and again.
func (a *auditedRequest) describeSettings(r resourceConfigChanges, replacesAll bool) {
	before := a.before.ResourceConfig(controller.ConfigResourceType(r.kind), r.name)
	after := r.applyTo(before, replacesAll)
	resourceType, name := strings.ToLower(strings.TrimSuffix(r.kind.String(), "_CONFIG")), r.name
	if r.kind == kmsg.ConfigResourceTypeBroker && name == "" {
		name = "all"
	}
	show := func(values map[string]string, key string) string {
		if value, ok := values[key]; ok {
			return settingForAudit(r.kind, key, value)
		}
		return ""
	}
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after)) {
		if old, now := show(before, key), show(after, key); old != now || before[key] != after[key] {
			a.entry(a.outcomeOf(configResultName(r.configResource), wholeResource), auditlog.Change, resourceType, name, "").SetValue(key, old, now)
		}
	}
}

// settingForAudit returns the text for the value of a setting. It hides secrets, and the values of unknown settings.
func settingForAudit(kind kmsg.ConfigResourceType, name, value string) string {
	lookUp := map[kmsg.ConfigResourceType]func(string) (*config.SettingDefinition, bool){
		kmsg.ConfigResourceTypeTopic: config.LookupTopicSetting, kmsg.ConfigResourceTypeBroker: config.LookupBrokerSetting,
		kmsg.ConfigResourceTypeGroupConfig: config.LookupGroupSetting,
	}[kind]
	if lookUp != nil { // The other kinds have no secrets.
		if d, ok := lookUp(name); !ok || d.IsSensitive() {
			return "[hidden]"
		}
	}
	return cmp.Or(value, `""`)
}

func (a *auditedRequest) describeReassignments(req *kmsg.AlterPartitionAssignmentsRequest, resp *kmsg.AlterPartitionAssignmentsResponse) {
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			before, after := "", "canceled"
			if old, ok := a.before.Partition(t.Topic, p.Partition); ok {
				before = fmt.Sprint(old.Replicas)
			}
			if p.Replicas != nil {
				after = fmt.Sprint(p.Replicas)
			}
			a.entry(a.outcomeOf(t.Topic, p.Partition), auditlog.Change, auditlog.Topic, t.Topic, "").SetValue(partitionLabel(p.Partition), before, after)
		}
	}
	if asked, ok := stoppermit.Change.Get(&req.UnknownTags); ok && len(req.Topics) == 0 {
		permit, _ := stoppermit.Answer.Get(&resp.UnknownTags)
		if asked.Millis == 0 || slices.Equal(permit.Nodes, slices.Sorted(slices.Values(asked.Nodes))) { // Otherwise other nodes have it.
			a.commandEntry(a.outcomeOf("", wholeResource), auditlog.Change, "PermitStop", "node", strings.Trim(fmt.Sprint(asked.Nodes), "[]")).
				SetValue("ms", "", formatNumber(asked.Millis))
		}
	}
}

func (a *auditedRequest) describeElections(req *kmsg.ElectLeadersRequest, resp *kmsg.ElectLeadersResponse) {
	kind := auditlog.Change
	if req.ElectionType == 1 { // An unclean election can lose records.
		kind = auditlog.Deletion
	}
	leader := func(im *controller.Image, topic string, partition int32) string {
		if p, ok := im.Partition(topic, partition); ok {
			return formatNumber(p.Leader)
		}
		return ""
	}
	if len(resp.Topics) == 0 && a.outcomeOf("", wholeResource) != nil {
		a.entry(a.outcomeOf("", wholeResource), kind, "cluster", "", "")
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			a.entry(a.outcomeOf(t.Topic, p.Partition), kind, auditlog.Topic, t.Topic, "").
				SetValue("leader of "+partitionLabel(p.Partition), leader(a.before, t.Topic, p.Partition), leader(a.env.Image(), t.Topic, p.Partition))
		}
	}
}

// aclFormat gives a text such as "ALLOW READ for User:bob from *, LITERAL".
const aclFormat = "%v %v for %s from %s, %v"

// aclEntry returns the entry for the ACLs of a resource, and the name for one more of them.
func (a *auditedRequest) aclEntry(result outcome, resourceType kmsg.ACLResourceType, name string) (e *auditlog.Entry, label string) {
	e = a.entry(result, auditlog.Change, strings.ToLower(resourceType.String()), name, "")
	return e, "ACL " + formatNumber(len(e.Before)+len(e.After)+1)
}

func (a *auditedRequest) describeDeletedACLs(resp *kmsg.DeleteACLsResponse) {
	if a.failure != nil {
		a.entry(a.outcomeOf("", wholeResource), auditlog.Change, "cluster", "", "")
	}
	for _, r := range resp.Results {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			a.entry(err, auditlog.Change, "cluster", "", "")
		}
		for _, m := range r.MatchingACLs {
			e, label := a.aclEntry(kerr.ErrorForCode(m.ErrorCode), m.ResourceType, m.ResourceName)
			e.SetValue(label, fmt.Sprintf(aclFormat, m.PermissionType, m.Operation, m.Principal, m.Host, m.ResourcePatternType), "")
		}
	}
}

func (a *auditedRequest) describeCredential(kind auditlog.Kind, user string, mechanism int8, after string) {
	before := ""
	if _, ok := a.before.SCRAMCredential(mechanism, user); ok {
		before = "a password"
	}
	a.entry(a.outcomeOf(user, wholeResource), kind, "user", user, "").SetValue(scram.Mechanism(mechanism).String(), before, after)
}

func (a *auditedRequest) describeQuotas(req *kmsg.AlterClientQuotasRequest, resp *kmsg.AlterClientQuotasResponse) {
	formatValue := func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
	before, results := map[[2]string]string{}, map[string]outcome{}
	for q := range a.before.Quotas() {
		before[[2]string{formatQuotaEntity(q.Entity, func(e records.QuotaEntity) (string, *string) { return e.Type, e.Name }), q.Name}] = formatValue(q.Value)
	}
	for _, r := range resp.Entries {
		entity := formatQuotaEntity(r.Entity, func(e kmsg.AlterClientQuotasResponseEntryEntity) (string, *string) { return e.Type, e.Name })
		if result, again := results[entity]; !again || result != nil {
			results[entity] = kerr.ErrorForCode(r.ErrorCode)
		}
	}
	for _, r := range req.Entries {
		entity := formatQuotaEntity(r.Entity, func(e kmsg.AlterClientQuotasRequestEntryEntity) (string, *string) { return e.Type, e.Name })
		result, ok := results[entity]
		if !ok {
			result = a.outcomeOf("", wholeResource)
		}
		for _, op := range r.Ops {
			old, now := before[[2]string{entity, op.Key}], formatValue(op.Value)
			if op.Remove {
				now = ""
			}
			if old != now {
				a.entry(result, auditlog.Change, "quota", entity, "").SetValue(op.Key, old, now)
			}
		}
	}
}

// formatQuotaEntity returns a text such as "client-id=app user=<default>".
func formatQuotaEntity[P any](parts []P, of func(P) (entityType string, name *string)) string {
	var texts []string
	for _, p := range parts {
		entityType, name := of(p)
		texts = append(texts, entityType+"="+*cmp.Or(name, new("<default>")))
	}
	slices.Sort(texts)
	return strings.Join(texts, " ")
}

// describeToken names a delegation token by its id. If it has only the HMAC, which is a secret, it looks the id up.
func (a *auditedRequest) describeToken(id string, mac []byte, expiryMillis int64) *auditlog.Entry {
	formatTime := func(millis int64) string {
		if millis <= 0 {
			return ""
		}
		return time.UnixMilli(millis).UTC().Format(time.RFC3339)
	}
	var before string
	for t := range a.before.DelegationTokens() {
		if mac != nil && hmac.Equal(mac, scram.DelegationTokenHMAC(a.env.TokenSecret, t.TokenID)) {
			id, before = t.TokenID, formatTime(t.ExpirationTimestamp)
		}
	}
	return a.entry(a.outcomeOf("", wholeResource), auditlog.Change, "delegation_token", id, "").SetValue("expires", before, formatTime(expiryMillis))
}

// commandEntry is like entry, for a command of Moldau that travels in a tagged field.
func (a *auditedRequest) commandEntry(result outcome, kind auditlog.Kind, action, resourceType, name string) *auditlog.Entry {
	e := a.entry(result, kind, resourceType, name, "")
	e.Action, e.Kind = action, kind
	return e
}

func (a *auditedRequest) describeDiskCommand(req *kmsg.DescribeLogDirsRequest, resp *kmsg.DescribeLogDirsResponse) {
	result := a.outcomeOf("", wholeResource)
	if tails, ok := quarantinestate.Ask.Get(&req.UnknownTags); ok && tails.Action != "" {
		if done, _ := quarantinestate.Done.Get(&resp.UnknownTags); tails.Action == quarantinestate.Discard && done.Error == "" {
			a.commandEntry(result, auditlog.Deletion, "DiscardQuarantine", "quarantine", tails.ID)
		}
		return
	}
	scrub, _ := scrubstate.Asked(req)
	if scrub.Start {
		a.commandEntry(result, auditlog.Change, "StartScrub", "node", formatNumber(a.env.NodeID)).Topic = scrub.Topic
	}
	for i, c := range scrub.AcceptLosses {
		a.commandEntry(result, auditlog.Deletion, "Salvage", auditlog.Topic, c.Topic).
			SetValue("range "+formatNumber(i+1), fmt.Sprintf("%s, offsets %d to %d", partitionLabel(c.Partition), c.First, c.Last), "")
	}
}

// describeMirrorCommand also describes a command that has failed after some of its changes.
func (a *auditedRequest) describeMirrorCommand(req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	command, _ := mirrorstate.CommandField.Get(&req.UnknownTags)
	reply, ok := mirrorstate.ReplyField.Get(&resp.UnknownTags)
	isQuery := slices.Contains([]mirrorstate.Action{mirrorstate.Find, mirrorstate.Status, mirrorstate.Verify}, command.Action)
	if !ok || !command.Apply || isQuery || reply.AskBroker != nil || reply.Error != "" && len(reply.Changes) == 0 {
		return
	}
	kind := auditlog.Change
	if command.Action == mirrorstate.Recopy || command.DeleteOlder {
		kind = auditlog.Deletion
	}
	action := "mirror " + string(command.Action)
	a.commandEntry(nil, kind, action, "mirror", command.Source).Note = reply.Error
	for _, c := range reply.Changes {
		if c.Kind == auditlog.Topic {
			a.commandEntry(nil, kind, action, auditlog.Topic, c.Name).SetValue(c.Action, "", cmp.Or(c.What, "done"))
		}
	}
}

func (a *auditedRequest) describeTableCommand(req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	q, _ := tablestate.RequestField.Get(&req.UnknownTags)
	reply, ok := tablestate.ReplyField.Get(&resp.UnknownTags)
	kind, isChange := map[tablestate.Action]auditlog.Kind{tablestate.Resume: auditlog.Change, tablestate.Drop: auditlog.Deletion}[q.Action]
	if ok && isChange && !q.OnlyCheck && reply.Error == "" {
		a.commandEntry(nil, kind, "tables "+string(q.Action), "table", q.TableID).Topic = q.Topic
	}
}
