package controller

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Settings that change what the controller does.
const (
	minInsyncReplicas     = "min.insync.replicas"
	uncleanLeaderElection = "unclean.leader.election.enable"
)

// dynamicConfigOfThisNode returns this node's per-broker dynamic settings, without the cluster-wide ones.
func (s *Shard) dynamicConfigOfThisNode() map[string]string {
	return s.resourceConfig(ConfigResource{KindBroker, strconv.Itoa(int(s.cfg.NodeID))})
}

// topicConfigValue returns the effective value of a topic's setting.
func (s *Shard) topicConfigValue(topic, key string) string {
	return s.cfg.Schema.EffectiveTopicConfigValue(key, s.resourceConfig(ConfigResource{KindTopic, topic}), s.dynamicConfigOfThisNode(), s.defaultBrokerConfig())
}

// ConfigAlteration is a change of one setting.
type ConfigAlteration struct {
	Key   string
	Op    kmsg.IncrementalAlterConfigOp
	Value *string // Nil if the request has a null value.
}

// CheckConfigAlterations checks that the config changes for one resource are well-formed. It returns
// INVALID_REQUEST for duplicate keys, and for a null value in any operation except DELETE.
// Brokers call it before authorization, as Kafka does. The controller calls it again, because
// it cannot know whether a broker has checked the request.
func CheckConfigAlterations(ops []ConfigAlteration) *APIError {
	seen := make(map[string]bool, len(ops))
	var null []string
	for _, op := range ops {
		if seen[op.Key] {
			return newAPIError(kerr.InvalidRequest, "Error due to duplicate config keys")
		}
		seen[op.Key] = true
		if op.Value == nil && op.Op != kmsg.IncrementalAlterConfigOpDelete {
			null = append(null, op.Key)
		}
	}
	if null != nil {
		return newAPIError(kerr.InvalidRequest, "Null value not supported for : %s", strings.Join(null, ", "))
	}
	return nil
}

// configRecordsForNewTopic validates a new topic's settings. It returns the metadata records to write, and
// the resulting settings by name.
func (s *Shard) configRecordsForNewTopic(t *kmsg.CreateTopicsRequestTopic) (recs []metadata.Record, set map[string]string, refusal *APIError) {
	var ops []ConfigAlteration
	var null []string
	for _, c := range t.Configs {
		if c.Value == nil {
			null = append(null, c.Name)
		}
		// If a config name appears more than once, the last value wins.
		ops = slices.DeleteFunc(ops, func(o ConfigAlteration) bool { return o.Key == c.Name })
		ops = append(ops, ConfigAlteration{c.Name, kmsg.IncrementalAlterConfigOpSet, c.Value})
	}
	if null != nil {
		return nil, nil, newAPIError(kerr.InvalidConfig, "Null value not supported for topic configs: %s", strings.Join(null, ","))
	}
	r := ConfigResource{KindTopic, t.Topic}
	recs, after, refusal := s.applyConfigAlterations(r, ops)
	return recs, after, refusal
}

// applyConfigAlterations applies changes to a resource's settings. It returns the records and the settings
// after the change. It does not check that the resource exists.
func (s *Shard) applyConfigAlterations(r ConfigResource, ops []ConfigAlteration) ([]metadata.Record, map[string]string, *APIError) {
	before := s.resourceConfig(r)
	after := map[string]string{}
	maps.Copy(after, before)
	var recs []metadata.Record
	for _, op := range ops {
		old, had := before[op.Key]
		value, refusal := s.configValueAfterChange(r.Kind, op, old, had)
		if refusal != nil {
			return nil, nil, refusal
		}
		// Write a record for a broker setting even if the value is unchanged, because the
		// record makes brokers reload the files that the setting refers to, such as key
		// stores.
		same := value == nil && !had || value != nil && had && *value == old
		if !same || r.Kind == KindBroker {
			recs = append(recs, &metadata.ConfigRecord{ResourceType: int8(r.Kind), ResourceName: r.Name, Name: op.Key, Value: value})
		}
	}
	return recs, after, s.validateAlteredConfigs(r, recs, before, after)
}

// configValueAfterChange returns a setting's value after one change; nil if it is deleted.
func (s *Shard) configValueAfterChange(kind ConfigResourceType, op ConfigAlteration, old string, had bool) (*string, *APIError) {
	switch op.Op {
	case kmsg.IncrementalAlterConfigOpSet:
		return op.Value, nil
	case kmsg.IncrementalAlterConfigOpDelete:
		return nil, nil
	}
	word := "APPEND"
	if op.Op == kmsg.IncrementalAlterConfigOpSubtract {
		word = "SUBTRACT"
	}
	if !s.cfg.Schema.IsListTypeConfig(kind, op.Key) {
		return nil, newAPIError(kerr.InvalidConfig, "Can't %s to key %s because its type is not LIST.", word, op.Key)
	}
	if !had {
		old = s.cfg.Schema.DefaultValue(kind, op.Key)
	}
	return new(op.AppendOrSubtractListItems(old)), nil
}

// AppendOrSubtractListItems returns a comma-separated list after this change. The operation must be APPEND or
// SUBTRACT, and the value must not be nil.
func (op ConfigAlteration) AppendOrSubtractListItems(list string) string {
	items := slices.DeleteFunc(splitCommaList(list), func(v string) bool { return v == "" })
	if op.Op == kmsg.IncrementalAlterConfigOpSubtract {
		toRemove := countOccurrences(splitCommaList(*op.Value)) // As in Kafka, subtracting an item removes only one occurrence of it.
		items = slices.DeleteFunc(items, func(v string) bool {
			toRemove[v]--
			return toRemove[v] >= 0
		})
	} else {
		present := countOccurrences(items)
		for _, v := range splitCommaList(*op.Value) {
			if present[v]++; present[v] == 1 {
				items = append(items, v)
			}
		}
	}
	return strings.Join(items, ",")
}

func countOccurrences(items []string) map[string]int {
	counts := map[string]int{}
	for _, item := range items {
		counts[item]++
	}
	return counts
}

// splitCommaList splits s at commas. Like Java's String.split(","), it drops empty parts at the end.
// An empty string gives one empty part.
func splitCommaList(s string) []string {
	parts := strings.Split(s, ",")
	for s != "" && len(parts) > 0 && parts[len(parts)-1] == "" {
		parts = parts[:len(parts)-1]
	}
	return parts
}

// validateAlteredConfigs applies the config records in recs to the map "after", which it modifies in
// place. It then validates the resulting settings of the resource.
func (s *Shard) validateAlteredConfigs(r ConfigResource, recs []metadata.Record, before, after map[string]string) *APIError {
	for _, rec := range recs {
		c := rec.(*metadata.ConfigRecord)
		elrBound := c.Name == minInsyncReplicas && r.Kind == KindBroker && s.isELREnabled()
		switch {
		case elrBound && r.Name != "":
			return newAPIError(kerr.InvalidConfig, "Broker-level %s cannot be altered while ELR is enabled.", minInsyncReplicas)
		case elrBound && c.Value == nil:
			return newAPIError(kerr.InvalidConfig, "Cluster-level %s cannot be removed while ELR is enabled.", minInsyncReplicas)
		case c.Name == config.CordonedLogDirs && r.Kind == KindBroker && c.Value != nil && s.level < metadata.Level43IV0:
			return newAPIError(kerr.InvalidConfig,
				"The %s configuration value cannot be set because it requires metadata.version >= %v", c.Name, metadata.Level43IV0)
		case c.Value == nil:
			delete(after, c.Name)
		case utf16Len(*c.Value) > math.MaxInt16:
			return newAPIError(kerr.InvalidConfig,
				"The configuration value cannot be added because it exceeds the maximum value size of %d bytes.", math.MaxInt16)
		default:
			after[c.Name] = *c.Value
		}
	}
	if refusal := checkResourceName(r); refusal != nil {
		return refusal
	}
	err := s.cfg.Schema.ValidateChange(r, before, after)
	if err == nil {
		return cmp.Or(s.checkTieringAllowed(r, before, after), s.checkNewMirror(r, before, after))
	}
	if refusal, ok := errors.AsType[*APIError](err); ok {
		return refusal
	}
	return newAPIError(kerr.InvalidConfig, "%s", err.Error())
}

// utf16Len returns the length of s in UTF-16 code units, like Java's String.length.
func utf16Len(s string) int {
	n := 0
	for _, c := range s {
		if n++; c > 0xffff {
			n++
		}
	}
	return n
}

func checkResourceName(r ConfigResource) *APIError {
	switch r.Kind {
	case KindTopic:
		if r.Name == "" {
			return newAPIError(kerr.InvalidRequest, "Default topic resources are not allowed.")
		}
		if why := CheckTopicName(r.Name); why != "" {
			return newAPIError(kerr.InvalidTopicException, "%s", why)
		}
	case KindBroker:
		if r.Name == "" {
			return nil
		}
		if id, err := strconv.ParseInt(r.Name, 10, 32); err != nil {
			return newAPIError(kerr.InvalidRequest, "Unable to parse broker name as a base 10 number.")
		} else if id < 0 {
			return newAPIError(kerr.InvalidRequest, "Invalid negative broker ID.")
		}
	case KindGroup:
		if r.Name == "" {
			return newAPIError(kerr.InvalidRequest, "Default group resources are not allowed.")
		}
	}
	return nil
}

// checkResourceExists returns an error if a resource does not exist.
func (s *Shard) checkResourceExists(r ConfigResource) *APIError {
	switch r.Kind {
	case KindTopic:
		if _, ok := s.topics.Get(r.Name); !ok {
			return newAPIError(kerr.UnknownTopicOrPartition, "The topic '%s' does not exist.", r.Name)
		}
	case KindBroker:
		if r.Name == "" {
			return nil
		}
		id, _ := strconv.ParseInt(r.Name, 10, 32) // checkResourceName has validated the name.
		_, broker := s.brokers.Get(int32(id))
		_, controller := s.controllers.Get(int32(id))
		if !broker && !controller && !slices.Contains(s.cfg.Voters(), int32(id)) {
			return newAPIError(kerr.BrokerIDNotRegistered, "No node with id %d found.", id)
		}
	}
	return nil
}

// resourceConfigChange holds the config changes that a request makes to one resource.
type resourceConfigChange struct {
	ConfigResource
	ops     []ConfigAlteration
	replace bool // Set for AlterConfigs, which deletes all settings not listed.
	tags    kmsg.Tags
}

// incrementalAlterConfigs handles IncrementalAlterConfigs. The changes to each resource are
// applied atomically. Changes to broker loggers are handled by the brokers, not here.
func (s *Shard) incrementalAlterConfigs(st *handlerContext, req *kmsg.IncrementalAlterConfigsRequest) ([]metadata.Record, *kmsg.IncrementalAlterConfigsResponse) {
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	changes := make([]resourceConfigChange, len(req.Resources))
	for i, r := range req.Resources {
		changes[i].ConfigResource, changes[i].tags = ConfigResource{ConfigResourceType(r.ResourceType), r.ResourceName}, r.UnknownTags
		for _, c := range r.Configs {
			changes[i].ops = append(changes[i].ops, ConfigAlteration{c.Name, c.Op, c.Value})
		}
	}
	recs, refusals := s.recordsForConfigChanges(changes)
	for i, r := range req.Resources {
		resp.Resources = append(resp.Resources, kmsg.IncrementalAlterConfigsResponseResource{
			ResourceType: r.ResourceType, ResourceName: r.ResourceName, ErrorCode: refusals[i].code(), ErrorMessage: refusals[i].messageOrNil(),
		})
	}
	if req.ValidateOnly {
		return nil, resp
	}
	watchTemporaryThrottles(st, recs)
	return recs, resp
}

// alterConfigs handles AlterConfigs, which replaces all settings of a resource.
func (s *Shard) alterConfigs(_ *handlerContext, req *kmsg.AlterConfigsRequest) ([]metadata.Record, *kmsg.AlterConfigsResponse) {
	resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
	changes := make([]resourceConfigChange, len(req.Resources))
	for i, r := range req.Resources {
		changes[i] = resourceConfigChange{ConfigResource: ConfigResource{ConfigResourceType(r.ResourceType), r.ResourceName}, replace: true}
		for _, c := range r.Configs {
			changes[i].ops = append(changes[i].ops, ConfigAlteration{c.Name, kmsg.IncrementalAlterConfigOpSet, c.Value})
		}
	}
	recs, refusals := s.recordsForConfigChanges(changes)
	for i, r := range req.Resources {
		resp.Resources = append(resp.Resources, kmsg.AlterConfigsResponseResource{
			ResourceType: r.ResourceType, ResourceName: r.ResourceName, ErrorCode: refusals[i].code(), ErrorMessage: refusals[i].messageOrNil(),
		})
	}
	if req.ValidateOnly {
		return nil, resp
	}
	return recs, resp
}

// recordsForConfigChanges validates the config changes of several resources. It returns the records for the
// valid changes, and one error per resource (nil on success).
func (s *Shard) recordsForConfigChanges(changes []resourceConfigChange) ([]metadata.Record, []*APIError) {
	times := map[ConfigResource]int{}
	for _, c := range changes {
		times[c.ConfigResource]++
	}
	refusals := make([]*APIError, len(changes))
	var recs []metadata.Record
	for i, c := range changes {
		if times[c.ConfigResource] > 1 {
			refusals[i] = newAPIError(kerr.InvalidRequest, "Each resource must appear at most once.")
			continue
		}
		var r []metadata.Record
		if r, refusals[i] = s.recordsForConfigChange(c); refusals[i] == nil {
			recs = append(recs, r...)
		}
	}
	recs = slices.Concat(recs, s.clearELR(recs), s.noteChosenMinISR(recs))
	if len(recs) > maxRecords {
		recs = nil
		for i := range refusals {
			refusals[i] = errTooManyRecords
		}
	}
	return recs, refusals
}

func (s *Shard) recordsForConfigChange(c resourceConfigChange) ([]metadata.Record, *APIError) {
	if refusal := c.checkWellFormed(); refusal != nil {
		return nil, refusal
	}
	if c.replace {
		for _, key := range slices.Sorted(maps.Keys(s.resourceConfig(c.ConfigResource))) {
			// A tool that lists only the settings that it knows must not promote a mirror.
			if key != config.Mirror && !slices.ContainsFunc(c.ops, func(o ConfigAlteration) bool { return o.Key == key }) {
				c.ops = append(c.ops, ConfigAlteration{Key: key, Op: kmsg.IncrementalAlterConfigOpDelete})
			}
		}
	}
	recs, after, refusal := s.applyConfigAlterations(c.ConfigResource, c.ops)
	if refusal == nil {
		refusal = cmp.Or(s.checkResourceExists(c.ConfigResource), s.checkMirroredSettings(&c, after))
	}
	return append(recs, s.countPromotion(&c)...), refusal
}

// checkWellFormed checks that the change is well-formed. It does not validate the values of the
// settings.
func (c *resourceConfigChange) checkWellFormed() *APIError {
	if refusal := CheckConfigAlterations(c.ops); refusal != nil {
		return refusal
	}
	switch c.Kind {
	case KindTopic, KindBroker, KindClientMetrics, KindGroup:
	default:
		return newAPIError(kerr.InvalidRequest, "Unknown resource type %d", c.Kind)
	}
	for _, op := range c.ops {
		if op.Op < kmsg.IncrementalAlterConfigOpSet || op.Op > kmsg.IncrementalAlterConfigOpSubtract {
			// Return UNKNOWN_SERVER_ERROR to match Kafka, whose controller throws a NullPointerException for
			// an unknown operation.
			return apiErrorWithoutMessage(kerr.UnknownServerError)
		}
	}
	return nil
}

// clearELR returns records that clear the eligible leader replicas (ELR) of topics whose
// min.insync.replicas changes, because the ELR was computed from the old value.
func (s *Shard) clearELR(recs []metadata.Record) []metadata.Record {
	var out []metadata.Record
	for _, r := range recs {
		c, ok := r.(*metadata.ConfigRecord)
		if !ok || c.Name != minInsyncReplicas || !s.isELREnabled() {
			continue
		}
		clear := &metadata.ClearELRRecord{}
		if ConfigResourceType(c.ResourceType) == KindTopic {
			clear.TopicName = c.ResourceName
		}
		out = append(out, clear)
	}
	return out
}
