package metadata

// Endpoint is the address of one listener of a node.
type Endpoint struct {
	Name             string // The listener's name.
	Host             string
	Port             uint16
	SecurityProtocol int16 // 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
}

func (e *Endpoint) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteString(&e.Name)
	c.readOrWriteString(&e.Host)
	c.readOrWriteUint16(&e.Port)
	c.readOrWriteInt16(&e.SecurityProtocol)
	c.readOrWriteTaggedFields()
}

// SupportedFeatureRange is the range of feature levels that a node supports.
type SupportedFeatureRange struct {
	Name                string
	MinSupportedVersion int16
	MaxSupportedVersion int16
}

func (f *SupportedFeatureRange) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteString(&f.Name)
	c.readOrWriteInt16(&f.MinSupportedVersion)
	c.readOrWriteInt16(&f.MaxSupportedVersion)
	c.readOrWriteTaggedFields()
}

// Minimum encoded sizes of the nested structs in bytes. The decoder uses them to reject array
// lengths that cannot fit into the input.
const (
	endpointBytes = 1 + 1 + 2 + 2 + 1
	featureBytes  = 1 + 2 + 2 + 1
)

// RegisterBrokerRecord registers a broker. In a snapshot, the record holds the broker's current
// registration, including all later changes. Record version 1 added InControlledShutdown, version 2
// IsMigratingZkBroker, version 3 LogDirs, and version 4 CordonedLogDirs.
type RegisterBrokerRecord struct {
	BrokerID             int32
	IsMigratingZkBroker  bool // Always false: ZooKeeper is gone.
	IncarnationID        [16]byte
	BrokerEpoch          int64
	EndPoints            []Endpoint
	Features             []SupportedFeatureRange
	Rack                 *string
	Fenced               bool
	InControlledShutdown bool
	LogDirs              [][16]byte
	CordonedLogDirs      [][16]byte // Nil until the broker reports them.
}

// RecordType implements Record.
func (*RegisterBrokerRecord) RecordType() RecordType { return KeyRegisterBroker }

func (r *RegisterBrokerRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteInt32(&r.BrokerID)
	c.readOrWriteVersionedField(2, r.IsMigratingZkBroker, func() { c.readOrWriteBool(&r.IsMigratingZkBroker) })
	c.readOrWriteUUID(&r.IncarnationID)
	c.readOrWriteInt64(&r.BrokerEpoch)
	readOrWriteArray(c, &r.EndPoints, endpointBytes, func(e *Endpoint) { e.readOrWriteFields(c) })
	readOrWriteArray(c, &r.Features, featureBytes, func(f *SupportedFeatureRange) { f.readOrWriteFields(c) })
	c.readOrWriteNullableString(&r.Rack)
	c.readOrWriteBool(&r.Fenced)
	c.readOrWriteVersionedField(1, r.InControlledShutdown, func() { c.readOrWriteBool(&r.InControlledShutdown) })
	c.readOrWriteTaggedFields(
		taggedField{0, 3, len(r.LogDirs) > 0, func() { c.readOrWriteUUIDs(&r.LogDirs) }},
		taggedField{1, 4, r.CordonedLogDirs != nil, func() { c.readOrWriteNullableUUIDs(&r.CordonedLogDirs) }},
	)
}

// UnregisterBrokerRecord removes a broker's registration.
type UnregisterBrokerRecord struct {
	BrokerID    int32
	BrokerEpoch int64
}

// RecordType implements Record.
func (*UnregisterBrokerRecord) RecordType() RecordType { return KeyUnregisterBroker }

func (r *UnregisterBrokerRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteInt32(&r.BrokerID)
	c.readOrWriteInt64(&r.BrokerEpoch)
	c.readOrWriteTaggedFields()
}

// FenceBrokerRecord fences a broker. Since 3.3 Kafka writes BrokerRegistrationChangeRecord instead,
// but still reads this record.
type FenceBrokerRecord struct {
	ID    int32
	Epoch int64
}

// RecordType implements Record.
func (*FenceBrokerRecord) RecordType() RecordType { return KeyFenceBroker }

func (r *FenceBrokerRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteInt32(&r.ID)
	c.readOrWriteInt64(&r.Epoch)
	c.readOrWriteTaggedFields()
}

// UnfenceBrokerRecord unfences a broker. Since 3.3, Kafka writes BrokerRegistrationChangeRecord
// instead, but still reads this record.
type UnfenceBrokerRecord struct {
	ID    int32
	Epoch int64
}

// RecordType implements Record.
func (*UnfenceBrokerRecord) RecordType() RecordType { return KeyUnfenceBroker }

func (r *UnfenceBrokerRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteInt32(&r.ID)
	c.readOrWriteInt64(&r.Epoch)
	c.readOrWriteTaggedFields()
}

// Values of BrokerRegistrationChangeRecord.Fenced and InControlledShutdown.
const (
	Unfence        int8 = -1
	FenceAsBefore  int8 = 0
	Fence          int8 = 1
	ShutdownBegins int8 = 1
)

// BrokerRegistrationChangeRecord changes parts of a broker's registration. Later versions added
// InControlledShutdown (v1), LogDirs (v2) and CordonedLogDirs (v3).
type BrokerRegistrationChangeRecord struct {
	BrokerID             int32
	BrokerEpoch          int64
	Fenced               int8       // Unfence, FenceAsBefore or Fence.
	InControlledShutdown int8       // ShutdownBegins, or 0 for no change.
	LogDirs              [][16]byte // The online directories; empty for no change.
	CordonedLogDirs      [][16]byte // nil for no change.
}

// RecordType implements Record.
func (*BrokerRegistrationChangeRecord) RecordType() RecordType { return KeyBrokerRegistrationChange }

func (r *BrokerRegistrationChangeRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteInt32(&r.BrokerID)
	c.readOrWriteInt64(&r.BrokerEpoch)
	c.readOrWriteTaggedFields(
		taggedField{0, 0, r.Fenced != FenceAsBefore, func() { c.readOrWriteInt8(&r.Fenced) }},
		taggedField{1, 1, r.InControlledShutdown != 0, func() { c.readOrWriteInt8(&r.InControlledShutdown) }},
		taggedField{2, 2, len(r.LogDirs) > 0, func() { c.readOrWriteUUIDs(&r.LogDirs) }},
		taggedField{3, 3, r.CordonedLogDirs != nil, func() { c.readOrWriteNullableUUIDs(&r.CordonedLogDirs) }},
	)
}

// RegisterControllerRecord registers a controller (KIP-919).
type RegisterControllerRecord struct {
	ControllerID     int32
	IncarnationID    [16]byte
	ZkMigrationReady bool // Always false: ZooKeeper is gone.
	EndPoints        []Endpoint
	Features         []SupportedFeatureRange
}

// RecordType implements Record.
func (*RegisterControllerRecord) RecordType() RecordType { return KeyRegisterController }

func (r *RegisterControllerRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteInt32(&r.ControllerID)
	c.readOrWriteUUID(&r.IncarnationID)
	c.readOrWriteBool(&r.ZkMigrationReady)
	readOrWriteArray(c, &r.EndPoints, endpointBytes, func(e *Endpoint) { e.readOrWriteFields(c) })
	readOrWriteArray(c, &r.Features, featureBytes, func(f *SupportedFeatureRange) { f.readOrWriteFields(c) })
	c.readOrWriteTaggedFields()
}

// UnregisterControllerRecord removes a controller's registration (KIP-1312, from
// metadata.version 4.4-IV2).
type UnregisterControllerRecord struct {
	ControllerID int32
}

// RecordType implements Record.
func (*UnregisterControllerRecord) RecordType() RecordType { return KeyUnregisterController }

func (r *UnregisterControllerRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteInt32(&r.ControllerID)
	c.readOrWriteTaggedFields()
}
