package controller

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// featureDefinition describes one feature other than metadata.version.
type featureDefinition struct {
	max int16
	// needs is the minimum metadata.version that level 1 of this feature requires.
	needs metadata.VersionLevel
}

// knownFeatures lists the features of Kafka 4.4, except metadata.version and kraft.version. Each
// entry holds the highest level that Kafka 4.4 supports.
var knownFeatures = map[string]featureDefinition{
	metadata.FeatureTransaction: {2, 0},
	metadata.FeatureGroup:       {1, 0},
	metadata.FeatureELR:         {1, metadata.Level40IV1},
	metadata.FeatureShare:       {2, 0},
	metadata.FeatureStreams:     {1, 0},
}

// SupportedFeatures returns the feature levels that Kafka 4.4 supports.
func SupportedFeatures() map[string]FeatureLevelRange {
	out := map[string]FeatureLevelRange{
		metadata.FeatureMetadataVersion: {int16(metadata.Level33IV3), int16(metadata.NewestLevel)},
		metadata.FeatureKRaftVersion:    {0, 1},
	}
	for name, f := range knownFeatures {
		out[name] = FeatureLevelRange{0, f.max}
	}
	return out
}

// BootstrapRecords returns the first records of a new cluster's metadata log. They set the default
// feature levels for the given metadata.version, as "kafka-storage.sh format" does.
func BootstrapRecords(level metadata.VersionLevel) []metadata.Record {
	return buildFeatureRecords(level, nil)
}

// BootstrapRecordsForFeatures is like BootstrapRecords, but the given feature levels override the
// defaults. If levels does not contain metadata.version, the newest metadata.version is used.
func BootstrapRecordsForFeatures(levels map[string]int16) ([]metadata.Record, error) {
	level := cmp.Or(metadata.VersionLevel(levels[metadata.FeatureMetadataVersion]), metadata.NewestLevel)
	for _, name := range slices.Sorted(maps.Keys(levels)) {
		switch supported, ok := SupportedFeatures()[name]; {
		case !ok || name == metadata.FeatureKRaftVersion:
			return nil, fmt.Errorf("the feature %s cannot be set; choose from %v", name, slices.Sorted(maps.Keys(knownFeatures)))
		case !supported.contains(levels[name]):
			return nil, fmt.Errorf("the feature %s has no level %d; choose from %d to %d", name, levels[name], supported.Min, supported.Max)
		case levels[name] > 0 && level < knownFeatures[name].needs:
			return nil, fmt.Errorf("the feature %s needs metadata.version %v or later", name, knownFeatures[name].needs)
		}
	}
	return buildFeatureRecords(level, levels), nil
}

func buildFeatureRecords(level metadata.VersionLevel, overrides map[string]int16) []metadata.Record {
	levels := level.DefaultFeatureLevels()
	maps.Copy(levels, overrides)
	out := []metadata.Record{&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: int16(level)}}
	for _, name := range slices.Sorted(maps.Keys(knownFeatures)) {
		if levels[name] > 0 {
			out = append(out, &metadata.FeatureLevelRecord{Name: name, FeatureLevel: levels[name]})
		}
	}
	return out
}

// controllerActivationRecords returns the records that a new controller writes before it handles
// requests. For an empty log these are the bootstrap records, in one metadata transaction. If
// the previous controller left a metadata transaction open, the first record aborts that
// transaction.
func (s *Shard) controllerActivationRecords() []metadata.Record {
	var out []metadata.Record
	level := s.level
	if s.before != nil {
		out = append(out, &metadata.AbortTransactionRecord{Reason: new("Controller failover")})
		level = s.before.level // Ignore any metadata.version that the aborted transaction set.
	}
	if level != 0 {
		if level.SupportsSCRAM() && s.credentials.Len() == 0 && (s.cfg.FirstUsersApplied == nil || !s.cfg.FirstUsersApplied()) {
			out = s.appendBootstrapUserRecords(out)
		}
		return out
	}
	var elr bool
	for _, r := range s.cfg.Bootstrap {
		if f, ok := r.(*metadata.FeatureLevelRecord); ok {
			elr = elr || f.Name == metadata.FeatureELR && f.FeatureLevel > 0
			if f.Name == metadata.FeatureMetadataVersion {
				level = metadata.VersionLevel(f.FeatureLevel)
			}
		}
	}
	if level == 0 {
		panic("BUG: Config.Bootstrap does not set metadata.version")
	}
	if level.SupportsMetadataTransactions() {
		out = append(out, &metadata.BeginTransactionRecord{Name: new("Bootstrap records")})
	}
	out = append(out, s.cfg.Bootstrap...)
	if level.SupportsSCRAM() {
		out = s.appendBootstrapUserRecords(out)
	}
	if elr {
		// With eligible leader replicas (ELR), leader elections depend on min.insync.replicas. Set it
		// cluster-wide, because all brokers must use the same value.
		out = append(out, minISRConfigRecord(new(strconv.Itoa(max(s.cfg.MinInsyncReplicas, 1))), ""))
	}
	if level.SupportsMetadataTransactions() {
		out = append(out, &metadata.EndTransactionRecord{})
	}
	return out
}

func minISRConfigRecord(value *string, broker string) *metadata.ConfigRecord {
	return &metadata.ConfigRecord{ResourceType: int8(KindBroker), ResourceName: broker, Name: minInsyncReplicas, Value: value}
}

// Values of UpgradeType in an UpdateFeatures request.
const (
	upgrade         int8 = 1
	safeDowngrade   int8 = 2
	unsafeDowngrade int8 = 3
)

// FeatureUpdateFailed begins the error message of an UpdateFeatures response. These are Kafka's words.
const FeatureUpdateFailed = "The update failed for all features since the following feature had an error: "

// updateFeatures handles UpdateFeatures. All updates of a request are applied, or none. A rise of
// kraft.version is only validated, because the quorum stores that level. The caller asks the quorum.
func (s *Shard) updateFeatures(_ *handlerContext, req *kmsg.UpdateFeaturesRequest) ([]metadata.Record, *kmsg.UpdateFeaturesResponse) {
	resp := req.ResponseKind().(*kmsg.UpdateFeaturesResponse)
	proposed := maps.Collect(s.features.Scan)
	proposed[metadata.FeatureMetadataVersion] = int16(s.level)
	for _, u := range req.FeatureUpdates {
		proposed[u.Feature] = u.MaxVersionLevel
	}
	var recs []metadata.Record
	for _, u := range req.FeatureUpdates {
		r, refusal := s.updateFeature(u, req.Version, proposed)
		if refusal != nil {
			resp.ErrorCode = refusal.code()
			resp.ErrorMessage = new(FeatureUpdateFailed + refusal.Message)
			return nil, resp
		}
		recs = append(recs, r)
	}
	if req.Version <= 1 {
		for _, u := range req.FeatureUpdates {
			resp.Results = append(resp.Results, kmsg.UpdateFeaturesResponseResult{Feature: u.Feature})
		}
	}
	if req.ValidateOnly {
		return nil, resp
	}
	for _, u := range req.FeatureUpdates {
		switch {
		case u.Feature != metadata.FeatureELR:
		case u.MaxVersionLevel > 0:
			recs = append(s.recordsToUnifyMinISR(), recs...)
		case s.isELREnabled(): // Nothing keeps the ELR true from now on, and an election would still trust it.
			recs = append([]metadata.Record{&metadata.ClearELRRecord{}}, recs...)
		}
	}
	return recs, resp
}

// recordsToUnifyMinISR returns records that give all brokers the same min.insync.replicas, which
// ELR requires.
func (s *Shard) recordsToUnifyMinISR() []metadata.Record {
	var recs []metadata.Record
	if _, ok := s.defaultBrokerConfig()[minInsyncReplicas]; !ok {
		recs = append(recs, minISRConfigRecord(new(strconv.Itoa(max(s.cfg.MinInsyncReplicas, 1))), ""))
	}
	for key, set := range s.configs.Scan {
		if _, ok := set[minInsyncReplicas]; ok && ConfigResourceType(key[0]) == KindBroker && len(key) > 1 {
			recs = append(recs, minISRConfigRecord(nil, key[1:]))
		}
	}
	return recs
}

// updateFeature validates the change of one feature level and returns the record for that change.
func (s *Shard) updateFeature(u kmsg.UpdateFeaturesRequestFeatureUpdate, version int16, proposed map[string]int16) (metadata.Record, *APIError) {
	refusal := func(why string) *APIError {
		return newAPIError(kerr.InvalidUpdateVersion, "Invalid update version %d for feature %s. %s", u.MaxVersionLevel, u.Feature, why)
	}
	kind := u.UpgradeType
	if version == 0 {
		kind = upgrade
		if u.AllowDowngrade {
			kind = safeDowngrade
		}
	}
	current := s.featureLevel(u.Feature)
	if u.Feature == metadata.FeatureKRaftVersion {
		current = s.cfg.KRaftVersion()
	}
	switch why := s.unsupportedFeatureReason(u.Feature, u.MaxVersionLevel); {
	case kind < upgrade || kind > unsafeDowngrade:
		return nil, refusal("The controller does not support the given upgrade type.")
	case u.MaxVersionLevel < 0:
		return nil, refusal("A feature version cannot be less than 0.")
	case why != "":
		return nil, refusal(why)
	case u.MaxVersionLevel < current && kind == upgrade:
		return nil, refusal("Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.")
	case u.MaxVersionLevel > current && kind != upgrade:
		return nil, refusal("Can't downgrade to a newer version.")
	case u.Feature == metadata.FeatureMetadataVersion:
		return s.updateMetadataVersion(metadata.VersionLevel(u.MaxVersionLevel), kind)
	case u.Feature == metadata.FeatureKRaftVersion && u.MaxVersionLevel < current:
		return nil, refusal("Can't downgrade the version of this feature.")
	case u.Feature == metadata.FeatureKRaftVersion:
		return &metadata.NoOpRecord{}, nil
	}
	if f := knownFeatures[u.Feature]; u.MaxVersionLevel > 0 && f.needs > 0 && proposed[metadata.FeatureMetadataVersion] < int16(f.needs) {
		return nil, refusal(fmt.Sprintf("%s could not be set to %d because it depends on %s level %d",
			u.Feature, u.MaxVersionLevel, metadata.FeatureMetadataVersion, f.needs))
	}
	return &metadata.FeatureLevelRecord{Name: u.Feature, FeatureLevel: u.MaxVersionLevel}, nil
}

// updateMetadataVersion validates an update of metadata.version and returns the record for the
// update. It rejects a downgrade that could lose metadata.
func (s *Shard) updateMetadataVersion(to metadata.VersionLevel, kind int8) (metadata.Record, *APIError) {
	if to < s.level && s.level.HasRecordFormatChangedSince(to) {
		why := "Refusing to perform the requested downgrade because it might delete metadata information."
		if kind == unsafeDowngrade {
			why = "Unsafe metadata downgrade is not supported in this version."
		}
		return nil, newAPIError(kerr.InvalidUpdateVersion, "Unsupported metadata.version downgrade from %d to %d. %s", int16(s.level), int16(to), why)
	}
	return &metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: int16(to)}, nil
}

// unsupportedFeatureReason returns a message about the first node that does not support a feature
// level, or "" if all do.
func (s *Shard) unsupportedFeatureReason(name string, level int16) string {
	reason := func(what string, r FeatureLevelRange) string {
		switch {
		case r.contains(level):
			return ""
		case r.Max == 0:
			return what + " does not support this feature."
		case r.Min == r.Max:
			return fmt.Sprintf("%s only supports versions %d", what, r.Min)
		}
		return fmt.Sprintf("%s only supports versions %d-%d", what, r.Min, r.Max)
	}
	if why := reason(fmt.Sprintf("Local controller %d", s.cfg.NodeID), s.cfg.Supported[name]); why != "" {
		return why
	}
	for b := range btreeValues(s.brokers) {
		if why := reason(fmt.Sprintf("Broker %d", b.ID), b.Features[name]); why != "" {
			return why
		}
	}
	if s.level < metadata.Level37IV0 {
		return "" // Controllers cannot register yet, so the operator must know that they support the level.
	}
	for c := range btreeValues(s.controllers) {
		if why := reason(fmt.Sprintf("Controller %d", c.ID), c.Features[name]); c.ID != s.cfg.NodeID && why != "" {
			return why
		}
	}
	for _, id := range s.cfg.Voters() {
		if _, ok := s.controllers.Get(id); id != s.cfg.NodeID && !ok {
			return fmt.Sprintf("controller %d has not registered, and may not support this feature", id)
		}
	}
	return ""
}
