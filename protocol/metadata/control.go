package metadata

import (
	"fmt"

	"github.com/moldau-broker/moldau/internal/wire"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Types of the control records that the KRaft quorum writes. The type is stored in the
// record's key.
const (
	ControlLeaderChange   int16 = 2
	ControlSnapshotHeader int16 = 3
	ControlSnapshotFooter int16 = 4
	ControlKRaftVersion   int16 = 5
	ControlVoters         int16 = 6
)

// ControlRecord is the value of a KRaft control record. It is a pointer to LeaderChangeMessage,
// SnapshotHeaderRecord, SnapshotFooterRecord, KRaftVersionRecord or VotersRecord. Unlike a metadata
// record, the encoded value does not start with a prefix that holds the type and version. The type is
// in the record's key, and the version is an ordinary field.
type ControlRecord interface {
	// ControlType returns the type in the record's key.
	ControlType() int16

	fields(c *wire.Codec)
}

// EncodeControlRecord encodes the value of a control record.
func EncodeControlRecord(r ControlRecord) []byte {
	c := wire.NewWriter(nil)
	r.fields(c)
	return c.Buffer()
}

// DecodeControlRecord decodes the value of a control record of the given type. The errors are
// *UnknownRecordTypeError, *UnsupportedVersionError and *MalformedRecordError; their Key field holds the control
// type.
func DecodeControlRecord(controlType int16, value []byte) (ControlRecord, error) {
	var r ControlRecord
	switch controlType {
	case ControlLeaderChange:
		r = new(LeaderChangeMessage)
	case ControlSnapshotHeader:
		r = new(SnapshotHeaderRecord)
	case ControlSnapshotFooter:
		r = new(SnapshotFooterRecord)
	case ControlKRaftVersion:
		r = new(KRaftVersionRecord)
	case ControlVoters:
		r = new(VotersRecord)
	default:
		return nil, &UnknownRecordTypeError{Key: uint32(uint16(controlType))}
	}
	c := wire.NewReader(value)
	r.fields(c)
	if err := c.Finish(); err != nil {
		return nil, &MalformedRecordError{Key: fmt.Sprintf("control type %d", controlType), Reason: err.Error()}
	}
	return r, nil
}

// LeaderChangeVoter is a voter in a LeaderChangeMessage.
type LeaderChangeVoter struct {
	ID          int32
	DirectoryID kafkaid.ID // Only in version 1.
}

// LeaderChangeMessage is the first record of each leader epoch. Version 0 has no directory ids.
// Kafka writes version 1 if kraft.version is at least 1.
type LeaderChangeMessage struct {
	Version        int16
	LeaderID       int32
	Voters         []LeaderChangeVoter
	GrantingVoters []LeaderChangeVoter
}

// ControlType implements ControlRecord.
func (*LeaderChangeMessage) ControlType() int16 { return ControlLeaderChange }

func (r *LeaderChangeMessage) fields(c *wire.Codec) {
	c.Int16(&r.Version)
	if r.Version < 0 || r.Version > 1 {
		if !c.Reading() {
			panic(fmt.Sprintf("BUG: LeaderChange has no version %d", r.Version))
		}
		c.Failf("version %d, this release reads 0 and 1", r.Version)
	}
	c.Version = r.Version
	voter := func(v *LeaderChangeVoter) {
		c.Int32(&v.ID)
		c.Since(1, v.DirectoryID != (kafkaid.ID{}), func() { c.UUID(&v.DirectoryID) })
		c.Tags()
	}
	c.Int32(&r.LeaderID)
	wire.Array(c, &r.Voters, 5, voter)
	wire.Array(c, &r.GrantingVoters, 5, voter)
	c.Tags()
}

// SnapshotHeaderRecord is the first record of a snapshot.
type SnapshotHeaderRecord struct {
	Version int16
	// LastContainedLogTimestamp is the append time of the newest record that the
	// snapshot covers, in milliseconds.
	LastContainedLogTimestamp int64
}

// ControlType implements ControlRecord.
func (*SnapshotHeaderRecord) ControlType() int16 { return ControlSnapshotHeader }

func (r *SnapshotHeaderRecord) fields(c *wire.Codec) {
	c.Int16(&r.Version)
	c.Int64(&r.LastContainedLogTimestamp)
	c.Tags()
}

// SnapshotFooterRecord is the last record of a snapshot. A snapshot without it is incomplete.
type SnapshotFooterRecord struct {
	Version int16
}

// ControlType implements ControlRecord.
func (*SnapshotFooterRecord) ControlType() int16 { return ControlSnapshotFooter }

func (r *SnapshotFooterRecord) fields(c *wire.Codec) {
	c.Int16(&r.Version)
	c.Tags()
}

// KRaftVersionRecord sets the finalized kraft.version. At level 1 and above, the voter set is stored
// in the log.
type KRaftVersionRecord struct {
	Version      int16
	KRaftVersion int16
}

// ControlType implements ControlRecord.
func (*KRaftVersionRecord) ControlType() int16 { return ControlKRaftVersion }

func (r *KRaftVersionRecord) fields(c *wire.Codec) {
	c.Int16(&r.Version)
	c.Int16(&r.KRaftVersion)
	c.Tags()
}

// VoterEndpoint is the address of one listener of a voter.
type VoterEndpoint struct {
	Name string
	Host string
	Port uint16
}

// VoterNode is one voter of the quorum.
type VoterNode struct {
	ID          int32
	DirectoryID kafkaid.ID
	Endpoints   []VoterEndpoint
	// MinKRaftVersion and MaxKRaftVersion are the levels of kraft.version that the
	// voter supports.
	MinKRaftVersion int16
	MaxKRaftVersion int16
}

// VotersRecord sets the quorum's voter set. It takes effect as soon as it is in the log, even before
// it is committed.
type VotersRecord struct {
	Version int16
	Voters  []VoterNode
}

// ControlType implements ControlRecord.
func (*VotersRecord) ControlType() int16 { return ControlVoters }

func (r *VotersRecord) fields(c *wire.Codec) {
	c.Int16(&r.Version)
	wire.Array(c, &r.Voters, 4+16+1+5+1, func(v *VoterNode) {
		c.Int32(&v.ID)
		c.UUID(&v.DirectoryID)
		wire.Array(c, &v.Endpoints, 1+1+2+1, func(e *VoterEndpoint) {
			c.String(&e.Name)
			c.String(&e.Host)
			c.Uint16(&e.Port)
			c.Tags()
		})
		c.Int16(&v.MinKRaftVersion)
		c.Int16(&v.MaxKRaftVersion)
		c.Tags() // Ends the kraft.version range, a nested struct in the schema.
		c.Tags()
	})
	c.Tags()
}
