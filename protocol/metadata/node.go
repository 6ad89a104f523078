package metadata

// Endpoint is the address of one listener of a node.
type Endpoint struct {
	Name             string // The listener's name.
	Host             string
	Port             uint16
	SecurityProtocol int16 // 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
}

func (e *Endpoint) fields(c *codec) {
	c.string(&e.Name)
	c.string(&e.Host)
	c.uint16(&e.Port)
	c.int16(&e.SecurityProtocol)
	c.taggedFields()
}

// FeatureRange is the range of feature levels that a node supports.
type FeatureRange struct {
	Name                string
	MinSupportedVersion int16
	MaxSupportedVersion int16
}

func (f *FeatureRange) fields(c *codec) {
	c.string(&f.Name)
	c.int16(&f.MinSupportedVersion)
	c.int16(&f.MaxSupportedVersion)
	c.taggedFields()
}

// Minimum encoded sizes of the nested structs in bytes. The decoder uses them to reject array
// lengths that cannot fit into the input.
const (
	endpointBytes = 1 + 1 + 2 + 2 + 1
	featureBytes  = 1 + 2 + 2 + 1
)

// RegisterBrokerRecord registers a broker. In a snapshot it holds the current registration. Later
// versions added InControlledShutdown (v1), IsMigratingZkBroker (v2), LogDirs (v3) and
// CordonedLogDirs (v4).
type RegisterBrokerRecord struct {
	BrokerID             int32
	IsMigratingZkBroker  bool // Always false: ZooKeeper is gone.
	IncarnationID        [16]byte
	BrokerEpoch          int64
	EndPoints            []Endpoint
	Features             []FeatureRange
	Rack                 *string
	Fenced               bool
	InControlledShutdown bool
	LogDirs              [][16]byte
	CordonedLogDirs      [][16]byte // Nil until the broker reports them.
}

// RecordType implements Record.
func (*RegisterBrokerRecord) RecordType() RecordType { return KeyRegisterBroker }

func (r *RegisterBrokerRecord) fields(c *codec) {
	c.int32(&r.BrokerID)
	c.fieldSinceVersion(2, r.IsMigratingZkBroker, func() { c.bool(&r.IsMigratingZkBroker) })
	c.uuid(&r.IncarnationID)
	c.int64(&r.BrokerEpoch)
	readOrWriteArray(c, &r.EndPoints, endpointBytes, func(e *Endpoint) { e.fields(c) })
	readOrWriteArray(c, &r.Features, featureBytes, func(f *FeatureRange) { f.fields(c) })
	c.nullableString(&r.Rack)
	c.bool(&r.Fenced)
	c.fieldSinceVersion(1, r.InControlledShutdown, func() { c.bool(&r.InControlledShutdown) })
	c.taggedFields(
		taggedField{0, 3, len(r.LogDirs) > 0, func() { c.uuids(&r.LogDirs) }},
		taggedField{1, 4, r.CordonedLogDirs != nil, func() { c.nullableUUIDs(&r.CordonedLogDirs) }},
	)
}

// UnregisterBrokerRecord removes a broker's registration.
type UnregisterBrokerRecord struct {
	BrokerID    int32
	BrokerEpoch int64
}

// RecordType implements Record.
func (*UnregisterBrokerRecord) RecordType() RecordType { return KeyUnregisterBroker }

func (r *UnregisterBrokerRecord) fields(c *codec) {
	c.int32(&r.BrokerID)
	c.int64(&r.BrokerEpoch)
	c.taggedFields()
}

// FenceBrokerRecord fences a broker. Since 3.3 Kafka writes BrokerRegistrationChangeRecord instead,
// but still reads this record.
type FenceBrokerRecord struct {
	ID    int32
	Epoch int64
}

// RecordType implements Record.
func (*FenceBrokerRecord) RecordType() RecordType { return KeyFenceBroker }

func (r *FenceBrokerRecord) fields(c *codec) {
	c.int32(&r.ID)
	c.int64(&r.Epoch)
	c.taggedFields()
}

// UnfenceBrokerRecord unfences a broker; see FenceBrokerRecord.
type UnfenceBrokerRecord struct {
	ID    int32
	Epoch int64
}

// RecordType implements Record.
func (*UnfenceBrokerRecord) RecordType() RecordType { return KeyUnfenceBroker }

func (r *UnfenceBrokerRecord) fields(c *codec) {
	c.int32(&r.ID)
	c.int64(&r.Epoch)
	c.taggedFields()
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

func (r *BrokerRegistrationChangeRecord) fields(c *codec) {
	c.int32(&r.BrokerID)
	c.int64(&r.BrokerEpoch)
	c.taggedFields(
		taggedField{0, 0, r.Fenced != FenceAsBefore, func() { c.int8(&r.Fenced) }},
		taggedField{1, 1, r.InControlledShutdown != 0, func() { c.int8(&r.InControlledShutdown) }},
		taggedField{2, 2, len(r.LogDirs) > 0, func() { c.uuids(&r.LogDirs) }},
		taggedField{3, 3, r.CordonedLogDirs != nil, func() { c.nullableUUIDs(&r.CordonedLogDirs) }},
	)
}

// RegisterControllerRecord registers a controller (KIP-919).
type RegisterControllerRecord struct {
	ControllerID     int32
	IncarnationID    [16]byte
	ZkMigrationReady bool // Always false: ZooKeeper is gone.
	EndPoints        []Endpoint
	Features         []FeatureRange
}

// RecordType implements Record.
func (*RegisterControllerRecord) RecordType() RecordType { return KeyRegisterController }

func (r *RegisterControllerRecord) fields(c *codec) {
	c.int32(&r.ControllerID)
	c.uuid(&r.IncarnationID)
	c.bool(&r.ZkMigrationReady)
	readOrWriteArray(c, &r.EndPoints, endpointBytes, func(e *Endpoint) { e.fields(c) })
	readOrWriteArray(c, &r.Features, featureBytes, func(f *FeatureRange) { f.fields(c) })
	c.taggedFields()
}

// UnregisterControllerRecord removes a controller's registration (KIP-1312, from
// metadata.version 4.4-IV2).
type UnregisterControllerRecord struct {
	ControllerID int32
}

// RecordType implements Record.
func (*UnregisterControllerRecord) RecordType() RecordType { return KeyUnregisterController }

func (r *UnregisterControllerRecord) fields(c *codec) {
	c.int32(&r.ControllerID)
	c.taggedFields()
}
