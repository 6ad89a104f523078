package metadata

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"

	"github.com/moldau-broker/moldau/internal/wire"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// frameVersion is the version of the prefix (record type and version) that precedes each
// metadata record. Only version 1 is supported.
const frameVersion = 1

// RecordType is the type of a record: the apiKey in Kafka's schemas.
type RecordType uint16

// Types of Kafka's metadata records. 6, 13 and 16 were never released.
const (
	KeyRegisterBroker            RecordType = 0
	KeyUnregisterBroker          RecordType = 1
	KeyTopic                     RecordType = 2
	KeyPartition                 RecordType = 3
	KeyConfig                    RecordType = 4
	KeyPartitionChange           RecordType = 5
	KeyFenceBroker               RecordType = 7
	KeyUnfenceBroker             RecordType = 8
	KeyRemoveTopic               RecordType = 9
	KeyDelegationToken           RecordType = 10
	KeyUserScramCredential       RecordType = 11
	KeyFeatureLevel              RecordType = 12
	KeyClientQuota               RecordType = 14
	KeyProducerIDs               RecordType = 15
	KeyBrokerRegistrationChange  RecordType = 17
	KeyAccessControlEntry        RecordType = 18
	KeyRemoveAccessControlEntry  RecordType = 19
	KeyNoOp                      RecordType = 20
	KeyZkMigrationState          RecordType = 21
	KeyRemoveUserScramCredential RecordType = 22
	KeyBeginTransaction          RecordType = 23
	KeyEndTransaction            RecordType = 24
	KeyAbortTransaction          RecordType = 25
	KeyRemoveDelegationToken     RecordType = 26
	KeyRegisterController        RecordType = 27
	KeyClearELR                  RecordType = 28
	KeyUnregisterController      RecordType = 29
)

// recordTypes maps each record type to its Kafka name, its newest version and a constructor. The
// constructor sets the tagged fields to their defaults.
var recordTypes = map[RecordType]struct {
	name string
	max  int16
	make func() Record
}{
	KeyRegisterBroker:            {"REGISTER_BROKER_RECORD", 4, func() Record { return new(RegisterBrokerRecord) }},
	KeyUnregisterBroker:          {"UNREGISTER_BROKER_RECORD", 0, func() Record { return new(UnregisterBrokerRecord) }},
	KeyTopic:                     {"TOPIC_RECORD", 0, func() Record { return new(TopicRecord) }},
	KeyPartition:                 {"PARTITION_RECORD", 2, func() Record { return new(PartitionRecord) }},
	KeyConfig:                    {"CONFIG_RECORD", 0, func() Record { return new(ConfigRecord) }},
	KeyPartitionChange:           {"PARTITION_CHANGE_RECORD", 2, func() Record { return NewPartitionChangeRecord(kafkaid.ID{}, -1) }},
	KeyFenceBroker:               {"FENCE_BROKER_RECORD", 0, func() Record { return new(FenceBrokerRecord) }},
	KeyUnfenceBroker:             {"UNFENCE_BROKER_RECORD", 0, func() Record { return new(UnfenceBrokerRecord) }},
	KeyRemoveTopic:               {"REMOVE_TOPIC_RECORD", 0, func() Record { return new(RemoveTopicRecord) }},
	KeyDelegationToken:           {"DELEGATION_TOKEN_RECORD", 0, func() Record { return new(DelegationTokenRecord) }},
	KeyUserScramCredential:       {"USER_SCRAM_CREDENTIAL_RECORD", 0, func() Record { return new(UserScramCredentialRecord) }},
	KeyFeatureLevel:              {"FEATURE_LEVEL_RECORD", 0, func() Record { return new(FeatureLevelRecord) }},
	KeyClientQuota:               {"CLIENT_QUOTA_RECORD", 0, func() Record { return new(ClientQuotaRecord) }},
	KeyProducerIDs:               {"PRODUCER_IDS_RECORD", 0, func() Record { return new(ProducerIDsRecord) }},
	KeyBrokerRegistrationChange:  {"BROKER_REGISTRATION_CHANGE_RECORD", 3, func() Record { return new(BrokerRegistrationChangeRecord) }},
	KeyAccessControlEntry:        {"ACCESS_CONTROL_ENTRY_RECORD", 0, func() Record { return new(AccessControlEntryRecord) }},
	KeyRemoveAccessControlEntry:  {"REMOVE_ACCESS_CONTROL_ENTRY_RECORD", 0, func() Record { return new(RemoveAccessControlEntryRecord) }},
	KeyNoOp:                      {"NO_OP_RECORD", 0, func() Record { return new(NoOpRecord) }},
	KeyZkMigrationState:          {"ZK_MIGRATION_STATE_RECORD", 0, func() Record { return new(ZkMigrationStateRecord) }},
	KeyRemoveUserScramCredential: {"REMOVE_USER_SCRAM_CREDENTIAL_RECORD", 0, func() Record { return new(RemoveUserScramCredentialRecord) }},
	KeyBeginTransaction:          {"BEGIN_TRANSACTION_RECORD", 0, func() Record { return new(BeginTransactionRecord) }},
	KeyEndTransaction:            {"END_TRANSACTION_RECORD", 0, func() Record { return new(EndTransactionRecord) }},
	KeyAbortTransaction:          {"ABORT_TRANSACTION_RECORD", 0, func() Record { return new(AbortTransactionRecord) }},
	KeyRemoveDelegationToken:     {"REMOVE_DELEGATION_TOKEN_RECORD", 0, func() Record { return new(RemoveDelegationTokenRecord) }},
	KeyRegisterController:        {"REGISTER_CONTROLLER_RECORD", 0, func() Record { return new(RegisterControllerRecord) }},
	KeyClearELR:                  {"CLEAR_ELR_RECORD", 0, func() Record { return new(ClearELRRecord) }},
	KeyUnregisterController:      {"UNREGISTER_CONTROLLER_RECORD", 0, func() Record { return new(UnregisterControllerRecord) }},
}

// String returns the name that kafka-dump-log prints.
func (k RecordType) String() string {
	if kind, ok := recordTypes[k]; ok {
		return kind.name
	}
	return "UNKNOWN_RECORD(" + strconv.Itoa(int(k)) + ")"
}

// MaxVersion returns the newest version of the record that this package supports; -1 for
// an unknown type.
func (k RecordType) MaxVersion() int16 {
	if kind, ok := recordTypes[k]; ok {
		return kind.max
	}
	return -1
}

// Record is a record of the metadata log: a pointer to one of this package's structs.
type Record interface {
	// RecordType returns the record's type.
	RecordType() RecordType

	fields(c *wire.Codec)
}

// UnknownRecordTypeError reports a record of an unknown type. Code that replays the log must stop at
// such a record; code that only prints the log may continue.
type UnknownRecordTypeError struct {
	Key uint32
}

func (e *UnknownRecordTypeError) Error() string {
	return fmt.Sprintf("metadata record of unknown kind %d: it was written by a newer release, or by another product", e.Key)
}

// UnsupportedVersionError reports a record version that this release does not support.
type UnsupportedVersionError struct {
	Key     RecordType
	Version uint32
	Max     int16 // The newest supported version.
}

func (e *UnsupportedVersionError) Error() string {
	return fmt.Sprintf("%s has version %d, this release reads up to %d: it was written by a newer release", e.Key, e.Version, e.Max)
}

// MalformedRecordError reports a corrupt record.
type MalformedRecordError struct {
	Key    string // The record's type; "frame" if it is unknown.
	Reason string
}

func (e *MalformedRecordError) Error() string {
	return fmt.Sprintf("malformed metadata record (%s): %s", e.Key, e.Reason)
}

// EncodeRecord encodes a record in the given version. Every field that is set in r must exist in
// that version. VersionLevel.RecordVersion returns the version that the cluster allows.
func EncodeRecord(r Record, version int16) []byte {
	key := r.RecordType()
	if version < 0 || version > key.MaxVersion() {
		panic(fmt.Sprintf("BUG: %s has no version %d", key, version))
	}
	prefix := append(make([]byte, 0, 64), frameVersion)
	prefix = binary.AppendUvarint(prefix, uint64(key))
	c := wire.NewWriter(binary.AppendUvarint(prefix, uint64(version)))
	c.Version = version
	r.fields(c)
	return c.Buffer()
}

// DecodeRecord decodes one record. The errors are *UnknownRecordTypeError, *UnsupportedVersionError and
// *MalformedRecordError. The returned record does not share memory with the input.
func DecodeRecord(in []byte) (Record, error) {
	r, _, err := DecodeRecordAndVersion(in)
	return r, err
}

// DecodeRecordAndVersion is like DecodeRecord, but also returns the record's version.
func DecodeRecordAndVersion(in []byte) (Record, int16, error) {
	c := wire.NewReader(in)
	var frame, key, version uint32
	c.Uvarint(&frame)
	if frame != frameVersion {
		c.Failf("frame version %d, only %d is known", frame, frameVersion)
	}
	c.Uvarint(&key)
	c.Uvarint(&version)
	if err := c.Err(); err != nil {
		return nil, 0, &MalformedRecordError{Key: "frame", Reason: err.Error()}
	}
	kind, ok := recordTypes[RecordType(key)]
	if !ok || key > math.MaxInt16 {
		return nil, 0, &UnknownRecordTypeError{Key: key}
	}
	if version > uint32(kind.max) {
		return nil, 0, &UnsupportedVersionError{Key: RecordType(key), Version: version, Max: kind.max}
	}
	r := kind.make()
	c.Version = int16(version)
	r.fields(c)
	if err := c.Finish(); err != nil {
		return nil, 0, &MalformedRecordError{Key: RecordType(key).String(), Reason: err.Error()}
	}
	return r, c.Version, nil
}
