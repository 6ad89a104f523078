package metadata

// Config sets or deletes one configuration of a resource.
type Config struct {
	ResourceType int8 // As in the DescribeConfigs request: 2 topic, 4 broker, 16 client metrics, 32 group.
	ResourceName string
	Name         string
	Value        *string // nil deletes the configuration entry.
}

// Key implements Record.
func (*Config) Key() Key { return KeyConfig }

func (r *Config) fields(c *codec) {
	c.int8(&r.ResourceType)
	c.string(&r.ResourceName)
	c.string(&r.Name)
	c.nullableString(&r.Value)
	c.taggedFields()
}

// FeatureLevel sets the finalized level of a feature. This record always has version 0,
// because logs and snapshots start with it to declare their metadata.version.
type FeatureLevel struct {
	Name         string
	FeatureLevel int16 // 0: the feature is off.
}

// Key implements Record.
func (*FeatureLevel) Key() Key { return KeyFeatureLevel }

func (r *FeatureLevel) fields(c *codec) {
	c.string(&r.Name)
	c.int16(&r.FeatureLevel)
	c.taggedFields()
}

// ProducerIDs assigns a block of producer ids to a broker. The block ends before
// NextProducerID.
type ProducerIDs struct {
	BrokerID       int32
	BrokerEpoch    int64
	NextProducerID int64
}

// Key implements Record.
func (*ProducerIDs) Key() Key { return KeyProducerIDs }

func (r *ProducerIDs) fields(c *codec) {
	c.int32(&r.BrokerID)
	c.int64(&r.BrokerEpoch)
	c.int64(&r.NextProducerID)
	c.taggedFields()
}

// QuotaEntity is one part of the entity that a quota applies to.
type QuotaEntity struct {
	Type string  // user, client-id or ip.
	Name *string // nil is the default entity.
}

// ClientQuota sets or removes one quota.
type ClientQuota struct {
	Entity []QuotaEntity
	Name   string // The name of the quota, such as producer_byte_rate. Kafka calls this field Key.
	Value  float64
	Remove bool
}

// Key implements Record.
func (*ClientQuota) Key() Key { return KeyClientQuota }

func (r *ClientQuota) fields(c *codec) {
	array(c, &r.Entity, 3, func(e *QuotaEntity) {
		c.string(&e.Type)
		c.nullableString(&e.Name)
		c.taggedFields()
	})
	c.string(&r.Name)
	c.float64(&r.Value)
	c.bool(&r.Remove)
	c.taggedFields()
}

// NoOp changes nothing. It advances the log's offset and timestamp for observers.
type NoOp struct{}

// Key implements Record.
func (*NoOp) Key() Key { return KeyNoOp }

func (*NoOp) fields(c *codec) { c.taggedFields() }

// ZkMigrationState has no meaning any more. It exists in logs from before Kafka 4.0.
type ZkMigrationState struct {
	State int8
}

// Key implements Record.
func (*ZkMigrationState) Key() Key { return KeyZkMigrationState }

func (r *ZkMigrationState) fields(c *codec) {
	c.int8(&r.State)
	c.taggedFields()
}

// BeginTransaction starts a metadata transaction (KIP-868). The records after it take
// effect only with EndTransaction.
type BeginTransaction struct {
	Name *string // Human-readable description.
}

// Key implements Record.
func (*BeginTransaction) Key() Key { return KeyBeginTransaction }

func (r *BeginTransaction) fields(c *codec) {
	c.taggedFields(tag{0, 0, r.Name != nil, func() { c.nullableString(&r.Name) }})
}

// EndTransaction commits a metadata transaction.
type EndTransaction struct{}

// Key implements Record.
func (*EndTransaction) Key() Key { return KeyEndTransaction }

func (*EndTransaction) fields(c *codec) { c.taggedFields() }

// AbortTransaction aborts a metadata transaction.
type AbortTransaction struct {
	Reason *string // Human-readable explanation.
}

// Key implements Record.
func (*AbortTransaction) Key() Key { return KeyAbortTransaction }

func (r *AbortTransaction) fields(c *codec) {
	c.taggedFields(tag{0, 0, r.Reason != nil, func() { c.nullableString(&r.Reason) }})
}
