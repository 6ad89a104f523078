package metadata

import (
	"github.com/moldau-broker/moldau/internal/wire"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Endpoint is the address of one listener of a node.
type Endpoint struct {
	Name             string // The listener's name.
	Host             string
	Port             uint16
	SecurityProtocol int16 // 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
}

func (e *Endpoint) fields(c *wire.Codec) {
	c.String(&e.Name)
	c.String(&e.Host)
	c.Uint16(&e.Port)
	c.Int16(&e.SecurityProtocol)
	c.Tags()
}

// SupportedFeatureRange is the range of feature levels that a node supports.
type SupportedFeatureRange struct {
	Name                string
	MinSupportedVersion int16
	MaxSupportedVersion int16
}

func (f *SupportedFeatureRange) fields(c *wire.Codec) {
	c.String(&f.Name)
	c.Int16(&f.MinSupportedVersion)
	c.Int16(&f.MaxSupportedVersion)
	c.Tags()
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
	IncarnationID        kafkaid.ID
	BrokerEpoch          int64
	EndPoints            []Endpoint
	Features             []SupportedFeatureRange
	Rack                 *string
	Fenced               bool
	InControlledShutdown bool
	LogDirs              []kafkaid.ID
	CordonedLogDirs      []kafkaid.ID // Nil until the broker reports them.
}

// RecordType implements Record.
func (*RegisterBrokerRecord) RecordType() RecordType { return KeyRegisterBroker }

func (r *RegisterBrokerRecord) fields(c *wire.Codec) {
	c.Int32(&r.BrokerID)
	c.Since(2, r.IsMigratingZkBroker, func() { c.Bool(&r.IsMigratingZkBroker) })
	c.UUID(&r.IncarnationID)
	c.Int64(&r.BrokerEpoch)
	wire.Array(c, &r.EndPoints, endpointBytes, func(e *Endpoint) { e.fields(c) })
	wire.Array(c, &r.Features, featureBytes, func(f *SupportedFeatureRange) { f.fields(c) })
	c.NullableString(&r.Rack)
	c.Bool(&r.Fenced)
	c.Since(1, r.InControlledShutdown, func() { c.Bool(&r.InControlledShutdown) })
	c.Tags(
		wire.Tag(0, len(r.LogDirs) > 0, func() { c.UUIDs(&r.LogDirs) }).Since(3),
		wire.Tag(1, r.CordonedLogDirs != nil, func() { c.NullableUUIDs(&r.CordonedLogDirs) }).Since(4),
	)
}

// UnregisterBrokerRecord removes a broker's registration.
type UnregisterBrokerRecord struct {
	BrokerID    int32
	BrokerEpoch int64
}

// RecordType implements Record.
func (*UnregisterBrokerRecord) RecordType() RecordType { return KeyUnregisterBroker }

func (r *UnregisterBrokerRecord) fields(c *wire.Codec) {
	c.Int32(&r.BrokerID)
	c.Int64(&r.BrokerEpoch)
	c.Tags()
}

// FenceBrokerRecord fences a broker. Since 3.3 Kafka writes BrokerRegistrationChangeRecord instead,
// but still reads this record.
type FenceBrokerRecord struct {
	ID    int32
	Epoch int64
}

// RecordType implements Record.
func (*FenceBrokerRecord) RecordType() RecordType { return KeyFenceBroker }

func (r *FenceBrokerRecord) fields(c *wire.Codec) {
	c.Int32(&r.ID)
	c.Int64(&r.Epoch)
	c.Tags()
}

// UnfenceBrokerRecord unfences a broker. Since 3.3, Kafka writes BrokerRegistrationChangeRecord
// instead, but still reads this record.
type UnfenceBrokerRecord struct {
	ID    int32
	Epoch int64
}

// RecordType implements Record.
func (*UnfenceBrokerRecord) RecordType() RecordType { return KeyUnfenceBroker }

func (r *UnfenceBrokerRecord) fields(c *wire.Codec) {
	c.Int32(&r.ID)
	c.Int64(&r.Epoch)
	c.Tags()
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
	Fenced               int8         // Unfence, FenceAsBefore or Fence.
	InControlledShutdown int8         // ShutdownBegins, or 0 for no change.
	LogDirs              []kafkaid.ID // The online directories; empty for no change.
	CordonedLogDirs      []kafkaid.ID // nil for no change.
}

// RecordType implements Record.
func (*BrokerRegistrationChangeRecord) RecordType() RecordType { return KeyBrokerRegistrationChange }

func (r *BrokerRegistrationChangeRecord) fields(c *wire.Codec) {
	c.Int32(&r.BrokerID)
	c.Int64(&r.BrokerEpoch)
	c.Tags(
		wire.Tag(0, r.Fenced != FenceAsBefore, func() { c.Int8(&r.Fenced) }),
		wire.Tag(1, r.InControlledShutdown != 0, func() { c.Int8(&r.InControlledShutdown) }).Since(1),
		wire.Tag(2, len(r.LogDirs) > 0, func() { c.UUIDs(&r.LogDirs) }).Since(2),
		wire.Tag(3, r.CordonedLogDirs != nil, func() { c.NullableUUIDs(&r.CordonedLogDirs) }).Since(3),
	)
}

// RegisterControllerRecord registers a controller (KIP-919).
type RegisterControllerRecord struct {
	ControllerID     int32
	IncarnationID    kafkaid.ID
	ZkMigrationReady bool // Always false: ZooKeeper is gone.
	EndPoints        []Endpoint
	Features         []SupportedFeatureRange
}

// RecordType implements Record.
func (*RegisterControllerRecord) RecordType() RecordType { return KeyRegisterController }

func (r *RegisterControllerRecord) fields(c *wire.Codec) {
	c.Int32(&r.ControllerID)
	c.UUID(&r.IncarnationID)
	c.Bool(&r.ZkMigrationReady)
	wire.Array(c, &r.EndPoints, endpointBytes, func(e *Endpoint) { e.fields(c) })
	wire.Array(c, &r.Features, featureBytes, func(f *SupportedFeatureRange) { f.fields(c) })
	c.Tags()
}

// UnregisterControllerRecord removes a controller's registration (KIP-1312, from
// metadata.version 4.4-IV2).
type UnregisterControllerRecord struct {
	ControllerID int32
}

// RecordType implements Record.
func (*UnregisterControllerRecord) RecordType() RecordType { return KeyUnregisterController }

func (r *UnregisterControllerRecord) fields(c *wire.Codec) {
	c.Int32(&r.ControllerID)
	c.Tags()
}
