package metadata

import (
	"slices"
	"strconv"
)

// Names of Kafka's features.
const (
	FeatureMetadataVersion = "metadata.version"
	FeatureKRaftVersion    = "kraft.version"
	FeatureTransaction     = "transaction.version"
	FeatureGroup           = "group.version"
	FeatureELR             = "eligible.leader.replicas.version"
	FeatureShare           = "share.version"
	FeatureStreams         = "streams.version"
)

// VersionLevel is a level of the feature metadata.version. It determines the records that the
// cluster may write.
type VersionLevel int16

// These are the metadata.version levels that affect this broker's behaviour. For the complete list,
// see the variable "levels".
const (
	Level33IV3 VersionLevel = 7  // The oldest level that Kafka 4 supports.
	Level34IV0 VersionLevel = 8  // RegisterBrokerRecord version 2.
	Level35IV0 VersionLevel = 9  // Fetch version 14, ListOffsets version 8.
	Level35IV1 VersionLevel = 10 // Fetch version 15.
	Level35IV2 VersionLevel = 11 // SCRAM credentials.
	Level36IV0 VersionLevel = 12 // An ISR shrink no longer raises the leader epoch (KAFKA-15021).
	Level36IV1 VersionLevel = 13 // Metadata transactions.
	Level36IV2 VersionLevel = 14 // Delegation tokens.
	Level37IV0 VersionLevel = 15 // Adds controller registration.
	Level37IV2 VersionLevel = 17 // Adds the log directories of replicas (KIP-858).
	Level37IV4 VersionLevel = 19 // Fetch version 16.
	Level39IV0 VersionLevel = 21 // Fetch version 17, ListOffsets version 9.
	Level40IV1 VersionLevel = 23 // Eligible leader replicas (KIP-966).
	Level40IV3 VersionLevel = 25 // ListOffsets version 10.
	Level41IV1 VersionLevel = 27 // Fetch version 18.
	Level42IV1 VersionLevel = 29 // The newest level in Kafka 4.2.
	Level43IV0 VersionLevel = 30 // Cordoned log directories.
	Level44IV1 VersionLevel = 32 // Address ranges as hosts of ACLs.
	Level44IV2 VersionLevel = 33 // Adds controller unregistration (KIP-1312).
)

// levels lists all metadata.version levels, starting at Level33IV3. The field "changed" is true if
// the level introduced records or fields that older levels cannot represent.
var levels = []struct {
	name    string
	changed bool
}{
	{"3.3-IV3", true},
	{"3.4-IV0", true},
	{"3.5-IV0", false},
	{"3.5-IV1", false},
	{"3.5-IV2", true},
	{"3.6-IV0", false},
	{"3.6-IV1", true},
	{"3.6-IV2", true},
	{"3.7-IV0", true},
	{"3.7-IV1", false},
	{"3.7-IV2", true},
	{"3.7-IV3", false},
	{"3.7-IV4", false},
	{"3.8-IV0", false},
	{"3.9-IV0", false},
	{"4.0-IV0", false},
	{"4.0-IV1", true},
	{"4.0-IV2", false},
	{"4.0-IV3", false},
	{"4.1-IV0", false},
	{"4.1-IV1", false},
	{"4.2-IV0", false},
	{"4.2-IV1", false},
	{"4.3-IV0", true},
	{"4.4-IV0", false},
	{"4.4-IV1", true},
	{"4.4-IV2", true},
}

// NewestLevel is the newest level that this package knows.
const NewestLevel = Level44IV2

// String returns Kafka's name of the level, such as 4.2-IV1.
func (l VersionLevel) String() string {
	if i := int(l - Level33IV3); i >= 0 && i < len(levels) {
		return levels[i].name
	}
	return "unknown level " + strconv.Itoa(int(l))
}

// Release returns the release of Kafka that brought the level, such as 4.2, or "" if the level is unknown.
func (l VersionLevel) Release() string {
	if l < Level33IV3 || l > NewestLevel {
		return ""
	}
	return l.String()[:3]
}

// ParseVersionLevel parses a level's name (4.2-IV1), or a release (4.2 or 4.2.0), which means
// its newest level.
func ParseVersionLevel(s string) (VersionLevel, bool) {
	if len(s) > 3 && s[3] == '.' {
		s = s[:3]
	}
	for i, l := range slices.Backward(levels) {
		if l.name == s || l.name[:3] == s {
			return Level33IV3 + VersionLevel(i), true
		}
	}
	return 0, false
}

// HasRecordFormatChangedSince reports whether a downgrade from l to the given older level can lose
// records or fields.
func (l VersionLevel) HasRecordFormatChangedSince(older VersionLevel) bool {
	for ; l > older; l-- {
		if levels[l-Level33IV3].changed {
			return true
		}
	}
	return false
}

// RegisterBrokerRecordVersion returns the version of RegisterBrokerRecord at this level.
func (l VersionLevel) RegisterBrokerRecordVersion() int16 {
	switch {
	case l >= Level43IV0:
		return 4
	case l >= Level37IV2:
		return 3
	case l >= Level34IV0:
		return 2
	}
	return 1
}

// PartitionRecordVersion returns the version of PartitionRecord and PartitionChangeRecord at this level.
func (l VersionLevel) PartitionRecordVersion() int16 {
	switch {
	case l >= Level40IV1:
		return 2
	case l >= Level37IV2:
		return 1
	}
	return 0
}

// SupportsReplicaLogDirs reports whether the metadata contains the log directories of replicas
// (KIP-858).
func (l VersionLevel) SupportsReplicaLogDirs() bool { return l >= Level37IV2 }

// SupportsMetadataTransactions reports whether metadata transactions are allowed (KIP-868).
func (l VersionLevel) SupportsMetadataTransactions() bool { return l >= Level36IV1 }

// SupportsSCRAM reports whether the metadata log may have SCRAM credentials (KIP-900).
func (l VersionLevel) SupportsSCRAM() bool { return l >= Level35IV2 }

// SupportsDelegationTokens reports whether the metadata log may have delegation tokens.
func (l VersionLevel) SupportsDelegationTokens() bool { return l >= Level36IV2 }

// RecordVersion returns the record version with which r is encoded at this metadata.version.
func (l VersionLevel) RecordVersion(r Record) int16 {
	switch r := r.(type) {
	case *RegisterBrokerRecord:
		return l.RegisterBrokerRecordVersion()
	case *PartitionRecord, *PartitionChangeRecord:
		return l.PartitionRecordVersion()
	case *BrokerRegistrationChangeRecord:
		return r.minRequiredVersion()
	}
	return 0
}

// minRequiredVersion returns the oldest record version that has all the fields set in r. Kafka
// writes the record in that version.
func (r *BrokerRegistrationChangeRecord) minRequiredVersion() int16 {
	switch {
	case r.CordonedLogDirs != nil:
		return 3
	case len(r.LogDirs) > 0:
		return 2
	case r.InControlledShutdown != 0:
		return 1
	}
	return 0
}

// DefaultFeatureLevels returns the feature levels that Kafka gives a new cluster whose
// metadata.version is l. The result does not include metadata.version and kraft.version.
func (l VersionLevel) DefaultFeatureLevels() map[string]int16 {
	defaults := map[string]int16{}
	// For each feature, firstVersions[i] is the oldest metadata.version at which the feature's
	// default level is at least i+1.
	for name, firstVersions := range map[string][]VersionLevel{
		FeatureTransaction: {24, 24}, FeatureGroup: {22}, FeatureELR: {26}, FeatureShare: {28, 31}, FeatureStreams: {29},
	} {
		reached, _ := slices.BinarySearch(firstVersions, l+1)
		defaults[name] = int16(reached)
	}
	return defaults
}
