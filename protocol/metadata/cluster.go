package metadata

import "github.com/moldau-broker/moldau/internal/wire"

// ConfigRecord sets or deletes one configuration of a resource.
type ConfigRecord struct {
	ResourceType int8 // As in the DescribeConfigs request: 2 topic, 4 broker, 16 client metrics, 32 group.
	ResourceName string
	Name         string
	Value        *string // nil deletes the configuration entry.
}

// RecordType implements Record.
func (*ConfigRecord) RecordType() RecordType { return KeyConfig }

func (r *ConfigRecord) fields(c *wire.Codec) {
	c.Int8(&r.ResourceType)
	c.String(&r.ResourceName)
	c.String(&r.Name)
	c.NullableString(&r.Value)
	c.Tags()
}

// FeatureLevelRecord sets the finalized level of a feature. Logs and snapshots start with such a
// record to declare their metadata.version. So the record always has version 0: a reader must decode
// it before it knows the metadata.version.
type FeatureLevelRecord struct {
	Name         string
	FeatureLevel int16 // 0: the feature is off.
}

// RecordType implements Record.
func (*FeatureLevelRecord) RecordType() RecordType { return KeyFeatureLevel }

func (r *FeatureLevelRecord) fields(c *wire.Codec) {
	c.String(&r.Name)
	c.Int16(&r.FeatureLevel)
	c.Tags()
}

// ProducerIDsRecord assigns a block of producer ids to a broker. NextProducerID is the first id after
// the block.
type ProducerIDsRecord struct {
	BrokerID       int32
	BrokerEpoch    int64
	NextProducerID int64
}

// RecordType implements Record.
func (*ProducerIDsRecord) RecordType() RecordType { return KeyProducerIDs }

func (r *ProducerIDsRecord) fields(c *wire.Codec) {
	c.Int32(&r.BrokerID)
	c.Int64(&r.BrokerEpoch)
	c.Int64(&r.NextProducerID)
	c.Tags()
}

// The types of QuotaEntity.
const (
	EntityUser     = "user"
	EntityClientID = "client-id"
	EntityIP       = "ip"
)

// IsQuotaEntityType reports whether name is one of the types of QuotaEntity.
func IsQuotaEntityType(name string) bool {
	return name == EntityUser || name == EntityClientID || name == EntityIP
}

// The names of quotas. Each applies per broker.
const (
	QuotaProducerBytes  = "producer_byte_rate"       // Bytes per second.
	QuotaConsumerBytes  = "consumer_byte_rate"       // Bytes per second.
	QuotaRequestPercent = "request_percentage"       // Percent of one thread's time.
	QuotaMutations      = "controller_mutation_rate" // Created or deleted partitions per second.
	QuotaConnections    = "connection_creation_rate" // Connections per second; only for EntityIP.
)

// QuotaEntity names a user, a client id or an IP address that a quota applies to. One quota may
// combine a user and a client id.
type QuotaEntity struct {
	Type string  // user, client-id or ip.
	Name *string // nil is the default entity.
}

// ClientQuotaRecord sets or removes one quota.
type ClientQuotaRecord struct {
	Entity []QuotaEntity
	Name   string // The name of the quota, such as producer_byte_rate. Kafka calls this field Key.
	Value  float64
	Remove bool
}

// RecordType implements Record.
func (*ClientQuotaRecord) RecordType() RecordType { return KeyClientQuota }

func (r *ClientQuotaRecord) fields(c *wire.Codec) {
	wire.Array(c, &r.Entity, 3, func(e *QuotaEntity) {
		c.String(&e.Type)
		c.NullableString(&e.Name)
		c.Tags()
	})
	c.String(&r.Name)
	c.Float64(&r.Value)
	c.Bool(&r.Remove)
	c.Tags()
}

// NoOpRecord changes no metadata. It is written so that the offset and timestamp of the metadata
// log keep advancing in an idle cluster.
type NoOpRecord struct{}

// RecordType implements Record.
func (*NoOpRecord) RecordType() RecordType { return KeyNoOp }

func (*NoOpRecord) fields(c *wire.Codec) { c.Tags() }

// ZkMigrationStateRecord has no meaning any more. It exists in logs from before Kafka 4.0.
type ZkMigrationStateRecord struct {
	State int8
}

// RecordType implements Record.
func (*ZkMigrationStateRecord) RecordType() RecordType { return KeyZkMigrationState }

func (r *ZkMigrationStateRecord) fields(c *wire.Codec) {
	c.Int8(&r.State)
	c.Tags()
}

// BeginTransactionRecord starts a metadata transaction (KIP-868). The records after it take
// effect only with EndTransactionRecord.
type BeginTransactionRecord struct {
	Name *string // Human-readable description.
}

// RecordType implements Record.
func (*BeginTransactionRecord) RecordType() RecordType { return KeyBeginTransaction }

func (r *BeginTransactionRecord) fields(c *wire.Codec) {
	c.Tags(wire.Tag(0, r.Name != nil, func() { c.NullableString(&r.Name) }))
}

// EndTransactionRecord commits a metadata transaction.
type EndTransactionRecord struct{}

// RecordType implements Record.
func (*EndTransactionRecord) RecordType() RecordType { return KeyEndTransaction }

func (*EndTransactionRecord) fields(c *wire.Codec) { c.Tags() }

// AbortTransactionRecord aborts a metadata transaction.
type AbortTransactionRecord struct {
	Reason *string // Human-readable explanation.
}

// RecordType implements Record.
func (*AbortTransactionRecord) RecordType() RecordType { return KeyAbortTransaction }

func (r *AbortTransactionRecord) fields(c *wire.Codec) {
	c.Tags(wire.Tag(0, r.Reason != nil, func() { c.NullableString(&r.Reason) }))
}
